"""Memory usage queried from the runtime for workloads that cannot be measured directly."""

import asyncio
from collections.abc import Callable, Sequence
from typing import Any

import anyio
import pytest

from evictd.runtimes import Workload
from evictd.workers.collector.runtime_memory_fallback import (
    QUERY_INTERVAL_SECONDS,
    STALE_SECONDS,
    WORKLOADS_MAX,
)
from evictd_schemas import MemoryStatistics, Observation, PodReference

pytestmark = pytest.mark.looptime
MIB = 1 << 20


class StubReporter:
    """Adds a `usage` method with a configurable delay to a runtime, and records its calls."""

    def __init__(self, runtime: Any) -> None:
        self.rounds: list[tuple[float, list[str]]] = []
        self.takes_seconds = 1.5
        self.silent = False
        runtime.usage = self.usage

    async def usage(self, pods: Sequence[PodReference]) -> dict[str, MemoryStatistics]:
        now = round(asyncio.get_running_loop().time(), 1)
        self.rounds.append((now, [pod.name for pod in pods]))
        await anyio.sleep(self.takes_seconds)
        memory = MemoryStatistics(usage_bytes=MIB, working_set_bytes=MIB, includes_cache=True)
        return {} if self.silent else {pod.uid: memory for pod in pods}


@pytest.fixture
def reporter(runtime: Any) -> StubReporter:
    """Make the stub runtime report memory usage."""
    return StubReporter(runtime)


def published_memory(observation: Observation, name: str) -> MemoryStatistics | None:
    """Return a workload's memory statistics from an observation."""
    pod = next(pod for pod in observation.pods or () if pod.name == name)
    return None if pod.stats is None else pod.stats.memory


async def test_runtime_is_queried_only_for_unmeasurable_workloads(
    harness: Any, host: Any, runtime: Any, reporter: StubReporter, workload: Callable[..., Workload]
) -> None:
    local = workload("near", host.group("near", usage_mib=100))
    runtime.workloads = (workload("far"), local)
    async with harness.running() as watcher:
        await asyncio.sleep(15)
    assert reporter.rounds[0] == (0.0, ["far"])
    assert all(names == ["far"] for _, names in reporter.rounds)
    far, near = published_memory(watcher.last, "far"), published_memory(watcher.last, "near")
    assert far is not None
    assert (far.working_set_bytes, far.includes_cache) == (MIB, True)
    assert near is not None
    assert (near.working_set_bytes, near.includes_cache) == (100 * MIB, False)


async def test_runtime_queries_neither_delay_nor_follow_samples(
    harness: Any, runtime: Any, reporter: StubReporter, workload: Callable[..., Workload]
) -> None:
    """Queries stay 10 s apart even at ten samples per second."""
    reporter.takes_seconds = 8
    runtime.workloads = (workload("far"),)
    async with harness.running() as watcher:
        for _ in range(250):
            harness.collector._request_sample("near a threshold")
            await asyncio.sleep(0.1)
    assert len(watcher.times) > 200
    assert [seconds for seconds, _ in reporter.rounds] == pytest.approx(
        [0, QUERY_INTERVAL_SECONDS, 2 * QUERY_INTERVAL_SECONDS], abs=0.3
    )


async def test_queries_are_batched_and_reach_every_workload(
    harness: Any, runtime: Any, reporter: StubReporter, workload: Callable[..., Workload]
) -> None:
    names = [f"far-{number:02}" for number in range(WORKLOADS_MAX + 5)]
    runtime.workloads = tuple(workload(name) for name in names)
    async with harness.running():
        await asyncio.sleep(25)
    asked = [names for _, names in reporter.rounds[:2]]
    assert [len(batch) for batch in asked] == [WORKLOADS_MAX, WORKLOADS_MAX]
    assert set(asked[0]) | set(asked[1]) == set(names)


async def test_stale_runtime_usage_is_discarded(
    harness: Any, runtime: Any, reporter: StubReporter, workload: Callable[..., Workload]
) -> None:
    """The workload then has no statistics, which differs from zero usage."""
    runtime.workloads = (workload("far"),)
    async with harness.running() as watcher:
        await asyncio.sleep(15)
        reporter.silent = True
        assert published_memory(watcher.last, "far") is not None
        await asyncio.sleep(STALE_SECONDS + 20)
        assert published_memory(watcher.last, "far") is None
