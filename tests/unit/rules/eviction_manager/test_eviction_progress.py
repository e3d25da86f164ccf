"""Tests of stale input, request withdrawal, mode changes and restarts of the evictor."""

import pytest
from msgspec import structs
from tests.unit.workers.evictor.harnesses.evictor import EvictorHarness, rules_of

from evictd.core.compiled_config import HOST
from evictd.rules.eviction_manager.inputs import (
    EvictionUpdate,
    PressureUpdate,
    RequestStatusUpdate,
    RetainedRequest,
)
from evictd.rules.host.state import EvictorState
from evictd.workers.evictor.inputs import NodeRemoved, RecoveredState
from evictd_schemas import (
    Condition,
    Eviction,
    EvictionRequest,
    EvictionSpec,
    EvictionStatus,
    PodTarget,
    Pressure,
    RequesterStatus,
    RequestStatus,
    Target,
)
from evictd_schemas.values.decision import Mode

HARD = "memory.available<1Gi"


def add_two_pods(harness: EvictorHarness) -> EvictorHarness:
    """Add the pods `batch` and `web`, which rank in that order."""
    harness.pod("web", uses="512Mi", asks="1Gi")
    harness.pod("batch", uses="900Mi", asks="256Mi")
    return harness


def pressure_update(harness: EvictorHarness, memory: str, **fields: object) -> PressureUpdate:
    """Evaluate an observation without delivering the result to the evictor."""
    found = harness.evaluate(memory, **fields)
    assert found is not None
    return found


def test_repeated_pressure_is_ignored() -> None:
    harness = add_two_pods(EvictorHarness(rules_of(HARD)))
    update = pressure_update(harness, "900Mi")
    assert harness.deliver(update).victims == ["batch"]
    before = harness.state
    assert harness.deliver(update).effects == ()
    assert harness.state == before


def test_older_pressure_is_ignored() -> None:
    harness = add_two_pods(EvictorHarness(rules_of(HARD)))
    older, newer = pressure_update(harness, "900Mi"), pressure_update(harness, "4Gi")
    harness.deliver(newer)
    assert harness.deliver(older).effects == ()


def test_coalescing_pressures_loses_no_eviction() -> None:
    harness = add_two_pods(EvictorHarness(rules_of(HARD)))
    harness.deliver(pressure_update(harness, "4Gi"))
    for _ in range(3):
        pressure_update(harness, "900Mi")
    assert harness.deliver(pressure_update(harness, "900Mi")).victims == ["batch"]


def test_same_statistics_do_not_evict_twice() -> None:
    harness = add_two_pods(EvictorHarness(rules_of(HARD, kubelet=True)))
    harness.observe("900Mi")
    time = harness.now.utc
    harness.answer("batch")
    update = pressure_update(harness, "900Mi", signals={})
    again = structs.replace(
        update.pressure,
        thresholds=tuple(
            structs.replace(threshold, observation_time=time)
            for threshold in update.pressure.thresholds
        ),
    )
    result = harness.deliver(structs.replace(update, pressure=again))
    assert (result.action, result.victims) == ("Wait", [])
    assert harness.state.last_pass.statistics_times["memory.available"] == time


def test_retained_pressure_triggers_no_pass() -> None:
    harness = add_two_pods(EvictorHarness(rules_of(HARD)))
    assert harness.observe("900Mi", is_retained=True).effects == ()
    assert harness.state == EvictorState()
    assert harness.observe("900Mi").victims == ["batch"]


def test_request_is_withdrawn_after_transition_period() -> None:
    harness = add_two_pods(
        EvictorHarness(rules_of("memory.available<1Gi/30", transition_seconds=60))
    )
    harness.observe("900Mi")
    harness.observe("900Mi", after=30)
    assert harness.observe("4Gi").withdrawn == []
    assert harness.observe("4Gi", after=59).withdrawn == []
    assert harness.observe("4Gi", after=1).withdrawn == ["batch"]
    assert harness.observe("4Gi").withdrawn == [], "once"
    assert harness.answer("batch", "Failed", "CanceledDueToNoRequesters").retracted
    assert harness.retained == {}


def test_renewed_pressure_restarts_transition_period() -> None:
    harness = add_two_pods(
        EvictorHarness(rules_of("memory.available<1Gi/30", transition_seconds=60))
    )
    harness.observe("900Mi")
    harness.observe("900Mi", after=30)
    harness.observe("4Gi")
    harness.observe("900Mi")
    harness.observe("4Gi")
    assert harness.observe("4Gi", after=59).withdrawn == []


def test_unknown_condition_prevents_withdrawal() -> None:
    harness = add_two_pods(
        EvictorHarness(rules_of("memory.available<1Gi/30", transition_seconds=60))
    )
    harness.observe("900Mi")
    harness.observe("900Mi", after=30)

    def unknown(pressure: Pressure) -> Pressure:
        conditions = tuple(
            structs.replace(condition, status="Unknown") for condition in pressure.conditions
        )
        thresholds = tuple(
            structs.replace(threshold, met=False, due=False) for threshold in pressure.thresholds
        )
        return structs.replace(pressure, conditions=conditions, thresholds=thresholds)

    for _ in range(3):
        update = pressure_update(harness, "4Gi", after=100.0)
        result = harness.deliver(structs.replace(update, pressure=unknown(update.pressure)))
        assert result.withdrawn == []


