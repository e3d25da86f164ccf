"""Measure how far a consumer has grown beyond its own earlier peak.

Noise, garbage collection and daily cycles soon stop setting new peaks. A leak keeps setting them,
whatever its speed or shape.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Iterator
from enum import Enum, auto
from heapq import heappop, heappush
from itertools import accumulate

from msgspec import Struct, structs

from evictd.evictor.relief.usage_history import DAY_SECONDS, UsageHistory

SIMILAR_FRACTION = 0.9
"""Usage that comes this close to a peak counts as reaching it."""
PEAK_LIFETIME_RATIO = 2
"""A peak is forgotten after this many times the span over which it was reached. A start-up spike
or a single import therefore expires soon, while a recurring peak does not."""
STEADY_SHARE = 1 / 6
"""Growth is steady if each third of its period accounts for at least this share of it."""
STEP_SECONDS = 2.0
"""A rise belongs to the step that breached a threshold if it came at most this much earlier."""
ENDED_SECONDS = 3_600.0
ENDED_WEIGHT = 0.1
"""A rise that has ended counts for `ENDED_SECONDS`, at this fraction of its size."""


class Shape(Enum):
    """How a consumer has grown."""

    STEADY = auto()
    """It has set new peaks throughout the period, and is still doing so."""
    STEP = auto()
    """It rose at once, as the threshold was breached or since then."""
    ENDED = auto()
    """It rose earlier, and the rise fitted."""


class Growth(Struct, frozen=True, kw_only=True):
    """A rise from the earlier peak (`before`) to the current `usage` within `seconds`."""

    before: float
    usage: float
    seconds: float
    shape: Shape

    @property
    def amount(self) -> float:
        return self.usage - self.before

    @property
    def is_material(self) -> bool:
        """Whether the earlier peak is too low to count as similar to the usage."""
        return self.before < self.usage * SIMILAR_FRACTION

    @property
    def per_second(self) -> float:
        """The rate at which it may continue."""
        return 0.0 if self.shape is Shape.ENDED else self.amount / self.seconds

    @property
    def weight(self) -> float:
        """The amount by which consumers are compared."""
        return self.amount * (ENDED_WEIGHT if self.shape is Shape.ENDED else 1)


class Peaks:
    """One consumer's current `usage`, and the peak (`levels`) that applied at each of `times`."""

    def __init__(self, history: UsageHistory, name: str) -> None:
        series = history.series[name]
        offset = len(history.times) - len(series.usage)
        first = min(
            bisect_left(history.times, series.since_seconds, offset), len(history.times) - 1
        )
        times, usage = history.times[first:], series.usage[first - offset :].tolist()
        self.usage: float = usage[-1]
        self.times: tuple[float, ...] = times
        self.levels: list[float] = []
        valid: list[tuple[float, float]] = []  # a heap of negated levels, with their expiry
        if series.initial is not None and first:
            self.times = (history.times[first - 1], *times)
            self.levels.append(series.initial)
            valid.append((-series.initial, series.since_seconds + DAY_SECONDS))
        records = list(accumulate(usage, max))
        for time, level in zip(times, usage, strict=True):
            reached = times[bisect_left(records, level * SIMILAR_FRACTION)]
            heappush(valid, (-level, time + PEAK_LIFETIME_RATIO * (time - reached)))
            while valid[0][1] < time:
                heappop(valid)
            self.levels.append(-valid[0][0])

    def at(self, seconds: float) -> float:
        """Return the peak at a time that does not precede the first of `times`.

        It is interpolated, because samples come ever faster as a threshold nears.
        """
        index = bisect_right(self.times, seconds, hi=len(self.times) - 1)
        start, before = self.times[index - 1], self.levels[index - 1]
        fraction = (seconds - start) / (self.times[index] - start)
        return before + (self.levels[index] - before) * fraction

    def rise_within(self, seconds: float, shape: Shape) -> Growth:
        """Compare the usage with the peak at the last sample that is at least `seconds` old."""
        index = max(0, bisect_right(self.times, self.times[-1] - seconds) - 1)
        elapsed = self.times[-1] - self.times[index]
        return Growth(before=self.levels[index], usage=self.usage, seconds=elapsed, shape=shape)

    def _steady_rises(self, parts: int, share: float) -> Iterator[Growth]:
        """Yield the rises, shortest first, in which each of `parts` periods has its `share`.

        A rise between two samples may have been a jump, so the others must supply the other shares.
        """
        now, at = self.times[-1], self.at
        rises, jump, following = 0, 0.0, self.levels[-1]
        for start, before in zip(self.times[-2::-1], self.levels[-2::-1], strict=True):
            rises += following > before
            jump, following = max(jump, following - before), before
            least = (self.usage - before) * share
            if rises < parts or not 0 < least * (parts - 1) <= self.levels[-1] - before - jump:
                continue
            later = self.levels[-1]
            for part in range(parts - 1, -1, -1):
                earlier = at(start + (now - start) * part / parts)
                if later - earlier < least:
                    break
                later = earlier
            else:
                yield Growth(
                    before=before, usage=self.usage, seconds=now - start, shape=Shape.STEADY
                )

    def steady_growth(self, parts: int = 3, share: float = STEADY_SHARE) -> Growth | None:
        """Return the largest steady growth, if there is any."""
        return max(self._steady_rises(parts, share), key=lambda growth: growth.amount, default=None)


def measure_growth(history: UsageHistory, name: str, breach_seconds: float = 0) -> Growth | None:
    """Return the consumer's weightiest growth, or None if it is within its earlier peak.

    `breach_seconds` is how long the threshold has been met.
    """
    peaks = Peaks(history, name)
    step = peaks.rise_within(breach_seconds + STEP_SECONDS, Shape.STEP)
    ended = peaks.rise_within(breach_seconds + ENDED_SECONDS, Shape.ENDED)
    growth = max(step, ended, key=lambda rise: rise.weight)
    steady = peaks.steady_growth()
    if steady is not None and steady.weight >= growth.weight:
        return steady
    if steady is not None and growth is step and steady.amount >= step.amount / 2:
        return structs.replace(step, shape=Shape.STEADY)  # a step that is mostly steady growth
    return growth if growth.amount > 0 else None


def estimate_growth_limit(history: UsageHistory, name: str) -> float:
    """Return an upper bound of `measure_growth`, at a small part of its cost."""
    series = history.series[name]
    lowest: float = min(series.usage)
    latest: float = series.usage[-1]
    return latest - (lowest if series.initial is None else min(lowest, series.initial))
