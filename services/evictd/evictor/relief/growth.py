"""Measure how far a consumer has grown beyond its own earlier peak.

Noise, garbage collection and daily cycles soon stop setting new peaks. A leak keeps setting them,
whatever its speed or shape.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Sequence
from enum import Enum, auto
from heapq import heappop, heappush
from itertools import accumulate, pairwise
from math import inf

from msgspec import Struct, structs

from evictd.evictor.relief.usage_history import DAY_SECONDS, UsageHistory

SIMILAR_FRACTION = 0.9
"""Usage that comes this close to a peak counts as reaching it."""
PEAK_LIFETIME_RATIO = 2
"""A peak is forgotten after this many times the span over which it was reached. A single import
therefore expires soon, while a recurring peak does not."""
STEADY_SHARE = 1 / 6
"""Growth is steady if each third of its period accounts for at least this share of it."""
PAUSE_SLICES = 10
PAUSE_RATIO = 2
"""Growth has ended once its last tenth has taken this many times as long as any other tenth."""
START_UP_SECONDS = 900.0
"""If usage halves within this time, the peak before it was a start-up spike and does not count."""
STEP_SECONDS = 2.0
"""A rise belongs to the step that breached a threshold if it came at most this much earlier."""
ROUNDING_SECONDS = 1e-6
ENDED_SECONDS = DAY_SECONDS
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
        if spike := _count_start_up_spike(times, usage):
            times, usage = times[spike:], usage[spike:]
        self.usage: float = usage[-1]
        self.times: tuple[float, ...] = times
        self.levels: list[float] = []
        valid: list[tuple[float, float]] = []  # a heap of negated levels, with their expiry
        if series.initial is not None and first and not spike:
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
        before = self.levels[index]
        while index < len(self.times) - 2 and self.levels[index + 1] <= before:
            index += 1
        elapsed = self.times[-1] - self.times[index]
        return Growth(before=before, usage=self.usage, seconds=elapsed, shape=shape)

    def steady_growth(self, parts: int = 3, share: float = STEADY_SHARE) -> Growth | None:
        """Return the largest steady growth that is still under way, if there is any.

        A rise is steady if each of its `parts` periods accounts for at least `share` of it.
        """
        now, seconds_max = self.times[-1], inf
        # Largest first, and shortest among equals, so that few need the costlier checks.
        starts = sorted(self._find_starts(parts, share), key=lambda start: start[1] - self.usage)
        for start, before in starts:
            least = (self.usage - before) * share
            if now - start > seconds_max or not self._rises_in_each_part(start, parts, least):
                continue
            growth = Growth(
                before=before, usage=self.usage, seconds=now - start, shape=Shape.STEADY
            )
            *earlier, latest = self._measure_slices(growth)
            if latest <= PAUSE_RATIO * max(earlier):
                return growth
            seconds_max = min(seconds_max, latest)
        return None

    def _find_starts(self, parts: int, share: float) -> Iterator[tuple[float, float]]:
        """Yield each time at which a steady rise may have begun, latest first, with its peak.

        A rise between two samples may have been a jump, so the others must supply the other shares.
        """
        last = self.levels[-1]
        rises, jump, following = 0, 0.0, last
        for start, before in zip(self.times[-2::-1], self.levels[-2::-1], strict=True):
            if following > before:
                rises, jump = rises + 1, max(jump, following - before)
            following = before
            least = (self.usage - before) * share
            if rises >= parts and 0 < least * (parts - 1) <= last - before - jump:
                yield start, before

    def _rises_in_each_part(self, start: float, parts: int, least: float) -> bool:
        """Whether the peak rose by `least` in each of `parts` equal periods since `start`."""
        now, later = self.times[-1], self.levels[-1]
        for part in range(parts - 1, -1, -1):
            earlier = self.at(start + (now - start) * part / parts)
            if later - earlier < least:
                return False
            later = earlier
        return True

    def _measure_slices(self, growth: Growth) -> list[float]:
        """Return the seconds that each tenth of a rise took, except the first, up to now."""
        now = self.times[-1]
        first = bisect_right(self.times, now - growth.seconds + ROUNDING_SECONDS) - 1
        times, records = self.times[first:], list(accumulate(self.levels[first:], max))
        reached = []
        for number in range(1, PAUSE_SLICES):
            level = records[0] + (self.levels[-1] - records[0]) * number / PAUSE_SLICES
            index = max(1, bisect_left(records, level))
            fraction = (level - records[index - 1]) / (records[index] - records[index - 1] or 1)
            reached.append(times[index - 1] + (times[index] - times[index - 1]) * fraction)
        return [end - start for start, end in pairwise((*reached, now))]


def _count_start_up_spike(times: Sequence[float], usage: Sequence[float]) -> int:
    """Return how many of the first intervals belong to a start-up spike; 0 if there was none."""
    count = bisect_right(times, times[0] + START_UP_SECONDS)
    for index, peak in enumerate(accumulate(usage[:count], max)):
        if 0 < usage[index] < peak / 2:
            return index
    return 0


def measure_growth(
    history: UsageHistory, name: str, breach_seconds: float = 0, significant: float = 0
) -> Growth | None:
    """Return the consumer's growth, or None if it is within its earlier peak.

    `breach_seconds` is how long the pressure has lasted. A rise that has ended is considered only
    if the consumer's other growth is less than `significant`.
    """
    peaks = Peaks(history, name)
    growth = peaks.rise_within(breach_seconds + STEP_SECONDS, Shape.STEP)
    if (steady := peaks.steady_growth()) is not None and steady.amount >= growth.amount / 2:
        larger = max(steady, growth, key=lambda rise: rise.amount)
        growth = structs.replace(larger, shape=Shape.STEADY)
    if growth.amount < significant:
        ended = peaks.rise_within(breach_seconds + ENDED_SECONDS, Shape.ENDED)
        growth = max(growth, ended, key=lambda rise: rise.weight)
    return growth if growth.amount > 0 else None


def estimate_growth_limit(history: UsageHistory, name: str, least: float = 0) -> float:
    """Return an upper bound of `measure_growth` cheaply, and only a rough one below `least`."""
    series = history.series[name]
    latest: float = series.usage[-1]
    if latest < least:
        return latest
    lowest: float = min(series.usage)
    return latest - (lowest if series.initial is None else min(lowest, series.initial))
