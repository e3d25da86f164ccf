"""The Compose project: a site whose requests pass a proxy and `app`, and end in a Redis write.

Redis has `appendonly` and a snapshot every 5 s. It is not root, so it cannot use reserved blocks.
"""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from benchmarks.outcomes.docker.engine import HOST_PATHS
from benchmarks.outcomes.docker.names import APP, FAULTS, PROJECT, WORKER
from lab.compose_stack import ComposeStack
from lab.docker_engine import DockerEngine
from lab.paths import PROGRAMS

DATABASE, PROXY, BYSTANDER, UNLISTED = "redis", "traefik", "idle", "importer"
"""`evictd init` protects the first two because of their names."""
SITE_PORT, APP_PORT, DATABASE_PORT = 8000, 8001, 6379
DATABASE_USER = 999
DATABASE_COMMAND = (
    f"chown {DATABASE_USER} /data && exec setpriv --reuid={DATABASE_USER} --regid={DATABASE_USER}"
    " --clear-groups redis-server --bind 127.0.0.1 --dir /data --appendonly yes"
    " --auto-aof-rewrite-percentage 0 --save 5 1"
)
"""Snapshots make Redis need inodes. Without rewrites, its file grows while its memory does not."""


class Project:
    """The project's files in `directory`, and its containers."""

    def __init__(self, engine: DockerEngine, directory: Path) -> None:
        self.engine = engine
        self.directory = directory
        (directory / FAULTS).mkdir(parents=True)
        self._services = {
            DATABASE: _define_database(),
            PROXY: _define_service(PROXY, SITE_PORT, APP_PORT),
            APP: _define_service(APP, APP_PORT, DATABASE_PORT),
            **{name: _define_service(name) for name in (WORKER, BYSTANDER, UNLISTED)},
        }
        self._stack = ComposeStack(
            engine=engine, variables={}, files=("compose.yml",), project=PROJECT, checkout=directory
        )

    @contextmanager
    def run(self) -> Iterator[None]:
        self.start()
        yield
        self._stack.compose("down", "--volumes", "--timeout=0")

    def start(self) -> None:
        """Run `docker compose up -d`."""
        common = {"restart": "unless-stopped", "network_mode": "host"}
        services = {name: common | service for name, service in self._services.items()}
        volumes: dict[str, object] = {name: {} for name in services}
        text = json.dumps({"services": services, "volumes": volumes})
        (self.directory / "compose.yml").write_text(text)
        self._stack.start()

    def deploy(self, service: str, image: str) -> None:
        self._services[service]["image"] = image
        self.start()

    def attempt(self, *arguments: str) -> str | None:
        """Run a `docker` command that a full disk may fail. Return its error, or None."""
        finished = self._stack.attempt("docker", *arguments)
        return finished.stderr if finished.returncode else None


def _define_database() -> dict[str, object]:
    """Run the host's Redis, since the lab has no registry."""
    programs = (f"{path}:{path}:ro" for path in HOST_PATHS if Path(path).exists())
    return {
        "image": "empty",
        "command": ["sh", "-c", DATABASE_COMMAND],
        "volumes": [*programs, f"{DATABASE}:/data"],
    }


def _define_service(name: str, *ports: int) -> dict[str, object]:
    program = f"{PROGRAMS}/disk_service.py:/service.py:ro"
    return {
        "image": DockerEngine.image,
        "command": ["python3", "-I", "-S", "/service.py", name, *map(str, ports)],
        "volumes": [program, f"./{FAULTS}:/faults:ro", f"{name}:/data"],
    }
