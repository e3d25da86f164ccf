"""Define a workload's priority, eviction action and restore policy.

Labels and the configuration file share these parsers.
"""

from collections.abc import Iterable
from typing import Final, Literal

from evictd.core.protocol.annotations import read_annotations
from evictd.core.signals.names import RESTART_SIGNAL, resource_of
from evictd_schemas import Pod, Reason, Stopped
from evictd_schemas.values.observation import EvictionAction, RestorePolicy
from evictd_schemas.values.pressure import Resource

RESOURCES_FREED_BY_STOP = frozenset({Resource.MEMORY, Resource.PIDS})
"""Resources that stopping a workload frees. A stop under disk pressure only halts growth, which
would resume if the workload were restarted.
"""


UNLESS_CAUSE: Final = "unless-cause"
type Protect = bool | Literal["unless-cause"]
"""The values of the setting `protect`."""

PRIORITIES = {"low": -1000, "normal": 0, "high": 1000}
"""Named priority levels. Workloads with a higher priority are evicted later."""


def is_freed_by_stop(signal: str | None) -> bool:
    """Whether stopping a workload frees what this signal measures."""
    return signal == RESTART_SIGNAL or resource_of(signal or "") in RESOURCES_FREED_BY_STOP


def is_auto_restorable(signal: str | None) -> bool:
    """Whether a workload evicted for this signal may be restored automatically."""
    return signal == RESTART_SIGNAL or resource_of(signal or "") is not None


def is_restored_automatically(record: Stopped) -> bool:
    """Whether evictd starts this stopped workload again without an operator's command."""
    is_allowed = record.restore == RestorePolicy.AUTO and is_auto_restorable(record.signal)
    return is_allowed or record.restart_pending


def allows_restore(reason: Reason | None) -> bool:
    """Whether an eviction with this reason is followed by an automatic restore.

    For a disk, that needs the evictor's plan. The kubelet profile and other requesters have none.
    """
    if reason is None or not is_auto_restorable(reason.signal):
        return False
    return is_freed_by_stop(reason.signal) or read_annotations(reason).restore is not None


def allows_restart(reason: Reason | None) -> bool:
    """Whether an eviction with this reason may restart the workload instead of stopping it.

    A restart must free the starved resource, and the request must not demand a stop because the
    workload has to wait.
    """
    if reason is None or read_annotations(reason).action == EvictionAction.STOP:
        return False
    return is_freed_by_stop(reason.signal)


def is_restarted(pod: Pod, reason: Reason | None) -> bool:
    """Whether the workload is started again right after an eviction with this reason.

    `restartAbove` only stops a workload that evictd never starts, such as a Swarm task.
    """
    if reason is not None and reason.signal == RESTART_SIGNAL:
        return pod.restore != RestorePolicy.NEVER and allows_restart(reason)
    return pod.action == EvictionAction.RESTART and allows_restart(reason)


def has_restart_policy(pod: Pod) -> bool:
    """Whether its runtime is known to start it again after a crash."""
    is_service = pod.runtime == "systemd" and pod.name.endswith(".service")
    is_container = pod.runtime in ("docker", "podman") and pod.managed_by is None
    return (is_service or is_container) and not pod.lacks_restart_policy


def parse_priority(value: int | str) -> int:
    """Parse an integer or a named priority level. Raise `ValueError` for anything else."""
    if isinstance(value, str) and value.lower() in PRIORITIES:
        return PRIORITIES[value.lower()]
    return int(value)


def qualify_names(namespace: str, names: Iterable[str]) -> tuple[str, ...]:
    """Convert names to `namespace/name`, using `namespace` for those that have none."""
    stripped = (name.strip() for name in names)
    return tuple(name if "/" in name else f"{namespace}/{name}" for name in stripped if name)
