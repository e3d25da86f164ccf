"""Tests of boundary values, and of interactions between evictions, restores and holds."""

from typing import Any

import pytest
from msgspec import structs
from tests.unit.workers.evictor.harnesses.disk_samples import (
    DISK,
    host,
    limited,
    observe_disk,
    writer,
)
from tests.unit.workers.evictor.harnesses.evictor import (
    START,
    EvictorHarness,
    amount,
    pod_of,
    rules_of,
    threshold,
    uid_of,
)
from tests.unit.workers.evictor.harnesses.restore import restore_harness, restored_names

from evictd.core.effects import Emit
from evictd.core.time import Now
from evictd.core.workloads import pods
from evictd.rules.eviction_manager.inputs import EvictionUpdate
from evictd.rules.eviction_manager.requests.grace import pressure_grace_seconds
from evictd.rules.host.state.records import (
    EVICTION_WINDOW_SECONDS,
    EvictionTime,
    ReplicaRecord,
    WorkloadEvictions,
)
from evictd.rules.host.state.restores import PAST_NAMES_MAX, RestoreState
from evictd.workers.evictor.inputs import CommandUpdate
from evictd_schemas import (
    Condition,
    Container,
    ContainerStatistics,
    Eviction,
    EvictionSpec,
    EvictionStatus,
    FileSystemStatistics,
    MemoryStatistics,
    OperatorCommand,
    PodReference,
    PodStatistics,
    PodTarget,
    Target,
)

HARD = "memory.available<1Gi"
WEB = PodReference(namespace="shop", name="web", uid=uid_of("web"))


def at(seconds: float) -> Now:
    return Now(boot_seconds=seconds, utc=START)


# Usage and grace periods


def test_reclaimable_memory_sums_anonymous_shared_and_swap() -> None:
    memory = MemoryStatistics(working_set_bytes=900, rss_bytes=100, shmem_bytes=20, swap_bytes=3)
    assert pods.reclaimable_bytes(PodStatistics(memory=memory)) == 123
    alone = MemoryStatistics(working_set_bytes=900, rss_bytes=100)
    assert pods.reclaimable_bytes(PodStatistics(memory=alone)) == 100
    unknown = MemoryStatistics(working_set_bytes=900)
    assert pods.reclaimable_bytes(PodStatistics(memory=unknown)) == 900


@pytest.mark.parametrize(("cap", "grace"), [(-1, 30), (0, 0), (7, 7), (60, 30)])
def test_negative_soft_cap_keeps_pod_grace_period(cap: int, grace: int) -> None:
    rules = rules_of(HARD, maximum_pod_grace_seconds=cap)
    pod = pod_of("web", termination_grace_period_seconds=30)
    assert pressure_grace_seconds(rules, pod, hard=False) == grace


@pytest.mark.parametrize(("memory", "hastened"), [("512Mi", False), ("511Mi", True)])
def test_grace_is_cut_only_below_half_the_threshold(memory: str, *, hastened: bool) -> None:
    harness = EvictorHarness(rules_of(HARD))
    harness.pod("web", uses="1Gi", termination_grace_period_seconds=30)
    harness.observe("900Mi")
    graces = [item.spec.grace_period_seconds for item in harness.observe(memory).requests]
    assert graces == ([0] if hastened else [])


# Eviction history


def evicted_at(*times: float) -> ReplicaRecord:
    ends = tuple(EvictionTime(boot_seconds=time, time=START) for time in times)
    return ReplicaRecord(evictions=WorkloadEvictions(pod=WEB, ends=ends))


def test_eviction_expires_exactly_at_end_of_window() -> None:
    kept = evicted_at(0, 1).list_evictions(at(EVICTION_WINDOW_SECONDS))
    assert [end.boot_seconds for end in kept] == [1]


def test_records_of_the_most_recently_evicted_names_are_kept() -> None:
    restores, names = RestoreState(), [f"shop/job-{number}" for number in range(PAST_NAMES_MAX)]
    for seconds, name in enumerate((*names, names[0], "shop/web")):
        restores = restores.with_record(name, evicted_at(seconds))
    assert list(restores.records) == [names[0], *names[2:], "shop/web"]


def test_stop_counts_are_limited_only_for_workloads_that_are_no_longer_stopped() -> None:
    harness = restore_harness()
    harness.pod("web")
    harness.observe_healthy()
    harness.record_stop("web")
    restores = harness.state.restores
    workload, record = restores.stopped["shop/web"], restores.records["shop/web"]
    names = [f"shop/job-{number}" for number in range(2 * PAST_NAMES_MAX)]
    for name in names:
        restores = restores.with_stopped(name, workload).with_record(name, record).without(name)
    assert list(restores.records) == ["shop/web", *names[-PAST_NAMES_MAX - 1 :]]


