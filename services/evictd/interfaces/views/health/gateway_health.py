"""Decide from a node's worker statuses whether its gateway works.

The gateway serves the dashboard and sends notifications. It runs in a process of its own, or in the
one process that runs all workers. Each process publishes a retained `WorkerStatus`.
"""

from collections.abc import Collection

from evictd.app.startup_requirements import check_gateway
from evictd.core.protocol.constants import ONLINE_STATUSES
from evictd.core.text.diagnosis import Diagnosis
from evictd.interfaces.views.health.node_health import REQUIRED_ROLES
from evictd_schemas import WorkerStatus
from evictd_schemas.configuration import Configuration
from evictd_schemas.topics import Role
from evictd_schemas.values.worker_status import PresenceStatus

GATEWAY_MISSING = Diagnosis(
    "the gateway is not running", "start it, or set gateway.enabled to false"
)
SERVE_RETRY_SECONDS_MAX = 4.0
"""The longest pause before a gateway tries again to read its token and to listen."""


def runs_gateway(worker: WorkerStatus) -> bool:
    """Return whether a process is connected and runs a gateway, which may have failed."""
    has_gateway = worker.gateway is not None or worker.worker == Role.GATEWAY
    return has_gateway and worker.status in ONLINE_STATUSES


def is_gateway_working(worker: WorkerStatus) -> bool:
    """Return whether a process runs a gateway that serves requests and reports no error."""
    state = worker.gateway
    return runs_gateway(worker) and state is not None and state.serving and not state.error


def explain_gateway_failure(
    workers: Collection[WorkerStatus], local: Configuration | None = None
) -> str:
    """Say why a node's gateway does not work; empty if it works, is starting or is not used.

    `local` is the configuration if the node is this host. A gateway that exits before it connects
    reports nothing, so this function then checks `local` for the cause, with blocking I/O.
    """
    if any(map(is_gateway_working, workers)):
        return ""
    if running := [worker.gateway for worker in workers if runs_gateway(worker)]:
        error = next((state.error for state in running if state and state.error), "")
        return f"the gateway does not work: {error}" if error else ""
    if local is not None and not local.gateway.enabled:
        return ""
    if local and (first_problem := next(iter(check_gateway(local)), None)):
        _, text = first_problem
        return f"the gateway cannot start: {text}"
    exited = next((worker for worker in workers if worker.worker == Role.GATEWAY), None)
    if exited and exited.gateway and exited.gateway.error:
        return f"the gateway has exited: {exited.gateway.error}"
    if exited and exited.status == PresenceStatus.LOST:
        return "the gateway has exited unexpectedly; see its log"
    return ""


def is_gateway_missing(workers: Collection[WorkerStatus]) -> bool:
    """Return whether all workers run in their own processes, but no gateway does."""
    online = {worker.worker for worker in workers if worker.status in ONLINE_STATUSES}
    return online.issuperset(REQUIRED_ROLES) and Role.GATEWAY not in online
