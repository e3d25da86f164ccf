"""The conditions, messages and events that the evaluator publishes."""

from datetime import timedelta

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
from evictd.core.effects import Emit, Publish, Tick, WakeAt
from evictd.core.signals.thresholds import Amount, Threshold
from evictd.rules.eviction_manager.evaluation.state import EvaluatorState
from evictd_schemas import Pressure, SignalReading


def message(pressure: Pressure | None, index: int = 0) -> str:
    assert pressure is not None
    return pressure.conditions[index].message


@pytest.mark.parametrize(("grace", "kind"), [(0, "hard"), (1, "soft")])
@pytest.mark.parametrize("gi", [1, 1.5])
def test_message_explains_outstanding_minimum_reclaim(grace: float, kind: str, gi: float) -> None:
    node = Node(make_threshold(MEMORY, 1, grace, reclaim_gi=1))
    node.observe(memory=0.5)
    node.observe(memory=0.5)
    assert message(node.observe(memory=gi)) == (
        f"memory.available is {gi}Gi, still below the {kind} threshold 1Gi plus the "
        "minimum reclaim of 1Gi"
    )


def test_message_explains_transition_period() -> None:
    node = Node(make_threshold(MEMORY, 1), transition=90)
    node.observe(memory=0.5)
    assert message(node.observe(memory=4)) == (
        "no memory threshold is met any more; the condition clears after a transition period "
        "of 90 s"
    )


def test_message_describes_first_met_threshold() -> None:
    node = Node(
        make_threshold(NODEFS, 9),
        make_threshold(MEMORY, 1),
        make_threshold(MEMORY, 3),
        make_threshold(MEMORY, 2),
    )
    pressure = node.observe(memory=1.5, nodefs=1)
    assert message(pressure) == "memory.available is 1.5Gi, below the hard threshold 3Gi"


def test_threshold_is_not_fresh_until_due() -> None:
    node = Node(make_threshold(MEMORY, 1, 60))
    status = threshold_status(node.observe(memory=0.5))
    assert (status.met, status.due, status.fresh) == (True, False, False)


def test_unrelated_signals_leave_condition_unknown() -> None:
    reading = SignalReading(available=1, capacity=2)
    unknown = Node().observe(readings={"mood.available": reading, "psi.io.full.avg10": reading})
    assert condition_statuses(unknown) == ["Unknown"] * 3
    assert condition_statuses(Node().observe(nodefs=1)) == ["Unknown", "False", "Unknown"]


def test_staleness_keeps_transition_time_of_unknown_conditions() -> None:
    node = Node(make_threshold(MEMORY, 1))
    node.observe(10, memory=4, interval=10)
    node.seconds += 30
    stale = node.feed(Tick())
    assert stale is not None
    assert condition_statuses(stale) == ["Unknown"] * 3
    assert [condition.last_transition_time for condition in stale.conditions] == [
        START + timedelta(seconds=seconds) for seconds in (40, 10, 10)
    ]
    assert message(stale) == "no observation for more than 3 intervals of 10 s"


def test_stale_event_is_emitted_once() -> None:
    node = Node(make_threshold(MEMORY, 1))
    before = node.observe(10, memory=4, interval=10)
    node.seconds += 30
    node.feed(Tick())
    (event,) = (effect.event.data for effect in node.effects if isinstance(effect, Emit))
    assert before is not None
    assert event["reason"] == "ObservationStale"
    assert (event["sequence"], event["intervalSeconds"]) == (before.sequence, 10)
    node.seconds += 1
    node.feed(Tick())
    assert node.events == []


def test_tick_before_first_observation_has_no_effect() -> None:
    node = Node(make_threshold(MEMORY, 1))
    assert node.feed(Tick()) is None
    assert (node.state, node.effects) == (EvaluatorState(), ())


def test_staleness_before_first_evaluation_publishes_nothing() -> None:
    node = Node(make_threshold(MEMORY, 1))
    node.observe(is_retained=True, memory=0.5, interval=10)
    node.seconds += 30
    node.feed(Tick())
    assert node.state.stale
    assert [type(effect) for effect in node.effects] == [WakeAt]
    assert not any(isinstance(effect, Publish) for effect in node.effects)


def test_recheck_keeps_conditions_even_if_transition_period_ends() -> None:
    node = Node(make_threshold(NODEFS, 1), make_threshold(MEMORY, 1), transition=60)
    node.observe(nodefs=4, memory=0.5)
    node.observe(59, nodefs=0.5, memory=4)
    node.reclaimed()
    checked = node.observe(2, nodefs=4, memory=4)
    assert condition_statuses(checked)[:2] == ["True", "True"]
    assert condition_statuses(node.observe(2, nodefs=4, memory=4))[:2] == ["False", "True"]


def test_forecast_message_names_nearest_hard_threshold() -> None:
    node = Node(
        make_threshold(MEMORY, 5, 60),
        make_threshold(MEMORY, 3),
        make_threshold(MEMORY, 3.5),
        profile=HOST,
    )
    for gi in (5.1, 4.6, 4.1):
        pressure = node.observe(2, memory=gi)
    assert "hard threshold 3.5Gi in 2 s, so the remaining 58 s" in message(pressure)


def test_message_prefers_threshold_with_shortened_grace_period() -> None:
    node = Node(
        Threshold(signal=MEMORY, value=Amount(quantity=6 * GI, text="6Gi"), sustained_seconds=90),
        make_threshold(MEMORY, 5, 60),
        make_threshold(MEMORY, 3.5),
        profile=HOST,
    )
    for gi in (5.1, 4.6, 4.1):
        pressure = node.observe(2, memory=gi)
    assert message(pressure).startswith("memory.available is 4.1Gi, below the soft threshold 5Gi;")
