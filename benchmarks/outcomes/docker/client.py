"""Run the client that probes the services, and read its results."""

import json
import sys
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import TextIO

from benchmarks.outcomes.docker.outages import Probe, is_steady
from benchmarks.outcomes.runs import run_logged
from lab.cgroups import MEMORY_CGROUPS
from lab.paths import PROGRAMS
from lab.worker_processes import until

STARTUP_SECONDS = 120


class Client:
    """The probes of one run."""

    def __init__(self, log: TextIO) -> None:
        self._log = log
        self._partial_line = ""
        self._probes: list[Probe] = []

    def read(self) -> list[Probe]:
        """Return all probes that have finished."""
        *lines, self._partial_line = (self._partial_line + self._log.read()).split("\n")
        self._probes += (Probe(*json.loads(line)) for line in lines)
        return self._probes

    def read_through(self, moment: float) -> list[Probe]:
        """Wait for the probes that were sent before `moment`, and return all probes."""
        until("the last probes have finished", lambda: self.read()[-1].time >= moment)
        return self._probes

    def wait_until_steady(self, seconds: float) -> None:
        since = time.monotonic()
        until(
            "every service answers", lambda: is_steady(self.read(), since, seconds), STARTUP_SECONDS
        )


@contextmanager
def run_client(ports: Mapping[str, int | str], logs: Path) -> Iterator[Client]:
    """Probe from the host's namespaces, but outside its memory limit, so as not to stall too."""
    targets = (f"{name}={port}" for name, port in ports.items())
    command = ("nice", "-n-10", sys.executable, "-I", str(PROGRAMS / "probe.py"), *targets)
    path = logs / "probes.log"
    with run_logged(command, path) as process, path.open() as log:
        (MEMORY_CGROUPS / "cgroup.procs").write_text(str(process.pid))
        yield Client(log)
