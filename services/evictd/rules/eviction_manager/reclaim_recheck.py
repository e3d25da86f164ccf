"""Decide after a disk cleanup (reclaim) whether an eviction is still needed.

Once the responder has finished, the next sample shows whether it freed enough. If it did not, or no
result arrives in time, a victim is selected. Memory and PID pressure are still handled in the
meantime.

The eviction pass that ordered the cleanup is *suspended* until then, and `reclaiming` is its
record. A threshold is *fresh* if its grace period is over and no pass has acted on its statistics.
"""

from evictd.core import structs
from evictd.core.compiled_config import Rules
from evictd.core.effects import Emit, WakeAt
from evictd.core.time import Now
from evictd.rules.eviction_manager import decision as decision_message
from evictd.rules.eviction_manager import events, reclaim
from evictd.rules.eviction_manager.eviction_pass import evict, synchronize
from evictd.rules.eviction_manager.inputs import (
    PassContext,
    PressureUpdate,
    acting_threshold,
    build_context,
    observation_times,
    sort_by_urgency,
)
from evictd.rules.eviction_manager.policy import PassPolicy, SpaceReclaimed
from evictd.rules.eviction_manager.state import ManagerState, Step
from evictd.rules.eviction_manager.state.reclaims import PendingReclaim
from evictd_schemas import Layout, OrderStatus, ReclaimOutcome, StepOutcome
from evictd_schemas.values.decision import Action, Mode
from evictd_schemas.values.orders import OrderState


def handle_pressure[State: ManagerState](
    policy: PassPolicy[State],
    rules: Rules,
    state: State,
    reclaiming: PendingReclaim,
    update: PressureUpdate,
    *,
    now: Now,
) -> Step[State]:
    """Check new threshold results for a disk cleanup's effect, or meanwhile for other pressure."""
    if reclaim.is_sampled_after(reclaiming, update):
        return _recheck_thresholds(policy, rules, state, reclaiming, update, now=now)
    return _synchronize_during_reclaim(policy, rules, state, reclaiming, update, now=now)


def cancel_dry_run[State: ManagerState](rules: Rules, state: State) -> Step[State]:
    """Cancel a dry-run reclaim if the mode has changed to `act`.

    A dry run frees nothing, and a real reclaim must precede any eviction.
    """
    reclaiming = state.reclaims.pending
    if reclaiming is None or not reclaiming.dry_run or rules.mode is not Mode.ACT:
        return state, ()
    return state.with_reclaims(pending=None), (reclaim.retract_order(rules),)


def handle_order_status[State: ManagerState](
    policy: PassPolicy[State], rules: Rules, state: State, status: OrderStatus | None, now: Now
) -> Step[State]:
    """Record a disk cleanup's result, then recheck free space or, if it failed, go on to evict."""
    reclaiming = state.reclaims.pending
    if status is None or reclaiming is None or status.order_uid != reclaiming.order_uid:
        return state, ()
    if reclaiming.outcome is not None or not reclaim.is_order_done(status):
        return state, ()

    state, dropped = cancel_dry_run(rules, state)
    if dropped:
        return state, dropped

    deadline = now.boot_seconds + reclaim.RECHECK_SECONDS
    earlier = state.reclaims.outcomes.get(reclaiming.signal)
    reclaiming = structs.replace(
        reclaiming,
        outcome=status,
        deadline_boot_seconds=deadline,
        is_routine=not (rules.reclaims_like_kubelet or reclaim.is_news(earlier, status.steps)),
    )
    state = _record_order_result(
        policy, rules, state.with_reclaims(pending=reclaiming), status, now
    )

    # A dry run or a failure has freed nothing, so there is nothing to check.
    latest = reclaiming.latest
    if status.state != OrderState.FINISHED:
        state, effects = _resume_eviction(policy, rules, state, reclaiming, latest, now=now)
        if not status.steps:
            return state, effects
        event = events.reclaim_previewed(rules, reclaiming.signal, status, now)
        return state, (event, *effects)

    # The sample that shows the result may have overtaken the status.
    if latest is not None and reclaim.is_sampled_after(reclaiming, latest):
        return _recheck_thresholds(policy, rules, state, reclaiming, latest, now=now)
    return state, (WakeAt(boot_seconds=deadline),)


def handle_tick[State: ManagerState](
    policy: PassPolicy[State], rules: Rules, state: State, now: Now
) -> Step[State]:
    """Treat a reclaim as unsuccessful if its result has not arrived by the deadline."""
    reclaiming = state.reclaims.pending
    if reclaiming is None:
        return state, ()
    if now.boot_seconds < reclaiming.deadline_boot_seconds:
        return state, (WakeAt(boot_seconds=reclaiming.deadline_boot_seconds),)

    state, dropped = cancel_dry_run(rules, state)
    if dropped:
        return state, dropped

    if reclaiming.outcome is None:
        why = f"no responder answered within {reclaim.RECLAIM_SECONDS:g} s"
        state = _store_outcome(state, reclaiming, now, error=why)
    return _resume_eviction(policy, rules, state, reclaiming, reclaiming.latest, now=now)


