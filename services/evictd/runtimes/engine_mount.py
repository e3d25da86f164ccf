"""Recognize a container that was started without the engine's socket.

Docker creates a directory for a mount whose source is missing, so a wrong path causes no error of
its own, and looks like a host without an engine.
"""

import os
from pathlib import Path

from evictd.runtimes.cgroup.mounts import try_read_text
from evictd.system.mounts import parse_mounts
from evictd_schemas.sources import DockerSource

MOUNT_TABLE = Path("/proc/self/mountinfo")
SHIPPED_PATH = DockerSource().socket
SINGLE_CONTAINER_VARIABLE = "EVICTD_SINGLE_CONTAINER"
"""Set by deploy/compose.single.yml, the only deployment that reads `DOCKER_CONTAINERS`."""
REMEDY = (
    "set DOCKER_SOCKET in .env to the path that `docker context ls` shows after unix://,"
    " and recreate evictd's containers"
)


def explain_missing_socket(address: str | None) -> str:
    """Say that a mount should have put a socket at an engine's URL; otherwise return "". Blocks."""
    if address is None or not address.startswith("unix://"):
        return ""
    path = address.removeprefix("unix://")
    if os.path.lexists(path) and Path(path).is_socket():
        return ""
    is_shipped = path == SHIPPED_PATH and os.environ.get(SINGLE_CONTAINER_VARIABLE) == "true"
    if is_shipped or os.path.realpath(path) in parse_mounts(try_read_text(MOUNT_TABLE) or ""):
        return f"{path} in evictd's container is not a socket"
    return ""
