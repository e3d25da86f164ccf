"""Run a private Docker Engine under a capped cgroup, through `engine/engine.sh`. Needs root."""

import fcntl
import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import IO

ENGINE_SCRIPT = Path(__file__).parent / "engine" / "engine.sh"
# Downloads and images persist here between runs.
ENGINE_CACHE = Path(os.environ.get("ENGINE_CACHE", "/var/tmp/evictd-engine"))  # noqa: S108  # owned by root
ENGINE_SLOTS = 6  # concurrent engines per host: three modules run at once, and each can need two
AS_BUILT = "--message=buildkit.dockerfile.v0"
"""Makes `docker import` mark an image as BuildKit does, so that cleanup may remove it."""
PREPARATION_SECONDS = 900  # packages and base file system from a slow mirror


@dataclass(frozen=True, kw_only=True)
class DockerEngine:
    """A private dockerd.

    `environment` is the complete client environment, including the Compose v2 plugin. `image` is
    preloaded and contains Python and a shell. Containers run under `cgroup`, which has a memory
    limit.
    """

    socket: Path
    cgroup: str
    environment: dict[str, str]
    image: str = "python:3.15-slim"

    @property
    def host(self) -> str:
        """The engine's address in `DOCKER_HOST` format."""
        return f"unix://{self.socket}"

    @property
    def containerd_root(self) -> Path:
        """The mount point for `ENGINE_CONTAINERD_MIB`, in dockerd's mount namespace."""
        return self.socket.parent / "containerd"

    def run(
        self,
        *command: str,
        seconds: float = 60,
        directory: Path | None = None,
        variables: dict[str, str] | None = None,
    ) -> str:
        """Run a program with this engine's client environment and return its stdout."""
        environment = {**self.environment, **(variables or {})}
        return run_program(*command, environment=environment, seconds=seconds, directory=directory)

    def docker(self, *arguments: str, seconds: float = 60) -> str:
        """Run the `docker` client against this engine."""
        return self.run("docker", *arguments, seconds=seconds)

    def inside(self, *command: str, seconds: float = 60) -> str:
        """Run a program in dockerd's network namespace, where published ports are reachable."""
        return self.run(str(ENGINE_SCRIPT), "inside", *command, seconds=seconds)

    def restart(self, network: str) -> None:
        """Restart dockerd with network `host` (for downloads) or `netns` (isolated).

        Removes containers, volumes and networks, but keeps images.
        """
        self.run(str(ENGINE_SCRIPT), "start", network)

    def reboot(self) -> None:
        """Restart dockerd but keep its containers, as a host reboot would."""
        self.run(str(ENGINE_SCRIPT), "reboot", "netns")


def run_program(
    *command: str, environment: dict[str, str], seconds: float, directory: Path | None = None
) -> str:
    """Run a program and return its stdout. A non-zero exit raises `AssertionError`."""
    finished = subprocess.run(
        command,
        env=environment,
        cwd=directory,
        timeout=seconds,
        check=False,
        text=True,
        stdin=subprocess.DEVNULL,
        capture_output=True,
    )
    output = f"{finished.stdout}\n{finished.stderr}"
    assert finished.returncode == 0, f"{' '.join(command)}: {finished.returncode}\n{output}"
    return finished.stdout


def _acquire_slot() -> tuple[int, IO[str]]:
    """Lock the first unused engine slot. Closing the returned file releases it."""
    ENGINE_CACHE.mkdir(parents=True, exist_ok=True)
    for number in range(ENGINE_SLOTS):
        lock = (ENGINE_CACHE / f"engine-{number}.lock").open("w")
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            lock.close()
        else:
            return number, lock
    raise RuntimeError(f"{ENGINE_SLOTS} engines are already running in {ENGINE_CACHE}")


@contextmanager
def make_engine(**extra: str) -> Iterator[DockerEngine]:
    """Run a private engine, passing `extra` to engine.sh as environment variables.

    `ENGINE_CONTAINERD_STORE="1"` selects the recent engine. `ENGINE_CONTAINERD_MIB` also does, and
    puts its images and layers on their own file system, `DockerEngine.containerd_root`.
    """
    number, lock = _acquire_slot()
    with lock, _run_engine(str(number), "netns", extra) as engine:
        yield engine


@contextmanager
def run_builder() -> Iterator[DockerEngine]:
    """Wait for the engine that builds images, and run it on the host's network.

    No test runs on it, so it keeps its build cache between modules and between runs.
    """
    ENGINE_CACHE.mkdir(parents=True, exist_ok=True)
    with (ENGINE_CACHE / "engine-builder.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        with _run_engine("builder", "host", {}) as engine:
            yield engine


@contextmanager
def _run_engine(slot: str, network: str, extra: dict[str, str]) -> Iterator[DockerEngine]:
    directory = ENGINE_CACHE / f"engine-{slot}"
    cgroup = f"evictd-lab-{slot}"
    settings = {"ENGINE_CACHE": ENGINE_CACHE, "ENGINE_FOLDER": directory, "ENGINE_CGROUP": cgroup}
    environment = {**os.environ, **{name: str(value) for name, value in settings.items()}, **extra}
    printed = run_program(str(ENGINE_SCRIPT), "environment", environment=environment, seconds=60)
    environment.update(line.partition("=")[::2] for line in printed.splitlines())
    engine = DockerEngine(socket=directory / "docker.sock", cgroup=cgroup, environment=environment)
    try:
        for step in (("packages",), ("base",), ("start", network)):
            engine.run(str(ENGINE_SCRIPT), *step, seconds=PREPARATION_SECONDS)
        yield engine
    finally:
        engine.run(str(ENGINE_SCRIPT), "stop")
