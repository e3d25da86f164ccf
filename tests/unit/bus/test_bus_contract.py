"""Run the bus contract tests on a single router."""

import pytest
from tests.unit.bus.bus_contract import BusContract, Pair

from evictd.bus import Router


@pytest.fixture
def pair() -> Pair:
    router = Router()
    return Pair(router, router)


class TestRouter(BusContract):
    """Both ends are in one process."""
