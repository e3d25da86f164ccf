"""Let a read finish although it takes longer than any one caller can wait."""

import asyncio
from collections.abc import Callable, Coroutine
from contextvars import Context
from typing import Any

from evictd.system.concurrency import cancel_and_wait


class SlowRead[T]:
    """Shares one read between callers, and keeps it running if they all stop waiting.

    The next caller then gets its result. That result may be old, so use this for values that rarely
    change. `read` needs its own timeout.
    """

    def __init__(self, read: Callable[[], Coroutine[Any, Any, T]]) -> None:
        self._read = read
        self._task: asyncio.Task[T] | None = None

    async def __call__(self) -> T:
        if (task := self._task) is None:
            task = self._task = asyncio.create_task(self._read(), context=Context())
            task.add_done_callback(self._forget_failure)
        await asyncio.wait([task])
        self._forget(task)
        return task.result()

    async def close(self) -> None:
        await cancel_and_wait(self._task)

    def _forget_failure(self, task: asyncio.Task[T]) -> None:
        if task.cancelled() or task.exception() is not None:
            self._forget(task)

    def _forget(self, task: asyncio.Task[T]) -> None:
        if self._task is task:
            self._task = None
