"""Refine a node's health with the states that raise no condition, but need an operator."""

from enum import StrEnum

from evictd.views.node_health import NodeHealth


class DisplayedHealth(StrEnum):
    """A node's state as the dashboard shows it, most urgent first."""

    PRESSURE = "Pressure"
    WORKLOAD_STUCK = "Workload stuck"
    UNKNOWN = "Unknown"
    DEGRADED = "Degraded"
    DRAINED = "Drained"
    DATA_DISK_LOW = "Data disk low"
    AT_RISK = "At risk"
    RECOVERING = "Recovering"
    HEALTHY = "Healthy"


def refine_health(
    health: NodeHealth,
    *,
    is_recovering: bool,
    has_stuck_workload: bool,
    is_drained: bool,
    has_low_data_disk: bool,
    has_growth: bool,
) -> DisplayedHealth:
    """Return the most urgent state of a healthy or recovering node, and else `health` itself.

    A node is recovering while its conditions only await the end of their transition period.
    `has_growth` means that a workload has a forecast or a suspected leak.
    """
    if health is not NodeHealth.HEALTHY and not is_recovering:
        return DisplayedHealth(health)
    if has_stuck_workload:
        return DisplayedHealth.WORKLOAD_STUCK
    if is_drained:
        return DisplayedHealth.DRAINED
    if has_low_data_disk:
        return DisplayedHealth.DATA_DISK_LOW
    if has_growth:
        return DisplayedHealth.AT_RISK
    return DisplayedHealth.RECOVERING if is_recovering else DisplayedHealth.HEALTHY
