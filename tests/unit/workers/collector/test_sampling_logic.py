"""The collector's pure functions: sample scheduling and observation limits."""

from collections.abc import Callable
from datetime import UTC, datetime
from typing import Any

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from evictd.core.time import Now
from evictd.workers.collector import events, schedule
from evictd.workers.collector import observation as collector_observation
from evictd.workers.collector.schedule import SamplingIntervals
from evictd_schemas import (
    MemoryStatistics,
    Observation,
    Pod,
    PodStatistics,
    Pressure,
    SignalReading,
)

TIME = datetime(2026, 1, 1, tzinfo=UTC)
INTERVALS = SamplingIntervals(interval_seconds=10, minimum_seconds=0.1)


def pressure(delay: float | None) -> Pressure:
    return Pressure(
        node="edge",
        time=TIME,
        sequence=1,
        conditions=(),
        thresholds=(),
        next_observation_seconds=delay,
    )


def pod(name: str, uses: int = 0, uid: str | None = None, runtime: str = "stub") -> Pod:
    return Pod(
        namespace="shop",
        name=name,
        uid=uid or f"uid-of-{name}",
        runtime=runtime,
        stats=PodStatistics(memory=MemoryStatistics(working_set_bytes=uses)),
    )


def test_default_delay_is_the_sampling_interval() -> None:
    assert schedule.delay_after_sample(None, INTERVALS) == 10
    assert schedule.delay_after_sample(10.2, INTERVALS) == 10


@pytest.mark.parametrize(
    ("interval", "elapsed", "gap"), [(10, 30, False), (10, 30.1, True), (1, 15, False)]
)
def test_gap_must_exceed_fifteen_seconds_and_three_intervals(
    interval: float, elapsed: float, gap: bool
) -> None:
    assert schedule.is_gap(elapsed, SamplingIntervals(interval_seconds=interval)) is gap


def test_delay_after_a_gap_is_250_ms() -> None:
    assert schedule.delay_after_sample(3600, INTERVALS) == 0.25


def test_delay_requested_by_the_evaluator_is_clamped() -> None:
    assert schedule.delay_after_pressure(pressure(0.5), INTERVALS) == 0.5
    assert schedule.delay_after_pressure(pressure(0.001), INTERVALS) == 0.1
    assert schedule.delay_after_pressure(pressure(60), INTERVALS) == 10
    assert schedule.delay_after_pressure(pressure(None), INTERVALS) == 10


@given(st.none() | st.floats(min_value=0, max_value=1e6))
def test_any_requested_delay_stays_within_the_configured_intervals(delay: float | None) -> None:
    assert 0.1 <= schedule.delay_after_pressure(pressure(delay), INTERVALS) <= 10


def memory(available_mib: int, **views: int) -> SignalReading:
    """Return a memory reading with a capacity of 1 GiB."""
    shown = views or {"working_set": available_mib}
    return SignalReading(
        available=available_mib << 20,
        capacity=1 << 30,
        views={name: view << 20 for name, view in shown.items()},
    )


@pytest.mark.parametrize(
    ("headroom_mib", "decline_mib", "expected"),
    [(1 << 20, 0, 1), (768, 0, 0.25), (1, 0, 0.1), (1, -50, 0.1), (20, 200, 0.05), (0, 200, 0.002)],
)
def test_memory_is_polled_more_often_as_a_threshold_nears(
    headroom_mib: int, decline_mib: int, expected: float
) -> None:
    assert schedule.memory_poll_interval(headroom_mib << 20, decline_mib << 20) == expected


def test_ten_percent_memory_drop_is_detected() -> None:
    assert schedule.has_memory_dropped(memory(500), memory(450))
    assert not schedule.has_memory_dropped(memory(500), memory(451))
    assert not schedule.has_memory_dropped(memory(500), memory(900))


def test_small_drop_on_a_nearly_full_host_is_ignored() -> None:
    """With a capacity of 1 GiB, the drop must be at least 4 MiB."""
    assert not schedule.has_memory_dropped(memory(10), memory(7))
    assert schedule.has_memory_dropped(memory(10), memory(6))


def test_drop_in_either_memory_view_is_detected() -> None:
    sampled = memory(500, working_set=500, mem_available=800)
    assert schedule.has_memory_dropped(sampled, memory(500, working_set=500, mem_available=700))
    assert not schedule.has_memory_dropped(sampled, memory(100, another=1))


def observation(pods: tuple[Pod, ...]) -> Observation:
    readings = collector_observation.Readings(
        now=Now(boot_seconds=5.5, utc=TIME),
        signals={"pid.available": SignalReading(available=1, capacity=2)},
        layout=None,
        pods=pods,
        pods_complete=True,
    )
    return collector_observation.build_observation(
        readings, node="edge", sequence=7, boot_id="b", interval_seconds=10
    )


def test_small_observation_is_not_truncated() -> None:
    original = observation((pod("web", 5),))
    assert collector_observation.truncate(original) == collector_observation.TruncatedObservation(
        observation=original
    )


def test_truncation_keeps_the_largest_pods_and_marks_the_list_incomplete() -> None:
    pods = tuple(pod(f"pod-{number}", uses=number) for number in range(100))
    truncated = collector_observation.truncate(observation(pods), bytes_max=5000)
    kept = truncated.observation.pods or ()
    assert len(msgspec.json.encode(truncated.observation)) <= 5000
    assert not truncated.observation.pods_complete
    assert truncated.cut == 100 - len(kept) > 0
    assert [item.name for item in kept] == [f"pod-{n}" for n in range(100 - len(kept), 100)]


@given(st.integers(0, 300), st.integers(1500, 60_000))
def test_no_observation_is_larger_than_allowed(count: int, bytes_max: int) -> None:
    pods = tuple(pod(f"pod-{number}", uses=number * 7919 % 1000) for number in range(count))
    truncated = collector_observation.truncate(observation(pods), bytes_max)
    assert len(msgspec.json.encode(truncated.observation)) <= bytes_max
    assert truncated.cut + len(truncated.observation.pods or ()) == count


def test_duplicate_pod_name_is_dropped_with_a_warning() -> None:
    pods, problems = collector_observation.drop_duplicate_names(
        [pod("web", runtime="docker"), pod("web", uid="other")]
    )
    assert [item.runtime for item in pods] == ["docker"]
    assert problems == (
        (
            "shop/web in stub is not watched, because docker has a workload of that name, which "
            "still is. Rename one of them"
        ),
    )


def test_source_failure_is_reported_once_until_it_recovers() -> None:
    build: Callable[..., tuple[Any, ...]] = events.build_failure_events
    first = build({}, {"memory": "odd"}, "edge", TIME)
    assert [effect.event.data["message"] for effect in first] == ["memory cannot be read: odd"]
    assert build({"memory": "odd"}, {"memory": "odder"}, "edge", TIME) == ()
    assert len(build({}, {"memory": "odd"}, "edge", TIME)) == 1
