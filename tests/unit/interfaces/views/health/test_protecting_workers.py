"""Statuses of a replaced deployment are not reported as problems."""

import pytest
from tests.unit.interfaces.views.bus import NODE, FakeBus

from evictd.interfaces.views.health.node_health import REQUIRED_ROLES, find_offline_roles
from evictd_schemas import topics

SEPARATE = [role.value for role in REQUIRED_ROLES]


@pytest.mark.parametrize("ended", ["disconnected", "lost"])
@pytest.mark.parametrize(
    ("offline", "online", "reported"),
    [
        (SEPARATE, ["all"], []),
        (["all"], SEPARATE, []),
        (SEPARATE[:1], SEPARATE[1:], SEPARATE[:1]),
        (["all"], ["gateway"], SEPARATE),
    ],
)
def test_offline_worker_is_reported_unless_replaced(offline, online, reported, ended):
    bus = FakeBus()
    for worker, status in {
        **dict.fromkeys(offline, ended),
        **dict.fromkeys(online, "ready"),
    }.items():
        bus.publish(topics.WORKER, {"worker": worker, "status": status}, worker=worker)
    assert find_offline_roles(bus.cache, NODE) == reported
