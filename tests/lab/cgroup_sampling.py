"""Point a collector at a cgroup, and wait for its samples."""

import asyncio
from collections.abc import Callable

from evictd_schemas.sources import MemorySource, PidSource, Sources
from lab.timeouts import TIMEOUT_FACTOR


async def eventually(condition: Callable[[], object], seconds: float = 10.0) -> None:
    """Wait for the condition, failing after `seconds` scaled for slow hosts."""
    loop = asyncio.get_running_loop()
    deadline = loop.time() + seconds * TIMEOUT_FACTOR
    while not condition():
        assert loop.time() < deadline, f"not within {seconds * TIMEOUT_FACTOR:g} s"
        await asyncio.sleep(0.02)


def cgroup_sources(name: str, interval_seconds: float = 0.2) -> Sources:
    """Return sources that treat the cgroup as the whole node."""
    return Sources(
        memory=MemorySource(cgroup=f"/{name}"),
        pids=PidSource(cgroup=f"/{name}"),
        interval_seconds=interval_seconds,
    )
