"""Count finished evictions, so that `evictd status`, `evictd report` and the dashboard agree."""

from collections import Counter
from collections.abc import Iterable
from datetime import datetime, timedelta
from enum import StrEnum

from msgspec import Struct

from evictd.core.workload_rules.processes import find_process_workload
from evictd.interfaces.views.resources.evictions import end_time
from evictd.rules.eviction_requests.conditions import is_condition_true
from evictd.rules.eviction_requests.outcomes import is_restarting
from evictd_schemas import Eviction
from evictd_schemas.values.eviction import RequestConditionType

LAST_DAY = timedelta(days=1)


class EvictionKind(StrEnum):
    """What a successful eviction counts as."""

    AUTOMATIC = "Automatic"
    """A workload was stopped or restarted for a signal: pressure, `restartAbove` or a limit."""
    PROCESS = "Process"
    """One process was ended, and the rest of its workload kept running."""
    REQUESTED_STOP = "RequestedStop"
    """This includes the stops of a drain."""
    REQUESTED_RESTART = "RequestedRestart"


class EvictionCounts(Struct, frozen=True, kw_only=True, rename="camel"):
    """The number of successful evictions of each `EvictionKind` in a period."""

    automatic: int = 0
    processes_ended: int = 0
    requested_stops: int = 0
    requested_restarts: int = 0


def classify_eviction(eviction: Eviction) -> EvictionKind | None:
    """Return what an Eviction counts as, or None unless it has succeeded."""
    status = eviction.status
    if status.dry_run or not is_condition_true(
        status.conditions, RequestConditionType.TARGET_EVICTED
    ):
        return None
    if find_process_workload(eviction) is not None:
        return EvictionKind.PROCESS
    if status.reason is not None and status.reason.signal is not None:
        return EvictionKind.AUTOMATIC
    return EvictionKind.REQUESTED_RESTART if is_restarting(status) else EvictionKind.REQUESTED_STOP


def count_kinds(kinds: Iterable[EvictionKind | None]) -> EvictionCounts:
    counts = Counter(kinds)
    return EvictionCounts(
        automatic=counts[EvictionKind.AUTOMATIC],
        processes_ended=counts[EvictionKind.PROCESS],
        requested_stops=counts[EvictionKind.REQUESTED_STOP],
        requested_restarts=counts[EvictionKind.REQUESTED_RESTART],
    )


def count_evictions(
    evictions: Iterable[Eviction], node: str | None, since: datetime
) -> EvictionCounts:
    """Count the Evictions that have ended since a time, on one node or on all."""
    return count_kinds(
        classify_eviction(item)
        for item in evictions
        if node in (None, item.status.node) and (time := end_time(item.status)) and time >= since
    )


def describe_counts(counts: EvictionCounts) -> tuple[str, ...]:
    """Name the number of automatic evictions, and then each other count that is not zero."""
    nouns = (
        (counts.automatic, "automatic eviction", "automatic evictions"),
        (counts.processes_ended, "process ended", "processes ended"),
        (counts.requested_stops, "stop on request", "stops on request"),
        (counts.requested_restarts, "restart on request", "restarts on request"),
    )
    return tuple(
        f"{count} {one if count == 1 else many}"
        for index, (count, one, many) in enumerate(nouns)
        if count or not index
    )
