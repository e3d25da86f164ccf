"""Choose when the collector should sample next: the closer a threshold, the sooner.

Each threshold proposes upper bounds for the interval, and the smallest wins. A *composite*
threshold also has *terms*, which are conditions on other signals.
"""

from collections.abc import Iterable, Iterator

from evictd.core.signals.names import PSI_STARVED, resource_of
from evictd.core.time import elapsed_seconds, observation_moment
from evictd.core.workload_rules.restart_level import measure_memory_use
from evictd.rules.eviction_manager.evaluation.state import EvaluatorState
from evictd_schemas import Moment, Number, Observation, Pod, ThresholdStatus
from evictd_schemas.values.pressure import Resource

MINIMUM_INTERVAL_SECONDS = 0.25
"""A sample takes a few milliseconds, so more than four per second would add real load."""
ELEVATED_INTERVAL_SECONDS = 1.0
"""The sampling interval near a threshold, and during a breach that is no longer recent."""
URGENT_SECONDS = 60.0
"""How long to sample at the fastest rate after a met threshold's grace period ends."""
NEAR_RATIO = 1.1
"""A signal less than 10% above its threshold is sampled more often, regardless of its trend."""
SAMPLES_BEFORE_BREACH = 2
"""How many samples to take before a declining signal is predicted to reach its threshold."""
SAMPLES_BEFORE_DEPLETION = 8
"""How many samples to take before a composite threshold's secondary signal would reach zero."""
STEADY_DISK_SECONDS = 24 * 3600.0
"""A disk is steady if its free space would last this long at its present rate."""
WRITE_BYTES_PER_SECOND = 1 << 30
"""A steady disk is sampled again before a sudden writer of this speed could fill it."""


def next_observation_seconds(
    state: EvaluatorState,
    observation: Observation,
    statuses: Iterable[ThresholdStatus],
) -> float | None:
    """Return the longest acceptable delay before the collector's next sample.

    None if no threshold needs a sample and the observation has no sampling interval.
    """
    now = observation_moment(observation)
    intervals = [*_propose_intervals(state, status, now) for status in statuses]
    intervals.extend(_propose_restart_intervals(observation.pods or ()))
    if observation.interval_seconds is not None:
        intervals.append(observation.interval_seconds)

    return max(MINIMUM_INTERVAL_SECONDS, round(min(intervals), 3)) if intervals else None


def _propose_restart_intervals(pods: Iterable[Pod]) -> Iterator[float]:
    """Yield an upper bound for each workload above its `restartAbove`.

    Below that level, the collector polls only the workload itself.
    """
    for pod in pods:
        use = measure_memory_use(pod) if pod.restart_above else None
        if use is not None and use.headroom is not None and use.usage > use.level:
            yield use.safe_seconds


def _propose_intervals(
    state: EvaluatorState, status: ThresholdStatus, now: Moment
) -> Iterator[float]:
    """Yield the upper bounds that one threshold puts on the sampling interval."""
    if status.available is None or status.quantity is None:
        return
    rate = _decline_since_last_pass(state, status.signal, status.available, now)
    elevated_seconds = _elevated_interval(state, status.signal, status.available, rate)
    if status.met:
        yield _interval_during_breach(status, now, elevated_seconds)
        return

    distance = status.available - status.quantity
    if 0 <= status.available < status.quantity * NEAR_RATIO:
        yield elevated_seconds
    # A healthy host can stay below a combined soft threshold, where noise needs no faster samples.
    if rate is not None and (distance >= 0 or not status.grace_period_seconds):
        yield distance / rate / SAMPLES_BEFORE_BREACH
    if distance < 0:
        yield from _propose_term_intervals(state, status, now)


def _elevated_interval(
    state: EvaluatorState, signal: str, available: Number, rate: float | None
) -> float:
    """Return the interval near a threshold. A large disk can stay there for months."""
    has_trend = state.evaluated is not None and signal in state.evaluated.signals
    is_steady = has_trend and (rate is None or available > rate * STEADY_DISK_SECONDS)
    if is_steady and resource_of(signal) is Resource.EPHEMERAL_STORAGE:
        return max(ELEVATED_INTERVAL_SECONDS, available / WRITE_BYTES_PER_SECOND)
    return ELEVATED_INTERVAL_SECONDS


def _propose_term_intervals(
    state: EvaluatorState, status: ThresholdStatus, now: Moment
) -> Iterator[float]:
    """Yield sampling intervals short enough to track a composite threshold's other signals.

    The main signal is not enough: available memory stays flat while swap fills.
    """
    for term in (*(status.all_of or ()), *(status.any_of or ())):
        if term.met or term.available is None:
            continue
        rate = _decline_since_last_pass(state, term.signal, term.available, now)
        if rate is not None:
            yield term.available / rate / SAMPLES_BEFORE_DEPLETION


def _interval_during_breach(status: ThresholdStatus, now: Moment, elevated_seconds: float) -> float:
    """Return the delay until the next sample while a threshold is breached.

    That is the rest of its grace period, then the minimum for `URGENT_SECONDS`, then a longer
    interval.
    """
    age_seconds = 0.0
    if status.first_observed is not None:
        age_seconds = elapsed_seconds(status.first_observed, now)
    remaining_seconds = status.grace_period_seconds - age_seconds
    if remaining_seconds > 0:
        return remaining_seconds

    # A workload's starvation is averaged over seconds and cannot exhaust the host, so it does not
    # need the fastest rate.
    is_recent = age_seconds < status.grace_period_seconds + URGENT_SECONDS
    is_urgent = is_recent and status.signal != PSI_STARVED
    return MINIMUM_INTERVAL_SECONDS if is_urgent else elevated_seconds


def _decline_since_last_pass(
    state: EvaluatorState, signal: str, available: Number, now: Moment
) -> float | None:
    """Return the signal's decline per second, or None if it did not decline or is unknown."""
    last = None if state.evaluated is None else state.evaluated.signals.get(signal)
    if state.evaluated is None or last is None or last.available <= available:
        return None
    seconds = elapsed_seconds(observation_moment(state.evaluated), now)
    return float(last.available - available) / seconds if seconds > 0 else None
