"""Estimate how much a workload writes to files.

A directory's size does not show which of its users made it grow. cgroup v2 counts their writes.
Elsewhere `/proc/PID/io` does, but reading it requires `CAP_SYS_PTRACE`, which the collector may
lack.
"""

import re
from itertools import islice
from pathlib import Path

from msgspec import Struct

from evictd.core.errors import HostError
from evictd.runtimes import WorkloadPaths
from evictd.runtimes.cgroup.mounts import try_read_text
from evictd.system.files import parse_number
from evictd.workers.collector.sources import kernel_files
from evictd.workers.collector.sources.deleted_files import PROCESSES_MAX, list_pids

DIRTY_SECONDS = 15.0
"""How long a page stays dirty on average: half the default `vm.dirty_expire_centisecs`."""
DIRTY_SHARE_MIN = 0.05
"""Page cache growth is taken for writes if at least this fraction of it is seen dirty."""
_WRITE_BYTES = re.compile(r"^write_bytes: ([0-9]{1,20})$", re.MULTILINE)


class WriteStatistics(Struct, frozen=True, kw_only=True):
    """A cgroup's page cache and I/O statistics, in bytes. `shmem` includes files on tmpfs.

    `flushed` counts writes to block devices. It is None without the cgroup v2 I/O controller, and
    `by_processes` then has what the present processes and their ended children have written.
    """

    cached: int
    dirty: int
    shmem: int
    flushed: int | None
    by_processes: int | None = None


def read_statistics(paths: WorkloadPaths, proc: Path | None) -> WriteStatistics | None:
    """Read a workload's write statistics, if available. Without `proc`, skip its processes."""
    if paths.memory_cgroup is None:
        return None

    memory_file, io_file = (Path(paths.memory_cgroup, name) for name in ("memory.stat", "io.stat"))
    try:
        memory = kernel_files.parse_counters(kernel_files.read_required(memory_file), memory_file)
        io = kernel_files.read_optional(io_file)
        fields = (word.partition("=") for word in (io or "").split())
        flushed = sum(parse_number(value, io_file) for key, _, value in fields if key == "wbytes")
    except HostError:
        return None

    return WriteStatistics(
        cached=memory.get("total_cache", memory.get("file", 0)),
        dirty=memory.get("total_dirty", memory.get("file_dirty", 0)),
        shmem=memory.get("total_shmem", memory.get("shmem", 0)),
        flushed=None if io is None else flushed,
        by_processes=_sum_process_writes(paths, proc) if proc and io is None else None,
    )


def _sum_process_writes(paths: WorkloadPaths, proc: Path) -> int:
    texts = (
        try_read_text(proc / pid / "io") or "" for pid in islice(list_pids(paths), PROCESSES_MAX)
    )
    return sum(int(count) for text in texts for count in _WRITE_BYTES.findall(text))


def estimate_written(
    before: WriteStatistics, after: WriteStatistics, seconds: float, *, has_peers: bool
) -> int:
    """Estimate the bytes written between two readings that are `seconds` apart.

    Without an I/O counter, the page cache's growth is used. Reads also make it grow, so a
    workload that shares a volume with others (`has_peers`) must show dirty pages too. At the memory
    limit the cache stops growing, and the turnover of dirty pages is used. A database syncs its
    writes and so leaves no dirty pages, but the counters of its processes show them.
    """
    shmem = max(0, after.shmem - before.shmem)
    if before.flushed is not None and after.flushed is not None:
        return shmem + max(0, after.flushed + after.dirty - before.flushed - before.dirty)

    cached = after.cached - before.cached
    if has_peers and max(before.dirty, after.dirty) < DIRTY_SHARE_MIN * cached:
        cached = 0
    turnover = 0 if after.dirty == before.dirty else int(after.dirty * seconds / DIRTY_SECONDS)
    counted = 0 if before.by_processes is None else (after.by_processes or 0) - before.by_processes
    return max(shmem, cached, turnover, counted)
