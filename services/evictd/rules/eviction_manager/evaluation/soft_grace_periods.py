"""Track how long each threshold has been met, and decide when its grace period is over.

A threshold is due, meaning it can trigger an eviction, once it has been met continuously for its
grace period. The timer restarts if the signal recovers, the node reboots or sampling has a gap. In
the host profile a steep decline ends the grace period early. All times come from observations, not
from the evaluator's clock.
"""

from collections.abc import Callable, Iterable, Mapping

from evictd.core.signals.thresholds import Readings, Threshold, ThresholdComparator
from evictd.core.time import elapsed_seconds, has_rebooted, observation_moment
from evictd.rules.eviction_manager.evaluation.hard_threshold_forecast import (
    Forecast,
    SampleHistory,
    forecast_hard_breach,
)
from evictd.rules.eviction_manager.evaluation.state import EvaluatorState, threshold_key
from evictd_schemas import Moment


def update_grace_timers[K](
    met: Iterable[K], last: Mapping[K, Moment], now: Moment
) -> dict[K, Moment]:
    """Start a timer for each newly met threshold, and drop the timers of those no longer met.

    Equivalent to the kubelet's `thresholdsFirstObservedAt`.
    """
    return {key: last.get(key, now) for key in met}


def find_due_thresholds[K](
    thresholds: Iterable[Threshold],
    key: Callable[[Threshold], K],
    observed: Mapping[K, Moment],
    now: Moment,
) -> tuple[Threshold, ...]:
    """Return the thresholds that have been met for at least their grace period.

    Equivalent to the kubelet's `thresholdsMetGracePeriod`.
    """
    return tuple(
        threshold
        for threshold in thresholds
        if key(threshold) in observed
        and elapsed_seconds(observed[key(threshold)], now) >= threshold.wait_seconds
    )


def carry_over_timers(
    thresholds: tuple[Threshold, ...], state: EvaluatorState, now: Moment, *, after_gap: bool
) -> tuple[Mapping[str, Moment], tuple[Threshold, ...]]:
    """Return the grace period timers and triggered thresholds to keep from the last evaluation.

    A reboot resets all of them. A sampling gap resets those that must be met for a period of time.
    """
    if not state.first_observed and not state.unresolved:
        return {}, ()
    if state.last is not None and has_rebooted(observation_moment(state.last), now):
        return {}, ()

    unresolved = tuple(item for item in thresholds if threshold_key(item) in state.unresolved)
    if not after_gap:
        return state.first_observed, unresolved

    # The signal may have recovered unseen during the gap.
    waiting = {threshold_key(item) for item in thresholds if item.wait_seconds > 0}
    kept = {key: since for key, since in state.first_observed.items() if key not in waiting}
    return kept, tuple(item for item in unresolved if threshold_key(item) not in waiting)


def remaining_grace_seconds(
    met: Iterable[Threshold], observed: Mapping[str, Moment], now: Moment
) -> dict[Threshold, float]:
    """Return the time left in each met threshold's grace period. Negative once it is over."""
    return {
        threshold: threshold.wait_seconds - elapsed_seconds(observed[threshold_key(threshold)], now)
        for threshold in met
    }


def forecast_early_expiry(
    comparator: ThresholdComparator,
    evaluated: tuple[Threshold, ...],
    remaining: Mapping[Threshold, float],
    readings: Readings,
    trail: SampleHistory,
) -> dict[str, Forecast]:
    """Return a forecast for each met soft threshold whose grace period should end early.

    `remaining` holds the seconds left in each threshold's grace period.
    """
    forecasts = {
        threshold_key(soft): forecast_hard_breach(
            comparator,
            soft,
            evaluated,
            readings=readings,
            samples=trail.get(soft.signal, ()),
            remaining_seconds=remaining_seconds,
        )
        for soft, remaining_seconds in remaining.items()
    }

    return {key: forecast for key, forecast in forecasts.items() if forecast is not None}
