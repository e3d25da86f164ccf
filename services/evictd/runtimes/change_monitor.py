"""Receive directory changes (inotify) and process exits (pidfd) through one file descriptor.

With `asyncinotify` 4.4, watching 500 cgroups took 0.9 MiB more of a worker's memory, and reading a
change of each took 15 ms instead of 3. This module therefore calls inotify itself.
"""

import asyncio
import ctypes
import os
import resource
import select
import struct
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import anyio

from evictd.runtimes.pidfds import open_pidfd

IN_MODIFY, IN_MOVE, IN_CREATE, IN_DELETE = 0x2, 0xC0, 0x100, 0x200
IN_Q_OVERFLOW = 0x4000
EVENT_HEADER = struct.Struct("iIII")
"""`struct inotify_event`: watch descriptor, mask, cookie and length of the name."""
READ_BYTES = 65_536

DESCRIPTORS_WANTED = 4_096
"""The soft limit on open files is raised to this. At most half the limit is used for pidfds."""
SETTLE_SECONDS = 0.02
"""Delay after a change, so that a burst is handled at once."""


class ChangeMonitor:
    """Reports changes under keys that the caller chooses. Raises `OSError` at a kernel limit.

    Entries that are added, removed or renamed always count; writes only to `written_files`.
    """

    def __init__(self, written_files: frozenset[str] = frozenset()) -> None:
        self._written_files = written_files
        self._libc = ctypes.CDLL(None, use_errno=True)
        self._epoll = select.epoll()
        self._inotify = _check(self._libc.inotify_init1(os.O_NONBLOCK | os.O_CLOEXEC))
        self._epoll.register(self._inotify, select.EPOLLIN)
        self._key_by_watch: dict[int, str] = {}
        self._watches: dict[str, set[int]] = {}
        self._key_by_pidfd: dict[int, str] = {}
        self._pidfds: dict[str, int] = {}

    def watch_directory(self, key: str, directory: Path | str) -> None:
        """Report changes to the directory's entries."""
        self._add_watch(key, directory, IN_MODIFY | IN_MOVE | IN_CREATE | IN_DELETE)

    def pin_file(self, key: str, file: Path) -> None:
        """Keep a cgroup file's inode cached, or else the kernel does not report its own updates."""
        with suppress(FileNotFoundError):
            self._add_watch(key, file, IN_MODIFY)

    def _add_watch(self, key: str, path: Path | str, mask: int) -> None:
        watch = _check(self._libc.inotify_add_watch(self._inotify, os.fsencode(path), mask))
        self._key_by_watch[watch] = key
        self._watches.setdefault(key, set()).add(watch)

    def watch_process(self, key: str, pid: int) -> None:
        """Report the exit of the key's one process, until `forget` is called."""
        if len(self._pidfds) >= _raise_descriptor_limit() // 2:
            raise OSError("too many open files")
        pidfd = self._pidfds[key] = open_pidfd(pid)
        self._key_by_pidfd[pidfd] = key
        self._epoll.register(pidfd, select.EPOLLIN)

    def forget(self, key: str) -> None:
        """Remove the key's watches. The kernel would keep those of a deleted cgroup."""
        for watch in self._watches.pop(key, ()):
            if self._key_by_watch.get(watch) == key:  # a renamed directory has a new key
                del self._key_by_watch[watch]
                self._libc.inotify_rm_watch(self._inotify, watch)
        if (pidfd := self._pidfds.pop(key, None)) is not None:
            with suppress(OSError):  # registering it may have failed
                self._epoll.unregister(pidfd)
            del self._key_by_pidfd[pidfd]
            os.close(pidfd)

    def has_changes(self) -> bool:
        """Return whether `take_changes` may have something to report."""
        return bool(self._epoll.poll(0, 1))

    def take_changes(self) -> set[tuple[str, str]] | None:
        """Return each change's key and entry name (empty for an exit); None if some were lost."""
        ready = self._epoll.poll(0, len(self._pidfds) + 1)
        changes = {(self._key_by_pidfd[fd], "") for fd, _ in ready if fd != self._inotify}
        for watch, mask, name in self._read_events():
            if mask & IN_Q_OVERFLOW:
                return None
            key = self._key_by_watch.get(watch)
            if key is not None and (not mask & IN_MODIFY or name in self._written_files):
                changes.add((key, name))
        return changes

    def fileno(self) -> int:
        """Return a descriptor that is readable while changes are pending."""
        return self._epoll.fileno()

    def close(self) -> None:
        """Release all descriptors."""
        self._epoll.close()
        for descriptor in (self._inotify, *self._key_by_pidfd):
            os.close(descriptor)

    def _read_events(self) -> Iterator[tuple[int, int, str]]:
        with suppress(BlockingIOError):
            while data := os.read(self._inotify, READ_BYTES):
                end = 0
                while end < len(data):
                    watch, mask, _, length = EVENT_HEADER.unpack_from(data, end)
                    end += EVENT_HEADER.size + length
                    yield watch, mask, os.fsdecode(data[end - length : end].rstrip(b"\0"))


async def wait_for_change(
    monitor: ChangeMonitor | None, wake: asyncio.Event, seconds: float
) -> None:
    """Wait until the monitor has changes, `wake` is set or the time is up."""
    loop = asyncio.get_running_loop()
    # The duplicate stays valid if the monitor is closed during the wait.
    descriptor = None if monitor is None else os.dup(monitor.fileno())
    try:
        if descriptor is not None:
            loop.add_reader(descriptor, wake.set)
        with anyio.move_on_after(seconds):
            await wake.wait()
    finally:
        if descriptor is not None:
            loop.remove_reader(descriptor)
            os.close(descriptor)
    if wake.is_set():
        await anyio.sleep(SETTLE_SECONDS)
        wake.clear()


def _raise_descriptor_limit() -> int:
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = min(DESCRIPTORS_WANTED, hard)
    if soft < wanted:
        resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))
    return max(soft, wanted)


def _check(result: int) -> int:
    if result < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result
