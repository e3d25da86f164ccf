"""A soft grace period ends early if the trend would reach the hard threshold first."""

from datetime import timedelta

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec import structs
from tests.unit.workers.evaluator.harness import (
    GI,
    MEMORY,
    START,
    Node,
    make_threshold,
    threshold_status,
)

from evictd.core.compiled_config import HOST, KUBELET, Profile
from evictd.core.signals.thresholds import Amount, Part, Threshold
from evictd.rules.eviction_manager.evaluation.hard_threshold_forecast import (
    INTERVAL_SECONDS_MAX,
    SAMPLES_MAX,
    SampleHistory,
    decline_per_second,
    extend_history,
)
from evictd_schemas import Moment, SignalReading

SOFT, HARD = 5, 3.5
"""The soft and hard thresholds in GiB."""


def due_per_sample(
    *amounts: float,
    grace: float = 15,
    after: float = 2,
    profile: Profile = HOST,
    hard: Threshold | None = None,
    interval: float = 10,
    swap: float | None = None,
) -> list[bool]:
    """Return whether the soft threshold is due after each memory reading."""
    node = Node(
        make_threshold(MEMORY, SOFT, grace), hard or make_threshold(MEMORY, HARD), profile=profile
    )
    signals = {} if swap is None else {"swap": swap}
    return [
        threshold_status(node.observe(after, memory=amount, interval=interval, **signals)).due
        for amount in amounts
    ]


def test_steep_decline_ends_grace_period_early() -> None:
    """At 0.25 GiB/s, the hard threshold is 2.4 s away at the third sample."""
    assert due_per_sample(5.1, 4.6, 4.1) == [False, False, True]


def test_kubelet_profile_waits_for_full_grace_period() -> None:
    assert due_per_sample(5.1, 4.6, 4.1, profile=KUBELET) == [False, False, False]


def test_slow_decline_keeps_grace_period() -> None:
    """At 0.05 GiB/s, the hard threshold is 20 s away."""
    assert due_per_sample(4.7, 4.6, 4.5, after=2) == [False, False, False]
    assert due_per_sample(4.7, 4.6, 4.5, after=2, grace=25) == [False, False, True]


def test_breach_exactly_at_end_keeps_grace_period() -> None:
    assert due_per_sample(4.9, 4.8, 4.7, after=2, grace=28) == [False, False, False]
    assert due_per_sample(4.9, 4.8, 4.7, after=2, grace=28.1) == [False, False, True]


@pytest.mark.parametrize(
    "amounts",
    [
        (4.9, 4.9, 4.0),  # a single drop
        (4.9, 4.0, 4.0),  # the decline has stopped
        (4.9, 4.0, 4.3),  # the signal recovers
        (4.0, 4.9, 4.0),
    ],
)
def test_trend_requires_two_consecutive_declines(amounts: tuple[float, ...]) -> None:
    assert due_per_sample(*amounts) == [False, False, False]


def test_slower_of_last_two_declines_is_used() -> None:
    """The rates are 0.02 and 0.4 GiB/s. At the slower one, the hard threshold is 28 s away."""
    assert due_per_sample(4.9, 4.86, 4.06, after=2) == [False, False, False]
    assert due_per_sample(4.9, 4.86, 4.06, 3.9, after=2) == [False, False, False, True]


def test_gap_resets_trend() -> None:
    node = Node(make_threshold(MEMORY, SOFT, 60), make_threshold(MEMORY, HARD), profile=HOST)
    for amount in (4.9, 4.7):
        node.observe(2, memory=amount, interval=5)
    assert not threshold_status(node.observe(16, memory=4.5, interval=5)).due
    assert not threshold_status(node.observe(2, memory=4.3, interval=5)).due
    assert threshold_status(node.observe(2, memory=4.1, interval=5)).due


def test_reboot_resets_trend() -> None:
    node = Node(make_threshold(MEMORY, SOFT, 60), make_threshold(MEMORY, HARD), profile=HOST)
    for amount in (4.9, 4.7):
        node.observe(2, memory=amount)
    node.boot = "another"
    assert not threshold_status(node.observe(2, memory=4.5)).due
    assert not threshold_status(node.observe(2, memory=4.3)).due
    assert threshold_status(node.observe(2, memory=4.1)).due


