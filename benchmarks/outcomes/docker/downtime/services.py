"""The services of the Compose project, before a policy changes them.

They exit at once on SIGTERM. `evictd init` protects `db`, and gives `worker` a low priority.
"""

from collections.abc import Mapping
from dataclasses import dataclass

from tests.lab.conftest import DockerEngine

from benchmarks.outcomes.docker.engine import PROGRAMS

PROJECT = "shop"
DB, APP, FRONT, WORKER = "db", "app", "front", "worker"
FAULTS = "faults"
"""The project's subdirectory in which a file orders a service to misbehave."""
LARGE_MIB = 540
"""More than `app` can reach before the host is full."""


@dataclass(frozen=True)
class Service:
    """A Compose service that listens on `port`. Only the policy `mem-limit` applies `limit_mib`."""

    definition: Mapping[str, object]
    port: int
    limit_mib: int | None


def define_services(worker_mib: int = 100) -> dict[str, Service]:
    """Return the project. The limit of `app` is about the largest that fits on the host."""
    return {
        DB: _define_server(DB, 8001, LARGE_MIB, startup_seconds=5),
        APP: _define_server(APP, 8002, 50, limit_mib=448),
        FRONT: _define_server(FRONT, 8003, 10, limit_mib=64, depends_on=[APP]),
        WORKER: _define_server(WORKER, 8004, worker_mib, limit_mib=worker_mib + 64),
    }


def _define_server(
    name: str,
    port: int,
    mib: int,
    *,
    startup_seconds: float = 1,
    limit_mib: int | None = None,
    **keys: object,
) -> Service:
    definition = {
        "image": DockerEngine.image,
        "command": f"python3 -I -S /server.py {name} {port} {mib} {startup_seconds}",
        "restart": "unless-stopped",
        "ports": [f"127.0.0.1:{port}:{port}"],
        "volumes": [f"{PROGRAMS}/server.py:/server.py:ro", f"./{FAULTS}:/faults"],
    }
    return Service({**definition, **keys}, port, limit_mib)
