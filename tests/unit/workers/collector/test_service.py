"""What the collector publishes and when it samples, tested on virtual time."""

import asyncio
from collections.abc import Callable
from datetime import UTC, datetime
from typing import Any

import msgspec
import pytest

from evictd.runtimes import Workload
from evictd_schemas import Decision, Observation, OrderStatus, Pressure, topics

pytestmark = pytest.mark.looptime
NODE = "edge"
MIB = 1 << 20


def pressure(delay: float | None) -> Pressure:
    time = datetime(2026, 1, 1, tzinfo=UTC)
    return Pressure(
        node=NODE,
        time=time,
        sequence=1,
        conditions=(),
        thresholds=(),
        next_observation_seconds=delay,
    )


async def test_observation_contains_all_signals_and_workloads(
    harness: Any, host: Any, runtime: Any, workload: Callable[..., Workload]
) -> None:
    runtime.workloads = (workload("web", host.group("web", usage_mib=100)),)
    async with harness.running() as watcher:
        await asyncio.sleep(1)
    observation = watcher.last
    assert observation.node == NODE
    assert observation.boot_id == "7e6c0d4e-5b1e-4f5e-9a1f-6c1d7f4a2b10"
    assert observation.interval_seconds == 10
    assert set(observation.signals) >= {
        "memory.available",
        "nodefs.available",
        "imagefs.available",
        "containerfs.available",
        "pid.available",
        "psi.memory.full.avg10",
    }
    assert observation.layout is not None
    assert observation.layout.error is None
    assert not observation.layout.dedicated_image_fs
    assert [pod.name for pod in observation.pods or ()] == ["web"]
    assert observation.pods_complete
    statistics = harness.collector.statistics()
    filesystem = next(name for name in statistics if name.startswith("file system "))
    for source in ("memory", "stalls", "process ids", filesystem.removesuffix(" seconds")):
        assert statistics[f"{source} seconds"] >= 0
        assert statistics[f"{source} failures"] == 0


async def test_samples_follow_the_configured_interval(harness: Any) -> None:
    async with harness.running() as watcher:
        await asyncio.sleep(35)
    assert watcher.times == [0, 10, 20, 30]


async def test_sequence_begins_at_the_wall_clock_and_counts_up(harness: Any) -> None:
    async with harness.running() as watcher:
        await asyncio.sleep(15)
    start = int(datetime(2026, 1, 1, tzinfo=UTC).timestamp() * 1000)
    assert [observation.sequence for _, observation in watcher.observations] == [start, start + 1]


async def test_sequence_continues_above_the_retained_observation(harness: Any) -> None:
    """The clock may have been ahead during the collector's previous run."""
    time = datetime(2030, 1, 1, tzinfo=UTC)
    retained = Observation(node=NODE, time=time, signals={}, sequence=10**14)
    harness.publish(topics.OBSERVATION.at(NODE), retained)
    async with harness.running() as watcher:
        await asyncio.sleep(1)
    assert watcher.last.sequence == 10**14 + 1


async def test_evaluator_can_request_one_earlier_sample(harness: Any) -> None:
    async with harness.running() as watcher:
        await asyncio.sleep(0.05)
        harness.publish(topics.PRESSURE.at(NODE), pressure(0.5))
        await asyncio.sleep(11)
    assert watcher.times == [0, 0.5, 10.5]


@pytest.mark.parametrize(("delay", "times"), [(2, [0, 3]), (60, [0, 10]), (None, [0, 10])])
async def test_evictor_can_request_a_sample_for_a_restore(harness: Any, delay, times) -> None:
    fields = {"node": NODE, "time": pressure(None).time, "sequence": 1, "mode": "act"}
    decision = Decision(**fields, action="Wait", reason="", next_observation_seconds=delay)
    async with harness.running() as watcher:
        await asyncio.sleep(1)
        harness.publish(topics.DECISION.at(NODE), decision)
        await asyncio.sleep(10)
    assert watcher.times == times


async def test_retained_pressure_does_not_trigger_a_sample(harness: Any) -> None:
    harness.publish(topics.PRESSURE.at(NODE), pressure(0.5))
    async with harness.running() as watcher:
        await asyncio.sleep(9)
    assert watcher.times == [0]