def test_restore_loop_event_reports_duration() -> None:
    harness = restore_harness()
    events: list[Any] = []
    for instance in range(1, 4):
        harness.pod("web", uid=uid_of(f"web {instance}"))
        harness.observe_healthy()
        result = harness.record_stop("web", instance=instance)
        events += [item.event.data for item in result.effects if isinstance(item, Emit)]
        while instance < 3 and not restored_names(result):
            result = harness.observe_healthy()
        if instance < 3:
            harness.status(result.orders[0], "Finished")
    (loop,) = (event for event in events if event["reason"] == "EvictionLoop")
    assert 0 < loop["seconds"] <= harness.seconds


def test_failed_pod_stays_skipped_after_restart() -> None:
    harness = EvictorHarness(rules_of(HARD))
    harness.pods = [pod_of("a", uses="2Gi"), pod_of("b", uses="1Gi")]
    harness.observe("900Mi")
    harness.answer("a", "Failed", "NoFurtherResponder")
    assert harness.observe("900Mi").verdicts() == {"a": "Failed", "b": "Victim"}
    harness.restart()
    result = harness.observe("8Gi")
    assert harness.state.evictions.failures["shop/a"].until_boot_seconds > harness.seconds
    assert result.victims == []


# Running evictions and restores


@pytest.mark.parametrize(
    ("kind", "status", "running"),
    [
        ("TargetEvicted", "True", False),
        ("Failed", "True", False),
        ("Failed", "False", True),
        ("Progressing", "True", True),
    ],
)
def test_eviction_runs_until_terminal_condition_is_true(
    kind: str, status: str, *, running: bool
) -> None:
    harness = EvictorHarness(rules_of(HARD))
    eviction = Eviction(
        spec=EvictionSpec(target=Target(pod=PodTarget(name="web", uid=uid_of("web")))),
        status=EvictionStatus(node="edge", conditions=(Condition(type=kind, status=status),)),
    )
    harness.deliver(EvictionUpdate(namespace="shop", name="web", eviction=eviction))
    assert (uid_of("web") in harness.state.evictions.target_uids.values()) is running


def test_withdrawn_request_does_not_block_restore() -> None:
    harness = restore_harness()
    harness.record_stop("db", used="1Gi")
    harness.pod("web", uses="2Gi")
    harness.observe("512Mi")
    result = harness.observe_healthy(samples=1)
    while not result.withdrawn:
        result = harness.observe_healthy()
    orders = restored_names(result)
    while not orders:
        assert harness.seconds < 1000
        orders = restored_names(harness.observe_healthy())
    assert orders == ["db"]
    assert harness.retained, "the withdrawn request is still retained"


def test_externally_started_workload_does_not_block_other_restores() -> None:
    harness = restore_harness()
    harness.record_stop("db")
    harness.seconds += 10
    harness.record_stop("web")
    harness.pod("web", uid=uid_of("web 2"))
    harness.seconds += 300
    back = [name for _ in range(5) for name in restored_names(harness.observe_healthy())]
    assert back[0] == "db"


def test_headroom_must_exceed_ten_percent_margin() -> None:
    """1 GiB of usage above a 1000 MiB threshold needs more than 2124 MiB."""
    harness = restore_harness("memory.available<1000Mi")
    harness.record_stop("web", used="1Gi")
    assert not harness.observe_healthy("2124Mi").orders
    assert restored_names(harness.observe_healthy("2125Mi")) == ["web"]


def test_one_met_threshold_blocks_restore() -> None:
    harness = restore_harness("memory.available<2Gi/600", "memory.available<1Gi")
    harness.record_stop("web", used="1Mi")
    assert not harness.observe("1536Mi").orders


def test_self_dependency_does_not_block_restore() -> None:
    harness = restore_harness()
    harness.record_stop("web", depends_on=("shop/web",))
    assert restored_names(harness.observe_healthy()) == ["web"]


# Storage limits


def test_memory_victim_also_gets_storage_limit_request() -> None:
    harness = EvictorHarness(rules_of(HARD, local_storage_capacity_isolation=True))
    harness.pod("web", uses="1Gi")
    assert harness.observe("900Mi").victims == ["web"]
    harness.pods = [limited("web", "2Gi", "1Gi")]
    requests = harness.observe("900Mi").requests
    assert [item.spec.requester for item in requests] == ["evictd.io/local-storage"]


# Disk pressure, restore order and holds


def test_disk_pressure_without_candidates_reports_none_eligible() -> None:
    harness = host()
    harness.pods = [structs.replace(pod, protected=True) for pod in harness.pods]
    harness.observe(signals={"nodefs.available": "4Gi"}, after=30)
    result = harness.observe(signals={"nodefs.available": "1Gi"}, after=30)
    assert result.decision is not None
    assert result.decision.reason.endswith("no workload is eligible for eviction")


