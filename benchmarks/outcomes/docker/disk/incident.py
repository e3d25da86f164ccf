"""The steps of which the scenarios consist: faults, deployments and an operator's reactions."""

import io
import os
import tarfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from benchmarks.outcomes.docker.disk.host import DISK
from benchmarks.outcomes.docker.disk.project import Project
from benchmarks.outcomes.docker.disk.recorders import DatabaseClient
from benchmarks.outcomes.docker.disk.scoring import OperatorAction, Stop, find_stops
from benchmarks.outcomes.docker.names import FAULTS, PROJECT
from benchmarks.outcomes.host import MIB

POLL_SECONDS = 0.25
REACTION_SECONDS = 10
"""From a stop to the operator's reaction."""


class Incident:
    """A running incident. It begins when it is created, and no step waits beyond `seconds`."""

    def __init__(
        self, project: Project, database: DatabaseClient, container_log: Path, seconds: float
    ) -> None:
        self.database = database
        self.seconds = seconds
        self.actions: list[OperatorAction] = []
        self.began, self._began_unix_time = time.monotonic(), time.time()
        self._project = project
        self._container_log = container_log

    @property
    def elapsed(self) -> float:
        return time.monotonic() - self.began

    def read_stops(self) -> list[Stop]:
        *lines, _partial_line = self._container_log.read_text().split("\n")
        return find_stops(lines, self._began_unix_time, self.actions)

    def wait(self, condition: Callable[[], object] = bool) -> bool:
        """Wait for the condition, by default for the incident's end. Return whether it holds."""
        while self.elapsed < self.seconds:
            if condition():
                return True
            time.sleep(POLL_SECONDS)
        return False

    def every(self, seconds: float, times: int) -> Iterator[int]:
        """Yield 1 to `times`, that many seconds apart."""
        for number in range(1, times + 1):
            if self._wait_until((number - 1) * seconds):
                yield number

    def wait_for_operator(self, service: str, stops: int = 1) -> bool:
        """Wait until the operator reacts to the service's stop of that number."""

        def has_stopped() -> bool:
            return sum(stop.service == service for stop in self.read_stops()) >= stops

        return self.wait(has_stopped) and self._wait_until(self.elapsed + REACTION_SECONDS)

    def start_writer(self, service: str, kind: str) -> None:
        """Order a key of `WRITERS` in `lab/programs/disk_service.py`. It outlasts a restart."""
        draft = self._project.directory / FAULTS / "draft"
        draft.write_text(kind)
        draft.rename(draft.with_name(service))

    def repair(self, service: str) -> None:
        """End the service's fault, and empty its volume."""
        with self._record(f"emptied the volume of {service}"):
            (self._project.directory / FAULTS / service).unlink()
            for path in (DISK / f"docker/volumes/{PROJECT}_{service}/_data").iterdir():
                path.unlink()

    def restart(self, service: str) -> None:
        with self._record("ran `docker compose up -d`", service):
            self._project.start()

    def import_image(self, tag: str, mib: int) -> None:
        archive = self._project.directory / "image.tar"
        with tarfile.open(archive, "w") as tar:
            entry = tarfile.TarInfo("content")
            entry.size = mib * MIB
            tar.addfile(entry, io.BytesIO(os.urandom(MIB) * mib))
        self._attempt(f"imported {tag}", "import", str(archive), tag)

    def release(self, service: str, number: int, mib: int) -> None:
        """Build an image with a new layer of `mib` with BuildKit, and deploy it."""
        tag, context = f"{PROJECT}/{service}:{number}", self._project.directory / "context"
        context.mkdir(exist_ok=True)
        step = f"RUN yes {number} | head -c {mib}M >/release"
        (context / "Dockerfile").write_text(f"FROM {self._project.engine.image}\n{step}\n")
        build = ("buildx", "build", "--network=none", f"--tag={tag}", str(context))
        if self._attempt(f"built {tag}", *build):
            with self._record(f"deployed {tag}", service):
                self._project.deploy(service, tag)

    def _wait_until(self, moment: float) -> bool:
        return self.wait(lambda: self.elapsed >= moment)

    def _attempt(self, description: str, *command: str) -> bool:
        start = self.elapsed
        error = self._project.attempt(*command)
        if error is not None:
            description = f"has not {description}: {error.strip().splitlines()[-1]}"
        action = OperatorAction(description, start, self.elapsed, has_failed=error is not None)
        self.actions.append(action)
        return error is None

    @contextmanager
    def _record(self, description: str, service: str | None = None) -> Iterator[None]:
        start = self.elapsed
        yield
        self.actions.append(OperatorAction(description, start, self.elapsed, service))
