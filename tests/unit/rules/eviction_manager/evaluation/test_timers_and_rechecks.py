"""The evaluator's timers, sampling gaps and rechecks after a reclaim."""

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
from evictd.core.effects import Publish, Tick, WakeAt
from evictd.messages.observations import NODE_EXPIRY_SECONDS
from evictd.rules.eviction_manager.evaluation.state import ObservationUpdate, ReclaimUpdate
from evictd.rules.eviction_manager.evaluation.thresholds import (
    is_fresh_reading,
    update_last_observed,
)
from evictd.workers.evaluator.step import is_node_expired
from evictd_schemas import Moment, Observation, OrderStatus, SignalReading, StepOutcome

HOURS = 3600.0


def tick_after(node: Node, after: float) -> float:
    """Advance the clock, deliver a tick and return the next timer deadline."""
    node.seconds += after
    node.feed(Tick())
    (wake,) = (effect for effect in node.effects if isinstance(effect, WakeAt))
    return wake.boot_seconds


def observation_at(
    seconds: float, *, memory: float = 0.5, uptime: bool = True
) -> ObservationUpdate:
    """Build an observation at this time, with or without a boot ID and uptime."""
    return ObservationUpdate(
        observation=Observation(
            node="edge",
            time=START + timedelta(seconds=seconds),
            sequence=int(10 * seconds),
            boot_id="boot" if uptime else None,
            uptime_seconds=seconds if uptime else None,
            signals={MEMORY: SignalReading(available=int(memory * GI), capacity=8 * GI)},
        )
    )


def finished_reclaim(finished: Moment | None, *, steps: bool = True) -> ReclaimUpdate:
    return ReclaimUpdate(
        status=OrderStatus(
            order_uid="u",
            state="Finished",
            steps=(StepOutcome(step="images"),) if steps else (),
            finished=finished,
        )
    )


def test_observation_without_interval_sets_only_expiry_timer() -> None:
    node = Node(make_threshold(MEMORY, 1))
    node.observe(10, memory=4)
    assert tick_after(node, 10 * HOURS) == 10 + NODE_EXPIRY_SECONDS
    assert not any(isinstance(effect, Publish) for effect in node.effects)


def test_expiry_timer_repeats_daily() -> None:
    """The local node is never dropped, so its timer must not fire in a busy loop."""
    node = Node(make_threshold(MEMORY, 1))
    node.observe(10, memory=4)
    assert tick_after(node, NODE_EXPIRY_SECONDS) == node.seconds + NODE_EXPIRY_SECONDS


def test_stale_node_keeps_only_expiry_timer() -> None:
    node = Node(make_threshold(MEMORY, 1))
    node.observe(10, memory=4, interval=10)
    assert tick_after(node, 30) == 10 + NODE_EXPIRY_SECONDS
    assert condition_statuses(node.state.pressure) == ["Unknown"] * 3
    assert tick_after(node, 30) == 10 + NODE_EXPIRY_SECONDS
    assert not any(isinstance(effect, Publish) for effect in node.effects)


def test_expiry_timer_works_at_boot_time_zero() -> None:
    node = Node(make_threshold(MEMORY, 1))
    node.observe(0, memory=4)
    assert tick_after(node, 5) == NODE_EXPIRY_SECONDS


def test_reclaim_without_finish_time_triggers_no_recheck() -> None:
    node = Node(make_threshold(NODEFS, 1))
    node.observe(nodefs=0.5)
    node.feed(finished_reclaim(None))
    assert node.state.reclaimed is None


def test_reclaim_without_steps_triggers_no_recheck() -> None:
    node = Node(make_threshold(NODEFS, 1))
    pressure = node.observe(nodefs=0.5)
    assert pressure is not None
    node.feed(finished_reclaim(pressure.observed, steps=False))
    assert node.state.reclaimed is None


def test_reclaim_before_first_pass_triggers_no_recheck() -> None:
    node = Node(make_threshold(NODEFS, 1))
    node.observe(nodefs=0.5, is_retained=True)
    node.reclaimed()
    assert node.state.reclaimed is None


def test_recheck_needs_observation_at_or_after_reclaim() -> None:
    node = Node(make_threshold(MEMORY, 1, reclaim_gi=1))
    node.feed(observation_at(10))
    node.feed(finished_reclaim(Moment(time=START, boot_id="boot", uptime_seconds=20)))
    node.feed(observation_at(19))
    assert node.state.reclaimed is not None
    node.feed(observation_at(20))
    assert node.state.reclaimed is None


def test_recheck_uses_wall_clock_without_uptime() -> None:
    node = Node(make_threshold(MEMORY, 1, reclaim_gi=1))
    node.feed(observation_at(10, uptime=False))
    node.feed(finished_reclaim(Moment(time=START + timedelta(seconds=20))))
    node.feed(observation_at(19, uptime=False))
    assert node.state.reclaimed is not None
    node.feed(observation_at(20, memory=1.5, uptime=False))
    assert node.state.reclaimed is None
    assert not threshold_status(node.state.pressure).met


def test_host_profile_schedules_no_recheck() -> None:
    node = Node(make_threshold(NODEFS, 1), profile=HOST)
    node.observe(nodefs=0.5)
    node.reclaimed()
    assert node.state.reclaimed is None


@pytest.mark.parametrize(
    ("last_boot", "last_seconds", "kept"),
    [
        ("one", 90, True),
        ("one", 100, True),
        ("one", 110, False),
        ("two", 110, True),
        (None, 110, True),
    ],
)
def test_only_future_time_from_another_boot_is_reset(
    last_boot: str | None, last_seconds: float, *, kept: bool
) -> None:
    last = Moment(time=START + timedelta(seconds=last_seconds), boot_id=last_boot)
    now = Moment(time=START + timedelta(seconds=100), boot_id="two")
    assert update_last_observed((), {"MemoryPressure": last}, now) == {
        "MemoryPressure": last if kept else now
    }


def test_gap_clears_minimum_reclaim_of_soft_thresholds_only() -> None:
    node = Node(
        make_threshold(MEMORY, 1, 0, reclaim_gi=2), make_threshold(MEMORY, 2, 5, reclaim_gi=2)
    )
    node.observe(memory=0.5, interval=10)
    before = node.observe(10, memory=0.5, interval=10)
    assert [threshold_status(before, index).due for index in (0, 1)] == [True, True]
    after = node.observe(31, memory=2.5, interval=10)
    assert [threshold_status(after, index).met for index in (0, 1)] == [True, False]


def test_missing_reading_is_not_fresh() -> None:
    last = SignalReading(available=1, capacity=2, time=START)
    assert not is_fresh_reading(None, None)
    assert not is_fresh_reading(None, last)
    assert is_fresh_reading(last, None)


@pytest.mark.parametrize("grace", [0.5, 1])
def test_gap_resets_even_a_short_grace_period(grace: float) -> None:
    node = Node(make_threshold(MEMORY, 1, grace))
    node.observe(memory=0.5, interval=10)
    assert threshold_status(node.observe(10, memory=0.5, interval=10)).due
    after = node.observe(31, memory=0.5, interval=10)
    assert after is not None
    assert threshold_status(after).first_observed == after.observed


def test_node_expires_exactly_one_day_after_last_observation() -> None:
    node = Node(make_threshold(MEMORY, 1))
    assert not is_node_expired(node.state, node.now)
    node.observe(100, memory=4)
    node.seconds += NODE_EXPIRY_SECONDS - 1
    assert not is_node_expired(node.state, node.now)
    node.seconds += 1
    assert is_node_expired(node.state, node.now)
