"""Find pods that exceed their storage limits, like the kubelet's `localStorageEviction`.

These checks need neither node pressure nor new statistics.
"""

from collections.abc import Callable, Iterable

from msgspec import Struct

from evictd.core.signals.quantities import format_bytes
from evictd.core.workloads.pods import STORAGE, is_sidecar, storage_limit
from evictd_schemas import ContainerStatistics, Layout, Pod

EMPTY_DIR_LIMIT = "emptydirfs.limit"
POD_LIMIT = "ephemeralpodfs.limit"
CONTAINER_LIMIT = "ephemeralcontainerfs.limit"


class LimitViolation(Struct, frozen=True, kw_only=True):
    """A pod that exceeds a storage limit, with the limit's signal and the eviction message."""

    pod: Pod
    signal: str
    message: str


def find_violations(
    pods: Iterable[Pod], layout: Layout, evictable: Callable[[Pod], bool]
) -> tuple[LimitViolation, ...]:
    """Return the first storage limit that each pod exceeds, in pod order.

    Pods that are not evictable or have no statistics are skipped.
    """
    checked = (
        pod for pod in pods if pod.stats is not None and _declares_limit(pod) and evictable(pod)
    )
    return tuple(violation for pod in checked if (violation := _find_first_violation(pod, layout)))


def _declares_limit(pod: Pod) -> bool:
    return bool(pod.volumes) or storage_limit(pod) is not None


def _find_first_violation(pod: Pod, layout: Layout) -> LimitViolation | None:
    return (
        _check_empty_dir_limits(pod)
        or _check_pod_limit(pod)
        or _check_container_limits(pod, layout)
    )


def _check_empty_dir_limits(pod: Pod) -> LimitViolation | None:
    """Find the first emptyDir volume that exceeds its size limit.

    A volume in memory is exempt, since the kernel enforces its limit. If the statistics list a
    volume twice, the last entry counts.
    """
    entries = () if pod.stats is None else pod.stats.volume
    used_bytes = {entry.name: entry.used_bytes for entry in entries}

    for volume in pod.volumes:
        limit = volume.size_limit or 0
        used = used_bytes.get(volume.name)
        is_checked = volume.kind == "emptyDir" and volume.medium != "Memory"
        if is_checked and limit > 0 and used is not None and used > limit:
            shown = format_bytes(limit)
            message = f'Usage of EmptyDir volume "{volume.name}" exceeds the limit "{shown}". '
            return LimitViolation(pod=pod, signal=EMPTY_DIR_LIMIT, message=message)
    return None


def _check_pod_limit(pod: Pod) -> LimitViolation | None:
    limit = storage_limit(pod)
    storage = None if pod.stats is None else pod.stats.ephemeral_storage
    used = 0 if storage is None else storage.used_bytes or 0
    if limit is None or used <= limit:
        return None

    message = (
        "Pod ephemeral local storage usage exceeds the total limit of containers "
        f"{format_bytes(limit)}. "
    )
    return LimitViolation(pod=pod, signal=POD_LIMIT, message=message)


def _check_container_limits(pod: Pod, layout: Layout) -> LimitViolation | None:
    """Find the first container or sidecar that exceeds its storage limit."""
    containers = (*pod.containers, *filter(is_sidecar, pod.init_containers))
    limits = {container.name: container.limits.get(STORAGE, 0) for container in containers}
    for entry in () if pod.stats is None else pod.stats.containers:
        limit = limits.get(entry.name, 0)
        if limit and _container_bytes(entry, layout) > limit:
            message = (
                f'Container {entry.name} exceeded its local ephemeral storage limit "'
                f'{format_bytes(limit)}". '
            )
            return LimitViolation(pod=pod, signal=CONTAINER_LIMIT, message=message)
    return None


def _container_bytes(entry: ContainerStatistics, layout: Layout) -> int:
    """Return a container's log bytes, plus its writable layer unless that is on a separate disk."""
    logs = 0 if entry.logs is None else entry.logs.used_bytes or 0
    layer = 0 if entry.rootfs is None else entry.rootfs.used_bytes or 0
    return logs if layout.dedicated_image_fs else logs + layer
