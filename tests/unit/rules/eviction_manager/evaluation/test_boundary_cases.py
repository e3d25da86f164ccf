"""Boundary cases of sampling intervals, recovery and events."""

from typing import Any

import pytest
from tests.unit.workers.evaluator.harness import (
    MEMORY,
    NODEFS,
    Node,
    condition_statuses,
    make_threshold,
    threshold_status,
)

from evictd.core.effects import Emit, WakeAt
from evictd.messages.observations import NODE_EXPIRY_SECONDS
from evictd.rules.eviction_manager.evaluation.state import EvaluatorState, RecoveredPressure
from evictd.workers.evaluator.step import evaluate
from evictd_schemas import SignalReading


def observe_interval(node: Node, memory: float, after: float = 10) -> float | None:
    pressure = node.observe(after, memory=memory, interval=10)
    assert pressure is not None
    return pressure.next_observation_seconds


@pytest.mark.parametrize(("memory", "near"), [(1.05, True), (1.2, False)])
def test_sampling_speeds_up_near_threshold(memory: float, *, near: bool) -> None:
    interval = observe_interval(Node(make_threshold(MEMORY, 1)), memory)
    assert (interval is not None and interval < 10) is near


def test_next_sample_is_at_end_of_grace_period() -> None:
    node = Node(make_threshold(MEMORY, 1, grace_seconds=8))
    assert observe_interval(node, 0.9) == 8
    assert observe_interval(node, 0.9, after=3) == 5


def test_decline_requires_previous_reading_of_same_signal() -> None:
    node = Node(make_threshold(MEMORY, 1), make_threshold(NODEFS, 1))
    node.observe(10, nodefs=7, interval=10)
    first = node.observe(10, memory=7, nodefs=7, interval=10)
    assert first is not None
    assert first.next_observation_seconds == 10


def test_transition_period_survives_restart() -> None:
    node = Node(make_threshold(MEMORY, 1))
    node.observe(memory=0.5)
    before = node.observe(100, memory=4)
    assert before is not None
    assert condition_statuses(before)[0] == "True"
    node.state = EvaluatorState()
    node.feed(RecoveredPressure(pressure=before))
    after = node.observe(10, memory=4)
    assert condition_statuses(after)[0] == "True"


def test_grace_timer_survives_restart() -> None:
    node = Node(make_threshold(MEMORY, 1, grace_seconds=60))
    before = node.observe(memory=0.5)
    assert before is not None
    node.state = EvaluatorState()
    node.feed(RecoveredPressure(pressure=before))
    assert threshold_status(node.observe(61, memory=0.5)).due


def test_recovered_pressure_is_ignored_after_first_evaluation() -> None:
    node = Node(make_threshold(MEMORY, 1))
    older = node.observe(memory=0.5)
    node.observe(400, memory=4)
    assert older is not None
    node.feed(RecoveredPressure(pressure=older))
    assert condition_statuses(node.observe(10, memory=4))[0] == "False"


def test_recovery_starts_expiry_timer() -> None:
    node = Node(make_threshold(MEMORY, 1))
    before = node.observe(memory=0.5)
    assert before is not None
    _, effects = evaluate(
        node.rules, EvaluatorState(), RecoveredPressure(pressure=before), node.now
    )
    wakes = [effect.boot_seconds for effect in effects if isinstance(effect, WakeAt)]
    assert wakes == [node.seconds + NODE_EXPIRY_SECONDS]


def test_zero_reading_is_reported() -> None:
    node = Node(make_threshold(MEMORY, 1))
    reading = SignalReading(available=0, capacity=8 * 2**30)
    pressure = node.observe(readings={MEMORY: reading})
    assert pressure is not None
    assert threshold_status(pressure).available == 0
    assert "0" in pressure.conditions[0].message


def event_data(node: Node, reason: str) -> dict[str, Any]:
    (data,) = (
        effect.event.data
        for effect in node.effects
        if isinstance(effect, Emit) and effect.event.data["reason"] == reason
    )
    return data


def test_condition_event_lists_only_its_own_thresholds() -> None:
    """The disk event is emitted even though memory is not observed."""
    node = Node(make_threshold(MEMORY, 1), make_threshold(NODEFS, 2))
    node.observe(nodefs=1)
    data = event_data(node, "NodeHasDiskPressure")
    assert [item["signal"] for item in data["thresholds"]] == [NODEFS]
    assert data["thresholds"][0]["met"] is True
