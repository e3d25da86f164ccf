"""Convert usage histories, whose intervals grow with age, to equal steps of wall clock time.

A history stores each workload's peak usage per *interval*, and merges old intervals to save space.
A chart needs equal *steps* instead. Each step gets the highest value of the intervals that overlap
it.
"""

import math
from bisect import bisect_left, bisect_right
from collections.abc import Sequence

from evictd.core.usage.history import DAY_SECONDS, UsageHistory

SAMPLE_SECONDS_MAX = 60.0
AGE_SHARE_MAX = 0.25
"""Merged intervals span about a tenth of their age. A much longer one includes an outage."""


def list_end_times(history: UsageHistory) -> list[float]:
    """Return the Unix time at which each interval ends."""
    if history.moment is None:
        return []
    offset = history.moment.time.timestamp() - history.times[-1]
    return [offset + seconds for seconds in history.times]


class SteppedHistory:
    """Reads a history in the steps of `grid`, a range of Unix times.

    The history counts only up to the time `until`.
    """

    def __init__(self, history: UsageHistory, grid: range, until: float = math.inf) -> None:
        self.series = history.series
        ends = list_end_times(history)
        # An interval starts where the previous one ends. If that would make it implausibly long,
        # evictd was not running for part of it, and that part has no record.
        starts = [
            max(previous, end - _find_longest_span(ends[-1] - end))
            for previous, end in zip([*ends[:1], *ends], ends, strict=False)
        ]
        self._count = len(ends)
        # For each step, the first index and the end index of the intervals that overlap it.
        self._spans = [
            (bisect_left(ends, time), bisect_right(starts, min(time + grid.step, until)))
            if time < until
            else (0, 0)
            for time in grid
        ]

    def read(self, name: str) -> list[int | None]:
        """Return a workload's highest usage in each step, or None where it has no record."""
        usage = self.series[name].usage if name in self.series else ()
        missing = self._count - len(usage)  # the intervals before the workload first appeared
        return [
            int(max(usage[max(first - missing, 0) : end - missing]))
            if end > max(first, missing)
            else None
            for first, end in self._spans
        ]


def _find_longest_span(age_seconds: float) -> float:
    return max(SAMPLE_SECONDS_MAX, AGE_SHARE_MAX * min(age_seconds, DAY_SECONDS))


def build_grid(now: float, seconds: int, steps_max: int) -> range:
    """Return the start times of at most `steps_max` steps that cover the `seconds` up to `now`."""
    step = math.ceil(seconds / (steps_max - 1))
    return range(int((now - seconds) // step) * step, int(now) + 1, step)


def read_peaks(histories: Sequence[SteppedHistory], name: str) -> list[int | None]:
    """Return a workload's highest usage in each step according to any of the histories."""
    steps = zip(*(history.read(name) for history in histories), strict=True)
    return [max((value for value in values if value is not None), default=None) for values in steps]
