"""Keep a workload's back-off and eviction count when scaling its service renames it."""

from collections.abc import Mapping, Sequence
from typing import TypeVar

from msgspec import structs

from evictd.core.formatting import qualified_name
from evictd.core.identity import find_former_name
from evictd.evictor.state import EvictorState
from evictd.evictor.state.history import WorkloadEvictions
from evictd_schemas import Pod, PodReference
from evictd_schemas.decision import RestorePlan

V = TypeVar("V", RestorePlan, WorkloadEvictions)


def follow_renames(state: EvictorState, pods: Sequence[Pod]) -> EvictorState:
    """Move the restore plans and eviction times of renamed workloads to their present names."""
    plans, history = state.restores.plans, state.evictions.history
    if not plans and not history:
        return state
    renamed = {former: pod for pod in pods if (former := find_former_name(pod))}
    for pod in pods:
        renamed.pop(qualified_name(pod), None)
    if renamed.keys().isdisjoint((*plans, *history)):
        return state
    plans = {
        name: structs.replace(plan, leader=_rename(plan.leader, renamed))
        for name, plan in _move(plans, renamed).items()
    }
    state = structs.replace(state, restores=structs.replace(state.restores, plans=plans))
    return state.with_evictions(history=_move(history, renamed))


def _move(records: Mapping[str, V], renamed: Mapping[str, Pod]) -> dict[str, V]:
    """Rename the records, which are ordered by age, so that the newer of two is kept."""
    return {
        qualified_name(renamed[name]) if name in renamed else name: structs.replace(
            record, pod=_rename(record.pod, renamed)
        )
        for name, record in records.items()
    }


def _rename(reference: PodReference, renamed: Mapping[str, Pod]) -> PodReference:
    pod = renamed.get(qualified_name(reference))
    return reference if pod is None else structs.replace(reference, name=pod.name)
