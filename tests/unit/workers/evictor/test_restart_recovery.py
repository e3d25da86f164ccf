"""Tests that eviction counts and skipped workloads are recovered from the retained Decision."""

from datetime import timedelta

import pytest
from hypothesis import example, given
from hypothesis import strategies as st
from tests.unit.workers.evictor.harnesses.evictor import (
    START,
    EvictorHarness,
    StepResult,
    round_trip,
    rules_of,
    uid_of,
)
from tests.unit.workers.evictor.harnesses.restore import HARD, RestoreHarness, restore_harness

from evictd.core.time import Now
from evictd.rules.eviction_manager.state.failures import (
    SKIP_SECONDS,
    export_failures,
    record_failure,
    recover_failures,
)
from evictd.rules.host.state import EvictorState
from evictd.rules.host.state.records import (
    EVICTION_WINDOW_SECONDS,
    PUBLISHED_EVICTIONS_MAX,
    EvictionTime,
    ReplicaRecord,
    WorkloadEvictions,
    export_records,
    import_records,
)
from evictd.workers.evictor.inputs import RecoveredState
from evictd_schemas import Decision, PodReference

WEB = PodReference(namespace="shop", name="web", uid=uid_of("web"))


def restart_externally(
    harness: EvictorHarness, instance: int, *, after: float = 5, **fields: object
) -> None:
    """Start a new instance of `web`, as a supervisor would."""
    harness.pod("web", uses="2Gi", uid=uid_of(f"web {instance}"), **fields)
    harness.observe("8Gi", after=after)


def evict_web(harness: EvictorHarness) -> StepResult:
    """Cause memory pressure and complete the eviction of `web`."""
    assert harness.observe("900Mi").victims == ["web"]
    harness.gone("web")
    return harness.answer("web")


def single_pod(**fields: object) -> EvictorHarness:
    """Create a node whose only pod is `web`."""
    harness = EvictorHarness(rules_of(HARD))
    harness.pod("web", uses="2Gi", uid=uid_of("web 0"), **fields)
    return harness


@pytest.mark.parametrize("restarts", [(), (1,), (2,), (1, 2)])
def test_loop_is_detected_across_restarts(restarts: tuple[int, ...]) -> None:
    harness, reported = single_pod(), []
    for instance in range(1, 4):
        reported += evict_web(harness).events
        restart_externally(harness, instance)
        if instance in restarts:
            harness.restart()
        harness.observe("8Gi", after=SKIP_SECONDS + 1)
    assert reported == ["EvictionLoop"]


def test_last_resort_delay_keeps_doubling_after_restart() -> None:
    harness = single_pod()
    for instance in (1, 2):
        evict_web(harness)
        restart_externally(harness, instance)
        if instance == 1:
            harness.restart()
            harness.observe("8Gi", after=SKIP_SECONDS + 1)
    harness.restart()
    assert harness.observe("900Mi", after=110).victims == []
    assert harness.observe("900Mi", after=11).victims == ["web"]


def test_skip_period_survives_restart_without_pressure() -> None:
    harness = single_pod()
    harness.pod("other", uses="1Gi")
    evict_web(harness)
    restart_externally(harness, 1)
    harness.observe("8Gi", after=300)
    harness.restart()
    harness.gone("web")
    restart_externally(harness, 2)
    result = harness.observe("900Mi", after=5)
    assert result.verdicts() == {"web": "Failed", "other": "Victim"}
    assert result.decision is not None
    assert result.decision.ranking[0].why.startswith(
        "it was restarted externally within 5 s of its eviction, skipped for 290 s"
    )
    harness.restart()
    assert harness.observe("900Mi", after=291).verdicts()["web"] == "Victim"


def test_soft_webhook_failure_allows_hard_eviction_after_restart() -> None:
    harness = EvictorHarness(rules_of(HARD, "memory.available<2Gi/10"))
    harness.pod("web", uses="3Gi", action="webhook")
    harness.pod("other", uses="2Gi")
    harness.observe("1536Mi")
    assert harness.observe("1536Mi").victims == ["web"]
    harness.answer("web", kind="Failed", reason="NoFurtherResponder")
    harness.observe("8Gi", after=1)
    harness.restart()
    assert harness.observe("1536Mi", after=5).verdicts()["web"] == "Failed"
    assert harness.observe("900Mi", after=1).verdicts() == {"web": "Victim", "other": "Candidate"}


def test_restart_action_becomes_stop_on_third_eviction_across_restarts() -> None:
    harness = single_pod(action="restart")
    for instance in (1, 2):
        evict_web(harness)
        restart_externally(harness, instance, action="restart")
        harness.restart()
    (request,) = harness.observe("900Mi").requests
    assert request.spec.reason is not None
    assert request.spec.reason.annotations["action"] == "stop"


def test_status_redelivered_after_restart_counts_once() -> None:
    harness = single_pod()
    harness.observe("900Mi")
    harness.crash_before_clearing("web")
    assert len(harness.state.restores.records["shop/web"].evictions.ends) == 1


def test_eviction_time_comes_from_request_status() -> None:
    """Using the controller's timestamp keeps replays deterministic."""
    harness = single_pod()
    harness.observe("900Mi")
    ended = harness.now.utc + timedelta(seconds=2)
    harness.gone("web")
    harness.observe("8Gi", after=60)
    harness.answer("web", final_time=ended)
    result = harness.observe("8Gi", after=1)
    assert result.decision is not None
    (reported,) = result.decision.evictions
    assert reported.times == (ended,)


