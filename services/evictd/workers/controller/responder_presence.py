"""Track on which nodes a worker carries out the stops of the built-in responder.

An Eviction ends with that responder. Without its worker, the Eviction waits for 20 minutes.
"""

from collections.abc import Iterable

from evictd.bus.presence import read_status
from evictd.core.protocol.workers import select_online
from evictd.rules.eviction_requests.responders import active_responder
from evictd_schemas import Eviction, topics
from evictd_schemas.topics import ALL, Role
from evictd_schemas.values.eviction import DEFAULT_RESPONDER

WORKER_NAMES = (Role.RESPONDER.value, ALL)


class ResponderPresence:
    """Follows the statuses of the responder workers.

    `local_node` is None unless the controller's own process runs the responder of that node.
    """

    def __init__(self, local_node: str | None) -> None:
        self._local_node = local_node
        self._online: set[str] = set()
        """The status topics of the connected workers."""

    def record_status(self, topic: str, payload: bytes) -> None:
        """Note a worker's status. A deleted or invalid one counts as offline."""
        status = read_status(payload)
        if status is not None and select_online((status,), Role.RESPONDER):
            self._online.add(topic)
        else:
            self._online.discard(topic)

    def is_connected(self, node: str) -> bool:
        return node == self._local_node or not self._online.isdisjoint(list_status_topics(node))


def list_status_topics(scope: str) -> Iterable[str]:
    """Return where a responder worker's status can be. `scope` is a node, or `+` for all."""
    return [topics.WORKER.everywhere(scope, worker=name) for name in WORKER_NAMES]


def awaits_stop(eviction: Eviction) -> bool:
    """Return whether it is the built-in responder's turn."""
    current = active_responder(eviction.status.target_responders)
    return current is not None and current.name == DEFAULT_RESPONDER
