"""Find the largest processes outside all workloads, so that events can name them.

Only `/proc/PID/status` is read. Command lines may contain secrets, and reading one can block on a
process that is stalled on memory.
"""

from collections.abc import Iterable, Sequence
from contextlib import suppress
from pathlib import Path

from msgspec import structs

from evictd.collector.sources import kernel_files
from evictd.collector.sources.workloads import list_pids, parse_status_bytes
from evictd.core.errors import HostError
from evictd.core.name_and_threshold_formatting import sanitize_text
from evictd.infra.files import parse_number, split_lines
from evictd.runtimes import WorkloadPaths
from evictd_schemas import HostProcess

READS_MAX = 4_000
"""The most processes read in one scan. Beyond it, the lowest and highest PIDs are read."""
LARGEST_MAX = 5
"""The number of programs reported for memory, and again for threads."""


def find_largest(
    proc: Path, workloads: Iterable[WorkloadPaths], cgroup: Path | None = None
) -> tuple[HostProcess, ...]:
    """Return the programs with the most memory or threads on the host, or only in `cgroup`.

    Processes that exit or cannot be read are left out. Blocking; raises `HostError`.
    """
    if cgroup is None:
        pids = {int(name) for name in kernel_files.list_directory(proc) if name.isdecimal()}
    else:
        pids = set(list_pids(WorkloadPaths(unified_cgroup=str(cgroup)), proc))
    for paths in workloads:
        with suppress(HostError):
            pids.difference_update(list_pids(paths, proc))
    ordered = sorted(pids)
    del ordered[READS_MAX // 2 : -READS_MAX // 2]
    by_name: dict[str, list[HostProcess]] = {}
    for pid in ordered:
        with suppress(HostError):
            if (process := _read_process(proc, pid)) is not None:
                by_name.setdefault(process.name, []).append(process)
    programs = [_combine(processes) for processes in by_name.values()]
    by_memory = sorted(programs, key=lambda program: -program.memory_bytes)[:LARGEST_MAX]
    by_threads = sorted(programs, key=lambda program: -program.threads)[:LARGEST_MAX]
    return tuple(dict.fromkeys((*by_memory, *by_threads)))


def _read_process(proc: Path, pid: int) -> HostProcess | None:
    status = kernel_files.read_optional(proc / str(pid) / "status") or ""
    fields = dict(line.partition(":")[::2] for line in split_lines(status))
    if "Name" not in fields:
        return None
    return HostProcess(
        name=sanitize_text(fields["Name"].strip()),
        pid=pid,
        memory_bytes=sum(parse_status_bytes(status, key) for key in ("RssAnon", "VmSwap")),
        threads=parse_number(fields.get("Threads", "1").strip(), "status: Threads", 2**31),
    )


def _combine(processes: Sequence[HostProcess]) -> HostProcess:
    """Sum processes of one name, because a fork storm consists of many small ones."""
    return structs.replace(
        max(processes, key=lambda process: process.memory_bytes),
        count=len(processes),
        memory_bytes=sum(process.memory_bytes for process in processes),
        threads=sum(process.threads for process in processes),
    )
