"""Recognize disk usage that rises and is deleted again, like a nightly archive or a rotated log.

Rises are compared by their size, and not by the level that they reach, because other files grow in
the meantime. Cycles affect only warnings and reports, never whether a workload is stopped.
"""

from bisect import bisect_right
from collections.abc import Iterator, Sequence

from msgspec import Struct

from evictd.core.usage.history import OUTSIDE, UsageHistory
from evictd.rules.host.attribution.disk.peaks import FITTING_SHARE, OVERSHOOT_SHARE

CYCLES = 2
"""A rise that was deleted this often is expected to be so again. Once may have been a cleanup."""
DURATION_RATIO = 2
"""A repetition may take this many times as long as the rise that it repeats."""


class Cycle(Struct, frozen=True, kw_only=True):
    """An earlier rise, as the last `seconds` repeat it: `written` so far, and `remaining`."""

    seconds: float
    written: float
    remaining: float


def list_cycles(history: UsageHistory, available: float) -> list[Cycle]:
    """Return the deleted rises that the present one has not outgrown, and that would fit again."""
    usage = history.series[OUTSIDE].usage
    times = history.times[-len(usage) :]

    cycles = []
    for size, duration in _list_deleted_rises(times, usage):
        seconds = DURATION_RATIO * duration
        first = max(0, bisect_right(times, times[-1] - seconds) - 1)
        written = usage[-1] - min(usage[first:])
        # `size - written` is still to come. It may be slightly negative, and must fit on the disk.
        if -OVERSHOOT_SHARE * size <= size - written <= FITTING_SHARE * available:
            cycles.append(Cycle(seconds=seconds, written=written, remaining=max(0, size - written)))
    return cycles


def find_remaining(
    cycles: Sequence[Cycle], *, seconds: float = 0, amount: float = 0
) -> float | None:
    """Return what a known cycle will still write, if it explains growth of this age and size."""
    found = sorted(
        item.remaining for item in cycles if item.seconds >= seconds and item.written >= amount
    )
    return found[CYCLES - 1] if len(found) >= CYCLES else None


def _list_deleted_rises(
    times: Sequence[float], usage: Sequence[float]
) -> Iterator[tuple[float, float]]:
    """Yield the size of each decline that undid a rise, and the seconds from the rise's start."""
    peak = 0
    for end in range(len(usage)):
        if end + 1 < len(usage) and usage[end + 1] < usage[end]:
            continue  # The decline from `peak` goes on.

        if (size := usage[peak] - usage[end]) > 0:
            level = usage[end] + OVERSHOOT_SHARE * size
            start = next((i for i in reversed(range(peak)) if usage[i] <= level), None)
            if start is not None:
                yield size, times[peak + 1] - times[start]
        peak = end + 1
