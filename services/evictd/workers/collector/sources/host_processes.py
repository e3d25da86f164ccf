"""Find the processes outside all workloads that are largest, and those that are growing.

Command lines are never read. They may contain secrets, and reading one can block on a process that
is stalled on memory.
"""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from datetime import timedelta
from itertools import islice
from pathlib import Path
from typing import NamedTuple

from evictd.core import structs
from evictd.core.errors import HostError
from evictd.core.text.formatting import sanitize_text
from evictd.core.time import Now
from evictd.messages.observations import TRACKED_PROCESSES_MAX
from evictd.runtimes import WorkloadPaths
from evictd.runtimes.processes import PROCESS_ERRORS, is_in_container, open_process
from evictd.system.kernel_values import read_boot_id
from evictd.system.procfs import ProcessStatus
from evictd.workers.collector.sources import kernel_files
from evictd.workers.collector.sources.workloads import list_pids
from evictd_schemas import HostProcess, TrackedProcess

READS_MAX = 4_000
"""The most processes read in one scan. Beyond it, the lowest and highest PIDs are read."""
LARGEST_MAX = 5
"""The number of programs reported for memory, and again for threads."""
HALF_LIFE_SECONDS = 3_600.0
"""How fast a process's past rises stop counting when the tracked processes are chosen."""
TRACKED_RISING_MAX = 7
"""How many are tracked for their growth. The rest are the largest, in case a leak has paused."""
TRACKED_BYTES_MIN = 1 << 20


def scan(
    proc: Path, workloads: Iterable[WorkloadPaths], cgroup: Path | None = None
) -> list[HostProcess]:
    """Return each process outside the workloads on the host, or only those in `cgroup`.

    Processes that exit or cannot be read are left out. Blocking; raises `HostError`.
    """
    if cgroup is None:
        pids = {int(name) for name in kernel_files.list_directory(proc) if name.isdecimal()}
    else:
        pids = set(list_pids(WorkloadPaths(unified_cgroup=str(cgroup)), proc))
    ordered = sorted(pids - list_members(proc, workloads))
    del ordered[READS_MAX // 2 : -READS_MAX // 2]  # Empty unless there are over `READS_MAX`.

    processes = []
    for pid in ordered:
        with suppress(HostError):
            status = ProcessStatus(kernel_files.read_optional(f"{proc}/{pid}/status"))
            if (process := measure_process(pid, status)) is not None:
                processes.append(process)
    return processes


def list_members(proc: Path, workloads: Iterable[WorkloadPaths]) -> set[int]:
    """Return the PIDs of the workloads' processes. Blocking."""
    pids: set[int] = set()
    for paths in workloads:
        with suppress(HostError):
            pids.update(list_pids(paths, proc))
    return pids


def measure_process(pid: int, status: ProcessStatus) -> HostProcess | None:
    """Return a process's name and usage; None if it has no name. Raises `HostError`."""
    if (name := status.get("Name")) is None:
        return None
    return HostProcess(
        name=sanitize_text(name),
        pid=pid,
        memory_bytes=status.parse_bytes("RssAnon") + status.parse_bytes("VmSwap"),
        threads=status.parse_count("Threads", 1),
    )


def find_largest(processes: Iterable[HostProcess]) -> tuple[HostProcess, ...]:
    """Return the programs with the most memory or threads."""
    by_name: dict[str, list[HostProcess]] = {}
    for process in processes:
        by_name.setdefault(process.name, []).append(process)
    programs = [_combine(same_name) for same_name in by_name.values()]
    by_memory = sorted(programs, key=lambda program: -program.memory_bytes)[:LARGEST_MAX]
    by_threads = sorted(programs, key=lambda program: -program.threads)[:LARGEST_MAX]
    return tuple(dict.fromkeys((*by_memory, *by_threads)))


def _combine(processes: Sequence[HostProcess]) -> HostProcess:
    """Sum processes of one name, because a fork storm consists of many small ones."""
    return structs.replace(
        max(processes, key=lambda process: process.memory_bytes),
        count=len(processes),
        memory_bytes=sum(process.memory_bytes for process in processes),
        threads=sum(process.threads for process in processes),
    )


class _Activity(NamedTuple):
    """A process's memory in bytes: the decaying sum of its recent increases, and its usage.

    It sorts by the increases first.
    """

    rises: float
    usage: int


class ProcessTracker:
    """Chooses the few processes whose memory is reported in every observation. Methods block.

    It picks the processes whose memory has risen most lately, and the largest of the others.
    Whether one of them causes pressure is for the evictor to decide.
    """

    def __init__(self, proc: Path) -> None:
        self._proc = proc
        self._boot_id = ""
        self._scanned_seconds: float | None = None
        self._known: dict[int, _Activity] = {}

    def choose(self, processes: Sequence[HostProcess], now: Now) -> tuple[TrackedProcess, ...]:
        """Add a scan, and return the processes to track until the next one."""
        self._boot_id = self._boot_id or read_boot_id(self._proc)
        earlier, self._scanned_seconds = self._scanned_seconds, now.boot_seconds
        decay = 0.5 ** (max(0, now.boot_seconds - (earlier or 0)) / HALF_LIFE_SECONDS)

        # Update each process's rises. After the first scan, all memory of a new process is a rise.
        known = {}
        for process in processes:
            usage = process.memory_bytes
            rises, before = self._known.get(process.pid, (0, usage if earlier is None else 0))
            known[process.pid] = _Activity(rises * decay + max(0, usage - before), usage)
        self._known = known

        sizable = [pid for pid, amounts in known.items() if max(amounts) >= TRACKED_BYTES_MIN]
        by_rises = sorted(sizable, key=known.__getitem__, reverse=True)
        rising = tuple(islice(self._describe_all(by_rises, now), TRACKED_RISING_MAX))

        chosen = {process.pid for process in rising}
        others = (pid for pid in sizable if pid not in chosen)
        by_size = sorted(others, key=lambda pid: -known[pid].usage)
        largest = islice(self._describe_all(by_size, now), TRACKED_PROCESSES_MAX - len(rising))
        return (*rising, *largest)

    def _describe_all(self, pids: Iterable[int], now: Now) -> Iterator[TrackedProcess]:
        """Describe the processes in turn, skipping those that have exited or are in a container."""
        boot_time = (now.utc - timedelta(seconds=now.boot_seconds)).replace(microsecond=0)
        for pid in pids:
            described = None
            with suppress(*PROCESS_ERRORS), open_process(self._proc, pid) as handle:
                if not is_in_container(self._proc, handle):
                    described = handle.describe(self._boot_id, boot_time)
            if described is not None:
                yield described

    def measure(self, processes: Iterable[TrackedProcess]) -> tuple[TrackedProcess, ...]:
        """Return those of the processes that still run, with their current name and usage."""
        measured = []
        for process in processes:
            with suppress(HostError, *PROCESS_ERRORS), open_process(self._proc, process.pid) as it:
                uid, name = it.identify(self._boot_id)
                status = measure_process(process.pid, it.read_status())
                if uid == process.uid and status is not None:
                    usage = status.memory_bytes
                    measured.append(structs.replace(process, name=name, memory_bytes=usage))
        return tuple(measured)
