"""Forecast whether a signal will reach its hard threshold before a soft grace period ends.

A grace period lets a brief drop in the signal pass. If the signal keeps declining, waiting would
turn a graceful eviction into a hard one. To ignore spikes, a forecast requires a decline in two
consecutive intervals and uses the slower rate.
"""

from collections.abc import Iterable, Iterator, Mapping
from datetime import datetime
from itertools import pairwise

from msgspec import Struct

from evictd.core import structs
from evictd.core.signals.thresholds import Readings, Threshold, ThresholdComparator
from evictd.core.time import elapsed_seconds
from evictd_schemas import Moment, Number, SignalReading

TREND_INTERVALS = 2
"""Consecutive intervals that must show a decline, which takes three samples without a gap."""
SAMPLES_MAX = TREND_INTERVALS + 2
"""Includes one spare sample, because the newest may be too close to its predecessor to count."""
INTERVAL_SECONDS_MIN = 1.0
"""Over a shorter interval, a single allocation would appear to be a trend."""
INTERVAL_SECONDS_MAX = 30.0
"""Samples further apart (three default sampling intervals) do not show the current trend."""


class Sample(Struct, frozen=True, kw_only=True):
    """A signal's value at the observation time `at`.

    `time`, the reading's timestamp, detects repeats.
    """

    at: Moment
    available: Number
    time: datetime | None = None


SampleHistory = dict[str, tuple[Sample, ...]]
"""Recent samples, oldest first, of each signal that has both a soft and a hard threshold."""


class Forecast(Struct, frozen=True, kw_only=True):
    """A prediction that the threshold `hard`, of `quantity`, triggers in `seconds` at this rate.

    `remaining_seconds` is the part of the soft grace period that is skipped as a result.
    """

    hard: Threshold
    quantity: float
    decline_per_second: float
    seconds: float
    remaining_seconds: float


def extend_history(
    history: Mapping[str, tuple[Sample, ...]],
    thresholds: Iterable[Threshold],
    readings: Readings,
    now: Moment,
) -> SampleHistory:
    """Add the current readings to the sample history. Pass an empty one after a gap or reboot."""
    configured = tuple(thresholds)
    hard = {threshold.signal for threshold in configured if threshold.hard}

    return {
        threshold.signal: _append_sample(
            history.get(threshold.signal, ()), readings[threshold.signal], now
        )
        for threshold in configured
        if not threshold.hard and threshold.signal in hard and threshold.signal in readings
    }


def decline_per_second(samples: tuple[Sample, ...]) -> float | None:
    """Return how fast a signal falls: the slower rate of its last two sampling intervals.

    None unless it fell in both.
    """
    # A newest sample that is too close to count can only show a recovery.
    intervals = list(pairwise(samples))
    if intervals and _interval_seconds(intervals[-1]) < INTERVAL_SECONDS_MIN:
        before, newest = intervals.pop()
        if newest.available > before.available:
            return None

    if len(intervals) < TREND_INTERVALS:
        return None
    slower = min(
        (before.available - after.available) / _interval_seconds((before, after))
        for before, after in intervals[-TREND_INTERVALS:]
    )
    return slower if slower > 0 else None


def forecast_hard_breach(
    comparator: ThresholdComparator,
    soft: Threshold,
    thresholds: Iterable[Threshold],
    *,
    readings: Readings,
    samples: tuple[Sample, ...],
    remaining_seconds: float,
) -> Forecast | None:
    """Predict the first hard threshold on `soft`'s signal to trigger within the remaining grace.

    Returns None if there is none. The other signals of a composite threshold are assumed constant.
    If `soft` is itself a forecast threshold, its grace period also ends once the hard threshold is
    nearer than the time already waited. The victim then gets at least half of the time between the
    two thresholds.
    """
    rate = decline_per_second(samples)
    if soft.hard or rate is None:
        return None

    reading = readings[soft.signal]
    limit_seconds = remaining_seconds
    if soft.is_forecast and remaining_seconds > 0:
        limit_seconds = max(remaining_seconds, soft.wait_seconds - remaining_seconds)

    forecasts = (
        Forecast(
            hard=threshold,
            quantity=float(comparator.absolute(threshold.value, reading.capacity)),
            decline_per_second=rate,
            seconds=seconds,
            remaining_seconds=remaining_seconds,
        )
        for threshold, distance in _measure_headroom(
            comparator, soft, thresholds, readings, reading
        )
        if (seconds := distance / rate + threshold.sustained_seconds) < limit_seconds
    )
    return min(forecasts, key=lambda forecast: forecast.seconds, default=None)


def _measure_headroom(
    comparator: ThresholdComparator,
    soft: Threshold,
    thresholds: Iterable[Threshold],
    readings: Readings,
    reading: SignalReading,
) -> Iterator[tuple[Threshold, float]]:
    """Yield the signal's distance to each hard threshold whose other conditions are already met."""
    for threshold in thresholds:
        if not threshold.hard or threshold.signal != soft.signal:
            continue

        # Ask whether the threshold would be met just below its own quantity.
        quantity = float(comparator.absolute(threshold.value, reading.capacity))
        below = structs.replace(reading, available=quantity - 1)
        if comparator.meets(threshold, {**readings, threshold.signal: below}, reclaim=False):
            yield threshold, max(0.0, reading.available - quantity)


def _append_sample(
    samples: tuple[Sample, ...], reading: SignalReading, now: Moment
) -> tuple[Sample, ...]:
    """Append a sample, replacing the newest one if that was too close to its predecessor."""
    if samples and reading.time is not None and samples[-1].time == reading.time:
        return samples
    sample = Sample(at=now, available=reading.available, time=reading.time)
    if len(samples) > 1 and _interval_seconds((samples[-2], samples[-1])) < INTERVAL_SECONDS_MIN:
        samples = samples[:-1]
    if samples and not 0 < _interval_seconds((samples[-1], sample)) <= INTERVAL_SECONDS_MAX:
        return (sample,)
    return (*samples, sample)[-SAMPLES_MAX:]


def _interval_seconds(interval: tuple[Sample, Sample]) -> float:
    return elapsed_seconds(interval[0].at, interval[1].at)
