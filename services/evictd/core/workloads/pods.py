"""Compute a pod's requests, limits, priority, QoS class and resource usage as the kubelet does.

A pod without statistics has None, which differs from zero usage. A missing value inside existing
statistics counts as zero.
"""

from collections.abc import Callable, Collection, Iterator, Mapping

from evictd.core.signals.filesystems import DiskPart
from evictd.core.signals.names import PID_AVAILABLE
from evictd_schemas import (
    Container,
    FileSystemStatistics,
    Number,
    Pod,
    PodReference,
    PodStatistics,
    Resources,
    Volume,
    VolumeStatistics,
)

MEMORY = "memory"
STORAGE = "ephemeral-storage"
CPU = "cpu"
PRIORITY_MIN = -(2**31)
PRIORITY_MAX = 2**31 - 1
"""Priorities are 32-bit integers in Kubernetes."""
PRIORITY_SYSTEM_CRITICAL = 2_000_000_000
"""Pods with this priority or higher are critical."""
DEFAULT_GRACE_SECONDS = 30
"""The Kubernetes default for a pod that sets no termination grace period."""
UNKNOWN_GRACE_SECONDS_MAX = 600
"""How long a stop is expected to take at most, if only the runtime knows its grace period."""
SOURCE_ANNOTATION = "kubernetes.io/config.source"
MIRROR_ANNOTATION = "kubernetes.io/config.mirror"
COMPOSE_SERVICE_LABEL = "com.docker.compose.service"
COMPOSE_ONE_OFF_LABEL = "com.docker.compose.oneoff"
SINGLE_RUN_LABELS = ("com.docker.compose.hook", "com.docker.job.run-id")
PROTECTED_ANNOTATION = "evictd.io/protected"
"""The annotation that explains why a systemd unit is protected regardless of configuration."""
KUBERNETES_RUNTIME = "kubernetes"
"""The `Pod.runtime` of a real Kubernetes pod."""
OWN_COMPONENTS = frozenset({"evictd", "evictd's broker", "the socket proxy"})
"""The `Pod.managed_by` values that the Docker runtime reports for evictd's own containers."""
FINAL_PHASES = frozenset({"Succeeded", "Failed"})

_HUGE_PAGES = "hugepages-"
_QOS_RESOURCES = frozenset({CPU, MEMORY})
_LOCAL_VOLUME_KINDS = frozenset({"hostPath", "configMap", "gitRepo"})


def pod_reference(pod: Pod) -> PodReference:
    """Return the namespace, name and UID that identify this pod instance."""
    return PodReference(namespace=pod.namespace, name=pod.name, uid=pod.uid)


def priority(pod: Pod) -> int:
    """Return the pod's priority, or 0 if unset."""
    return pod.priority or 0


def is_active(pod: Pod) -> bool:
    """Whether the pod is in a non-terminal phase. A terminating pod is still active."""
    return pod.phase not in FINAL_PHASES


def is_static(pod: Pod) -> bool:
    """Whether the pod is a static pod, meaning its source is not the API server."""
    return pod.annotations.get(SOURCE_ANNOTATION, "api") != "api"


def is_mirror(pod: Pod) -> bool:
    """Whether the pod is the API server's mirror of a static pod."""
    return MIRROR_ANNOTATION in pod.annotations


def is_critical(pod: Pod) -> bool:
    """Whether the pod is critical, and therefore exempt from node pressure and always admitted.

    Static, mirror and system-critical pods are critical even with `critical: false`.
    """
    return (
        pod.critical
        or (bool(pod.annotations) and (is_static(pod) or is_mirror(pod)))
        or priority(pod) >= PRIORITY_SYSTEM_CRITICAL
    )


def is_one_off(labels: Mapping[str, str]) -> bool:
    """Whether Compose created a container for `docker compose run`, a hook or a run of a job."""
    is_command = labels.get(COMPOSE_ONE_OFF_LABEL, "").lower() == "true"
    return is_command or any(label in labels for label in SINGLE_RUN_LABELS)


def has_built_in_protection(pod: Pod) -> bool:
    """Whether its runtime protects the workload, which no setting can lift."""
    is_built_in = pod.managed_by or pod.protected_reason or PROTECTED_ANNOTATION in pod.annotations
    return pod.protected and bool(is_built_in)


