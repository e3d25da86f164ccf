"""Decide whether a node's retained messages still describe it.

A node that loses power or its network leaves its last state on the broker. Every view that shows
that state asks `explain_unreachable` first.

A node is *unreachable* if it is disconnected from the broker, or *silent*: its latest observation
is too old. A *role* is one worker's job, such as collector. A process performs one role, or
several under the name `all`. In a fleet, a *bridge* connects a node's broker to the central one.
"""

import math
import time
from collections.abc import Iterable
from datetime import UTC, datetime
from enum import StrEnum

import anyio

from evictd.client import Cache
from evictd.core import structs
from evictd.core.protocol.constants import ONLINE_STATUSES
from evictd.core.protocol.workers import SERVING_ROLES, has_role, is_custom
from evictd.messages.demo_detection import SIMULATED_MACHINE
from evictd.messages.observations import GAP_INTERVALS
from evictd_schemas import Pressure, WorkerStatus, topics
from evictd_schemas.topics import WORKERS, Role
from evictd_schemas.values.eviction import ConditionStatus

REQUIRED_ROLES: tuple[Role, ...] = tuple(role for role in WORKERS if role is not Role.GATEWAY)
SILENCE_SECONDS_MIN = 20.0
"""Under pressure the sampling interval is far shorter than ordinary network delays."""
UNREACHABLE_REASON = "NodeStatusUnknown"
"""The reason that Kubernetes gives for the conditions of a node whose kubelet is silent."""
CLOCK_HINT = ", unless the node's clock is behind this host's"
POLL_SECONDS = 0.1


class BridgeState(StrEnum):
    """Whether a node's bridge reaches the central broker."""

    CONNECTED = "connected"
    DISCONNECTED = "disconnected"


def observation_age_seconds(cache: Cache, node: str, now: datetime) -> float | None:
    """Return the age of a node's observation, or None if it has none.

    The age counts from the message's arrival. A message that the broker had retained may be older
    than that, so in this case its timestamp, which comes from the node's clock, counts too.
    """
    entry = next(iter(cache.objects(topics.OBSERVATION, node)), None)
    if entry is None:
        return None

    cached_seconds = time.monotonic() - entry.received_seconds
    stamped_seconds = (now - entry.message.time).total_seconds() if entry.is_retained else 0.0
    return max(cached_seconds, stamped_seconds)


def list_protecting_workers(cache: Cache, node: str) -> list[WorkerStatus]:
    """Return the statuses of the workers on which a node's evictions depend: all but the gateway.

    After a node has switched between one process for all roles and one process per role, the broker
    still retains the offline statuses of the old processes. Offline statuses are therefore omitted
    whenever every role has an online worker.
    """
    cached = (entry.message for entry in cache.objects(topics.WORKER, node))
    statuses = [status for status in cached if status.worker != Role.GATEWAY]
    online = [status for status in statuses if status.status in ONLINE_STATUSES]
    is_every_role_online = all(_select_role(online, role) for role in REQUIRED_ROLES)
    return online if is_every_role_online else statuses


def list_workers_by_role(cache: Cache, node: str) -> dict[Role, list[WorkerStatus]]:
    """Return the workers, online or not, that perform each role for a node.

    Unless the node has a built-in worker of its own for a role, the workers that other nodes run
    for it count too. They serve a demo node, and stand in for a custom worker that has left.
    """
    own = list_protecting_workers(cache, node)
    serving = [status for _, status in cache.list_serving_workers(node)]

    workers = {role: _select_role(own, role) for role in REQUIRED_ROLES}
    for role in SERVING_ROLES:
        if all(map(is_custom, workers[role])):
            workers[role] += _select_role(serving, role)
    return workers


def find_offline_roles(cache: Cache, node: str) -> list[Role]:
    """Return the roles that once worked for a node and have no connected worker now.

    Simulated workers never count as offline.
    """
    offline: list[Role] = []
    for role, statuses in list_workers_by_role(cache, node).items():
        real = [status for status in statuses if status.machine != SIMULATED_MACHINE]
        if real and not any(status.status in ONLINE_STATUSES for status in real):
            offline.append(role)
    return offline


