"""Measure `memory.available` and `swap.available` for the host or a configured cgroup.

Available memory is reported in two views, and the profile selects one. `working_set` is the
kubelet's definition, in which active file pages count as used; it is also the default `available`
value. `mem_available` is the kernel's estimate.

Values from `/proc/meminfo` are corrected for reserved huge pages, the reclaimable ZFS cache, old
kernels without MemAvailable, and underflows in a container's virtualized meminfo.
"""

import re
from collections.abc import Mapping
from functools import lru_cache
from pathlib import Path

from msgspec import Struct

from evictd.core import structs
from evictd.core.errors import HostError
from evictd.core.signals.names import WITH_SWAP_CACHE
from evictd.core.signals.quantities import AMOUNT_MAX
from evictd.runtimes.cgroup.mounts import Hierarchies
from evictd.system.files import parse_number, split_lines
from evictd.system.mounts import parse_mountinfo
from evictd.workers.collector.sources import kernel_files
from evictd.workers.collector.sources.kernel_files import is_host_root
from evictd_schemas import Number, SignalReading

KIBIBYTE = 1024
MEMORY_MAX_BYTES = 1 << 56
"""More memory than any host has. Larger values come from a counter underflow."""
LOW_WATERMARK_RATIO = 5 / 4
"""Ratio of the kernel's low memory watermark to its minimum, at the default scale factor."""

MEMORY = "memory.available"
SWAP = "swap.available"

ARCSTATS = "spl/kstat/zfs/arcstats"
V1_USAGE = "memory.usage_in_bytes"
V2_USAGE = "memory.current"
MEMINFO_LINE = re.compile(
    r"\n(Mem\w+|Swap(?:Total|Free|Cached)|Buffers|Cached|Shmem|SReclaimable|AnonPages"
    r"|(?:Active|Inactive)\(file\)|Hugetlb|HugePages_Total|Hugepagesize):[ \t]*(\S+)( kB)?"
)
USAGE_COUNTERS = kernel_files.CounterSelection(
    "(?:total_)?(?:rss|shmem|swap|swapcached|active_file|inactive_file)",
    *("anon", "file", "slab_reclaimable", "hugetlb", "hierarchical_memory_limit"),
)


class CgroupMemory(Struct, frozen=True, kw_only=True):
    """Memory usage of a cgroup and its descendants.

    - `cache_bytes`: reclaimable memory, that is, file pages and reclaimable slab.
    - `limit_bytes`: the lowest limit of the cgroup and its ancestors, or None if unlimited.
    - `swap_bytes`: None if swap accounting is disabled. Pages that are back in memory but keep
      their place in swap are in `swap_cached_bytes` instead, or else paging would look like growth.
    - `huge_pages_bytes`: part of the usage. The kernel reports them only if cgroups are mounted
      with `memory_hugetlb_accounting`, and otherwise does not charge them.
    """

    usage_bytes: int
    working_set_bytes: int
    anonymous_bytes: int
    shared_bytes: int
    cache_bytes: int
    swap_bytes: int | None = None
    swap_cached_bytes: int = 0
    limit_bytes: int | None = None
    huge_pages_bytes: int = 0


def read_cgroup_memory(cgroup: Path) -> CgroupMemory | None:
    """Read a cgroup's memory usage like `read_cgroup_usage`, and also its effective limit."""
    memory = read_cgroup_usage(str(cgroup))
    if memory is None:
        return None
    own_limit = kernel_files.read_limit(cgroup / "memory.limit_in_bytes")
    limit = _lowest_limit(memory.limit_bytes, own_limit, *_read_ancestor_limits(cgroup))
    return structs.replace(memory, limit_bytes=limit)


