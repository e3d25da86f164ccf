"""Evaluate one observation: which thresholds are met or due, and which node conditions apply.

This corresponds to the first half of the kubelet's `synchronize`. `observations` stores the result,
and `pressure` turns it into a message.

A threshold is *met* while its signal is too low, and *due* once its grace period has passed. A
*forecast threshold* is met when its signal is predicted to run low within a given time. A *gap* is
an interruption of the sampling, such as a suspend. `Evidence` is the recent history that tells real
pressure from misleading readings.
"""

from collections.abc import Collection, Mapping

from msgspec import Struct

from evictd.core import structs
from evictd.core.compiled_config import Rules
from evictd.core.signals.filesystems import IMAGEFS_SIGNALS, with_containerfs
from evictd.core.signals.names import STALL_SIGNALS, conditions_of
from evictd.core.signals.thresholds import (
    Readings,
    Threshold,
    ThresholdComparator,
    merge_thresholds,
)
from evictd.core.time import elapsed_seconds, has_rebooted, observation_moment
from evictd.messages.observations import has_gap
from evictd.rules.eviction_manager.evaluation.hard_threshold_forecast import (
    Forecast,
    SampleHistory,
    extend_history,
)
from evictd.rules.eviction_manager.evaluation.reading_plausibility import (
    Evidence,
    effective_readings,
    gather_evidence,
)
from evictd.rules.eviction_manager.evaluation.soft_grace_periods import (
    carry_over_timers,
    find_due_thresholds,
    forecast_early_expiry,
    remaining_grace_seconds,
    update_grace_timers,
)
from evictd.rules.eviction_manager.evaluation.stalls import with_current_stalls
from evictd.rules.eviction_manager.evaluation.state import EvaluatorState, threshold_key
from evictd_schemas import Layout, Moment, Observation, SignalReading
from evictd_schemas.values.pressure import ConditionType


class Evaluation(Struct, frozen=True, kw_only=True):
    """The result of evaluating one observation against the thresholds.

    - `thresholds`: all thresholds to publish.
    - `met`, `due`: keys of the thresholds that are met, and of those whose grace period is over.
    - `forecasts`: by key, the trend that made a soft threshold due early.
    - `subsided`: keys of thresholds that a PSI average meets although the stalls have ended. Their
      timers keep running, because thrashing comes in bursts, but they are not due.
    - `current_readings`: the readings, with the present stalls in place of their averages.
    - `leads`: by key, the predicted seconds until the signal runs low, for each met forecast
      threshold whose signal is still falling. The other forecast thresholds are not due.
    - `observe_only`: nothing is due because this pass follows a sampling gap. A met threshold with
      no waiting time is deferred this way for at most one pass.
    """

    thresholds: tuple[Threshold, ...]
    readings: dict[str, SignalReading]
    met: frozenset[str] = frozenset()
    met_with_reclaim: frozenset[str] = frozenset()
    due: tuple[str, ...] = ()
    fresh_signals: frozenset[str] = frozenset()
    first_observed: dict[str, Moment] = {}
    last_observed: dict[ConditionType, Moment] = {}
    reported: frozenset[ConditionType] = frozenset()
    trail: SampleHistory = {}
    forecasts: dict[str, Forecast] = {}
    observe_only: bool = False
    evidence: Evidence = Evidence()
    subsided: frozenset[str] = frozenset()
    current_readings: Readings = {}
    leads: dict[str, float] = {}


def comparator_for(rules: Rules) -> ThresholdComparator:
    """Return a threshold comparator that uses 32-bit (kubelet) or 64-bit floats, as configured."""
    return ThresholdComparator(single_precision=rules.profile.single_precision_percentages)


