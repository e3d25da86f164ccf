"""Follow the holds that operators have set over the bus, by any command, dashboard or client.

A hold is an operator's command that pauses evictions and restores. It applies as soon as its
message arrives. The evictor stores the holds that it has accepted in a file, which supplies those
that the broker has lost, or has not delivered yet.
"""

from collections.abc import Callable, Collection, Iterator, Mapping
from datetime import datetime

from evictd.core.bounded import store_recent
from evictd.framework.decoder import DecodedMessage
from evictd_schemas import OperatorCommand

COMMANDS_MAX = 10_000

type StoredHolds = Mapping[str, OperatorCommand]
"""The holds in the evictor's file, by `domain/key/name`."""


class BusHolds:
    """The operator commands of one node. `read_stored` reads the evictor's file, and blocks."""

    def __init__(self, read_stored: Callable[[datetime], StoredHolds] = lambda _now: {}) -> None:
        self.read_stored = read_stored
        self.stored: StoredHolds = {}
        self._received: dict[str, OperatorCommand | None] = {}
        """By name. None is a deletion, which counts even if the evictor cannot write its file."""

    def __iter__(self) -> Iterator[OperatorCommand]:
        """Yield the current commands. A received message overrides the file's entry of its name."""
        return filter(None, {**self.stored, **self._received}.values())

    def receive(self, topic: str, decoded: DecodedMessage) -> None:
        store_recent(self._received, _get_name(topic), decoded.message, COMMANDS_MAX)

    def record_snapshot(self, lost_topics: Collection[str]) -> None:
        """Forget the deleted and lost commands after a reconnect, so that the file's apply."""
        lost = set(map(_get_name, lost_topics))
        self._received = {
            name: command
            for name, command in self._received.items()
            if command is not None and name not in lost
        }


def _get_name(topic: str) -> str:
    """Return the `domain/key/name` at the end of a command's topic."""
    return topic.split("/", 4)[-1]
