"""Measure how far a consumer has grown above its baseline, from the usage history alone.

A *consumer* is a workload, a host process, or the usage outside all workloads. Usage *fits* while
the host is not under pressure. The *baseline* is a peak that the consumer reaches every day, so
garbage collection, a daily cycle and a nightly job are not growth. Growth that came quickly and
then fitted for long is *settled*, like a model that was loaded this morning.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Sequence
from copy import copy
from functools import cached_property
from itertools import accumulate, pairwise
from math import inf
from statistics import median_low
from typing import Self

from msgspec import Struct

from evictd.core.usage.baseline import BASELINE_DAYS, WINDOW_SECONDS, YOUNG_PERIODS
from evictd.core.usage.history import DAY_SECONDS, SPACING_SECONDS_MIN, HeldLevel, UsageHistory
from evictd.rules.host.attribution.trend import SPACINGS_SECONDS

SETTLED_FRACTION = 0.25
"""A rise is settled if it took at most this fraction of the time since it began.

A ratio makes the rule the same for seconds and for days.
"""
HORIZON_SECONDS = 60.0
"""How far growth is projected, and how far back its current rate is measured."""
STEP_SECONDS = 5.0
"""Samples come faster near a threshold, so one allocation can span several."""
DRIFT_FRACTION = 0.02
MEDIAN_SAMPLES = 25
"""Evenly spaced times weigh the history by duration, at a fixed cost."""
STEADY_SECONDS = 60.0
"""Usage is steady once it has stayed level for this long."""
STEADY_FRACTION = 0.25
"""Usage is level while it rises at no more than this fraction of the rate of its growth."""
HELD_SECONDS = 3_600.0
"""A level that has fitted for this long is remembered across a stop."""
BUILD_SECONDS = 3_600.0
"""A build's baseline is its lowest usage in this time, which is that of its idle builder.

