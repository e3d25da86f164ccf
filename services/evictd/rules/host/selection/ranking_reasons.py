"""Explain why one workload precedes another in a ranking."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import pairwise

from evictd.core.compiled_config import Rules
from evictd.core.signals.names import DISK_RESOURCES, resource_of
from evictd.core.signals.quantities import format_rounded, format_with_unit
from evictd.core.workloads.names import qualified_name
from evictd.rules.eviction_manager.ranking import (
    Comparator,
    RankingEntry,
    by_count,
    by_exceeding,
    by_excess,
    by_freed,
    by_having_statistics,
    by_priority,
    by_start_time,
    comparators,
)

Explainer = Callable[[str, RankingEntry, RankingEntry], str]
"""Takes a signal and two ranking entries, and explains why the first precedes the second."""


def explain_order(rules: Rules, signal: str, entries: Sequence[RankingEntry]) -> Iterator[str]:
    """Yield, for each pair of adjacent pods in the ranking, why the first precedes the second."""
    resource = resource_of(signal)
    if resource is None:
        return
    keys = comparators(rules.profile, resource)
    for earlier, later in pairwise(entries):
        yield _explain_pair(keys, signal, earlier, later)


def _explain_pair(
    keys: Sequence[Comparator], signal: str, earlier: RankingEntry, later: RankingEntry
) -> str:
    """Describe the first sort key on which two ranked pods differ."""
    for key in keys:
        if key(earlier) != key(later):
            return _EXPLAINERS[key](signal, earlier, later)
    return f"{_name(earlier)} and {_name(later)} rank equally, so the listing order decides"


def _explain_exceeding(signal: str, earlier: RankingEntry, later: RankingEntry) -> str:
    if earlier.usage is None or later.usage is None:
        return _explain_unmeasured(earlier, later)
    request = format_rounded(signal, earlier.request or 0)
    return f"{_name(earlier)} exceeds its {request} request, {_name(later)} is within its own"


def _explain_priority(_signal: str, earlier: RankingEntry, later: RankingEntry) -> str:
    return (
        f"priority {earlier.priority} of {_name(earlier)} is lower than"
        f" {later.priority} of {_name(later)}"
    )


def _explain_excess(signal: str, earlier: RankingEntry, later: RankingEntry) -> str:
    if earlier.usage is None:
        return _explain_unmeasured(earlier, later)
    one, other = (format_rounded(signal, entry.excess or 0) for entry in (earlier, later))
    if one == other:
        return f"{_name(earlier)} is slightly further above its request than {_name(later)}"
    return f"usage above request: {_name(earlier)} {one}, {_name(later)} {other}"


def _explain_count(_signal: str, earlier: RankingEntry, later: RankingEntry) -> str:
    if earlier.usage is None:
        return _explain_unmeasured(earlier, later)
    return f"{_name(earlier)} has {earlier.usage} processes, {_name(later)} {later.usage or 0}"


def _explain_statistics(_signal: str, earlier: RankingEntry, later: RankingEntry) -> str:
    return f"{_name(earlier)} is measured, {_name(later)} is not"


def _explain_freed(signal: str, earlier: RankingEntry, later: RankingEntry) -> str:
    one, other = (format_with_unit(signal, entry.freed or 0) for entry in (earlier, later))
    if one == other:
        return f"{_name(earlier)} uses slightly more than {_name(later)}, about {one} each"
    if resource_of(signal) in DISK_RESOURCES:  # stopping a pod frees no disk space
        return f"{_name(earlier)} uses {one}, {_name(later)} {other}"
    return f"stopping {_name(earlier)} would free {one}, {_name(later)} {other}"


def _explain_start_time(_signal: str, earlier: RankingEntry, later: RankingEntry) -> str:
    return f"{_name(earlier)} was started later than {_name(later)}"


def _explain_unmeasured(earlier: RankingEntry, later: RankingEntry) -> str:
    unknown = earlier if earlier.usage is None else later
    return f"{_name(unknown)} has no statistics"


def _name(entry: RankingEntry) -> str:
    return qualified_name(entry.pod)


_EXPLAINERS: Mapping[Comparator, Explainer] = {
    by_exceeding: _explain_exceeding,
    by_priority: _explain_priority,
    by_excess: _explain_excess,
    by_count: _explain_count,
    by_having_statistics: _explain_statistics,
    by_freed: _explain_freed,
    by_start_time: _explain_start_time,
}
