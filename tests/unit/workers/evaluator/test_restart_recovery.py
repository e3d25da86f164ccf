"""Recovery of the evaluator's state from its retained Pressure message."""

from datetime import timedelta

import msgspec
import pytest
from tests.unit.workers.evaluator.harness import (
    GI,
    MEMORY,
    NODEFS,
    START,
    Node,
    condition_statuses,
    make_threshold,
    threshold_status,
)

from evictd.core.compiled_config import HOST
from evictd.core.effects import Tick, WakeAt
from evictd.core.signals.thresholds import Amount, Part, Threshold
from evictd.messages.observations import NODE_EXPIRY_SECONDS
from evictd.rules.eviction_manager.evaluation.state import (
    EvaluatorState,
    ObservationUpdate,
    RecoveredPressure,
)
from evictd_schemas import Layout, NodeCondition, Observation, Pressure, SignalReading

SWAP, PSI = "swap.available", "psi.memory.full.avg10"


def restart(node: Node, pressure: Pressure | None) -> None:
    """Discard the evaluator's state and recover it from the Pressure message."""
    assert pressure is not None
    node.state = EvaluatorState()
    decoded = msgspec.json.decode(msgspec.json.encode(pressure), type=Pressure)
    node.feed(RecoveredPressure(pressure=decoded))


def composite_threshold(signal: str, gi: float = 1) -> Threshold:
    """Build a soft memory threshold that also requires `signal` to be low."""
    part = Part(signal=signal, value=Amount(quantity=int(gi * GI), text=f"{gi}Gi"))
    return Threshold(
        signal=MEMORY, value=Amount(quantity=GI, text="1Gi"), grace_seconds=60, all_of=(part,)
    )


def test_composite_thresholds_keep_separate_grace_timers() -> None:
    node = Node(composite_threshold(SWAP), composite_threshold(NODEFS), profile=HOST)
    node.observe(memory=0.5, swap=0.5, nodefs=5)
    restart(node, node.observe(50, memory=0.5, swap=0.5, nodefs=5))
    pressure = node.observe(10, memory=0.5, swap=0.5, nodefs=0.5)
    assert [threshold_status(pressure, index).met for index in (0, 1)] == [True, True]
    assert [threshold_status(pressure, index).due for index in (0, 1)] == [True, False]


@pytest.mark.parametrize(
    "other",
    [composite_threshold(SWAP, 2), composite_threshold(NODEFS), make_threshold(MEMORY, 1, 60)],
)
def test_changed_composite_threshold_resets_grace_timer(other: Threshold) -> None:
    former = Node(composite_threshold(SWAP), profile=HOST)
    pressure = former.observe(memory=0.5, swap=0.5, nodefs=0.5)
    node = Node(other, profile=HOST)
    restart(node, pressure)
    assert node.state.first_observed == {}


def test_composite_grace_timer_survives_restart() -> None:
    any_of = (
        Part(signal=SWAP, value=Amount(quantity=GI), met_when_absent=True),
        Part(signal=PSI, value=Amount(quantity=80)),
    )
    threshold = Threshold(signal=MEMORY, value=Amount(quantity=GI), grace_seconds=60, any_of=any_of)
    node = Node(threshold, profile=HOST)
    restart(node, node.observe(memory=0.5))
    assert threshold_status(node.observe(60, memory=0.5)).due


