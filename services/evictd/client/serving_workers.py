"""Find the workers that serve a node, without reading the status of every worker in a fleet."""

from fnmatch import fnmatchcase

from evictd_schemas import WorkerStatus

WILDCARDS = frozenset("*?[")

type HostedWorker = tuple[str, WorkerStatus]
"""The node on which a worker runs, and its status."""


class ServingWorkers:
    """The workers by each entry of their `serves`, and then by the topic of their status.

    A fleet has one name for each node, but only a few distinct patterns, such as `demo-*`.
    """

    def __init__(self) -> None:
        self._entries: dict[str, frozenset[str]] = {}
        """The `serves` of each topic."""
        self._by_name: dict[str, dict[str, HostedWorker]] = {}
        self._by_pattern: dict[str, dict[str, HostedWorker]] = {}

    def put(self, topic: str, host: str, status: WorkerStatus) -> None:
        self.discard(topic)
        self._entries[topic] = frozenset(status.serves)
        for entry in status.serves:
            self._select_index(entry).setdefault(entry, {})[topic] = (host, status)

    def discard(self, topic: str) -> None:
        for entry in self._entries.pop(topic, ()):
            index = self._select_index(entry)
            del index[entry][topic]
            if not index[entry]:
                del index[entry]

    def find(self, node: str) -> list[HostedWorker]:
        found = dict(self._by_name.get(node, {}))
        for pattern, workers in self._by_pattern.items():
            if fnmatchcase(node, pattern):
                found |= workers
        return list(found.values())

    def _select_index(self, entry: str) -> dict[str, dict[str, HostedWorker]]:
        return self._by_name if WILDCARDS.isdisjoint(entry) else self._by_pattern