def test_final_request_is_cleared_and_stale_status_is_ignored() -> None:
    harness = add_two_pods(EvictorHarness(rules_of(HARD, kubelet=True)))
    harness.observe("900Mi")
    topic = harness.topic_of("batch")
    assert harness.answer("batch", "Failed", "NoFurtherResponder", uid="first").retracted == [topic]
    harness.observe("900Mi")
    assert harness.retained.keys() == {topic}
    assert harness.answer("batch", "Failed", "NoFurtherResponder", uid="first").effects == ()
    assert harness.answer("batch", uid="second").retracted == [topic]


def test_observe_mode_decides_identically_without_requests() -> None:
    acting, watching = (
        add_two_pods(EvictorHarness(rules_of(HARD, mode=mode))) for mode in (Mode.ACT, Mode.OBSERVE)
    )
    acted, watched = acting.observe("900Mi"), watching.observe("900Mi")
    assert watched.requests == []
    assert (watched.action, watched.verdicts()) == (acted.action, acted.verdicts())
    assert watched.events == ["EvictionThresholdMet", "WouldEvict"]
    assert watching.observe("900Mi").events == [], "emitted once per breach"


def test_next_victim_is_shown_during_soft_grace_period() -> None:
    harness = add_two_pods(EvictorHarness(rules_of("memory.available<1Gi/30", mode=Mode.OBSERVE)))
    result = harness.observe("900Mi")
    assert result.action == "Wait"
    assert result.verdicts() == {"batch": "Victim", "web": "Candidate"}
    assert result.decision is not None
    assert result.decision.reason == (
        "memory.available is 900Mi, below the soft threshold 1Gi for 0 s of its 30 s grace period"
    )


def test_dry_run_selects_one_victim_per_breach() -> None:
    harness = add_two_pods(EvictorHarness(rules_of(HARD, mode=Mode.DRY_RUN, transition_seconds=60)))
    result = harness.observe("900Mi")
    assert result.victims == ["batch"]
    assert result.requests[0].spec.dry_run
    assert harness.answer("batch", "Failed", "DryRun").retracted == []
    for _ in range(5):
        assert harness.observe("900Mi", after=60).action == "Wait"
    harness.observe("4Gi")
    topic = harness.topic_of("batch")
    assert harness.observe("4Gi", after=60).retracted == [topic]
    assert harness.observe("900Mi").victims == ["batch"]


def test_breach_predating_act_mode_is_reported_before_eviction() -> None:
    harness = add_two_pods(EvictorHarness(rules_of(HARD, profile=HOST)))
    result = harness.observe("900Mi")
    assert (result.action, result.victims, result.events) == ("Wait", [], ["EvictionThresholdMet"])
    assert result.decision is not None
    assert result.decision.reason.endswith("when act mode began: acting in 10 s")
    assert harness.observe("900Mi", after=9).victims == []
    assert harness.observe("900Mi", after=1).victims == ["batch"]


def test_later_breach_is_acted_on_immediately() -> None:
    harness = add_two_pods(EvictorHarness(rules_of(HARD, profile=HOST)))
    harness.observe("4Gi")
    assert harness.observe("900Mi").victims == ["batch"]


def test_restart_in_act_mode_has_no_startup_delay() -> None:
    harness = add_two_pods(EvictorHarness(rules_of(HARD, profile=HOST)))
    harness.observe("4Gi")
    harness.restart()
    assert harness.observe("900Mi").victims == ["batch"]


def test_mode_change_clears_requests() -> None:
    harness = add_two_pods(EvictorHarness(rules_of(HARD, mode=Mode.DRY_RUN)))
    harness.observe("900Mi")
    topic = harness.topic_of("batch")
    harness.rules = rules_of(HARD, mode=Mode.OBSERVE)
    assert topic in harness.observe("900Mi").retracted
    assert harness.retained == {}


def test_restart_during_eviction_selects_no_second_victim() -> None:
    harness = add_two_pods(EvictorHarness(rules_of(HARD)))
    harness.observe("900Mi")
    harness.restart()
    result = harness.observe("900Mi")
    assert (result.action, result.victims) == ("Wait", [])
    harness.gone("batch")
    assert harness.answer("batch").retracted
    harness.observe("900Mi", after=10)
    assert list(harness.retained) == [harness.topic_of("web")]


def test_restart_does_not_reuse_processed_statistics() -> None:
    harness = add_two_pods(EvictorHarness(rules_of(HARD, kubelet=True)))
    update = pressure_update(harness, "900Mi")
    harness.deliver(update)
    harness.answer("batch")
    harness.restart()
    assert harness.deliver(update).victims == []


def test_late_recovered_state_does_not_override_new_decisions() -> None:
    harness = add_two_pods(EvictorHarness(rules_of(HARD)))
    harness.observe("4Gi")
    old = harness.state.decision
    harness.observe("900Mi")
    newest = harness.state
    assert harness.deliver(RecoveredState(decision=old)).effects == ()
    assert harness.state == newest


