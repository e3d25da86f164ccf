"""Tell from a worker's status which roles its process performs.

A *role* is one worker's job, such as evictor. A process performs one role, or several under the
name `all`. A *custom* worker is a user's own program in the place of a built-in one.
"""

from collections.abc import Iterable

from evictd.core.protocol.constants import ONLINE_STATUSES
from evictd_schemas import WorkerStatus
from evictd_schemas.topics import ALL, Role

SERVING_ROLES = (Role.EVALUATOR, Role.EVICTOR, Role.CONTROLLER)
"""The roles that one node can perform for another."""


def has_role(status: WorkerStatus, role: str) -> bool:
    """Return whether a process performs a role, or did until it disconnected."""
    return status.worker == role or (status.worker == ALL and role not in status.without)


def is_custom(status: WorkerStatus) -> bool:
    """Return whether a status is a custom worker's, which has one role and names no machine."""
    return status.worker != ALL and not status.machine


def select_online(statuses: Iterable[WorkerStatus], role: str) -> list[WorkerStatus]:
    """Return the statuses of the connected processes that perform a role."""
    return [item for item in statuses if item.status in ONLINE_STATUSES and has_role(item, role)]


def is_host_worker(status: WorkerStatus) -> bool:
    """Return whether a worker runs on its node. A custom one that only decides can run anywhere."""
    return not (is_custom(status) and status.worker in SERVING_ROLES)
