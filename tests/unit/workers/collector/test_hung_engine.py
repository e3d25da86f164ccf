"""A hung container engine does not delay memory observations."""

import asyncio
from collections.abc import Callable
from itertools import pairwise
from typing import Any

import pytest

from evictd.runtimes import Workload
from evictd.workers.collector.sampler import SOURCE_WAIT_SECONDS

pytestmark = pytest.mark.looptime
MIB = 1 << 20
SLACK_SECONDS = 0.05


async def test_memory_drop_is_published_promptly_while_the_engine_hangs(
    harness: Any, host: Any, runtime: Any, workload: Callable[..., Workload]
) -> None:
    """Each drop appears within one poll interval, with fresh workload usage and no false exits."""
    runtime.workloads = (workload("web", host.group("web", usage_mib=100)),)
    async with harness.running() as watcher:
        await asyncio.sleep(1)
        runtime.takes_seconds = 10**6
        for available, usage in ((2500, 600), (2000, 1100), (1500, 1600), (1000, 2100)):
            before = len(watcher.observations)
            host.memory(available_mib=available)
            host.group("web", usage_mib=usage)
            await asyncio.sleep(1 + SOURCE_WAIT_SECONDS + SLACK_SECONDS)
            assert len(watcher.observations) > before
            reading = watcher.last.signals["memory.available"]
            assert reading.views["mem_available"] == available * MIB
            assert reading.time is None
            (pod,) = watcher.last.pods
            assert pod.stats.memory.working_set_bytes == usage * MIB
            assert not watcher.last.pods_complete
        await asyncio.sleep(60)
    gaps = [later - earlier for earlier, later in pairwise(watcher.times)]
    assert max(gaps) <= 10 + SOURCE_WAIT_SECONDS + SLACK_SECONDS
    assert [pod.name for pod in watcher.last.pods] == ["web"]
    assert watcher.reasons == ["SourceFailed"]
