"""Subscribers learn that a workload has ended, whatever keeps the list incomplete."""

import asyncio
from collections.abc import Callable
from typing import Any

import pytest
from msgspec import structs

from evictd.core.errors import HostError
from evictd.core.workloads.pods import is_active
from evictd.messages.observations import merge_observation
from evictd.runtimes import Listing, Workload
from evictd.workers.collector import observation
from evictd.workers.collector.listings import (
    ENDED_MAX,
    ENDED_RETENTION_SECONDS,
    Coverage,
    TerminationTracker,
)
from evictd_schemas import Pod

pytestmark = pytest.mark.looptime


@pytest.fixture
def failing(harness: Any, runtime: Any) -> Any:
    """A second runtime that fails every listing."""
    second = type(runtime)("systemd")
    second.error = HostError("there is no systemd")
    harness.runtimes = (*harness.runtimes, second)
    return second


def running_names(watcher: Any) -> list[str]:
    """Return the workloads that a subscriber considers running after merging all observations."""
    view = None
    for _, message in watcher.observations:
        view = merge_observation(view, message)
    assert view is not None
    return sorted(pod.name for pod in view.pods or () if is_active(pod))


async def test_exit_is_reported_while_another_runtime_fails(
    harness: Any, failing: Any, runtime: Any, workload: Callable[..., Workload]
) -> None:
    """This prevents a second eviction and allows a restore."""
    web, batch = workload("web"), workload("batch")
    runtime.workloads = (web, batch)
    async with harness.running() as watcher:
        await asyncio.sleep(21)
        assert running_names(watcher) == ["batch", "web"]
        runtime.workloads = (web,)
        await asyncio.sleep(10)
        assert not watcher.last.pods_complete
        assert running_names(watcher) == ["web"]
        runtime.workloads = (web, batch)
        await asyncio.sleep(10)
        assert running_names(watcher) == ["batch", "web"]
        runtime.workloads = (web,)
        failing.error = None
        await asyncio.sleep(10)
        assert [pod.name for pod in watcher.last.pods] == ["web"]
        assert watcher.last.pods_complete


async def test_workload_missing_from_a_partial_listing_is_still_running(
    harness: Any, runtime: Any, workload: Callable[..., Workload]
) -> None:
    runtime.workloads = (workload("web"), workload("batch"))
    async with harness.running() as watcher:
        await asyncio.sleep(11)
        runtime.complete, runtime.workloads = False, (workload("web"),)
        await asyncio.sleep(20)
    assert running_names(watcher) == ["batch", "web"]


async def test_exit_is_reported_once_its_runtime_lists_completely(
    harness: Any, failing: Any, runtime: Any, workload: Callable[..., Workload]
) -> None:
    """This holds even if another runtime is still failing."""
    assert failing.error is not None
    runtime.workloads = (workload("web"), workload("batch"))
    async with harness.running() as watcher:
        await asyncio.sleep(11)
        runtime.complete, runtime.workloads = False, (workload("web"),)
        await asyncio.sleep(10)
        runtime.complete = True
        await asyncio.sleep(10)
    assert running_names(watcher) == ["web"]


def make_pod(name: str) -> Pod:
    return Pod(namespace="shop", name=name, uid=f"uid-{name}", runtime="stub")


def test_reported_exits_are_limited_by_age_and_count() -> None:
    """Observations must not keep growing while a runtime fails for days."""
    tracker, coverage = TerminationTracker(), Coverage(unread={"stub": frozenset()})
    pods = tuple(make_pod(str(number)) for number in range(ENDED_MAX + 5))
    tracker.add_terminated(pods, coverage, complete=False, boot_seconds=0.0)
    reported = tracker.add_terminated((), coverage, complete=False, boot_seconds=1.0)
    assert [pod.name for pod in reported] == [pod.name for pod in pods[5:]]
    assert not tracker.add_terminated(
        (), coverage, complete=False, boot_seconds=ENDED_RETENTION_SECONDS + 2
    )


def test_new_instance_replaces_an_exited_one_with_the_same_name() -> None:
    tracker, coverage = TerminationTracker(), Coverage(unread={"stub": frozenset()})
    tracker.add_terminated((make_pod("web"),), coverage, complete=False, boot_seconds=0.0)
    (new,) = (Pod(namespace="shop", name="web", uid="uid-new", runtime="stub"),)
    assert tracker.add_terminated((new,), coverage, complete=False, boot_seconds=1.0) == (new,)


@pytest.mark.parametrize(
    "fields",
    [
        {"termination_grace_period_seconds": -1},
        {"labels": {"note": "\0"}},
        {"labels": {"note": "x" * 2**20}},
        {"labels": {str(number): "" for number in range(1001)}},
    ],
)
async def test_unpublishable_workload_hides_no_other(
    harness: Any, runtime: Any, workload: Callable[..., Workload], fields: dict[str, Any]
) -> None:
    odd = Workload(pod=structs.replace(workload("odd").pod, **fields))
    runtime.workloads = (odd, workload("web"), workload("victim"))
    async with harness.running() as watcher:
        await asyncio.sleep(11)
        assert running_names(watcher) == ["victim", "web"]
        runtime.workloads = runtime.workloads[:2]
        await asyncio.sleep(10)
    assert running_names(watcher) == ["web"]
    assert watcher.reasons == ["ProtectionDegraded"]


async def test_truncated_list_reports_an_ended_workload(
    harness: Any, runtime: Any, workload: Callable[..., Workload], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(observation, "PODS_MAX", 2)
    runtime.workloads = tuple(map(workload, ("victim", "a", "b", "c")))
    async with harness.running() as watcher:
        await asyncio.sleep(11)
        assert "victim" in running_names(watcher)
        runtime.workloads = runtime.workloads[1:]
        await asyncio.sleep(10)
    assert "victim" not in running_names(watcher)


async def test_only_the_unread_workload_stays_in_the_view(
    harness: Any, runtime: Any, workload: Callable[..., Workload]
) -> None:
    async def list_partially() -> Listing:
        return Listing(complete=False, unread=frozenset({("shop", "hung")}))

    runtime.name = "not yet detected"
    runtime.workloads = (workload("hung"), workload("victim"))
    async with harness.running() as watcher:
        runtime.name = "stub"
        await asyncio.sleep(11)
        runtime.list = list_partially
        await asyncio.sleep(10)
    assert running_names(watcher) == ["hung"]
