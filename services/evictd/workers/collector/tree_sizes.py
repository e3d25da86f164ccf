"""Keep the size of every directory tree that the collector measures.

A tree is walked in one of two ways:

- A disk usage scan calls `TreeSizes.measure`, which walks a layer or volume in one go.
- Trees that are too large for that, and those that only the disk inventory needs, are registered
  with `TreeSizes.request`. `TreeSizes.advance` walks them in the background, in short slices.

A `RepeatTimer` repeats a background walk soon if the disk has changed in a way that the scans do
not explain, and otherwise rarely. Both pauses grow with the time that the walk took.

Each slice first checks the mount table, because an engine mounts a share on a volume's directory
only while a container uses it.

Scans and slices run in different threads. They need no lock, because each walk belongs to one of
them, and shared values are replaced as a whole. An idle disk is not walked, so that it can sleep.
"""

import math
from collections.abc import Callable, Container, Mapping
from contextlib import closing
from dataclasses import dataclass
from datetime import datetime
from enum import StrEnum
from pathlib import Path
from time import sleep
from typing import NamedTuple

from msgspec import Struct

from evictd.core import structs
from evictd.core.backoff import doubled_seconds
from evictd.system.mounts import Mount, find_mount
from evictd.workers.collector.sources.tree_walk import TreeWalk
from evictd_schemas import VolumeStatistics

# Walks during a scan.
ENTRIES_MAX = 200_000
"""Number of entries that a scan walks per layer or volume, about one second of work."""
RETRY_SECONDS_MIN = 60.0
"""Delay before a scan tries a tree again that took too long. It doubles with each attempt."""
RETRY_SECONDS_MAX = 3_600.0
QUICK_SECONDS = 0.5
"""A background walk this short ends the retry delay, since the scan had only met a brief stall."""
GIVE_WAY_SECONDS = 0.25
"""How long a scan stands still after a memory threshold breach. An eviction takes a tenth of it."""

# Walks in the background.
OPEN_WALKS_MAX = 4
CHANGED_SHARE = 0.05
"""The fraction of the time that repeats of one walk may take while the disk keeps changing."""
CHANGED_SECONDS_MIN = 10.0
"""The shortest pause between those repeats."""
DOUBLINGS_MAX = 4
"""How often that pause doubles, once for each repeat that found about the same size."""
NOTABLE_BYTES = 1 << 20
"""Sizes that differ by less are about the same. Creating a container changes the image store."""
NOTABLE_INODES = 256
IDLE_SHARE = 0.0005
"""The fraction of the time that repeats of one walk may take while the disk is unchanged."""
IDLE_SECONDS_MIN = 600.0

UNUSED_SECONDS = 900.0
"""A tree is forgotten once its size has not been asked for in this time."""


class NoSize(StrEnum):
    """Why a tree's size is unknown. Each value follows the tree's name in a message."""

    PENDING = "is still being measured"
    ASLEEP = "is on an idle disk"
    DENIED = "cannot be read (permission denied)"
    UNREADABLE = "cannot be read (check sources.rootPath)"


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


type TreeResult = TreeSize | NoSize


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
        self._end_seconds = end_seconds
        self._cost_seconds = cost_seconds
        self._doublings = 0 if has_changed else min(self._doublings + 1, DOUBLINGS_MAX)


@dataclass(slots=True)
class _Tree:
    """What is known about one tree. See `TreeWalk` for `excluded` and `stays_on_device`."""

    mount: Mount | None
    """The mount that holds the tree. If another one takes its place, the tree is forgotten."""
    used_seconds: float = 0.0
    """When its size was last asked for."""
    size: TreeResult = NoSize.PENDING
    excluded: Container[str] = ()
    stays_on_device: bool = False
    timer: RepeatTimer | None = None
    """The schedule of its background walks, or None while scans measure it."""
    retry_seconds: float = -math.inf
    """When a scan may next try to walk it."""
    retry_delay_seconds: float = RETRY_SECONDS_MIN

    def is_on(self, devices: Container[str]) -> bool:
        return self.mount is not None and self.mount.device in devices


class _BackgroundTree(NamedTuple):
    path: Path
    tree: _Tree
    timer: RepeatTimer


@dataclass(slots=True)
class _OpenWalk:
    """A background walk that has begun, and the time that its slices have taken so far."""

    walk: TreeWalk
    mount: Mount | None
    cost_seconds: float = 0.0