def test_ranking_shows_eviction_by_other_requester() -> None:
    harness = add_two_pods(EvictorHarness(rules_of(HARD, mode=Mode.OBSERVE)))
    batch = harness.pods[1]
    eviction = Eviction(
        spec=EvictionSpec(target=Target(pod=PodTarget(name=batch.name, uid=batch.uid))),
        status=EvictionStatus(node="edge"),
    )
    harness.deliver(EvictionUpdate(namespace="shop", name="pod-1-batch", eviction=eviction))
    result = harness.observe("900Mi")
    assert result.decision is not None
    assert result.decision.ranking[0].why.startswith("eviction already requested")
    harness.deliver(EvictionUpdate(namespace="shop", name="pod-1-batch", eviction=None))
    result = harness.observe("900Mi")
    assert result.decision is not None
    assert result.decision.ranking[0].why.startswith("uses 644Mi more")


def deliver_orphan(harness, kind="Hard", intent="Eviction", conditions=()):
    """Deliver a pressure Eviction of `web`, which ranks last, without a request for it."""
    requester = RequesterStatus(name="evictd.io/node-pressure", intent=intent)
    eviction = Eviction(
        spec=EvictionSpec(target=Target(pod=PodTarget(name="web", uid=harness.pods[0].uid))),
        status=EvictionStatus(type=kind, requesters=(requester,), conditions=conditions),
    )
    harness.deliver(EvictionUpdate(namespace="shop", name="pod-1-web", eviction=eviction))


@pytest.mark.parametrize("intent", ["Eviction", "Withdrawn"])
def test_eviction_whose_request_was_lost_delays_the_next_for_thirty_seconds(intent):
    harness = add_two_pods(EvictorHarness(rules_of(HARD)))
    deliver_orphan(harness, intent=intent)
    assert harness.observe("900Mi").victims == []
    assert harness.observe("900Mi", after=29).victims == []
    assert harness.observe("900Mi", after=1).victims == ["batch"]


def test_statistics_must_settle_after_an_eviction_whose_request_was_lost():
    harness = add_two_pods(EvictorHarness(rules_of(HARD)))
    deliver_orphan(harness)
    harness.observe("900Mi")
    deliver_orphan(harness, conditions=(Condition(type="TargetEvicted", status="True"),))
    harness.gone("web")
    assert harness.observe("900Mi", after=0.1).victims == []
    assert harness.observe("900Mi", after=1.5).victims == ["batch"]


def test_soft_eviction_whose_request_was_lost_does_not_delay_a_hard_one():
    harness = add_two_pods(EvictorHarness(rules_of(HARD)))
    deliver_orphan(harness, kind="Soft")
    assert harness.observe("900Mi").victims == ["batch"]


def test_removed_node_clears_retained_messages() -> None:
    harness = add_two_pods(EvictorHarness(rules_of(HARD)))
    harness.observe("900Mi")
    topic = harness.topic_of("batch")
    result = harness.deliver(NodeRemoved())
    assert result.retracted == [topic, "evictd/v1/edge/decision"]
    assert harness.state == EvictorState()


def test_cleared_or_unfinished_status_changes_nothing() -> None:
    harness = add_two_pods(EvictorHarness(rules_of(HARD)))
    harness.observe("900Mi")
    before = harness.state
    topic = harness.topic_of("batch")
    assert harness.deliver(RequestStatusUpdate(topic=topic, status=None)).effects == ()
    open_status = RequestStatus(uid="u", generation=1, creation_timestamp=harness.now.utc)
    assert harness.deliver(RequestStatusUpdate(topic=topic, status=open_status)).effects == ()
    assert harness.deliver(RequestStatusUpdate(topic="another", status=open_status)).effects == ()
    assert harness.state == before


def test_final_status_of_untracked_request_clears_it() -> None:
    """Broker and evictor lost the request, but the controller recovered it from its journal."""
    before = add_two_pods(EvictorHarness(rules_of(HARD)))
    before.observe("900Mi")
    topic = before.topic_of("batch")
    status = RequestStatus(
        uid="u",
        generation=1,
        creation_timestamp=before.now.utc,
        conditions=(Condition(type="TargetEvicted", status="True", reason="TargetGone"),),
    )
    after = add_two_pods(EvictorHarness(rules_of(HARD)))
    assert after.deliver(RequestStatusUpdate(topic=topic, status=status)).retracted == [topic]


def test_invalid_retained_request_is_not_recovered() -> None:
    harness = add_two_pods(EvictorHarness(rules_of(HARD)))
    strange = RetainedRequest(topic="evictd/v1/edge/decision", request=EvictionRequest())
    assert harness.deliver(RecoveredState(decision=None, requests=(strange,))).effects == ()
    assert harness.state == EvictorState()


def test_memory_only_observation_reports_no_pressure() -> None:
    decision = add_two_pods(EvictorHarness(rules_of(HARD))).observe("3Gi").decision
    assert decision is not None
    assert decision.reason == "no resource pressure"
