"""The types that evictd stores, and a comparison of what it wrote and read."""

from collections.abc import Iterator
from typing import Any, get_args

from evictd.app.event_log import LoggedEvent
from evictd.app.pressure_log import Activity, ConditionChange
from evictd.core.effects import ControllerEffect, Publish
from evictd.interfaces.fleet.directory import Registry
from evictd.interfaces.gateway.notifications.alarms import AlarmRecord
from evictd.interfaces.gateway.notifications.outbox import Backlog
from evictd.interfaces.simulation.recording import RecordedMessage, RecordingHeader
from evictd.rules.eviction_requests.state import TargetState
from evictd.runtimes.docker.reclaim.image_usage_file import _Content, _File
from evictd.runtimes.systemd.dependents import StopRecord
from evictd.workers.responder.policy.outages import SavedState
from evictd.workers.responder.policy.state import ResponderEffect, StopState
from evictd.workers.responder.policy.watches import Watch
from evictd_schemas.topics import Role

STORED_TYPES = {
    "controller state": [TargetState],
    "responder state": [StopState],
    # msgspec cannot describe the untagged messages in Publish; the journal test covers it.
    "effects": [
        kind for kind in get_args(ControllerEffect | ResponderEffect) if kind is not Publish
    ],
    "image usage": [_File, _Content],
    "systemd dependents": [StopRecord],
    "recording": [RecordingHeader, RecordedMessage],
    "pressure log": [ConditionChange, Activity],
    "event log": [LoggedEvent],
    "fleet": [Registry],
    "waiting notifications": [Backlog],
    "alarms": [AlarmRecord],
    "restarts": [Watch, SavedState],
}
JOURNAL_TYPES: dict[Role, tuple[Any, Any]] = {
    Role.CONTROLLER: (TargetState, ControllerEffect),
    Role.RESPONDER: (StopState, ResponderEffect),
}


def find_lost_fields(before: Any, after: Any, path: str = "") -> Iterator[str]:
    """Yield the paths of values that are missing or changed in `after`. New fields are allowed."""
    if isinstance(before, dict) and isinstance(after, dict):
        for name, value in before.items():
            yield from find_lost_fields(value, after.get(name), f"{path}.{name}")
    elif isinstance(before, list) and isinstance(after, list) and len(before) == len(after):
        for number, (one, other) in enumerate(zip(before, after, strict=True)):
            yield from find_lost_fields(one, other, f"{path}[{number}]")
    elif before not in (after, None, {}, [], "", False, 0):
        yield path