def is_never_evicted(pod: Pod) -> bool:
    """Whether the pod is exempt even from an explicit request or a drain.

    As with `kubectl drain`, priority alone does not exempt a Kubernetes pod.
    """
    if pod.runtime == KUBERNETES_RUNTIME:
        return pod.critical or is_static(pod) or is_mirror(pod)
    return is_critical(pod)


def effective_request(pod: Pod, resource: str) -> Number:
    """Return the pod's total request for a resource, plus overhead if the request is nonzero.

    A precomputed value in `pod.requests` is returned unchanged. A pod-level request replaces the
    containers' requests for that resource only.
    """
    if resource in pod.requests:
        return pod.requests[resource]

    request = pod_level_request(pod, resource)
    if request is None:
        request = sum_with_init(pod, resource, lambda container: container.requests)
    return request + pod.overhead.get(resource, 0) if request else 0


def pod_level_request(pod: Pod, resource: str) -> Number | None:
    """Return the pod-level request, or None if it is unset or the resource cannot have one."""
    is_supported = resource in _QOS_RESOURCES or resource.startswith(_HUGE_PAGES)
    if pod.pod_resources is None or not is_supported:
        return None
    return pod.pod_resources.requests.get(resource)


def storage_limit(pod: Pod) -> Number | None:
    """Return the pod's ephemeral storage limit in bytes, or None if none is declared.

    A declared 0 is a limit. Pod-level resources do not override it.
    """
    if STORAGE in pod.limits:
        return pod.limits[STORAGE]
    containers = _regular_and_init_containers(pod)
    if not containers or not any(STORAGE in container.limits for container in containers):
        return None
    limit = sum_with_init(pod, STORAGE, lambda container: container.limits)
    return limit + pod.overhead.get(STORAGE, 0) if limit else 0


def container_request(pod: Pod, name: str, resource: str) -> Number | None:
    """Return the named regular or init container's request, or None if it does not exist."""
    for container in _regular_and_init_containers(pod):
        if container.name == name:
            return container.requests.get(resource, 0)
    return None


def qos_class(pod: Pod) -> str:
    """Return Guaranteed, Burstable or BestEffort, preferring the class in the pod's status."""
    if pod.qos_class:
        return pod.qos_class

    amounts = [
        (requests.get(name, 0), limits.get(name, 0))
        for requests, limits in _qos_resources(pod)
        for name in _QOS_RESOURCES
    ]
    if not any(request or limit for request, limit in amounts):
        return "BestEffort"
    if all(request == limit != 0 for request, limit in amounts):
        return "Guaranteed"
    return "Burstable"


def _qos_resources(pod: Pod) -> list[tuple[Resources, Resources]]:
    """Return the (requests, limits) pairs that determine the QoS class.

    Pod-level resources that name CPU or memory replace those of the containers and the precomputed
    totals.
    """
    level = pod.pod_resources
    if level is not None and not _QOS_RESOURCES.isdisjoint({*level.requests, *level.limits}):
        return [(level.requests, level.limits)]

    resources = [
        (container.requests, container.limits) for container in _regular_and_init_containers(pod)
    ]
    if pod.requests or pod.limits:
        resources.append((pod.requests, pod.limits))
    return resources


def is_sidecar(container: Container) -> bool:
    """Whether an init container keeps running beside the regular containers."""
    return container.restart_policy == "Always"


def _regular_and_init_containers(pod: Pod) -> tuple[Container, ...]:
    """Return the containers that can have requests, which excludes ephemeral containers."""
    return pod.containers + pod.init_containers


def sum_with_init(
    pod: Pod, resource: str, resources_of: Callable[[Container], Resources]
) -> Number:
    """Return the larger of the pod's steady-state total and its peak during initialization.

    The steady state is regular containers plus sidecars. Each init container runs alongside the
    sidecars declared before it.
    """
    total = sum(resources_of(container).get(resource, 0) for container in pod.containers)
    sidecars: Number = 0
    init_peak: Number = 0
    for container in pod.init_containers:
        amount = resources_of(container).get(resource, 0)
        if is_sidecar(container):
            sidecars += amount
            amount = sidecars
        else:
            amount += sidecars
        init_peak = max(init_peak, amount)
    return max(total + sidecars, init_peak)


def memory_bytes(statistics: PodStatistics) -> int:
    """Return the pod's memory working set."""
    return 0 if statistics.memory is None else statistics.memory.working_set_bytes or 0