def test_external_start_of_stopped_workload_is_failure_despite_restart_action() -> None:
    harness = RestoreHarness(rules_of(HARD))
    harness.pod("web", uses="2Gi", action="restart")
    harness.pod("other", uses="1Gi")
    evict_web(harness)
    harness.record_stop("web", uid=uid_of("web"))
    harness.observe("8Gi", after=1)
    harness.restart_with_records()
    harness.pod("web", uses="2Gi", uid=uid_of("web 2"), action="restart")
    assert harness.observe("900Mi").verdicts() == {"web": "Failed", "other": "Victim"}


def test_third_stop_during_evictor_downtime_emits_loop_event() -> None:
    harness = restore_harness()
    for instance in (1, 2):
        harness.record_stop("web", instance=instance)
        harness.pod("web", uid=uid_of(f"web {instance + 1}"))
        harness.observe_healthy(after=1000)
    decision = harness.state.decision
    harness.state = EvictorState()
    assert harness.record_stop("web", instance=3).events == []
    assert harness.deliver(RecoveredState(decision=decision)).events == ["EvictionLoop"]
    assert harness.record_stop("web", instance=3).events == []


BOOTED = Now(boot_seconds=7.0, utc=START)
"""The clock of a host that has just booted."""


def history_of(*ages: float, pod: PodReference = WEB, now: Now = BOOTED) -> ReplicaRecord:
    """Build a history of evictions that happened the given numbers of seconds ago."""
    ends = tuple(
        EvictionTime(boot_seconds=now.boot_seconds - age, time=now.utc - timedelta(seconds=age))
        for age in ages
    )
    return ReplicaRecord(evictions=WorkloadEvictions(pod=pod, ends=ends))


def recover(record: ReplicaRecord, before: Now, after: Now) -> ReplicaRecord:
    """Pass the record of `web` through a Decision."""
    empty = Decision(node="edge", time=START, sequence=1, mode="act", action="None", reason="")
    decision = round_trip(export_records(empty, {"shop/web": record}, 1, before))
    return dict(import_records(decision, after)).get("shop/web", ReplicaRecord())


def ages(history: ReplicaRecord, now: Now = BOOTED) -> list[float]:
    """Return the age in seconds of each recent eviction of `web`."""
    return [now.boot_seconds - end.boot_seconds for end in history.list_evictions(now)]


@given(st.lists(st.integers(1, 7200), unique=True, max_size=2 * PUBLISHED_EVICTIONS_MAX))
@example(list(range(1, 2 * PUBLISHED_EVICTIONS_MAX)))
def test_newest_20_evictions_of_last_hour_survive_reboot(reported: list[int]) -> None:
    before = Now(boot_seconds=90_000.0, utc=START)
    history = history_of(*sorted(reported, reverse=True), now=before)
    found = recover(history, before, BOOTED)
    kept = [
        age for age in sorted(reported)[:PUBLISHED_EVICTIONS_MAX] if age < EVICTION_WINDOW_SECONDS
    ]
    assert ages(found) == kept[::-1]


def test_recovered_evictions_precede_new_ones() -> None:
    reported = recover(history_of(6, 5), BOOTED, BOOTED)
    again = PodReference(namespace="shop", name="web", uid=uid_of("web again"))
    assert ages(reported.merge(history_of(1), BOOTED)) == [6, 5]
    found = reported.merge(history_of(1, pod=again), BOOTED)
    assert (ages(found), found.evictions.pod) == ([6, 5, 1], again)


@given(st.floats(-90_000, 90_000))
def test_clock_jump_during_downtime_keeps_delays_bounded(jump: float) -> None:
    before = Now(boot_seconds=1_000.0, utc=START)
    after = Now(boot_seconds=1_005.0, utc=START + timedelta(seconds=jump))
    failed = record_failure(WEB, before, retry_delay_seconds=60)
    (found,) = recover_failures(map(round_trip, export_failures(failed, before)), after).values()
    assert found.until_boot_seconds <= after.boot_seconds + SKIP_SECONDS
    assert found.open_boot_seconds <= after.boot_seconds + 3_600
    remembered = recover(history_of(100, now=before), before, after)
    assert all(age >= 0 for age in ages(remembered, after))
    assert all(end.time <= after.utc for end in remembered.list_evictions(after))


def test_recovered_decision_entries_are_identical() -> None:
    harness = single_pod()
    evict_web(harness)
    restart_externally(harness, 1)
    harness.observe("8Gi", after=0.123)
    before = harness.state.decision
    harness.restart()
    harness.observe("8Gi", after=0.456)
    now = harness.state.decision
    assert before is not None
    assert now is not None
    assert before.evictions
    assert before.skipped_workloads
    assert (now.evictions, now.skipped_workloads) == (before.evictions, before.skipped_workloads)


def test_decision_that_arrives_after_the_first_pass_is_merged():
    harness = EvictorHarness(rules_of("memory.available<1Gi"))
    for name, uses in (("first", "6Gi"), ("stuck", "5Gi"), ("next", "4Gi")):
        harness.pod(name, uses=uses)
    assert harness.observe("500Mi").victims == ["first"]
    harness.gone("first")
    harness.answer("first")
    harness.observe("7Gi")
    assert harness.observe("500Mi", after=100).victims == ["stuck"]
    harness.answer("stuck", kind="Failed", reason="NoFurtherResponder")
    earlier = round_trip(harness.observe("8Gi").decision)

    harness.state = EvictorState()
    harness.observe("8Gi")
    harness.deliver(RecoveredState(decision=earlier))
    result = harness.observe("500Mi")
    assert result.victims == ["next"]
    assert result.decision.evictions == earlier.evictions != ()
    assert result.decision.skipped_workloads == earlier.skipped_workloads != ()
