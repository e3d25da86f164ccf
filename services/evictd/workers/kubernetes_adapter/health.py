"""Turn the adapter's lasting errors into a fault of its process.

A pass is one synchronization of the custom resources with the bus. A fault is a problem that the
process lists in its worker status.
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Set
from contextlib import asynccontextmanager

import anyio
import structlog

FAULT_SECONDS = 10.0
"""Shorter failures, such as a watch whose resource version has expired, are left to retries."""
RESTART_SECONDS = 30.0

log = structlog.get_logger(__name__)


class AdapterHealth:
    """The errors of the adapter's latest pass. It outlives an adapter that crashes."""

    def __init__(self, task: str = "synchronize custom resources") -> None:
        self._task = task
        self._errors: frozenset[str] = frozenset()
        self._failing_since_seconds = 0.0

    def record(self, errors: Set[str]) -> None:
        """Replace the errors, and log the new ones."""
        for error in errors - self._errors:
            log.warning(f"failed to {self._task}", problem=error)
        if not self._errors:
            self._failing_since_seconds = anyio.current_time()
        self._errors = frozenset(errors)

    def describe_fault(self) -> str:
        """Name one error, since the log has all of them; empty while the adapter works."""
        if not self._errors or anyio.current_time() - self._failing_since_seconds < FAULT_SECONDS:
            return ""
        return f"cannot {self._task}: {min(self._errors)}"


@asynccontextmanager
async def supervise(
    run: Callable[[], Awaitable[None]], health: AdapterHealth
) -> AsyncIterator[Callable[[], str]]:
    """Keep calling `run` during the block, and yield a function that describes its current fault.

    A crash restarts it and leaves the workers running.
    """

    async def restart_after_crashes() -> None:
        while True:
            try:
                await run()
            except Exception:
                log.exception("the Kubernetes adapter crashed; please report this bug")
                health.record({"the adapter crashed; please report this bug with evictd's log"})
                await anyio.sleep(RESTART_SECONDS)

    task = asyncio.create_task(restart_after_crashes())
    try:
        yield health.describe_fault
    finally:
        task.cancel()
        await asyncio.wait([task])
