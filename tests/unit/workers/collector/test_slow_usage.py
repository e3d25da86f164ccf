"""A slow measurement must neither hide a workload nor pair a breach with outdated usage."""

import asyncio
from collections.abc import Callable
from typing import Any

import anyio
import pytest

from evictd.runtimes import Listing, Workload
from evictd.system.clock import LoopClock
from evictd.system.concurrency import inline
from evictd.workers.collector.listings import LISTING_WAIT_SECONDS
from evictd.workers.collector.sampler import Sampler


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
        on_late_result=lambda _: None,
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


def sampler_with_slow_scan(harness: Any, runtime: Any) -> Sampler:
    async def measure_slowly(function: Callable[[], Any]) -> Any:
        result = await inline(function)
        await asyncio.sleep(0.5 if function.__name__ == "_measure" else 0)
        return result

    return Sampler(
        sources=harness.sources,
        runtimes=(runtime,),
        clock=LoopClock(),
        run_blocking=measure_slowly,
        on_late_result=lambda _: None,
    )


@pytest.mark.looptime
async def test_decline_comes_with_current_usage(
    harness: Any, host: Any, runtime: Any, workload: Callable[..., Workload]
) -> None:
    sampler = sampler_with_slow_scan(harness, runtime)
    async with anyio.create_task_group() as tasks:
        for usage_mib in (100, 2900):
            runtime.workloads = (workload("web", host.group("web", usage_mib=usage_mib)),)
            host.memory(available_mib=3000 - usage_mib)
            (pod,) = (await sampler.sample(tasks)).readings.pods
            assert pod.stats.memory.working_set_bytes == usage_mib << 20


def sampler_with_changes(harness: Any, runtime: Any, changes: list[Callable[[], Any]]) -> Sampler:
    """Return a sampler whose next scan takes a moment, and is preceded by the first change."""

    async def run(function: Callable[[], Any]) -> Any:
        if function.__name__ == "_measure" and changes:
            await asyncio.sleep(0.01)
            await inline(changes.pop(0))
        return await inline(function)

    return Sampler(
        sources=harness.sources,
        runtimes=(runtime,),
        clock=LoopClock(),
        run_blocking=run,
        on_late_result=lambda _: None,
    )


@pytest.mark.looptime
async def test_first_sample_includes_memory_released_during_the_scan(
    harness: Any, host: Any, runtime: Any, workload: Callable[..., Workload]
) -> None:
    def release() -> None:
        host.group("web", usage_mib=0)
        host.memory(available_mib=3000)

    runtime.workloads = (workload("web", host.group("web", usage_mib=2900)),)
    host.memory(available_mib=100)
    async with anyio.create_task_group() as tasks:
        sample = await sampler_with_changes(harness, runtime, [release]).sample(tasks)
    assert sample.readings.signals["memory.available"].views["mem_available"] == 3000 << 20


@pytest.mark.looptime
async def test_scan_that_misses_one_of_two_growing_workloads_is_repeated(
    harness: Any, host: Any, runtime: Any, workload: Callable[..., Workload]
) -> None:
    runtime.workloads = tuple(
        workload(name, host.group(name, usage_mib=0)) for name in ("db", "web")
    )
    host.memory(available_mib=3000)
    changes: list[Callable[[], Any]] = []
    sampler = sampler_with_changes(harness, runtime, changes)
    async with anyio.create_task_group() as tasks:
        await sampler.sample(tasks)
        host.memory(available_mib=300)
        changes.append(lambda: host.group("db", usage_mib=1500))
        changes.append(lambda: host.group("web", usage_mib=1200))
        pods = (await sampler.sample(tasks)).readings.pods
    assert [pod.stats.memory.working_set_bytes >> 20 for pod in pods] == [1500, 1200]