def evaluate_thresholds(
    rules: Rules, state: EvaluatorState, observation: Observation
) -> Evaluation:
    """Evaluate an observation against the thresholds, continuing from the previous state."""
    now = observation_moment(observation)
    readings = effective_readings(rules, observation)
    effective = effective_thresholds(rules, state, observation)
    evaluated = _first_pass_thresholds(rules, effective) if state.first_pass else effective

    # Unlike the kubelet, evictd may have missed samples. What it knew before a gap proves nothing.
    after_gap = state.last is not None and has_gap(state.last, observation)
    has_restarted = state.last is not None and has_rebooted(observation_moment(state.last), now)
    history = EvaluatorState() if after_gap or has_restarted else state
    timers, unresolved = carry_over_timers(evaluated, state, now, after_gap=after_gap)
    evidence = gather_evidence(rules, history.evidence, observation, readings)
    comparator = evidence.apply_to(comparator_for(rules))

    # 1. `thresholdsMet`. A threshold that was due stays met until its minimum reclaim is reached.
    met = comparator.met(evaluated, readings)
    if unresolved:
        met = merge_thresholds(met, comparator.met(unresolved, readings, reclaim=True))

    # 2. `thresholdsFirstObservedAt` and `thresholdsMetGracePeriod`.
    first_observed = update_grace_timers(map(threshold_key, met), timers, now)
    due = find_due_thresholds(met, threshold_key, first_observed, now)

    # 3. `nodeConditionsLastObservedAt` and `nodeConditionsObservedSince`. A condition does not
    # wait for a grace period, and outlasts its thresholds by the transition period.
    conditions = conditions_of([threshold.signal for threshold in met])
    last_observed = update_last_observed(conditions, state.last_observed, now)
    reported = find_recent_conditions(last_observed, rules.transition_seconds, now)

    evaluation = Evaluation(
        thresholds=effective,
        readings=readings,
        met=frozenset(first_observed),
        met_with_reclaim=_keys(comparator.met(effective, readings, reclaim=True)),
        due=tuple(map(threshold_key, due)),
        fresh_signals=_find_fresh_signals(readings, state),
        first_observed=first_observed,
        last_observed=last_observed,
        reported=frozenset(reported),
        evidence=evidence,
    )

    # The kubelet has neither of the remaining steps.
    if rules.profile.slope_cuts_grace:
        trail = extend_history(history.trail, evaluated, readings, now)
        evaluation = structs.replace(evaluation, trail=trail)
    evaluation = _apply_trends(comparator, evaluation, evaluated, met, now)
    return _defer_after_gap(evaluation, state, evaluated) if after_gap else evaluation


def _apply_trends(
    comparator: ThresholdComparator,
    evaluation: Evaluation,
    evaluated: tuple[Threshold, ...],
    met: tuple[Threshold, ...],
    now: Moment,
) -> Evaluation:
    """Let a steep decline end a grace period early, and let a decline that has ended prolong it."""
    readings = evaluation.readings
    remaining = remaining_grace_seconds(met, evaluation.first_observed, now)
    forecasts = forecast_early_expiry(comparator, evaluated, remaining, readings, evaluation.trail)
    due_keys = {*evaluation.due, *forecasts}

    # A PSI average stays high for many seconds after the stalls have ended.
    stalls = evaluation.evidence.stalls
    current = with_current_stalls(readings, stalls, now)
    subsided: frozenset[str] = frozenset()
    if met and stalls:
        subsided = _keys(met) - _keys(comparator.met(met, current, reclaim=True))
        due_keys -= subsided

    # A forecast threshold is due only while its signal keeps falling.
    leads = {
        threshold_key(item): comparator.lead_seconds(item, readings)
        for item in met
        if item.is_forecast
    }
    due_keys -= {key for key, seconds in leads.items() if seconds is None}

    return structs.replace(
        evaluation,
        due=tuple(key for key in map(threshold_key, met) if key in due_keys),
        forecasts=forecasts,
        subsided=subsided,
        current_readings=current,
        leads={key: seconds for key, seconds in leads.items() if seconds is not None},
    )


def _defer_after_gap(
    evaluation: Evaluation, state: EvaluatorState, evaluated: tuple[Threshold, ...]
) -> Evaluation:
    """Wait for a second sample after a gap, such as a suspend, since the first may mislead."""
    fresh_signals = evaluation.fresh_signals - STALL_SIGNALS
    if _was_deferred_by_gap(state, evaluated):
        return structs.replace(evaluation, fresh_signals=fresh_signals)
    return structs.replace(evaluation, fresh_signals=fresh_signals, due=(), observe_only=True)


def recheck_thresholds(rules: Rules, state: EvaluatorState, observation: Observation) -> Evaluation:
    """Recheck all thresholds after a reclaim, with and without minimum reclaim.

    As in the kubelet, node conditions, first-observed times and due thresholds stay unchanged.
    """
    readings = effective_readings(rules, observation)
    effective = effective_thresholds(rules, state, observation)
    comparator = comparator_for(rules)

    # The conditions are those of the sample that began the pass.
    reported = find_recent_conditions(
        state.last_observed,
        rules.transition_seconds,
        observation_moment(state.evaluated or observation),
    )

    return Evaluation(
        thresholds=effective,
        readings=readings,
        met=_keys(comparator.met(effective, readings)),
        met_with_reclaim=_keys(comparator.met(effective, readings, reclaim=True)),
        due=state.unresolved,
        fresh_signals=_find_fresh_signals(readings, state),
        first_observed=state.first_observed,
        last_observed=state.last_observed,
        reported=frozenset(reported),
        trail=state.trail,
    )


