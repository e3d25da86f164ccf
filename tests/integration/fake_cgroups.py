"""A fake cgroup tree that contains real, unprivileged processes.

evictd is configured to read this directory instead of `/sys/fs/cgroup`, and sends real signals to
the processes listed there. When one exits, this module empties its cgroup and releases its memory,
as the kernel would.
"""

import os
import shutil
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

MIB = 1 << 20
CAPACITY_MIB = 1024
PARENT = "pods"
PROGRAM = """
import signal, sys
def on_sigterm(number, frame):
    print("SIGTERM", flush=True)
    if sys.argv[1] != "ignore":
        sys.exit(0)
signal.signal(signal.SIGTERM, on_sigterm)
print("ready", flush=True)
while True:
    signal.pause()
"""
"""Workload script that prints a line per SIGTERM, then exits unless its argument is `ignore`."""


class Workload:
    """A real process in a fake cgroup with adjustable memory usage."""

    def __init__(self, cgroups: FakeCgroups, name: str, *, ignores_sigterm: bool = False) -> None:
        self.name = name
        self._cgroups = cgroups
        self._directory = cgroups.parent / name
        self.memory_mib = 0
        self.sigterm_count = 0
        """Number of SIGTERMs received."""
        self.process = subprocess.Popen(
            [sys.executable, "-S", "-c", PROGRAM, "ignore" if ignores_sigterm else "exit"],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            text=True,
        )
        assert self.process.stdout is not None
        assert self.process.stdout.readline() == "ready\n"
        self._directory.mkdir()
        (self._directory / "memory.max").write_text("max\n")
        self.set_usage(0)
        (self._directory / "cgroup.procs").write_text(f"{self.process.pid}\n")
        self._thread = threading.Thread(target=self._monitor)
        self._thread.start()

    @property
    def is_running(self) -> bool:
        """Whether the process is running. If it has exited, waits until its cgroup is empty.

        evictd can report an exit before the monitor thread ends. `poll()` would reap too early.
        """
        with suppress(ChildProcessError):  # The monitor thread has reaped it.
            flags = os.WEXITED | os.WNOHANG | os.WNOWAIT
            if self._thread.is_alive() and os.waitid(os.P_PID, self.process.pid, flags) is None:
                return True
        self._thread.join()
        return False

    def set_usage(self, mib: int) -> None:
        """Set the memory usage that the cgroup reports."""
        self.memory_mib = mib
        _write_memory_usage(self._directory, mib)
        self._cgroups.update_usage()

    def kill(self) -> None:
        """Kill the process and wait until its cgroup is empty."""
        self.process.kill()
        self._thread.join()

    def _monitor(self) -> None:
        assert self.process.stdout is not None
        for _ in self.process.stdout:
            self.sigterm_count += 1
        self.process.stdout.close()
        # Follow the kernel's order: release memory, empty the cgroup, then reap the process. Any
        # other order would briefly show memory pressure after the workload has exited.
        self.set_usage(0)
        (self._directory / "cgroup.procs").write_text("")
        self.process.wait()


class FakeCgroups:
    """A cgroup tree whose single parent cgroup represents the host."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory / "cgroup"
        self.parent = self.directory / PARENT
        self.workloads: dict[str, Workload] = {}
        self._lock = threading.Lock()
        self.parent.mkdir(parents=True)
        (self.directory / "cgroup.controllers").write_text("memory pids\n")
        (self.directory / "cgroup.procs").write_text("")
        (self.parent / "cgroup.procs").write_text("")
        (self.parent / "memory.max").write_text(f"{CAPACITY_MIB * MIB}\n")
        self.update_usage()

    @property
    def sources(self) -> dict[str, Any]:
        """The `sources` configuration that points evictd at this tree."""
        return {
            "cgroupPath": str(self.directory),
            "memory": {"cgroup": f"/{PARENT}"},
            "intervalSeconds": 0.5,
            "runtimes": {"docker": {"enabled": False}, "cgroup": {"parent": f"/{PARENT}"}},
        }

    def start(self, name: str, *, ignores_sigterm: bool = False) -> Workload:
        """Start a workload in a new child cgroup."""
        workload = self.workloads[name] = Workload(self, name, ignores_sigterm=ignores_sigterm)
        return workload

    def remove(self, name: str) -> None:
        """Kill a workload and delete its cgroup."""
        self.workloads.pop(name).kill()
        shutil.rmtree(self.parent / name)

    def update_usage(self) -> None:
        """Set the parent cgroup's memory usage to the sum of its children's."""
        with self._lock:
            used = sum(workload.memory_mib for workload in tuple(self.workloads.values()))
            _write_memory_usage(self.parent, used)

    def kill(self) -> None:
        """Kill all workloads."""
        for workload in self.workloads.values():
            workload.kill()


@contextmanager
def create_cgroups(directory: Path) -> Iterator[FakeCgroups]:
    """Yield a fake cgroup tree and kill its workloads on exit."""
    cgroups = FakeCgroups(directory)
    try:
        yield cgroups
    finally:
        cgroups.kill()


def _write_memory_usage(directory: Path, mib: int) -> None:
    """Replace the memory files atomically, because evictd may read them at any time."""
    for name, text in (
        ("memory.stat", f"anon {mib * MIB}\nfile 0\n"),
        ("memory.current", f"{mib * MIB}\n"),
    ):
        temporary = directory / f"{name}.{threading.get_ident()}.new"
        temporary.write_text(text)
        temporary.replace(directory / name)
