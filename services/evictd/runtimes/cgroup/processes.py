"""Find a cgroup's directories, and read and signal its processes.

These functions block briefly on kernel files, so runtimes call them in a thread. A vanished cgroup
or process gives an empty result; malformed files and denied operations raise `HostError`.
"""

import os
import signal
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, suppress
from datetime import UTC, datetime
from pathlib import Path

from msgspec import Struct

from evictd.core.errors import HostError
from evictd.runtimes.cgroup import mounts
from evictd.runtimes.cgroup.mounts import Hierarchies, is_directory, try_read_text, unique_paths
from evictd.runtimes.interface import WorkloadPaths, instance_uid
from evictd.runtimes.pidfds import open_pidfd, signal_pidfd
from evictd.system.files import parse_number, parse_pid, split_lines
from evictd.system.kernel_values import read_boot_id
from evictd.system.procfs import parse_process_stat

PROCESSES_MAX = 50_000
"""Maximum PIDs read per cgroup. A larger cgroup is a fork bomb and is killed as a whole."""
OPEN_PIDFDS_MAX = 200
"""Maximum pidfds open at once, well below the usual limit of 1,024 file descriptors."""


class Process(Struct, frozen=True, kw_only=True, order=True):
    """A process, ordered by its start time in clock ticks since boot (oldest first)."""

    start_ticks: int
    id: int


class Cgroup(Struct, frozen=True, kw_only=True):
    """A cgroup path and its directory in each hierarchy where it exists."""

    path: str
    memory: Path | None = None
    pids: Path | None = None
    unified: Path | None = None

    @property
    def directories(self) -> tuple[Path, ...]:
        """The cgroup's directories, without duplicates."""
        return unique_paths(self.memory, self.pids, self.unified)


def find_cgroup(hierarchies: Hierarchies, path: str) -> Cgroup:
    """Look up a cgroup path in each hierarchy. A missing cgroup has no directories."""

    def resolve(root: Path | None) -> Path | None:
        directory = None if root is None else root / path.strip("/")
        return directory if directory is not None and is_directory(directory) else None

    return Cgroup(
        path=path,
        memory=resolve(hierarchies.memory),
        pids=resolve(hierarchies.pids),
        unified=resolve(hierarchies.unified),
    )


def read_pids(group: Cgroup) -> set[int]:
    """Return the PIDs in a cgroup and its descendants, across all hierarchies.

    PID 0 stands for processes outside this PID namespace.
    """
    pids: set[int] = set()
    for directory in group.directories:
        for subdirectory in mounts.list_subtree(directory):
            file = subdirectory / "cgroup.procs"
            words = (try_read_text(file) or "").split()
            pids |= {parse_pid(word, file) for word in words[:PROCESSES_MAX]}
    return pids


def find_oldest_process(pids: set[int], proc: Path) -> Process | None:
    """Return the process that started first, or None if no process is visible."""
    processes = (_read_process(pid, proc) for pid in pids if pid)
    return min((process for process in processes if process is not None), default=None)


def compute_uid(group: Cgroup, oldest_process: Process, proc: Path) -> str | None:
    """Return the cgroup's instance UID, or None if the cgroup is gone.

    The UID changes when the cgroup is recreated or repopulated. It includes the boot ID because
    inode numbers and clock ticks repeat after a reboot.
    """
    try:
        inode = group.directories[0].stat().st_ino
    except OSError:
        return None
    boot = read_boot_id(proc)
    return instance_uid(group.path, f"{boot}|{inode}|{oldest_process.start_ticks}")


def read_start_time(oldest_process: Process, proc: Path) -> datetime | None:
    """Return the process's start time, or None if the host's boot time is unavailable."""
    for line in split_lines(try_read_text(proc / "stat") or ""):
        name, _, digits = line.partition(" ")
        if name == "btime":
            booted = parse_number(digits.strip(), f"{proc}/stat: btime")
            seconds = booted + oldest_process.start_ticks // os.sysconf("SC_CLK_TCK")
            return _to_datetime(seconds, proc)
    return None


def build_workload_paths(group: Cgroup, main_process_id: int | None) -> WorkloadPaths:
    """Return the directories and PID from which the cgroup's usage is measured."""
    return WorkloadPaths(
        memory_cgroup=_optional_str(group.memory),
        pids_cgroup=_optional_str(group.pids),
        unified_cgroup=_optional_str(group.unified),
        main_process_id=main_process_id,
    )


def signal_cgroup(group: Cgroup, signum: signal.Signals) -> None:
    """Send a signal to every process in the cgroup.

    Membership is checked again after opening each pidfd, so a reused PID is never signalled. If a
    process cannot be signalled, raises `HostError` after signalling the rest.
    """
    members = sorted(read_pids(group) - {0})
    batches = [
        members[offset : offset + OPEN_PIDFDS_MAX]
        for offset in range(0, len(members), OPEN_PIDFDS_MAX)
    ]
    errors = [*_signal_batch(group, batch, signum) for batch in batches]
    if errors:
        raise HostError(errors[0])


def kill_cgroup(group: Cgroup) -> None:
    """Kill every process, using `cgroup.kill` if available and then SIGKILL on any that remain."""
    if group.unified is not None:
        # Fails on older kernels or if the cgroup is gone; the signals below cover that.
        with suppress(OSError):
            (group.unified / "cgroup.kill").write_text("1")
    signal_cgroup(group, signal.SIGKILL)


def _signal_batch(group: Cgroup, processes: Sequence[int], signum: signal.Signals) -> Iterator[str]:
    """Signal the processes that are still in the cgroup, yielding a message for each failure."""
    with ExitStack() as cleanup:
        descriptors = {}
        for process in processes:
            try:
                descriptors[process] = open_pidfd(process)
            except ProcessLookupError:
                continue
            except OSError as error:
                yield f"cannot open a pidfd for process {process}: {error.strerror}"
                continue
            cleanup.callback(os.close, descriptors[process])
        still_inside = read_pids(group)
        for process in still_inside & descriptors.keys():
            try:
                signal_pidfd(descriptors[process], signum)
            except ProcessLookupError:
                continue
            except OSError as error:
                yield f"cannot signal process {process}: {error.strerror}"


def _read_process(pid: int, proc: Path) -> Process | None:
    path = proc / str(pid) / "stat"
    content = try_read_text(path)
    if content is None:
        return None
    return Process(start_ticks=parse_process_stat(content, path).start_ticks, id=pid)


def _to_datetime(seconds: int, proc: Path) -> datetime:
    try:
        return datetime.fromtimestamp(seconds, UTC)
    except (ValueError, OverflowError, OSError) as error:
        raise HostError(f"{proc}/stat: btime is not a valid timestamp: {error}") from error


def _optional_str(directory: Path | None) -> str | None:
    return None if directory is None else str(directory)
