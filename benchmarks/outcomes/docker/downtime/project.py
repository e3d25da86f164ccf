"""Run the Compose project, and count the stops of its containers."""

import json
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from tests.lab.compose_stack import ComposeStack
from tests.lab.conftest import DockerEngine

from benchmarks.outcomes.docker.downtime.policies import Policy
from benchmarks.outcomes.docker.downtime.services import DB, FAULTS, PROJECT, Service
from benchmarks.outcomes.runs import run_logged

CONTAINER_LOG = "containers.log"
WATCH_CONTAINERS = (
    *("docker", "events", "--filter=type=container"),
    *(f"--filter=event={event}" for event in ("start", "kill", "oom", "die")),
    (
        '--format={{.TimeNano}} {{index .Actor.Attributes "com.docker.compose.service"}}'
        ' {{.Action}} {{index .Actor.Attributes "signal"}}{{index .Actor.Attributes "exitCode"}}'
    ),
)


def count_stops(service: str, logs: Path) -> int:
    return (logs / CONTAINER_LOG).read_text().count(f" {service} die ")


class Project:
    """The project in `directory`, which all runs share."""

    def __init__(self, engine: DockerEngine, directory: Path) -> None:
        self.engine = engine
        self.faults = directory / FAULTS
        self.faults.mkdir(parents=True)
        self._file = directory / "compose.yml"
        self._stack = ComposeStack(
            engine=engine,
            variables={},
            files=(self._file.name,),
            project=PROJECT,
            checkout=directory,
        )

    @contextmanager
    def run(self, services: Mapping[str, Service], policy: Policy, logs: Path) -> Iterator[None]:
        """Start new containers, which resets the engine's restart delay.

        The database starts slowly, so it is kept for the next run unless it has stopped.
        """
        definitions = {
            name: {**service.definition, **policy.configure(name, service)}
            for name, service in services.items()
        }
        self._file.write_text(json.dumps({"services": definitions}))
        self._stack.start()
        try:
            with run_logged(WATCH_CONTAINERS, logs / CONTAINER_LOG, self.engine.environment):
                yield
        finally:
            text = self._stack.compose("logs", "--no-color", "--timestamps")
            (logs / "services.log").write_text(text)
            used = (name for name in services if name != DB or count_stops(DB, logs))
            self.engine.docker("rm", "--force", *(f"{PROJECT}-{name}-1" for name in used))
