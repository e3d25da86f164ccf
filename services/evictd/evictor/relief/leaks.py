"""Warn of a workload whose growth would exhaust the host, or its own limit, within a day.

A warning never stops anything. It lasts until the instance or its growth ends.
"""

from collections.abc import Iterator
from functools import cache

from msgspec import Struct, structs

from evictd.core.compiled_config import Rules
from evictd.core.formatting import qualified_name
from evictd.core.pods import MEMORY, is_active, pod_reference
from evictd.core.signals.names import MEMORY_AVAILABLE
from evictd.core.time import Now, add_seconds
from evictd.evictor import events
from evictd.evictor.inputs import PressureUpdate, is_hard_threshold
from evictd.evictor.relief.causes import RIVAL_FRACTION, find_growers
from evictd.evictor.relief.growth import Peaks, estimate_growth_limit
from evictd.evictor.relief.shortfall import CAUSE_FRACTION, RESERVE_FRACTION_MAX
from evictd.evictor.relief.usage_history import DAY_SECONDS
from evictd.evictor.state import EvictorState, Step
from evictd_schemas import Pod
from evictd_schemas.relief import SuspectedLeak

CHECK_SECONDS = 60.0
HORIZON_SECONDS = DAY_SECONDS
EVIDENCE_SECONDS_MIN = 1_800.0
"""Shorter growth is more often a warm-up than a leak."""
PARTS = 5
PART_SHARE = 0.1
"""A leak sets new peaks in each of `PARTS` periods, worth at least this share of its growth."""
LEAKS_MAX = 100


class _Headroom(Struct, frozen=True):
    """How much more a workload can use before a hard threshold or, if set, its own `limit`.

    Growth is projected no further than it has come, so `least_growth` is at least the `amount`.
    """

    pod: Pod
    signal: str
    amount: int
    least_growth: float
    limit: int | None = None


def check_for_leaks(rules: Rules, state: EvictorState, update: PressureUpdate, now: Now) -> Step:
    """Update the suspected leaks, and emit `LeakSuspected` for each new one.

    The history is searched once a minute, and not under pressure, where it could delay an eviction.
    """
    state = _drop_exited(state, update)
    if not state.usage_history or now.boot_seconds < state.leak_check_boot_seconds:
        return state, ()
    if any(item.due and item.signal in state.usage for item in update.pressure.thresholds):
        return state, ()
    known = {(leak.pod.uid, leak.signal): leak for leak in state.leaks}
    leaks = dict(known)

    @cache
    def find_largest_growth(signal: str) -> float:
        growers = find_growers(state.usage_history, signal, update.observation.pods or (), 0, 0)
        return growers[0].weight if growers else 0

    def is_outgrown(leak: SuspectedLeak) -> bool:
        """Whether the host's headroom is going to another consumer, which would be the cause."""
        least = 0 if leak.limit else find_largest_growth(leak.signal) * RIVAL_FRACTION
        return leak.usage - leak.before < least

    for headroom in _list_headroom(state, update):
        history, name = state.usage_history[headroom.signal], qualified_name(headroom.pod)
        key = (headroom.pod.uid, headroom.signal)
        if key not in known and estimate_growth_limit(history, name) < headroom.least_growth:
            continue
        peaks = Peaks(history, name)
        leak = _find_leak(peaks, headroom, now)
        if leak is not None and (key in known or not is_outgrown(leak)):
            leaks[key] = leak
        elif key in known and _has_ended(peaks, known[key]):
            del leaks[key]
    kept = list(leaks.items())[:LEAKS_MAX]
    state = structs.replace(
        state,
        leaks=tuple(leak for _, leak in kept),
        leak_check_boot_seconds=now.boot_seconds + CHECK_SECONDS,
    )
    return state, tuple(
        events.leak_suspected(rules, leak, now) for key, leak in kept if key not in known
    )


def _drop_exited(state: EvictorState, update: PressureUpdate) -> EvictorState:
    """Forget the leaks of instances that are no longer running."""
    if not state.leaks or not update.observation.pods_complete:
        return state
    running = {pod.uid for pod in update.observation.pods or () if is_active(pod)}
    leaks = tuple(leak for leak in state.leaks if leak.pod.uid in running)
    return structs.replace(state, leaks=leaks)


def _list_headroom(state: EvictorState, update: PressureUpdate) -> Iterator[_Headroom]:
    """Yield the memory and PID headroom of each measured workload."""
    hard = list(filter(is_hard_threshold, update.pressure.thresholds))
    for signal in sorted(state.usage.keys() & state.usage_history.keys()):
        sample, series = state.usage[signal], state.usage_history[signal].series
        reserved = max((item.quantity or 0 for item in hard if item.signal == signal), default=0)
        free = sample.free - reserved
        least = max(free, min(reserved, sample.capacity * RESERVE_FRACTION_MAX) * CAUSE_FRACTION)
        for pod in update.observation.pods or ():
            usage, known = sample.usage.get(pod.uid), series.get(qualified_name(pod))
            if usage is None or known is None or known.uid != pod.uid:
                continue
            limit = int(pod.limits.get(MEMORY, 0)) if signal == MEMORY_AVAILABLE else 0
            if limit and limit - usage < free:
                yield _Headroom(pod, signal, limit - usage, limit - usage, limit)
            else:
                yield _Headroom(pod, signal, free, least)


def _find_leak(peaks: Peaks, headroom: _Headroom, now: Now) -> SuspectedLeak | None:
    """Describe the largest steady growth, if it would use up the headroom within a day."""
    growth = peaks.steady_growth(PARTS, PART_SHARE)
    if growth is None or growth.seconds < EVIDENCE_SECONDS_MIN or not growth.is_material:
        return None
    seconds = headroom.amount / growth.per_second
    if growth.amount < headroom.least_growth or not 0 < seconds <= HORIZON_SECONDS:
        return None
    return SuspectedLeak(
        pod=pod_reference(headroom.pod),
        signal=headroom.signal,
        before=round(growth.before),
        usage=round(growth.usage),
        seconds=round(growth.seconds),
        expected_time=add_seconds(now.utc, round(seconds)),
        limit=headroom.limit,
    )


def _has_ended(peaks: Peaks, leak: SuspectedLeak) -> bool:
    """Return whether half of the growth was freed, or it has paused for as long as it lasted."""
    if peaks.levels[-1] < (leak.before + leak.usage) / 2:
        return True
    start_seconds = peaks.times[-1] - leak.seconds
    if start_seconds < peaks.times[0]:
        return False
    return peaks.levels[-1] - peaks.at(start_seconds) < (leak.usage - leak.before) * PART_SHARE
