"""Bound the work of simultaneous stops, so that a burst cannot delay an urgent one."""

import asyncio
from collections import defaultdict
from collections.abc import Awaitable, Callable
from contextlib import AbstractAsyncContextManager, nullcontext
from contextvars import Context, ContextVar
from enum import IntEnum

from evictd.system.concurrency import RunBlocking

THREADS_PER_URGENCY = 2
"""More threads would only compete with the event loop for the interpreter."""


class Urgency(IntEnum):
    """The kind of eviction that a task works for."""

    NONE = 0
    SOFT = 1
    HARD = 2
    HARD_THRESHOLD = 3
    """A hard eviction that node pressure requested."""


URGENCY: ContextVar[Urgency] = ContextVar("urgency", default=Urgency.NONE)
"""Set by the responder per task. An argument would change `Runtime`, which others implement."""


class Throttle:
    """Limits concurrency, with a separate queue for each urgency."""

    def __init__(self, slots: int) -> None:
        self._queues: dict[Urgency, asyncio.Semaphore] = defaultdict(
            lambda: asyncio.Semaphore(slots)
        )

    def slot(self) -> AbstractAsyncContextManager[None]:
        """Return a context that waits for the task's turn. Work outside evictions never waits."""
        urgency = URGENCY.get()
        return nullcontext() if urgency is Urgency.NONE else self._queues[urgency]


def limit_threads(run_blocking: RunBlocking) -> RunBlocking:
    """Wrap `run_blocking` so that evictions cannot occupy the process's thread pool."""
    throttle = Throttle(THREADS_PER_URGENCY)

    async def run[T](function: Callable[[], T]) -> T:
        async with throttle.slot():
            return await run_blocking(function)

    return run


class SharedRead[T]:
    """Serves concurrent callers with one read, which begins after all of them have asked.

    A caller that arrives during a read therefore waits for the next one, and never gets a result
    from before its call. `read` must have its own timeout, because cancelling a caller does not
    cancel it.
    """

    def __init__(self, read: Callable[[], Awaitable[T]]) -> None:
        self._read = read
        self._running: asyncio.Task[T] | None = None
        self._next: asyncio.Task[T] | None = None

    async def __call__(self) -> T:
        if self._next is None:
            self._next = asyncio.create_task(self._run(), context=Context())
        return await asyncio.shield(self._next)

    async def _run(self) -> T:
        if self._running is not None and not self._running.done():
            await asyncio.wait([self._running])
        self._running, self._next = self._next, None
        return await self._read()
