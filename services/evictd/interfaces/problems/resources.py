"""The problems of a node's memory, disks and PIDs.

Most come from *concerns*: lasting states that the evictor reports in its Decision, usually with a
signal as their subject. Pressure is *unrelieved* if no eviction can free enough.
"""

from collections.abc import Iterator

from evictd.core.signals.data_disks import describe_mount_point
from evictd.core.signals.names import (
    DISK_RESOURCES,
    PSI_STARVED,
    STALL_SIGNALS,
    condition_of,
    resource_of,
)
from evictd.core.signals.quantities import format_rounded
from evictd.core.text.causes import describe_leak
from evictd.core.text.reclaim_descriptions import INSPECT_ADVICE
from evictd.core.workloads.names import qualified_name
from evictd.interfaces.problems.model import Code, Problem, Severity
from evictd.interfaces.problems.node_state import NodeState
from evictd.rules.host.warnings.forecast.descriptions import describe_grower
from evictd_schemas import NodeCondition, ThresholdStatus
from evictd_schemas.values.decision import ConcernKind
from evictd_schemas.values.eviction import ConditionStatus
from evictd_schemas.values.pressure import Resource

RESOURCE_NAMES: dict[Resource | None, str] = {
    Resource.MEMORY: "memory",
    Resource.EPHEMERAL_STORAGE: "disk space",
    Resource.INODES: "inodes",
    Resource.PIDS: "PIDs",
}
FREE_SPACE = f"free some space; {INSPECT_ADVICE}"


def name_resource(signal: str) -> str:
    """Return the subject of a signal's problems, such as "disk space at /mnt/data"."""
    return RESOURCE_NAMES.get(resource_of(signal), signal) + describe_mount_point(signal)


def find_unrelieved_pressure(state: NodeState) -> Iterator[Problem]:
    for concern in state.list_concerns(ConcernKind.UNRELIEVED):
        signal, name, resource = concern.subject, concern.workload, name_resource(concern.subject)
        message = f"{name} is using up the {resource}" if name else f"running out of {resource}"
        rest = f"{_describe_rest(state, signal)}, and evictd cannot free enough"
        is_disk = resource_of(signal) in DISK_RESOURCES
        disk_advice = concern.advice if is_disk else ""  # Other advice becomes the remedy.
        yield Problem(
            code=Code.UNRELIEVED,
            subject=resource,
            since=concern.since,
            message=f"{name} is starved of memory" if name and signal == PSI_STARVED else message,
            detail="; ".join(filter(None, (concern.detail, rest, disk_advice))),
            remedy=FREE_SPACE if is_disk else f"act now: {concern.advice}",
            cause=name,
        )


def find_full_disks(state: NodeState) -> Iterator[Problem]:
    for concern in state.list_concerns(ConcernKind.DISK_FULL):
        place = describe_mount_point(concern.subject)
        is_inodes = resource_of(concern.subject) is Resource.INODES
        yield Problem(
            code=Code.DISK_FULL,
            subject=name_resource(concern.subject),
            since=concern.since,
            message=f"no inode is left{place}" if is_inodes else f"the disk{place} is full",
            detail="; ".join(filter(None, ("writes fail", concern.detail))),
            remedy="; ".join(filter(None, (FREE_SPACE, concern.advice))),
        )


def find_filling_disks(state: NodeState) -> Iterator[Problem]:
    outlooks = {item.forecast.signal: item.summary for item in state.forecasts}
    for concern in state.list_concerns(ConcernKind.DISK_FILLING):
        resource = name_resource(concern.subject)
        yield Problem(
            code=Code.DISK_FILLING,
            subject=resource,
            since=concern.since,
            message=f"the {resource} may run out within hours",
            detail=outlooks.get(concern.subject, "").removesuffix("."),
            remedy=FREE_SPACE,
        )


def find_pressure(state: NodeState) -> Iterator[Problem]:
    for condition, met in _list_conditions(state):
        for resource in dict.fromkeys(name_resource(item.signal) for item in met):
            moments = (x.first_observed for x in met if name_resource(x.signal) == resource)
            starts = (moment.time for moment in moments if moment)
            yield Problem(
                code=Code.PRESSURE,
                subject=resource,
                severity=Severity.ROUTINE,
                since=min(starts, default=condition.last_transition_time),
                message=f"the host is short of {resource}",
                detail=condition.message,
                remedy="`evictd rank` shows what may be evicted",
            )


def find_recovery(state: NodeState) -> Iterator[Problem]:
    for condition, met in _list_conditions(state):
        if not met:
            yield Problem(
                code=Code.RECOVERING,
                subject=condition.type,
                severity=Severity.ROUTINE,
                since=condition.last_observed.time if condition.last_observed else None,
                message=f"the host is recovering from {condition.type}",
                remedy="the condition clears after its transition period",
            )


def find_low_data_disks(state: NodeState) -> Iterator[Problem]:
    full = {name_resource(item.subject) for item in state.list_concerns(ConcernKind.DISK_FULL)}
    for resource in sorted(set(map(name_resource, state.low_data_disks)) - full):
        yield Problem(
            code=Code.DATA_DISK_LOW,
            subject=resource,
            severity=Severity.ROUTINE,
            since=None,
            message=f"running low on {resource}",
            detail="the disk has no threshold, so evictd stops nothing for it",
            remedy=FREE_SPACE,
        )


def find_growth(state: NodeState) -> Iterator[Problem]:
    leaks = state.decision.leaks if state.decision else ()
    for pod, message, detail in (
        *((x.forecast.pod, describe_grower(x.forecast), x.outlook) for x in state.forecasts),
        *(
            (x.pod, f"{qualified_name(x.pod)} keeps growing", describe_leak(x, state.time))
            for x in leaks
        ),
    ):
        yield Problem(
            code=Code.GROWTH,
            subject=qualified_name(pod),
            severity=Severity.ROUTINE,
            since=state.find_start(ConcernKind.GROWTH, qualified_name(pod)),
            message=message,
            detail=detail,
            remedy="find out why it grows, unless you expect that",
        )


def _list_conditions(state: NodeState) -> Iterator[tuple[NodeCondition, list[ThresholdStatus]]]:
    """Yield each condition that is set, with the thresholds that are still met."""
    if state.pressure is None:
        return
    met = [item for item in state.pressure.thresholds if item.met]
    for condition in state.pressure.conditions:
        if condition.status == ConditionStatus.TRUE:
            yield condition, [item for item in met if condition_of(item.signal) == condition.type]


def _describe_rest(state: NodeState, signal: str) -> str:
    """Say how much of the resource is left or, for a stall signal, what the effect is."""
    if signal in STALL_SIGNALS:
        return "it runs very slowly" if signal == PSI_STARVED else "the host is thrashing"
    for threshold in state.pressure.thresholds if state.pressure else ():
        if threshold.signal == signal and threshold.available is not None:
            verb = "are" if resource_of(signal) in (Resource.PIDS, Resource.INODES) else "is"
            return f"only {format_rounded(signal, max(0, threshold.available))} {verb} left"
    return "a threshold is met"
