"""Evaluator invariants over arbitrary sequences of observations."""

from collections.abc import Sequence
from typing import Any

import msgspec
from hypothesis import given
from hypothesis import strategies as st
from tests.unit.workers.evaluator.harness import (
    MEMORY,
    START,
    Node,
    condition_statuses,
    make_threshold,
)

from evictd.core.signals.thresholds import Threshold
from evictd.rules.eviction_manager.evaluation.state import EvaluatorState, RecoveredPressure
from evictd_schemas import Pressure

SAMPLES = st.lists(
    st.tuples(st.sampled_from([0.5, 1, 1.5, 2, 2.5, 5]), st.sampled_from([0.25, 10, 30, 61, 400])),
    min_size=1,
    max_size=12,
)
THRESHOLDS: Sequence[Threshold] = (
    make_threshold(MEMORY, 1, reclaim_gi=0.7),
    make_threshold(MEMORY, 2, grace_seconds=60),
)


def _without_time(pressure: Pressure | None) -> Any:
    assert pressure is not None
    return msgspec.structs.replace(pressure, time=START)


@given(SAMPLES, st.data())
def test_a_restart_between_any_two_passes_changes_nothing(
    samples: list[tuple[float, float]], data: st.DataObject
) -> None:
    """The Pressure has all the state needed to resume, including gaps and minimum reclaim."""
    interval = data.draw(st.sampled_from([None, 10.0]))
    at = data.draw(st.integers(0, len(samples) - 1))
    steady, restarted = Node(*THRESHOLDS), Node(*THRESHOLDS)
    for index, (gi, after) in enumerate(samples):
        one = steady.observe(after, memory=gi, interval=interval)
        other = restarted.observe(after, memory=gi, interval=interval)
        assert _without_time(one) == _without_time(other)
        assert steady.events == restarted.events
        if index == at and other is not None:
            decoded = msgspec.json.decode(msgspec.json.encode(other), type=Pressure)
            restarted.state = EvaluatorState()
            restarted.feed(RecoveredPressure(pressure=decoded))


@given(SAMPLES)
def test_fresh_implies_due_and_due_implies_met(samples: list[tuple[float, float]]) -> None:
    node = Node(*THRESHOLDS)
    for gi, after in samples:
        pressure = node.observe(after, memory=gi)
        assert pressure is not None
        for status in pressure.thresholds:
            assert status.met or not status.due
            assert status.due or not status.fresh
            assert (status.first_observed is not None) is status.met
        raised = any(status.met for status in pressure.thresholds)
        assert not raised or condition_statuses(pressure)[0] == "True"


@given(SAMPLES)
def test_pressure_and_recovery_events_alternate(samples: list[tuple[float, float]]) -> None:
    node = Node(*THRESHOLDS)
    events: list[str] = []
    for gi, after in samples:
        node.observe(after, memory=gi)
        events += node.events
    names = ["NodeHasInsufficientMemory", "NodeHasSufficientMemory"]
    assert events == [names[index % 2] for index in range(len(events))]
