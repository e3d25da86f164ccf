"""The Events panel calls a restart a restart."""

import pytest
from tests.unit.interfaces.gateway.notifications.events import event

from evictd.interfaces.gateway.node_history import build_node_event
from evictd_schemas.events.evictions import Evicted
from evictd_schemas.events.restores import Restored

MEMORY = "memory.available"


@pytest.mark.parametrize(
    ("data", "title"),
    [
        (Evicted(signal=MEMORY), "Evicted"),
        (Evicted(restarting=True), "Restarting"),
        (Evicted(signal=MEMORY, returns_soon=True), "Restarting"),
        (Restored(signal=MEMORY, ordered=True, seconds=2), "Restarted"),
        (Restored(signal=MEMORY, ordered=True, seconds=600), "Restored"),
        (Restored(signal=MEMORY, seconds=2), "Restored"),
        (Restored(ordered=True, seconds=2), "Restored"),
    ],
)
def test_title_names_a_restart(data, title):
    topic = f"evictd/v1/vps/events/evictor/{data.reason}"
    assert build_node_event("vps", topic, event(0, data, "shop/web")).title == title
