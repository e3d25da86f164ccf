"""Choose the grace period of a hard eviction, and shorten it if the pressure gets worse.

The grace period is the time between SIGTERM and SIGKILL. Memory and PIDs can run out in seconds, so
their victims get the profile's short `hard_grace_seconds`, which is cut to zero if the pressure
worsens. A disk fills more slowly, so its victim keeps its own stop timeout, but at most a share of
the time until the disk is full.
"""

from evictd.core import structs
from evictd.core.compiled_config import Rules
from evictd.core.effects import BusEffect
from evictd.core.signals.names import DISK_RESOURCES, PSI_MEMORY_FULL, PSI_STARVED, resource_of
from evictd.core.signals.thresholds import CUTOFF_THRESHOLD_FRACTION
from evictd.core.time import Now
from evictd.rules.eviction_manager.inputs import PressureUpdate, is_hard_threshold
from evictd.rules.eviction_manager.requests.builder import publish_request
from evictd.rules.eviction_manager.requests.grace import pressure_grace_seconds
from evictd.rules.eviction_manager.state.evictions import TrackedRequest
from evictd.rules.host.disk.selection import stops_only_writer
from evictd.rules.host.disk.time_left import find_allowed_seconds
from evictd.rules.host.state import EvictorState, Step
from evictd_schemas import Pod
from evictd_schemas.values.pressure import Resource

CUTOFF_UNSTALLED_PERCENT = 60
"""A victim's grace period ends when less than this share of time is free of memory stalls.

With PSI `full` above 40%, the victim's own shutdown stalls too.
"""
TOLERANCE_SECONDS = 1.0
"""A disk victim's grace period is shortened only by more than this.

Each change sends the victim its stop signal again.
"""


def choose_grace_seconds(
    rules: Rules, state: EvictorState, pod: Pod, signal: str, *, hard: bool
) -> int | None:
    """Return a victim's seconds between SIGTERM and SIGKILL; None leaves them to its runtime."""
    is_hard_disk_eviction = hard and stops_only_writer(rules, signal)
    if not is_hard_disk_eviction:
        return pressure_grace_seconds(rules, pod, hard=hard)

    allowed_seconds = find_allowed_seconds(state, signal)
    # In this case the runtime applies a default stop timeout, which evictd does not know.
    if pod.has_default_grace_period:
        return _limit_unknown_timeout(rules, allowed_seconds)
    if (own_seconds := pod.termination_grace_period_seconds) is None:
        own_seconds = rules.profile.hard_grace_seconds
    return int(min(own_seconds, allowed_seconds))


def _limit_unknown_timeout(rules: Rules, seconds: float) -> int | None:
    """Return the grace period for a workload whose own is unknown; None leaves it to the runtime.

    A requested grace period replaces the runtime's, so it is set only if time is short.
    """
    return int(seconds) if seconds <= rules.profile.hard_grace_seconds else None


def shorten_grace_periods(
    rules: Rules, state: EvictorState, update: PressureUpdate, now: Now
) -> Step:
    """Republish each running hard eviction whose grace period the host can no longer afford.

    The responder counts a shorter grace period from its arrival, and ignores a longer one.
    """
    if not rules.profile.grace_ends_when_worse:
        return state, ()

    effects: list[BusEffect] = []
    for tracked in filter(_can_shorten, state.evictions.requests):
        if stops_only_writer(rules, tracked.signal):
            updated = _follow_disk(rules, state, tracked, update, now)
        elif _has_pressure_worsened(tracked, update):
            updated = _with_grace_seconds(tracked, 0)
        else:
            continue
        state = state.with_request(updated)
        if updated.request != tracked.request:
            effects.append(publish_request(updated))
    return state, tuple(effects)


def _can_shorten(tracked: TrackedRequest) -> bool:
    running = not (tracked.withdrawn or tracked.gone or tracked.dry_run or tracked.finished)
    return tracked.hard and running and tracked.request.spec.grace_period_seconds != 0


def _with_grace_seconds(tracked: TrackedRequest, seconds: int | None) -> TrackedRequest:
    spec = structs.replace(tracked.request.spec, grace_period_seconds=seconds)
    return structs.replace(tracked, request=structs.replace(tracked.request, spec=spec))


def _follow_disk(
    rules: Rules, state: EvictorState, tracked: TrackedRequest, update: PressureUpdate, now: Now
) -> TrackedRequest:
    """Shorten a disk victim's grace period to the time that the latest sample leaves."""
    allowed_seconds = find_allowed_seconds(state, tracked.signal)
    if _is_other_resource_running_out(update):
        allowed_seconds = min(allowed_seconds, rules.profile.hard_grace_seconds)
    remaining_seconds = max(0.0, tracked.grace_end_boot_seconds - now.boot_seconds)

    if tracked.request.spec.grace_period_seconds is None:
        allowed_seconds = min(allowed_seconds, remaining_seconds)
        grace_seconds = _limit_unknown_timeout(rules, allowed_seconds)
    elif allowed_seconds < remaining_seconds - TOLERANCE_SECONDS:
        grace_seconds = int(allowed_seconds)
    else:
        return tracked

    shortened = _with_grace_seconds(tracked, grace_seconds)
    return structs.replace(shortened, cutoff_boot_seconds=now.boot_seconds + allowed_seconds)


def _is_other_resource_running_out(update: PressureUpdate) -> bool:
    """Return whether a hard memory or PID threshold calls for an eviction.

    That eviction may be waiting for the disk victim to exit, so the victim must not take long.
    """
    return any(
        item.due
        and is_hard_threshold(item)
        and item.signal != PSI_STARVED
        and resource_of(item.signal) not in (None, *DISK_RESOURCES)
        for item in update.pressure.thresholds
    )


def _has_pressure_worsened(tracked: TrackedRequest, update: PressureUpdate) -> bool:
    """Return whether memory has stalled, or the signal has fallen far below a hard threshold."""
    if tracked.resource is Resource.MEMORY and _is_memory_stalled(update):
        return True
    if tracked.signal == PSI_STARVED:  # One workload's wait for its pages cannot exhaust the host.
        return False
    return any(
        item.signal == tracked.signal
        and item.met
        and is_hard_threshold(item)
        and item.available is not None
        and item.quantity is not None
        and item.available < item.quantity * CUTOFF_THRESHOLD_FRACTION
        for item in update.pressure.thresholds
    )


def _is_memory_stalled(update: PressureUpdate) -> bool:
    reading = update.observation.signals.get(PSI_MEMORY_FULL)
    return reading is not None and reading.available < CUTOFF_UNSTALLED_PERCENT