The memory that a builder keeps must stop counting, but only after most builds have ended.
"""


class Growth(Struct, frozen=True, kw_only=True, dict=True):
    """A rise above a baseline that has lasted for `seconds`, and has fitted until `fitted_until`.

    `levels` has the highest usage so far at each of `times`, from the baseline to the usage now.
    """

    times: Sequence[float]
    levels: Sequence[float]
    seconds: float
    fitted_until: float

    @property
    def amount(self) -> float:
        return self.levels[-1] - self.levels[0]

    @cached_property
    def unsettled(self) -> float:
        """The amount without the largest rise that has settled.

        Each rise is credited with what it gained in the first quarter of the time since it began.

        For example, a service goes from 100Mi to 500Mi in its first minute, and leaks to 700Mi from
        minute 10 to minute 20. The first rise had gained 400Mi by minute 5, and the leak 50Mi by
        minute 12.5. The larger is settled, which leaves 200Mi of the 600Mi. An even leak from 100Mi
        to 700Mi would leave 450Mi.
        """
        end = self.fitted_until
        settled = (
            self._level_at(time + (end - time) * SETTLED_FRACTION) - level
            for time, (level, following) in zip(self.times, pairwise(self.levels), strict=False)
            if following > level and time < end
        )
        return self.amount - max(settled, default=0)

    @property
    def per_second(self) -> float:
        """The rate at which it may continue: its average, or that of the last minute if higher.

        A leak can follow slow drift, which lowers the average.
        """
        return max(self.amount / self.seconds, self.rise_within(HORIZON_SECONDS) / HORIZON_SECONDS)

    @property
    def peak_per_second(self) -> float:
        """The highest of its average and its latest rates. A rise within the noise has none."""
        noise = self.levels[-1] * DRIFT_FRACTION
        rises = ((self.rise_within(seconds), seconds) for seconds in SPACINGS_SECONDS)
        latest = (rise / seconds for rise, seconds in rises if rise >= noise)
        return max(self.per_second, self.amount / max(1, self.main_seconds), *latest)

    @property
    def main_seconds(self) -> float:
        """How long the rise has taken, without any drift just above the baseline before it."""
        level = self.levels[0] + DRIFT_FRACTION * self.amount
        index = max(1, bisect_right(self.levels, level, hi=len(self.levels) - 1))

        # Interpolate the time at which the usage passed that level.
        low, high = self.levels[index - 1 : index + 1]
        start, end = self.times[index - 1 : index + 1]
        reached = start + (end - start) * (level - low) / (high - low) if high > low else start
        return min(self.seconds, (self.times[-1] - reached) / (1 - DRIFT_FRACTION))

    @cached_property
    def largest_step(self) -> float:
        """The largest rise between two samples, or in `STEP_SECONDS` that ended as long ago."""
        latest = self.times[-1] - STEP_SECONDS
        longer = (
            self._level_at(min(start + STEP_SECONDS, latest)) - level
            for (start, end), level in zip(pairwise(self.times), self.levels, strict=False)
            if end < start + STEP_SECONDS and end < latest
        )
        between_samples = (high - low for low, high in pairwise(self.levels))
        return float(max((*between_samples, *longer)))

    def find_plateau(self, below: float) -> float | None:
        """Return the highest level under `below` that has lasted for much of the rise."""
        duration = max(STEADY_SECONDS, self.seconds * STEADY_FRACTION)
        rise = self.amount * min(1, duration / self.seconds) * STEADY_FRACTION
        least = self.levels[0] + self.amount * STEADY_FRACTION

        # Compare each level with the one that followed `duration` later.
        spans = (
            (level, self._level_at(time + duration))
            for time, level in zip(self.times, self.levels, strict=True)
            if level >= least and time + duration <= self.fitted_until
        )
        return max(
            (end for start, end in spans if end - start <= rise and end < below), default=None
        )

    def rise_within(self, seconds: float) -> float:
        """Return how much of the growth is at most this old."""
        return self.levels[-1] - self._level_at(max(self.times[0], self.times[-1] - seconds))

    def _level_at(self, time: float) -> float:
        """Interpolate the level, so that it does not depend on the sampling interval."""
        index = bisect_right(self.times, time, hi=len(self.times) - 1)
        fraction = (time - self.times[index - 1]) / (self.times[index] - self.times[index - 1])
        return self.levels[index - 1] + (self.levels[index] - self.levels[index - 1]) * fraction


class Timeline:
    """One consumer's `usage` at each of `times`, since it was first seen or its peaks were reset.

    The last `pressure_seconds` do not show that the usage fits. They neither raise the baseline nor
    settle any growth, so a leak that exhaustion has halted keeps its weight.
    """

    def __init__(self, history: UsageHistory, name: str, pressure_seconds: float = 0) -> None:
        series = history.series[name]
        offset = len(history.times) - len(series.usage)
        last = len(history.times) - 1

        # Find the first sample of this instance. The series is aligned with the newest time.
        first = min(bisect_left(history.times, series.since_seconds, offset), last)
        reset_seconds = series.since_seconds - SPACING_SECONDS_MIN
        if offset < first < last and history.times[first - 1] < reset_seconds:
            first += 1  # This interval was merged with one from before the reset, and has its peak.
        while first < last and series.initial is not None and not series.usage[first - offset]:
            first += 1  # It has not started again yet.
        self.times = history.times[first:]
        self.usage = series.usage[first - offset :]

        # Begin with the usage that the consumer has inherited, so that its first rise counts.
        started = max(series.since_seconds, history.times[max(0, first - 1)])
        if series.initial is not None and started < self.times[0]:
            self.times = (started, *self.times)
            self.usage.insert(0, series.initial)

        self._initial = series.initial
        self._inherited_steady = series.steady
        self._held = series.held
        self.fitted_until = history.times[-1] - pressure_seconds

    def _find_peak(self, start: float, end: float) -> float:
        """Return the highest usage in a period, or the last one before it if it has no sample."""
        stop = max(1, bisect_right(self.times, end))
        return float(max(self.usage[min(bisect_right(self.times, start), stop - 1) : stop]))

    @property
    def baseline(self) -> float:
        """The lowest peak of the earlier periods in which the consumer was running.

        After an eviction or a kill, the new instance inherits the old baseline until it has two
        days of history. Its own start is no guide, because it may be leaking already.

        For example, a service has peaked at 300Mi, 900Mi and 320Mi on three days, and at 800Mi in
        the last 24 hours. Its baseline is 300Mi. Another has leaked evenly from 100Mi to 600Mi in
        the 50 minutes since its start. Its periods last 10 minutes, so its baseline is 200Mi.
        """
        start = self.times[0]
        end = self.fitted_until
        days = (end - number * DAY_SECONDS for number in range(1, BASELINE_DAYS + 1))
        known = [day for day in days if day - start >= DAY_SECONDS / 2]
        if self._initial and len(known) < 2:
            return self._initial

        # A day on which the consumer did not run has a peak of 0, and does not count.
        peaks = [peak for day in known if (peak := self._find_peak(day - DAY_SECONDS, day))]
        if len(peaks) >= 2:
            return min(peaks)

        # A young consumer has no two days, so equal parts of its history take their place.
        ends = (start + (end - start) * part / YOUNG_PERIODS for part in range(1, YOUNG_PERIODS))
        first, *later = (self._find_peak(*period) for period in pairwise((-inf, *ends)))
        lowest_peak = min((first, *filter(None, later), *peaks))
        return max(self._initial or 0, lowest_peak)

    @property
    def usual(self) -> float:
        """The median usage, over the whole history."""
        start = self.times[0]
        step = (self.fitted_until - start) / MEDIAN_SAMPLES
        times = (start + step * (number + 0.5) for number in range(MEDIAN_SAMPLES))
        return float(median_low(self.usage[max(0, bisect_right(self.times, t) - 1)] for t in times))

    def find_steady(self, below: float = inf) -> float | None:
        """Return the highest usage that was held steadily, or None if none was.

        Unlike the baseline, this is never a point on a ramp. A level that was reached during the
        present growth counts only if it is under `below`.

        For example, a service uses 100Mi for 30 minutes and 400Mi for 15, and then leaks to 900Mi
        in 5. The result is 400Mi, or 100Mi if `below` is 300Mi. One that has leaked evenly from
        100Mi to 600Mi since its start has a baseline of 200Mi, but no steady usage.
        """
        baseline = self.baseline
        rise = self._end_at_final_peak().measure_growth(baseline)
        if rise is not None and (plateau := rise.find_plateau(below)) is not None:
            return plateau

        # The growth has no plateau, so look at the time before it began.
        growth = self.measure_growth(baseline)
        start = self.times[0]
        end = min(self.fitted_until, inf if growth is None else growth.times[0])
        if end - start < STEADY_SECONDS:
            return self._inherited_steady

        # The first half covers a warm-up, and the last quarter the beginning of the growth.
        # The value at `start` is left out, because it can be an inherited baseline.
        quarter = (end - start) / 4
        earlier = self._find_peak(start, end - 2 * quarter)
        later = self._find_peak(start, end - quarter)
        rate = 0 if growth is None else growth.amount / growth.seconds
        tolerance = max(rate * quarter * STEADY_FRACTION, later * DRIFT_FRACTION)
        if later - earlier > tolerance:
            return self._inherited_steady

        if baseline != self._initial:
            return baseline or None
        return max(min(baseline, later), self._inherited_steady or 0) or None

    def find_held_level(self) -> HeldLevel | None:
        """Return the highest level of the growth that has fitted for an hour, if any.

        If this instance has not held a higher one, that is the level which it has inherited.
        """
        baseline = self.baseline
        inherited = self._held if baseline == self._initial else None
        growth = self._end_at_final_peak().measure_growth(baseline)
        if growth is None:
            return inherited

        # Add up the time that was spent at each level, from the highest down.
        intervals = zip(self.usage[1:], pairwise(self.times), strict=True)
        spans = sorted(
            (
                (usage, min(end, self.fitted_until) - start)
                for usage, (start, end) in intervals
                if growth.times[0] <= start < self.fitted_until and usage > baseline
            ),
            reverse=True,
        )
        totals = list(accumulate(seconds for _, seconds in spans))
        if (index := bisect_left(totals, HELD_SECONDS)) == len(spans):
            return inherited

        level = spans[index][0]
        if inherited is not None and inherited.usage >= level:
            return inherited
        near = level - (level - baseline) * SETTLED_FRACTION
        return HeldLevel(level, sum(seconds for usage, seconds in spans if usage >= near))

    def find_regained_level(self) -> float | None:
        """Return the level of an earlier instance, if the usage has done no more than return to it.

        This settles a rise across a restart: the return must take at most a quarter of the time
        that the earlier instance spent near the level. That tells a need from a slow leak, which
        spends an hour at every level too. Usage is near a level within a quarter of the rise to it.

        For example, a service has gone from 100Mi to 500Mi, and is stopped after four hours above
        400Mi. If it is back at 400Mi within an hour, up to 600Mi is only a return. A leak that had
        spent those four hours above 400Mi would need twelve to get there again.
        """
        held = self._held
        if held is None or (baseline := self.baseline) != self._initial:
            return None

        margin = (held.usage - baseline) * SETTLED_FRACTION
        samples = zip(self.times, self.usage, strict=True)
        reached = next(
            (time for time, usage in samples if usage >= held.usage - margin), self.times[-1]
        )

        is_prompt = reached - self.times[0] <= held.seconds * SETTLED_FRACTION
        return held.usage if is_prompt and self.usage[-1] <= held.usage + margin else None

    def _end_at_final_peak(self) -> Self:
        """Drop the samples of an exit. Growth is capped at the last one, which would look level."""
        count = len(self.usage) - self.usage[::-1].index(self.final_peak)
        result = copy(self)
        result.times = self.times[:count]
        result.usage = self.usage[:count]
        result.fitted_until = min(self.fitted_until, result.times[-1])
        return result

    @property
    def final_peak(self) -> float:
        """The usage of an instance before its exit, which can take several samples."""
        return self._find_peak(self.fitted_until - HORIZON_SECONDS, inf)

    @property
    def is_new(self) -> bool:
        """Whether the consumer was added to the host within the last day."""
        return self._initial == 0 and self.fitted_until - self.times[0] < DAY_SECONDS

    def measure_growth(self, before: float) -> Growth | None:
        """Return the growth above a level, or None if the usage is within it."""
        times = self.times
        usage = self.usage
        current = float(self.usage[-1])
        if current <= before or len(times) < 2:
            return None

        # The rise began at the last sample within the level.
        first = max(0, bisect_right(times, self.fitted_until - WINDOW_SECONDS) - 1)
        start = next((i for i in range(len(times) - 2, first, -1) if usage[i] <= before), first)
        seconds = times[-1] - times[start]

        # A level that was reached before is settled, unless that was briefer than the present rise.
        earlier = (times[i] - times[i - 1] for i in range(first + 1, start) if usage[i] > before)
        if sum(earlier) >= seconds:
            start = first
        return self._trace(start, before, seconds, self.fitted_until)

    def measure_drift(self) -> Growth | None:
        """Return the growth since the history's first day, which the baseline follows if slow."""
        end = self.times[0] + DAY_SECONDS
        before = self._find_peak(-inf, end)
        if self.usage[-1] <= before:
            return None
        start = bisect_right(list(accumulate(self.usage, max)), before) - 1
        return self._trace(start, before, self.times[-1] - self.times[start], self.fitted_until)

    def measure_build(self) -> Growth | None:
        """Return a build's growth above its idle builder. Earlier builds raise no baseline."""
        times = self.times
        usage = self.usage
        first = min(bisect_left(times, self.fitted_until - BUILD_SECONDS), len(times) - 1)
        before = 0 if first == 0 and self._initial is not None else min(usage[first:])
        if usage[-1] <= before or len(times) < 2:
            return None

        start = next((i for i in range(len(times) - 2, 0, -1) if usage[i] <= before), 0)
        return self._trace(start, before, times[-1] - times[start], -inf)

    def _trace(self, start: int, before: float, seconds: float, fitted_until: float) -> Growth:
        # Follow the running peak, but never above the present usage.
        peaks = list(accumulate(self.usage[start + 1 :], max, initial=before))
        current = float(self.usage[-1])
        reached = bisect_right(peaks, current)
        levels = peaks[:reached] + [current] * (len(peaks) - reached)
        return Growth(
            times=self.times[start:], levels=levels, seconds=seconds, fitted_until=fitted_until
        )


class Measurement(Struct, frozen=True, kw_only=True, dict=True):
    """The growth in one history at its latest sample. Each consumer is measured at most once.

    `pressure_seconds` is how long the resource has been under pressure; None if it is not.
    """

    history: UsageHistory = UsageHistory()
    pressure_seconds: float | None = None

    @cached_property
    def _growth(self) -> dict[str, Growth | None]:
        return {}

    def has(self, name: str, uid: str) -> bool:
        """Return whether the history's latest sample of a consumer is from this instance."""
        return (series := self.history.series.get(name)) is not None and series.uid == uid

    def timeline_of(self, name: str) -> Timeline:
        return Timeline(self.history, name, self.pressure_seconds or 0)

    def growth_of(self, name: str) -> Growth | None:
        """Return a consumer's growth, or None if it is within its baseline."""
        if name not in self._growth:
            timeline = self.timeline_of(name)
            # No baseline is below the lowest usage, so idle consumers need none.
            has_risen = timeline.usage[-1] > min(timeline.usage)
            self._growth[name] = timeline.measure_growth(timeline.baseline) if has_risen else None
        return self._growth[name]
