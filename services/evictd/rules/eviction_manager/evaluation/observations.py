"""Turn one observation into the node's Pressure. Start reading at `evaluate_observation`.

An *observation* is a collector's sample, and *Pressure* is the message with the result for each
threshold. As in the kubelet, the first sample after a disk cleanup is only a *recheck*: it shows
whether the cleanup was enough, and advances no timer.
"""

from evictd.core import structs
from evictd.core.compiled_config import Rules, is_layout_unsupported
from evictd.core.effects import Emit
from evictd.core.time import Now, is_later_in_boot, observation_moment
from evictd.rules.eviction_manager.evaluation.pressure import (
    build_pressure,
    condition_events,
    record_conditions,
)
from evictd.rules.eviction_manager.evaluation.state import EvaluatorState
from evictd.rules.eviction_manager.evaluation.thresholds import (
    Evaluation,
    evaluate_thresholds,
    recheck_thresholds,
)
from evictd_schemas import Layout, Moment, Observation, OrderStatus, Pressure
from evictd_schemas.values.orders import OrderState


def record_arrival(state: EvaluatorState, observation: Observation, now: Now) -> EvaluatorState:
    """Remember an observation and the time of its arrival, without evaluating it."""
    return structs.replace(
        state,
        last=structs.replace(observation, pods=None),
        received_boot_seconds=now.boot_seconds,
        stale=False,
    )


def evaluate_observation(
    rules: Rules, before: EvaluatorState, observation: Observation, now: Now
) -> tuple[EvaluatorState, Pressure | None, tuple[Emit, ...]]:
    """Return the new state, the Pressure, and the events for the node conditions that changed.

    There is no Pressure if the kubelet would end its pass early because of the file systems.
    """
    state = record_arrival(before, observation, now)

    # The layout of the file systems is detected once.
    layout = _select_layout(rules, before, observation)
    if layout is not None and before.layout is None:
        if layout.error is not None:
            return state, None, ()
        if is_layout_unsupported(rules, layout):
            return structs.replace(state, layout=layout, derived=False), None, ()
        state = structs.replace(state, layout=layout, derived=True)

    # The sample after a reclaim belongs to the same pass, so it advances no timer.
    if _is_recheck(rules, before, observation):
        evaluation = recheck_thresholds(rules, before, observation)
        state = structs.replace(state, reclaimed=None)
    else:
        evaluation = evaluate_thresholds(rules, before, observation)
        state = _store_evaluation(state, evaluation, observation)

    pressure = build_pressure(rules, before, evaluation, observation, now)
    state = structs.replace(
        state, pressure=pressure, conditions=record_conditions(before, pressure)
    )
    return state, pressure, tuple(condition_events(before, pressure))


def _store_evaluation(
    state: EvaluatorState, evaluation: Evaluation, observation: Observation
) -> EvaluatorState:
    """Save the readings, grace period timers and trends needed to evaluate the next observation."""
    return structs.replace(
        state,
        evaluated=structs.replace(observation, pods=None, signals=evaluation.readings),
        first_observed=evaluation.first_observed,
        last_observed=evaluation.last_observed,
        unresolved=evaluation.due,
        trail=evaluation.trail,
        evidence=evaluation.evidence,
    )


def _select_layout(rules: Rules, state: EvaluatorState, observation: Observation) -> Layout | None:
    """Return the filesystem layout. As in the kubelet, the first one detected is kept."""
    layout = state.layout or observation.layout
    if layout is not None and layout.error is not None and rules.profile.verifies_readings:
        return None
    return layout


def note_reclaim(rules: Rules, state: EvaluatorState, status: OrderStatus) -> EvaluatorState:
    """Note that a disk cleanup finished, so that the next observation rechecks the thresholds.

    Does nothing if an observation taken after the cleanup has already arrived.
    """
    if rules.profile.recheck_revises_state:
        return state  # Every sample is then evaluated in full.
    if status.state != OrderState.FINISHED or not status.steps or status.finished is None:
        return state

    if state.pressure is None or state.last is None:
        return state
    if _is_earlier(status.finished, observation_moment(state.last)):
        return state
    return structs.replace(state, reclaimed=status.finished)


def _is_recheck(rules: Rules, state: EvaluatorState, observation: Observation) -> bool:
    """Whether this is the first observation since a disk cleanup, used only to check its effect."""
    return (
        not rules.profile.recheck_revises_state
        and state.reclaimed is not None
        and not _is_earlier(observation_moment(observation), state.reclaimed)
    )


def _is_earlier(one: Moment, other: Moment) -> bool:
    later = is_later_in_boot(one, other)
    return one.time < other.time if later is None else later
