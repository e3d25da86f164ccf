"""Sample history, decline rates and hard threshold forecasts."""

from datetime import timedelta

import pytest
from tests.unit.workers.evaluator.harness import (
    GI,
    MEMORY,
    NODEFS,
    START,
    Node,
    make_threshold,
    threshold_status,
)

from evictd.core.compiled_config import HOST
from evictd.core.signals.thresholds import Amount, Threshold, ThresholdComparator
from evictd.rules.eviction_manager.evaluation.hard_threshold_forecast import (
    INTERVAL_SECONDS_MAX,
    SAMPLES_MAX,
    Forecast,
    Sample,
    SampleHistory,
    decline_per_second,
    extend_history,
    forecast_hard_breach,
)
from evictd_schemas import Moment, SignalReading

SOFT, HARD = make_threshold(MEMORY, 5, 60), make_threshold(MEMORY, 3.5)


def at(seconds: float) -> Moment:
    return Moment(time=START + timedelta(seconds=seconds), boot_id="boot", uptime_seconds=seconds)


def reading(gi: float, seconds: float | None = None) -> SignalReading:
    time = None if seconds is None else START + timedelta(seconds=seconds)
    return SignalReading(available=int(gi * GI), capacity=8 * GI, time=time)


def build_history(*points: tuple[float, float]) -> tuple[Sample, ...]:
    """Return the sample history after the readings, each a (seconds, GiB) pair."""
    history: SampleHistory = {}
    for seconds, gi in points:
        history = extend_history(history, (SOFT, HARD), {MEMORY: reading(gi)}, at(seconds))
    return history[MEMORY]


def forecast_for(
    *thresholds: Threshold, newest: float = 4, soft: Threshold = SOFT, remaining: float = 60
) -> Forecast | None:
    """Return the forecast after memory declined by 1 GiB in each of two 8 s intervals."""
    samples = build_history((0, newest + 2), (8, newest + 1), (16, newest))
    return forecast_hard_breach(
        ThresholdComparator(),
        soft,
        thresholds,
        readings={MEMORY: reading(newest)},
        samples=samples,
        remaining_seconds=remaining,
    )


@pytest.mark.parametrize(
    ("thresholds", "kept"),
    [
        ((SOFT, HARD), [MEMORY]),
        ((SOFT,), []),
        ((HARD,), []),
        ((SOFT, make_threshold(NODEFS, 1)), []),
    ],
)
def test_history_requires_soft_and_hard_threshold(
    thresholds: tuple[Threshold, ...], kept: list[str]
) -> None:
    readings = {MEMORY: reading(4), NODEFS: reading(4)}
    assert list(extend_history({}, thresholds, readings, at(0))) == kept


def test_missing_reading_clears_history() -> None:
    history = extend_history({}, (SOFT, HARD), {MEMORY: reading(4)}, at(0))
    assert extend_history(history, (SOFT, HARD), {}, at(5)) == {}


def test_one_second_interval_counts() -> None:
    assert decline_per_second(build_history((0, 5), (1, 4.5), (2, 4))) == GI / 2


def test_fractional_decline_rate_counts() -> None:
    """For PIDs, one every four seconds can matter."""
    history: SampleHistory = {}
    for seconds, count in ((0, 12), (4, 11), (8, 10)):
        readings = {MEMORY: SignalReading(available=count, capacity=100)}
        history = extend_history(history, (SOFT, HARD), readings, at(seconds))
    assert decline_per_second(history[MEMORY]) == 0.25


def test_trend_needs_three_samples() -> None:
    assert decline_per_second(build_history((0, 5), (2, 4))) is None
    assert decline_per_second(build_history((0, 5))) is None
    assert decline_per_second(()) is None


@pytest.mark.parametrize(("gi", "rate"), [(3.9, GI / 2), (4, GI / 2), (4.1, None)])
def test_early_sample_ends_trend_only_if_signal_rises(gi: float, rate: float) -> None:
    assert decline_per_second(build_history((0, 5), (1, 4.5), (2, 4), (2.5, gi))) == rate


