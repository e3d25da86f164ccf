"""Follow a workload's memory while it is above its restart level, and decide when to act.

The *level* is the workload's `restartAbove` setting, and the *limit* is its cgroup's memory limit.
In a `MemoryUse`, `headroom` is what is left below the limit, and `kill_headroom` adds the swap that
the workload may still use.
"""

import math
from itertools import pairwise

from msgspec import Struct

from evictd.core import structs
from evictd.core.workload_rules.restart_level import MemoryUse

SUSTAINED_SECONDS = 30.0
"""How long a workload may stay above its level."""
HORIZON_SECONDS = 10.0
"""It is restarted sooner if it would reach its limit in this time, the usual grace period."""
KILL_SECONDS = 1.5
"""It is killed this long before the kernel would, which covers a sample and SIGKILL's delivery."""
TREND_PERIODS = 3
"""A kill needs growth in this many successive periods. One allocation can span two of them."""
PERIOD_SECONDS = (0.2, 0.9, 1.9)
"""The minimum lengths of those periods. The longer ones reveal a leak that grows in chunks."""
RATE_SECONDS = 2.0
"""The span over which the growth toward the limit is measured."""
STEADY_SECONDS = 10.0
STEADY_FRACTION = 0.01
"""Usage is steady if it has gained less than this fraction in the last `STEADY_SECONDS`."""
RAISE_FRACTION = 0.1

type Samples = tuple[tuple[float, int], ...]
"""Times in seconds and usages in bytes, oldest first."""


class Excess(Struct, frozen=True, kw_only=True):
    """What is known about one instance that has been above its level. Times are in seconds.

    A *stay* is an unbroken time above the level. There are two series of usages:

    - `samples` covers only the present stay, and is empty below the level. It decides on a restart,
      for which the rise to the level must not count.
    - `kill_trend` also has usages below the level, and the polls between samples. It decides on a
      kill, which cannot wait for a series to build up above the level.

    The other fields:

    - `since`, `last`: when the stay began, and when the instance was last above the level.
    - `raised_level`: replaces a configured level that is below the workload's normal size.
    - `notice`: the last event about this instance, which is not repeated.
    """

    samples: Samples = ()
    kill_trend: Samples = ()
    since: float = 0.0
    last: float = 0.0
    raised_level: int = 0
    notice: str = ""

    @property
    def is_above_level(self) -> bool:
        return bool(self.samples)

    @property
    def seconds(self) -> float:
        """How long the present stay above the level has lasted."""
        return self.last - self.since if self.is_above_level else 0.0

    def with_polls(self, polls: Samples, time: float) -> Excess:
        """Return a copy that includes the usages polled between the last sample and `time`."""
        trend = self.kill_trend
        for poll_time, usage in polls[-TREND_PERIODS:]:
            if trend and trend[-1][0] < poll_time < time:
                trend = _add_sample(trend, poll_time, usage)
        return structs.replace(self, kill_trend=trend)

    def with_sample(self, use: MemoryUse, time: float) -> Excess:
        """Return a copy that includes this sample."""
        trend = _add_sample(self.kill_trend, time, use.usage)
        if use.usage <= max(use.level, self.raised_level):
            return structs.replace(self, samples=(), kill_trend=trend)
        since = self.since if self.is_above_level else time
        samples = _add_sample(self.samples, time, use.usage)
        return structs.replace(self, samples=samples, kill_trend=trend, since=since, last=time)

    def with_raised_level(self, use: MemoryUse) -> Excess:
        """Return a copy whose level is a tenth above this usage, or halfway to the limit."""
        margin = use.usage * RAISE_FRACTION
        if use.headroom is not None:
            margin = min(margin, use.headroom / 2)
        return structs.replace(self, samples=(), raised_level=int(use.usage + margin))

    def seconds_to_limit(self, use: MemoryUse) -> float:
        """Return when the growth above the level reaches the limit; infinite if it does not.

        The rise to the level does not count, so that a single step is no trend. Growth is spread
        over at least a second, because noise between two close samples is none either.
        """
        gain, seconds = self._gain(RATE_SECONDS)
        if use.headroom is None or gain <= 0:
            return math.inf
        return use.headroom * max(seconds, 1.0) / gain

    def is_due(self, use: MemoryUse) -> bool:
        """Whether the instance has stayed above its level, or is heading for its limit."""
        return self.seconds >= SUSTAINED_SECONDS or self.seconds_to_limit(use) <= HORIZON_SECONDS

    def seconds_until_due(self, use: MemoryUse, per_second: float) -> float:
        """Return when `is_due` will hold if the usage keeps growing at this rate."""
        level = max(use.level, self.raised_level)
        to_level = max(0, level - use.usage) / per_second
        to_limit = math.inf if use.headroom is None else use.headroom / per_second

        # Either condition of `is_due` suffices, but neither holds before the level is reached.
        until_sustained = to_level + max(0, SUSTAINED_SECONDS - self.seconds)
        until_near_limit = max(to_level, to_limit - HORIZON_SECONDS)
        return min(until_sustained, until_near_limit)

    def is_kill_imminent(self, use: MemoryUse) -> bool:
        """Whether sustained growth is about to exhaust both the instance's limit and its swap."""
        if use.kill_headroom is None or not self.is_above_level:
            return False
        rate = max(_measure_sustained_rate(self.kill_trend, seconds) for seconds in PERIOD_SECONDS)
        return rate > 0 and use.kill_headroom <= rate * KILL_SECONDS

    def is_steady(self, use: MemoryUse) -> bool:
        """Whether the instance has stopped growing."""
        is_safe = self.seconds_to_limit(use) > HORIZON_SECONDS
        gain, _ = self._gain(STEADY_SECONDS)
        return is_safe and gain < use.usage * STEADY_FRACTION

    def _gain(self, span_seconds: float) -> tuple[int, float]:
        """Return the growth in bytes over about this span, and the seconds that it took."""
        if not self.is_above_level:
            return 0, 0.0
        time, usage = self.samples[_index_before(self.samples, self.last - span_seconds)]
        return self.samples[-1][1] - usage, self.last - time


