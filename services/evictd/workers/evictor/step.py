"""The evictor's pure step function: apply one input to a node's state and return the effects.

`decide` dispatches on the input's type. A Pressure starts a pass (`phases.run_phases`).

An order tells the responder to reclaim disk space, to restore a workload or to forget a stopped
one. A fallback is the eviction of a whole workload after ending one of its processes has failed.
"""

from typing import assert_never

from evictd.core import structs
from evictd.core.bounded import keep_newest
from evictd.core.compiled_config import Rules
from evictd.core.effects import Retract, Tick
from evictd.core.time import Now
from evictd.rules.eviction_manager import reclaim, reclaim_recheck
from evictd.rules.eviction_manager.inputs import (
    EvictionUpdate,
    OrderStatusUpdate,
    PressureUpdate,
    RequestStatusUpdate,
    is_superseded,
)
from evictd.rules.eviction_manager.manager import resolve_layout
from evictd.rules.eviction_manager.requests import progress
from evictd.rules.eviction_manager.state import ENTRIES_MAX, pressure_sort_key
from evictd.rules.host import operator_commands
from evictd.rules.host.mode import effective_rules
from evictd.rules.host.policy import HOST_POLICY
from evictd.rules.host.process_fallback import handle_refusal
from evictd.rules.host.requests import evicted_instances, followers
from evictd.rules.host.restore import orders as restore_orders
from evictd.rules.host.state import EvictorState, Step, apply_restore_step
from evictd.rules.host.usage import verification
from evictd.workers.evictor import phases, recovery
from evictd.workers.evictor.inputs import (
    CommandUpdate,
    EvictorInput,
    FileHoldsUpdate,
    NodeRemoved,
    RecoveredState,
    RegistrationUpdate,
    ReportedUpdate,
    SavedUsage,
    StoppedUpdate,
)
from evictd_schemas import Layout, topics
from evictd_schemas.values.eviction import DEFAULT_RESPONDER


def _handle_pressure(rules: Rules, state: EvictorState, update: PressureUpdate, now: Now) -> Step:
    """Run a pass, unless the Pressure message is outdated, repeated or retained."""
    # The layout says which file systems are separate, and is None while that is unknown.
    layout = resolve_layout(state, update)
    if layout is None and rules.profile.verifies_readings:
        layout = Layout()  # An unreadable file system must not disable the other signals.

    is_repeated = pressure_sort_key(update.pressure) <= state.last_pass.pressure_key
    if update.is_retained or is_repeated or layout is None:
        return state, ()
    if is_superseded(rules, update) or evicted_instances.is_outdated(rules, state, update, now):
        return state, ()
    return phases.run_phases(rules, state, update, layout, now)


def _handle_command(rules: Rules, state: EvictorState, update: CommandUpdate, now: Now) -> Step:
    """Record an operator command, and start a requested restore without waiting for a sample."""
    state = operator_commands.record_command(state, update.topic, update.command)
    if state.restores.latest is None:
        return state, ()
    context = phases.build_restore_context(rules, state, state.restores.latest, now)
    return apply_restore_step(state, restore_orders.start_requested(context))


def decide(rules: Rules, state: EvictorState, update: EvictorInput | Tick, now: Now) -> Step:
    """Apply one input to a node's state, and return the new state and effects.

    Each eviction pass selects at most one victim for node pressure.
    """
    state, effects = _dispatch(rules, state, update, now)
    if not isinstance(update, Tick | EvictionUpdate | RequestStatusUpdate | NodeRemoved):
        state, more = _apply_commands(rules, state, update, now)
        effects = (*effects, *more)
    return recovery.attach_state(rules, state, effects, now)


