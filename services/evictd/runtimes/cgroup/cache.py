"""Cache the workloads below a parent cgroup, and reread only those that have changed.

A `ChangeMonitor` reports changes to the cgroups' files and the exit of their main processes.
"""

import os
from collections.abc import Callable, Sequence
from contextlib import suppress
from itertools import islice
from math import ceil
from pathlib import Path

from evictd.runtimes.cgroup.mounts import is_directory, is_leaf
from evictd.runtimes.change_monitor import ChangeMonitor
from evictd.runtimes.interface import Workload

WORKLOAD_FILES = frozenset(
    {
        "cgroup.procs",
        "cgroup.events",
        "tasks",
        "memory.min",
        "memory.low",
        "memory.max",
        "memory.limit_in_bytes",
        "memory.soft_limit_in_bytes",
    }
)
"""The control files that determine a cgroup's `Workload`."""
PARENT = "/"
"""Monitor key of the parent cgroup. Children use their names, which contain no slash."""


class CgroupCache:
    """The workload of each child cgroup, by name. Not thread-safe.

    Nothing is cached until `start` is called. A cgroup that cannot be watched is never cached.
    """

    def __init__(self) -> None:
        self.monitor: ChangeMonitor | None = None
        self.is_complete = False
        """Whether everything that the last listing read is cached and watched."""
        self._parents: Sequence[Path] = ()
        self._workloads: dict[str, Workload | None] = {}

    def start(self) -> None:
        """Begin caching, if inotify is available."""
        with suppress(OSError):
            self.monitor = self.monitor or ChangeMonitor(WORKLOAD_FILES)

    def close(self) -> None:
        """Stop caching and release the watches."""
        monitor, self.monitor = self.monitor, None
        self.is_complete = False
        self._workloads.clear()
        if monitor is not None:
            monitor.close()

    def is_current(self) -> bool:
        """Return whether the last listing still holds. Does not block."""
        return self.is_complete and self.monitor is not None and not self.monitor.has_changes()

    def begin_listing(self, parents: Sequence[Path], expire_share: float) -> None:
        """Drop the changed entries, and the given share of all entries, oldest first.

        `parents` holds the parent cgroup's directory in each hierarchy, existing or not.
        """
        if self.monitor is None:
            return
        self._parents, self.is_complete = parents, True
        changes = self.monitor.take_changes()  # None if the kernel has lost events
        count = ceil(len(self._workloads) * (1 if changes is None else expire_share))
        stale = set(islice(self._workloads, count))
        # A change in the parent names the child as its entry. Otherwise the key is the child.
        stale.update(entry if key == PARENT else key for key, entry in changes or ())
        try:
            if changes is None or any(
                key == PARENT and entry in parents[0].parts for key, entry in changes
            ):  # the parent itself may have been created or removed
                stale.update(self._workloads)
                self.monitor.forget(PARENT)
            # Watch the two innermost directories that exist, to see the parent appear or vanish.
            for parent in parents:
                for directory in islice(filter(is_directory, (parent, *parent.parents)), 2):
                    self.monitor.watch_directory(PARENT, directory)
        except OSError:
            self.is_complete = False
            stale.update(self._workloads)
        for name in stale:
            self._workloads.pop(name, None)
            self.monitor.forget(name)

    def get(self, name: str, read: Callable[[str], Workload | None]) -> Workload | None:
        """Return a child's workload, calling `read` unless it is cached. None means empty."""
        if self.monitor is None:
            return read(name)
        if name not in self._workloads:
            try:
                self._workloads[name] = self._watch_and_read(self.monitor, name, read)
            except OSError:
                return read(name)
            finally:
                if name not in self._workloads:
                    self.is_complete = False
                    self.monitor.forget(name)
        return self._workloads[name]

    def _watch_and_read(
        self, monitor: ChangeMonitor, name: str, read: Callable[[str], Workload | None]
    ) -> Workload | None:
        """Watch each directory before reading it, so that no change is missed."""
        for top in filter(is_directory, (parent / name for parent in self._parents)):
            monitor.watch_directory(name, top)
            monitor.pin_file(name, top / "cgroup.events")
            for directory, children, _ in () if is_leaf(top) else os.walk(top):
                for child in children:
                    monitor.watch_directory(name, Path(directory, child))
        workload = read(name)
        if workload is not None and workload.paths.main_process_id is not None:
            monitor.watch_process(name, workload.paths.main_process_id)
        return workload
