"""A running incident: what a fault can act on and wait for."""

import time
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

from benchmarks.outcomes.docker.client import Client
from benchmarks.outcomes.docker.container_events import CONTAINER_LOG
from benchmarks.outcomes.docker.disk.scoring import find_stops
from benchmarks.outcomes.docker.outages import is_steady
from lab.docker_engine import DockerEngine

FAULT_SECONDS_MAX = 120
RECOVERY_SECONDS_MAX = 60
STEADY_SECONDS = 5
POLL_SECONDS = 0.1


@dataclass
class Incident:
    """`warnings` lists why the run may not be comparable with others."""

    engine: DockerEngine
    client: Client
    directory: Path
    began_unix_time: float = field(default_factory=time.time)
    warnings: list[str] = field(default_factory=list)
    has_lost_job: bool = False

    def list_stops(self) -> list[str]:
        """Return the service of each container exit so far."""
        *events, _partial_line = (self.directory / CONTAINER_LOG).read_text().split("\n")
        return [stop.service for stop in find_stops(events, self.began_unix_time)]

    def wait_for_end(self, has_fault_ended: Callable[[], object]) -> None:
        if not _wait(has_fault_ended, FAULT_SECONDS_MAX):
            self.warnings.append("nothing ended the fault")

    def wait_for_recovery(self) -> None:
        """Wait until every service answers steadily again, or the time for that is up."""
        since = time.monotonic()
        _wait(lambda: is_steady(self.client.read(), since, STEADY_SECONDS), RECOVERY_SECONDS_MAX)


def _wait(condition: Callable[[], object], seconds: float) -> bool:
    deadline = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > deadline:
            return False
        time.sleep(POLL_SECONDS)
    return True
