"""Find the cgroups of containers whose location neither the kernel nor the engine reveals.

In a private cgroup namespace, the kernel shows other containers' cgroups only by relative paths.
The engine reports neither a daemon-wide `cgroup-parent` nor the slice of a rootless user.
"""

import os
import re
from collections import deque
from collections.abc import Iterable
from pathlib import Path

from msgspec import Struct

from evictd.runtimes.cgroup.mounts import is_directory, is_leaf
from evictd.runtimes.docker.models.containers import ContainerDetails

NAME_FORMATS = ("{}", "docker-{}.scope", "libpod-{}", "libpod-{}.scope")
"""How Docker and Podman name a container's cgroup after its ID."""
CONTAINER_CGROUP = re.compile("|".join(name.format("[0-9a-f]{64}") for name in NAME_FORMATS))
DIRECTORIES_MAX = 10_000
"""A search lists at most this many cgroups, starting with those closest to the root."""


class _SearchResult(Struct, frozen=True):
    """The cgroups that held containers, and the IDs and PIDs of those running at the time."""

    parents: tuple[Path, ...] = ()
    instances: frozenset[tuple[str, int]] = frozenset()


class CgroupSearch:
    """Finds a container's cgroup by its ID, and remembers which parent cgroups hold containers.

    A hierarchy is searched again only for a newly started container that is in none of those.
    """

    def __init__(self) -> None:
        self._running: frozenset[tuple[str, int]] = frozenset()
        self._results: dict[Path, _SearchResult] = {}

    def set_running(self, containers: Iterable[ContainerDetails]) -> None:
        """Record the running containers, so that one search settles all of them.

        A container for which that search finds no cgroup then causes no further search.
        """
        self._running = frozenset((item.id, item.state.pid) for item in containers)

    def find(self, root: Path, container: ContainerDetails) -> Path | None:
        """Return the container's cgroup in the hierarchy at `root`, or None. Blocks."""
        result, pid = self._results.get(root, _SearchResult()), container.state.pid
        found = _find_child(result.parents, container.id)
        if found or not pid or (container.id, pid) in result.instances:
            return found
        instances = self._running | {(container.id, pid)}
        result = self._results[root] = _SearchResult(_list_parents(root), instances)
        return _find_child(result.parents, container.id)


def _find_child(parents: Iterable[Path], container_id: str) -> Path | None:
    paths = (parent / name.format(container_id) for parent in parents for name in NAME_FORMATS)
    return next(filter(is_directory, paths), None)


def _list_parents(root: Path) -> tuple[Path, ...]:
    """Return the cgroups that directly hold a container's, without looking inside containers."""
    parents, pending = [], deque([root])
    for _ in range(DIRECTORIES_MAX):
        if not pending:
            break
        directory = pending.popleft()
        names = [] if is_leaf(directory) else next(os.walk(directory), ("", [], []))[1]
        others = [name for name in names if not CONTAINER_CGROUP.fullmatch(name)]
        if len(others) < len(names):
            parents.append(directory)
        pending.extend(directory / name for name in others)
    return tuple(parents)
