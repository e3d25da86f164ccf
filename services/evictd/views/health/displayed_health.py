"""Sum up a node's open problems in a word or two."""

from collections.abc import Collection
from enum import StrEnum

from evictd.problems import Code, Problem
from evictd.views.health.node_health import NodeHealth


class DisplayedHealth(StrEnum):
    """A node's state as the dashboard shows it, most urgent first."""

    PRESSURE = "Pressure"
    WORKLOAD_STUCK = "Workload stuck"
    RESTART_FAILED = "Restart failed"
    WORKLOAD_DOWN = "Workload down"
    NEEDS_ATTENTION = "Needs attention"
    UNKNOWN = "Unknown"
    DEGRADED = "Degraded"
    DRAINED = "Drained"
    WORKLOAD_STOPPED = "Workload stopped"
    DATA_DISK_LOW = "Data disk low"
    AT_RISK = "At risk"
    WORKLOAD_STARTING = "Workload starting"
    RECOVERING = "Recovering"
    HEALTHY = "Healthy"


DEGRADATIONS = (Code.WORKER_OFFLINE, Code.WORKER_FAULT, Code.BRIDGE_DOWN)
HEALTH: dict[NodeHealth, tuple[Code, ...]] = {
    NodeHealth.UNKNOWN: (Code.SILENT,),
    NodeHealth.PRESSURE: (Code.PRESSURE, Code.RECOVERING),
    NodeHealth.DEGRADED: DEGRADATIONS,
}
DISPLAYED_HEALTH: dict[DisplayedHealth, tuple[Code, ...]] = {
    DisplayedHealth.UNKNOWN: (Code.SILENT,),
    DisplayedHealth.PRESSURE: (Code.PRESSURE,),
    DisplayedHealth.DEGRADED: DEGRADATIONS,
    DisplayedHealth.WORKLOAD_STUCK: (Code.STUCK,),
    DisplayedHealth.RESTART_FAILED: (Code.START_FAILED,),
    DisplayedHealth.WORKLOAD_DOWN: (Code.KILLED, Code.REMOVED, Code.CRASH_LOOP),
    DisplayedHealth.DRAINED: (Code.DRAINED,),
    DisplayedHealth.WORKLOAD_STOPPED: (Code.STOPPED,),
    DisplayedHealth.DATA_DISK_LOW: (Code.DATA_DISK_LOW,),
    DisplayedHealth.NEEDS_ATTENTION: (
        Code.UNRELIEVED,
        Code.DISK_FULL,
        Code.STALE_PROXY,
        Code.RELOAD_FAILED,
        Code.NO_CANDIDATES,
        Code.EXPOSED_STORE,
        Code.GATEWAY_FAULT,
        Code.NOTIFICATIONS_FAILING,
    ),
    DisplayedHealth.AT_RISK: (Code.DISK_FILLING, Code.GROWTH),
    DisplayedHealth.WORKLOAD_STARTING: (Code.STARTING,),
    DisplayedHealth.RECOVERING: (Code.RECOVERING,),
}
"""The first value with an open problem applies. Every code has one."""


def assess_health(problems: Collection[Problem]) -> tuple[NodeHealth, str]:
    """Return the coarse health, which ignores workloads, and what is wrong with evictd itself."""
    codes = {problem.code for problem in problems}
    values = (value for value, causes in HEALTH.items() if codes.intersection(causes))
    faults = (item.detail for item in problems if item.code in (Code.SILENT, *DEGRADATIONS))
    return next(values, NodeHealth.HEALTHY), "; ".join(faults)


def display_health(problems: Collection[Problem]) -> DisplayedHealth:
    """Return the dashboard's headline, which is Healthy only if no problem is open."""
    codes = {problem.code for problem in problems}
    values = (value for value, causes in DISPLAYED_HEALTH.items() if codes.intersection(causes))
    return next(values, DisplayedHealth.HEALTHY)