def _add_sample(samples: Samples, time: float, usage: int) -> Samples:
    """Append a sample, and drop those that neither `STEADY_SECONDS` nor a trend reaches back to."""
    earlier = tuple(sample for sample in samples if sample[0] < time)
    steady_start = _index_before(earlier, time - STEADY_SECONDS)
    trend_start = max(0, len(earlier) - TREND_PERIODS)
    return (*earlier[min(steady_start, trend_start) :], (time, usage))


def _index_before(samples: Samples, time: float) -> int:
    """Return the index of the last sample up to this time, or else 0."""
    return max(0, sum(sampled <= time for sampled, _ in samples) - 1)


def _measure_sustained_rate(samples: Samples, period_seconds: float) -> float:
    """Return the slowest growth in the last `TREND_PERIODS` periods, in bytes per second.

    Their total is spread over at least a second. Returns 0 if the samples cover fewer periods.
    """
    edges = _pick_period_edges(samples, period_seconds)
    periods = list(pairwise(edges))
    if len(periods) < TREND_PERIODS:
        return 0.0

    rates = [(after - before) / (end - start) for (start, before), (end, after) in periods]
    first_time, first_usage = edges[0]
    last_time, last_usage = edges[-1]
    overall_rate = (last_usage - first_usage) / max(last_time - first_time, 1.0)
    return min(*rates, overall_rate)


def _pick_period_edges(samples: Samples, period_seconds: float) -> Samples:
    """Return the samples that begin and end up to `TREND_PERIODS` successive periods.

    The last period ends with the latest sample, and each lasts at least `period_seconds`.
    """
    newest_first: list[tuple[float, int]] = []
    latest_allowed = math.inf
    for time, usage in reversed(samples):
        if time <= latest_allowed and len(newest_first) <= TREND_PERIODS:
            newest_first.append((time, usage))
            latest_allowed = time - period_seconds
    return tuple(reversed(newest_first))
