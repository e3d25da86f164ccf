"""Record each observation in the evictor's usage samples, history and growth.

A *gauge* is the memory or PID signal that rises by a workload's usage when the workload stops. A
workload's *baseline* is its usual peak. Growth that an eviction or a kill has *cut short* must not
raise it, or the same leak would look normal next time. A workload is *endangered* if its exit now
would probably be such a kill.
"""

from collections.abc import Iterable, Iterator

from evictd.core import structs
from evictd.core.compiled_config import Rules
from evictd.core.signals.names import ALLOCATABLE_MEMORY_AVAILABLE, MEMORY_AVAILABLE, PSI_STARVED
from evictd.core.time import elapsed_seconds
from evictd.core.usage.history import HOST_PROCESSES, UsageHistory
from evictd.core.usage.starvation import measure_starvation, starvation_limit
from evictd.rules.eviction_manager.inputs import PressureUpdate, is_hard_threshold
from evictd.rules.host.attribution.growth import Measurement
from evictd.rules.host.attribution.pressure_duration import measure_pressure_seconds
from evictd.rules.host.attribution.samples import GAUGES, UsageSample, gauge_of, take_sample
from evictd.rules.host.attribution.tracking import TRACKED_SIGNALS, forget_growth, record_samples
from evictd.rules.host.state import EvictorState
from evictd_schemas import Moment, ThresholdStatus
from evictd_schemas.values.decision import ProcessOutcome

HISTORY_KEYS = {ALLOCATABLE_MEMORY_AVAILABLE: MEMORY_AVAILABLE}


def observe(rules: Rules, state: EvictorState, update: PressureUpdate) -> EvictorState:
    """Record an observation. All later steps of the pass share the resulting measurements."""
    moment = state.last_pass.observed
    if not rules.profile.attributes_growth or moment is None:
        return (
            state.with_usage(samples={}, histories={}, growth={})
            .with_victims(reliefs=())
            .with_leaks(suspected=())
        )

    thresholds = {
        gauge: [item for item in update.pressure.thresholds if gauge_of(item.signal) == gauge]
        for gauge in GAUGES
    }

    # 1. Take the samples. On an exhausted host, any workload that ends has probably been killed.
    samples = {}
    for gauge in GAUGES:
        if (sample := take_sample(rules, update.observation, gauge, moment)) is not None:
            is_breached = is_exhausted(thresholds[gauge], gauge)
            endangered = sample.usage if is_breached else _list_endangered(state, gauge, sample)
            samples[gauge] = structs.replace(sample, endangered=frozenset(endangered))

    # 2. Add them to the histories. Growth that was cut short must not raise a baseline.
    histories = {**record_samples(state.usage.histories, samples, update.observation)}
    for gauge in state.usage.histories.keys() & TRACKED_SIGNALS:
        capacity = samples[gauge].capacity if gauge in samples else 0
        histories[gauge] = _forget_cut_short(state, gauge, histories[gauge], capacity)

    # 3. Prepare the measurements of growth, which are computed only on demand.
    growth = {}
    for gauge in samples:
        if (history := histories.get(HISTORY_KEYS.get(gauge, gauge))) is not None:
            continued_seconds = _continue_pressure(state, gauge, moment)
            seconds = measure_pressure_seconds(thresholds[gauge], moment, continued_seconds)
            growth[gauge] = Measurement(history=history, pressure_seconds=seconds)
    if MEMORY_AVAILABLE in growth:
        processes = histories.get(HOST_PROCESSES, UsageHistory())
        growth[HOST_PROCESSES] = structs.replace(growth[MEMORY_AVAILABLE], history=processes)

    starvation = _track_starvation(state, update, moment)
    return state.with_usage(
        samples=samples, histories=histories, growth=growth, starvation=starvation
    )


def _forget_cut_short(
    state: EvictorState, gauge: str, history: UsageHistory, capacity: int
) -> UsageHistory:
    """Drop from the new `history` the growth that an eviction or a kill has just ended."""
    if not (uids := set(_list_cut_short(state, gauge))):
        return history

    before = state.usage.growth.get(gauge) or Measurement(history=state.usage.histories[gauge])
    relieved = _list_relieved(state) if gauge == MEMORY_AVAILABLE else ()
    return forget_growth(history, before, uids, capacity, relieved)


def is_exhausted(thresholds: Iterable[ThresholdStatus], signal: str) -> bool:
    """Return whether the host meets a hard threshold of the resource that a signal measures."""
    met = (item.signal for item in thresholds if item.met and is_hard_threshold(item))
    return any(gauge_of(other) == gauge_of(signal) and other != PSI_STARVED for other in met)


def _track_starvation(
    state: EvictorState, update: PressureUpdate, now: Moment
) -> dict[str, tuple[float, Moment]]:
    """Follow each starved workload. A change is clear if it would meet the threshold by itself."""
    limit = starvation_limit(update.pressure.thresholds)
    starved = {}
    for pod in update.observation.pods or ():
        if (percent := measure_starvation(pod)) > limit:
            level, since = state.usage.starvation.get(pod.uid, (0, now))
            if abs(percent - level) > limit:
                since = now if percent > level else since
                level = percent
            starved[pod.uid] = level, since
    return starved


def _continue_pressure(state: EvictorState, gauge: str, now: Moment) -> float:
    """Return how long the previous sample's pressure has lasted by now; 0 if there was none."""
    seconds = state.usage.growth.get(gauge, Measurement()).pressure_seconds
    if seconds is None:
        return 0
    return seconds + elapsed_seconds(state.usage.samples[gauge].moment, now)


def _list_endangered(state: EvictorState, gauge: str, sample: UsageSample) -> Iterator[str]:
    """Yield the workloads that are close to their limit, or were and have not grown since.

    The latter count because an exit can span several samples.
    """
    yield from sample.endangered
    if (previous := state.usage.samples.get(gauge)) is not None:
        for uid in previous.endangered & sample.usage.keys():
            if (sample.usage[uid] or 0) <= (previous.usage[uid] or 0):
                yield uid


def _list_cut_short(state: EvictorState, gauge: str) -> Iterator[str]:
    """Yield the UIDs of the instances whose growth, if it ends now, counts as cut short."""
    for record in state.restores.records.values():
        for item in (record.beneficiary, record.plan and record.plan.yielded_to):
            if item and item.cause and item.cause.pod:
                yield item.cause.pod.uid
    if gauge in state.usage.samples:
        yield from state.usage.samples[gauge].endangered
    yield from _list_relieved(state)
    yield from (relief.pod.uid for relief in state.victims.reliefs)
    yield from (victim.pod.uid for victim in state.victims.recent.values())
    yield from (request.pod.uid for request in state.evictions.requests if not request.dry_run)


def _list_relieved(state: EvictorState) -> list[str]:
    """Return the workloads that have just lost a process to an eviction, or are about to."""
    attempts = state.victims.processes
    return [item.pod.uid for item in attempts if item.outcome == ProcessOutcome.PENDING]