@pytest.mark.parametrize("payload", [b"{}", b""])
async def test_eviction_update_or_deletion_triggers_a_sample(harness: Any, payload: bytes) -> None:
    async with harness.running() as watcher:
        await asyncio.sleep(5)
        topic = topics.EVICTION.at(NODE, namespace="shop", name="web")
        harness.router.publish(topic, payload, retain=True)
        await asyncio.sleep(1)
    assert watcher.times == [0, 5]


@pytest.mark.parametrize(("count", "is_low", "delay"), [(5, 0, 0.1), (200, 0, 0.8), (200, 1, 0.1)])
async def test_evictions_on_a_large_host_share_samples_unless_memory_is_low(
    harness, host, runtime, workload, *, count, is_low, delay
):
    group = host.group("web", usage_mib=1)
    runtime.workloads = tuple(workload(f"web-{number}", group) for number in range(count))
    async with harness.running() as watcher:
        await asyncio.sleep(10.05)
        harness.collector._is_memory_low = bool(is_low)
        topic = topics.EVICTION.at(NODE, namespace="shop", name="web")
        harness.router.publish(topic, b"{}", retain=True)
        await asyncio.sleep(2)
    assert watcher.times == pytest.approx([0, 10, 10 + delay])


async def test_eviction_on_another_node_does_not_trigger_a_sample(harness: Any) -> None:
    async with harness.running() as watcher:
        await asyncio.sleep(5)
        topic = topics.EVICTION.at("other", namespace="shop", name="web")
        harness.router.publish(topic, b"{}", retain=True)
        await asyncio.sleep(1)
    assert watcher.times == [0]


async def test_finished_order_triggers_a_sample(harness: Any) -> None:
    async with harness.running() as watcher:
        for at, state in enumerate(("Running", "Finished")):
            await asyncio.sleep(2)
            status = OrderStatus(order_uid=f"o-{at}", state=state)
            harness.publish(topics.ORDER_STATUS.at(NODE, name="reclaim"), status)
        await asyncio.sleep(1)
    assert watcher.times == [0, 4]


async def test_burst_of_updates_respects_the_minimum_interval(harness: Any) -> None:
    """A thousand updates in one second cause about ten samples, 0.1 s apart."""
    topic = topics.EVICTION.at(NODE, namespace="shop", name="web")
    async with harness.running() as watcher:
        for _ in range(1000):
            harness.router.publish(topic, b"{}", retain=True)
            await asyncio.sleep(0.001)
    assert 9 <= len(watcher.times) <= 11
    gaps = [
        later - earlier for earlier, later in zip(watcher.times, watcher.times[1:], strict=False)
    ]
    assert min(gaps) > 0.098


async def test_invalid_messages_are_counted_and_ignored(harness: Any) -> None:
    async with harness.running() as watcher:
        await asyncio.sleep(1)
        harness.router.publish(topics.PRESSURE.at(NODE), b"{]", retain=True)
        harness.router.publish(topics.ORDER_STATUS.at(NODE, name="x"), b"\xff", retain=True)
        await asyncio.sleep(1)
    assert watcher.times == [0]
    assert harness.collector.decoder.rejected == 2
    assert watcher.reasons == []


async def test_other_signals_are_published_when_memory_is_unreadable(
    harness: Any, host: Any
) -> None:
    host.write("proc/meminfo", "MemTotal: 4096 kB\n")
    async with harness.running() as watcher:
        await asyncio.sleep(1)
        broken = watcher.last
        host.memory(available_mib=100)
        await asyncio.sleep(10)
    assert "memory.available" not in broken.signals
    assert "pid.available" in broken.signals
    assert watcher.reasons == ["SourceFailed"]
    assert watcher.last.signals["memory.available"].views["mem_available"] == 100 * MIB


