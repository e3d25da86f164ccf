"""Build the Pressure message from an evaluation, and the events for node condition changes.

Pressure tells the evictor the state of each threshold and node condition. A threshold is *met*
while its signal is too low, and *due* once its grace period has passed. A threshold on stalls has
*subsided* if the kernel's average still meets it although the stalls have ended.
"""

from collections.abc import Iterable, Iterator
from datetime import datetime

from evictd.core import structs
from evictd.core.compiled_config import Rules
from evictd.core.effects import Emit
from evictd.core.signals.names import condition_of
from evictd.core.signals.quantities import format_reading, round_away
from evictd.core.signals.thresholds import Part, Threshold, ThresholdComparator, value_text
from evictd.core.text.formatting import describe_breach, format_threshold, threshold_kind
from evictd.core.time import Now, in_utc, observation_moment
from evictd.messages.events import emit
from evictd.messages.observations import GAP_INTERVALS, sequence_of
from evictd.rules.eviction_manager.evaluation.hard_threshold_forecast import Forecast
from evictd.rules.eviction_manager.evaluation.sampling_interval import (
    MINIMUM_INTERVAL_SECONDS,
    next_observation_seconds,
)
from evictd.rules.eviction_manager.evaluation.state import (
    ConditionMemory,
    EvaluatorState,
    format_minimum_reclaim,
    threshold_key,
)
from evictd.rules.eviction_manager.evaluation.thresholds import Evaluation, comparator_for
from evictd_schemas import (
    NodeCondition,
    Observation,
    Pressure,
    SignalReading,
    ThresholdStatus,
    ThresholdTerm,
    topics,
)
from evictd_schemas.events.pressure import (
    ConditionEvent,
    NodeHasDiskPressure,
    NodeHasInsufficientMemory,
    NodeHasInsufficientPID,
    NodeHasNoDiskPressure,
    NodeHasSufficientMemory,
    NodeHasSufficientPID,
    ThresholdReading,
)
from evictd_schemas.events.workers import ObservationStale
from evictd_schemas.values.eviction import ConditionStatus
from evictd_schemas.values.pressure import ConditionType, NodeConditionReason

CONDITION_EVENTS: dict[ConditionType, tuple[type[ConditionEvent], type[ConditionEvent]]] = {
    ConditionType.MEMORY: (NodeHasInsufficientMemory, NodeHasSufficientMemory),
    ConditionType.DISK: (NodeHasDiskPressure, NodeHasNoDiskPressure),
    ConditionType.PID: (NodeHasInsufficientPID, NodeHasSufficientPID),
}
"""The events for a node condition that becomes True or False. It has their reasons too."""
RESOURCE_NAMES = {
    ConditionType.MEMORY: "memory",
    ConditionType.DISK: "disk",
    ConditionType.PID: "PID",
}


def build_pressure(
    rules: Rules, state: EvaluatorState, evaluation: Evaluation, observation: Observation, now: Now
) -> Pressure:
    """Build the Pressure message for one evaluation.

    `state` is the state before that evaluation.
    """
    comparator = evaluation.evidence.apply_to(comparator_for(rules))
    statuses = tuple(
        _build_threshold_status(comparator, evaluation, item) for item in evaluation.thresholds
    )

    time = in_utc(observation.time)
    conditions = tuple(
        _build_condition(
            kind, rules, state=state, evaluation=evaluation, statuses=statuses, time=time
        )
        for kind in ConditionType
    )

    # The kubelet samples every 10 s. A pass that was deferred needs its second sample at once.
    delay_seconds: float | None = MINIMUM_INTERVAL_SECONDS
    if not evaluation.observe_only:
        delay_seconds = next_observation_seconds(state, observation, statuses)

    return Pressure(
        node=rules.node,
        time=now.utc,
        sequence=sequence_of(observation),
        conditions=conditions,
        thresholds=statuses,
        next_observation_seconds=delay_seconds,
        observed=observation_moment(observation),
        interval_seconds=observation.interval_seconds,
    )


def mark_stale(pressure: Pressure, now: Now) -> Pressure:
    """Copy a Pressure message with every condition set to Unknown because observations stopped."""
    interval_seconds = pressure.interval_seconds or 0
    message = f"no observation for more than {GAP_INTERVALS} intervals of {interval_seconds:g} s"

    def mark_unknown(condition: NodeCondition) -> NodeCondition:
        was_unknown = condition.status == ConditionStatus.UNKNOWN
        return NodeCondition(
            type=condition.type,
            status=ConditionStatus.UNKNOWN,
            reason=ObservationStale.reason,
            message=message,
            last_transition_time=condition.last_transition_time if was_unknown else now.utc,
            last_observed=condition.last_observed,
        )

    conditions = tuple(map(mark_unknown, pressure.conditions))
    return structs.replace(pressure, time=now.utc, conditions=conditions)


