"""Find the engine's new socket from a container that has outlived the old one.

A socket that is mounted into a container stays bound to its inode. With `live-restore`, the engine
replaces it at a restart while the container keeps running. The mount table still says where the old
one was, so its successor can be reached through a mount of the host's root.

Only that one path is tried, so a proxy's socket leads to the proxy again. Whatever listens there
must also know this container, which rules out another engine.
"""

import http.client
import os
import socket
from collections.abc import Iterator, Mapping
from contextlib import closing
from pathlib import Path

from evictd.core.errors import PeerError
from evictd.runtimes.cgroup.mounts import try_read_text
from evictd.runtimes.own_container import read_own_container_id
from evictd.system.mounts import Mount, find_mount_point, parse_mounts

ENGINE_TIMEOUT_SECONDS = 3.0
OWN_PROCESS = Path("/proc/self")
DELETED_SUFFIX = "//deleted"
"""Follows the root of a mount in the mount table once that file has been removed."""
REMEDY = "if the engine is running, restart evictd's containers"

_descriptors: dict[str, int] = {}
"""The verified successor of each mounted socket. Unlike a path, it cannot become another socket."""


class SocketLostError(PeerError):
    """A mounted socket was removed, and has no usable successor."""

    def __init__(self, reason: str) -> None:
        super().__init__(f"{reason}; {REMEDY}")
        self.reason = reason


class SocketConnection(http.client.HTTPConnection):
    """An HTTP connection over a Unix socket."""

    def __init__(self, path: str) -> None:
        super().__init__("engine", timeout=ENGINE_TIMEOUT_SECONDS)
        self._path = path

    def connect(self) -> None:
        self.sock = socket.socket(socket.AF_UNIX)
        self.sock.settimeout(self.timeout)
        self.sock.connect(self._path)


def get_current_path(path: str) -> str:
    """Return the last result of `find_successor` in this process, or else `path` itself."""
    return f"/proc/self/fd/{_descriptors[path]}" if path in _descriptors else path


def find_successor(path: str) -> str | None:
    """Return a path to the socket that has replaced a mounted one, or None if it is still in place.

    Blocks. Raises `SocketLostError`.
    """
    mounts = parse_mounts(try_read_text(OWN_PROCESS / "mountinfo") or "")
    mounted = mounts.get(os.path.realpath(path))
    if mounted is None or not mounted.root.endswith(DELETED_SUFFIX):
        return None
    reason = "no new one is visible from this container"
    for candidate in _list_views(mounts, mounted):
        try:
            _adopt(path, candidate)
        except FileNotFoundError:
            continue
        except (OSError, http.client.HTTPException, PeerError) as error:
            reason = f"{candidate} cannot replace it: {error}"
        else:
            return get_current_path(path)
    raise SocketLostError(f"the socket mounted at {path} was removed, and {reason}")


def _list_views(mounts: Mapping[str, Mount], removed: Mount) -> Iterator[Path]:
    """Yield each path at which another mount shows the place where the removed socket was."""
    source = Path(removed.root.removesuffix(DELETED_SUFFIX))
    for point, mount in mounts.items():
        if mount.device == removed.device and source.is_relative_to(mount.root):
            view = point / source.relative_to(mount.root)
            if find_mount_point(mounts, view) == point:
                yield view


def _adopt(path: str, candidate: Path) -> None:
    """Use `candidate` in place of `path` from now on, if it leads to this container's engine."""
    descriptor = os.open(candidate, os.O_PATH | os.O_NOFOLLOW)
    try:
        _verify_engine(f"/proc/self/fd/{descriptor}")
        # The number stays the same, because other threads may be connecting through it.
        if (kept := _descriptors.setdefault(path, descriptor)) != descriptor:
            os.dup2(descriptor, kept, inheritable=False)
    finally:
        if _descriptors.get(path) != descriptor:
            os.close(descriptor)


def _verify_engine(path: str) -> None:
    if (container_id := read_own_container_id(OWN_PROCESS)) is None:
        raise PeerError("this container's ID is unknown, so its engine cannot be recognized")
    with closing(SocketConnection(path)) as connection:
        connection.request("GET", f"/containers/{container_id}/json")
        with connection.getresponse() as response:
            if response.status != http.HTTPStatus.OK:
                raise PeerError(f"its engine does not know this container (HTTP {response.status})")
