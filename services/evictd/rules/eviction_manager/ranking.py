"""Rank pods for eviction under memory, disk, inode or PID pressure.

Every active pod is ranked; `candidates` decides which are eligible. The kubelet profile follows the
kubelet's `rankMemoryPressure`, `rankDiskPressureFunc` and `rankPIDPressure`. The host profile sorts
by priority first. See `comparators`.
"""

from collections.abc import Callable, Collection, Iterable, Sequence
from datetime import datetime

from msgspec import Struct

from evictd.core.compiled_config import Profile
from evictd.core.signals.filesystems import DiskPart, parts_measured
from evictd.core.signals.names import DISK_RESOURCES, resource_of
from evictd.core.workloads import pods
from evictd.core.workloads.pods import MEMORY, STORAGE, effective_request, priority
from evictd_schemas import Layout, Number, Pod
from evictd_schemas.values.pressure import Resource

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
    entries = (build_entry(profile, resource, parts, pod) for pod in pods)
    return sort_entries(profile, resource, entries)


def sort_entries(
    profile: Profile, resource: Resource, entries: Iterable[RankingEntry]
) -> tuple[RankingEntry, ...]:
    """Sort by the profile's `comparators`, like the kubelet's `orderedBy`."""
    ordered = list(entries)
    for key in reversed(comparators(profile, resource)):  # faster than one composite key
        ordered.sort(key=key)
    return tuple(ordered)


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
    # On a host, few workloads have requests, so the operator's priority decides first.
    if profile.priority_first:
        return (by_priority, by_having_statistics, by_exceeding, by_freed, by_start_time)

    # `rankPIDPressure`. PIDs cannot be requested.
    if resource is Resource.PIDS:
        return (by_priority, by_count)

    # `rankMemoryPressure` and `rankDiskPressureFunc`.
    return (by_exceeding, by_priority, by_excess)
