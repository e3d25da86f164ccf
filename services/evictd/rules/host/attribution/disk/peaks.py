"""Tell a workload that keeps filling a disk from one that returns to an earlier peak.

An earlier peak is a harmless bound on the workload's usage as long as it fits into the free space.
Its age does not matter, because a writer that passes its peak can still be stopped in time.
"""

from array import array
from collections.abc import Mapping, Sequence
from itertools import accumulate

from msgspec import Struct

from evictd.core.time import has_rebooted
from evictd.core.usage.history import Series, UsageHistory, append, find_next_time
from evictd.rules.host.attribution.disk.steadiness import find_steady_start
from evictd_schemas import Moment

FITTING_SHARE = 0.9
"""A peak fits if returning to it takes at most this fraction of the free space."""
OVERSHOOT_SHARE = 0.1
"""Scans miss the top of a cycle, so usage may pass a peak by this fraction of the drop after it."""
SUSTAINED_SECONDS = 75.0
"""Steady growth must last this long. A one-minute burst can appear steady over almost as much."""
REPEAT_SECONDS = 5.0
"""A scan this soon after another, as after a reclaim, does not show that scans are frequent."""
STEADY_RATIO = 10
"""Write rates are comparable if they differ by at most this factor."""
RESOLUTION = 0.2
"""Steady growth is measured from samples that are at least this fraction of their age apart."""


class PeakComparison(Struct, frozen=True, kw_only=True):
    """A workload's disk usage in relation to its earlier peak. See `DiskGrowth`.

    `sustained` is its steady rise, or 0 if that may be a burst. `until_peak` is what it may write
    until it passes the peak, or None if no peak bounds it.
    """

    sustained: int = 0
    until_peak: int | None = None


def record_usage(
    history: UsageHistory | None, moment: Moment, usage: Mapping[str, int]
) -> UsageHistory:
    """Add each workload's disk usage, by UID, and forget the workloads that are not listed."""
    if history is None or history.moment is None or has_rebooted(history.moment, moment):
        history = UsageHistory()
    seconds = find_next_time(history, moment)
    series = {
        uid: history.series.get(uid) or Series(uid=uid, usage=array("d"), since_seconds=seconds)
        for uid in usage
    }
    return append(UsageHistory(times=history.times, series=series), moment, seconds, usage)


def measure_trend(
    history: UsageHistory, uid: str, left: float, per_second: float, *, has_paused: bool
) -> PeakComparison:
    """Assess a workload that is writing `per_second` to a file system with `left` free.

    Steady growth takes three rises. Two are enough if scans are far apart, unless the writes had
    paused before the last scan, which may then have split one burst in two.
    """
    usage = _since_oversized_peak(history.series[uid].usage, left)
    levels = list(accumulate(usage, max))
    times = history.times[-len(levels) :]

    # Only a workload that is at its highest usage can be growing steadily.
    is_at_peak = usage[-1] == levels[-1]
    is_sparse = not any(REPEAT_SECONDS < times[-1] - time < SUSTAINED_SECONDS / 2 for time in times)
    parts = 2 if is_sparse and not has_paused else 3
    sustained = _measure_sustained(times, levels, per_second, parts) if is_at_peak else 0

    # The earlier peak is the one that the usage was last below.
    below = next((i for i in reversed(range(len(usage))) if usage[i] < levels[i]), None)
    if below is None:
        return PeakComparison(sustained=sustained)

    peak = levels[below]
    overshoot = OVERSHOOT_SHARE * (peak - min(usage[levels.index(peak) :]))
    is_bounded = max(usage[-1] - peak, sustained) <= overshoot
    until_peak = round(peak + overshoot - usage[-1]) if is_bounded else None
    return PeakComparison(sustained=sustained, until_peak=until_peak)


def _since_oversized_peak(usage: Sequence[float], left: float) -> Sequence[float]:
    """Drop the samples up to the last peak that no longer fits, and the decline from that peak."""
    limit = usage[-1] + FITTING_SHARE * max(0, left)
    if max(usage) <= limit:
        return usage

    first = next(i for i in reversed(range(len(usage))) if usage[i] > limit)
    while first + 1 < len(usage) and usage[first + 1] <= usage[first]:
        first += 1
    return usage[first:]


def _measure_sustained(
    times: Sequence[float], levels: Sequence[float], per_second: float, parts: int
) -> int:
    """Return the steady rise of a workload's peak `levels`, or 0 if it may be a burst.

    Only a period with a rate comparable to `per_second` counts, so that weeks of slow logging do
    not make a burst look sustained.
    """
    now = times[-1]
    top = levels[-1]

    # Thin out the samples, so that older ones are further apart.
    kept = [len(times) - 1]
    for index in reversed(range(len(times) - 1)):
        if index == 0 or times[kept[-1]] - times[index] >= RESOLUTION * (now - times[index]):
            kept.append(index)

    # Drop the oldest, until the average rate is comparable to the present one.
    while (top - levels[kept[-1]]) * STEADY_RATIO < per_second * (now - times[kept[-1]]):
        kept.pop()
    kept.reverse()

    times = [times[index] for index in kept]
    levels = [levels[index] for index in kept]
    start = find_steady_start(times, levels, parts)
    if start is None or now - times[start] < SUSTAINED_SECONDS:
        return 0
    return round(top - levels[start])
