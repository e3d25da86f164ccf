"""Refine a node's health with the states that raise no condition, but need an operator."""

from enum import StrEnum

from evictd.views.node_health import NodeHealth


class DisplayedHealth(StrEnum):
    """A node's state as the dashboard shows it, most urgent first."""

    PRESSURE = "Pressure"
    WORKLOAD_STUCK = "Workload stuck"
    RESTART_FAILED = "Restart failed"
    UNKNOWN = "Unknown"
    DEGRADED = "Degraded"
    DRAINED = "Drained"
    WORKLOAD_STOPPED = "Workload stopped"
    DATA_DISK_LOW = "Data disk low"
    AT_RISK = "At risk"
    WORKLOAD_STARTING = "Workload starting"
    RECOVERING = "Recovering"
    HEALTHY = "Healthy"


def refine_health(
    health: NodeHealth,
    *,
    is_recovering: bool,
    has_stuck_workload: bool,
    has_failed_restart: bool,
    is_drained: bool,
    has_stopped_workload: bool,
    has_low_data_disk: bool,
    has_growth: bool,
    has_starting_workload: bool,
) -> DisplayedHealth:
    """Return the most urgent state of a healthy or recovering node, and else `health` itself.

    A node is recovering while its conditions only await the end of their transition period.
    `has_growth` means that a workload has a forecast or a suspected leak.
    """
    if health is not NodeHealth.HEALTHY and not is_recovering:
        return DisplayedHealth(health)
    states = {
        DisplayedHealth.WORKLOAD_STUCK: has_stuck_workload,
        DisplayedHealth.RESTART_FAILED: has_failed_restart,
        DisplayedHealth.DRAINED: is_drained,
        DisplayedHealth.WORKLOAD_STOPPED: has_stopped_workload,
        DisplayedHealth.DATA_DISK_LOW: has_low_data_disk,
        DisplayedHealth.AT_RISK: has_growth,
        DisplayedHealth.WORKLOAD_STARTING: has_starting_workload,
        DisplayedHealth.RECOVERING: is_recovering,
    }
    return next((state for state, applies in states.items() if applies), DisplayedHealth.HEALTHY)
