"""Read how much of a workload's memory the kernel would swap before killing it at its limit."""

from collections.abc import Iterator
from pathlib import Path

from evictd.workers.collector.sources import kernel_files
from evictd.workers.collector.sources.memory import parse_meminfo


def read_swap_limit(cgroup: str | None, swapped_bytes: int, proc: Path) -> int:
    """Return the most swap in bytes that a workload can hold, including its `swapped_bytes`.

    `cgroup` is its memory cgroup, or None if that is unknown. On cgroup v1, the result can be less
    than `swapped_bytes`, because memory and swap share one limit. Raises `HostError`.
    """
    meminfo = parse_meminfo(kernel_files.read_optional(proc / "meminfo") or "")
    free_bytes = meminfo.get("SwapFree", 0)
    if free_bytes and _read_swappiness(cgroup, proc) == 0:
        free_bytes = 0  # At a cgroup's limit, the kernel then kills instead of swapping.
    limits = () if cgroup is None else (*_read_v1_limit(cgroup), *_read_v2_limits(Path(cgroup)))
    return min((swapped_bytes + free_bytes, *limits))


def _read_swappiness(cgroup: str | None, proc: Path) -> int | None:
    """Return the cgroup's own swappiness, which only v1 has, or else the host's."""
    own = None if cgroup is None else kernel_files.read_amount(f"{cgroup}/memory.swappiness")
    return kernel_files.read_amount(proc / "sys/vm/swappiness") if own is None else own


def _read_v1_limit(cgroup: str) -> Iterator[int]:
    """Yield what the limit on memory plus swap allows beyond the memory limit, if both are set."""
    path = f"{cgroup}/memory.stat"
    counters = kernel_files.parse_counters(kernel_files.read_optional(path) or "", path)
    memory = kernel_files.normalize_limit(counters.get("hierarchical_memory_limit"))
    combined = kernel_files.normalize_limit(counters.get("hierarchical_memsw_limit"))
    if memory is not None and combined is not None:
        yield max(0, combined - memory)


def _read_v2_limits(cgroup: Path) -> Iterator[int]:
    """Yield the swap limits of a cgroup and its ancestors, less what other cgroups use of them."""
    own_bytes = None
    for directory in (cgroup, *cgroup.parents):
        used = kernel_files.read_amount(directory / "memory.swap.current")
        if used is None:
            return
        own_bytes = used if own_bytes is None else own_bytes
        if (limit := kernel_files.read_limit(directory / "memory.swap.max")) is not None:
            yield max(0, limit - max(0, used - own_bytes))
