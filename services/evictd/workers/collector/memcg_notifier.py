"""Receive the kernel's notifications about a memory cgroup.

On cgroup v1 this is the kubelet's `--kernel-memcg-notification`: an eventfd that fires when usage
passes a level. Cgroup v2 has no such levels, but `memory.events` changes when the cgroup reaches
`memory.high` or `memory.max`. Neither sees page cache being replaced by anonymous memory below a
limit, so they complement polling.
"""

import asyncio
import os
import select
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

from evictd.core.errors import HostError
from evictd.system.concurrency import RunBlocking
from evictd.workers.collector.sources import kernel_files, memory

LEVEL_TOLERANCE_BYTES = 1 << 20
"""A usage level is registered again only if it has moved by more than this."""


class _Registration(NamedTuple):
    """The descriptor that signals a cgroup's events. The usage `level` is 0 on cgroup v2."""

    descriptor: int
    cgroup_inode: int
    level: int


class MemcgNotifier:
    """Calls `wake` when a cgroup's available memory may have fallen below a threshold."""

    def __init__(self, run_blocking: RunBlocking, wake: Callable[[], None]) -> None:
        self._run_blocking = run_blocking
        self._wake = wake
        self._resources = ExitStack()
        self._registered: _Registration | None = None

    @property
    def is_armed(self) -> bool:
        return self._registered is not None

    async def arm(self, cgroup: Path, read_headroom: Callable[[], float]) -> None:
        """Ask to be woken when usage has grown by the headroom in bytes. `read_headroom` may block.

        Disarms if the kernel refuses, as it does on a read-only cgroup v1 mount.
        """
        try:
            opened = await self._run_blocking(lambda: self._open(cgroup, read_headroom))
            if opened is not None:
                self.disarm()
                self._listen(opened)
        except HostError, OSError:
            self.disarm()

    def disarm(self) -> None:
        self._resources.close()
        self._registered = None

    def _open(self, cgroup: Path, read_headroom: Callable[[], float]) -> _Registration | None:
        """Register with the kernel, or return None if the present registration still applies."""
        inode = cgroup.stat().st_ino
        usage = kernel_files.read_amount(cgroup / memory.V1_USAGE)
        # For the working set, this is the kubelet's capacity - threshold + inactive file pages.
        level = 0 if usage is None else max(1, usage + int(read_headroom()))

        last = self._registered
        if last and last.cgroup_inode == inode and abs(level - last.level) <= LEVEL_TOLERANCE_BYTES:
            return None

        if level:
            return _Registration(_register_usage_level(cgroup, level), inode, level)
        return _Registration(os.open(cgroup / "memory.events", os.O_RDONLY), inode, level)

    def _listen(self, registration: _Registration) -> None:
        """Watch through a nested epoll instance: asyncio has neither POLLPRI nor edge triggers."""
        descriptor, _, level = registration
        self._resources.callback(os.close, descriptor)
        epoll = self._resources.enter_context(select.epoll())
        epoll.register(descriptor, select.EPOLLET | (select.EPOLLIN if level else select.EPOLLPRI))

        loop = asyncio.get_running_loop()
        loop.add_reader(epoll.fileno(), self._on_readable, epoll)
        self._resources.callback(loop.remove_reader, epoll.fileno())
        self._registered = registration

    def _on_readable(self, epoll: select.epoll) -> None:
        epoll.poll(0)
        self._wake()


def _register_usage_level(cgroup: Path, level: int) -> int:
    """Return an eventfd that fires when usage passes `level` bytes. Closing it unregisters it."""
    with ExitStack() as files, ExitStack() as on_error:
        control = os.open(cgroup / "cgroup.event_control", os.O_WRONLY)
        files.callback(os.close, control)
        usage = files.enter_context((cgroup / memory.V1_USAGE).open("rb"))
        event = os.eventfd(0, os.EFD_CLOEXEC | os.EFD_NONBLOCK)
        on_error.callback(os.close, event)
        os.write(control, f"{event} {usage.fileno()} {level}".encode())
        on_error.pop_all()
    return event