def read_cgroup_usage(cgroup: str, statistics: str | None = None) -> CgroupMemory | None:
    """Read a v1 or v2 cgroup's memory usage. Return None if it is gone or has no accounting.

    `statistics` is its `memory.stat`, if that has just been read. Raises `HostError` for a
    malformed file or an implausible value.
    """
    path = f"{cgroup}/memory.stat"
    statistics = statistics or kernel_files.read_optional(path)
    if statistics is None:
        return None
    counters = USAGE_COUNTERS.parse(statistics, path)

    # Read the usage and the swap of cgroup v1, or else those of v2.
    swap = counters.get("total_swap", counters.get("swap"))
    if (usage := kernel_files.read_amount(f"{cgroup}/{V1_USAGE}")) is None:
        usage = kernel_files.read_amount(f"{cgroup}/{V2_USAGE}")
        swap = kernel_files.read_amount(f"{cgroup}/memory.swap.current")
        if swap:  # v1 already leaves the swap cache out.
            swap = max(0, swap - counters.get("swapcached", 0))

    limit = kernel_files.normalize_limit(counters.get("hierarchical_memory_limit"))
    memory = compute_cgroup_memory(counters, usage, swap_bytes=swap, limit_bytes=limit)
    return None if memory is None else _check_plausible(cgroup, memory)


def compute_cgroup_memory(
    counters: dict[str, int],
    usage: int | None,
    *,
    swap_bytes: int | None = None,
    limit_bytes: int | None = None,
) -> CgroupMemory | None:
    """Derive a v1 or v2 cgroup's statistics from `memory.stat`; None if its usage is unknown."""

    def total(key: str) -> int:
        return counters.get(f"total_{key}", counters.get(key, 0))

    if usage is None:
        if "anon" not in counters:
            return None
        usage = counters["anon"] + counters.get("file", 0)  # the v2 root has no usage file
    cache = total("inactive_file") + total("active_file") + counters.get("slab_reclaimable", 0)
    return CgroupMemory(
        usage_bytes=usage,
        working_set_bytes=working_set_bytes(usage, counters),
        anonymous_bytes=counters.get("anon", total("rss")),
        shared_bytes=total("shmem"),
        cache_bytes=min(usage, cache),
        swap_bytes=swap_bytes,
        swap_cached_bytes=total("swapcached"),
        limit_bytes=limit_bytes,
        huge_pages_bytes=counters.get("hugetlb", 0),
    )


def working_set_bytes(usage: int, counters: dict[str, int]) -> int:
    """Return usage minus inactive file pages, at least 0. On v1, `total_*` includes descendants."""
    inactive = counters.get("total_inactive_file", counters.get("inactive_file", 0))
    return max(0, usage - inactive)


def _check_plausible(cgroup: str, memory: CgroupMemory) -> CgroupMemory:
    """Raise `HostError` for a huge value, which indicates an underflowed kernel counter."""
    for name, value in structs.asdict(memory).items():
        if value is not None and value > AMOUNT_MAX:
            raise HostError(f"{cgroup}/memory.stat: implausible {name} of {value}")
    return memory


def _read_ancestor_limits(cgroup: Path) -> list[int | None]:
    """Read `memory.max` of a cgroup and its ancestors, since v2 exposes no effective limit."""
    limits = []
    while (content := kernel_files.read_optional(cgroup / "memory.max")) is not None:
        limits.append(kernel_files.parse_limit(content, cgroup / "memory.max"))
        cgroup = cgroup.parent
    return limits


def _lowest_limit(*limits: int | None) -> int | None:
    return min((value for value in limits if value is not None), default=None)


class HostMemory(Struct, frozen=True, kw_only=True):
    """Host memory statistics derived from `/proc/meminfo`.

    `estimated` is true if the kernel provides no MemAvailable. `used_bytes` approximates the
    working set, for hosts whose root cgroup is unreadable.
    """

    total_bytes: int
    available_bytes: int
    huge_pages_bytes: int
    swap_total_bytes: int
    swap_free_bytes: int
    swap_cached_bytes: int = 0
    used_bytes: int | None = None
    estimated: bool = False


def read_host_memory(proc: Path) -> HostMemory:
    """Read the host's memory statistics.

    Raises `HostError` if a value is missing or implausible.
    """
    counters = parse_meminfo(kernel_files.read_required(proc / "meminfo"))
    return compute_host_memory(
        counters,
        spare_arc_bytes=spare_arc_bytes(kernel_files.read_optional(proc / ARCSTATS)),
        minimum_free_bytes=read_minimum_free_bytes(proc),
    )


def read_minimum_free_bytes(proc: Path) -> int:
    return (kernel_files.read_amount(proc / "sys/vm/min_free_kbytes") or 0) * KIBIBYTE


