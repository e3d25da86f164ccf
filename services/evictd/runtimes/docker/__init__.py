"""Runtime for Docker Engine and Podman's Docker-compatible API.

Start with `runtime`, which stops and starts containers, and `listing`, which lists them.
Usage is read from cgroup files; the engine's stats endpoint is only a fallback. The endpoints that
a socket proxy must allow are listed in `tests/unit/runtimes/docker/endpoints.py` and in `exec`.

Podman is tested in versions 4.3.1 (cgroup v1, rootful and rootless) and 5.4 (cgroup v2, rootful,
with Quadlets). Much older ones reportedly lock a container during a stop, which would keep evictd
from shortening a grace period.
"""

from evictd.runtimes.docker.client import Engine
from evictd.runtimes.docker.paths import DockerPaths
from evictd.runtimes.docker.runtime import DockerRuntime

__all__ = ["DockerPaths", "DockerRuntime", "Engine"]