def list_worker_names(status: WorkerStatus) -> list[str]:
    """Return a process's name, or its roles if `all` would not be true."""
    if not status.without:
        return [status.worker]
    return [role.value for role in REQUIRED_ROLES if has_role(status, role)]


def is_self_sufficient(cache: Cache, node: str) -> bool:
    """Return whether a node has its own worker for each role that another could perform for it."""
    own = list_protecting_workers(cache, node)
    return all(_select_role(own, role) for role in SERVING_ROLES)


def _select_role(statuses: Iterable[WorkerStatus], role: Role) -> list[WorkerStatus]:
    return [status for status in statuses if has_role(status, role)]


def explain_unreachable(cache: Cache, node: str, now: datetime) -> str:
    """Explain why a node counts as disconnected or silent; empty if it is reporting.

    An observation without a sampling interval, such as a hand-written one, never expires.
    """
    if disconnection := _explain_disconnection(cache, node):
        return disconnection
    if not _is_overdue(cache, node, now):
        return ""
    hint = CLOCK_HINT if _may_be_clock_skew(cache, node, now) else ""
    return f"no observation for more than {get_silence_limit_seconds(cache, node):g} s{hint}"


def _explain_disconnection(cache: Cache, node: str) -> str:
    if cache.is_bridge_down(node):
        return "its bridge to this broker is disconnected"
    offline = find_offline_roles(cache, node)
    if len(offline) == len(REQUIRED_ROLES):
        return "evictd is not connected to the broker"
    for role in (Role.COLLECTOR, Role.EVALUATOR):
        if role in offline:
            return f"the {role} is not connected to the broker"
    return ""


def _is_overdue(cache: Cache, node: str, now: datetime) -> bool:
    age_seconds = observation_age_seconds(cache, node, now) or 0.0
    return age_seconds > get_silence_limit_seconds(cache, node)


def _may_be_clock_skew(cache: Cache, node: str, now: datetime) -> bool:
    """Return whether only the timestamp of its observation makes a node look silent."""
    if _explain_disconnection(cache, node) or not _is_overdue(cache, node, now):
        return False
    return all(
        time.monotonic() - entry.received_seconds <= get_silence_limit_seconds(cache, node)
        for entry in cache.objects(topics.OBSERVATION, node)
    )


def get_silence_limit_seconds(cache: Cache, node: str) -> float:
    """Return the age at which a node's observation expires, which may be infinite."""
    observation = cache.get(topics.OBSERVATION, node)
    if observation is None or observation.interval_seconds is None:
        return math.inf
    return max(GAP_INTERVALS * observation.interval_seconds, SILENCE_SECONDS_MIN)


async def rule_out_clock_skew(cache: Cache, node: str, seconds: float = math.inf) -> None:
    """Wait up to `seconds` for a new observation if only a timestamp makes a node look silent.

    The node's clock may merely be behind. A newly published observation settles that, because its
    age counts from its arrival.
    """
    with anyio.move_on_after(seconds):
        while _may_be_clock_skew(cache, node, datetime.now(UTC)):  # noqa: ASYNC110 - also ends by the passing of time
            await anyio.sleep(POLL_SECONDS)


def explain_unresponsive(cache: Cache, node: str, role: Role, now: datetime) -> str:
    """Explain why a node's worker may not answer a message now; empty if it should."""
    if role in find_offline_roles(cache, node) and not cache.is_bridge_down(node):
        return f"the {role} is not connected to the broker"
    return explain_unreachable(cache, node, now)


def get_bridge_state(cache: Cache, node: str) -> BridgeState | None:
    """Return the state of a node's bridge to the central broker, or None if it has no bridge."""
    is_connected = cache.is_bridge_connected(node)
    if is_connected is None:
        return None
    return BridgeState.CONNECTED if is_connected else BridgeState.DISCONNECTED


def get_current_pressure(cache: Cache, node: str, now: datetime) -> Pressure | None:
    """Return a node's Pressure message, with Unknown conditions if the node is unreachable."""
    pressure = cache.get(topics.PRESSURE, node)
    if pressure is None or not (message := explain_unreachable(cache, node, now)):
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
