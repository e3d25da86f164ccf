"""How the collector detects a memory threshold breach, and how many reads that takes."""

import asyncio
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from typing import Any

import anyio
import msgspec
import pytest

from evictd.core.errors import HostError
from evictd.runtimes import Workload
from evictd.runtimes.cgroup.mounts import locate
from evictd.workers.collector.sampler import Sampler
from evictd.workers.collector.sources import kernel_files, memory
from evictd.workers.collector.sources.memory_gauge import MemoryGauge
from evictd_schemas import Observation, Pressure, ThresholdStatus, topics

pytestmark = pytest.mark.looptime
MIB = 1 << 20
THRESHOLD_MIB = 1000
WORKLOADS = 12


def publish_threshold(harness: Any, mib: int = THRESHOLD_MIB, view: str = "mem_available") -> None:
    """Answer the last observation as an evaluator that compares `view` would."""
    last = harness.watcher.last
    status = ThresholdStatus(
        signal=memory.MEMORY,
        operator="LessThan",
        value=f"{mib}Mi",
        grace_period_seconds=0,
        quantity=mib * MIB,
        available=last.signals[memory.MEMORY].views[view],
        met=last.signals[memory.MEMORY].views[view] < mib * MIB,
    )
    pressure = Pressure(
        node=last.node, time=last.time, sequence=last.sequence, conditions=(), thresholds=(status,)
    )
    harness.publish(topics.PRESSURE.at(last.node), pressure)


def available_mib(observation: Observation) -> float:
    return observation.signals[memory.MEMORY].views["mem_available"] / MIB


def usage_mib(observation: Any, name: str) -> float:
    return next(pod for pod in observation.pods if pod.name == name).stats.memory.rss_bytes / MIB


def set_usage(host: Any, name: str, mib: int) -> Path:
    cgroup = host.group(name, usage_mib=mib)
    host.write(f"cgroup/{name}/memory.stat", f"anon {mib * MIB}\npgfault {mib}\n")
    return cgroup


@pytest.fixture
def reads(
    host: Any, runtime: Any, workload: Callable[..., Workload], monkeypatch: pytest.MonkeyPatch
) -> Counter[str]:
    """Set up workloads `w1` (smallest) to `w12` near the threshold; count reads by directory."""
    runtime.workloads = tuple(
        workload(f"w{n}", set_usage(host, f"w{n}", 10 * n)) for n in range(1, WORKLOADS + 1)
    )
    host.memory(available_mib=THRESHOLD_MIB + 50)
    counts: Counter[str] = Counter()
    read = kernel_files.read_optional

    def count(path: Path | str, **options: bool) -> str | None:
        counts[Path(path).parent.name] += 1
        return read(path, **options)

    monkeypatch.setattr(kernel_files, "read_optional", count)
    return counts


async def test_breach_needs_no_listing_and_no_full_scan(
    harness: Any, host: Any, runtime: Any, reads: Counter[str]
) -> None:
    async with harness.running() as watcher:
        await asyncio.sleep(0.01)
        publish_threshold(harness)
        await asyncio.sleep(1)
        reads.clear()
        set_usage(host, "w12", 180)
        host.memory(available_mib=THRESHOLD_MIB - 10)
        await asyncio.sleep(0.1)
        (_, first), (_, breach) = watcher.observations
        assert runtime.lists == 1
        assert {name for name in reads if name[0] == "w"} == {"w9", "w10", "w11", "w12"}
        await asyncio.sleep(0.1)
    assert (available_mib(breach), usage_mib(breach, "w12")) == (990, 180)
    assert len(breach.pods) == WORKLOADS
    assert breach.signals["nodefs.available"].time == first.time, "not passed off as fresh"
    assert not breach.pods_complete
    assert watcher.last.pods_complete


@pytest.mark.usefixtures("reads")
@pytest.mark.parametrize(
    ("seconds", "changes", "has_event"),
    [
        pytest.param(1, {"w1": 70}, False, id="another workload grew"),
        pytest.param(1, {"w12": 290, "w11": 0}, False, id="a workload is exiting"),
        pytest.param(5, {"w12": 180}, False, id="the last sample is old"),
        pytest.param(1, {"w12": 180}, True, id="the runtime reported a change"),
    ],
)
async def test_breach_gets_a_full_sample_if_the_last_one_could_mislead(
    harness: Any, host: Any, seconds: float, changes: dict[str, int], has_event: bool
) -> None:
    harness.runtimes[0].hints_after_seconds = [0.9] if has_event else []
    async with harness.running() as watcher:
        await asyncio.sleep(0.01)
        publish_threshold(harness)
        await asyncio.sleep(seconds)
        for name, mib in changes.items():
            set_usage(host, name, mib)
        host.memory(available_mib=THRESHOLD_MIB - 10)
        await asyncio.sleep(0.1)
    _, (_, breach) = watcher.observations
    assert breach.pods_complete
    assert {name: usage_mib(breach, name) for name in changes} == changes