def record_conditions(
    state: EvaluatorState, pressure: Pressure
) -> dict[ConditionType, ConditionMemory]:
    """Return the node condition state to keep after publishing a Pressure message."""
    conditions: dict[ConditionType, ConditionMemory] = {}
    for condition in pressure.conditions:
        if condition.type not in CONDITION_EVENTS:
            continue  # A retained message from another publisher may have unknown types.

        kind = ConditionType(condition.type)
        earlier = state.conditions.get(kind)
        under_pressure = condition.status == ConditionStatus.TRUE
        if condition.status == ConditionStatus.UNKNOWN:
            under_pressure = earlier is not None and earlier.pressure

        conditions[kind] = ConditionMemory(
            status=condition.status, since=condition.last_transition_time, pressure=under_pressure
        )
    return conditions


def condition_events(state: EvaluatorState, pressure: Pressure) -> Iterator[Emit]:
    """Yield an event for each node condition that changed between False and True.

    Conditions start as False, and an intermediate Unknown is ignored.
    """
    for condition in pressure.conditions:
        kind = ConditionType(condition.type)
        earlier = state.conditions.get(kind)
        had_pressure = earlier is not None and earlier.pressure
        has_pressure = condition.status == ConditionStatus.TRUE
        if condition.status == ConditionStatus.UNKNOWN or has_pressure is had_pressure:
            continue

        insufficient, sufficient = CONDITION_EVENTS[kind]
        event_type = insufficient if has_pressure else sufficient
        data = event_type(
            message=condition.message or f"no {RESOURCE_NAMES[kind]} threshold is met any more",
            condition=condition.type,
            thresholds=tuple(_list_readings(pressure, kind)),
        )
        yield emit(
            data,
            node=pressure.node,
            worker=topics.Role.EVALUATOR,
            time=pressure.time,
            about=pressure.node,
            transition=condition.last_transition_time.isoformat(),
        )


def stale_event(pressure: Pressure) -> Emit:
    """Build the event reporting that no observation arrived for three sampling intervals."""
    data = ObservationStale(
        message=pressure.conditions[0].message,
        sequence=pressure.sequence,
        interval_seconds=pressure.interval_seconds,
    )

    return emit(
        data,
        node=pressure.node,
        worker=topics.Role.EVALUATOR,
        time=pressure.time,
        about=pressure.node,
        transition=str(pressure.sequence),
    )


def _list_readings(pressure: Pressure, kind: ConditionType) -> Iterator[ThresholdReading]:
    for status in pressure.thresholds:
        if condition_of(status.signal) is kind:
            yield ThresholdReading(
                signal=status.signal, value=status.value, available=status.available, met=status.met
            )


def _build_condition(
    kind: ConditionType,
    rules: Rules,
    *,
    state: EvaluatorState,
    evaluation: Evaluation,
    statuses: Iterable[ThresholdStatus],
    time: datetime,
) -> NodeCondition:
    status, reason, message = _describe_condition(rules, evaluation, statuses, kind)
    earlier = state.conditions.get(kind)
    unchanged = earlier is not None and earlier.status == status

    return NodeCondition(
        type=kind,
        status=status,
        reason=reason,
        message=message,
        last_transition_time=earlier.since if earlier is not None and unchanged else time,
        last_observed=evaluation.last_observed.get(kind),
    )


def _describe_condition(
    rules: Rules, evaluation: Evaluation, statuses: Iterable[ThresholdStatus], kind: ConditionType
) -> tuple[str, str, str]:
    """Return the status, reason and message of one node condition."""
    insufficient, sufficient = CONDITION_EVENTS[kind]
    if kind in evaluation.reported:
        breach = _describe_first_breach(evaluation, statuses, kind)
        message = breach or _describe_transition_period(rules, kind)
        return ConditionStatus.TRUE, insufficient.reason, message

    # Without a usable reading, the kubelet would report the absence of pressure.
    for status in statuses:
        if status.signal in evaluation.evidence.impossible and condition_of(status.signal) is kind:
            message = f"{status.signal} is ignored: it must be between 0 and a positive capacity"
            return ConditionStatus.UNKNOWN, NodeConditionReason.INVALID_READING, message
    if not any(condition_of(signal) is kind for signal in evaluation.readings):
        return ConditionStatus.UNKNOWN, NodeConditionReason.NO_OBSERVATION, ""

    return ConditionStatus.FALSE, sufficient.reason, ""


