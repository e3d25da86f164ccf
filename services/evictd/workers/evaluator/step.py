"""The evaluator's pure step function: apply one input to a node's state and return effects.

Durations are measured between observations. `now` is used only for timestamps and to detect that
observations have stopped.
"""

from typing import assert_never

from evictd.core import structs
from evictd.core.compiled_config import Rules
from evictd.core.effects import BusEffects, Publish, Retract, Tick, WakeAt
from evictd.core.time import Now
from evictd.messages.observations import GAP_INTERVALS, NODE_EXPIRY_SECONDS, sequence_of
from evictd.rules.eviction_manager.evaluation.observations import (
    evaluate_observation,
    note_reclaim,
    record_arrival,
)
from evictd.rules.eviction_manager.evaluation.pressure import (
    mark_stale,
    record_conditions,
    stale_event,
)
from evictd.rules.eviction_manager.evaluation.state import (
    EvaluatorInput,
    EvaluatorState,
    NodeRemoved,
    ObservationUpdate,
    ReclaimUpdate,
    RecoveredPressure,
)
from evictd.workers.evaluator.restart_recovery import recover_state
from evictd_schemas import Observation, Pressure, topics


def evaluate(
    rules: Rules, state: EvaluatorState, update: EvaluatorInput, now: Now
) -> tuple[EvaluatorState, BusEffects]:
    """Apply `update` to a node's `state`, and return the new state and effects.

    A new observation produces a Pressure message with threshold statuses, node conditions and the
    delay until the next sample.
    """
    match update:
        case ObservationUpdate(observation=observation, is_retained=True):
            return _record_observation(state, observation, now)
        case ObservationUpdate(observation=observation):
            return _handle_observation(rules, state, observation, now)
        case RecoveredPressure(pressure=pressure):
            return _handle_recovery(rules, state, pressure, now)
        case ReclaimUpdate(status=status):
            return note_reclaim(rules, state, status), ()
        case NodeRemoved():
            return forget_node(rules.node)
        case Tick():
            return _handle_tick(state, now)
        case _:
            assert_never(update)


def is_node_expired(state: EvaluatorState, now: Now) -> bool:
    """Whether the node has sent no observation for a day, after which a remote node is dropped."""
    return (
        state.received_boot_seconds is not None
        and now.boot_seconds - state.received_boot_seconds >= NODE_EXPIRY_SECONDS
    )


def forget_node(node: str) -> tuple[EvaluatorState, BusEffects]:
    """Reset a node's state and delete its retained Pressure message."""
    return EvaluatorState(), (Retract(topic=topics.PRESSURE.at(node)),)


def _handle_observation(
    rules: Rules, state: EvaluatorState, observation: Observation, now: Now
) -> tuple[EvaluatorState, BusEffects]:
    if state.pressure is not None and sequence_of(observation) <= state.pressure.sequence:
        return state, ()

    new_state, pressure, events = evaluate_observation(rules, state, observation, now)
    timers = (WakeAt(boot_seconds=_wake_boot_seconds(new_state, now)),)
    if pressure is None:
        return new_state, timers

    publish = Publish(topic=topics.PRESSURE.at(rules.node), message=pressure)
    # The Pressure is urgent, so it normally goes first. On a demo node, the events go first, so
    # that a user sees them before the evictor's reaction to the Pressure.
    if rules.simulated:
        return new_state, (*events, publish, *timers)
    return new_state, (publish, *events, *timers)


def _record_observation(
    state: EvaluatorState, observation: Observation, now: Now
) -> tuple[EvaluatorState, BusEffects]:
    """Record an observation's arrival and restart the staleness timer."""
    new_state = record_arrival(state, observation, now)
    return new_state, (WakeAt(boot_seconds=_wake_boot_seconds(new_state, now)),)


def _handle_recovery(
    rules: Rules, state: EvaluatorState, pressure: Pressure, now: Now
) -> tuple[EvaluatorState, BusEffects]:
    """Rebuild the evaluator's state after a restart from its retained Pressure message.

    Also starts the timer that marks node conditions Unknown if no observation follows.
    """
    recovered = recover_state(rules, state, pressure)
    if recovered.received_boot_seconds is None:
        recovered = structs.replace(recovered, received_boot_seconds=now.boot_seconds)
    return recovered, (WakeAt(boot_seconds=_wake_boot_seconds(recovered, now)),)


def _handle_tick(state: EvaluatorState, now: Now) -> tuple[EvaluatorState, BusEffects]:
    """Set the node conditions to Unknown after three sampling intervals without an observation.

    This neither marks workloads as gone nor withdraws requests.
    """
    if state.last is None:
        return state, ()
    if not _is_stale(state, now) or state.stale:
        return state, (WakeAt(boot_seconds=_wake_boot_seconds(state, now)),)

    new_state = structs.replace(state, stale=True)
    wake = WakeAt(boot_seconds=_wake_boot_seconds(new_state, now))
    if state.pressure is None:
        return new_state, (wake,)

    pressure = mark_stale(state.pressure, now)
    new_state = structs.replace(
        new_state, pressure=pressure, conditions=record_conditions(state, pressure)
    )
    publish = Publish(topic=topics.PRESSURE.at(pressure.node), message=pressure)
    return new_state, (publish, stale_event(pressure), wake)


def _is_stale(state: EvaluatorState, now: Now) -> bool:
    stale_boot_seconds = _stale_boot_seconds(state)
    return stale_boot_seconds is not None and now.boot_seconds >= stale_boot_seconds


def _stale_boot_seconds(state: EvaluatorState) -> float | None:
    """Return when the last observation becomes stale, or None if it has no sampling interval."""
    if state.last is None or state.last.interval_seconds is None:
        return None
    if state.received_boot_seconds is None:
        return None
    return state.received_boot_seconds + GAP_INTERVALS * state.last.interval_seconds


def _wake_boot_seconds(state: EvaluatorState, now: Now) -> float:
    """Return when to mark a silent node's data as stale or, after that, to drop the node."""
    stale_boot_seconds = _stale_boot_seconds(state)
    if stale_boot_seconds is not None and not state.stale:
        return stale_boot_seconds
    received = state.received_boot_seconds
    expiry_boot_seconds = (now.boot_seconds if received is None else received) + NODE_EXPIRY_SECONDS
    if expiry_boot_seconds > now.boot_seconds:
        return expiry_boot_seconds
    # The local node is never dropped, and a time in the past would wake the worker at once.
    return now.boot_seconds + NODE_EXPIRY_SECONDS