async def test_gap_is_followed_by_another_sample_within_250_ms(
    harness: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Simulates a one-hour suspend: boot time advances, but the event loop's clock does not."""
    async with harness.running() as watcher:
        await asyncio.sleep(5)
        now, slept = harness.context.clock.now, 3600

        def later() -> Any:
            reading = now()
            seconds = reading.boot_seconds + slept
            return msgspec.structs.replace(reading, boot_seconds=seconds)

        monkeypatch.setattr(harness.context.clock, "now", later)
        await asyncio.sleep(6)
    assert watcher.times == [0, 10, 10.25]


async def test_memory_signal_can_be_scoped_to_a_cgroup(harness: Any, host: Any) -> None:
    host.group("pods", usage_mib=300)
    host.write("cgroup/pods/memory.max", f"{1024 * MIB}\n")
    memory = msgspec.structs.replace(harness.sources.memory, cgroup="/pods")
    harness.sources = msgspec.structs.replace(harness.sources, memory=memory)
    async with harness.running() as watcher:
        await asyncio.sleep(1)
    reading = watcher.last.signals["memory.available"]
    assert (reading.available, reading.capacity) == (724 * MIB, 1024 * MIB)
    assert not [name for name in watcher.last.signals if name.startswith("psi.")]


async def test_ten_percent_memory_drop_triggers_an_early_sample(harness: Any, host: Any) -> None:
    async with harness.running() as watcher:
        await asyncio.sleep(3)
        host.memory(available_mib=2800)
        await asyncio.sleep(3)
        assert watcher.times == [0]
        host.memory(available_mib=2600)
        await asyncio.sleep(1.1)
    assert len(watcher.times) == 2
    assert watcher.last.signals["memory.available"].views["mem_available"] == 2600 * MIB


async def test_collector_unsubscribes_at_shutdown(harness: Any) -> None:
    async with harness.running() as watcher:
        await asyncio.sleep(1)
    assert [listener for listener, _ in harness.router._listeners] == [watcher]


async def test_memory_poll_failure_is_reported_by_the_next_sample(harness: Any, host: Any) -> None:
    async with harness.running() as watcher:
        await asyncio.sleep(3)
        host.write("proc/meminfo", "MemTotal: 4096 kB\n")
        await asyncio.sleep(4)
        assert watcher.reasons == []
        await asyncio.sleep(4)
    assert watcher.reasons == ["SourceFailed"]
    assert watcher.times == [0, 10]


async def test_exit_is_never_published_with_an_older_memory_reading(
    harness: Any, host: Any, runtime: Any, workload: Callable[..., Workload]
) -> None:
    """On a busy host, a read can take longer than a sample normally waits."""
    runtime.workloads = (workload("web", host.group("web", usage_mib=100)),)
    host.memory(available_mib=50)
    async with harness.running() as watcher:
        await asyncio.sleep(5)
        gauge = harness.collector.sampler.host.memory
        read = gauge._read

        async def read_slowly():
            await asyncio.sleep(0.5)
            return await read()

        gauge._read = read_slowly
        runtime.workloads = ()
        host.memory(available_mib=3000)
        await asyncio.sleep(10)
    after_exit = [
        item.signals["memory.available"] for _, item in watcher.observations if not item.pods
    ]
    assert {reading.views["mem_available"] for reading in after_exit} == {3000 * MIB}


async def test_memory_is_reread_when_a_workload_exits_during_a_sample(
    harness: Any, host: Any, runtime: Any, workload: Callable[..., Workload]
) -> None:
    """The stale reading would still show pressure and cause a second, needless eviction."""
    runtime.workloads = (workload("web", host.group("web", usage_mib=100)),)
    runtime.takes_seconds = 0.05
    host.memory(available_mib=50)
    async with harness.running() as watcher:
        await asyncio.sleep(10.07)
        assert runtime.lists == len(watcher.observations) + 1
        runtime.workloads = ()
        host.memory(available_mib=3000)
        await asyncio.sleep(1)
    assert watcher.last.pods == ()
    assert watcher.last.signals["memory.available"].views["mem_available"] == 3000 * MIB


async def test_memory_is_reread_when_a_listed_workload_releases_its_memory(
    harness: Any, host: Any, runtime: Any, workload: Callable[..., Workload]
) -> None:
    runtime.workloads = (workload("web", host.group("web", usage_mib=100)),)
    runtime.takes_seconds = 0.05
    host.memory(available_mib=50)
    async with harness.running() as watcher:
        await asyncio.sleep(10.02)
        host.group("web", usage_mib=0)
        host.memory(available_mib=3000)
        await asyncio.sleep(1)
    assert watcher.last.signals["memory.available"].views["mem_available"] == 3000 * MIB