def _dispatch(  # noqa: C901 - one case for each type of input
    rules: Rules, state: EvictorState, update: EvictorInput | Tick, now: Now
) -> Step:
    match update:
        case PressureUpdate():
            return _handle_pressure(rules, state, update, now)
        case RequestStatusUpdate():
            state, effects = progress.handle_request_status(HOST_POLICY, rules, state, update, now)
            return state, followers.keep_queued_requests(state, effects)
        case OrderStatusUpdate():
            return _handle_order_status(rules, state, update, now)
        case EvictionUpdate():
            state = progress.handle_eviction(state, update)
            state = verification.record_oom_kill(state, update.eviction)
            state, fallbacks = handle_refusal(rules, state, update, now)
            state, withdrawals = progress.skip_blocked_victim(
                HOST_POLICY, rules, state, update, now
            )
            return state, (*fallbacks, *withdrawals)
        case CommandUpdate():
            return _handle_command(rules, state, update, now)
        case RecoveredState():
            return recovery.recover_state(rules, state, update, now)
        case FileHoldsUpdate() | RegistrationUpdate() | ReportedUpdate() | SavedUsage():
            return _store(state, update), ()
        case Tick():
            return reclaim_recheck.handle_tick(HOST_POLICY, _resume_rules(rules, state), state, now)
        case StoppedUpdate(namespace=namespace, name=name, stopped=stopped):
            pod = (namespace, name)
            return apply_restore_step(
                state,
                restore_orders.handle_stopped_record(rules, state.restores, pod, stopped, now),
            )
        case NodeRemoved():
            return _remove_node(rules, state)
        case _:
            assert_never(update)


def _store(
    state: EvictorState, update: FileHoldsUpdate | RegistrationUpdate | ReportedUpdate | SavedUsage
) -> EvictorState:
    """Keep an input that only informs later passes."""
    if isinstance(update, FileHoldsUpdate):
        return state.with_commands(file_holds=update.holds)
    if isinstance(update, SavedUsage):
        return state.with_usage(histories=update.histories, growth={})
    if isinstance(update, ReportedUpdate):
        return structs.replace(
            state, restores=structs.replace(state.restores, reported=update.uids)
        )

    responders = {name: item for name, item in state.responders.items() if name != update.name}
    if update.registration is not None and update.name != DEFAULT_RESPONDER:
        responders[update.name] = update.registration
    return structs.replace(state, responders=keep_newest(responders, ENTRIES_MAX))


def _handle_order_status(
    rules: Rules, state: EvictorState, update: OrderStatusUpdate, now: Now
) -> Step:
    """Dispatch the responder's report on a disk cleanup, workload restore or record deletion."""
    if update.name == restore_orders.FORGET_ORDER_NAME:  # success shows as a cleared Stopped record
        return state, restore_orders.retract_stale_forget_order(
            rules, state.restores, update.status
        )
    if update.name == restore_orders.RESTORE_ORDER_NAME:
        return apply_restore_step(
            state, restore_orders.handle_order_status(rules, state.restores, update.status, now)
        )
    rules = _resume_rules(rules, state)
    return reclaim_recheck.handle_order_status(HOST_POLICY, rules, state, update.status, now)


def _resume_rules(rules: Rules, state: EvictorState) -> Rules:
    """Return the rules for the pass that waits for a reclaim.

    Their mode is lowered from `act` to `observe` if no workload has opted in to eviction yet.
    """
    pending = state.reclaims.pending
    update = None if pending is None else pending.latest or pending.suspended
    return rules if update is None else effective_rules(rules, state, update)


def _apply_commands(
    rules: Rules, state: EvictorState, update: EvictorInput | Tick, now: Now
) -> Step:
    """Apply operator commands to pause (Hold) or abandon (Forget) restores; report each status."""
    restores, forget_effects = restore_orders.forget_workloads(
        rules, state.restores, operator_commands.names_to_forget(state, now)
    )
    restores, cancellations = restore_orders.cancel_if_overridden(
        rules, restores, operator_commands.restore_overrides(state, now), now
    )
    state = structs.replace(state, restores=restores)

    observed = isinstance(update, PressureUpdate) and not update.is_retained
    state, answers = operator_commands.update_statuses(rules, state, now, observed=observed)
    return state, (*forget_effects, *cancellations, *answers)


def _remove_node(rules: Rules, state: EvictorState) -> Step:
    """Clear all of the evictor's retained messages for the node and reset its state."""
    requests = (
        *(Retract(topic=request.topic) for request in state.evictions.requests),
        *followers.retract_requests(state),
    )
    order = () if state.reclaims.pending is None else (reclaim.retract_order(rules),)
    restores = state.restores
    orders = (
        *restore_orders.retract_pending_order(rules, restores),
        *restore_orders.retract_forget_order(rules, restores),
    )

    return EvictorState(), (
        *requests,
        *order,
        *orders,
        Retract(topic=topics.DECISION.at(rules.node)),
    )
