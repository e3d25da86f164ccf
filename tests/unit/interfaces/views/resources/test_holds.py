"""A hold names the command that ends it."""

import pytest
from tests.unit.interfaces.views.bus import NODE, NOW, FakeBus

from evictd.interfaces.views.resources.holds import list_active_holds
from evictd_schemas import topics


@pytest.mark.parametrize(("fields", "argument"), [({}, ""), ({"target": "shop/*"}, " 'shop/*'")])
def test_file_hold_is_ended_by_its_target(fields, argument):
    bus = FakeBus()
    status = {"worker": "all", "status": "ready", "fileHolds": [{"verb": "Hold", **fields}]}
    bus.publish(topics.WORKER, status, worker="all")
    (hold,) = list_active_holds(bus.cache, NODE, NOW)
    assert hold.release == f"to end it, run `evictd hold --end{argument}`"
