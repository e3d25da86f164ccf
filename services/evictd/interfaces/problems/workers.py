"""The problems of evictd itself: its workers, what they depend on, and its notifications.

A node is *silent* if its retained messages no longer describe it. In a fleet, the *bridge* connects
the node's broker to the central one.
"""

from collections.abc import Iterator

from evictd.interfaces.problems.model import Code, Problem
from evictd.interfaces.problems.node_state import NodeState
from evictd_schemas.topics import Role

DELIVERY_SECONDS = 60.0
"""A shorter failure of notifications is left to their retries."""
DEGRADED = "protection degraded"
DIAGNOSE = "run `evictd doctor` on the node, and check evictd's log"


def find_silence(state: NodeState) -> Iterator[Problem]:
    """Yield one problem with every reason to doubt the node's messages, if there is any."""
    if reasons := [*filter(None, (state.silence, *state.local_faults))]:
        yield Problem(
            code=Code.SILENT,
            subject=state.node,
            since=state.pressure.time if state.silence and state.pressure else None,
            message="the host may be unprotected",
            detail="; ".join(reasons),
            remedy=f"start evictd if it is stopped; otherwise {DIAGNOSE}",
        )


def find_offline_workers(state: NodeState) -> Iterator[Problem]:
    for role in state.offline_roles:
        yield Problem(
            code=Code.WORKER_OFFLINE,
            subject=role,
            since=None,
            message=DEGRADED,
            detail=f"the {role} is not connected to the broker",
            remedy=DIAGNOSE,
        )


def find_worker_faults(state: NodeState) -> Iterator[Problem]:
    """Yield what the workers report about themselves, such as an engine that they cannot reach."""
    for worker in state.workers:
        if worker.message:
            yield Problem(
                code=Code.WORKER_FAULT,
                subject=state.node,
                since=worker.message_time,
                message=DEGRADED,
                detail=worker.message,
                remedy=DIAGNOSE,
                cause=worker.message,
            )


def find_broken_bridge(state: NodeState) -> Iterator[Problem]:
    if state.is_bridge_down:
        yield Problem(
            code=Code.BRIDGE_DOWN,
            subject=state.node,
            since=None,
            message="the fleet cannot see this node",
            detail="the bridge to the central broker is disconnected",
            remedy=DIAGNOSE,
        )


def find_gateway_faults(state: NodeState) -> Iterator[Problem]:
    for fault in state.gateway_faults:
        yield Problem(
            code=Code.GATEWAY_FAULT,
            subject=Role.GATEWAY.value,
            since=None,
            message="monitoring degraded",
            detail=fault,
            remedy=DIAGNOSE,
            cause=fault,
        )


def find_failing_notifications(state: NodeState) -> Iterator[Problem]:
    for failure in state.delivery_failures:
        if state.measure_seconds(failure.since) >= DELIVERY_SECONDS:
            yield Problem(
                code=Code.NOTIFICATIONS_FAILING,
                subject=failure.target,
                since=failure.since,
                message=f"deliveries to {failure.target} are failing",
                detail=failure.error,
                remedy="check the service with `evictd notify test`; "
                "after correcting the URL, run `evictd reload`",
            )
