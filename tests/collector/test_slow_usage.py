"""A slow measurement must neither hide a workload nor pair a breach with outdated usage."""

import asyncio
from collections.abc import Callable
from typing import Any

import anyio
import pytest

from evictd.collector.sampler import Sampler
from evictd.infra.clock import LoopClock
from evictd.infra.concurrency import inline
from evictd.runtimes import Workload


@pytest.mark.looptime
async def test_complete_sample_lists_every_workload(
    harness: Any, runtime: Any, workload: Callable[..., Workload]
) -> None:
    async def run_slowly(function: Callable[[], Any]) -> Any:
        result = await inline(function)
        await asyncio.sleep(3)
        return result

    sampler = Sampler(
        sources=harness.sources,
        runtimes=(runtime,),
        clock=LoopClock(),
        run_blocking=run_slowly,
        answered=lambda _: None,
    )
    runtime.workloads = ()
    async with anyio.create_task_group() as tasks:
        for name in ("web", "db", "cache"):
            runtime.workloads += (workload(name),)
            for _ in range(3):
                readings = (await sampler.sample(tasks)).readings
                assert not readings.pods_complete or len(readings.pods) == len(runtime.workloads)
                await asyncio.sleep(4)
            assert readings.pods_complete


@pytest.mark.looptime
async def test_decline_comes_with_current_usage(
    harness: Any, host: Any, runtime: Any, workload: Callable[..., Workload]
) -> None:
    async def measure_slowly(function: Callable[[], Any]) -> Any:
        result = await inline(function)
        await asyncio.sleep(0.5 if function.__name__ == "_measure" else 0)
        return result

    sampler = Sampler(
        sources=harness.sources,
        runtimes=(runtime,),
        clock=LoopClock(),
        run_blocking=measure_slowly,
        answered=lambda _: None,
    )
    async with anyio.create_task_group() as tasks:
        for usage_mib in (100, 2900):
            runtime.workloads = (workload("web", host.group("web", usage_mib=usage_mib)),)
            host.memory(available_mib=3000 - usage_mib)
            (pod,) = (await sampler.sample(tasks)).readings.pods
            assert pod.stats.memory.working_set_bytes == usage_mib << 20
