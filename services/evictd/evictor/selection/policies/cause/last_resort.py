"""Let `lastResort: evict` evict an unlisted workload or a host process that causes pressure."""

from evictd.core import structs
from evictd.core.compiled_config import LastResort
from evictd.core.host_processes import is_host_process
from evictd.evictor.eligibility import find_last_resort
from evictd.evictor.inputs import PassContext, is_hard_threshold
from evictd.evictor.selection.policies.cause.breach import Breach
from evictd.evictor.state import EvictorState
from evictd_schemas import Pod


def admit_causes(breach: Breach) -> tuple[Pod, ...]:
    """Return the pods to rank, with the causes that `lastResort: evict` makes candidates."""
    context = breach.context
    if context.rules.last_resort is not LastResort.EVICT or not is_hard_threshold(breach.threshold):
        return context.active_pods
    admitted = {
        pod.uid: structs.replace(pod, labelled=True)
        for pod in (*context.active_pods, *context.host_processes)
        if pod.uid in breach.cause_uids and may_act_on(context, breach.state, pod)
    }
    processes = filter(is_host_process, admitted.values())
    return (*(admitted.get(pod.uid, pod) for pod in context.active_pods), *processes)


def may_act_on(context: PassContext, state: EvictorState, pod: Pod) -> bool:
    """Return whether no protection, exclusion or hold keeps `lastResort` from a pod.

    Any hold covers a workload. A host process needs one that includes hard evictions.
    """
    is_held = state.hold(pod, hard=is_host_process(pod), now=context.now) is not None
    return not is_held and find_last_resort(context.rules, pod) is not LastResort.NONE
