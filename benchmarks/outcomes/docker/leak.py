"""Start and remove a scenario's leaker: a container, a Swarm service or a build."""

import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path

from benchmarks.outcomes.docker.engine import read_command
from benchmarks.outcomes.docker.scenarios import LEAKER, Launch, Scenario
from lab.docker_engine import DockerEngine
from lab.paths import PROGRAMS
from lab.worker_processes import until

PROGRAM = PROGRAMS / "leaker.py"
COMMAND = ("python3", "-I", "-S", "/leaker.py")


def find_leaker() -> int | None:
    """Return the PID of the leaker's main process, which is its oldest, or None."""
    prefix = "\0".join(COMMAND).encode()
    pids = sorted(int(name) for name in os.listdir("/proc") if name.isdigit())  # noqa: PTH208
    return next((pid for pid in pids if read_command(pid).startswith(prefix)), None)


@contextmanager
def prepare_engine(engine: DockerEngine, scenario: Scenario) -> Iterator[None]:
    """Make the engine a Swarm manager if the scenario needs one."""
    if scenario.launch is not Launch.SWARM:
        yield
        return
    engine.docker("swarm", "init", "--advertise-addr=127.0.0.1", "--listen-addr=127.0.0.1")
    try:
        yield
    finally:
        engine.docker("swarm", "leave", "--force")


def run_leaker(
    engine: DockerEngine, scenario: Scenario, directory: Path
) -> AbstractContextManager[None]:
    command = (*COMMAND, *scenario.program.split())
    if scenario.launch in (Launch.BUILDKIT, Launch.LEGACY_BUILDER):
        return _run_build(engine, command, scenario.launch is Launch.BUILDKIT, directory)
    mount = f"--mount=type=bind,source={PROGRAM},target={COMMAND[-1]},readonly"
    arguments = ("--detach", f"--name={LEAKER}", mount, *scenario.options, engine.image, *command)
    if scenario.launch is Launch.SWARM:
        return _run_detached(
            engine, ("service", "create", "--no-resolve-image", *arguments), ("service", "rm")
        )
    return _run_detached(engine, ("run", *arguments), ("rm", "--force"))


@contextmanager
def _run_detached(
    engine: DockerEngine, start: tuple[str, ...], remove: tuple[str, ...]
) -> Iterator[None]:
    engine.docker(*start)
    try:
        yield
    finally:
        engine.docker(*remove, LEAKER)
        until("the leaker has ended", lambda: find_leaker() is None)


@contextmanager
def _run_build(
    engine: DockerEngine, command: tuple[str, ...], has_buildkit: bool, directory: Path
) -> Iterator[None]:
    context = directory / "context"
    context.mkdir()
    shutil.copy(PROGRAM, context)
    steps = (f"FROM {engine.image}", f"COPY {PROGRAM.name} /", f"RUN {' '.join(command)}")
    (context / "Dockerfile").write_text("\n".join(steps))
    with (directory / "build.log").open("wb") as log:
        client = subprocess.Popen(
            ["docker", "build", "--force-rm", context],
            env={**engine.environment, "DOCKER_BUILDKIT": str(int(has_buildkit))},
            stdout=log,
            stderr=log,
        )
    try:
        yield
    finally:
        client.terminate()  # the engine cancels the build
        client.wait()
        until("the build has ended", lambda: find_leaker() is None)
