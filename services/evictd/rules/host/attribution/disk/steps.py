"""Measure the steps in which a steady rise of disk usage comes, as with backups that are kept.

An average rate would put the threshold between two steps, up to a whole period off.
"""

import math
from collections.abc import Sequence
from itertools import pairwise
from statistics import median

from msgspec import Struct

from evictd.rules.host.attribution.disk.peaks import OVERSHOOT_SHARE

STEPS_MIN = 3
STEP_RATE_RATIO = 3
"""During a step, usage grows at least this many times as fast as on average."""
JITTER_SHARE = 0.25
"""Steps are regular if each pause differs from the usual one by at most this fraction."""


class Steps(Struct, frozen=True, kw_only=True):
    """Usage that gains `per_period` in every `period_seconds`, of which `size` comes at once.

    The latest step began `age_seconds` ago, and usage has `grown` this much since then.
    """

    size: float
    per_period: float
    period_seconds: float
    age_seconds: float
    grown: float

    def find_seconds(self, headroom: float) -> float:
        """Return the time until the step that exceeds `headroom`; negative once that has begun."""
        periods = max(0, math.floor((headroom + self.grown - self.size) / self.per_period) + 1)
        return periods * self.period_seconds - self.age_seconds

    @property
    def is_on_schedule(self) -> bool:
        """Whether the steps that are due, and the usual growth between them, explain the usage."""
        periods = self.age_seconds / self.period_seconds
        due = 1 + OVERSHOOT_SHARE + math.floor(periods + JITTER_SHARE)
        return self.grown <= due * self.size + periods * max(0, self.per_period - self.size)


def measure_steps(
    times: Sequence[float], levels: Sequence[float], pause_seconds: float
) -> Steps | None:
    """Return the regular steps, at least `pause_seconds` apart, that make up most of a rise."""
    amount = levels[-1] - levels[0]
    fast = STEP_RATE_RATIO * amount / (times[-1] - times[0])

    # Add up the fast intervals of each step, by the index at which it starts.
    sizes: dict[int, float] = {}
    start = 0
    for index in range(len(times) - 1):
        gain = levels[index + 1] - levels[index]
        if gain >= fast * (times[index + 1] - times[index]):
            if not sizes or times[index] - times[start] >= pause_seconds:
                start = index
            sizes[start] = sizes.get(start, 0) + gain

    # The large steps must make up half of the rise, and come at regular times.
    sizes = {index: size for index, size in sizes.items() if size >= max(sizes.values()) / 2}
    if len(sizes) < STEPS_MIN or sum(sizes.values()) < amount / 2:
        return None
    pauses = [times[later] - times[earlier] for earlier, later in pairwise(sizes)]
    period = median(pauses)
    if any(abs(pause - period) > JITTER_SHARE * period for pause in pauses):
        return None

    last = max(sizes)
    return Steps(
        size=median(sizes.values()),
        per_period=median(levels[later] - levels[earlier] for earlier, later in pairwise(sizes)),
        period_seconds=period,
        age_seconds=times[-1] - times[last],
        grown=levels[-1] - levels[last],
    )
