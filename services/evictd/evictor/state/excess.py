"""Follow a workload's memory while it is above its restart level, and decide when to act."""

import math

from msgspec import Struct, structs

from evictd.core.restart_level import MemoryUse

SUSTAINED_SECONDS = 30.0
"""How long a workload may stay above its level."""
HORIZON_SECONDS = 10.0
"""It is restarted sooner if it would reach its limit in this time, the usual grace period."""
KILL_SECONDS = 1.5
"""It is killed this long before its limit, which covers one sample and the delivery of SIGKILL."""
RATE_SECONDS = 2.0
"""The span over which the growth toward the limit is measured."""
STEADY_SECONDS = 10.0
STEADY_FRACTION = 0.01
"""Usage is steady if it has gained less than this fraction in the last `STEADY_SECONDS`."""
RAISE_FRACTION = 0.1


class Excess(Struct, frozen=True, kw_only=True):
    """What is known about one instance that has been above its level. Times are in seconds.

    - `samples`: the recent times and usages of its present stay above the level; empty if below.
    - `since`, `last`: when that stay began, and when the instance was last above the level.
    - `raised_level`: replaces a configured level that is below the workload's normal size.
    - `notice`: the last event about this instance, which is not repeated.
    """

    samples: tuple[tuple[float, int], ...] = ()
    since: float = 0.0
    last: float = 0.0
    raised_level: int = 0
    notice: str = ""

    @property
    def seconds(self) -> float:
        """How long the present stay above the level has lasted."""
        return self.last - self.since if self.samples else 0.0

    def with_sample(self, use: MemoryUse, time: float) -> "Excess":
        """Return a copy that includes this sample."""
        if use.usage <= max(use.level, self.raised_level):
            return structs.replace(self, samples=())
        earlier = self.samples[self._index_before(time - STEADY_SECONDS) :]
        since = self.since if earlier else time
        return structs.replace(self, samples=(*earlier, (time, use.usage)), since=since, last=time)

    def with_raised_level(self, use: MemoryUse) -> "Excess":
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
        to_level = max(0, max(use.level, self.raised_level) - use.usage) / per_second
        to_limit = math.inf if use.headroom is None else use.headroom / per_second
        sustained = to_level + max(0, SUSTAINED_SECONDS - self.seconds)
        return min(sustained, max(to_level, to_limit - HORIZON_SECONDS))

    def is_kill_imminent(self, use: MemoryUse) -> bool:
        """Whether the kernel is about to kill the instance, at its latest rate of growth."""
        gain, seconds = self._gain(RATE_SECONDS)
        if use.headroom is None or gain <= 0:
            return False
        return use.headroom * seconds / gain <= KILL_SECONDS

    def is_steady(self, use: MemoryUse) -> bool:
        """Whether the instance has stopped growing."""
        is_safe = self.seconds_to_limit(use) > HORIZON_SECONDS
        return is_safe and self._gain(STEADY_SECONDS)[0] < use.usage * STEADY_FRACTION

    def _gain(self, span_seconds: float) -> tuple[int, float]:
        """Return the growth in bytes over about this span, and the seconds that it took."""
        if not self.samples:
            return 0, 0.0
        time, usage = self.samples[self._index_before(self.last - span_seconds)]
        return self.samples[-1][1] - usage, self.last - time

    def _index_before(self, time: float) -> int:
        """Return the index of the last sample up to this time, or else 0."""
        return max(0, sum(sampled <= time for sampled, _ in self.samples) - 1)
