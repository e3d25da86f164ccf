"""Record the changes that a runtime reports."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from evictd.runtimes import Change, Runtime
from evictd.system.concurrency import cancel_and_wait


@asynccontextmanager
async def watching(runtime: Runtime) -> AsyncIterator[list[Change]]:
    """Follow the runtime's changes as the collector does, and close it afterwards."""
    changes: list[Change] = []

    async def record() -> None:
        async for change in runtime.watch():
            changes.append(change)  # noqa: PERF401 - read while it grows

    task = asyncio.create_task(record())
    try:
        yield changes
    finally:
        await cancel_and_wait(task)
        await runtime.close()
