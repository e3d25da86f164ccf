"""Detect workloads that are evicted and restarted repeatedly.

Workloads are tracked by name, because each start creates a new UID, or by controller, because each
replacement pod has a new name. A loop can be detected from finished requests or from `Stopped`
records. `report_once` leaves one event for an eviction that
both have seen.
"""

from collections.abc import Sequence
from datetime import datetime

from msgspec import convert, structs

from evictd.core.backoff import back_off_seconds
from evictd.core.bounded import store_recent
from evictd.core.compiled_config import Rules
from evictd.core.effects import BusEffect, Emit
from evictd.core.formatting import qualified_name
from evictd.core.time import Now
from evictd.evictor.events import EventReason, eviction_loop
from evictd.evictor.state import EvictorState, Step
from evictd.evictor.state.history import (
    EVICTION_WINDOW_SECONDS,
    EvictionHistory,
    EvictionTime,
    WorkloadEvictions,
    history_key,
    recent_evictions,
)
from evictd.evictor.state.restores import RecentStops
from evictd_schemas import Pod, PodReference, StopHistory, Stopped

LOOP_EVICTIONS = 3
"""Number of evictions of one workload that counts as a loop; two may be a coincidence."""
STOP_COUNT_RESET_SECONDS = 21_600.0
"""A stop count resets after this long without a stop; well above the longest back-off."""
NAMES_MAX = 200
"""Maximum number of workload names tracked. The least recently evicted is dropped first."""


def record_eviction(
    rules: Rules,
    history: EvictionHistory,
    pod: PodReference,
    time: datetime,
    now: Now,
    *,
    owner: str = "",
) -> tuple[EvictionHistory, tuple[Emit, ...]]:
    """Record a completed eviction, and emit `EvictionLoop` if the workload is looping.

    `time` is the reported completion time. Each UID counts once, because its final status may be
    delivered again after the evictor restarts.
    """
    name = history_key(pod, owner)
    earlier = history.get(name)
    if earlier is not None and earlier.pod.uid == pod.uid:
        return history, ()
    ends = (
        *recent_evictions(history, name, now),
        EvictionTime(boot_seconds=now.boot_seconds, time=time),
    )
    kept = {
        key: past
        for key, past in history.items()
        if key != name and recent_evictions(history, key, now)
    }
    store_recent(kept, name, WorkloadEvictions(pod=pod, ends=ends, owner=owner), NAMES_MAX)
    return kept, _emit_if_looping(rules, pod, len(ends), ends[0].boot_seconds, now, owner=owner)


def count_stop(
    earlier: RecentStops | None, pod: PodReference, time: datetime, now: Now
) -> RecentStops:
    """Count a workload's stop, unless a restarted responder has only republished its record."""
    seconds = now.boot_seconds
    if earlier is not None and earlier.published.pod.uid == pod.uid:
        return earlier
    if earlier is None or seconds - earlier.boot_seconds > STOP_COUNT_RESET_SECONDS:
        entry = StopHistory(pod=pod, count=1, first_time=time, time=time)
        return RecentStops(published=entry, first_boot_seconds=seconds, boot_seconds=seconds)
    before = earlier.published
    entry = StopHistory(pod=pod, count=before.count + 1, first_time=before.first_time, time=time)
    return structs.replace(earlier, published=entry, boot_seconds=seconds)


def last_resort_delay_seconds(history: EvictionHistory, name: str, now: Now) -> float:
    """Return how long an externally restarted workload is spared, even as the only candidate.

    The delay doubles with each eviction, to avoid fighting a supervisor that restarts it.
    """
    return back_off_seconds(len(recent_evictions(history, name, now)))


def describe_back_off(history: EvictionHistory, pod: Pod, now: Now) -> str:
    """Explain why no pod of this pod's controller may be evicted yet; empty if one may."""
    name = history_key(pod, pod.owner)
    if not (ends := recent_evictions(history, name, now)):
        return ""
    seconds = ends[-1].boot_seconds + back_off_seconds(len(ends)) - now.boot_seconds
    if seconds <= 0:
        return ""
    return (
        f"{qualified_name(pod)} is next, but evictions of {name} are in back-off "
        f"for {seconds:.0f} s, after {len(ends)} in the last hour"
    )


def detect_stop_loop(
    rules: Rules, stopped: Stopped, earlier: RecentStops | None, stops: RecentStops, now: Now
) -> tuple[Emit, ...]:
    """Emit `EvictionLoop` if a new `Stopped` record shows that a workload is stopped repeatedly.

    A workload that is evicted on request and then started manually is not looping.
    """
    if earlier is None or stops.published.count <= earlier.published.count:
        return ()
    if now.boot_seconds - stops.first_boot_seconds > EVICTION_WINDOW_SECONDS:
        return ()
    if stopped.signal is None and not earlier.published.returned:
        return ()
    return _emit_if_looping(
        rules, stops.published.pod, stops.published.count, stops.first_boot_seconds, now
    )


def report_once(rules: Rules, state: EvictorState, effects: Sequence[BusEffect], now: Now) -> Step:
    """Keep only the first `EvictionLoop` of each eviction, and give it the more complete count.

    A restart in place leaves no `Stopped` record, and an operator's eviction no request of the
    evictor, so either count can be too low.
    """
    kept: list[BusEffect] = []
    for effect in effects:
        if not isinstance(effect, Emit) or effect.event.data["reason"] != EventReason.LOOP:
            kept.append(effect)
            continue
        pod = convert(effect.event.data["pod"], PodReference)
        name, reported = qualified_name(pod), dict(state.evictions.reported_loops)
        if reported.get(name) == pod.uid:
            continue
        store_recent(reported, name, pod.uid, NAMES_MAX)
        state = state.with_evictions(reported_loops=reported)
        ends = recent_evictions(state.evictions.history, name, now)
        count = len(ends) + (state.evictions.history[name].pod.uid != pod.uid) if ends else 0
        if count > effect.event.data["evictions"]:
            kept += _emit_if_looping(rules, pod, count, ends[0].boot_seconds, now)
        else:
            kept.append(effect)
    return state, tuple(kept)


def _emit_if_looping(
    rules: Rules,
    pod: PodReference,
    evictions: int,
    first_boot_seconds: float,
    now: Now,
    *,
    owner: str = "",
) -> tuple[Emit, ...]:
    if evictions < LOOP_EVICTIONS or rules.simulated:  # simulations repeat on purpose
        return ()
    seconds = now.boot_seconds - first_boot_seconds
    return (eviction_loop(rules, pod, evictions, seconds, now, owner=owner),)
