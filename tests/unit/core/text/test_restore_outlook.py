"""An eviction's messages promise no start time, because a restore also waits for headroom."""

import pytest

from evictd.core.text.restore_outlook import annotate_plan
from evictd_schemas.common import PodReference
from evictd_schemas.decision import RestorePlan

WEB = PodReference(namespace="shop", name="web", uid="web-1")


@pytest.mark.parametrize(
    ("wait_seconds", "expected"),
    [
        (0.1, "as soon as it fits"),
        (3, "in 3 s at the earliest"),
        (120, "in 2 min at the earliest"),
    ],
)
def test_back_off_is_given_as_a_minimum(wait_seconds, expected):
    plan = RestorePlan(pod=WEB, leader=WEB, is_cause=True, wait_seconds=wait_seconds)
    assert annotate_plan(plan).restore == expected
