"""Track on which nodes a worker carries out the stops of the built-in responder.

An Eviction ends with that responder. Without its worker, the Eviction waits for 20 minutes.
Restoring a stopped workload needs both the built-in responder worker and the built-in evictor.
"""

from collections.abc import Iterable

from evictd.bus.presence import read_status
from evictd.core.protocol.workers import is_custom, select_online
from evictd.rules.eviction_requests.responders import active_responder
from evictd_schemas import Eviction, topics
from evictd_schemas.topics import ALL, Role
from evictd_schemas.values.eviction import DEFAULT_RESPONDER

ROLES = (Role.RESPONDER, Role.EVICTOR)


class ResponderPresence:
    """Follows the statuses of the responder workers and evictors.

    `local_node` is None unless the controller's own process runs the responder of that node.
    """

    def __init__(self, local_node: str | None) -> None:
        self._local_node = local_node
        self._online: dict[Role, set[str]] = {role: set() for role in ROLES}
        """By role, the status topics of the connected workers."""
        self._custom: set[str] = set()
        """The status topics of the custom workers among them."""

    def record_status(self, topic: str, payload: bytes) -> None:
        """Note a worker's status. A deleted or invalid one counts as offline."""
        status = read_status(payload)
        self._custom.discard(topic)
        for role, online in self._online.items():
            online.discard(topic)
            if status is not None and select_online((status,), role):
                online.add(topic)
                if is_custom(status):
                    self._custom.add(topic)

    def is_connected(self, node: str) -> bool:
        return node == self._local_node or bool(self._find_online(node, Role.RESPONDER))

    def has_restores(self, node: str) -> bool:
        """Return False if a custom worker has replaced one of the two that a restore needs."""
        by_role = (self._find_online(node, role) for role in ROLES)
        return not any(online and online <= self._custom for online in by_role)

    def _find_online(self, node: str, role: Role) -> set[str]:
        return self._online[role].intersection(list_status_topics(node))


def list_status_topics(scope: str) -> Iterable[str]:
    """Return where the workers' statuses can be. `scope` is a node, or `+` for all."""
    return [topics.WORKER.everywhere(scope, worker=name) for name in (*ROLES, ALL)]


def awaits_stop(eviction: Eviction) -> bool:
    """Return whether it is the built-in responder's turn."""
    current = active_responder(eviction.status.target_responders)
    return current is not None and current.name == DEFAULT_RESPONDER
