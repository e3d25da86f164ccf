"""Runs a private rootful or rootless Podman API service."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from lab.docker_engine import ENGINE_CACHE, ENGINE_SCRIPT, PREPARATION_SECONDS, run_program

SCRIPT = Path(__file__).parent / "podman.sh"
CREATE_COMMANDS = ("run", "create")


@dataclass(frozen=True, kw_only=True)
class PodmanService:
    """A running service whose containers live in the cgroup `cgroup`, which is capped.

    `parent` is the `--cgroup-parent` for new containers, or None if rootless.
    """

    socket: Path
    cgroup: str
    parent: str | None
    environment: dict[str, str]
    image: str = "base"

    @property
    def host(self) -> str:
        """The service's address in `DOCKER_HOST` format."""
        return f"unix://{self.socket}"

    def docker(self, *arguments: str, seconds: float = 60) -> str:
        """Run the `docker` client, placing new containers under the capped cgroup."""
        command, *rest = arguments
        needs_parent = command in CREATE_COMMANDS and self.parent is not None
        options = (f"--cgroup-parent={self.parent}",) if needs_parent else ()
        return run_program(
            "docker", command, *options, *rest, environment=self.environment, seconds=seconds
        )


@contextmanager
def podman_service(user: str, *, recent: bool = False, **extra: str) -> Iterator[PodmanService]:
    """Run a fresh service as `user`. A test process can run only one per user at a time.

    `recent` selects Debian testing's Podman instead of the host's. `extra` goes to podman.sh as
    environment variables. A small storage gets no base image.
    """
    name = f"podman-{user}-{os.getpid()}"
    directory = ENGINE_CACHE / name
    environment = {
        **os.environ,
        **extra,
        "ENGINE_CACHE": str(ENGINE_CACHE),
        "DOCKER_CONFIG": str(ENGINE_CACHE / "client"),
        "DOCKER_HOST": f"unix://{directory}/run/podman/podman.sock",
        "PODMAN_CACHE": str(ENGINE_CACHE),
        "PODMAN_FOLDER": str(directory),
        "PODMAN_USER": user,
    }

    def script(script: Path, *arguments: str) -> str:
        command = (str(script), *arguments)
        return run_program(*command, environment=environment, seconds=PREPARATION_SECONDS)

    script(ENGINE_SCRIPT, "packages")
    base_archive = script(ENGINE_SCRIPT, "base").strip()
    for step in ("packages", "sweep"):
        script(SCRIPT, step)
    if recent:
        environment["PATH"] = f"{script(ENGINE_SCRIPT, 'podman').strip()}:{environment['PATH']}"

    try:
        script(SCRIPT, "start")
        if "PODMAN_DATA_MIB" not in extra:
            script(SCRIPT, "image", base_archive)
        yield PodmanService(
            socket=directory / "run" / "podman" / "podman.sock",
            cgroup=f"evictd-{name}",
            parent=f"/evictd-{name}" if user == "root" else None,
            environment=environment,
        )
    finally:
        script(SCRIPT, "stop")
