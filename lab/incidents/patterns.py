"""Describe how a healthy consumer's memory usage varies. Nothing here depends on evictd.

Usage combines noise, a sawtooth of garbage collection, a daily cycle, a warm-up after every start,
and deployments whose releases differ in size.
"""

from bisect import bisect_right
from dataclasses import dataclass, field
from math import cos, exp, inf, log, tau
from random import Random

MIB = 1 << 20
GIB = 1 << 30
MINUTE = 60.0
HOUR = 3_600.0
DAY = 86_400.0
ALLOCATION_RATE_MAX = GIB
GARBAGE_RATE_MAX = 100 * MIB
NOISE_PERIODS = (10.0, 5 * MINUTE, 2 * HOUR)
RELEASE_SPREAD = 0.15
"""Each deployed release is up to this much smaller than the largest possible one."""
DAY_SPREAD = 0.4
"""Each day's cycle is up to this much weaker than the strongest possible one."""
DRAWS = 251


@dataclass(frozen=True, kw_only=True)
class Pattern:
    """The variation of usage, in fractions of its upper bound. The default is constant usage."""

    noise: float = 0
    garbage: float = 0
    collection_seconds: float = 1
    daily: float = 0
    busiest_at: float = 0
    cold: float = 0
    """The fraction that is missing when an instance starts."""
    warm_up_seconds: float = 1
    fills_linearly: bool = False
    """Whether it warms up like a bounded cache, instead of ever more slowly."""
    deployments: tuple[float, ...] = field(default=(), repr=False)
    draws: tuple[float, ...] = field(default=(0.0,) * DRAWS, repr=False)
    """Random numbers between 0 and 1, which make the usage a function of time alone."""

    @property
    def rise_rate(self) -> float:
        """Roughly the fraction by which garbage and noise can raise the usage in a second."""
        noise = sum(self.noise / period for period in NOISE_PERIODS) / len(NOISE_PERIODS)
        return self.garbage / self.collection_seconds + noise

    def level(self, seconds: float, age: float) -> float:
        """Return the fraction in use at a time, by an instance of the given age."""
        noise = 0.0
        for index, period in enumerate(NOISE_PERIODS):
            position, fraction = divmod(seconds / period, 1)
            at = (int(position) + 83 * index) % DRAWS
            noise += self.draws[at - 1] * (1 - fraction) + self.draws[at] * fraction
        days = (seconds - self.busiest_at) / DAY
        load = (1 + cos(tau * days)) / 2 * (1 - DAY_SPREAD * self.draws[round(days) % DRAWS])
        progress = age / self.warm_up_seconds
        missing = max(0, 1 - progress) if self.fills_linearly else exp(-3 * progress)
        release = self.draws[-bisect_right(self.deployments, seconds - age) % DRAWS]
        return (
            (1 - self.noise * noise / len(NOISE_PERIODS))
            * (1 - self.garbage * (1 - age / self.collection_seconds % 1))
            * (1 - self.daily * (1 - load))
            * (1 - self.cold * missing)
            * (1 - RELEASE_SPREAD * release)
        )

    def deployed_at(self, seconds: float, default: float) -> float:
        """Return the time of the latest deployment up to `seconds`."""
        index = bisect_right(self.deployments, seconds)
        return self.deployments[index - 1] if index else default


@dataclass(frozen=True, kw_only=True)
class Surge:
    """Healthy usage that rises by `amount` bytes from `start`, stays for `hold`, and may recur."""

    amount: float = 0
    start: float = 0
    rise: float = 1
    hold: float = inf
    period: float = inf

    def at(self, seconds: float) -> float:
        elapsed = max(0, seconds - self.start) % self.period
        return self.amount * min(1, elapsed / self.rise) * (elapsed < self.rise + self.hold)

    def next_edge(self, seconds: float) -> float:
        """Return the next time at which a rise begins or ends."""
        if not self.amount:
            return inf
        first = (
            seconds - max(0, seconds - self.start) % self.period
            if seconds > self.start
            else self.start
        )
        edges = (first, first + self.rise, first + self.period)
        return min((edge for edge in edges if edge > seconds + 1), default=inf)


def log_uniform(random: Random, low: float, high: float) -> float:
    return exp(random.uniform(log(low), log(high)))


def draw_times(random: Random, mean_interval: float, until: float) -> tuple[float, ...]:
    """Return the times of independent events."""
    times, time = [], 0.0
    while (time := time + random.expovariate(1 / mean_interval)) < until:
        times.append(time)
    return tuple(times)


def draw_pattern(random: Random, size: float, deployments: tuple[float, ...]) -> Pattern:
    """Return the pattern of a consumer that uses about `size` bytes."""
    garbage = random.uniform(0.1, 0.4) if random.random() < 0.4 else 0
    is_cache = random.random() < 0.25
    warm_up = (30 * MINUTE, 12 * HOUR) if is_cache else (10, 10 * MINUTE)
    return Pattern(
        noise=log_uniform(random, 0.01, 0.15),
        garbage=garbage,
        collection_seconds=max(
            log_uniform(random, 10, 10 * MINUTE), size * garbage / GARBAGE_RATE_MAX
        ),
        daily=random.uniform(0.1, 0.5) if random.random() < 0.5 else 0,
        busiest_at=random.uniform(0, DAY),
        cold=random.uniform(0.3, 0.9),
        warm_up_seconds=max(log_uniform(random, *warm_up), 3 * size / ALLOCATION_RATE_MAX),
        fills_linearly=is_cache and random.random() < 0.5,
        deployments=deployments,
        draws=tuple(random.random() for _ in range(DRAWS)),
    )
