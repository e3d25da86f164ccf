"""Fork evictd's processes from one that has already imported it, and shorten their timers.

Importing the workers and the Kubernetes client takes longer than most of these tests.
"""

import multiprocessing
import os
import pkgutil
import subprocess
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from evictd.interfaces.cli import main
from lab.worker_processes import TIMEOUT_SECONDS, WorkerProcesses

REQUESTER = "evictd.workers.responder.native_requester"
STALL = f"{REQUESTER}.STALL_SECONDS"
WITHDRAWN_KEPT = f"{REQUESTER}.WITHDRAWN_KEPT_SECONDS"
FAULT = "evictd.workers.kubernetes_adapter.health.FAULT_SECONDS"
SHORT_TIMERS = {
    "evictd.bus.mqtt.MARKER_QUIET_SECONDS": 0.02,
    f"{REQUESTER}.PASS_SECONDS": 0.1,
    f"{REQUESTER}.RETRY_SECONDS": 0.1,
    "evictd.workers.kubernetes_adapter.native_responder.PASS_SECONDS": 0.1,
}
"""Pauses between polls, retries and messages. A test shortens a timeout only if it awaits it."""

FORK_SERVER = multiprocessing.get_context("forkserver")
FORK_SERVER.set_forkserver_preload(
    [
        "__main__",
        __name__,
        "httpcore2",
        "evictd.app.kubernetes",
        "evictd.interfaces.cli.run",
        "evictd.interfaces.cli.doctor",
        "evictd.interfaces.cli.get",
        "evictd.interfaces.cli.request",
        "evictd.interfaces.cli.status",
        "evictd.workers.controller.service",
        "evictd.workers.evaluator.service",
        "evictd.workers.evictor.service",
        "evictd.workers.responder.service",
        "evictd.workers.responder.hooks.from_config",
    ]
)


def run_command(
    arguments: Sequence[str],
    environment: Mapping[str, str],
    outputs: Sequence[Path],
    timers: Mapping[str, float],
) -> None:
    """Become `evictd`, with its standard output and error appended to `outputs`."""
    for descriptor, path in enumerate(outputs, start=1):
        with path.open("ab") as file:
            os.dup2(file.fileno(), descriptor)
    os.environ.clear()
    os.environ.update(environment)

    for path, seconds in timers.items():
        module, _, name = path.rpartition(".")
        constants = vars(pkgutil.resolve_name(module))
        assert name in constants, path
        constants[name] = seconds

    sys.argv = ["evictd", *arguments]
    main()


class Fork:
    """A call of `run_command`, with the methods of `Popen` that `WorkerProcesses` uses."""

    def __init__(self, *arguments: Any) -> None:
        self._process = FORK_SERVER.Process(target=run_command, args=arguments, daemon=True)
        self._process.start()
        self.kill = self._process.kill

    def send_signal(self, number: int) -> None:
        if self.poll() is None and self._process.pid:
            os.kill(self._process.pid, number)

    def poll(self) -> int | None:
        return self._process.exitcode

    def wait(self, seconds: float) -> int:
        self._process.join(seconds)
        if (code := self.poll()) is None:
            self.kill()
            raise AssertionError(f"evictd did not exit within {seconds:g} s")
        return code


@dataclass(kw_only=True)
class ForkedProcesses(WorkerProcesses):
    """`timers` replaces constants of `evictd up`, by their dotted paths."""

    timers: dict[str, float] = field(default_factory=SHORT_TIMERS.copy)

    def start(self, worker: str, **variables: str) -> Any:
        arguments = (worker, *(f"--without={name}" for name in self.without))
        outputs = [self._log(worker)] * 2
        process: Any = Fork(arguments, self.environment | variables, outputs, self.timers)
        self.processes[worker] = process
        return process

    def ends(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        outputs = [self.directory / name for name in ("stdout", "stderr")]
        for path in outputs:
            path.write_text("")
        code = Fork(arguments, self.environment, outputs, {}).wait(TIMEOUT_SECONDS)
        return subprocess.CompletedProcess(arguments, code, *map(Path.read_text, outputs))