def known_grace_seconds(pod: Pod) -> int | None:
    """Return the pod's own grace period, or None if only its runtime knows it."""
    return None if pod.has_default_grace_period else pod.termination_grace_period_seconds


def huge_pages_bytes(pod: Pod) -> int:
    """Return the huge pages that count toward the pod's memory limit, but not the host's memory."""
    memory = None if pod.stats is None else pod.stats.memory
    return 0 if memory is None else memory.huge_pages_bytes or 0


def reclaimable_bytes(statistics: PodStatistics) -> int:
    """Return the memory that stopping the pod would free: anonymous, shared and swapped.

    Falls back to the working set if the source does not report these separately.
    """
    memory = statistics.memory
    if memory is None or memory.rss_bytes is None:
        return memory_bytes(statistics)
    return memory.rss_bytes + (memory.shmem_bytes or 0) + (memory.swap_bytes or 0)


def usage_of(pod: Pod, gauge: str) -> int | None:
    """Return the memory or PIDs that stopping the pod would free, or None if it is unmeasured."""
    if pod.stats is None:
        return None
    if gauge == PID_AVAILABLE:
        return process_count(pod.stats) or None
    memory = pod.stats.memory
    if memory is None or (memory.rss_bytes is None and memory.working_set_bytes is None):
        return None
    return reclaimable_bytes(pod.stats)


def restore_memory_bytes(statistics: PodStatistics | None) -> int | None:
    """Return the memory needed to restore the pod, or None if its working set is unknown.

    Swap is included because memory pressure moves part of the working set there. Huge pages are
    not, since they come from a reserved pool.
    """
    memory = None if statistics is None else statistics.memory
    if memory is None or memory.working_set_bytes is None:
        return None
    return memory.working_set_bytes + (memory.swap_bytes or 0) - (memory.huge_pages_bytes or 0)


def restore_process_count(statistics: PodStatistics | None) -> int | None:
    """Return the number of PIDs needed to restore the pod, or None if unknown."""
    processes = None if statistics is None else statistics.process_stats
    return None if processes is None else processes.process_count


def process_count(statistics: PodStatistics) -> int:
    """Return the number of PIDs that the pod uses."""
    if statistics.process_stats is None:
        return 0
    return statistics.process_stats.process_count or 0


def disk_bytes(pod: Pod, statistics: PodStatistics, parts: Collection[DiskPart]) -> int:
    """Sum the pod's used bytes over `parts` (writable layers, logs, local volumes)."""
    return sum(part.used_bytes or 0 for part in _select_disk_statistics(pod, statistics, parts))


def disk_inodes(pod: Pod, statistics: PodStatistics, parts: Collection[DiskPart]) -> int:
    """Sum the pod's used inodes over `parts` (writable layers, logs, local volumes)."""
    return sum(part.inodes_used or 0 for part in _select_disk_statistics(pod, statistics, parts))


def is_disk_usage_unknown(pod: Pod, parts: Collection[DiskPart], *, inodes: bool) -> bool:
    """Whether a failed disk scan left the pod's layers, logs or volumes (`parts`) unknown."""
    measured = () if pod.stats is None else _select_disk_statistics(pod, pod.stats, parts)
    return pod.disk_usage_error is not None and all(
        (part.inodes_used if inodes else part.used_bytes) is None for part in measured
    )


def local_volumes(pod: Pod) -> tuple[str, ...]:
    """Return the names of the pod's volumes that are stored on the node's disk."""
    return tuple(volume.name for volume in pod.volumes if _is_local_volume(volume))


def _is_local_volume(volume: Volume) -> bool:
    return volume.kind in _LOCAL_VOLUME_KINDS or (volume.kind == "emptyDir" and not volume.medium)


def _select_disk_statistics(
    pod: Pod, statistics: PodStatistics, parts: Collection[DiskPart]
) -> Iterator[FileSystemStatistics | VolumeStatistics]:
    """Yield the disk statistics selected by `parts`.

    Containers count even if they are not in the pod spec. For volumes, only the first entry with
    each name counts.
    """
    for container in statistics.containers:
        if DiskPart.ROOT in parts and container.rootfs is not None:
            yield container.rootfs
        if DiskPart.LOGS in parts and container.logs is not None:
            yield container.logs
    if DiskPart.LOCAL_VOLUMES in parts:
        for name in local_volumes(pod):
            first = next((entry for entry in statistics.volume if entry.name == name), None)
            if first is not None:
                yield first
