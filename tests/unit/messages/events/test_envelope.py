"""Typed data becomes the payload that releases have published, and any payload can be read."""

from datetime import UTC, datetime

import msgspec
import pytest
from tests.corruption import JUNK

from evictd.core import structs
from evictd.core.text.advice import advise
from evictd.messages.events import emit, encode_data
from evictd_schemas import Event, PodReference
from evictd_schemas.events import read_data
from evictd_schemas.events.cleanups import ReclaimFinished
from evictd_schemas.events.definition import DEFINITIONS, UnknownEvent
from evictd_schemas.events.evictions import Evicted, EvictionFailed, Outlook
from evictd_schemas.events.kernel import SystemOOM
from evictd_schemas.events.offender import Excess, Offender
from evictd_schemas.events.pressure import WouldEvict
from evictd_schemas.events.warnings import StuckAtLimit
from evictd_schemas.events.workers import ProtectionDegraded
from evictd_schemas.topics import Role

NOW = datetime(2026, 1, 1, tzinfo=UTC)
POD = PodReference(namespace="shop", name="web", uid="1")
OFFENDER = Offender(workload="shop/web", excess=Excess.MEMORY, peak=64)


def read(**data):
    return read_data(Event(id="1", source="test", type="test", time=NOW, data=data))


def test_event_passes_through_the_broker_unchanged():
    data = Evicted(
        message="gone", pod=POD, offender=OFFENDER, restore=Outlook.BACK_OFF, warnings=("killed",)
    )
    effect = emit(data, node="edge", worker=Role.CONTROLLER, time=NOW, about="1", transition="1")
    received = msgspec.json.decode(msgspec.json.encode(effect.event), type=Event)
    assert effect.topic == "evictd/v1/edge/events/controller/Evicted"
    assert (received.type, received) == ("evictd.Evicted.v1", effect.event)
    assert read_data(received) == data
    assert data.offenders == (OFFENDER,)


@pytest.mark.parametrize(
    ("data", "payload"),
    [
        (StuckAtLimit(limit=64), {"signal": None, "pod": None, "limit": 64}),
        (ProtectionDegraded(permanent=False), {"permanent": False}),
        (ProtectionDegraded(signal="memory.available"), {"signal": "memory.available"}),
        (
            EvictionFailed(requester="a/b", cause="Expired"),
            {"node": "", "requester": "a/b", "cause": "Expired"},
        ),
        (
            EvictionFailed(),
            {
                "signal": None,
                "node": "",
                "eviction": "",
                "dryRun": False,
                "cause": "",
                "mode": "",
                "round": 0,
            },
        ),
        (WouldEvict(restart_above="80%"), {"signal": None, "restartAbove": "80%", "pod": None}),
        (ReclaimFinished(dry_run=True), {"signal": None, "dryRun": True, "steps": []}),
        (
            ReclaimFinished(freed_bytes=0, freed_inodes=0, enough=False, errors=()),
            {
                "signal": None,
                "freedBytes": 0,
                "freedInodes": 0,
                "enough": False,
                "errors": [],
                "steps": [],
            },
        ),
    ],
)
def test_payload_distinguishes_absent_fields_from_empty_ones(data, payload):
    assert encode_data(data) == {"reason": data.reason, "message": "", **payload}


def test_malformed_field_does_not_affect_the_others():
    data = read(reason="SystemOOM", message="killed", killed="two", limit="host", pod=[], later=1)
    assert data == SystemOOM(message="killed", limit="host")


@pytest.mark.parametrize("reason", DEFINITIONS)
def test_any_value_of_any_field_can_be_read(reason):
    definition = DEFINITIONS[reason]
    assert read(reason=reason) == definition()
    for field in structs.fields(definition):
        for value in JUNK:
            data = read(**{"reason": reason, "message": "text", field.encode_name: value})
            assert type(data) is definition
            assert data.message == "text" or field.name == "message"


@pytest.mark.parametrize(
    ("reason", "expected"), [("Later", "Later"), (None, ""), (["Evicted"], "")]
)
def test_unknown_event_keeps_its_reason_message_and_signal(reason, expected):
    data = read(reason=reason, message="text", signal="memory.available", other=1)
    assert data == UnknownEvent(reason=expected, message="text", signal="memory.available")
    assert (data.notification_kind, data.is_in_report) == (None, True)


def test_owner_of_a_truncated_log_is_an_offender():
    steps = [{"step": "truncateLogs", "taken": ["shop/app"]}, {"step": "x", "taken": ["redis"]}]
    (offender,) = read(reason="ReclaimFinished", steps=steps).offenders
    assert "max-size: 10m" in advise(offender)
    assert read(reason="ReclaimFinished", steps=steps, dryRun=True).offenders == ()


@pytest.mark.parametrize("value", [1, "{", {"workload": "a", "excess": "pids", "peak": 10**400}])
def test_malformed_offender_is_ignored(value):
    assert read(reason="Evicted", offender=value).offenders == ()
    assert read(reason="ReclaimFinished", steps=value).offenders == ()
