"""Keep the evictor's usage samples, history and growth up to date, and look up the causes.

A *cause* is a workload or host process whose growth explains the pressure. A *gauge* is the memory
or PID signal that rises by a workload's usage when the workload stops. `OUTSIDE` is the usage
outside all workloads. The *reserve* is the headroom that an eviction should leave, and growth is
*notable* from a fraction of it.
"""

from collections.abc import Iterable, Sequence

from evictd.core.compiled_config import Rules
from evictd.core.signals.names import ALLOCATABLE_MEMORY_AVAILABLE, MEMORY_AVAILABLE
from evictd.core.time import elapsed_seconds
from evictd.core.usage.history import HOST_PROCESSES, OUTSIDE
from evictd.core.workload_rules.classification import classify
from evictd.core.workloads.host_processes import is_host_process
from evictd.core.workloads.kinds import is_build
from evictd.core.workloads.names import qualified_name
from evictd.rules.host.attribution.causes import (
    NOTABLE_FRACTION,
    Exemption,
    GrowingConsumer,
    find_causes,
    is_released,
    is_single_step,
)
from evictd.rules.host.attribution.growth import Growth, Measurement
from evictd.rules.host.attribution.samples import gauge_of
from evictd.rules.host.attribution.tracking import TRACKED_SIGNALS
from evictd.rules.host.state import EvictorState
from evictd_schemas import Cause, Pod


def attribute(
    rules: Rules,
    state: EvictorState,
    gauge: str,
    *,
    pods: Sequence[Pod],
    processes: Sequence[Pod],
    reserve: float,
) -> list[GrowingConsumer]:
    """Return the causes of the growth that `gauge` shows."""
    if (measurement := state.usage.growth.get(gauge)) is None:
        return []
    workloads = list_consumers(rules, measurement, pods)
    if gauge == ALLOCATABLE_MEMORY_AVAILABLE:  # nothing else counts toward the workloads' own limit
        return find_causes(workloads, (), None, reserve)

    tracked = []
    if gauge == MEMORY_AVAILABLE:
        tracked = list_consumers(rules, state.usage.growth[HOST_PROCESSES], processes)
    outside = measurement.growth_of(OUTSIDE)
    return find_causes(workloads, tracked, outside, reserve, _measure_unreleased(state, gauge))


def find_outside_step(state: EvictorState, gauge: str, reserve: float) -> Growth | None:
    """Return a large single step outside all workloads, which is reported but is not a cause."""
    if gauge not in TRACKED_SIGNALS or gauge not in state.usage.growth:
        return None
    growth = state.usage.growth[gauge].growth_of(OUTSIDE)
    unreleased = _measure_unreleased(state, gauge)
    if growth is None or growth.unsettled - unreleased < reserve * NOTABLE_FRACTION:
        return None
    return growth if is_single_step(growth, unreleased) else None


def find_measurement(state: EvictorState, gauge: str, pod: Pod) -> Measurement | None:
    """Return the measurement that has this instance of a workload or host process, if any."""
    measurement = state.usage.growth.get(HOST_PROCESSES if is_host_process(pod) else gauge)
    return measurement if measurement and measurement.has(qualified_name(pod), pod.uid) else None


def find_regained_level(state: EvictorState, gauge: str, pod: Pod) -> float | None:
    """Return the level that a restarted workload had held, if it has only returned to that."""
    if is_build(pod) or (measurement := find_measurement(state, gauge, pod)) is None:
        return None
    return measurement.timeline_of(qualified_name(pod)).find_regained_level()


def find_cause_measurement(state: EvictorState, signal: str, cause: Cause) -> Measurement | None:
    """Return the measurement that has the instance which a cause names, if it is still running."""
    if (pod := cause.pod) is None:
        return None
    found = filter(None, map(state.usage.growth.get, (gauge_of(signal), HOST_PROCESSES)))
    return next((item for item in found if item.has(qualified_name(pod), pod.uid)), None)


def has_cause_ended(state: EvictorState, signal: str, cause: Cause) -> bool:
    """Return whether a cause has exited, or has released what it had gained."""
    if (sample := state.usage.samples.get(gauge_of(signal))) is None:
        return False
    if cause.pod is not None and not sample.has(cause.pod.uid):
        return True
    usage = sample.usage_by(cause.pod.uid) if cause.pod else sample.outside
    return is_released(cause.before, cause.usage, usage)


def list_consumers(
    rules: Rules, measurement: Measurement, pods: Iterable[Pod]
) -> list[GrowingConsumer]:
    """Return the workloads or host processes that have grown."""
    return [
        GrowingConsumer.of(pod, growth, _find_exemption(rules, pod))
        for pod in pods
        if measurement.has(qualified_name(pod), pod.uid) and (growth := _measure(measurement, pod))
    ]


def _measure(measurement: Measurement, pod: Pod) -> Growth | None:
    if is_build(pod):
        return measurement.timeline_of(qualified_name(pod)).measure_build()
    return measurement.growth_of(qualified_name(pod))


def _find_exemption(rules: Rules, pod: Pod) -> Exemption:
    classification = classify(rules, pod)
    if classification.carries_traffic:
        return Exemption.TRAFFIC_CARRIER
    if classification.is_stoppable:
        return Exemption.NONE
    # Workloads of any priority are stopped in place of a PROTECTED cause, so that requires a
    # protection which the operator has confirmed.
    is_implicit = classification.is_automatic or bool(pod.implicit_protection)
    is_confirmed = classification.is_protected and not is_implicit
    return Exemption.PROTECTED if is_confirmed else Exemption.UNLISTED


def _measure_unreleased(state: EvictorState, gauge: str) -> int:
    """Return what the victims of the present pressure have not freed."""
    now = state.usage.samples[gauge].moment
    seconds = state.usage.growth[gauge].pressure_seconds or 0
    return sum(
        max(0, (item.expected or 0) - item.actual)
        for item in state.victims.reliefs
        if gauge_of(item.signal) == gauge and item.actual is not None
        if elapsed_seconds(item.observed, now) <= seconds
    )