@pytest.mark.usefixtures("reads")
async def test_late_scan_is_not_hidden_by_a_partial_sample(harness: Any, host: Any) -> None:
    scan_seconds = 0.0

    async def run_blocking(function: Callable[[], Any]) -> Any:
        await asyncio.sleep(scan_seconds if function == sampler._usage._measure else 0)
        return await harness.context.run_blocking(function)

    sampler = Sampler(
        sources=harness.sources,
        runtimes=harness.runtimes,
        clock=harness.context.clock,
        run_blocking=run_blocking,
        on_late_result=lambda _: None,
    )
    async with anyio.create_task_group() as tasks:
        await sampler.sample(tasks)
        await asyncio.sleep(10)
        scan_seconds = 0.2
        set_usage(host, "w1", 500)
        await sampler.sample(tasks)
        await asyncio.sleep(scan_seconds)
        breach = await sampler.sample_partially(tasks) or await sampler.sample(tasks)
    assert usage_mib(breach.readings, "w1") == 500


async def test_steady_decline_is_sampled_as_it_passes_the_threshold(
    harness: Any, host: Any
) -> None:
    host.memory(available_mib=1200)
    async with harness.running() as watcher:
        await asyncio.sleep(0.01)
        publish_threshold(harness)
        await asyncio.sleep(1)
        for mib in range(1200, 950, -4):
            host.memory(available_mib=mib)
            await asyncio.sleep(0.005)
    amounts = [available_mib(observation) for _, observation in watcher.observations]
    assert next(mib for mib in amounts if mib < THRESHOLD_MIB) == 996


async def test_flapping_at_a_threshold_is_rate_limited(harness: Any, host: Any) -> None:
    host.memory(available_mib=THRESHOLD_MIB)
    async with harness.running() as watcher:
        await asyncio.sleep(0.01)
        publish_threshold(harness)
        for step in range(300):
            host.memory(available_mib=THRESHOLD_MIB - step % 2)
            await asyncio.sleep(0.007)
    assert 2 <= len(watcher.times) <= 2 * 21


async def test_slow_samples_leave_time_for_the_eviction(
    harness: Any, host: Any, runtime: Any
) -> None:
    host.memory(available_mib=THRESHOLD_MIB - 1)
    async with harness.running() as watcher:
        await asyncio.sleep(1)
        publish_threshold(harness)
        runtime.takes_seconds = 0.08
        for _ in range(100):
            harness.publish(topics.EVICTION.at(watcher.last.node, namespace="shop", name="web"), {})
            await asyncio.sleep(0.01)
    assert watcher.times == [0, 1.08, 1.48, 1.88]


@pytest.mark.parametrize(("view", "is_sampled"), [("working_set", True), ("mem_available", False)])
async def test_only_the_evaluated_view_is_watched(
    harness: Any, host: Any, view: str, is_sampled: bool
) -> None:
    async with harness.running() as watcher:
        await asyncio.sleep(0.01)
        publish_threshold(harness, 2850, view)
        host.write("cgroup/memory.stat", f"anon {500 * MIB}\nfile {800 * MIB}\n")
        await asyncio.sleep(5)
    assert (len(watcher.times) > 1) is is_sampled


@pytest.mark.parametrize(("headroom_mib", "polls"), [(8000, 60), (768, 240), (1, 600)])
async def test_reads_per_idle_minute(
    harness: Any, host: Any, reads: Counter[str], headroom_mib: int, polls: int
) -> None:
    host.memory(available_mib=THRESHOLD_MIB + headroom_mib, total_mib=16384)
    async with harness.running() as watcher:
        await asyncio.sleep(0.01)
        publish_threshold(harness)
        await asyncio.sleep(5)
        reads.clear()
        before = harness.collector.statistics()["memory polls"]
        await asyncio.sleep(60)
    assert harness.collector.statistics()["memory polls"] - before == pytest.approx(polls, abs=1)
    samples = len(watcher.times) - 1
    assert samples == 6
    assert reads["w1"] <= 3 * samples
    assert reads.total() <= (3 * WORKLOADS + 25) * samples, "a poll opens no file"