def test_evaluated_reading_is_not_fresh_after_restart() -> None:
    node = Node(make_threshold(MEMORY, 1))
    reading = SignalReading(available=GI // 2, capacity=8 * GI, time=START)
    before = node.observe(readings={MEMORY: reading})
    assert threshold_status(before).fresh
    restart(node, before)
    assert node.state.evaluated is not None
    assert node.state.evaluated.signals == {MEMORY: reading}
    again = threshold_status(node.observe(readings={MEMORY: reading}))
    assert (again.due, again.fresh) == (True, False)


def test_previously_missing_reading_is_fresh_regardless_of_age() -> None:
    node = Node(make_threshold(MEMORY, 1), make_threshold(NODEFS, 1))
    restart(node, node.observe(memory=4))
    assert node.state.evaluated is not None
    assert set(node.state.evaluated.signals) == {MEMORY}
    old = SignalReading(available=GI // 2, capacity=8 * GI, time=START - timedelta(days=1))
    assert threshold_status(node.observe(memory=4, readings={NODEFS: old}), 1).fresh


def test_decline_is_measured_across_restart() -> None:
    """At 1 GiB per 10 s with 2 GiB of headroom, the breach is 20 s away."""
    node = Node(make_threshold(MEMORY, 1))
    restart(node, node.observe(memory=4, interval=30))
    pressure = node.observe(10, memory=3, interval=30)
    assert pressure is not None
    assert pressure.next_observation_seconds == 10


def test_gap_is_detected_across_restart() -> None:
    node = Node(make_threshold(MEMORY, 1))
    restart(node, node.observe(memory=0.5, interval=10))
    assert not threshold_status(node.observe(31, memory=0.5, interval=10)).due


def test_gap_detection_ignores_retained_message_order() -> None:
    for listed_first in (True, False):
        node = Node(make_threshold(MEMORY, 1))
        before = node.observe(memory=0.5, interval=10)
        assert before is not None
        node.state = EvaluatorState()
        if not listed_first:
            node.feed(RecoveredPressure(pressure=before))
        node.observe(20, is_retained=True, memory=0.5, interval=10)
        if listed_first:
            node.feed(RecoveredPressure(pressure=before))
        assert threshold_status(node.observe(20, memory=0.5, interval=10)).due


def test_older_retained_observation_does_not_replace_recovered_one() -> None:
    node = Node(make_threshold(MEMORY, 1))
    before = node.observe(40, memory=0.5, interval=10)
    assert before is not None
    node.state = EvaluatorState()
    node.observe(-20, is_retained=True, memory=0.5, interval=10)
    node.feed(RecoveredPressure(pressure=before))
    assert node.state.last is not None
    assert node.state.last.uptime_seconds == 40


def test_pressure_without_observed_time_keeps_retained_observation() -> None:
    """Such a message was written by hand or by an older version."""
    node = Node(make_threshold(MEMORY, 1))
    before = node.observe(memory=0.5)
    assert before is not None
    node.state = EvaluatorState()
    node.observe(is_retained=True, memory=0.5)
    node.feed(RecoveredPressure(pressure=msgspec.structs.replace(before, observed=None)))
    assert node.state.evaluated is None
    assert node.state.last is not None
    assert condition_statuses(node.observe(memory=4))[0] == "True"


def test_minimum_reclaim_survives_restart() -> None:
    node = Node(
        make_threshold(MEMORY, 1, reclaim_gi=1), make_threshold(MEMORY, 1.2, 60, reclaim_gi=2)
    )
    restart(node, node.observe(memory=0.5))
    pressure = node.observe(memory=1.5)
    assert [threshold_status(pressure, index).met for index in (0, 1)] == [True, False]


@pytest.mark.parametrize("dedicated", [False, True])
def test_derived_thresholds_survive_restart(*, dedicated: bool) -> None:
    layout = Layout(dedicated_image_fs=dedicated)
    node = Node(make_threshold(NODEFS, 1, 60), make_threshold("imagefs.available", 2, 60))
    amounts = {"nodefs": 0.5, "imagefs": 0.5, "containerfs": 0.5}
    node.observe(layout=layout, **amounts)
    before = node.observe(layout=layout, **amounts)
    assert threshold_status(before, 2).first_observed is not None
    restart(node, before)
    assert threshold_status(node.observe(60, layout=layout, **amounts), 2).due


@pytest.mark.parametrize(("seconds", "events"), [(299, ["NodeHasSufficientMemory"]), (300, [])])
def test_condition_unknown_at_restart_emits_recovery_event_once(
    seconds: float, events: list[str]
) -> None:
    """The event is emitted either before or after the restart, never both."""
    node = Node(make_threshold(MEMORY, 1))
    node.observe(memory=0.5)
    node.observe(seconds, memory=4, interval=5)
    node.seconds += 30
    stale = node.feed(Tick())
    assert condition_statuses(stale)[0] == "Unknown"
    restart(node, stale)
    assert condition_statuses(node.observe(memory=4))[0] == "False"
    assert node.events == events


def test_unknown_condition_type_is_ignored() -> None:
    node = Node(make_threshold(MEMORY, 1))
    before = node.observe(memory=0.5)
    assert before is not None
    foreign = NodeCondition(
        type="Mood",
        status="True",
        reason="Rain",
        message="",
        last_transition_time=START,
        last_observed=before.observed,
    )
    restart(node, msgspec.structs.replace(before, conditions=(foreign, *before.conditions)))
    assert len(node.state.conditions) == len(before.conditions)
    assert condition_statuses(node.observe(memory=4))[0] == "True"
    assert node.events == []


def test_recovery_does_not_postpone_node_expiry() -> None:
    node = Node(make_threshold(MEMORY, 1))
    before = node.observe(memory=0.5)
    node.state = EvaluatorState()
    retained = Observation(
        node="edge",
        time=START,
        boot_id=node.boot,
        uptime_seconds=node.seconds,
        signals={},
    )
    node.feed(ObservationUpdate(observation=retained, is_retained=True))
    received_seconds = node.seconds
    node.seconds += 5
    assert before is not None
    node.feed(RecoveredPressure(pressure=before))
    assert node.effects == (WakeAt(boot_seconds=received_seconds + NODE_EXPIRY_SECONDS),)


def test_expired_grace_period_survives_recheck_and_restart() -> None:
    outcomes = []
    for restarts in (False, True):
        node = Node(make_threshold(NODEFS, 1, 60, reclaim_gi=1))
        node.observe(nodefs=0.5)
        node.observe(60, nodefs=0.5)
        node.reclaimed()
        checked = node.observe(2, nodefs=1.5)
        assert not threshold_status(checked).met
        if restarts:
            restart(node, checked)
        status = threshold_status(node.observe(2, nodefs=1.5))
        outcomes.append((status.met, status.due))
    assert outcomes == [(True, True)] * 2
