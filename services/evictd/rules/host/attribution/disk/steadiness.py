"""Tell a steady rise of disk usage from a burst, given its rising `levels` at each of `times`.

A rise is *steady* if each of several equal `parts` of its period has a share of it. It is *under
way* unless its latest *slice*, an equal share of the amount, took much longer than the others.

`peaks` applies this to a workload's peak usage, and `trend` to the usage that has stayed on a disk.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Sequence
from itertools import pairwise
from math import inf

STEADY_SHARE = 1 / 6
"""A rise is steady if each part of its period accounts for at least this share of it."""
PAUSE_SLICES = 10
PAUSE_RATIO = 2
"""A rise has ended once its last tenth has taken this many times as long as any other tenth."""


def find_steady_start(times: Sequence[float], levels: Sequence[float], parts: int) -> int | None:
    """Return the index at which the largest steady rise that is still under way began, if any."""
    seconds_max = inf

    # Largest first, and shortest among equals, so that few need the costlier checks.
    for start in sorted(_list_starts(levels, parts), key=levels.__getitem__):
        rise = times[start:], levels[start:]
        if times[-1] - times[start] > seconds_max or not _rises_in_each_part(*rise, parts):
            continue

        *earlier, latest = _measure_slices(*rise, PAUSE_SLICES)
        if latest <= PAUSE_RATIO * max(earlier):
            return start
        # This rise has paused, so only one that began during the pause can still be under way.
        seconds_max = min(seconds_max, latest)
    return None


def is_steady(times: Sequence[float], levels: Sequence[float], parts: int, slices: int) -> bool:
    """Return whether a whole rise is steady and under way. More `slices` show its end sooner."""
    if not _rises_in_each_part(times, levels, parts):
        return False
    steps = [later - earlier for earlier, later in pairwise(levels) if later > earlier]
    if len(steps) < parts or not _is_more_than_a_jump(levels[-1] - levels[0], max(steps), parts):
        return False
    *earlier, latest = _measure_slices(times, levels, slices)
    return latest <= PAUSE_RATIO * max(earlier)


def _list_starts(levels: Sequence[float], parts: int) -> Iterator[int]:
    """Yield each index at which a steady rise may have begun, latest first."""
    rises = 0
    jump = 0.0
    for index in reversed(range(len(levels) - 1)):
        if (step := levels[index + 1] - levels[index]) > 0:
            rises += 1
            jump = max(jump, step)
        if rises >= parts and _is_more_than_a_jump(levels[-1] - levels[index], jump, parts):
            yield index


def _is_more_than_a_jump(amount: float, jump: float, parts: int) -> bool:
    """Return whether a rise of `amount` is steady although its largest step is `jump`.

    That step may have happened at once, so the rest must supply the shares of the other parts.
    """
    return 0 < amount * STEADY_SHARE * (parts - 1) <= amount - jump


def _rises_in_each_part(times: Sequence[float], levels: Sequence[float], parts: int) -> bool:
    def level_at(seconds: float) -> float:
        index = bisect_right(times, seconds, hi=len(times) - 1)
        fraction = (seconds - times[index - 1]) / (times[index] - times[index - 1])
        return levels[index - 1] + (levels[index] - levels[index - 1]) * fraction

    least = (levels[-1] - levels[0]) * STEADY_SHARE
    duration = times[-1] - times[0]
    bounds = [level_at(times[0] + duration * part / parts) for part in range(parts)]
    return all(later - earlier >= least for earlier, later in pairwise((*bounds, levels[-1])))


def _measure_slices(times: Sequence[float], levels: Sequence[float], slices: int) -> list[float]:
    """Return the seconds that each equal slice of a rise took, from its first tenth up to now."""
    reached = []
    amount = levels[-1] - levels[0]
    for number in range(slices // PAUSE_SLICES, slices):
        level = levels[0] + amount * number / slices
        index = bisect_left(levels, level) or 1
        low = levels[index - 1]
        began = times[index - 1]
        fraction = (level - low) / (levels[index] - low or 1)
        reached.append(began + (times[index] - began) * fraction)
    return [end - start for start, end in pairwise((*reached, times[-1]))]
