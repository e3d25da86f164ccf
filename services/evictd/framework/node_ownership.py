"""Choose the nodes that a worker serves.

Besides its own (local) node, a process can serve remote ones that have no workers, such as demo
nodes. A demo node runs nothing, and its observations are published by hand. A real host can have a
demo node's name too, so the `machine` in its workers' statuses tells them apart.
"""

from collections.abc import Callable, Collection, Sequence

from evictd.bus import Delivery, RetainedSnapshot
from evictd.bus.presence import read_status
from evictd.core.compiled_config import Rules
from evictd.core.protocol.constants import ONLINE_STATUSES
from evictd.core.protocol.workers import SERVING_ROLES, has_role, is_host_worker
from evictd.framework.ignored_message_events import Notices
from evictd.messages.demo_detection import NodeKind, node_kind
from evictd_schemas import WorkerStatus, topics
from evictd_schemas.topics import ALL, WORKER, Role
from evictd_schemas.values.events import IgnoreCause

NODES_MAX = 100
"""Number of nodes one worker can serve. Messages for further nodes are dropped, with a notice."""
LIMIT_REACHED = (
    f"evictd already serves {NODES_MAX} nodes; to make room for this one, clear the retained"
    " observation of a node that you no longer need"
)
TRACKED_NODES_MAX = 10_000
"""Number of remote nodes whose workers are tracked. Further nodes count as having no workers."""


class ServedNodes:
    """Limits a worker to the configured nodes, up to `NODES_MAX`.

    `active` is the worker's own collection of the nodes that have state. The local node is exempt
    from the limit. `notices` warns the sender of a message for a further node.
    """

    def __init__(
        self,
        local_node: str,
        rules: Callable[[str], Rules | None],
        active: Collection[str],
        notices: Notices | None = None,
    ) -> None:
        self._local_node = local_node
        self._rules = rules
        self._active = active
        self._notices = notices
        self.refused = 0
        """Number of messages dropped because the worker already serves `NODES_MAX` nodes."""

    def accepts(self, node: str, topic: str) -> bool:
        """Return whether the worker should process a message on one of this node's topics."""
        if self._rules(node) is None:
            return False
        if node == self._local_node or node in self._active or len(self._active) < NODES_MAX:
            return True

        self.refused += 1
        if self._notices is not None:
            self._notices.publish(topic, IgnoreCause.UNSERVED_NODE, LIMIT_REACHED)
        return False


class NodeOwnership:
    """Decides which remote nodes this process handles, based on other processes' status messages.

    A remote node is left alone if it runs its own worker for the role, or if another process has
    published newer messages for it. `rules` returns a node's compiled configuration.
    `rules_by_kind`, if given, replaces it and also receives the node's type (real host, simulator
    or demo). `on_custom_worker` is called when a user's own worker takes over a remote node's role.
    """

    def __init__(
        self,
        local_node: str,
        rules: Callable[[str], Rules | None],
        rules_by_kind: Callable[[str, NodeKind], Rules | None] | None = None,
        on_custom_worker: Callable[[str, Role], None] = lambda _node, _role: None,
    ) -> None:
        self._on_custom_worker = on_custom_worker
        self._rules_by_kind = rules_by_kind
        self._machines: dict[str, dict[str, str]] = {}
        """For each node named `demo-*`, the `machine` of each worker, including offline ones."""
        self._local_node = local_node
        self._rules = rules
        self._live: dict[str, dict[str, WorkerStatus]] = {}
        """The online workers of each remote node, with the small fields of their last status."""
        self._released: set[str] = set()
        """The remote nodes that another process has taken over."""

    @property
    def filters(self) -> Sequence[str]:
        return (WORKER.everywhere(),)

    def deliver(self, delivery: Delivery) -> None:
        parsed_topic = topics.parse(delivery.topic)
        if parsed_topic is None or parsed_topic.node == self._local_node:
            return
        worker = parsed_topic.names["worker"]
        if not delivery.payload:
            self._forget(parsed_topic.node, worker)
            self._record_machine(parsed_topic.node, worker, None)
        elif (status := read_status(delivery.payload)) is not None:
            self._update_worker(parsed_topic.node, worker, status)
            machine = status.machine if is_host_worker(status) else None
            self._record_machine(parsed_topic.node, worker, machine)

    def on_snapshot(self, listing: RetainedSnapshot) -> None:
        """Do nothing: each retained message is already handled."""

    def hand_over(self, node: str) -> None:
        """Stop serving a remote node because another process serves it."""
        self._released.add(node)

    def rules_of(self, role: Role) -> Callable[[str], Rules | None]:
        """Return a function that looks up a node's compiled eviction configuration for one worker.

        The function returns None for nodes that the worker with this `role` does not handle.
        """
        return lambda node: self.rules(node) if self._serves(role, node) else None

    def rules(self, node: str) -> Rules | None:
        """Return a node's compiled eviction configuration, or None if the node is not configured.

        The result may depend on whether its status messages identify it as a real host or a demo
        node.
        """
        if self._rules_by_kind is None:
            return self._rules(node)
        if len(self._machines) >= TRACKED_NODES_MAX:  # a real host may have gone unrecorded
            return self._rules_by_kind(node, NodeKind.HOST)
        kind = node_kind(node, self._machines.get(node, {}).values())
        # Once its simulator has gone offline, a node is an ordinary demo node again.
        if kind is NodeKind.SIMULATOR and node not in self._live:
            kind = NodeKind.DEMO
        return self._rules_by_kind(node, kind)

    def _record_machine(self, node: str, worker: str, machine: str | None) -> None:
        """Remember the machine of a demo-named node's worker, to recognize real hosts.

        None removes the entry, because the status was cleared or says nothing about the host.
        """
        if node_kind(node) is NodeKind.HOST or worker not in (*Role, ALL):
            return
        machines = self._machines.pop(node, {})
        if machine is None:
            machines.pop(worker, None)
        else:
            machines[worker] = machine
        if machines and len(self._machines) < TRACKED_NODES_MAX:
            self._machines[node] = machines

    def _update_worker(self, node: str, worker: str, status: WorkerStatus) -> None:
        """Record whether a worker is online, ignoring outdated statuses such as a late will."""
        previous = self._live.get(node, {}).get(worker, status)
        if (status.epoch, status.connection) < (previous.epoch, previous.connection):
            return
        if status.status not in ONLINE_STATUSES:
            self._forget(node, worker)
        elif node in self._live or len(self._live) < TRACKED_NODES_MAX:
            self._live.setdefault(node, {})[worker] = WorkerStatus(
                worker=worker,
                status=status.status,
                epoch=status.epoch,
                connection=status.connection,
                without=tuple(role for role in SERVING_ROLES if role in status.without),
            )
            if not is_host_worker(status):
                self._on_custom_worker(node, Role(status.worker))

    def _forget(self, node: str, worker: str) -> None:
        workers = self._live.get(node, {})
        workers.pop(worker, None)
        if not workers:
            self._live.pop(node, None)

    def _serves(self, role: Role, node: str) -> bool:
        if node == self._local_node:
            return True
        live = self._live.get(node, {}).values()
        return node not in self._released and not any(has_role(status, role) for status in live)
