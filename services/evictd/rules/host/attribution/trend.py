"""Read from the usage history whether a consumer is growing steadily.

This is the test that `evaluation/decline.py` applies to a signal, turned around: noise, garbage
collection and a single allocation soon stop setting new highs, and a leak keeps setting them.

A *consumer* is a workload or host process, and `name` is the key of its series in the history.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Sequence
from datetime import datetime
from itertools import pairwise

from msgspec import Struct

from evictd.core import structs
from evictd.core.usage.history import UsageHistory

SPACINGS_SECONDS = (4.0, 30.0, 300.0)
"""Short intervals detect a fast leak, and long ones a slow leak in noise."""
INTERVALS = 3
"""Consecutive intervals that must each set a new high."""
WINDOW_SECONDS_MIN = 15.0
"""Longer than the default sampling interval, so that one flat sample does not end a trend."""


class SteadyTrend(Struct, frozen=True):
    """Steady growth. Its rate is measured over the last `window_seconds`."""

    per_second: float
    window_seconds: float


def has_just_risen(history: UsageHistory, name: str) -> bool:
    """Return whether a consumer's latest sample is above the one before. This is cheap."""
    series = history.series.get(name)
    return series is not None and len(series.usage) > 1 and series.usage[-1] > series.usage[-2]


def select_run(history: UsageHistory, name: str, start_time: datetime | None) -> UsageHistory:
    """Return one consumer's samples since it started, or since evictd last ended its growth.

    The peak of an earlier run would hide the rise of this one.
    """
    series = history.series[name]
    since_seconds = series.since_seconds
    if start_time and history.moment and start_time <= history.moment.time:
        age_seconds = (history.moment.time - start_time).total_seconds()
        since_seconds = max(since_seconds, history.times[-1] - age_seconds)
    count = max(1, len(history.times) - bisect_left(history.times, since_seconds))
    run = structs.replace(series, usage=series.usage[-count:])
    return structs.replace(history, series={name: run})


def find_trend(history: UsageHistory, name: str, least_per_second: float) -> SteadyTrend | None:
    """Return a new trend if consecutive intervals, and the last few seconds, rose at this rate."""
    if measure_rate(history, name, SPACINGS_SECONDS[0]) <= least_per_second:
        return None
    for spacing in reversed(SPACINGS_SECONDS):
        if measure_rate(history, name, spacing, INTERVALS) > least_per_second:
            trend = SteadyTrend(0, max(WINDOW_SECONDS_MIN, 2 * spacing))
            return continue_trend(history, name, trend, least_per_second)
    return None


def continue_trend(
    history: UsageHistory, name: str, trend: SteadyTrend, least_per_second: float
) -> SteadyTrend | None:
    """Return a known trend with its present rate, or None if that is no longer high enough.

    The short intervals show at once that growth has become faster. The average over several
    windows keeps noise from postponing the expected time.
    """
    rate = max(
        measure_rate(history, name, trend.window_seconds),
        measure_rate(history, name, SPACINGS_SECONDS[0], INTERVALS, trend.window_seconds),
    )
    if rate <= least_per_second:
        return None
    average = measure_rate(history, name, INTERVALS * trend.window_seconds)
    return SteadyTrend(max(rate, average), trend.window_seconds)


def measure_rate(
    history: UsageHistory, name: str, spacing: float, intervals: int = 1, lookback: float = 0
) -> float:
    """Return the slowest rise per second of the peak usage, in the last intervals of `spacing`.

    Intervals end at samples, so that a single step falls into only one. The first peak is that
    of the interval before them, or of `lookback` seconds. A history that is too short gives 0.
    """
    usage = history.series[name].usage
    times = history.times[-len(usage) :]
    if not (ends := find_bounds(times, spacing, intervals)):
        return 0.0
    first = bisect_right(times, times[ends[0]] - max(spacing, lookback))
    peaks = [(times[end], max(usage[first : end + 1])) for end in ends]
    return float(min((high - low) / (end - start) for (start, low), (end, high) in pairwise(peaks)))


def find_bounds(times: Sequence[float], spacing: float, intervals: int) -> list[int]:
    """Return the indexes that bound the last intervals of at least `spacing`; none if too few."""
    ends = [len(times) - 1]
    for _ in range(intervals):
        ends.insert(0, bisect_right(times, times[ends[0]] - spacing) - 1)
        if ends[0] < 0:
            return []
    return ends
