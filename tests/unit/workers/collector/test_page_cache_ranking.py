"""Eviction ranking of cache-heavy workloads, starting from captured cgroup files."""

from collections.abc import Callable
from pathlib import Path
from typing import Any

from evictd.core.compiled_config import HOST
from evictd.rules.eviction_manager.ranking import RankingEntry, rank
from evictd.runtimes import Workload
from evictd.workers.collector.sources import workloads
from evictd_schemas import Layout, Pod

MIB = 1 << 20


def heavy(host: Any) -> Path:
    """Create a v2 cgroup with 2.3 GiB of anonymous memory and 10 GiB of file pages and slab."""
    host.write("cgroup/heavy/memory.current", f"{2471755776 + 8532865024 + 2065149952}\n")
    host.write("cgroup/heavy/memory.max", "max\n")
    path: Path = host.fixture("cgroup/heavy/memory.stat", "cgroups", "v2-cache-heavy.txt")
    return path.parent


def copied(host: Any) -> Path:
    """Create the v1 cgroup of a container that has written one large file."""
    host.write("v1/memory/copied/memory.usage_in_bytes", "2869575680\n")
    host.write("v1/memory/copied/memory.limit_in_bytes", "9223372036854771712\n")
    path: Path = host.fixture("v1/memory/copied/memory.stat", "cgroups", "v1-mostly-cache.txt")
    return path.parent


def rank_workloads(host: Any, *candidates: Workload) -> list[RankingEntry]:
    """Measure workloads and rank them for memory pressure under the host profile."""
    pods: list[Pod] = [item.pod for item in workloads.measure(candidates, host.proc)]
    return list(rank(HOST, "memory.available", Layout(), pods))


def test_page_cache_does_not_count_as_freed_by_eviction(
    host: Any, workload: Callable[..., Workload]
) -> None:
    """Stopping the service frees 2.5 of its 13 GB, so 3 GiB of anonymous memory ranks first."""
    group = host.group("plain", usage_mib=3 * 1024)
    first, second = rank_workloads(host, workload("heavy", heavy(host)), workload("plain", group))
    assert (first.pod.name, second.pod.name) == ("plain", "heavy")
    assert second.freed == 2471755776 + 4096
    assert second.usage == 10_134_310_912


def test_cache_only_container_ranks_after_a_one_mebibyte_container(
    host: Any, workload: Callable[..., Workload]
) -> None:
    """Its usage is 2.87 GB, of which 660 KiB is anonymous. With no limit, `available` is unset."""
    group = host.group("small", usage_mib=1)
    first, second = rank_workloads(host, workload("copied", copied(host)), workload("small", group))
    assert (first.pod.name, second.pod.name) == ("small", "copied")
    assert second.freed == 675840
    assert second.pod.stats is not None
    assert second.pod.stats.memory is not None
    assert second.pod.stats.memory.available_bytes is None
