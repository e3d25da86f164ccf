"""Tests for the warnings about workers that are not ready."""

import pytest

from evictd.views.status import describe_worker_problems
from evictd_schemas import WorkerStatus


@pytest.mark.parametrize(
    ("message", "expected"),
    [
        ("no connection to the broker", "evictd is init: no connection to the broker"),
        ("", "evictd is init"),
    ],
)
def test_state_is_separated_from_its_message(message: str, expected: str) -> None:
    status = WorkerStatus(worker="all", status="init", message=message)
    assert list(describe_worker_problems([status])) == [expected]
