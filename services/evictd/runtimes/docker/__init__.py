"""Runtime for Docker Engine and Podman's Docker-compatible API.

Start with `runtime`, which stops and starts containers, and `listing`, which lists them.
Usage is read from cgroup files; the engine's stats endpoint is only a fallback. The endpoints that
a socket proxy must allow are listed in `tests/runtimes/docker/endpoints.py` and in `exec`.
"""

from evictd.runtimes.docker.client import Engine
from evictd.runtimes.docker.paths import DockerPaths
from evictd.runtimes.docker.runtime import DockerRuntime

__all__ = ["DockerRuntime", "Engine", "DockerPaths"]