@lru_cache(maxsize=1)
def is_meminfo_virtualized(proc: Path) -> bool:
    """Return whether a file is mounted over `/proc/meminfo`, as in LXC containers.

    Its values then describe the container and must not be combined with host-wide statistics. The
    mount predates this process, and the mount table is slow to read on a host with many containers.
    """
    mounts = parse_mountinfo(kernel_files.read_optional(proc / "self/mountinfo"))
    return any(mount.point == f"{proc}/meminfo" for mount in mounts)


def parse_meminfo(content: str) -> dict[str, int]:
    """Parse the needed lines of `/proc/meminfo`, converting kB to bytes.

    Raises `HostError` for an invalid number.
    """
    return {
        key: parse_number(digits, f"meminfo: {key}") * (KIBIBYTE if unit else 1)
        for key, digits, unit in MEMINFO_LINE.findall(f"\n{content}")
    }


def compute_host_memory(
    counters: Mapping[str, int], *, spare_arc_bytes: int = 0, minimum_free_bytes: int = 0
) -> HostMemory:
    """Derive host memory statistics from meminfo values. Free amounts never exceed their totals."""
    total = _require(counters, "MemTotal")
    if not 0 < total < MEMORY_MAX_BYTES:
        raise HostError(f"meminfo: implausible MemTotal of {total} bytes")

    available = counters.get("MemAvailable")
    estimated = available is None
    if available is None:
        available = estimate_available_bytes(counters, minimum_free_bytes)
    if available >= MEMORY_MAX_BYTES:
        raise HostError(f"meminfo: implausible MemAvailable of {available} bytes")

    swap_total = counters.get("SwapTotal", 0)
    swap_free = counters.get("SwapFree", 0)
    if not swap_free <= swap_total < MEMORY_MAX_BYTES:  # impossible, so publish no swap signal
        swap_total = swap_free = 0

    huge_pages = min(total, huge_pages_bytes(counters))
    return HostMemory(
        total_bytes=total,
        available_bytes=min(total - huge_pages, available + spare_arc_bytes),
        huge_pages_bytes=huge_pages,
        swap_total_bytes=swap_total,
        swap_free_bytes=swap_free,
        swap_cached_bytes=counters.get("SwapCached", 0),
        used_bytes=estimate_working_set(counters),
        estimated=estimated,
    )


