"""Let `lastResort: evict` and `candidates: auto` evict a cause of pressure that is not listed."""

from collections.abc import Collection

from evictd.core import structs
from evictd.core.compiled_config import LastResort
from evictd.core.workloads.host_processes import is_host_process
from evictd.evictor.eligibility import find_last_resort, is_stopped_as_cause
from evictd.evictor.inputs import PassContext, is_hard_threshold
from evictd.evictor.selection.policies.common import Subject
from evictd.evictor.state import EvictorState
from evictd_schemas import Pod


def admit_causes(subject: Subject, cause_uids: Collection[str]) -> tuple[Pod, ...]:
    """Return the pods to rank, with the unlisted causes that a hard threshold makes candidates."""
    context = subject.context
    if not is_hard_threshold(subject.threshold):
        return context.active_pods
    admitted = {
        pod.uid: structs.replace(pod, labelled=True)
        for pod in (*context.active_pods, *context.host_processes)
        if pod.uid in cause_uids and is_stopped_as_cause(context.rules, pod)
        if not _is_held(context, subject.state, pod)
    }
    processes = filter(is_host_process, admitted.values())
    return (*(admitted.get(pod.uid, pod) for pod in context.active_pods), *processes)


def may_act_on(context: PassContext, state: EvictorState, pod: Pod) -> bool:
    """Return whether no protection, exclusion or hold keeps `lastResort` from a pod."""
    is_reached = find_last_resort(context.rules, pod) is not LastResort.NONE
    return is_reached and not _is_held(context, state, pod)


def _is_held(context: PassContext, state: EvictorState, pod: Pod) -> bool:
    """Any hold covers a workload. A host process needs one that includes hard evictions."""
    return state.hold(pod, hard=is_host_process(pod), now=context.now) is not None
