"""Helpers for worker threads, task cancellation and stop signals."""

import asyncio
import signal
from collections.abc import Callable
from typing import Any, Protocol

import anyio
import msgspec
from anyio.lowlevel import checkpoint_if_cancelled

from evictd.core.errors import HostError
from evictd.system.thread_pool import ThreadStartError, get_pool

THREAD_START_TIMEOUT_SECONDS = 5.0
"""How long to retry starting a thread.

A host that is out of PIDs cannot start one, but a pooled thread usually frees up within this time.
"""
THREAD_RETRY_SECONDS = 0.02


DECODE_ERRORS = (msgspec.MsgspecError, UnicodeDecodeError, RecursionError)
"""Exceptions that decoding an untrusted payload or file can raise."""


class RunBlocking(Protocol):
    """Runs a blocking function and returns its result.

    Production code uses `in_thread`. Tests on virtual time use `inline`.
    """

    async def __call__[T](self, function: Callable[[], T]) -> T: ...


async def in_thread[T](function: Callable[[], T]) -> T:
    """Run a blocking function in a worker thread. Cancellation leaves the thread running.

    Raises `HostError` if no thread can be started within `THREAD_START_TIMEOUT_SECONDS`.
    """
    await checkpoint_if_cancelled()
    pool, deadline = await get_pool(), None
    while True:
        try:
            return await pool.run(function)
        except ThreadStartError as error:
            deadline = deadline or anyio.current_time() + THREAD_START_TIMEOUT_SECONDS
            if anyio.current_time() >= deadline:
                raise HostError(f"cannot start a thread: {error}") from error
        await anyio.sleep(THREAD_RETRY_SECONDS)


async def inline[T](function: Callable[[], T]) -> T:
    """Call a blocking function without a thread, for tests that run on a simulated clock."""
    return function()


def leaf_exceptions(error: BaseException) -> list[BaseException]:
    """Flatten nested exception groups into a list of individual exceptions."""
    if isinstance(error, BaseExceptionGroup):
        return [*leaf_exceptions(part) for part in error.exceptions]
    return [error]


def seconds_until_tick(period_seconds: float) -> float:
    """Return the time until the event loop's clock next reaches a multiple of the period.

    Periodic tasks that sleep this long share their wake-ups, which dominate an idle worker's cost.
    """
    return period_seconds - asyncio.get_running_loop().time() % period_seconds


async def cancel_and_wait(task: asyncio.Future[Any] | None) -> None:
    """Cancel the task, if any, and wait for it to finish, ignoring its result."""
    if task is not None:
        task.cancel()
        await asyncio.wait([task])


async def wait_for_stop_signal() -> None:
    """Wait for SIGTERM or SIGINT."""
    with anyio.open_signal_receiver(signal.SIGTERM, signal.SIGINT) as signals:
        await anext(aiter(signals))