def _synchronize_during_reclaim[State: ManagerState](
    policy: PassPolicy[State],
    rules: Rules,
    state: State,
    reclaiming: PendingReclaim,
    update: PressureUpdate,
    *,
    now: Now,
) -> Step[State]:
    """Act on pressure that disk cleanup cannot help, such as memory, while a cleanup is running.

    The other thresholds are rechecked once the cleanup has finished.
    """
    state = state.with_reclaims(pending=structs.replace(reclaiming, latest=update))
    context = build_context(
        rules, update, state.last_pass.layout or Layout(), state.last_pass.statistics_times, now
    )

    urgent = tuple(
        threshold
        for threshold in context.fresh
        if not reclaim.steps_for(rules, context.layout, threshold.signal)
    )
    if acting_threshold(urgent) is None:
        return state, ()

    # Only these signals' statistics count as used.
    times = observation_times(update.pressure)
    used = {item.signal: times[item.signal] for item in urgent if item.signal in times}
    state = state.with_last_pass(statistics_times={**state.last_pass.statistics_times, **used})
    return synchronize(policy, structs.replace(context, fresh=urgent), state)


def _recheck_thresholds[State: ManagerState](
    policy: PassPolicy[State],
    rules: Rules,
    state: State,
    reclaiming: PendingReclaim,
    update: PressureUpdate,
    *,
    now: Now,
) -> Step[State]:
    """After a disk cleanup, report whether it freed enough space, and go on to evict if not."""
    enough = reclaim.is_pressure_resolved(rules, reclaiming.signal, update)
    effects: tuple[Emit, ...] = ()
    if reclaiming.outcome is not None and not reclaiming.is_routine:
        event = events.reclaim_finished(
            rules, reclaiming.signal, reclaiming.outcome, enough=enough, now=now
        )
        effects = (event,)

    state, more = _resume_eviction(policy, rules, state, reclaiming, update, now=now)
    return state, (*effects, *more)


def _resume_eviction[State: ManagerState](
    policy: PassPolicy[State],
    rules: Rules,
    state: State,
    reclaiming: PendingReclaim,
    newest: PressureUpdate | None,
    *,
    now: Now,
) -> Step[State]:
    """End a disk cleanup, and evict a victim unless the `newest` sample shows no more pressure.

    Like the kubelet, the kubelet profile ranks with the statistics from before the cleanup.
    """
    state = _record_attempt(rules, state, reclaiming, newest, now).with_reclaims(pending=None)
    retraction = (reclaim.retract_order(rules),)

    if newest is not None and reclaim.is_pressure_resolved(rules, reclaiming.signal, newest):
        reason = f"reclaim resolved the pressure on {reclaiming.signal}"
        state, publish = decision_message.publish_decision(
            rules, state, newest, now, action=Action.WAIT, reason=reason, signal=reclaiming.signal
        )
        return state, (*retraction, publish)

    # After a restart, the suspended pass is unknown, and only the newest sample is left.
    basis = reclaiming.suspended or newest
    fresh = reclaiming.fresh
    # The host profile ranks with the newest statistics instead.
    if newest is not None and rules.profile.recheck_revises_state:
        basis = newest
        fresh = ()
    if basis is None:
        return state, retraction

    due = (item for item in basis.pressure.thresholds if item.due)
    context = PassContext(
        rules=rules,
        update=basis,
        newest=newest or basis,
        layout=state.last_pass.layout or Layout(),
        fresh=fresh or sort_by_urgency(due),
        now=now,
    )

    threshold = acting_threshold(item for item in context.fresh if item.signal == reclaiming.signal)
    if threshold is None:
        return state, retraction
    state, effects = evict(
        policy, context, state, threshold, policy.select_victim(context, state, threshold)
    )
    return state, (*retraction, *effects)


def _record_order_result[State: ManagerState](
    policy: PassPolicy[State], rules: Rules, state: State, status: OrderStatus, now: Now
) -> State:
    """Record the result of the pending reclaim."""
    reclaiming = state.reclaims.pending
    if reclaiming is None:
        return state
    why = None if status.steps else status.message or None
    state = _store_outcome(state, reclaiming, now, steps=status.steps, error=why)
    if not reclaiming.dry_run:
        state, _ = policy.record(rules, state, SpaceReclaimed(reclaiming.signal, status.steps), now)
    return state


def _record_attempt[State: ManagerState](
    rules: Rules,
    state: State,
    reclaiming: PendingReclaim,
    newest: PressureUpdate | None,
    now: Now,
) -> State:
    """Note when a reclaim ended, unless the profile reclaims on every pass, as the kubelet does."""
    if rules.reclaims_like_kubelet or reclaiming.dry_run:
        return state

    signal = reclaiming.signal
    seconds = now.boot_seconds
    if reclaiming.outcome and reclaim.has_removed(reclaiming.outcome.steps):
        removals = {**state.reclaims.removal_boot_seconds, signal: seconds}
        state = state.with_reclaims(removal_boot_seconds=removals)

    before = next((item.available or 0 for item in reclaiming.fresh if item.signal == signal), 0)
    attempts = state.reclaims.attempts
    attempts = {**attempts, signal: reclaim.note_attempt(attempts.get(signal), before, now)}
    if update := newest or reclaiming.suspended:
        attempts = reclaim.follow_attempts(attempts, update.pressure)
    return state.with_reclaims(attempts=attempts)


def _store_outcome[State: ManagerState](
    state: State,
    reclaiming: PendingReclaim,
    now: Now,
    *,
    steps: tuple[StepOutcome, ...] = (),
    error: str | None = None,
) -> State:
    """Store a disk cleanup's result, which the evictor keeps publishing until the pressure ends."""
    outcome = ReclaimOutcome(
        signal=reclaiming.signal,
        time=now.utc,
        dry_run=reclaiming.dry_run,
        steps=steps,
        error=error,
    )

    return state.with_reclaims(outcomes={**state.reclaims.outcomes, reclaiming.signal: outcome})
