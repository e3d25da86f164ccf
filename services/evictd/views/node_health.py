"""Decide whether a node's retained messages still describe it.

A node that loses power or its network leaves its last state on the broker. Every view that shows
that state asks `explain_unreachable` first.
"""

import time
from datetime import datetime
from enum import StrEnum

from msgspec import structs

from evictd.client import Mirror
from evictd.core.demo_node_detection import SIMULATED_MACHINE
from evictd.core.observations import GAP_INTERVALS
from evictd.core.protocol.constants import ONLINE_STATUSES, ConditionStatus
from evictd_schemas import Pressure, WorkerStatus, topics
from evictd_schemas.topics import ALL, WORKERS, Role

REQUIRED_ROLES = tuple(role for role in WORKERS if role is not Role.GATEWAY)
SILENCE_SECONDS_MIN = 20.0
"""Under pressure the sampling interval is far shorter than ordinary network delays."""
UNREACHABLE_REASON = "NodeStatusUnknown"
"""The reason that Kubernetes gives for the conditions of a node whose kubelet is silent."""


class NodeHealth(StrEnum):
    """A node's state in one word. Degraded means that a worker is down or reports a problem."""

    UNKNOWN = "Unknown"
    PRESSURE = "Pressure"
    DEGRADED = "Degraded"
    HEALTHY = "Healthy"


def observation_age_seconds(mirror: Mirror, node: str, now: datetime) -> float | None:
    """Return the age of a node's observation, or None if it has none.

    The node's clock matters only for a message that was already retained when the cache connected.
    """
    for entry in mirror.objects(topics.OBSERVATION, node):
        cached_seconds = time.monotonic() - entry.received_seconds
        stamped_seconds = (now - entry.message.time).total_seconds() if entry.listed else 0.0
        return max(cached_seconds, stamped_seconds)
    return None


def list_protecting_workers(mirror: Mirror, node: str) -> list[WorkerStatus]:
    """Return the statuses of the workers on which a node's evictions depend."""
    statuses = (entry.message for entry in mirror.objects(topics.WORKER, node))
    return [status for status in statuses if status.worker != Role.GATEWAY]


def find_offline_roles(mirror: Mirror, node: str) -> list[Role]:
    """Return the roles that once ran on a real node and have no connected worker now."""
    statuses = [
        status
        for status in list_protecting_workers(mirror, node)
        if status.machine != SIMULATED_MACHINE
    ]
    known = {status.worker for status in statuses}
    online = {status.worker for status in statuses if status.status in ONLINE_STATUSES}
    return [role for role in REQUIRED_ROLES if known & {role, ALL} and not online & {role, ALL}]


def explain_unreachable(mirror: Mirror, node: str, now: datetime) -> str:
    """Explain why a node counts as disconnected or silent; empty if it is reporting.

    An observation without a sampling interval, such as a hand-written one, never expires.
    """
    if mirror.is_bridge_down(node):
        return "its bridge to this broker is disconnected"
    offline = find_offline_roles(mirror, node)
    if len(offline) == len(REQUIRED_ROLES):
        return "evictd is not connected to the broker"
    for role in (Role.COLLECTOR, Role.EVALUATOR):
        if role in offline:
            return f"the {role} is not connected to the broker"
    observation = mirror.get(topics.OBSERVATION, node)
    if observation is not None and observation.interval_seconds is not None:
        limit_seconds = max(GAP_INTERVALS * observation.interval_seconds, SILENCE_SECONDS_MIN)
        if (observation_age_seconds(mirror, node, now) or 0.0) > limit_seconds:
            return f"no observation for more than {limit_seconds:g} s"
    return ""


def get_current_pressure(mirror: Mirror, node: str, now: datetime) -> Pressure | None:
    """Return a node's Pressure message, with Unknown conditions if the node is unreachable."""
    pressure = mirror.get(topics.PRESSURE, node)
    if pressure is None or not (message := explain_unreachable(mirror, node, now)):
        return pressure
    conditions = tuple(
        condition
        if condition.status == ConditionStatus.UNKNOWN
        else structs.replace(
            condition,
            status=ConditionStatus.UNKNOWN.value,
            reason=UNREACHABLE_REASON,
            message=message,
            last_transition_time=pressure.time,
        )
        for condition in pressure.conditions
    )
    return structs.replace(pressure, conditions=conditions)