@pytest.mark.looptime
async def test_first_sample_includes_growth_that_its_first_scan_missed(
    harness: Any, host: Any, runtime: Any, workload: Callable[..., Workload]
) -> None:
    runtime.workloads = (workload("web", host.group("web", usage_mib=0)),)
    host.memory(available_mib=3000)
    changes = [lambda: host.memory(available_mib=100), lambda: host.group("web", usage_mib=2900)]
    async with anyio.create_task_group() as tasks:
        sample = await sampler_with_changes(harness, runtime, changes).sample(tasks)
    assert [pod.stats.memory.working_set_bytes >> 20 for pod in sample.readings.pods] == [2900]


@pytest.mark.looptime
async def test_oom_kill_comes_with_current_counters(
    harness: Any, host: Any, runtime: Any, workload: Callable[..., Workload]
) -> None:
    runtime.workloads = (workload("web", host.group("web", usage_mib=100)),)
    sampler = sampler_with_slow_scan(harness, runtime)
    async with anyio.create_task_group() as tasks:
        await sampler.sample(tasks)
        host.kills(1)
        host.group("web", usage_mib=100, kills=1)
        sample = await sampler.sample(tasks)
    assert (sample.kill_count, sample.measured[0].kill_count) == (1, 1)


@pytest.mark.looptime
@pytest.mark.parametrize("is_hung", [False, True])
async def test_unexplained_decline_waits_briefly_for_a_new_workload(
    harness: Any, host: Any, runtime: Any, workload: Callable[..., Workload], is_hung: bool
) -> None:
    runtime.workloads = (workload("web", host.group("web", usage_mib=100)),)
    sampler = sampler_with_changes(harness, runtime, [])
    async with anyio.create_task_group() as tasks:
        await sampler.sample(tasks)
        runtime.takes_seconds = 60 if is_hung else 0.4
        runtime.workloads += (workload("new", host.group("new", usage_mib=2800)),)
        host.memory(available_mib=200)
        with anyio.fail_after(LISTING_WAIT_SECONDS + 0.01):
            readings = (await sampler.sample(tasks)).readings
    assert [pod.name for pod in readings.pods] == (["web"] if is_hung else ["web", "new"])
    assert readings.pods_complete is not is_hung


@pytest.mark.looptime
async def test_overdue_reads_leave_the_last_values_in_effect(
    harness: Any, host: Any, runtime: Any, workload: Callable[..., Workload]
) -> None:
    is_healthy = asyncio.Event()

    async def run(function: Callable[[], Any]) -> Any:
        await is_healthy.wait()
        return await inline(function)

    runtime.workloads = (workload("web", host.group("web", usage_mib=2900)),)
    sampler = Sampler(
        sources=harness.sources,
        runtimes=(runtime,),
        clock=LoopClock(),
        run_blocking=run,
        on_late_result=lambda _: None,
    )
    is_healthy.set()
    async with anyio.create_task_group() as tasks:
        before = (await sampler.sample(tasks)).readings
        is_healthy.clear()
        await sampler.sample(tasks)
        for seconds in (2, 60):
            await asyncio.sleep(seconds)
            sample = await sampler.sample(tasks)
            assert not sample.readings.pods_complete
        is_healthy.set()
    reading = sample.readings.signals["memory.available"]
    assert reading.available == before.signals["memory.available"].available
    assert reading.time < sample.readings.now.utc
    assert sample.readings.pods == before.pods
    assert sample.failures["memory"] == "no answer within 5 s"


@pytest.mark.looptime
async def test_workload_whose_inspection_times_out_is_still_measured(
    harness: Any, host: Any, runtime: Any, workload: Callable[..., Workload]
) -> None:
    async def list_without_web() -> Listing:
        return Listing(complete=False, unread=frozenset({("shop", "web")}))

    runtime.workloads = tuple(
        workload(name, host.group(name, usage_mib=1)) for name in ("web", "x")
    )
    sampler = sampler_with_changes(harness, runtime, [])
    async with anyio.create_task_group() as tasks:
        await sampler.sample(tasks)
        runtime.list = list_without_web
        host.group("web", usage_mib=900)
        readings = (await sampler.sample(tasks)).readings
    assert [(pod.name, pod.stats.memory.rss_bytes >> 20) for pod in readings.pods] == [("web", 900)]
    assert not readings.pods_complete