def effective_thresholds(
    rules: Rules, state: EvaluatorState, observation: Observation
) -> tuple[Threshold, ...]:
    """Return the configured thresholds plus those derived from the filesystem layout."""
    thresholds = _applicable_thresholds(rules, state, observation)
    if state.layout is not None and not state.derived:
        return thresholds

    layout = state.layout or observation.layout
    if layout is None or layout.error is not None:
        return thresholds
    return with_containerfs(thresholds, layout).thresholds


def _first_pass_thresholds(rules: Rules, effective: tuple[Threshold, ...]) -> tuple[Threshold, ...]:
    """Omit newly derived containerfs thresholds from a node's first evaluation, like the kubelet.

    The kubelet reads its list before deriving them, so it sees replaced entries but not added ones.
    """
    configured = {(threshold.signal, threshold.hard) for threshold in rules.thresholds}
    return tuple(item for item in effective if (item.signal, item.hard) in configured)


def _applicable_thresholds(
    rules: Rules, state: EvaluatorState, observation: Observation
) -> tuple[Threshold, ...]:
    """Return the configured thresholds, except defaults for file systems that the node lacks."""
    layout = state.layout or observation.layout
    return tuple(
        threshold
        for threshold in rules.thresholds
        if not threshold.dedicated_only
        or _is_dedicated(threshold.signal, layout, observation.signals)
    )


def _is_dedicated(signal: str, layout: Layout | None, readings: Readings) -> bool:
    """Whether imagefs is separate from nodefs, or containerfs from imagefs.

    Without a layout, file systems are distinguished by their readings.
    """
    is_imagefs = signal in IMAGEFS_SIGNALS
    if layout is not None and layout.error is None:
        return layout.dedicated_image_fs if is_imagefs else layout.dedicated_container_fs
    parent = f"{'nodefs' if is_imagefs else 'imagefs'}.{signal.partition('.')[2]}"
    return signal in readings and readings[signal] != readings.get(parent)


def _was_deferred_by_gap(state: EvaluatorState, thresholds: tuple[Threshold, ...]) -> bool:
    """Whether the last evaluation postponed an immediate eviction because sampling had paused.

    It must not be deferred twice, or a host that stalls repeatedly would never evict anything.
    """
    met_but_not_due = state.first_observed.keys() - set(state.unresolved)
    return any(
        item.wait_seconds <= 0 and threshold_key(item) in met_but_not_due for item in thresholds
    )


def _find_fresh_signals(readings: Readings, state: EvaluatorState) -> frozenset[str]:
    last = {} if state.evaluated is None else state.evaluated.signals
    return frozenset(
        signal
        for signal, reading in readings.items()
        if is_fresh_reading(reading, last.get(signal))
    )


def _keys(thresholds: tuple[Threshold, ...]) -> frozenset[str]:
    return frozenset(threshold_key(threshold) for threshold in thresholds)


def update_last_observed[K](
    conditions: Collection[K], last: Mapping[K, Moment], now: Moment
) -> dict[K, Moment]:
    """Set the last-observed time of the current node conditions to `now`, and keep the others.

    A time from an earlier boot that lies in the future is reset to `now`, so that a wrong clock
    cannot prolong a condition.
    """
    kept = {
        key: now if has_rebooted(moment, now) and moment.time > now.time else moment
        for key, moment in last.items()
    }
    return {**kept, **dict.fromkeys(conditions, now)}


def find_recent_conditions[K](
    last: Mapping[K, Moment], transition_seconds: float, now: Moment
) -> tuple[K, ...]:
    """Return the node conditions last observed strictly less than the transition period ago."""
    return tuple(
        condition
        for condition, moment in last.items()
        if elapsed_seconds(moment, now) < transition_seconds
    )


def is_fresh_reading(reading: SignalReading | None, last: SignalReading | None) -> bool:
    """Whether a reading is newer than that of the previous pass.

    True if either has no timestamp.
    """
    if reading is None:
        return False
    return last is None or reading.time is None or last.time is None or reading.time > last.time
