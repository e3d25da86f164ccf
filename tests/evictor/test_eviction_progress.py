"""Tests of stale input, request withdrawal, mode changes and restarts of the evictor."""

import pytest
from msgspec import structs
from tests.evictor.stage import Stage, rules_of

from evictd.core.compiled_config import HOST, Mode
from evictd.evictor.inputs import (
    EvictionUpdate,
    NodeRemoved,
    PressureUpdate,
    RecoveredState,
    RequestStatusUpdate,
    RetainedRequest,
)
from evictd.evictor.state import EvictorState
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

HARD = "memory.available<1Gi"


def add_two_pods(stage: Stage) -> Stage:
    """Add the pods `batch` and `web`, which rank in that order."""
    stage.pod("web", uses="512Mi", asks="1Gi")
    stage.pod("batch", uses="900Mi", asks="256Mi")
    return stage


def pressure_update(stage: Stage, memory: str, **fields: object) -> PressureUpdate:
    """Evaluate an observation without delivering the result to the evictor."""
    found = stage.evaluate(memory, **fields)
    assert found is not None
    return found


def test_repeated_pressure_is_ignored() -> None:
    stage = add_two_pods(Stage(rules_of(HARD)))
    update = pressure_update(stage, "900Mi")
    assert stage.deliver(update).victims == ["batch"]
    before = stage.state
    assert stage.deliver(update).effects == ()
    assert stage.state == before


def test_older_pressure_is_ignored() -> None:
    stage = add_two_pods(Stage(rules_of(HARD)))
    older, newer = pressure_update(stage, "900Mi"), pressure_update(stage, "4Gi")
    stage.deliver(newer)
    assert stage.deliver(older).effects == ()


def test_coalescing_pressures_loses_no_eviction() -> None:
    stage = add_two_pods(Stage(rules_of(HARD)))
    stage.deliver(pressure_update(stage, "4Gi"))
    for _ in range(3):
        pressure_update(stage, "900Mi")
    assert stage.deliver(pressure_update(stage, "900Mi")).victims == ["batch"]


def test_same_statistics_do_not_evict_twice() -> None:
    stage = add_two_pods(Stage(rules_of(HARD, kubelet=True)))
    stage.observe("900Mi")
    time = stage.now.utc
    stage.answer("batch")
    update = pressure_update(stage, "900Mi", signals={})
    again = structs.replace(
        update.pressure,
        thresholds=tuple(
            structs.replace(threshold, observation_time=time)
            for threshold in update.pressure.thresholds
        ),
    )
    result = stage.deliver(structs.replace(update, pressure=again))
    assert (result.action, result.victims) == ("Wait", [])
    assert stage.state.judged["memory.available"] == time


def test_retained_pressure_triggers_no_pass() -> None:
    stage = add_two_pods(Stage(rules_of(HARD)))
    assert stage.observe("900Mi", listed=True).effects == ()
    assert stage.state == EvictorState()
    assert stage.observe("900Mi").victims == ["batch"]


def test_request_is_withdrawn_after_transition_period() -> None:
    stage = add_two_pods(Stage(rules_of("memory.available<1Gi/30", transition_seconds=60)))
    stage.observe("900Mi")
    stage.observe("900Mi", after=30)
    assert stage.observe("4Gi").withdrawn == []
    assert stage.observe("4Gi", after=59).withdrawn == []
    assert stage.observe("4Gi", after=1).withdrawn == ["batch"]
    assert stage.observe("4Gi").withdrawn == [], "once"
    assert stage.answer("batch", "Failed", "CanceledDueToNoRequesters").retracted
    assert stage.retained == {}


def test_renewed_pressure_restarts_transition_period() -> None:
    stage = add_two_pods(Stage(rules_of("memory.available<1Gi/30", transition_seconds=60)))
    stage.observe("900Mi")
    stage.observe("900Mi", after=30)
    stage.observe("4Gi")
    stage.observe("900Mi")
    stage.observe("4Gi")
    assert stage.observe("4Gi", after=59).withdrawn == []


def test_unknown_condition_prevents_withdrawal() -> None:
    stage = add_two_pods(Stage(rules_of("memory.available<1Gi/30", transition_seconds=60)))
    stage.observe("900Mi")
    stage.observe("900Mi", after=30)

    def unknown(pressure: Pressure) -> Pressure:
        conditions = tuple(
            structs.replace(condition, status="Unknown") for condition in pressure.conditions
        )
        thresholds = tuple(
            structs.replace(threshold, met=False, due=False) for threshold in pressure.thresholds
        )
        return structs.replace(pressure, conditions=conditions, thresholds=thresholds)

    for _ in range(3):
        update = pressure_update(stage, "4Gi", after=100.0)
        result = stage.deliver(structs.replace(update, pressure=unknown(update.pressure)))
        assert result.withdrawn == []


