"""Report the requested restart of a service once, however many replicas it has."""

from dataclasses import dataclass, field

from evictd.core.bounded import store_recent
from evictd.interfaces.gateway.notifications.wording.stops import is_requested
from evictd_schemas.events.definition import EventData
from evictd_schemas.events.evictions import Evicted

RESTART_NOTE = "Restarts of its other replicas are reported only if they fail."
ROUND_SECONDS = 1_800.0
"""The next replica follows within this time, which covers its responders and its readiness."""
SERVICES_MAX = 1_000
REPLICAS_MAX = 1_000


@dataclass
class _Round:
    """The replicas that have been restarted one after another."""

    latest_seconds: float = 0.0
    replicas: dict[int, None] = field(default_factory=dict)


def is_replica_restart(data: EventData) -> bool:
    """Whether the event reports the requested restart of one of a service's replicas."""
    if not isinstance(data, Evicted):
        return False
    return bool(data.service) and data.restarting and is_requested(data)


class RestartRounds:
    """Follows each service's restarts. A replica's second restart begins a new round."""

    def __init__(self) -> None:
        self._rounds: dict[int, _Round] = {}

    def is_expected(self, node: str, data: EventData, name: str, now_seconds: float) -> bool:
        """Record an event, and return whether it is a clean restart of a further replica."""
        if not (isinstance(data, Evicted) and is_replica_restart(data)):
            return False
        key = hash((node, data.service))
        current = self._rounds.get(key) or _Round()
        if hash(name) in current.replicas or now_seconds - current.latest_seconds > ROUND_SECONDS:
            current = _Round()
        is_first = not current.replicas
        current.latest_seconds = now_seconds
        store_recent(current.replicas, hash(name), None, REPLICAS_MAX)
        store_recent(self._rounds, key, current, SERVICES_MAX)
        return not (is_first or data.warnings)
