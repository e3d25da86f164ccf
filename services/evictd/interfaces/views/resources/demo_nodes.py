"""Recognize the demo nodes on the bus, and the pods whose stop was simulated on them.

A demo node has no collector, so its last observation still lists a pod after its eviction.
"""

from evictd.client import Cache
from evictd.core import structs
from evictd.core.protocol.constants import PRESSURE_REQUESTERS
from evictd.core.workloads.names import qualified_name
from evictd.messages.demo_detection import NodeKind, classify_by_workers
from evictd_schemas import Observation, topics
from evictd_schemas.values.decision import Action, Mode, Verdict

SIMULATED_STOP = "Stopped (simulated)"
"""The state that tables and descriptions show for such a pod."""


def classify_node(cache: Cache, node: str) -> NodeKind:
    """Distinguish a real host from a demo node by its name and its workers' statuses."""
    return classify_by_workers(
        node, (entry.message for entry in cache.objects(topics.WORKER, node))
    )


def find_simulated_stops(cache: Cache, node: str) -> frozenset[str]:
    """Return the UIDs of a demo node's pods that were evicted since they were last listed."""
    if classify_node(cache, node) is not NodeKind.DEMO:
        return frozenset()

    stopped = {
        entry.message.spec.target.pod.uid
        for entry in cache.objects(topics.EVICTION, node)
        if entry.message.spec.target.pod is not None
        and any(item.simulated for item in entry.message.status.responders)
    }

    # A finished Eviction is soon deleted, but the retained Decision still names its victim. That
    # victim has been stopped if the evictor has no request pending.
    decision, requests = cache.get(topics.DECISION, node), cache.objects(topics.REQUEST, node)
    is_pending = any(entry.parsed_topic.participant in PRESSURE_REQUESTERS for entry in requests)
    if (
        decision
        and decision.mode == Mode.ACT
        and decision.action == Action.EVICT
        and not is_pending
    ):
        stopped.update(row.pod.uid for row in decision.ranking if row.verdict == Verdict.VICTIM)
    return frozenset(stopped)


def list_simulated_stops(cache: Cache, node: str) -> tuple[str, ...]:
    """Return the `namespace/name` of each listed pod whose stop was simulated."""
    observation, stopped = cache.get(topics.OBSERVATION, node), find_simulated_stops(cache, node)
    pods = () if observation is None else observation.pods or ()
    return tuple(qualified_name(pod) for pod in pods if pod.uid in stopped)


def describe_simulated_stop(workload: str, node: str) -> str:
    return (
        f"{workload} on {node} was stopped by evictd (simulated);"
        " it runs again once an observation lists it"
    )


def get_current_observation(cache: Cache, node: str) -> Observation | None:
    """Return a node's latest observation without the pods whose stop was simulated."""
    observation = cache.get(topics.OBSERVATION, node)
    stopped = find_simulated_stops(cache, node)
    if observation is None or observation.pods is None or not stopped:
        return observation

    running = tuple(pod for pod in observation.pods if pod.uid not in stopped)
    return structs.replace(observation, pods=running)