@pytest.mark.usefixtures("reads")
async def test_usage_that_fell_without_activity_does_not_cost_a_full_sample(
    harness: Any, host: Any
) -> None:
    async with harness.running() as watcher:
        await asyncio.sleep(0.01)
        publish_threshold(harness)
        host.write("cgroup/w11/memory.current", f"{50 * MIB}\n")
        await asyncio.sleep(11)
        count = len(watcher.observations)
        set_usage(host, "w12", 180)
        host.memory(available_mib=THRESHOLD_MIB - 10)
        await asyncio.sleep(0.1)
    _, breach = watcher.observations[count]
    assert not breach.pods_complete
    assert usage_mib(breach, "w12") == 180
    assert breach.pods[10].stats.memory.usage_bytes == 50 * MIB


async def test_inactive_workload_follows_changes_in_its_listing_and_tasks(
    harness: Any, host: Any, runtime: Any, reads: Counter[str]
) -> None:
    replace = msgspec.structs.replace
    async with harness.running() as watcher:
        await asyncio.sleep(1)
        first, *others = runtime.workloads
        runtime.workloads = (replace(first, pod=replace(first.pod, protected=True)), *others)
        host.write("cgroup/w2/pids.current", "9\n")
        await asyncio.sleep(10)
    assert watcher.last.pods[0].protected
    assert watcher.last.pods[1].stats.process_stats.process_count == 9


@pytest.mark.parametrize("scope", [None, "/pods"])
def test_poll_agrees_with_a_sample(host: Any, scope: str | None) -> None:
    host.write("proc/spl/kstat/zfs/arcstats", f"size 4 {300 * MIB}\nc_min 4 {100 * MIB}\n")
    host.write("cgroup/pods/memory.max", f"{1024 * MIB}\n")
    host.group("pods", usage_mib=300, inactive_mib=20)
    arguments = (host.proc, locate(host.cgroups), scope)
    gauge = MemoryGauge(*arguments, views=("working_set", "mem_available"))
    assert gauge.read() == memory.read(*arguments)[memory.MEMORY]
    gauge.close()


@pytest.mark.parametrize("available_kib", [0, 300_000, 10**12])
def test_poll_of_the_kernel_estimate_agrees_with_a_sample(host: Any, available_kib: int) -> None:
    meminfo = "MemTotal: 1000000 kB\nMemAvailable:  {} kB\nHugetlb: 4096 kB\n"
    host.write("proc/meminfo", meminfo.format(1))
    arguments = (host.proc, locate(host.cgroups), None)
    gauge = MemoryGauge(*arguments, views=("mem_available",))
    host.write("proc/meminfo", meminfo.format(available_kib))
    polled, sampled = gauge.read(), memory.read(*arguments)[memory.MEMORY]
    assert polled.views == {"mem_available": sampled.views["mem_available"]}
    assert polled.capacity == sampled.capacity
    host.write("proc/meminfo", meminfo.format(2**54 - 1))  # an underflow
    with pytest.raises(HostError, match="implausible MemAvailable"):
        gauge.read()
    gauge.close()


@pytest.mark.usefixtures("reads")
async def test_slow_first_listing_and_scan_are_followed_up(harness: Any, runtime: Any) -> None:
    runtime.takes_seconds = 0.15
    async with harness.running() as watcher:
        probe = harness.collector.sampler._usage.probe
        read = probe._read

        async def read_slowly() -> Any:
            result = await read()
            probe._read, runtime.takes_seconds = read, 0
            await asyncio.sleep(0.5)
            return result

        probe._read = read_slowly
        await asyncio.sleep(2)
    assert {len(item.pods) for _, item in watcher.observations if item.pods_complete} == {WORKLOADS}


@pytest.mark.usefixtures("reads")
async def test_level_at_which_a_victim_is_killed_is_watched_like_a_threshold(harness, host):
    host.memory(available_mib=THRESHOLD_MIB // 2 + 5)
    async with harness.running() as watcher:
        await asyncio.sleep(0.01)
        publish_threshold(harness)
        await asyncio.sleep(1)
        host.memory(available_mib=THRESHOLD_MIB // 2 - 5)
        await asyncio.sleep(0.1)
        assert available_mib(watcher.last) == THRESHOLD_MIB // 2 - 5
