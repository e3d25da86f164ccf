"""Read from the usage history whether a disk is filling steadily, and which workloads fill it.

Only the usage that has stayed counts, so a temporary file stops counting once it is deleted.
A log flood is steady in intervals of seconds, and a backup that is kept in intervals of days.

The *floor* at a sample is the least usage since then. Each *spacing* is one length of interval that
is tried. A *cycle* is a rise that is regularly deleted again, and *steps* are regular jumps that
stay.
"""

from collections.abc import Iterator, Mapping, Sequence
from itertools import accumulate, pairwise
from statistics import median

from msgspec import Struct

from evictd.core.usage.history import DAY_SECONDS, OUTSIDE, RETENTION_SECONDS, UsageHistory
from evictd.rules.host.attribution.disk.cycles import Cycle, find_remaining, list_cycles
from evictd.rules.host.attribution.disk.steadiness import PAUSE_SLICES, is_steady
from evictd.rules.host.attribution.disk.steps import Steps, measure_steps
from evictd.rules.host.attribution.trend import INTERVALS, find_bounds

TOTAL = OUTSIDE
"""The name of the whole file system in a disk's history."""
LASTING_SECONDS = 9 * 3_600.0
"""Growth that has been steady for this long is not a download, a build or a backup."""
SPACINGS_SECONDS = (
    *(LASTING_SECONDS / INTERVALS * 2 ** (step / 2) for step in range(-21, 11)),
    (RETENTION_SECONDS - DAY_SECONDS / 2) / INTERVALS,
)
"""From 7 s to nearly five days. Those above a day serve only for growth in steps."""
SLICES = 50
"""Even growth has ended once it has paused for a fiftieth of its duration."""


class DiskTrend(Struct, frozen=True, kw_only=True):
    """A file system's steady growth by `amount` in the last intervals of `spacing_seconds`.

    `until_peak` is what it will still add, if it repeats a cycle that fits on the disk.
    """

    amount: float
    seconds: float
    per_second: float
    spacing_seconds: float
    steps: Steps | None = None
    until_peak: float | None = None

    def find_seconds(self, headroom: float) -> float:
        """Return the time until it has used up `headroom`."""
        if self.steps is None:
            return headroom / self.per_second
        return max(1, self.steps.find_seconds(headroom))

    def has_ended(self, seconds: float, grown: float) -> bool:
        """Return whether the growth since the trend was measured is far behind it."""
        return self.per_second * seconds - grown > self.amount / PAUSE_SLICES


def list_trends(history: UsageHistory, headroom: float, available: float) -> list[DiskTrend]:
    """Return the steady growth at each spacing, up to the first that comes in steps.

    `headroom` is the part of `available` that may be used. A cycle that fits into it is left out.
    If the next regular step fits, only the trend of the steps is returned, because the shorter
    spacings would show the high rate during one step.
    """
    trends = []
    for trend in _measure_trends(history, available):
        if trend.steps is None:
            if trend.until_peak is None or trend.until_peak >= headroom:
                trends.append(trend)
        elif trend.steps.is_on_schedule and trend.steps.find_seconds(headroom) > 0:
            return [trend]
        else:
            return [*trends, trend]
    return trends


def _measure_trends(history: UsageHistory, available: float) -> Iterator[DiskTrend]:
    times, floors = _list_floors(history, TOTAL)
    cycles: list[Cycle] | None = None
    for spacing in SPACINGS_SECONDS:
        if not (bounds := find_bounds(times, spacing, INTERVALS)):
            return
        rise = (times[bounds[0] :], floors[bounds[0] :])
        seconds = times[-1] - times[bounds[0]]

        # The first interval may precede the growth, and the last may have a temporary file.
        rate = median(_list_rates(times, floors, bounds))
        if rate <= 0 or not is_steady(*rise, INTERVALS, SLICES):
            continue

        if (steps := measure_steps(*rise, LASTING_SECONDS)) or spacing <= DAY_SECONDS:
            cycles = list_cycles(history, available) if cycles is None else cycles
            yield DiskTrend(
                amount=floors[-1] - floors[bounds[0]],
                seconds=seconds,
                per_second=steps.per_period / steps.period_seconds if steps else rate,
                spacing_seconds=spacing,
                steps=steps,
                until_peak=find_remaining(cycles, seconds=seconds),
            )


def _list_floors(history: UsageHistory, name: str) -> tuple[Sequence[float], list[float]]:
    """Return the times of a consumer's samples, and the least usage since each.

    A workload that is not running has no usage in the history, although its files remain.
    """
    usage = list(history.series[name].usage)
    if name != TOTAL and 0 in usage:
        usage = list(accumulate(usage, lambda before, used: used or before))

    floors = list(accumulate(reversed(usage), min))[::-1]
    return history.times[-len(usage) :], floors


def _list_rates(times: Sequence[float], floors: Sequence[float], bounds: list[int]) -> list[float]:
    return [(floors[j] - floors[i]) / (times[j] - times[i]) for i, j in pairwise(bounds)]


def measure_writers(
    history: UsageHistory, trend: DiskTrend, shares: Mapping[str, float]
) -> dict[str, float]:
    """Return each writer's rate by name, and under `TOTAL` the rate that none explains.

    `shares` has, by UID, the part of a workload's growth that is not due to others who share its
    volumes. A workload must have grown in both of the last two intervals, so that neither its start
    nor the first measurement of a volume counts. The rates are scaled to that of the trend, which
    gives the forecast its times.
    """

    def measure(name: str) -> float:
        times, floors = _list_floors(history, name)
        bounds = find_bounds(times, trend.spacing_seconds, 2)
        return min(_list_rates(times, floors, bounds), default=0)

    rates = {
        name: shares.get(series.uid or "", 1) * measure(name)
        for name, series in history.series.items()
    }

    total = rates.pop(TOTAL)
    rates[TOTAL] = total - sum(rates.values())
    scale = trend.per_second / total if total else 1
    return {name: rate * scale for name, rate in rates.items() if rate > 0}
