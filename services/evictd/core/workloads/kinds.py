"""Describe the workloads whose next instance evictd does not start: builds and Swarm tasks."""

from evictd.core import structs
from evictd.core.workloads.policy import PRIORITIES
from evictd_schemas import Pod
from evictd_schemas.values.observation import EvictionAction, Kind, RestorePolicy

BUILD_NAMESPACE = "build"
BUILD_RUNTIME = "build"
"""The `Pod.runtime` of build steps that the engine does not list as containers."""
BUILD_ENTRY = 'the entry `"build/*": {}` under `workloads:`'
"""How an operator opts builds in, which cannot have labels."""
SWARM_SERVICE_LABEL = "com.docker.swarm.service.name"
SWARM_TASK_LABEL = "com.docker.swarm.task.name"
"""`SERVICE.SLOT.ID`, or `SERVICE.NODE.ID` for a global service."""


def is_build(pod: Pod) -> bool:
    return pod.kind == Kind.BUILD


def is_replaced(pod: Pod) -> bool:
    """Whether a stopped instance is gone for good, and something else may start the next one."""
    return pod.kind in (Kind.BUILD, Kind.SWARM_TASK)


def apply_kind(pod: Pod, kind: Kind | None) -> Pod:
    """Give a configured pod its kind, with the defaults and restrictions that come with it."""
    if kind is None:
        return pod
    is_low = kind is Kind.BUILD and pod.priority is None
    return structs.replace(
        pod,
        kind=kind,
        priority=PRIORITIES["low"] if is_low else pod.priority,
        restore=RestorePolicy.NEVER,
        action=EvictionAction.STOP if pod.action == EvictionAction.RESTART else pod.action,
    )
