"""Warn of a workload whose growth would exhaust the host, or its own limit, within a day.

A warning never stops anything. It lasts until the instance or its growth ends.
"""

from collections.abc import Iterator

from msgspec import structs

from evictd.core.compiled_config import Rules
from evictd.core.effects import Emit
from evictd.core.name_and_threshold_formatting import qualified_name
from evictd.core.pods import MEMORY, pod_reference
from evictd.core.signals.names import MEMORY_AVAILABLE
from evictd.core.time import Now, add_seconds
from evictd.evictor import events
from evictd.evictor.inputs import PressureUpdate, is_hard_threshold
from evictd.evictor.relief.growth import Growth, Peaks, estimate_growth_limit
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


def check_for_leaks(rules: Rules, state: EvictorState, update: PressureUpdate, now: Now) -> Step:
    """Update the suspected leaks, and emit `LeakSuspected` for each new one.

    The history is searched once a minute, and not under pressure, where it could delay an eviction.
    """
    pods = {pod.uid: pod for pod in update.observation.pods or ()}
    if state.leaks and update.observation.pods_complete:
        running = tuple(leak for leak in state.leaks if leak.pod.uid in pods)
        state = structs.replace(state, leaks=running)
    is_due = now.boot_seconds >= state.leak_check_boot_seconds and bool(state.usage_history)
    if not is_due or any(
        item.due and item.signal in state.usage for item in update.pressure.thresholds
    ):
        return state, ()
    leaks = {(leak.pod.uid, leak.signal): leak for leak in state.leaks}
    warnings: list[Emit] = []
    for signal, history in state.usage_history.items():
        for pod, headroom, limit in _list_headroom(state, update, signal):
            name, key = qualified_name(pod), (pod.uid, signal)
            if key not in leaks and estimate_growth_limit(history, name) < headroom:
                continue
            peaks = Peaks(history, name)
            if (growth := _find_leak(peaks, headroom)) is None:
                if key in leaks and _has_ended(peaks, leaks[key]):
                    del leaks[key]
            elif key in leaks or len(leaks) < LEAKS_MAX:
                leak = SuspectedLeak(
                    pod=pod_reference(pod),
                    signal=signal,
                    before=round(growth.before),
                    usage=round(growth.usage),
                    seconds=round(growth.seconds),
                    expected_time=add_seconds(now.utc, round(headroom / growth.per_second)),
                    limit=limit,
                )
                if key not in leaks:
                    warnings.append(events.leak_suspected(rules, leak, now))
                leaks[key] = leak
    due_seconds = now.boot_seconds + CHECK_SECONDS
    state = structs.replace(state, leaks=tuple(leaks.values()), leak_check_boot_seconds=due_seconds)
    return state, tuple(warnings)


def _list_headroom(
    state: EvictorState, update: PressureUpdate, signal: str
) -> Iterator[tuple[Pod, float, int | None]]:
    """Yield each measured workload, how much more it can use, and its limit if that comes first."""
    sample, series = state.usage.get(signal), state.usage_history[signal].series
    if sample is None:
        return
    hard = (item for item in update.pressure.thresholds if is_hard_threshold(item))
    reserved = max((item.quantity or 0 for item in hard if item.signal == signal), default=0)
    free = max(0, sample.free - reserved)
    for pod in update.observation.pods or ():
        usage, known = sample.usage.get(pod.uid), series.get(qualified_name(pod))
        if usage is None or known is None or known.uid != pod.uid:
            continue
        limit = int(pod.limits.get(MEMORY, 0)) if signal == MEMORY_AVAILABLE else 0
        if limit and limit - usage < free:
            yield pod, max(0, limit - usage), limit
        else:
            yield pod, free, None


def _find_leak(peaks: Peaks, headroom: float) -> Growth | None:
    """Return the largest steady growth, if it would use up the headroom soon enough.

    It is projected no further than it has lasted, so it has taken half of the headroom already.
    """
    growth = peaks.steady_growth(PARTS, PART_SHARE)
    if growth is None or growth.seconds < EVIDENCE_SECONDS_MIN:
        return None
    return (
        growth if 0 < headroom <= growth.per_second * min(growth.seconds, HORIZON_SECONDS) else None
    )


def _has_ended(peaks: Peaks, leak: SuspectedLeak) -> bool:
    """Return whether half of the growth was freed, or it has paused for as long as it lasted."""
    if peaks.levels[-1] < (leak.before + leak.usage) / 2:
        return True
    start_seconds = peaks.times[-1] - leak.seconds
    if start_seconds < peaks.times[0]:
        return False
    return peaks.levels[-1] - peaks.at(start_seconds) < (leak.usage - leak.before) * PART_SHARE
