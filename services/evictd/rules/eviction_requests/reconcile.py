"""Reconcile one workload's EvictionRequests and Evictions after a message or timer, without I/O.

Upstream has three work queues: for requests, for Evictions and for their metadata. Their syncs wake
each other through the API server. Here, one call repeats all three until nothing changes.

The workload instance is the *target*. A *sync* brings one object up to date with the others, and an
*effect* is a message to publish or a timer to set.
"""

from collections.abc import Iterator, Sequence
from datetime import datetime
from typing import Protocol

from evictd.core.compiled_config import ControllerRules
from evictd.core.effects import ControllerEffect, WakeAt
from evictd.core.errors import Bug
from evictd.core.time import Now
from evictd.rules.eviction_requests.clock_jumps import compensate_clock_jumps
from evictd.rules.eviction_requests.events import announce_recovered, effects_of_change
from evictd.rules.eviction_requests.eviction_sync import (
    mark_stale_responder,
    sync_eviction,
    sync_metadata,
)
from evictd.rules.eviction_requests.garbage_collection import collect_garbage
from evictd.rules.eviction_requests.heartbeat_deadlines import next_reconcile_time
from evictd.rules.eviction_requests.request_expiry import expire_requests, next_expiration_time
from evictd.rules.eviction_requests.request_sync import (
    count_shared_changes,
    list_unsynced,
    sync_request,
)
from evictd.rules.eviction_requests.state import (
    ControllerInput,
    EvictionsRecovered,
    ReportUpdate,
    RequestChange,
    RequestChanges,
    TargetState,
    get_eviction,
)
from evictd.rules.eviction_requests.state_updates import adopt_recovered, apply_input
from evictd.rules.eviction_requests.unlisted_targets import confirm_absence, next_absence_time
from evictd_schemas import Eviction
from evictd_schemas.events.evictions import Evicted

SYNCS_MAX = 64
"""The most sync passes per input: enough to run through two full responder chains, with margin."""


class SimulatedResponder(Protocol):
    """Stands in for the built-in responder on a node that has none."""

    def restart(self, state: TargetState, update: ControllerInput) -> TargetState:
        """Forget a finished eviction if the input shows that its target runs again."""

    def stop(self, rules: ControllerRules, state: TargetState, now: Now) -> TargetState:
        """Send the built-in responder's report, if that responder is Active."""

    def next_time(self, rules: ControllerRules, state: TargetState, now: Now) -> datetime | None:
        """Return when `stop` must be called again."""

    def add_outlook(self, event: Evicted, eviction: Eviction, state: TargetState, /) -> Evicted:
        """Say in the event what becomes of the target."""


def reconcile(
    rules: ControllerRules,
    state: TargetState,
    update: ControllerInput | RequestChanges,
    now: Now,
    simulated: SimulatedResponder | None = None,
) -> tuple[TargetState, tuple[ControllerEffect, ...]]:
    """Update one workload's EvictionRequests and Evictions after a message or a timer.

    Return the new state and the actions for the caller to perform, such as publishing MQTT messages
    and setting a timer. `simulated` is None on a real node.
    """
    effects: list[ControllerEffect] = []
    if isinstance(update, RequestChanges):
        changes = update.changes
        while changes:  # A sync visits every request, so changes share one where they can.
            count = count_shared_changes(state, changes)
            state, new_effects = _apply_and_sync(rules, state, changes[:count], now, simulated)
            effects += new_effects
            changes = changes[count:]
    else:
        state, effects = _apply_and_sync(rules, state, (update,), now, simulated)

    if isinstance(update, EvictionsRecovered):
        effects += announce_recovered(rules.node, state)

    # Drop a target that has nothing left, or set a timer for its next deadline.
    if not state.requests and not state.evictions:
        return TargetState(), tuple(effects)
    return state, (*effects, *_timer(rules, state, now, simulated))


def _apply_and_sync(
    rules: ControllerRules,
    state: TargetState,
    updates: Sequence[ControllerInput],
    now: Now,
    simulated: SimulatedResponder | None,
) -> tuple[TargetState, list[ControllerEffect]]:
    # 1. Follow a jump of the wall clock, and record the inputs.
    published = synced = state
    for received in updates:
        state, update = compensate_clock_jumps(rules, state, received, now)
        # Any other input can affect every request, so none may be assumed to be up to date.
        if not isinstance(update, RequestChange | ReportUpdate):
            synced = TargetState()
        if simulated is not None:
            state = simulated.restart(state, update)
        if isinstance(update, EvictionsRecovered):
            # Recovered objects count as published, so that their events are not repeated.
            published = state = adopt_recovered(rules, state, update, now)
        state = apply_input(rules, state, update, now)

    # 2. Sync until nothing changes. Each pass is published separately, so that subscribers see
    # only status transitions that the Kubernetes API allows.
    effects: list[ControllerEffect] = []
    outlook = None if simulated is None else simulated.add_outlook
    for _ in range(SYNCS_MAX):
        before = state
        state, synced = _sync_once(rules, state, synced, now, simulated)
        effects += effects_of_change(rules, published, state, now, outlook)
        published = state
        if state == before:
            return state, effects

    raise Bug(f"reconcile did not converge on node {rules.node}: {state.requests[:1]!r}")


def _sync_once(
    rules: ControllerRules,
    state: TargetState,
    synced: TargetState,
    now: Now,
    simulated: SimulatedResponder | None,
) -> tuple[TargetState, TargetState]:
    """Apply what has become due, then sync the requests and each Eviction.

    `synced` is an earlier state in which every request was up to date, which lets unaffected
    requests be skipped. Return the new state, and the value of `synced` for the next call.
    """
    state = collect_garbage(rules, state, now)
    state = expire_requests(rules, state, now)
    state = confirm_absence(rules, state, now)
    if simulated is not None:
        state = simulated.stop(rules, state, now)

    # Requests come first, so that an Eviction is synced in the pass that creates it.
    for request in list_unsynced(state, synced):
        state = sync_request(rules, state, request, now)
    synced = state

    # Each step replaces the Eviction, so the next one looks it up again.
    for uid in [eviction.metadata.uid for eviction in state.evictions]:
        state = sync_eviction(rules, state, get_eviction(state, uid), now)
        state = sync_metadata(rules, state, get_eviction(state, uid))
        state = mark_stale_responder(rules, state, get_eviction(state, uid), now)
    return state, synced


def _timer(
    rules: ControllerRules, state: TargetState, now: Now, simulated: SimulatedResponder | None
) -> Iterator[WakeAt]:
    """Yield the timer for the target's earliest deadline, like upstream's delayed requeue."""
    times = (
        next_reconcile_time(rules, state, now),
        next_expiration_time(rules, state, now),
        next_absence_time(rules, state, now),
        None if simulated is None else simulated.next_time(rules, state, now),
    )
    earliest = min(filter(None, times), default=None)
    if earliest is not None:
        yield WakeAt(boot_seconds=now.boot_seconds + (earliest - now.utc).total_seconds())
