"""Read from the usage history whether a disk is filling steadily, and which workload fills it.

As for memory, growth is steady if consecutive intervals each set a new high. A log flood shows in
intervals of seconds, and a nightly backup that is never deleted in intervals of a day.
"""

from collections.abc import Iterator, Mapping
from itertools import pairwise

from msgspec import Struct

from evictd.core.usage_history import OUTSIDE, UsageHistory
from evictd.evictor.attribution.disk.peaks import since_oversized_peak
from evictd.evictor.attribution.trend import INTERVALS, list_peaks, measure_rate

TOTAL = OUTSIDE
"""The name of the whole file system in a disk's history."""
LASTING_SECONDS = 9 * 3_600.0
"""Growth that has been steady for this long is not a download, a build or a backup."""
SPACINGS_SECONDS = tuple(LASTING_SECONDS / INTERVALS * 2 ** (step / 2) for step in range(-21, 7))
"""From 7 s to a day."""
STEADY_SHARE = 0.5
"""In steady growth, every interval has at least this fraction of the average rate."""
CYCLES = 2
"""Usage that has dropped this often from its present level is expected to do so again.

A single drop may have been an operator's cleanup.
"""


class DiskTrend(Struct, frozen=True, kw_only=True):
    """A file system's steady growth by `amount` in the last intervals of `spacing_seconds`."""

    amount: float
    seconds: float
    per_second: float
    spacing_seconds: float


def list_trends(history: UsageHistory, headroom: float) -> Iterator[DiskTrend]:
    """Yield the steady growth at each spacing, unless it is a cycle that fits into `headroom`."""
    for spacing in SPACINGS_SECONDS:
        if not (peaks := list_peaks(history, TOTAL, spacing, INTERVALS)):
            return
        (start, low), (second_start, second_low), (end, high) = peaks[0], peaks[1], peaks[-1]
        rates = [(b - a) / (later - time) for (time, a), (later, b) in pairwise(peaks)]
        is_steady = min(rates) >= STEADY_SHARE * (high - low) / (end - start) > 0
        if is_steady and not _is_cycle(history, start, high, headroom):
            yield DiskTrend(
                amount=high - low,
                seconds=end - start,
                # The growth may have begun within the first interval.
                per_second=(high - second_low) / (end - second_start),
                spacing_seconds=spacing,
            )


def _is_cycle(history: UsageHistory, before_seconds: float, level: float, headroom: float) -> bool:
    usage = since_oversized_peak(history.series[TOTAL].usage, headroom)
    earlier = zip(history.times[-len(usage) :], pairwise(usage), strict=False)
    drops = sum(high >= level > low for time, (high, low) in earlier if time < before_seconds)
    return drops >= CYCLES


def find_writer(
    history: UsageHistory, trend: DiskTrend, shares: Mapping[str, float]
) -> tuple[str, float] | None:
    """Return the fastest writer's name and rate, unless the growth that none explains is faster.

    `shares` has, by UID, the part of a workload's growth that is not due to others who share its
    volumes.
    """
    rates = {
        name: measure_rate(history, name, trend.spacing_seconds, INTERVALS - 1)
        * shares.get(series.uid or "", 1)
        for name, series in history.series.items()
        if name != TOTAL
    }
    name = max(rates, key=rates.__getitem__, default=None)
    is_known = name is not None and rates[name] >= trend.per_second - sum(rates.values())
    return (name, rates[name]) if name and is_known else None
