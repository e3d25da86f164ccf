"""How the collector reports workloads, including with slow or failing runtimes."""

import asyncio
from collections.abc import Callable
from typing import Any
from unittest.mock import patch
from uuid import NAMESPACE_URL, uuid5

import msgspec
import pytest

from evictd.core.errors import PeerError
from evictd.runtimes import Change, ChangeKind, Workload, WorkloadPaths
from evictd_schemas import Observation, Pod

pytestmark = pytest.mark.looptime
NODE = "edge"
MIB = 1 << 20


async def test_slow_engine_delays_the_first_sample_only_briefly(
    harness: Any, host: Any, runtime: Any, workload: Callable[..., Workload]
) -> None:
    """The first observation is marked incomplete, and the late listing triggers a second one."""
    runtime.workloads = (workload("web", host.group("web", usage_mib=100)),)
    runtime.takes_seconds = 4
    async with harness.running() as watcher:
        await asyncio.sleep(5)
    assert watcher.times == [2.1, 4]
    early, late = (observation for _, observation in watcher.observations)
    assert early.signals["memory.available"].time is None
    assert (early.pods, early.pods_complete) == ((), False)
    assert [pod.name for pod in late.pods or ()] == ["web"]
    assert late.pods_complete
    assert runtime.lists == 1


async def test_known_workloads_are_measured_afresh_while_the_engine_is_slow(
    harness: Any, host: Any, runtime: Any, workload: Callable[..., Workload]
) -> None:
    runtime.workloads = (workload("web", host.group("web", usage_mib=100)),)
    async with harness.running() as watcher:
        await asyncio.sleep(1)
        runtime.takes_seconds = 3
        host.group("web", usage_mib=900)
        await asyncio.sleep(9.5)
    assert not watcher.last.pods_complete
    (pod,) = watcher.last.pods or ()
    assert pod.stats is not None
    assert pod.stats.memory is not None
    assert pod.stats.memory.working_set_bytes == 900 * MIB


async def test_engine_failure_is_reported_once_and_keeps_known_workloads(
    harness: Any, host: Any, runtime: Any, workload: Callable[..., Workload]
) -> None:
    runtime.workloads = (workload("web", host.group("web", usage_mib=100)),)
    async with harness.running() as watcher:
        await asyncio.sleep(1)
        runtime.error = PeerError("no engine")
        await asyncio.sleep(30)
        failing = watcher.last
        runtime.error = None
        await asyncio.sleep(10)
    assert [pod.name for pod in failing.pods or ()] == ["web"]
    assert not failing.pods_complete
    assert watcher.reasons == ["SourceFailed"]
    assert watcher.events[0].data["message"] == "stub cannot be read: no engine"
    assert watcher.last.pods_complete


async def test_an_engine_that_never_answers_fails_after_its_deadline(
    harness: Any, runtime: Any
) -> None:
    runtime.takes_seconds = 10**6
    async with harness.running() as watcher:
        await asyncio.sleep(25)
    assert watcher.reasons == ["SourceFailed"]
    assert watcher.events[0].data["cause"] == "no answer within 5 s"
    assert len(watcher.times) >= 3


async def test_unresponsive_engine_appears_in_the_status_until_it_recovers(
    harness: Any, runtime: Any
) -> None:
    """The worker status shows the problem before the source counts as failed."""
    runtime.takes_seconds = 10**6
    async with harness.running():
        await asyncio.sleep(1)
        assert harness.collector.problems() == []
        await asyncio.sleep(2)
        assert harness.collector.problems() == ["stub is not responding"]
        assert 2.5 < harness.collector.statistics()["stub waiting"] < 3.5
        await asyncio.sleep(5)
        assert harness.collector.problems() == ["stub: no answer within 5 s"]
        runtime.takes_seconds = 0.5
        await asyncio.sleep(20)
        assert harness.collector.problems() == []
        assert harness.collector.statistics()["stub waiting"] == 0
        assert harness.collector.statistics()["stub seconds"] == pytest.approx(0.5, abs=0.01)


async def test_incomplete_listing_is_published_as_incomplete(harness: Any, runtime: Any) -> None:
    runtime.complete = False
    runtime.problems = ("shop/web: unknown label evictd.protct",)
    async with harness.running() as watcher:
        await asyncio.sleep(25)
        assert watcher.reasons == [], "an engine that is briefly slow raises no alarm"
        await asyncio.sleep(30)
    assert not watcher.last.pods_complete
    assert watcher.reasons == ["ProtectionDegraded"]


async def test_oom_kill_is_reported_with_its_victim(
    harness: Any, host: Any, runtime: Any, workload: Callable[..., Workload]
) -> None:
    runtime.workloads = (workload("web", host.group("web", usage_mib=100)),)
    async with harness.running() as watcher:
        await asyncio.sleep(1)
        host.kills(1)
        host.group("web", usage_mib=10, kills=1)
        await asyncio.sleep(20)
    assert watcher.reasons == ["SystemOOM"]
    assert watcher.events[0].subject == "shop/web"
    assert watcher.events[0].data["victims"][0]["uid"] == str(uuid5(NAMESPACE_URL, "web"))


async def test_a_workload_that_has_vanished_is_not_listed(
    harness: Any, host: Any, runtime: Any, workload: Callable[..., Workload]
) -> None:
    gone = workload("gone", host.cgroups / "gone", main_process_id=99)
    runtime.workloads = (gone, workload("web", host.group("web", usage_mib=1)))
    async with harness.running() as watcher:
        await asyncio.sleep(1)
    assert [pod.name for pod in watcher.last.pods or ()] == ["web"]
    assert watcher.last.pods_complete


