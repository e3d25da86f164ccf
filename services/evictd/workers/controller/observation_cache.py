"""Keep each node's latest pods, and find the targets that a new observation affects.

A target is the pod instance that a request asks to evict, and its `key` is
`node/namespace/name/uid`. An observation is live if it has just been published, as opposed to
retained by the broker or read from this cache. Only a live and complete pod list proves that a
target is absent, because any other list may predate the pod or omit it.
"""

from collections.abc import Iterable, Iterator

from evictd.core import structs
from evictd.core.compiled_config import PodList
from evictd.core.time import observation_moment
from evictd.core.workload_rules.processes import list_targets
from evictd.core.workloads.host_processes import process_pods
from evictd.messages.observations import is_duplicate, merge_observation
from evictd.messages.validation.authorship import is_hand_published
from evictd.rules.eviction_requests.state import PodObserved
from evictd.workers.controller.target_index import parse_key
from evictd_schemas import Observation, Pod, PodReference


class ObservationCache:
    """Caches each node's latest pod list, and detects changes to the pods being evicted."""

    def __init__(self) -> None:
        self._observations: dict[str, Observation] = {}
        self._pods: dict[str, PodList] = {}
        self._last_sent: dict[str, tuple[Pod | None, bool]] = {}
        """By target key, the pod last passed to `reconcile`, and whether that was conclusive.

        A lookup is conclusive if it proves that the target is present, or that it is absent.
        """

    def latest(self, node: str) -> Observation | None:
        """Return the node's latest known resource readings and pod list, if any."""
        return self._observations.get(node)

    def pod_list(self, node: str) -> PodList | None:
        """Return the node's known pods, or None if the node has sent no observation.

        The list is empty if the node's observations have had only resource readings.
        """
        return self._pods.get(node, PodList()) if node in self._observations else None

    def observe(self, node: str, observation: Observation) -> bool:
        """Cache a node's new resource readings and pod list. Return False for a duplicate."""
        previous = self._observations.get(node)
        if is_duplicate(previous, observation):
            return False
        merged = merge_observation(previous, observation)
        self._observations[node] = merged
        if observation.pods is not None:
            pods = (*process_pods(merged), *list_targets(merged), *(merged.pods or ()))
            self._pods[node] = PodList(
                pods={(pod.namespace, pod.name): pod for pod in pods},
                is_final=observation.pods_complete and is_hand_published(observation),
            )
        return True

    def forget(self, node: str) -> None:
        """Drop a node's observation. This does not imply that its pods are gone."""
        self._observations.pop(node, None)
        self._pods.pop(node, None)

    def snapshot(self, key: str) -> PodObserved | None:
        """Look up a target in the cached pod list. Return None if its node has listed no pods.

        If the target is present, `changes` does not report the same data again.
        """
        observed = self._look_up(key, live=False)
        if observed is not None:
            self._last_sent[key] = (observed.pod, _is_present(key, observed))
        return observed

    def changes(
        self, keys: Iterable[str], waiting: Iterable[str], *, live: bool
    ) -> Iterator[tuple[str, PodObserved]]:
        """Yield the targets among `keys` that need a new lookup result, each with that result.

        A target is skipped if its pod is unchanged and its last lookup was conclusive. Targets in
        `waiting` are never skipped.
        """
        waiting_keys = set(waiting)
        for key in keys:
            pod = self._find_pod(key)
            last_pod, was_conclusive = self._last_sent.get(key, (None, False))
            if key not in waiting_keys and was_conclusive and last_pod == pod:
                continue
            if (observed := self._look_up(key, live=live)) is not None:
                is_conclusive = _is_present(key, observed) or (live and observed.complete)
                self._last_sent[key] = (pod, is_conclusive)
                yield key, observed

    def _find_pod(self, key: str) -> Pod | None:
        """Return the target's pod, or else another instance with its name, or else None."""
        node, namespace, name, uid = key.split("/")
        target = PodReference(namespace=namespace, name=name, uid=uid)
        pod = self._pods.get(node, PodList()).find(target)
        # Statistics change constantly, and do not affect the controller.
        return None if pod is None else structs.replace(pod, stats=None)

    def drop(self, key: str) -> None:
        """Forget a pod's last reported data, so that the next pod list counts as a change to it."""
        self._last_sent.pop(key, None)

    def _look_up(self, key: str, *, live: bool) -> PodObserved | None:
        """Find a pod being evicted in its node's cached pod list; None if there is no list."""
        target = parse_key(key)
        observation = self._observations.get(target.node)
        pods = self._pods.get(target.node)
        if observation is None or pods is None:
            return None
        return PodObserved(
            pod=self._find_pod(key),
            moment=observation_moment(observation),
            live=live,
            complete=observation.pods_complete,
        )


def _is_present(key: str, observed: PodObserved) -> bool:
    return observed.pod is not None and observed.pod.uid == parse_key(key).uid
