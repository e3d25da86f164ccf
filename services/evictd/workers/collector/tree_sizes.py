"""Keep the size of every directory tree that the collector measures.

A disk usage scan walks the layers and volumes of running workloads in one go. Trees that are too
large for that, and those that only the disk inventory needs, are walked in the background, in short
slices. Such a walk is repeated if the disk has changed in a way that the scans do not explain, and
otherwise rarely. Both pauses grow with the time that the walk took.

Each slice first checks the mount table, because an engine mounts a share on a volume's directory
only while a container uses it.

Scans and slices run in different threads. They share only whole values, and no walk.
"""

import math
from collections.abc import Callable, Container, Mapping
from contextlib import closing
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path
from time import sleep

from msgspec import Struct

from evictd.core import structs
from evictd.core.backoff import doubled_seconds
from evictd.system.mounts import Mount, find_mount
from evictd.workers.collector.sources.tree_walk import TreeWalk
from evictd_schemas import VolumeStatistics

ENTRIES_MAX = 200_000
"""Number of entries that a scan walks per layer or volume, about one second of work."""
RETRY_SECONDS_MIN = 60.0
"""Delay before a scan tries a tree again that took too long. It doubles with each attempt."""
RETRY_SECONDS_MAX = 3_600.0
QUICK_SECONDS = 0.5
"""A background walk as short as this ends that delay: the scan had only met a brief stall."""
CHANGED_SHARE = 0.05
"""The fraction of the time that repeats of one walk may take while the disk keeps changing."""
CHANGED_SECONDS_MIN = 10.0
DOUBLINGS_MAX = 4
"""How often that pause doubles, once for each repeat that found about the same size."""
NOTABLE_BYTES, NOTABLE_INODES = 1 << 20, 256
"""Smaller differences arise in the image store whenever a container is created or removed."""
IDLE_SHARE = 0.0005
IDLE_SECONDS_MIN = 600.0
OPEN_WALKS_MAX = 4
GIVE_WAY_SECONDS = 0.25
"""How long a scan stands still after a memory threshold breach. An eviction takes a tenth of it."""
UNUSED_SECONDS = 900.0
"""A tree is forgotten once its size has not been asked for in this time."""

DENIED = "cannot be read (permission denied)"
UNREADABLE = "cannot be read (check sources.rootPath)"
PENDING = "is still being measured"


class TreeSize(Struct, frozen=True, kw_only=True):
    """The usage of a tree. It is `infrequent` unless it comes from the latest scan.

    See `TreeWalk` for `linked_bytes` and `is_partial`.
    """

    time: datetime
    used_bytes: int
    inodes_used: int
    infrequent: bool = False
    linked_bytes: int = 0
    is_partial: bool = False

    def describe_volume(self, name: str, file_system: str) -> VolumeStatistics:
        return VolumeStatistics(
            name=name,
            used_bytes=self.used_bytes,
            inodes_used=self.inodes_used,
            time=self.time,
            file_system=file_system,
            infrequent=self.infrequent,
        )


class RepeatTimer:
    """Decides when a costly measurement is repeated. Times are monotonic seconds."""

    def __init__(self) -> None:
        self.is_outdated = False
        """Whether the disk has changed since the last measurement began."""
        self._end_seconds = -math.inf
        self._cost_seconds = 0.0
        self._doublings = 0

    @property
    def due_seconds(self) -> float:
        pause = max(IDLE_SECONDS_MIN, self._cost_seconds / IDLE_SHARE)
        if self.is_outdated:
            shortest = max(CHANGED_SECONDS_MIN, self._cost_seconds / CHANGED_SHARE)
            pause = min(pause, shortest * 2**self._doublings)
        return self._end_seconds + pause

    def record(self, end_seconds: float, cost_seconds: float, *, has_changed: bool) -> None:
        """Note a finished measurement, and whether its result differs from the previous one."""
        self._end_seconds, self._cost_seconds = end_seconds, cost_seconds
        self._doublings = 0 if has_changed else min(self._doublings + 1, DOUBLINGS_MAX)


@dataclass(slots=True)
class _Tree:
    """`timer` is set while the tree is measured in the background. It lies on `mount`."""

    mount: Mount | None
    used_seconds: float = 0.0
    size: TreeSize | str = PENDING
    excluded: Container[str] = ()
    stays_on_device: bool = False
    timer: RepeatTimer | None = None
    retry_seconds: float = -math.inf
    retry_delay_seconds: float = RETRY_SECONDS_MIN


