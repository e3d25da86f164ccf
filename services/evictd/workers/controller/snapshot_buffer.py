"""Keep requests and reports waiting until the broker has sent all of its retained messages.

That set of messages is the snapshot. Live messages, which are published meanwhile, must be applied
after it because they are newer. Retained messages wait too, because only the whole snapshot shows
which requests exist.
"""

from collections.abc import Iterable
from dataclasses import dataclass

from evictd.bus import Delivery
from evictd.workers.controller.target_queue import measure_delivery


@dataclass(frozen=True, kw_only=True)
class BufferedMessages:
    """The last retained message of each topic, and the live ones in their order of arrival."""

    retained: dict[str, Delivery]
    live: list[Delivery]


class SnapshotBuffer:
    """Collects messages while it is open.

    It is open at the start, and opens again with the first retained message after each reconnect.
    """

    def __init__(self) -> None:
        self.is_open = True
        self.size_bytes = 0
        self._retained: dict[str, Delivery] = {}
        self._live: list[Delivery] = []
        self._live_topics: set[str] = set()

    @property
    def retained(self) -> Iterable[Delivery]:
        return self._retained.values()

    def add(self, delivery: Delivery) -> None:
        """Buffer a message. A retained one supersedes those of an interrupted snapshot."""
        self.is_open = True
        if delivery.is_retained:
            self.discard(delivery.topic)
            self._retained[delivery.topic] = delivery
        else:
            self._live.append(delivery)
            self._live_topics.add(delivery.topic)
        self.size_bytes += measure_delivery(delivery)

    def discard(self, topic: str) -> None:
        """Drop a topic's messages, because a newer one has arrived."""
        dropped = [self._retained.pop(topic)] if topic in self._retained else []
        if topic in self._live_topics:
            self._live_topics.remove(topic)
            dropped += [item for item in self._live if item.topic == topic]
            self._live = [item for item in self._live if item.topic != topic]
        self.size_bytes -= sum(map(measure_delivery, dropped))

    def close(self) -> BufferedMessages:
        messages = BufferedMessages(retained=self._retained, live=self._live)
        self._retained = {}
        self._live = []
        self._live_topics = set()
        self.is_open = False
        self.size_bytes = 0
        return messages
