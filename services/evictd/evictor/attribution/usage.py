"""Keep the evictor's usage samples, history and growth up to date, and look up the causes."""

from collections.abc import Iterable, Iterator, Sequence

from msgspec import structs

from evictd.core.compiled_config import Rules
from evictd.core.formatting import qualified_name
from evictd.core.host_processes import is_host_process
from evictd.core.pods import is_critical
from evictd.core.signals.names import ALLOCATABLE_MEMORY_AVAILABLE, MEMORY_AVAILABLE
from evictd.core.time import elapsed_seconds
from evictd.core.usage_history import HOST_PROCESSES, OUTSIDE, UsageHistory
from evictd.core.workload_kinds import is_build
from evictd.evictor.attribution.causes import (
    NOTABLE_FRACTION,
    Consumer,
    Exemption,
    find_causes,
    is_single_step,
)
from evictd.evictor.attribution.growth import Growth, Measurement
from evictd.evictor.attribution.samples import GAUGES, UsageSample, gauge_of, take_sample
from evictd.evictor.attribution.shortage import measure_shortage
from evictd.evictor.attribution.tracking import TRACKED_SIGNALS, forget_growth, record_samples
from evictd.evictor.inputs import PressureUpdate, is_hard_threshold
from evictd.evictor.selection.candidates import is_evictable
from evictd.evictor.state import EvictorState
from evictd_schemas import Moment, Pod

HISTORY_KEYS = {ALLOCATABLE_MEMORY_AVAILABLE: MEMORY_AVAILABLE}


def observe(rules: Rules, state: EvictorState, update: PressureUpdate) -> EvictorState:
    """Record an observation. All later steps of the pass share the resulting measurements."""
    moment, pressure = state.observed, update.pressure
    if not rules.profile.checks_relief or moment is None:
        return structs.replace(state, usage={}, usage_history={}, growth={}, reliefs=(), leaks=())
    usage, growth = {}, {}
    thresholds = {
        gauge: [item for item in pressure.thresholds if gauge_of(item.signal) == gauge]
        for gauge in GAUGES
    }
    for gauge in GAUGES:
        if (sample := take_sample(rules, update.observation, gauge, moment)) is not None:
            is_breached = any(item.met and is_hard_threshold(item) for item in thresholds[gauge])
            endangered = sample.usage if is_breached else _list_endangered(state, gauge, sample)
            usage[gauge] = structs.replace(sample, endangered=frozenset(endangered))
    histories = {**record_samples(state.usage_history, usage, update.observation)}
    for gauge in state.usage_history.keys() & TRACKED_SIGNALS:
        if uids := set(_list_cut_short(state, gauge)):
            before = state.growth.get(gauge) or Measurement(history=state.usage_history[gauge])
            histories[gauge] = forget_growth(histories[gauge], before, uids)
    for gauge in usage:
        if (history := histories.get(HISTORY_KEYS.get(gauge, gauge))) is not None:
            seconds = measure_shortage(thresholds[gauge], moment, _continue(state, gauge, moment))
            growth[gauge] = Measurement(history=history, shortage_seconds=seconds)
    if MEMORY_AVAILABLE in growth:
        processes = histories.get(HOST_PROCESSES, UsageHistory())
        growth[HOST_PROCESSES] = structs.replace(growth[MEMORY_AVAILABLE], history=processes)
    return structs.replace(state, usage=usage, usage_history=histories, growth=growth)


def _continue(state: EvictorState, gauge: str, now: Moment) -> float:
    """Return how long the previous sample's shortage has lasted by now; 0 if there was none."""
    seconds = state.growth.get(gauge, Measurement()).shortage_seconds
    return 0 if seconds is None else seconds + elapsed_seconds(state.usage[gauge].moment, now)


def _list_endangered(state: EvictorState, gauge: str, sample: UsageSample) -> Iterator[str]:
    """Keep those that have not grown since, because an exit can span several samples."""
    yield from sample.endangered
    if (previous := state.usage.get(gauge)) is not None:
        for uid in previous.endangered & sample.usage.keys():
            if (sample.usage[uid] or 0) <= (previous.usage[uid] or 0):
                yield uid


def _list_cut_short(state: EvictorState, gauge: str) -> Iterator[str]:
    """Yield the instances that, if they end now, have probably been evicted or killed."""
    if gauge in state.usage:
        yield from state.usage[gauge].endangered
    yield from (relief.pod.uid for relief in state.reliefs)
    yield from (victim.pod.uid for victim in state.victims.values())
    yield from (request.pod.uid for request in state.own if not request.dry_run)


def attribute(
    rules: Rules,
    state: EvictorState,
    gauge: str,
    *,
    pods: Sequence[Pod],
    processes: Sequence[Pod],
    reserve: float,
) -> list[Consumer]:
    """Return the causes of the growth that `gauge` shows."""
    if (measurement := state.growth.get(gauge)) is None:
        return []
    workloads = list_consumers(rules, measurement, pods)
    if gauge == ALLOCATABLE_MEMORY_AVAILABLE:  # nothing else counts toward the workloads' own limit
        return find_causes(workloads, (), None, reserve)
    is_memory = gauge == MEMORY_AVAILABLE
    tracked = list_consumers(rules, state.growth[HOST_PROCESSES], processes) if is_memory else []
    outside = measurement.growth_of(OUTSIDE)
    return find_causes(workloads, tracked, outside, reserve, _measure_unreleased(state, gauge))


def find_outside_step(state: EvictorState, gauge: str, reserve: float) -> Growth | None:
    """Return a large single step outside all workloads, which is reported but is not a cause."""
    if gauge not in TRACKED_SIGNALS or gauge not in state.growth:
        return None
    growth, unreleased = state.growth[gauge].growth_of(OUTSIDE), _measure_unreleased(state, gauge)
    if growth is None or growth.unsettled - unreleased < reserve * NOTABLE_FRACTION:
        return None
    return growth if is_single_step(growth, unreleased) else None


def find_measurement(state: EvictorState, gauge: str, pod: Pod) -> Measurement | None:
    """Return the measurement that has this instance of a workload or host process, if any."""
    measurement = state.growth.get(HOST_PROCESSES if is_host_process(pod) else gauge)
    return measurement if measurement and measurement.has(qualified_name(pod), pod.uid) else None


def list_consumers(rules: Rules, measurement: Measurement, pods: Iterable[Pod]) -> list[Consumer]:
    """Return the workloads or host processes that have grown."""
    return [
        Consumer.of(pod, growth, _find_exemption(rules, pod))
        for pod in pods
        if measurement.has(qualified_name(pod), pod.uid) and (growth := _measure(measurement, pod))
    ]


def _measure(measurement: Measurement, pod: Pod) -> Growth | None:
    if is_build(pod):
        return measurement.timeline_of(qualified_name(pod)).measure_build()
    return measurement.growth_of(qualified_name(pod))


def _find_exemption(rules: Rules, pod: Pod) -> Exemption:
    if pod.protected or is_critical(pod):
        return Exemption.PROTECTED
    is_candidate = is_evictable(rules, pod) and not is_host_process(pod)
    return Exemption.NONE if is_candidate else Exemption.UNLISTED


def _measure_unreleased(state: EvictorState, gauge: str) -> int:
    """Return what the victims of the present shortage have not freed."""
    now, seconds = state.usage[gauge].moment, state.growth[gauge].shortage_seconds or 0
    return sum(
        max(0, (item.expected or 0) - item.actual)
        for item in state.reliefs
        if gauge_of(item.signal) == gauge and item.actual is not None
        if elapsed_seconds(item.observed, now) <= seconds
    )
