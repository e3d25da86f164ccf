"""The sampling interval that the evaluator requests from the collector."""

from datetime import timedelta

import pytest
from tests.unit.workers.evaluator.harness import GI, MEMORY, NODEFS, START, Node, make_threshold

from evictd.core.signals.thresholds import Amount, Part, Threshold
from evictd.rules.eviction_manager.evaluation.sampling_interval import (
    ELEVATED_INTERVAL_SECONDS,
    MINIMUM_INTERVAL_SECONDS,
    URGENT_SECONDS,
)
from evictd.rules.eviction_manager.evaluation.state import ObservationUpdate
from evictd_schemas import Observation, SignalReading


def next_interval(node: Node, after: float, gi: float, interval: float | None = 10) -> float | None:
    pressure = node.observe(after, memory=gi, interval=interval)
    assert pressure is not None
    return pressure.next_observation_seconds


def test_decline_requests_two_samples_before_breach() -> None:
    """At 1 GiB per 4 s with 3 GiB of headroom, the breach is 12 s away."""
    node = Node(make_threshold(MEMORY, 1))
    next_interval(node, 4, 5)
    assert next_interval(node, 4, 4) == 6


@pytest.mark.parametrize(("after", "expected"), [(0.5, 0.75), (0.125, MINIMUM_INTERVAL_SECONDS)])
def test_decline_between_close_samples_shortens_interval(after: float, expected: float) -> None:
    """A short spike may speed up sampling, but never beyond four samples per second."""
    node = Node(make_threshold(MEMORY, 1))
    next_interval(node, 4, 5)
    assert next_interval(node, after, 4) == expected


def test_decline_of_one_pid_shortens_interval() -> None:
    """At one PID per second with two to spare, the breach is 2 s away."""
    node = Node(Threshold(signal="pid.available", value=Amount(quantity=10)))
    for after, available in ((1, 13), (1, 12)):
        reading = SignalReading(available=available, capacity=100)
        pressure = node.observe(after, readings={"pid.available": reading}, interval=10)
    assert pressure is not None
    assert pressure.next_observation_seconds == 1


@pytest.mark.parametrize("gi", [5, 6])
def test_steady_or_rising_signal_requests_no_sample(gi: float) -> None:
    node = Node(make_threshold(MEMORY, 1))
    assert next_interval(node, 4, 5, None) is None
    assert next_interval(node, 4, gi, None) is None


def test_decline_in_zero_time_is_ignored() -> None:
    node = Node(make_threshold(MEMORY, 1))
    next_interval(node, 4, 5)
    again = Observation(
        node="edge",
        time=START + timedelta(seconds=4),
        sequence=10**15,
        boot_id="boot",
        uptime_seconds=4,
        interval_seconds=10,
        signals={MEMORY: SignalReading(available=4 * GI, capacity=8 * GI)},
    )
    pressure = node.feed(ObservationUpdate(observation=again))
    assert pressure is not None
    assert pressure.next_observation_seconds == 10


def test_threshold_without_reading_requests_no_sample() -> None:
    assert next_interval(Node(make_threshold(NODEFS, 1)), 4, 5, None) is None


def test_interval_matches_remaining_grace_period() -> None:
    node = Node(make_threshold(MEMORY, 1, 10))
    next_interval(node, 4, 0.5)
    assert next_interval(node, 9.5, 0.5) == 0.5
    assert next_interval(node, 0.5, 0.5) == MINIMUM_INTERVAL_SECONDS


@pytest.mark.parametrize("grace", [0, 30])
def test_sampling_slows_one_minute_after_threshold_is_due(
    grace: float,
) -> None:
    node = Node(make_threshold(MEMORY, 1, grace))
    next_interval(node, 4, 0.5, None)
    assert next_interval(node, grace + URGENT_SECONDS - 0.5, 0.5, None) == MINIMUM_INTERVAL_SECONDS
    assert next_interval(node, 0.5, 0.5, None) == ELEVATED_INTERVAL_SECONDS


def test_partly_met_composite_threshold_is_sampled_every_second() -> None:
    part = Part(signal="nodefs.available", value=Amount(quantity=GI))
    node = Node(Threshold(signal=MEMORY, value=Amount(quantity=GI), all_of=(part,)))
    assert next_interval(node, 4, 0) == ELEVATED_INTERVAL_SECONDS


def observe_amount(node: Node, after: float, signal: str, gi: float) -> float | None:
    reading = SignalReading(available=int(gi * GI), capacity=200 * GI)
    pressure = node.observe(after, readings={signal: reading}, interval=10)
    assert pressure is not None
    return pressure.next_observation_seconds


@pytest.mark.parametrize("threshold_ratio", [0.95, 1.2])
@pytest.mark.parametrize(
    ("signal", "gi", "expected"),
    [
        (NODEFS, 0.5, 1),
        (NODEFS, 4, 4),
        (NODEFS, 20, 10),
        ("nodefs.inodesFree", 4, 1),
        (MEMORY, 4, 1),
    ],
)
def test_only_a_steady_disk_gets_a_second_per_free_gibibyte(
    signal: str, gi: float, expected: float, threshold_ratio: float
) -> None:
    node = Node(make_threshold(signal, gi * threshold_ratio))
    intervals = [observe_amount(node, 10, signal, gi) for _ in range(8)]
    if threshold_ratio > 1:
        assert intervals[:6] == [MINIMUM_INTERVAL_SECONDS] * 6
    else:
        assert intervals[0] == ELEVATED_INTERVAL_SECONDS
    assert intervals[-1] == expected


@pytest.mark.parametrize(("hours_left", "expected"), [(23, 1), (25, 8)])
def test_disk_that_fills_within_a_day_is_not_steady(hours_left: int, expected: float) -> None:
    node = Node(make_threshold(NODEFS, 7.5))
    observe_amount(node, 10, NODEFS, 8 + 8 * 10 / (hours_left * 3600))
    assert observe_amount(node, 10, NODEFS, 8) == expected
