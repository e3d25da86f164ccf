"""Rank pods for eviction under memory, disk, inode or PID pressure, and explain the order.

Every active pod is ranked; `candidates` decides which are eligible. The kubelet profile follows the
kubelet's `rankMemoryPressure`, `rankDiskPressureFunc` and `rankPIDPressure`. The host profile sorts
by priority first. See `comparators`.
"""

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from datetime import datetime
from itertools import pairwise

from msgspec import Struct

from evictd.core import structs
from evictd.core.compiled_config import Profile, Rules
from evictd.core.signals.filesystems import DiskPart, parts_measured
from evictd.core.signals.names import DISK_RESOURCES, Resource, resource_of
from evictd.core.signals.quantities import format_rounded, format_with_unit
from evictd.core.workloads import pods
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import MEMORY, STORAGE, effective_request, priority
from evictd.host.attribution.disk.locations import measure_usage
from evictd_schemas import Layout, Number, Pod

Key = tuple[Number, ...]


class RankingEntry(Struct, frozen=True, kw_only=True):
    """The values by which one pod is ranked for eviction, in the signal's unit.

    `usage` is None if the pod has no statistics, which differs from zero. `request` and `exceeds`
    are None for signals that do not compare usage with a request.
    """

    pod: Pod
    priority: int
    usage: Number | None = None
    request: Number | None = None
    exceeds: bool | None = None
    excess: Number | None = None
    """Usage minus request: the kubelet's last sort key."""
    freed: Number | None = None
    """The amount that stopping the pod would free; for disk signals, its usage."""


Comparator = Callable[[RankingEntry], Key]


def rank(
    profile: Profile, signal: str, layout: Layout, pods: Sequence[Pod]
) -> tuple[RankingEntry, ...]:
    """Sort pods into eviction order, first victim first. Ties keep their input order.

    Empty for a signal that maps to no resource.
    """
    resource = resource_of(signal)
    if resource is None:
        return ()
    parts = parts_measured(layout).get(signal, ())
    entries = [build_entry(profile, resource, parts, pod) for pod in pods]
    if profile.stop_one_growing_writer and resource in DISK_RESOURCES:
        entries = [_count_mounts(entry, layout, signal) for entry in entries]
    for key in reversed(comparators(profile, resource)):  # faster than one composite key
        entries.sort(key=key)
    return tuple(entries)


def _count_mounts(entry: RankingEntry, layout: Layout, signal: str) -> RankingEntry:
    """Count all that a container engine stores for a workload, including its mounts."""
    volumes = entry.pod.stats.volume if entry.pod.stats else ()
    has_mounts = any(volume.file_system for volume in volumes)
    used = measure_usage(entry.pod, layout, signal)
    if used is None or (entry.usage is None and not has_mounts):
        return entry
    excess = used - (entry.request or 0)
    return structs.replace(entry, usage=used, exceeds=excess > 0, excess=excess, freed=used)


def build_entry(
    profile: Profile, resource: Resource, parts: Collection[DiskPart], pod: Pod
) -> RankingEntry:
    """Collect the values by which a pod is ranked under pressure on `resource`."""
    if (
        resource in DISK_RESOURCES
        and profile.priority_first  # the kubelet counts missing values as zero
        and pods.is_disk_usage_unknown(pod, parts, inodes=resource is Resource.INODES)
    ):
        request = 0 if resource is Resource.INODES else effective_request(pod, STORAGE)
        return RankingEntry(pod=pod, priority=priority(pod), request=request)
    match resource:
        case Resource.MEMORY:
            return _build_memory_entry(pod, absent_is_zero=not profile.priority_first)
        case Resource.PIDS:
            count = None if pod.stats is None else pods.process_count(pod.stats)
            return RankingEntry(pod=pod, priority=priority(pod), usage=count, freed=count)
        case Resource.EPHEMERAL_STORAGE:
            return _build_disk_entry(pod, parts)
        case Resource.INODES:
            return _build_inode_entry(pod, parts, minus_bytes=profile.inodes_minus_bytes)


def _build_memory_entry(pod: Pod, *, absent_is_zero: bool) -> RankingEntry:
    """Build a pod's memory ranking entry.

    Statistics without a memory value count as zero under the kubelet profile (`absent_is_zero`) and
    as unmeasured under the host profile.
    """
    request = effective_request(pod, MEMORY)
    if pod.stats is None or (pod.stats.memory is None and not absent_is_zero):
        return RankingEntry(pod=pod, priority=priority(pod), request=request)
    used = pods.memory_bytes(pod.stats)
    return RankingEntry(
        pod=pod,
        priority=priority(pod),
        usage=used,
        request=request,
        exceeds=used > request,
        excess=used - request,
        freed=pods.reclaimable_bytes(pod.stats),
    )


def _build_disk_entry(pod: Pod, parts: Collection[DiskPart]) -> RankingEntry:
    request = effective_request(pod, STORAGE)
    if pod.stats is None:
        return RankingEntry(pod=pod, priority=priority(pod), request=request)
    used = pods.disk_bytes(pod, pod.stats, parts)
    return RankingEntry(
        pod=pod,
        priority=priority(pod),
        usage=used,
        request=request,
        exceeds=used > request,
        excess=used - request,
        freed=used,
    )


def _build_inode_entry(pod: Pod, parts: Collection[DiskPart], *, minus_bytes: bool) -> RankingEntry:
    """Build a pod's inode ranking entry. Inodes cannot be requested, so any usage is excess.

    `minus_bytes` reproduces the kubelet, which subtracts the storage request in bytes from the
    inode count.
    """
    if pod.stats is None:
        return RankingEntry(pod=pod, priority=priority(pod), request=0)
    used = pods.disk_inodes(pod, pod.stats, parts)
    return RankingEntry(
        pod=pod,
        priority=priority(pod),
        usage=used,
        request=0,
        exceeds=used > 0,
        excess=used - (effective_request(pod, STORAGE) if minus_bytes else 0),
        freed=used,
    )


def by_exceeding(entry: RankingEntry) -> Key:
    """Sort pods without statistics first, then pods that exceed their request, then the rest."""
    return (0,) if entry.usage is None else (1, 0 if entry.exceeds else 1)


def by_priority(entry: RankingEntry) -> Key:
    """Sort pods with a lower priority first."""
    return (entry.priority,)


def by_excess(entry: RankingEntry) -> Key:
    """Sort pods without statistics first, then by usage above request, largest first."""
    return (0,) if entry.usage is None else (1, -(entry.excess or 0))


def by_count(entry: RankingEntry) -> Key:
    """Sort pods without statistics first, then by usage, largest first, ignoring requests."""
    return (0,) if entry.usage is None else (1, -entry.usage)


def by_having_statistics(entry: RankingEntry) -> Key:
    """Sort pods without statistics last."""
    return (1 if entry.usage is None else 0,)


def by_freed(entry: RankingEntry) -> Key:
    """Sort pods by the amount that stopping them would free, largest first."""
    return (-(entry.freed or 0),)


def by_start_time(entry: RankingEntry) -> Key:
    """Sort the most recently started pod first; an unknown start time sorts last."""
    started: datetime | None = entry.pod.start_time
    return (0.0 if started is None else -started.timestamp(),)


def comparators(profile: Profile, resource: Resource) -> tuple[Comparator, ...]:
    """Return the ranking's sort keys for a profile and resource. Later keys only break ties."""
    if profile.priority_first:
        return (by_priority, by_having_statistics, by_exceeding, by_freed, by_start_time)
    if resource is Resource.PIDS:
        return (by_priority, by_count)
    return (by_exceeding, by_priority, by_excess)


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
