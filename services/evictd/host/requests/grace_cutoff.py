"""Cut a hard eviction's grace period short when the host may not survive the wait."""

from evictd.core import structs
from evictd.core.compiled_config import Rules
from evictd.core.effects import BusEffect
from evictd.core.signals.names import PSI_MEMORY_FULL, PSI_STARVED, Resource
from evictd.core.signals.thresholds import CUTOFF_THRESHOLD_FRACTION
from evictd.eviction_manager.inputs import PressureUpdate, is_hard_threshold
from evictd.eviction_manager.requests.builder import publish_request
from evictd.eviction_manager.state.evictions import TrackedRequest
from evictd.host.state import EvictorState, Step

CUTOFF_UNSTALLED_PERCENT = 60
"""A victim's grace period ends when less than this share of time is free of memory stalls.

With PSI `full` above 40%, the victim's own shutdown stalls too.
"""


def cut_grace_periods(rules: Rules, state: EvictorState, update: PressureUpdate) -> Step:
    """End the grace period of running hard evictions if pressure has worsened.

    Republishes each request with a zero grace period, so the responder kills immediately.
    """
    if not rules.profile.grace_ends_when_worse:
        return state, ()
    effects: list[BusEffect] = []
    for tracked in state.evictions.requests:
        if _can_cut_grace(tracked) and _has_pressure_worsened(tracked, update):
            spec = structs.replace(tracked.request.spec, grace_period_seconds=0)
            shortened = structs.replace(
                tracked, request=structs.replace(tracked.request, spec=spec)
            )
            state = state.with_request(shortened)
            effects.append(publish_request(shortened))
    return state, tuple(effects)


def _can_cut_grace(tracked: TrackedRequest) -> bool:
    running = not (tracked.withdrawn or tracked.gone or tracked.dry_run or tracked.finished)
    return tracked.hard and running and tracked.request.spec.grace_period_seconds != 0


def _has_pressure_worsened(tracked: TrackedRequest, update: PressureUpdate) -> bool:
    if tracked.resource is Resource.MEMORY and _is_memory_stalled(update):
        return True
    return any(
        item.signal == tracked.signal != PSI_STARVED  # Starvation does not endanger the host.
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
