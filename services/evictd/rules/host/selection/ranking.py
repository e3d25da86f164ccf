"""Rank workloads like the eviction manager, but count the mounts of a container engine too."""

from collections.abc import Sequence

from evictd.core import structs
from evictd.core.compiled_config import Profile
from evictd.core.signals.names import DISK_RESOURCES, resource_of
from evictd.rules.eviction_manager import ranking
from evictd.rules.eviction_manager.ranking import RankingEntry
from evictd.rules.host.attribution.disk.locations import measure_usage
from evictd_schemas import Layout, Pod


def rank(
    profile: Profile, signal: str, layout: Layout, pods: Sequence[Pod]
) -> tuple[RankingEntry, ...]:
    """Sort pods into eviction order, first victim first."""
    entries = ranking.rank(profile, signal, layout, pods)
    resource = resource_of(signal)
    if resource is None or resource not in DISK_RESOURCES or not profile.stop_one_growing_writer:
        return entries

    # Ties keep the order in which the pods are listed.
    by_uid = {entry.pod.uid: entry for entry in entries}
    with_mounts = (_count_mounts(by_uid[pod.uid], layout, signal) for pod in pods)
    return ranking.sort_entries(profile, resource, with_mounts)


def _count_mounts(entry: RankingEntry, layout: Layout, signal: str) -> RankingEntry:
    """Count all that a container engine stores for a workload, including its mounts."""
    volumes = entry.pod.stats.volume if entry.pod.stats else ()
    has_mounts = any(volume.file_system for volume in volumes)
    used = measure_usage(entry.pod, layout, signal)
    if used is None or (entry.usage is None and not has_mounts):
        return entry
    excess = used - (entry.request or 0)
    return structs.replace(entry, usage=used, exceeds=excess > 0, excess=excess, freed=used)
