"""The API tells the dashboard what an event means, so that it needs no list of reasons."""

from datetime import UTC, datetime

import msgspec
import pytest

from evictd.interfaces.gateway.node_history import build_node_event
from evictd_schemas import Event, topics


@pytest.mark.parametrize(
    ("reason", "expected"),
    [
        ("DiskFull", ("Disk full", True, False)),
        ("Restored", ("Restored", False, True)),
        ("Forgotten", ("Restore canceled", False, True)),
        ("StuckAtLimit", ("Stuck at its limit", False, False)),
        ("FromAnotherProgram", ("FromAnotherProgram", False, False)),
    ],
)
def test_event_has_its_title_and_its_roles(reason, expected):
    event = Event(id="1", source="test", type="test", time=datetime.now(UTC), data={})
    topic = topics.EVENT.at("edge", worker="evictor", reason=reason)
    item = msgspec.to_builtins(build_node_event("edge", topic, event))
    assert (item["title"], item["showsPressure"], item["endsStop"]) == expected
