"""Read from the usage history whether a disk is filling steadily, and which workload fills it.

Growth is steady if consecutive intervals each add to the usage that has stayed. A temporary file
therefore stops counting once it is deleted. A log flood shows in intervals of seconds, and a
nightly backup that is never deleted in intervals of a day.
"""

from collections.abc import Iterator, Mapping, Sequence
from itertools import pairwise
from statistics import median

from msgspec import Struct

from evictd.core.usage_history import OUTSIDE, UsageHistory
from evictd.evictor.attribution.disk.peaks import since_oversized_peak
from evictd.evictor.attribution.trend import INTERVALS, find_bounds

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
        if not (floors := _list_floors(history, TOTAL, spacing, INTERVALS)):
            return
        (start, low), (end, high), rates = floors[0], floors[-1], _list_rates(floors)
        is_steady = min(rates) >= STEADY_SHARE * (high - low) / (end - start) > 0
        if is_steady and not _is_cycle(history, floors[1][0], high, headroom):
            yield DiskTrend(
                amount=high - low,
                seconds=end - start,
                # The first interval may precede the growth, and the last may have a temporary file.
                per_second=median(rates),
                spacing_seconds=spacing,
            )


def _list_floors(
    history: UsageHistory, name: str, spacing: float, intervals: int
) -> list[tuple[float, float]]:
    """Return the time of each bound of the last intervals, with the least usage since then.

    A workload that is not running has no usage in the history, although its files remain.
    """
    usage = history.series[name].usage
    times = history.times[-len(usage) :]
    measured: Sequence[float] = usage if name == TOTAL else _fill_gaps(usage)
    return [(times[end], min(measured[end:])) for end in find_bounds(times, spacing, intervals)]


def _fill_gaps(usage: Sequence[float]) -> list[float]:
    filled = list(usage)
    for index in range(1, len(filled)):
        filled[index] = filled[index] or filled[index - 1]
    return filled


def _list_rates(floors: Sequence[tuple[float, float]]) -> list[float]:
    return [(high - low) / (end - start) for (start, low), (end, high) in pairwise(floors)]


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
    volumes. A workload must have grown in both of the last two intervals, so that neither its start
    nor the first measurement of a volume counts.
    """
    rates = {
        name: shares.get(series.uid or "", 1)
        * min(_list_rates(_list_floors(history, name, trend.spacing_seconds, 2)), default=0)
        for name, series in history.series.items()
        if name != TOTAL
    }
    name = max(rates, key=rates.__getitem__, default=None)
    is_known = name is not None and rates[name] >= trend.per_second - sum(rates.values())
    return (name, rates[name]) if name and is_known else None
