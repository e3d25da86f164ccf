"""Describe a workload's use of memory or PIDs with the amounts that advice must respect.

The resulting `Offender` lets a notification suggest a limit: above the workload's steady usage
(`normal`), and below what the host can spare (`ceiling`).
"""

from math import inf

from evictd.core.signals.names import MEMORY_AVAILABLE, PID_AVAILABLE
from evictd.core.text.advice import build_offender, compute_ceiling, measure_spare
from evictd.core.workloads.identity import service_key
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import usage_of
from evictd.rules.eviction_manager.inputs import PassContext, effective_amount
from evictd.rules.host.attribution.samples import SIMILAR_FRACTION
from evictd.rules.host.state import EvictorState
from evictd.rules.host.usage.lookup import find_measurement, find_regained_level
from evictd_schemas import Pod
from evictd_schemas.events.offender import Excess, Offender


def measure_offender(
    context: PassContext, state: EvictorState, pod: Pod, signal: str, peak: int, *, at_limit: bool
) -> Offender:
    """Describe a workload with its steady usage, and the most that the host can spare for it.

    With `at_limit`, `peak` is the workload's own limit. Being held there is not a steady usage.
    """
    gauge = PID_AVAILABLE if signal == PID_AVAILABLE else MEMORY_AVAILABLE

    steady = None
    if (measurement := find_measurement(state, gauge, pod)) is not None:
        below = peak * SIMILAR_FRACTION if at_limit else inf
        steady = measurement.timeline_of(qualified_name(pod)).find_steady(below)
        steady = max(steady or 0, find_regained_level(state, gauge, pod) or 0)
        steady = steady if steady and steady < below else None

    ceiling = None
    if (reading := context.update.observation.signals.get(gauge)) is not None:
        available = effective_amount(context.rules, reading)
        spare = measure_spare(context.update.pressure.thresholds, gauge, available)
        replicas = sum(service_key(other) == service_key(pod) for other in context.active_pods)
        ceiling = compute_ceiling(min(peak, usage_of(pod, gauge) or peak), spare, replicas)

    return build_offender(
        pod,
        Excess.PIDS if gauge == PID_AVAILABLE else Excess.MEMORY,
        normal=None if steady is None else min(peak, round(steady)),
        peak=peak,
        at_limit=at_limit,
        ceiling=ceiling,
    )
