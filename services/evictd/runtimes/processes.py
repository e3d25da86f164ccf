"""Read, score and signal single processes without ever reaching another one with the same PID."""

import os
import re
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from datetime import datetime, timedelta
from functools import lru_cache
from pathlib import Path

from evictd.core.errors import HostError
from evictd.core.text.formatting import sanitize_text
from evictd.runtimes.interface import instance_uid
from evictd.runtimes.pidfds import signal_pidfd
from evictd.system.procfs import ProcessStat, ProcessStatus, parse_cgroups, parse_process_stat
from evictd_schemas import TrackedProcess

OWN_PROC = Path("/proc")
"""The procfs of evictd's own PID namespace, through which it acts on processes."""
CONTAINER_ID = re.compile(r"[0-9a-f]{64}")
GUEST_CGROUP = re.compile(
    r"""(?<=/)(?:
        (?:lxc|incus)(?:\.(?:payload|monitor)[./]|/)[^/\n]+  # LXC, LXD, Incus and Proxmox
        | qemu\.slice/[^/\n]+  # Proxmox's virtual machines
        | machine-[^/\n]+\.scope | systemd-nspawn@[^/\n]+  # systemd-machined, also for libvirt
        | [^/\n]+\.libvirt-(?:qemu|lxc)  # libvirt without systemd
    )""",
    re.VERBOSE,
)
"""The part of a cgroup path that names a system container or a virtual machine."""
READ_BYTES = 16 * 1024
TICKS_PER_SECOND = os.sysconf("SC_CLK_TCK")
PROCESS_ERRORS = (OSError, ValueError, IndexError)
"""A process has exited, cannot be accessed, or has a malformed file."""


@lru_cache(maxsize=64)  # The tracked processes are identified in every sample.
def process_uid(boot_id: str, pid: int, start_ticks: int) -> str:
    """Return a UID that no later process with the same PID has."""
    return instance_uid(f"{boot_id}/{pid}", str(start_ticks))


class ProcessHandle:
    """An open `/proc/PID` directory, which refers to the same process even if its PID is reused.

    All methods block, and raise one of `PROCESS_ERRORS`.
    """

    def __init__(self, pid: int, descriptor: int) -> None:
        self.pid = pid
        self._descriptor = descriptor

    def read(self, name: str) -> str:
        """Read one of the process's files with a single call, so that its content is not torn."""
        descriptor = os.open(name, os.O_RDONLY, dir_fd=self._descriptor)
        try:
            return os.read(descriptor, READ_BYTES).decode(errors="replace")
        finally:
            os.close(descriptor)

    def read_score(self) -> int:
        return int(self.read("oom_score_adj"))

    def write_score(self, score: int) -> None:
        descriptor = os.open("oom_score_adj", os.O_WRONLY, dir_fd=self._descriptor)
        try:
            os.write(descriptor, str(score).encode())
        finally:
            os.close(descriptor)

    def send_signal(self, number: int) -> None:
        signal_pidfd(self._descriptor, number)

    def read_cgroups(self) -> list[str]:
        """Return the process's cgroup in each hierarchy."""
        return list(parse_cgroups(self.read("cgroup")).values())

    def identify(self, boot_id: str) -> tuple[str, str]:
        """Return the process's UID and current name. A zombie counts as exited."""
        stat = self.read_stat()
        return process_uid(boot_id, self.pid, stat.start_ticks), sanitize_text(stat.name)

    def read_start_ticks(self) -> int:
        """Return when the process started, in clock ticks since boot."""
        return self.read_stat().start_ticks

    def describe(self, boot_id: str, boot_time: datetime | None = None) -> TrackedProcess:
        """Return all that is needed to identify or exempt the process, but not its usage."""
        uid, name = self.identify(boot_id)
        start_time = None
        if boot_time is not None:
            start_time = boot_time + timedelta(seconds=self.read_start_ticks() // TICKS_PER_SECOND)
        parts = (*reversed(path.split("/")) for path in self.read_cgroups())
        return TrackedProcess(
            name=name,
            pid=self.pid,
            uid=uid,
            start_time=start_time,
            unit=sanitize_text(next((part for part in parts if part.endswith(".service")), "")),
            oom_score_adj=self.read_score(),
        )

    def read_stat(self) -> ProcessStat:
        try:
            stat = parse_process_stat(self.read("stat"), "stat")
        except HostError as error:
            raise ValueError(str(error)) from error
        if stat.state in "ZX" and stat.threads <= 1:
            raise ProcessLookupError(f"process {self.pid} has exited")
        return stat

    def read_status(self) -> ProcessStatus:
        return ProcessStatus(self.read("status"))


@contextmanager
def open_process(proc: Path, pid: int) -> Iterator[ProcessHandle]:
    """Open the process that currently has this PID. Raises `OSError` if there is none."""
    descriptor = os.open(f"{proc}/{pid}", os.O_RDONLY | os.O_DIRECTORY)
    try:
        yield ProcessHandle(pid, descriptor)
    finally:
        os.close(descriptor)


def list_processes(proc: Path) -> list[int]:
    """Return the PIDs of all visible processes. Raises `OSError`."""
    return [int(name) for name in os.listdir(proc) if name.isdecimal()]  # noqa: PTH208 - faster


def is_in_container(proc: Path, process: ProcessHandle) -> bool:
    """Return whether a process belongs to a container or guest, other than one that holds PID 1.

    This does not depend on the engine, whose list of containers may be late or unavailable.
    """
    containers = _list_containers(process)
    if containers:
        with suppress(OSError), open_process(proc, 1) as init:
            containers -= _list_containers(init)
    return bool(containers)


def _list_containers(process: ProcessHandle) -> set[str]:
    cgroups = process.read("cgroup")
    return {*CONTAINER_ID.findall(cgroups), *GUEST_CGROUP.findall(cgroups)}
