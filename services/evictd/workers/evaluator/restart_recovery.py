"""Rebuild the evaluator's state after a restart from its retained Pressure message.

That message has the status of each threshold and node condition, with the times from which soft
grace periods and the transition period count. Those periods therefore continue across a restart.
"""

from evictd.core import structs
from evictd.core.compiled_config import Rules
from evictd.core.signals.filesystems import with_containerfs
from evictd.core.signals.thresholds import Threshold, merge_thresholds
from evictd.core.time import elapsed_seconds
from evictd.messages.observations import sequence_of
from evictd.rules.eviction_manager.evaluation.pressure import record_conditions
from evictd.rules.eviction_manager.evaluation.state import (
    ConditionMemory,
    EvaluatorState,
    is_status_of,
    threshold_key,
)
from evictd_schemas import Layout, Moment, Observation, Pressure, SignalReading, ThresholdStatus
from evictd_schemas.values.pressure import ConditionType


def recover_state(rules: Rules, state: EvaluatorState, pressure: Pressure) -> EvaluatorState:
    """Rebuild the state from a retained Pressure message, unless evaluation has already begun.

    Thresholds that are no longer configured are dropped. The filesystem layout is detected again.
    """
    if state.pressure is not None:
        return state

    pairs = _match_thresholds(rules, pressure)
    evaluated = _recover_observation(pressure)
    known = [observation for observation in (state.last, evaluated) if observation is not None]

    recovered = structs.replace(
        state,
        last=max(known, key=sequence_of, default=None),
        evaluated=evaluated,
        first_observed={
            threshold_key(threshold): status.first_observed
            for threshold, status in pairs
            if status.first_observed is not None
        },
        last_observed=_recover_last_observed(pressure),
        unresolved=tuple(threshold_key(threshold) for threshold, status in pairs if status.due),
        pressure=pressure,
    )
    return structs.replace(recovered, conditions=_recover_conditions(rules, recovered, pressure))


def _match_thresholds(rules: Rules, pressure: Pressure) -> list[tuple[Threshold, ThresholdStatus]]:
    """Pair threshold statuses published before a restart with the thresholds that still apply."""
    configured = _list_possible_thresholds(rules)
    return [
        (threshold, status)
        for status in pressure.thresholds
        for threshold in configured
        if is_status_of(threshold, status)
    ]


def _list_possible_thresholds(rules: Rules) -> tuple[Threshold, ...]:
    """Return the configured thresholds, and those that any file system layout derives from them."""
    thresholds = rules.thresholds
    for dedicated in (False, True):
        derived = with_containerfs(rules.thresholds, Layout(dedicated_image_fs=dedicated))
        thresholds = merge_thresholds(thresholds, derived.thresholds)
    return thresholds


def _recover_observation(pressure: Pressure) -> Observation | None:
    """Reconstruct the last evaluated observation as far as the Pressure message allows."""
    if pressure.observed is None:
        return None
    return Observation(
        node=pressure.node,
        time=pressure.observed.time,
        sequence=pressure.sequence,
        boot_id=pressure.observed.boot_id,
        uptime_seconds=pressure.observed.uptime_seconds,
        interval_seconds=pressure.interval_seconds,
        signals={
            status.signal: SignalReading(
                available=status.available,
                capacity=status.capacity or 0,
                time=status.observation_time,
            )
            for status in pressure.thresholds
            if status.available is not None
        },
    )


def _recover_last_observed(pressure: Pressure) -> dict[ConditionType, Moment]:
    return {
        ConditionType(condition.type): condition.last_observed
        for condition in pressure.conditions
        if condition.last_observed is not None and condition.type in set(ConditionType)
    }


def _recover_conditions(
    rules: Rules, state: EvaluatorState, pressure: Pressure
) -> dict[ConditionType, ConditionMemory]:
    """Recover the last published state of each node condition.

    An Unknown condition counts as True if it was last observed within the transition period.
    """
    conditions = record_conditions(state, pressure)
    if pressure.observed is None:
        return conditions
    for kind, observed in state.last_observed.items():
        if elapsed_seconds(observed, pressure.observed) < rules.transition_seconds:
            conditions[kind] = structs.replace(conditions[kind], pressure=True)
    return conditions
