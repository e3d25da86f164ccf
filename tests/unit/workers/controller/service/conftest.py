"""Fixtures for the controller worker's tests."""

from collections.abc import AsyncIterator

import pytest
from tests.unit.workers.controller.service.harness import ControllerHarness


@pytest.fixture
async def harness() -> AsyncIterator[ControllerHarness]:
    """Provide an unstarted controller, because virtual time runs only inside the test."""
    instance = ControllerHarness()
    yield instance
    await instance.kill()
