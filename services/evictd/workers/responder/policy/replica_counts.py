"""Count the replicas that a disruption budget expects, and those that are healthy.

A replica is a slot in a service, which successive instances fill. Counting slots instead of names
keeps the total stable while scaling renames a workload or its replacement starts.
"""

from collections.abc import Iterable, Iterator, Sequence

from evictd.core.workloads.identity import group_by_service, service_key
from evictd.core.workloads.kinds import SWARM_TASK_LABEL
from evictd.core.workloads.names import qualified_name
from evictd_schemas import Pod


def replica_key(pod: Pod) -> tuple[str, str]:
    """Return the pod's service and its slot in it, which its successor has too."""
    service = service_key(pod)
    name = qualified_name(pod)
    if task := pod.labels.get(SWARM_TASK_LABEL):
        return service, task.rpartition(".")[0]  # The label is `SERVICE.SLOT.TASK_ID`.
    # A sole replica has its service's name, and gets the suffix `-1` when the service scales up.
    return service, f"{name}-1" if name == service else name


def is_healthy(pod: Pod) -> bool:
    return pod.phase == "Running" and pod.ready and pod.deletion_time is None


def count_healthy(listed: Iterable[Pod], unavailable: Iterable[Pod]) -> int:
    """Return the number of replicas that have a healthy instance outside `unavailable`."""
    uids = {pod.uid for pod in unavailable}
    return len({replica_key(pod) for pod in listed if pod.uid not in uids and is_healthy(pod)})


def count_expected(listed: Sequence[Pod], unavailable: Iterable[Pod]) -> int:
    """Return the number of replicas that are listed, or were stopped and not replaced."""
    seen = {*_identify(pod) for pod in listed}
    missing = []
    for pod in unavailable:
        if seen.isdisjoint(_identify(pod)):
            missing.append(pod)
        seen.update(_identify(pod))

    services = group_by_service(listed)
    # A Kubernetes replacement shares no identifier with its predecessor, so both were counted.
    replaced = sum(
        _count_replaced(pods, services.get(key, ()))
        for key, pods in group_by_service(pod for pod in missing if pod.owner).items()
    )
    return len({replica_key(pod) for pod in listed}) + len(missing) - replaced


def _identify(pod: Pod) -> Iterator[tuple[str, ...]]:
    """Yield a pod's identifiers. Two pods that share any of them are the same replica."""
    yield "replica", *replica_key(pod)
    yield "name", qualified_name(pod)
    yield "uid", pod.uid
    if pod.runtime_id:
        yield "container", pod.runtime_id


def _count_replaced(missing: Sequence[Pod], siblings: Iterable[Pod]) -> int:
    """Pair a Kubernetes controller's evicted pods with those that it has started since.

    A replacement has a new name, so only the times relate the two.
    """
    stops = sorted(pod.deletion_time for pod in missing if pod.deletion_time is not None)
    count = 0
    for start in sorted(pod.start_time for pod in siblings if pod.start_time is not None):
        if count < len(stops) and stops[count] <= start:
            count += 1
    return count