@dataclass(slots=True)
class _OpenWalk:
    walk: TreeWalk
    mount: Mount | None
    cost_seconds: float = 0.0


class TreeSizes:
    """Sizes by path. Where a size is unknown, methods return the reason as a predicate."""

    def __init__(
        self, seconds: Callable[[], float], read_mounts: Callable[[], Mapping[str, Mount]] = dict
    ) -> None:
        self._read_mounts = read_mounts
        self._mounts: Mapping[str, Mount] = {}
        self._idle_devices: Container[str] = ()
        self._seconds = seconds
        self._trees: dict[Path, _Tree] = {}
        self._walks: dict[Path, _OpenWalk] = {}
        self._resume_seconds = -math.inf

    def begin_scan(self, mounts: Mapping[str, Mount], idle_devices: Container[str]) -> None:
        """Note the mounts that paths are resolved with, and where no background walk may start."""
        self._mounts, self._idle_devices = mounts, idle_devices

    def give_way(self) -> None:
        """Interrupt a running scan briefly, which leaves the CPU and the GIL to an eviction."""
        self._resume_seconds = self._seconds() + GIVE_WAY_SECONDS

    def measure(
        self,
        path: Path,
        time: datetime,
        excluded: Container[str] = (),
        seconds_max: float = math.inf,
    ) -> TreeSize | str:
        """Walk a tree for a scan, or if it is too large, return its last size. Blocking."""
        tree, start = self._use(path, excluded), self._seconds()
        running = self._walks.get(path)
        is_large = (isinstance(tree.size, TreeSize) and tree.size.inodes_used > ENTRIES_MAX) or (
            running is not None and running.walk.inodes_used > ENTRIES_MAX
        )
        if not is_large and start >= tree.retry_seconds:
            size = self._walk_for_scan(TreeWalk(path, excluded), time, start + seconds_max)
            if size is not None:
                self._trees[path] = _Tree(tree.mount, used_seconds=start, size=size)
                return size
            tree.retry_seconds = start + tree.retry_delay_seconds
            tree.retry_delay_seconds = doubled_seconds(
                tree.retry_delay_seconds, RETRY_SECONDS_MAX, 1
            )
        return self.request(path, excluded)

    def request(
        self, path: Path, excluded: Container[str] = (), *, stays_on_device: bool = False
    ) -> TreeSize | str:
        """Return a tree's last size, and keep it up to date in the background."""
        tree = self._use(path, excluded)
        tree.stays_on_device = stays_on_device
        tree.timer = tree.timer or RepeatTimer()
        size = tree.size
        return size if isinstance(size, str) else structs.replace(size, infrequent=True)

    def recall(self, path: Path, time: datetime) -> TreeSize | None:
        """Return the last size of a tree that has not changed, or None if it has none."""
        tree = self._use(path, self._mounts)
        if isinstance(tree.size, str):
            return None
        if tree.timer is not None:
            return structs.replace(tree.size, infrequent=True)
        tree.size = structs.replace(tree.size, time=time)
        return tree.size

    def get(self, path: Path) -> TreeSize | str | None:
        """Return the size that scans keep up to date, or None if they do not measure the tree."""
        tree = self._trees.get(path)
        return None if tree is None or tree.timer is not None else tree.size

    def mark_outdated(self, unchanged_devices: Container[str] = ()) -> None:
        """Repeat the background walks on the other devices as soon as their budgets allow."""
        for tree in list(self._trees.values()):
            if (timer := tree.timer) and not (
                tree.mount and tree.mount.device in unchanged_devices
            ):
                timer.is_outdated = True

    def find_delay_seconds(self) -> float:
        """Return the time until `advance` has work, which is infinite without any."""
        if self._walks:
            return 0.0
        due = min((timer.due_seconds for _, _, timer in self._list_repeated()), default=math.inf)
        return max(0.0, due - self._seconds())

    def advance(self, time: datetime, seconds: float, should_yield: Callable[[], bool]) -> bool:
        """Continue the background walks for `seconds`; return whether a size changed. Blocking.

        The walk that has run least goes first, so that small trees do not wait for large ones.
        """
        end_seconds, has_changed = self._seconds() + seconds, False

        def should_pause() -> bool:
            return self._seconds() >= end_seconds or should_yield()

        mounts, due = self._read_mounts(), self._list_due()
        while not should_pause():
            if due and len(self._walks) < OPEN_WALKS_MAX:
                self._open(*due.pop())
            if not self._walks:
                break
            path = min(self._walks, key=lambda path: self._walks[path].cost_seconds)
            current, start = self._walks[path], self._seconds()
            if current.mount is not None and current.mount != find_mount(mounts, path):
                self._walks.pop(path).walk.close()
                self._trees.pop(path, None)
                continue
            current.walk.mounts = mounts
            size = _advance(current.walk, time, should_pause)
            current.cost_seconds += self._seconds() - start
            if size is not None:
                has_changed |= self._finish(path, size)
        return has_changed

    def drop_unused(self) -> None:
        """Forget the trees that are no longer asked for."""
        oldest_seconds = self._seconds() - UNUSED_SECONDS
        for path, tree in list(self._trees.items()):
            if tree.used_seconds < oldest_seconds:
                self._trees.pop(path, None)

    def _walk_for_scan(
        self, walk: TreeWalk, time: datetime, end_seconds: float
    ) -> TreeSize | str | None:
        """Return None if the walk exceeds its limits. Time spent giving way does not count."""

        def should_stop() -> bool:
            nonlocal end_seconds
            now = self._seconds()
            if now < self._resume_seconds:
                sleep(self._resume_seconds - now)
                end_seconds += self._seconds() - now
            return walk.inodes_used > ENTRIES_MAX or now > end_seconds

        with closing(walk):
            return _advance(walk, time, should_stop)

    def _use(self, path: Path, excluded: Container[str]) -> _Tree:
        tree, mount = self._trees.get(path), find_mount(self._mounts, path)
        if tree is None or tree.mount != mount:
            tree = self._trees[path] = _Tree(mount)
        tree.used_seconds, tree.excluded = self._seconds(), excluded
        return tree

    def _list_repeated(self) -> list[tuple[Path, _Tree, RepeatTimer]]:
        return [
            (path, tree, timer)
            for path, tree in list(self._trees.items())
            if (timer := tree.timer)
            and not (tree.mount and tree.mount.device in self._idle_devices)
        ]

    def _list_due(self) -> list[tuple[Path, _Tree, RepeatTimer]]:
        """Return the walks to start, with the most overdue last."""
        now = self._seconds()
        due = [
            (path, tree, timer)
            for path, tree, timer in self._list_repeated()
            if timer.due_seconds <= now and path not in self._walks
        ]
        return sorted(due, key=lambda item: -item[2].due_seconds)

    def _open(self, path: Path, tree: _Tree, timer: RepeatTimer) -> None:
        timer.is_outdated = False
        walk = TreeWalk(path, tree.excluded, stays_on_device=tree.stays_on_device)
        self._walks[path] = _OpenWalk(walk, tree.mount)

    def _finish(self, path: Path, size: TreeSize | str) -> bool:
        cost_seconds, tree = self._walks.pop(path).cost_seconds, self._trees.get(path)
        if tree is None or (timer := tree.timer) is None:  # Scans have taken it over.
            return False
        has_changed = _without_time(tree.size) != _without_time(size)
        timer.record(self._seconds(), cost_seconds, has_changed=_differs_notably(tree.size, size))
        tree.size = size
        if cost_seconds < QUICK_SECONDS:
            tree.retry_seconds = -math.inf
        return has_changed


def _advance(
    walk: TreeWalk, time: datetime, should_pause: Callable[[], bool]
) -> TreeSize | str | None:
    """Return the walk's result, or None if it has paused."""
    try:
        if not walk.advance(should_pause):
            return None
    except PermissionError:
        return DENIED
    except OSError, ValueError:
        return UNREADABLE
    return TreeSize(
        time=time,
        used_bytes=walk.used_bytes,
        inodes_used=walk.inodes_used,
        linked_bytes=walk.linked_bytes,
        is_partial=walk.is_partial,
    )


def _differs_notably(before: TreeSize | str, after: TreeSize | str) -> bool:
    if isinstance(before, str) or isinstance(after, str):
        return before != after
    return (
        abs(after.used_bytes - before.used_bytes) >= NOTABLE_BYTES
        or abs(after.inodes_used - before.inodes_used) >= NOTABLE_INODES
    )


def _without_time(size: TreeSize | str) -> object:
    return size if isinstance(size, str) else (size.used_bytes, size.inodes_used)