def test_early_sample_is_replaced_by_next() -> None:
    """Otherwise fast sampling would never produce a full interval."""
    samples = build_history((0, 5), (0.5, 4.75), (1, 4.5))
    assert [sample.at.uptime_seconds for sample in samples] == [0, 1]
    samples = build_history((0, 5), (1, 4.5), (1.5, 4.25), (1.75, 4.2))
    assert [sample.at.uptime_seconds for sample in samples] == [0, 1, 1.75]


def test_sample_after_full_interval_is_kept() -> None:
    samples = build_history((0, 5), (1, 4.5), (2, 4))
    assert [sample.at.uptime_seconds for sample in samples] == [0, 1, 2]


def test_oldest_samples_are_dropped() -> None:
    samples = build_history(*((2.0 * index, 5.0) for index in range(9)))
    assert len(samples) == SAMPLES_MAX
    assert samples[-1].at.uptime_seconds == 16


@pytest.mark.parametrize(
    ("step", "count"), [(INTERVAL_SECONDS_MAX, 2), (INTERVAL_SECONDS_MAX + 1, 1)]
)
def test_long_interval_resets_history(step: float, count: int) -> None:
    assert len(build_history((0, 5), (step, 4))) == count


def test_zero_interval_resets_history() -> None:
    assert [sample.available for sample in build_history((0, 5), (0, 4))] == [4 * GI]


def test_only_readings_with_equal_timestamps_are_skipped() -> None:
    history: SampleHistory = {}
    for seconds, taken in ((0, 0.0), (2, 0.0), (4, 4.0)):
        history = extend_history(history, (SOFT, HARD), {MEMORY: reading(4, taken)}, at(seconds))
    assert [sample.at.uptime_seconds for sample in history[MEMORY]] == [0, 4]
    assert len(build_history((0, 5), (2, 5), (4, 5))) == 3


def test_forecast_is_headroom_divided_by_rate() -> None:
    forecast = forecast_for(HARD)
    assert forecast is not None
    assert (forecast.seconds, forecast.decline_per_second, forecast.remaining_seconds) == (
        4,
        GI / 8,
        60,
    )


def test_earliest_hard_threshold_is_forecast() -> None:
    forecast = forecast_for(make_threshold(MEMORY, 3), HARD, make_threshold(MEMORY, 2))
    assert forecast is not None
    assert forecast.hard == HARD


def test_sustain_time_is_added_to_forecast() -> None:
    sustained = Threshold(signal=MEMORY, value=Amount(quantity=int(3.5 * GI)), sustained_seconds=10)
    forecast = forecast_for(sustained)
    assert forecast is not None
    assert forecast.seconds == 14
    assert forecast_for(sustained, remaining=14) is None
    assert forecast_for(sustained, remaining=14.1) is not None


def test_met_threshold_has_only_sustain_time_left() -> None:
    sustained = Threshold(signal=MEMORY, value=Amount(quantity=5 * GI), sustained_seconds=10)
    forecast = forecast_for(sustained)
    assert forecast is not None
    assert forecast.seconds == 10


def test_soft_thresholds_and_other_signals_are_not_forecast() -> None:
    assert forecast_for(make_threshold(MEMORY, 3.5, 10), make_threshold(NODEFS, 3.5)) is None


def test_sustain_time_of_hard_threshold_is_never_shortened() -> None:
    sustained = Threshold(signal=MEMORY, value=Amount(quantity=5 * GI), sustained_seconds=30)
    assert forecast_for(HARD, soft=sustained, remaining=30) is None
    node = Node(sustained, HARD, SOFT, profile=HOST)
    for gi in (4.9, 4.7, 4.5):
        pressure = node.observe(2, memory=gi)
    assert [threshold_status(pressure, index).due for index in (0, 1, 2)] == [False, False, True]


def test_no_forecast_after_grace_period() -> None:
    assert forecast_for(make_threshold(MEMORY, 4), remaining=0) is None
    assert forecast_for(make_threshold(MEMORY, 4.5), remaining=-5) is None
