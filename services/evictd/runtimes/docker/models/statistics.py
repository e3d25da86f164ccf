"""A container's memory statistics, and their conversion to evictd's."""

from collections.abc import Mapping
from datetime import datetime

from msgspec import Struct

from evictd.runtimes.cgroup.mounts import normalize_limit
from evictd.runtimes.docker.models.engine import EngineInfo
from evictd_schemas import MemoryStatistics


class ContainerMemoryStats(Struct, frozen=True, kw_only=True):
    """Container memory usage in bytes.

    `usage` is absent if memory accounting is disabled. Podman omits `stats`.
    """

    usage: int | None = None
    limit: int | None = None
    stats: dict[str, int] | None = None


class ContainerStats(Struct, frozen=True, kw_only=True):
    """The response to `GET /containers/{id}/stats`."""

    memory_stats: ContainerMemoryStats = ContainerMemoryStats()


def to_memory_statistics(
    stats: ContainerStats, information: EngineInfo, time: datetime
) -> MemoryStatistics | None:
    """Convert engine stats to `MemoryStatistics`, or None if memory accounting is disabled.

    Podman provides no breakdown, so its working set includes inactive page cache.
    """
    used = normalize_limit(stats.memory_stats.usage or 0)
    if used is None:
        return None
    counters = stats.memory_stats.stats or {}
    inactive = _first_counter(counters, "total_inactive_file", "inactive_file")
    working_set = max(0, used - (inactive or 0))
    limit = _limit_bytes(stats.memory_stats.limit, information.mem_total)
    return MemoryStatistics(
        time=time,
        usage_bytes=used,
        working_set_bytes=working_set,
        available_bytes=None if limit is None else max(0, limit - working_set),
        rss_bytes=_first_counter(counters, "total_rss", "anon", "rss"),
        shmem_bytes=_first_counter(counters, "total_shmem", "shmem"),
        swap_bytes=_first_counter(counters, "total_swap", "swap"),
        huge_pages_bytes=counters.get("hugetlb") or None,
        includes_cache=inactive is None,
    )


def _limit_bytes(limit: int | None, host_bytes: int) -> int | None:
    """Return the memory limit, or None if it is at least the host's memory (unlimited)."""
    bounded = normalize_limit(limit or 0)
    return None if bounded is None or 0 < host_bytes <= bounded else bounded


def _first_counter(counters: Mapping[str, int], *names: str) -> int | None:
    """Return the first counter present. List cgroup v1's hierarchical `total_*` names first."""
    return next((counters[name] for name in names if name in counters), None)