class TreeSizes:
    """Measures trees, and remembers their sizes by path. `seconds` is a monotonic clock."""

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
        self._mounts = mounts
        self._idle_devices = idle_devices

    def give_way(self) -> None:
        """Interrupt a running scan briefly, which leaves the CPU and the GIL to an eviction."""
        self._resume_seconds = self._seconds() + GIVE_WAY_SECONDS

    def measure(
        self,
        path: Path,
        time: datetime,
        excluded: Container[str] = (),
        seconds_max: float = math.inf,
    ) -> TreeResult:
        """Walk a tree for a scan. Blocking.

        A tree that is too large or too slow is left to the background, and has its last size.
        """
        tree = self._use(path, excluded)
        start_seconds = self._seconds()
        if self._is_too_large(path, tree) or start_seconds < tree.retry_seconds:
            return self.request(path, excluded)

        size = self._walk_for_scan(TreeWalk(path, excluded), time, start_seconds + seconds_max)
        if size is NoSize.PENDING:
            delay_seconds = tree.retry_delay_seconds
            tree.retry_seconds = start_seconds + delay_seconds
            tree.retry_delay_seconds = doubled_seconds(delay_seconds, RETRY_SECONDS_MAX, 1)
            return self.request(path, excluded)

        # A new entry has no timer, which ends any background walks of this tree.
        self._trees[path] = _Tree(tree.mount, used_seconds=start_seconds, size=size)
        return size

    def request(
        self, path: Path, excluded: Container[str] = (), *, stays_on_device: bool = False
    ) -> TreeResult:
        """Return a tree's last size, and keep it up to date in the background."""
        tree = self._use(path, excluded)
        tree.stays_on_device = stays_on_device
        tree.timer = tree.timer or RepeatTimer()

        size = tree.size
        return size if isinstance(size, NoSize) else structs.replace(size, infrequent=True)

    def reuse_last_size(self, path: Path, time: datetime) -> TreeResult:
        """Return the size of a tree on an idle disk, without waking that disk.

        The tree has not changed, so the size from an earlier scan is still valid at `time`.
        """
        tree = self._use(path, self._mounts)
        if isinstance(tree.size, NoSize):
            return NoSize.ASLEEP
        if tree.timer is not None:
            return structs.replace(tree.size, infrequent=True)

        tree.size = structs.replace(tree.size, time=time)
        return tree.size

    def get_scanned(self, path: Path) -> TreeResult | None:
        """Return the size that scans keep up to date, or None if they do not measure the tree."""
        tree = self._trees.get(path)
        return None if tree is None or tree.timer is not None else tree.size

    def mark_outdated(self, unchanged_devices: Container[str] = ()) -> None:
        """Repeat the background walks as soon as their budgets allow, except on these devices."""
        for item in self._list_background(except_on=unchanged_devices):
            item.timer.is_outdated = True

    def find_delay_seconds(self) -> float:
        """Return the time until `advance` has work, which is infinite without any."""
        if self._walks:
            return 0.0
        awake = self._list_background(except_on=self._idle_devices)
        due_seconds = min((item.timer.due_seconds for item in awake), default=math.inf)
        return max(0.0, due_seconds - self._seconds())

    def advance(self, time: datetime, seconds: float, should_yield: Callable[[], bool]) -> bool:
        """Continue the background walks for `seconds`; return whether a size changed. Blocking."""
        end_seconds = self._seconds() + seconds

        def should_pause() -> bool:
            return self._seconds() >= end_seconds or should_yield()

        mounts = self._read_mounts()
        due = self._list_due()
        has_changed = False
        while not should_pause():
            if due and len(self._walks) < OPEN_WALKS_MAX:
                self._open(*due.pop())
            if not self._walks:
                break

            # The walk that has run least goes first, so small trees do not wait for large ones.
            path = min(self._walks, key=lambda path: self._walks[path].cost_seconds)
            current = self._walks[path]
            start_seconds = self._seconds()

            # Something else is mounted there now, such as a network share that could hang.
            if current.mount is not None and current.mount != find_mount(mounts, path):
                self._walks.pop(path).walk.close()
                self._trees.pop(path, None)
                continue

            current.walk.mounts = mounts
            size = _continue_walk(current.walk, time, should_pause)
            current.cost_seconds += self._seconds() - start_seconds
            if size is not NoSize.PENDING:
                has_changed |= self._finish(path, size)
        return has_changed

    def drop_unused(self) -> None:
        """Forget the trees that are no longer asked for."""
        oldest_seconds = self._seconds() - UNUSED_SECONDS
        for path, tree in list(self._trees.items()):
            if tree.used_seconds < oldest_seconds:
                self._trees.pop(path, None)

    def _is_too_large(self, path: Path, tree: _Tree) -> bool:
        """Return whether the last walk, or the one in progress, found too much for a scan."""
        if isinstance(tree.size, TreeSize) and tree.size.inodes_used > ENTRIES_MAX:
            return True
        running = self._walks.get(path)
        return running is not None and running.walk.inodes_used > ENTRIES_MAX

    def _walk_for_scan(self, walk: TreeWalk, time: datetime, end_seconds: float) -> TreeResult:
        """Walk in one go. The result is `PENDING` if the walk exceeds a scan's limits."""

        def should_stop() -> bool:
            nonlocal end_seconds
            now = self._seconds()
            if now < self._resume_seconds:  # Time spent giving way does not count.
                sleep(self._resume_seconds - now)
                end_seconds += self._seconds() - now
            return walk.inodes_used > ENTRIES_MAX or now > end_seconds

        with closing(walk):
            return _continue_walk(walk, time, should_stop)

    def _use(self, path: Path, excluded: Container[str]) -> _Tree:
        """Return a tree's entry, and note that it is in use. A different mount gets a new entry."""
        tree = self._trees.get(path)
        mount = find_mount(self._mounts, path)
        if tree is None or tree.mount != mount:
            tree = self._trees[path] = _Tree(mount)

        tree.used_seconds = self._seconds()
        tree.excluded = excluded
        return tree

    def _list_background(self, *, except_on: Container[str]) -> list[_BackgroundTree]:
        """Return the trees that are walked in the background, except those on some devices."""
        return [
            _BackgroundTree(path, tree, timer)
            for path, tree in list(self._trees.items())
            if (timer := tree.timer) and not tree.is_on(except_on)
        ]

    def _list_due(self) -> list[_BackgroundTree]:
        """Return the walks to start, with the most overdue last."""
        now_seconds = self._seconds()
        due = [
            item
            for item in self._list_background(except_on=self._idle_devices)
            if item.timer.due_seconds <= now_seconds and item.path not in self._walks
        ]
        return sorted(due, key=lambda item: -item.timer.due_seconds)

    def _open(self, path: Path, tree: _Tree, timer: RepeatTimer) -> None:
        timer.is_outdated = False
        walk = TreeWalk(path, tree.excluded, stays_on_device=tree.stays_on_device)
        self._walks[path] = _OpenWalk(walk, tree.mount)

    def _finish(self, path: Path, size: TreeResult) -> bool:
        """Store the result of a background walk, and return whether it differs from the last."""
        cost_seconds = self._walks.pop(path).cost_seconds
        tree = self._trees.get(path)
        if tree is None or (timer := tree.timer) is None:  # Scans have taken it over.
            return False

        before, tree.size = tree.size, size
        is_notable = _differs(before, size, bytes_min=NOTABLE_BYTES, inodes_min=NOTABLE_INODES)
        timer.record(self._seconds(), cost_seconds, has_changed=is_notable)
        if cost_seconds < QUICK_SECONDS:
            tree.retry_seconds = -math.inf
        return _differs(before, size)


def _continue_walk(walk: TreeWalk, time: datetime, should_pause: Callable[[], bool]) -> TreeResult:
    """Continue a walk and return its result, which is `PENDING` if it has paused."""
    try:
        if not walk.advance(should_pause):
            return NoSize.PENDING
    except PermissionError:
        return NoSize.DENIED
    except OSError, ValueError:
        return NoSize.UNREADABLE

    return TreeSize(
        time=time,
        used_bytes=walk.used_bytes,
        inodes_used=walk.inodes_used,
        linked_bytes=walk.linked_bytes,
        is_partial=walk.is_partial,
    )


def _differs(
    before: TreeResult, after: TreeResult, *, bytes_min: int = 1, inodes_min: int = 1
) -> bool:
    if isinstance(before, NoSize) or isinstance(after, NoSize):
        return before != after
    return (
        abs(after.used_bytes - before.used_bytes) >= bytes_min
        or abs(after.inodes_used - before.inodes_used) >= inodes_min
    )
