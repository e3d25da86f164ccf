"""Run blocking functions in reusable threads, with one handover in each direction.

A sample takes a dozen such calls. anyio's pool spends three turns of the event loop on each, which
costs more than most of the functions do, and ends a thread that has been idle for the length of a
sampling interval. asyncio's executor waits for its threads at exit, so a hung mount would block it.
"""

import asyncio
import contextvars
import threading
from collections.abc import AsyncIterator, Callable
from contextlib import suppress
from functools import partial
from queue import SimpleQueue
from typing import Any

CALLS_MAX = 40
"""Further callers wait. A call whose caller was cancelled does not count, since it may be hung."""
IDLE_THREADS_MAX = 12
"""Enough for one sample's sources. These threads remain usable when the host is out of PIDs."""

_Job = tuple[Callable[[], Any], asyncio.Future[Any]]
_Thread = SimpleQueue[_Job | None]
"""A thread's inbox. None ends the thread."""


class ThreadStartError(Exception):
    """No thread is idle, and the kernel refuses another."""


class ThreadPool:
    """The threads of one event loop. Use it only from that loop."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._slots = asyncio.Semaphore(CALLS_MAX)
        self._threads: set[_Thread] = set()
        self._idle: list[_Thread] = []

    async def run[T](self, function: Callable[[], T]) -> T:
        """Call the function in the caller's context. Raises `ThreadStartError`."""
        async with self._slots:
            thread = self._idle.pop() if self._idle else self._start_thread()
            future: asyncio.Future[T] = self._loop.create_future()
            thread.put((partial(contextvars.copy_context().run, function), future))
            return await future

    def close(self) -> None:
        """Let each thread end after its current call."""
        for thread in self._threads:
            thread.put(None)

    def _start_thread(self) -> _Thread:
        thread: _Thread = SimpleQueue()
        try:
            threading.Thread(target=self._serve, args=(thread,), name="worker", daemon=True).start()
        except RuntimeError as error:
            raise ThreadStartError(str(error)) from error
        self._threads.add(thread)
        return thread

    def _serve(self, thread: _Thread) -> None:
        while self._execute(thread, thread.get()):
            pass

    def _execute(self, thread: _Thread, job: _Job | None) -> bool:
        """Run one job, whose arguments and result are released when this returns."""
        if job is None:
            return False
        function, future = job
        result = None
        failure: BaseException | None = None
        try:
            if not future.cancelled():
                result = function()
        except StopIteration as error:  # A future refuses this exception.
            failure = RuntimeError(f"the function raised {error!r}")
        except BaseException as error:  # It is raised in the caller.
            failure = error
        with suppress(RuntimeError):  # The loop is closed.
            self._loop.call_soon_threadsafe(self._finish, thread, future, result, failure)
            return True
        return False

    def _finish[T](
        self, thread: _Thread, future: asyncio.Future[T], result: T, failure: BaseException | None
    ) -> None:
        if len(self._idle) < IDLE_THREADS_MAX:
            self._idle.append(thread)
        else:
            self._threads.remove(thread)
            thread.put(None)
        if future.cancelled():
            return
        if failure is None:
            future.set_result(result)
        else:
            future.set_exception(failure)


_pools: dict[asyncio.AbstractEventLoop, tuple[ThreadPool, AsyncIterator[ThreadPool]]] = {}


async def get_pool() -> ThreadPool:
    """Return the running event loop's pool, which is closed when the loop shuts down."""
    loop = asyncio.get_running_loop()
    if loop not in _pools:
        lifetime = _open_pool(loop)
        _pools[loop] = await anext(lifetime), lifetime
    return _pools[loop][0]


async def _open_pool(loop: asyncio.AbstractEventLoop) -> AsyncIterator[ThreadPool]:
    """Yield a new pool. asyncio closes unfinished generators at shutdown, and has no other hook."""
    pool = ThreadPool(loop)
    try:
        yield pool
    finally:
        del _pools[loop]
        pool.close()