def test_final_request_is_cleared_and_stale_status_is_ignored() -> None:
    stage = add_two_pods(Stage(rules_of(HARD, kubelet=True)))
    stage.observe("900Mi")
    topic = stage.topic_of("batch")
    assert stage.answer("batch", "Failed", "NoFurtherResponder", uid="first").retracted == [topic]
    stage.observe("900Mi")
    assert stage.retained.keys() == {topic}
    assert stage.answer("batch", "Failed", "NoFurtherResponder", uid="first").effects == ()
    assert stage.answer("batch", uid="second").retracted == [topic]


def test_observe_mode_decides_identically_without_requests() -> None:
    acting, watching = (
        add_two_pods(Stage(rules_of(HARD, mode=mode))) for mode in (Mode.ACT, Mode.OBSERVE)
    )
    acted, watched = acting.observe("900Mi"), watching.observe("900Mi")
    assert watched.requests == []
    assert (watched.action, watched.verdicts()) == (acted.action, acted.verdicts())
    assert watched.events == ["EvictionThresholdMet", "WouldEvict"]
    assert watching.observe("900Mi").events == [], "emitted once per breach"


def test_next_victim_is_shown_during_soft_grace_period() -> None:
    stage = add_two_pods(Stage(rules_of("memory.available<1Gi/30", mode=Mode.OBSERVE)))
    result = stage.observe("900Mi")
    assert result.action == "Wait"
    assert result.verdicts() == {"batch": "Victim", "web": "Candidate"}
    assert result.decision is not None
    assert result.decision.reason == (
        "memory.available is 900Mi, below the soft threshold 1Gi for 0 of 30 s"
    )


def test_dry_run_selects_one_victim_per_breach() -> None:
    stage = add_two_pods(Stage(rules_of(HARD, mode=Mode.DRY_RUN, transition_seconds=60)))
    result = stage.observe("900Mi")
    assert result.victims == ["batch"]
    assert result.requests[0].spec.dry_run
    assert stage.answer("batch", "Failed", "DryRun").retracted == []
    for _ in range(5):
        assert stage.observe("900Mi", after=60).action == "Wait"
    stage.observe("4Gi")
    topic = stage.topic_of("batch")
    assert stage.observe("4Gi", after=60).retracted == [topic]
    assert stage.observe("900Mi").victims == ["batch"]


def test_breach_predating_act_mode_is_reported_before_eviction() -> None:
    stage = add_two_pods(Stage(rules_of(HARD, profile=HOST)))
    result = stage.observe("900Mi")
    assert (result.action, result.victims, result.events) == ("Wait", [], ["EvictionThresholdMet"])
    assert result.decision is not None
    assert result.decision.reason.endswith("when act mode began: acting in 10 s")
    assert stage.observe("900Mi", after=9).victims == []
    assert stage.observe("900Mi", after=1).victims == ["batch"]


def test_later_breach_is_acted_on_immediately() -> None:
    stage = add_two_pods(Stage(rules_of(HARD, profile=HOST)))
    stage.observe("4Gi")
    assert stage.observe("900Mi").victims == ["batch"]


def test_restart_in_act_mode_has_no_startup_delay() -> None:
    stage = add_two_pods(Stage(rules_of(HARD, profile=HOST)))
    stage.observe("4Gi")
    stage.restart()
    assert stage.observe("900Mi").victims == ["batch"]


def test_mode_change_clears_requests() -> None:
    stage = add_two_pods(Stage(rules_of(HARD, mode=Mode.DRY_RUN)))
    stage.observe("900Mi")
    topic = stage.topic_of("batch")
    stage.rules = rules_of(HARD, mode=Mode.OBSERVE)
    assert topic in stage.observe("900Mi").retracted
    assert stage.retained == {}


def test_restart_during_eviction_selects_no_second_victim() -> None:
    stage = add_two_pods(Stage(rules_of(HARD)))
    stage.observe("900Mi")
    stage.restart()
    result = stage.observe("900Mi")
    assert (result.action, result.victims) == ("Wait", [])
    stage.gone("batch")
    assert stage.answer("batch").retracted
    stage.observe("900Mi", after=10)
    assert list(stage.retained) == [stage.topic_of("web")]


def test_restart_does_not_reuse_processed_statistics() -> None:
    stage = add_two_pods(Stage(rules_of(HARD, kubelet=True)))
    update = pressure_update(stage, "900Mi")
    stage.deliver(update)
    stage.answer("batch")
    stage.restart()
    assert stage.deliver(update).victims == []


def test_late_recovered_state_does_not_override_new_decisions() -> None:
    stage = add_two_pods(Stage(rules_of(HARD)))
    stage.observe("4Gi")
    old = stage.state.decision
    stage.observe("900Mi")
    newest = stage.state
    assert stage.deliver(RecoveredState(decision=old)).effects == ()
    assert stage.state == newest


