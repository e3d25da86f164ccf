"""The runtime contract's bench for real cgroups."""

import os
import signal
import subprocess
import threading
import time
from contextlib import suppress
from typing import Any

import anyio
from tests.lab.conftest import until

from evictd.runtimes.cgroup.runtime import CgroupPaths, CgroupRuntime
from evictd.runtimes.settings import WorkloadSettings

EXITS_ON_SIGTERM = "{enter}; exec sleep 1000"
IGNORES_SIGTERM = "trap '' TERM; {enter}; while :; do sleep 1; done"
"""Sets the trap before joining the cgroup, so SIGTERM is ignored as soon as it is listed."""


def wait_for_next_tick() -> None:
    """Wait for a new clock tick: processes started in the same tick would share a workload UID."""
    ticks_per_second = os.sysconf("SC_CLK_TCK")

    def tick() -> int:
        return int(time.clock_gettime(time.CLOCK_BOOTTIME) * ticks_per_second)

    now = tick()
    pause = threading.Event()
    while tick() == now:
        pause.wait(0.001)


class CgroupBench:
    """Runs workloads in children of the capped cgroup."""

    def __init__(self, parent: Any, places: CgroupPaths | None = None) -> None:
        self.parent = parent
        self.protected: set[str] = set()
        self.started: dict[str, list[subprocess.Popen[bytes]]] = {}
        self.runtime = CgroupRuntime(
            f"/{parent.name}",
            own_process_id=os.getpid(),
            paths=places,
            settings_for=self._settings,
        )

    def _settings(self, namespace: str, name: str) -> WorkloadSettings | None:
        assert namespace == self.parent.name
        return WorkloadSettings(protect=True) if name in self.protected else None

    async def start(self, name: str, *, deaf: bool = False, protected: bool = False) -> None:
        if protected:
            self.protected.add(name)
        process = await anyio.to_thread.run_sync(
            self.begin, name, IGNORES_SIGTERM if deaf else EXITS_ON_SIGTERM
        )
        # The runtime lists the workload as soon as it has joined the first hierarchy.
        last = self.parent.directories[-1] / name / "cgroup.procs"
        await anyio.to_thread.run_sync(until, lambda: str(process.pid) in last.read_text().split())

    async def end(self, name: str) -> None:
        await anyio.to_thread.run_sync(self.finish, name)

    def begin(self, name: str, script: str) -> subprocess.Popen[bytes]:
        """Start a shell script that joins the cgroup at its `{enter}` placeholder."""
        wait_for_next_tick()
        directories = [directory / name for directory in self.parent.directories]
        for directory in directories:
            directory.mkdir(exist_ok=True)
        enter = "; ".join(f"echo $$ > {directory}/cgroup.procs" for directory in directories)
        process = subprocess.Popen(
            ["sh", "-c", script.format(enter=enter)], stdin=subprocess.DEVNULL
        )
        self.started.setdefault(name, []).append(process)
        return process

    def finish(self, name: str) -> None:
        """Kill every process in the workload's cgroup."""
        for process in self.started.pop(name, []):
            process.kill()
            process.wait()
        for directory in self.parent.directories:
            for listing in (directory / name).glob("cgroup.procs"):
                for number in listing.read_text().split():
                    with suppress(ProcessLookupError):  # an orphaned `sleep` can end by itself
                        os.kill(int(number), signal.SIGKILL)

    def reap(self) -> None:
        """Kill and reap all started processes."""
        for name in tuple(self.started):
            self.finish(name)
