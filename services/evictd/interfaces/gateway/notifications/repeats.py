"""Report the same event at most once per `repeatInterval`.

Two notifications count as the same if they share their node, their kind and their *keys*.
"""

from math import inf

from evictd.core.bounded import store_recent
from evictd.interfaces.gateway.notifications.notices import Notice
from evictd_schemas.events.cleanups import CleanupEvent
from evictd_schemas.events.definition import EventData
from evictd_schemas.events.evictions import EvictionLoop, EvictionRequested
from evictd_schemas.events.kernel import SystemOOM
from evictd_schemas.events.pressure import NothingLeftToEvict, WouldEvict
from evictd_schemas.events.restores import AddressChanged
from evictd_schemas.events.warnings import DiskFilling
from evictd_schemas.events.workers import ProtectionDegraded
from evictd_schemas.values.orders import TRUNCATE_LOGS

KEYS_MAX = 10_000

type Keys = tuple[str, ...]
"""What a notice shares with its repeats. It is a repeat only if each of its keys is."""


def build_keys(data: EventData, subject: str, event_id: str) -> Keys:
    """Return the keys that an event shares with its repeats.

    By default that is its reason and subject. The other cases choose what makes an event news.
    """
    match data:
        case CleanupEvent():  # Deleting another kind of data, or another workload's log, is news.
            return tuple(
                f"{step.step} {name}" if step.step == TRUNCATE_LOGS else step.step
                for step in data.steps
                for name in step.taken
            )
        case NothingLeftToEvict():  # Another cause is news.
            key = f"{data.signal} {data.culprit}"
        case SystemOOM():
            key = f"{subject} {data.limit} {data.ended}"
        case EvictionLoop(service=None):
            key = f"loop {data.owner or subject}"
        case ProtectionDegraded():
            key = data.message
        case WouldEvict(offender=cause) | EvictionRequested(offender=cause):
            # The subject of a process contains its PID, which differs each time.
            is_process = cause and cause.program and not cause.is_pool
            key = f"process of {cause.workload}" if cause and is_process else subject
        case DiskFilling(urgent=True) if data.victims:
            # Once per disk is enough, since evictd will stop any further writer too.
            key = str(data.signal)
        case AddressChanged() if data.proxies:  # evictd reloads them, so no operator is needed.
            key = subject
        case _:
            key = event_id if data.is_always_news else f"{data.reason} {subject}"
    return (key,)


class RepeatFilter:
    """Accepts the notices of one node and kind at most once per interval for the same keys."""

    def __init__(self, interval_seconds: float) -> None:
        self.interval_seconds = interval_seconds
        self._accepted: dict[int, float] = {}

    def accept(self, notice: Notice, keys: Keys, now_seconds: float) -> bool:
        hashes = [hash((notice.node, notice.kind, key)) for key in keys]
        ages = (now_seconds - self._accepted.get(key, -inf) for key in hashes)
        if all(age < self.interval_seconds for age in ages):
            return False
        for key in hashes:
            store_recent(self._accepted, key, now_seconds, KEYS_MAX)
        return True