def estimate_available_bytes(counters: Mapping[str, int], minimum_free_bytes: int) -> int:
    """Estimate MemAvailable as Linux 3.14 does: free memory, file pages and slab, minus reserves.

    Shared memory is in the page cache but cannot be dropped, so this uses the file LRU lists if
    present, and otherwise Cached minus Shmem.
    """
    low = int(minimum_free_bytes * LOW_WATERMARK_RATIO)
    free = _require(counters, "MemFree")
    if "Active(file)" in counters and "Inactive(file)" in counters:
        cache = counters["Active(file)"] + counters["Inactive(file)"]
    elif "Cached" in counters:
        cache = counters["Cached"] + counters.get("Buffers", 0) - counters.get("Shmem", 0)
    else:
        raise HostError("meminfo: MemAvailable is missing and cannot be estimated without Cached")

    slab = counters.get("SReclaimable", 0)
    droppable = cache - min(cache // 2, low) + slab - min(slab // 2, low)
    return max(0, free - low + droppable)


def huge_pages_bytes(counters: Mapping[str, int]) -> int:
    """Return the memory reserved for huge pages. Old kernels report only the default page size."""
    if "Hugetlb" in counters:
        return counters["Hugetlb"]
    return counters.get("HugePages_Total", 0) * counters.get("Hugepagesize", 0)


def estimate_working_set(counters: Mapping[str, int]) -> int | None:
    """Estimate the host's working set as anonymous plus file pages, minus inactive file pages."""
    keys = ("AnonPages", "Cached", "Inactive(file)")
    if any(key not in counters for key in keys):
        return None
    pages = counters["AnonPages"] + counters["Cached"] + counters.get("Buffers", 0)
    return max(0, pages - counters["Inactive(file)"])


def spare_arc_bytes(arcstats: str | None) -> int:
    """Return the reclaimable part of the ZFS ARC: `size` minus `c_min` in `arcstats`."""
    if arcstats is None:
        return 0
    counters = {}
    for line in split_lines(arcstats):
        words = line.split()
        if len(words) == 3 and words[0] in ("size", "c_min"):
            counters[words[0]] = parse_number(words[2], f"arcstats: {words[0]}")
    return max(0, counters.get("size", 0) - counters.get("c_min", 0)) if "c_min" in counters else 0


def _require(counters: Mapping[str, int], key: str) -> int:
    if key not in counters:
        raise HostError(f"meminfo: {key} is missing")
    return counters[key]


def read(proc: Path, hierarchies: Hierarchies, scope: str | None) -> dict[str, SignalReading]:
    """Read the memory and swap signals of the cgroup `scope`, or of the host if it is None."""
    host = read_host_memory(proc)
    cgroup = find_node_cgroup(proc, hierarchies, scope)
    if scope is None or cgroup is None:
        return build_host_signals(host, None if cgroup is None else _read_working_set(cgroup))
    memory = read_cgroup_memory(cgroup)
    if memory is None:
        raise HostError(f"{cgroup} has no memory accounting")
    return build_cgroup_signals(host, memory, read_cgroup_swap(cgroup))


def build_host_signals(host: HostMemory, working_set: int | None) -> dict[str, SignalReading]:
    """Build the host's `memory.available` and `swap.available` readings.

    Huge pages are subtracted because they are neither available nor part of the working set. If the
    working set is unknown, only the kernel's MemAvailable estimate is reported.
    """
    views = {"mem_available": host.available_bytes}
    if working_set is None:
        working_set = host.used_bytes
    if working_set is not None:
        free = host.total_bytes - host.huge_pages_bytes - working_set
        views["working_set"] = max(0, free)
    return {
        MEMORY: _reading(host.total_bytes, views),
        **swap_signal(host.swap_free_bytes, host.swap_total_bytes, host.swap_cached_bytes),
    }


def build_cgroup_signals(
    host: HostMemory, memory: CgroupMemory, swap: tuple[int, int] | None
) -> dict[str, SignalReading]:
    """Build a cgroup's memory and swap signals. Capacity is its limit, capped at the host's memory.

    `swap` is the cgroup's `(free, total)`, or None to use the host's.
    """
    limit = host.total_bytes
    if memory.limit_bytes is not None:
        limit = min(limit, memory.limit_bytes)
    views = {
        "working_set": max(0, limit - memory.working_set_bytes),
        "mem_available": max(0, limit - memory.usage_bytes + memory.cache_bytes),
    }
    free, total = swap or (host.swap_free_bytes, host.swap_total_bytes)
    return {
        MEMORY: _reading(limit, {name: min(limit, view) for name, view in views.items()}),
        **swap_signal(free, total, memory.swap_cached_bytes),
    }


def find_node_cgroup(proc: Path, hierarchies: Hierarchies, scope: str | None) -> Path | None:
    """Return the cgroup `scope`, or else the root cgroup if it covers the same memory as meminfo.

    Raises `HostError` if `scope` does not exist.
    """
    root = hierarchies.memory
    if scope is None:
        is_usable = root is not None and not is_meminfo_virtualized(proc) and is_host_root(root)
        return root if is_usable else None
    cgroup = kernel_files.find_cgroup(root, scope)
    if cgroup is None:
        raise HostError(f"sources.memory.cgroup: memory cgroup {scope} does not exist")
    return cgroup


def _read_working_set(root: Path) -> int | None:
    try:
        memory = read_cgroup_usage(str(root))
    except HostError:
        return None  # meminfo alone still gives both memory views.
    return None if memory is None else memory.working_set_bytes


def read_cgroup_swap(cgroup: Path) -> tuple[int, int] | None:
    """Return a v2 cgroup's `(free, total)` swap in bytes, or None if it has no swap limit."""
    total = kernel_files.read_limit(cgroup / "memory.swap.max")
    if total is None:
        return None
    used = kernel_files.read_amount(cgroup / "memory.swap.current") or 0
    return max(0, total - used), total


def swap_signal(free: int, total: int, cached: int = 0) -> dict[str, SignalReading]:
    """Return the swap signal, omitting it on a host without swap, which would look exhausted."""
    views: dict[str, Number] = {WITH_SWAP_CACHE: min(total, free + cached)} if cached else {}
    return {SWAP: SignalReading(available=free, capacity=total, views=views)} if total else {}


def _reading(capacity: int, views: dict[str, int]) -> SignalReading:
    available = views.get("working_set", views["mem_available"])
    return SignalReading(available=available, capacity=capacity, views=dict(views))