async def test_invalid_workload_is_omitted_without_affecting_others(
    harness: Any, runtime: Any, workload: Callable[..., Workload]
) -> None:
    """An invalid label would otherwise get the whole observation rejected."""
    odd, fine = workload("odd"), workload("fine")
    labels = {"note": "a\0b"}
    odd = msgspec.structs.replace(odd, pod=msgspec.structs.replace(odd.pod, labels=labels))
    runtime.workloads = (odd, fine)
    async with harness.running() as watcher:
        await asyncio.sleep(25)
    assert [pod.name for pod in watcher.last.pods or ()] == ["fine"]
    assert not watcher.last.pods_complete
    assert watcher.reasons == ["ProtectionDegraded"]
    assert (
        "shop/odd cannot be evicted; the other workloads are still watched. Its description is "
        "invalid: pods[0].labels[note]" in watcher.events[0].data["message"]
    )


async def test_too_many_workloads_are_cut_and_counted(
    harness: Any, runtime: Any, workload: Callable[..., Workload]
) -> None:
    wide = {"note": "x" * 2000}
    runtime.workloads = tuple(
        msgspec.structs.replace(item, pod=msgspec.structs.replace(item.pod, annotations=wide))
        for item in (workload(f"pod-{number}") for number in range(700))
    )
    async with harness.running() as watcher:
        await asyncio.sleep(1)
    assert not watcher.last.pods_complete
    assert harness.collector.statistics()["pods cut"] == 700 - len(watcher.last.pods or ()) > 0
    assert watcher.reasons == ["ProtectionDegraded"]


async def test_burst_of_runtime_events_triggers_one_sample_within_a_second(
    harness: Any, runtime: Any
) -> None:
    runtime.hints_after_seconds = [3.0, 0.1, 0.1, 0.1]
    async with harness.running() as watcher:
        await asyncio.sleep(9)
    assert watcher.times == [0, 4]


@pytest.mark.parametrize(
    ("name", "kind", "times"),
    [
        ("stoic_curie", ChangeKind.ENDED, [0, 10]),
        ("stoic_curie", ChangeKind.OUT_OF_MEMORY, [0, 4]),
        ("shop-web-1", ChangeKind.ENDED, [0, 4]),
    ],
)
async def test_only_the_exit_of_an_unnamed_job_waits_for_the_next_sample(
    harness, runtime, name, kind, times
):
    fields = {"runtime_id": "c1", "runtime_name": name, "lacks_restart_policy": True}
    runtime.workloads = (Workload(pod=Pod(namespace="_", name="job", uid="1", **fields)),)
    runtime.hint, runtime.hints_after_seconds = Change(kind=kind, runtime_id="c1"), [3.0]
    async with harness.running() as watcher:
        await asyncio.sleep(11)
    assert watcher.times == times


async def test_runtime_event_stream_is_reopened_after_an_error(harness: Any, runtime: Any) -> None:
    """Periodic sampling continues in the meantime."""
    runtime.hints_after_seconds = [3.0]
    runtime.hints_error = PeerError("stream closed")
    async with harness.running() as watcher:
        await asyncio.sleep(20)
    assert watcher.times == [0, 4, 14, 17]
    assert watcher.reasons == []


async def test_disk_usage_is_scanned_every_minute_and_timestamped(
    harness: Any, host: Any, runtime: Any, workload: Callable[..., Workload]
) -> None:
    """The scan runs in the background, so its result appears in the next sample."""
    log = host.write("logs/web.log", "x" * 5000)
    web = workload("web", host.group("web", usage_mib=1), log_file=str(log))
    runtime.workloads = (web,)
    async with harness.running() as watcher:
        await asyncio.sleep(5)
        host.write("logs/web.log", "x" * 50_000)
        await asyncio.sleep(66)
    counts = [_log_bytes(observation) for _, observation in watcher.observations]
    assert counts[0] == 0
    assert len(set(counts[1:])) == 2
    assert counts[-1] - counts[-2] > 40_000
    pod = (watcher.last.pods or ())[0]
    assert pod.stats is not None
    assert pod.stats.ephemeral_storage is not None
    assert pod.stats.ephemeral_storage.time is not None
    assert pod.stats.memory is not None


@pytest.mark.parametrize(("name", "is_scanned"), [("stoic_curie", False), ("backup", True)])
@patch(
    "evictd.workers.collector.disk_usage.has_changed", lambda *_: False
)  # Other tests use this disk.
async def test_exit_of_an_unnamed_job_causes_no_disk_scan(harness, host, runtime, name, is_scanned):
    log = host.write("logs/web.log", "x")
    paths = WorkloadPaths(memory_cgroup=str(host.group("web", usage_mib=1)), log_file=str(log))
    web = Workload(
        pod=Pod(namespace="_", name="web", uid=str(uuid5(NAMESPACE_URL, "web"))), paths=paths
    )
    job = Pod(namespace="_", name="job", uid="1", runtime_name=name, lacks_restart_policy=True)
    runtime.workloads = (web, Workload(pod=job))
    async with harness.running() as watcher:
        await asyncio.sleep(5)
        host.write("logs/web.log", "x" * 50_000)
        runtime.workloads = (web,)
        await asyncio.sleep(20)
    assert (_log_bytes(watcher.last) > 40_000) is is_scanned


def _log_bytes(observation: Observation) -> int:
    pod = (observation.pods or ())[0]
    assert pod.stats is not None
    logs = pod.stats.containers[0].logs
    return 0 if logs is None else logs.used_bytes or 0
