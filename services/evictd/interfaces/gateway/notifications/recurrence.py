"""Recognize an offender that has had the same effect on a workload before.

An *offender* is the workload that an event blames, and its `excess` is what it used too much of.
The effect is the type of the event, such as an eviction or an OOM kill.
"""

from evictd.core.bounded import store_recent
from evictd.core.signals.names import PID_AVAILABLE
from evictd.core.usage.history import DAY_SECONDS
from evictd.interfaces.gateway.notifications.job_labels import JobLabels
from evictd_schemas.events.definition import EventData
from evictd_schemas.events.evictions import Evicted, EvictionLoop, ProcessEvicted
from evictd_schemas.events.offender import Excess, Offender
from evictd_schemas.events.warnings import LeakSuspected

RECURRENCE_SECONDS = 7 * DAY_SECONDS
"""A problem that returns within this time is a repeated one, which gets advice."""
ENTRIES_MAX = 1_000


class OffenderHistory:
    """The latest offender behind each type of event, by node and affected workload."""

    def __init__(self, labels: JobLabels) -> None:
        self._identify = labels.identify
        self._incidents: dict[int, tuple[float, Offender]] = {}

    def record(
        self, node: str, data: EventData, workload: str, now_seconds: float
    ) -> Offender | None:
        """Record an event's offender, and return it if it has had the same effect before."""
        if isinstance(data, EvictionLoop):  # It sums up stops that are already recorded.
            stop = Evicted if data.service is None else ProcessEvicted
            return self._get_recent(self._key(node, stop, workload), now_seconds)
        key = self._key(node, type(data), workload)
        earlier = self._get_recent(key, now_seconds)
        if (offender := next(iter(data.offenders), None)) is None:
            self._incidents.pop(key, None)
            return None
        store_recent(self._incidents, key, (now_seconds, offender), ENTRIES_MAX)
        if earlier is None or earlier.excess is not offender.excess:
            return None
        is_same = self._identify(node, earlier.workload) == self._identify(node, offender.workload)
        return offender if is_same else None

    def was_evicted_for(
        self, node: str, leak: LeakSuspected, workload: str, now_seconds: float
    ) -> bool:
        """Return whether the workload has been evicted for the same leak."""
        offender = self._get_recent(self._key(node, Evicted, workload), now_seconds)
        excess = Excess.PIDS if leak.signal == PID_AVAILABLE else Excess.MEMORY
        return offender is not None and (offender.workload, offender.excess) == (workload, excess)

    def _key(self, node: str, definition: type[EventData], workload: str) -> int:
        return hash((node, definition.reason, self._identify(node, workload)))

    def _get_recent(self, key: int, now_seconds: float) -> Offender | None:
        known = self._incidents.get(key)
        return known[1] if known and now_seconds - known[0] < RECURRENCE_SECONDS else None