def test_rapid_samples_form_trend_only_after_two_seconds() -> None:
    amounts = [4.9 - 0.05 * step for step in range(14)]
    assert due_per_sample(*amounts, after=0.25) == [False] * 8 + [True] * 6


def test_repeated_reading_does_not_break_trend() -> None:
    """Disk statistics are refreshed less often than observations are published."""
    node = Node(make_threshold(MEMORY, SOFT, 60), make_threshold(MEMORY, HARD), profile=HOST)
    for gi, taken in ((4.9, 0), (4.7, 4), (4.7, 4), (4.5, 8)):
        reading = SignalReading(
            available=int(gi * GI),
            capacity=8 * GI,
            time=START + timedelta(seconds=taken),
        )
        last = threshold_status(node.observe(3, readings={MEMORY: reading}))
    assert last.due


COMPOSITE = Threshold(
    signal=MEMORY,
    value=Amount(quantity=int(HARD * GI)),
    any_of=(Part(signal="swap.available", value=Amount(quantity=GI), met_when_absent=True),),
)


def test_forecast_assumes_other_signals_stay_constant() -> None:
    """While swap is available, the composite hard threshold cannot be met."""
    assert due_per_sample(5.1, 4.6, 4.1, hard=COMPOSITE) == [False, False, True]
    assert due_per_sample(5.1, 4.6, 4.1, hard=COMPOSITE, swap=0.5) == [False, False, True]
    assert due_per_sample(5.1, 4.6, 4.1, hard=COMPOSITE, swap=2) == [False, False, False]


def test_hard_threshold_of_other_signal_is_ignored() -> None:
    other = make_threshold("nodefs.available", 100)
    assert due_per_sample(5.1, 4.6, 4.1, hard=other) == [False, False, False]


def test_condition_message_explains_forecast() -> None:
    node = Node(make_threshold(MEMORY, SOFT, 15), make_threshold(MEMORY, HARD), profile=HOST)
    for amount in (5.0, 4.75, 4.5):
        pressure = node.observe(2, memory=amount)
    assert pressure is not None
    assert pressure.conditions[0].message == (
        "memory.available is 4.5Gi, below the soft threshold 5Gi; falling by 128Mi "
        "per second, it would reach the hard threshold 3.5Gi in 8 s, so the remaining"
        " 13 s of the grace period are skipped"
    )


MOMENTS = st.lists(
    st.tuples(st.floats(0, 2 * INTERVAL_SECONDS_MAX), st.integers(0, 8 * GI)), max_size=20
)


@given(MOMENTS)
def test_history_and_decline_rate_are_bounded(
    steps: list[tuple[float, int]],
) -> None:
    thresholds = (make_threshold(MEMORY, SOFT, 15), make_threshold(MEMORY, HARD))
    trail: SampleHistory = {}
    seconds = 0.0
    node = Node()
    for after, amount in steps:
        seconds += after
        moment = Moment(time=node.now.utc, boot_id="boot", uptime_seconds=seconds)
        readings = {MEMORY: SignalReading(available=amount, capacity=8 * GI)}
        trail = extend_history(trail, thresholds, readings, moment)
        samples = trail[MEMORY]
        assert len(samples) <= SAMPLES_MAX
        rate = decline_per_second(samples)
        if rate is not None:
            assert len(samples) >= 3
            assert 0 < rate <= samples[0].available - samples[-1].available + 8 * GI
            assert samples[-1].available <= samples[-2].available


def test_condition_message_leaves_the_timing_of_a_forecast_threshold_to_the_evictor() -> None:
    hard = make_threshold(MEMORY, HARD)
    decline = Part(signal=MEMORY, value=hard.value, within_seconds=90)
    soft = structs.replace(make_threshold(MEMORY, SOFT, 15), all_of=(decline,), is_forecast=True)
    node = Node(soft, hard, profile=HOST)
    for quarters in range(40, 17, -1):
        pressure = node.observe(2, memory=quarters / 4)
    assert threshold_status(pressure).due
    assert pressure.conditions[0].message.endswith("below the soft threshold 5Gi")
