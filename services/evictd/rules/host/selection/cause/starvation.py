"""Find the workloads that are starved of memory, and the growth that may be blamed for it.

A workload is *starved* if it spends much of its time waiting for pages that were pushed out of
memory. A database that is larger than memory is always starved, and no eviction helps it. So only
large growth counts here, and only if the starvation began or clearly worsened with it. Only that
growing workload, the *cause*, is ever evicted for starvation.
"""

from collections.abc import Iterable, Sequence

from evictd.core.signals.names import MEMORY_AVAILABLE, PSI_STARVED
from evictd.core.time import elapsed_seconds
from evictd.core.usage.starvation import measure_starvation, starvation_limit
from evictd.core.workloads.identity import service_key
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import is_critical, priority
from evictd.rules.eviction_manager.inputs import PassContext
from evictd.rules.host.attribution.causes import GrowingConsumer
from evictd.rules.host.selection.inferred_dependencies import detach_inferred
from evictd.rules.host.selection.relations import find_relations
from evictd.rules.host.state import EvictorState
from evictd_schemas import Pod, ThresholdStatus

GROWTH_FRACTION_MIN = 0.1
"""A cause has taken this fraction of the host's memory, in growth that has not settled."""


def list_starved(pods: Iterable[Pod], threshold: ThresholdStatus) -> list[Pod]:
    """Return the workloads that meet the threshold, the most important first."""
    limit = starvation_limit([threshold])
    starved = (pod for pod in pods if measure_starvation(pod) > limit)
    return sorted(starved, key=lambda pod: (_rank(pod), measure_starvation(pod)), reverse=True)


def find_sufferer(
    context: PassContext, state: EvictorState, cause: GrowingConsumer, starved: Sequence[Pod]
) -> Pod | None:
    """Return the starved workload for whose sake this consumer may be evicted, if any.

    Nothing that stops with the consumer may belong to that workload's service, or outrank it.
    """
    sample = state.usage.samples[MEMORY_AVAILABLE]
    if cause.pod is None or cause.unsettled < GROWTH_FRACTION_MIN * sample.capacity:
        return None

    relations = find_relations(detach_inferred(context.active_pods))
    unit = [*relations.unit(item.pod) for item in cause.list_stand_ins() if item.pod]
    for pod in starved:
        record = state.restores.record_of(qualified_name(pod))
        _, since = state.usage.starvation.get(pod.uid, (0, sample.moment))
        began_with_growth = elapsed_seconds(since, sample.moment) <= cause.growth.main_seconds
        is_caused = began_with_growth or _takes_freed_memory(state, cause.pod, pod)

        is_outside_unit = service_key(pod) not in map(service_key, unit)
        is_worthwhile = max(map(_rank, unit)) <= _rank(pod) and is_outside_unit
        if is_caused and is_worthwhile and not record.find_futility_end(context.now):
            return pod
    return None


def _takes_freed_memory(state: EvictorState, cause: Pod, starved: Pod) -> bool:
    """Return whether a stop has just freed memory for the starved workload, which still refills.

    Growth then prolongs the starvation, whenever that began. The stop is on that workload's record
    until its victim is back, and on the victim's own record from then on.
    """
    entry = state.restores.record_of(qualified_name(starved)).beneficiary
    plan = state.restores.record_of(qualified_name(cause)).plan
    is_repeat = bool(plan and plan.starved and plan.starved.uid == starved.uid)
    return is_repeat or (entry is not None and entry.signal == PSI_STARVED)


def describe_starved(pod: Pod) -> str:
    return (
        f"{qualified_name(pod)} is starved: it waits {measure_starvation(pod):.0f}% of the time "
        "for pages that were pushed out of memory"
    )


def _rank(pod: Pod) -> tuple[bool, int]:
    return pod.protected or is_critical(pod), priority(pod)