def test_failed_disk_eviction_does_not_count_for_breach() -> None:
    harness = host()
    observe_disk(harness, "4Gi", "1Mi")
    assert observe_disk(harness, "1Gi", "3Gi").victims == ["small"]
    harness.answer("small", "Failed", "NoFurtherResponder")
    assert harness.state.disk.stopped_writers == {}


def test_consumers_are_listed_largest_first() -> None:
    harness = EvictorHarness(rules_of(DISK, reclaim_steps=()))
    harness.pods = [writer("small", "1Gi"), writer("large", "9Gi"), writer("middle", "5Gi")]
    harness.observe(signals={"nodefs.available": "4Gi"}, after=30)
    result = harness.observe(signals={"nodefs.available": "1Gi"}, after=30)
    (reported,) = (
        item.event.data
        for item in result.effects
        if isinstance(item, Emit) and item.event.data["reason"] == "NothingLeftToEvict"
    )
    named = [entry["pod"] for entry in reported["consumers"]]
    assert named == ["shop/large", "shop/middle", "shop/small"]


def test_reclaim_target_uses_met_thresholds_of_signal() -> None:
    harness = EvictorHarness(rules_of(reclaim_steps=("danglingImages",)))
    thresholds = (
        threshold("nodefs.available<4Gi"),
        threshold("nodefs.available<3Gi"),
        threshold("nodefs.available<1Gi"),
        threshold("imagefs.available<9Gi"),
    )
    harness.rules = structs.replace(harness.rules, thresholds=thresholds)
    free = {"nodefs.available": "2Gi", "imagefs.available": "10Gi"}
    harness.observe(signals={"nodefs.available": "8Gi", "imagefs.available": "10Gi"})
    (order,) = harness.observe(signals=free).orders
    assert order.until_available == amount("4Gi")


def test_workload_in_backoff_does_not_block_other_restores() -> None:
    harness = restore_harness()
    harness.pod("web", uid=uid_of("web 1"))
    harness.observe_healthy()
    harness.record_stop("web", instance=1)
    harness.status(harness.observe_healthy().orders[0], "Finished")
    harness.pod("web", uid=uid_of("web 2"))
    harness.observe_healthy(after=30)
    harness.record_stop("db")
    harness.seconds += 1
    harness.record_stop("web", instance=2)
    assert restored_names(harness.observe_healthy()) == ["db"], (
        "web was stopped last, but is backing off"
    )


def test_dependent_of_cycle_waits_for_cycle_members() -> None:
    harness = restore_harness()
    for name, needed in (("b", "c"), ("c", "b"), ("a", "b")):
        harness.seconds += 1
        harness.record_stop(name, depends_on=(f"shop/{needed}",))
    assert restored_names(harness.observe_healthy()) in (["b"], ["c"])


def test_restore_requires_allocatable_memory_headroom() -> None:
    harness = restore_harness("memory.available<1Gi", "allocatableMemory.available<1Gi")
    harness.record_stop("web", used="1Gi")
    tight = {"allocatableMemory.available": "2Gi"}
    assert not harness.observe("8Gi", signals=tight).orders
    roomy = {"allocatableMemory.available": "3Gi"}
    assert restored_names(harness.observe("8Gi", signals=roomy)) == ["web"]


def test_clearing_one_hold_keeps_others() -> None:
    harness = EvictorHarness(rules_of(HARD))
    harness.pods = [pod_of("a", uses="3Gi"), pod_of("b", uses="2Gi"), pod_of("c", uses="1Gi")]
    for name in ("a", "b"):
        command = OperatorCommand(verb="Hold", target=f"shop/{name}", include_hard=True)
        harness.deliver(CommandUpdate(topic=f"wishes/{name}", command=command))
    harness.deliver(CommandUpdate(topic="wishes/a", command=None))
    assert harness.observe("900Mi").verdicts() == {"a": "Victim", "b": "Held", "c": "Candidate"}


@pytest.mark.parametrize(("used", "victims"), [("1Gi", []), ("1025Mi", ["web"])])
def test_container_may_use_exactly_its_storage_limit(used: str, victims: list[str]) -> None:
    harness = EvictorHarness(rules_of(HARD, local_storage_capacity_isolation=True))
    entry = ContainerStatistics(
        name="c",
        rootfs=FileSystemStatistics(used_bytes=amount(used)),
        logs=FileSystemStatistics(used_bytes=0),
    )
    limits = {"ephemeral-storage": amount("1Gi")}
    harness.pod(
        "web",
        stats=PodStatistics(containers=(entry,)),
        containers=(Container(name="c", limits=limits), Container(name="d")),
    )
    assert harness.observe("8Gi").victims == victims
