"""Answer a request whose target is not in the node's latest pod list.

Upstream waits up to 3 s for the pod to reach its cache. evictd knows pods only from observations.
A collector's next sample shows whether such a pod exists. A node whose observations are published
by hand may never send another one, so there the latest list decides after a short wait.

Such a list is *final*. A request has `evidence` once a list has settled whether its target exists.
"""

from collections.abc import Iterator
from datetime import datetime
from heapq import nsmallest

from evictd.core import structs
from evictd.core.compiled_config import ControllerRules
from evictd.core.text.formatting import abbreviate
from evictd.core.time import Now, add_seconds
from evictd.core.workload_rules.processes import is_process
from evictd.core.workloads.names import qualified_name
from evictd.rules.eviction_requests import targets
from evictd.rules.eviction_requests.state import ReceivedRequest, TargetState, with_request
from evictd_schemas import Pod, PodReference

OBSERVATION_DELAY_SECONDS = 2.0
"""A request can overtake an observation that was published just before it by this much."""
NAMED_PODS_MAX = 10


def confirm_absence(rules: ControllerRules, state: TargetState, now: Now) -> TargetState:
    """Record that the target does not exist, once a request has waited for it in vain."""
    for tracked, seconds in _list_waiting(rules, state, now):
        if seconds <= 0:
            state = with_request(state, structs.replace(tracked, evidence=True))
            state = structs.replace(state, pod=_find_target(rules, tracked), absent=True)
    return state


def next_absence_time(rules: ControllerRules, state: TargetState, now: Now) -> datetime | None:
    """Return when the next request stops waiting for its target to be listed, if any does."""
    waits = (add_seconds(now.utc, seconds) for _, seconds in _list_waiting(rules, state, now))
    return min(waits, default=None)


def describe_wait(rules: ControllerRules) -> str:
    """Say which observation a request is waiting for."""
    if rules.pod_list is None:
        return f"no observation of node {rules.node} yet"
    return f"node {rules.node} has not listed the target; waiting for its next complete pod list"


def describe_listed_pods(rules: ControllerRules, namespace: str) -> str:
    """Name the node's pods in `namespace`; empty without an observation.

    The requester may have no access to other namespaces, so their pods are not even counted.
    """
    if rules.pod_list is None:
        return ""
    names = [
        qualified_name(pod)
        for pod in rules.pod_list.pods.values()
        if pod.namespace == namespace and not is_process(pod)
    ]

    listed = abbreviate(nsmallest(NAMED_PODS_MAX, names), NAMED_PODS_MAX, len(names))
    return f"Node {rules.node} lists {listed or f'no pods in namespace {namespace}'}."


def _list_waiting(
    rules: ControllerRules, state: TargetState, now: Now
) -> Iterator[tuple[ReceivedRequest, float]]:
    """Yield each request for a pod that a final list lacks, with the seconds left to wait."""
    if rules.pod_list is None or not rules.pod_list.is_final or state.evictions:
        return
    for tracked in state.requests:
        target = tracked.request.spec.target
        if not tracked.evidence and targets.is_gone(target, _find_target(rules, tracked)):
            waited = now.boot_seconds - tracked.received_boot_seconds
            has_rebooted = waited < 0
            yield tracked, 0 if has_rebooted else round(OBSERVATION_DELAY_SECONDS - waited, 3)


def _find_target(rules: ControllerRules, tracked: ReceivedRequest) -> Pod | None:
    target = tracked.request.spec.target.pod
    if rules.pod_list is None or target is None:
        return None
    namespace = tracked.request.metadata.namespace
    return rules.pod_list.find(PodReference(namespace=namespace, name=target.name, uid=target.uid))