def _describe_first_breach(
    evaluation: Evaluation, statuses: Iterable[ThresholdStatus], kind: ConditionType
) -> str:
    """Describe a condition's first met threshold, preferring one whose grace was cut short."""
    met = [
        (threshold_key(threshold), status)
        for threshold, status in zip(evaluation.thresholds, statuses, strict=True)
        if status.met and condition_of(status.signal) is kind
    ]
    if met and all(key in evaluation.subsided for key, _ in met):
        return f"{_describe_met_threshold(met[0][1])}, but the stalls have subsided"

    for key, status in met:
        # With a lead time, the evictor decides when to evict, and the grace period does not.
        if (forecast := evaluation.forecasts.get(key)) is not None and status.lead_seconds is None:
            return f"{_describe_met_threshold(status)}; {_describe_forecast(forecast)}"
    return _describe_met_threshold(met[0][1]) if met else ""


def _describe_forecast(forecast: Forecast) -> str:
    """Explain the trend that ended a soft grace period early."""
    hard = forecast.hard
    rate = format_reading(hard.signal, forecast.decline_per_second)
    return (
        f"falling by {rate} per second, it would reach the hard threshold "
        f"{format_reading(hard.signal, forecast.quantity)} in {forecast.seconds:.0f} s, so the "
        f"remaining {forecast.remaining_seconds:.0f} s of the grace period are skipped"
    )


def _describe_met_threshold(status: ThresholdStatus) -> str:
    """Describe a threshold breach, or the minimum reclaim that is still outstanding."""
    if status.quantity is None or (status.available or 0) < status.quantity:
        return describe_breach(status)
    return (
        f"{status.signal} is {format_reading(status.signal, status.available or 0)}, still "
        f"below the {threshold_kind(status)} threshold {format_threshold(status)} plus the "
        f"minimum reclaim of {status.minimum_reclaim}"
    )


def _describe_transition_period(rules: Rules, kind: ConditionType) -> str:
    return (
        f"no {RESOURCE_NAMES[kind]} threshold is met any more; the condition clears after a "
        f"transition period of {rules.transition_seconds:g} s"
    )


def _build_threshold_status(
    comparator: ThresholdComparator, evaluation: Evaluation, threshold: Threshold
) -> ThresholdStatus:
    key = threshold_key(threshold)
    reading = evaluation.readings.get(threshold.signal)
    due = key in evaluation.due

    return ThresholdStatus(
        signal=threshold.signal,
        operator=threshold.operator,
        value=value_text(threshold.value, threshold.signal),
        grace_period_seconds=threshold.grace_seconds,
        quantity=_resolve_quantity(comparator, threshold, reading),
        minimum_reclaim=format_minimum_reclaim(threshold),
        available=None if reading is None else reading.available,
        capacity=None if reading is None else reading.capacity,
        observation_time=None if reading is None else reading.time,
        met=key in evaluation.met,
        met_with_minimum_reclaim=key in evaluation.met_with_reclaim,
        due=due,
        fresh=due and threshold.signal in evaluation.fresh_signals,
        first_observed=evaluation.first_observed.get(key),
        name=threshold.name,
        all_of=_build_terms(comparator, threshold.all_of, evaluation),
        any_of=_build_terms(comparator, threshold.any_of, evaluation),
        lead_seconds=round(evaluation.leads[key], 1) if due and key in evaluation.leads else None,
        subsided=key in evaluation.subsided,
    )


def _resolve_quantity(
    comparator: ThresholdComparator, threshold: Threshold | Part, reading: SignalReading | None
) -> int | None:
    if reading is None:
        return None
    return round_away(comparator.absolute(threshold.value, reading.capacity))


def _build_terms(
    comparator: ThresholdComparator, parts: tuple[Part, ...], evaluation: Evaluation
) -> tuple[ThresholdTerm, ...] | None:
    if not parts:
        return None
    current = evaluation.current_readings or evaluation.readings

    def build_term(part: Part) -> ThresholdTerm:
        reading = evaluation.readings.get(part.signal)
        is_met = comparator.part_met(part, evaluation.readings)
        return ThresholdTerm(
            signal=part.signal,
            value=value_text(part.value, part.signal),
            available=None if reading is None else reading.available,
            met=is_met,
            subsided=is_met and not comparator.part_met(part, current),
            within_seconds=part.within_seconds,
            quantity=_resolve_quantity(comparator, part, reading),
        )

    return tuple(map(build_term, parts))