def test_ranking_shows_eviction_by_other_requester() -> None:
    stage = add_two_pods(Stage(rules_of(HARD, mode=Mode.OBSERVE)))
    batch = stage.pods[1]
    eviction = Eviction(
        spec=EvictionSpec(target=Target(pod=PodTarget(name=batch.name, uid=batch.uid))),
        status=EvictionStatus(node="edge"),
    )
    stage.deliver(EvictionUpdate(namespace="shop", name="pod-1-batch", eviction=eviction))
    result = stage.observe("900Mi")
    assert result.decision is not None
    assert result.decision.ranking[0].why.startswith("eviction already requested")
    stage.deliver(EvictionUpdate(namespace="shop", name="pod-1-batch", eviction=None))
    result = stage.observe("900Mi")
    assert result.decision is not None
    assert result.decision.ranking[0].why.startswith("uses 644Mi more")


def deliver_orphan(stage, kind="Hard", intent="Eviction", conditions=()):
    """Deliver a pressure Eviction of `web`, which ranks last, without a request for it."""
    requester = RequesterStatus(name="evictd.io/node-pressure", intent=intent)
    eviction = Eviction(
        spec=EvictionSpec(target=Target(pod=PodTarget(name="web", uid=stage.pods[0].uid))),
        status=EvictionStatus(type=kind, requesters=(requester,), conditions=conditions),
    )
    stage.deliver(EvictionUpdate(namespace="shop", name="pod-1-web", eviction=eviction))


@pytest.mark.parametrize("intent", ["Eviction", "Withdrawn"])
def test_eviction_whose_request_was_lost_delays_the_next_for_thirty_seconds(intent):
    stage = add_two_pods(Stage(rules_of(HARD)))
    deliver_orphan(stage, intent=intent)
    assert stage.observe("900Mi").victims == []
    assert stage.observe("900Mi", after=29).victims == []
    assert stage.observe("900Mi", after=1).victims == ["batch"]


def test_statistics_must_settle_after_an_eviction_whose_request_was_lost():
    stage = add_two_pods(Stage(rules_of(HARD)))
    deliver_orphan(stage)
    stage.observe("900Mi")
    deliver_orphan(stage, conditions=(Condition(type="TargetEvicted", status="True"),))
    stage.gone("web")
    assert stage.observe("900Mi", after=0.1).victims == []
    assert stage.observe("900Mi", after=1.5).victims == ["batch"]


def test_soft_eviction_whose_request_was_lost_does_not_delay_a_hard_one():
    stage = add_two_pods(Stage(rules_of(HARD)))
    deliver_orphan(stage, kind="Soft")
    assert stage.observe("900Mi").victims == ["batch"]


def test_removed_node_clears_retained_messages() -> None:
    stage = add_two_pods(Stage(rules_of(HARD)))
    stage.observe("900Mi")
    topic = stage.topic_of("batch")
    result = stage.deliver(NodeRemoved())
    assert result.retracted == [topic, "evictd/v1/edge/decision"]
    assert stage.state == EvictorState()


def test_cleared_or_unfinished_status_changes_nothing() -> None:
    stage = add_two_pods(Stage(rules_of(HARD)))
    stage.observe("900Mi")
    before = stage.state
    topic = stage.topic_of("batch")
    assert stage.deliver(RequestStatusUpdate(topic=topic, status=None)).effects == ()
    open_status = RequestStatus(uid="u", generation=1, creation_timestamp=stage.now.utc)
    assert stage.deliver(RequestStatusUpdate(topic=topic, status=open_status)).effects == ()
    assert stage.deliver(RequestStatusUpdate(topic="another", status=open_status)).effects == ()
    assert stage.state == before


def test_final_status_of_untracked_request_clears_it() -> None:
    """Broker and evictor lost the request, but the controller recovered it from its journal."""
    before = add_two_pods(Stage(rules_of(HARD)))
    before.observe("900Mi")
    topic = before.topic_of("batch")
    status = RequestStatus(
        uid="u",
        generation=1,
        creation_timestamp=before.now.utc,
        conditions=(Condition(type="TargetEvicted", status="True", reason="TargetGone"),),
    )
    after = add_two_pods(Stage(rules_of(HARD)))
    assert after.deliver(RequestStatusUpdate(topic=topic, status=status)).retracted == [topic]


def test_invalid_retained_request_is_not_recovered() -> None:
    stage = add_two_pods(Stage(rules_of(HARD)))
    strange = RetainedRequest(topic="evictd/v1/edge/decision", request=EvictionRequest())
    assert stage.deliver(RecoveredState(decision=None, requests=(strange,))).effects == ()
    assert stage.state == EvictorState()


def test_memory_only_observation_reports_no_pressure() -> None:
    decision = add_two_pods(Stage(rules_of(HARD))).observe("3Gi").decision
    assert decision is not None
    assert decision.reason == "no resource pressure"
