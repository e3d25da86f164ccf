"""Remember cleared topics for as long as a broker may bring their messages back.

A tombstone records that a topic's retained message was deleted. A broker that crashes returns to
its last saved database, which may still have the message.

Every eviction clears several topics that are never used again. `TOMBSTONES_MAX` must suffice for
draining a whole node, so memory would grow for hours before that limit applies. Tombstones
therefore also expire.
"""

import time
from collections import OrderedDict
from collections.abc import Iterator

TOMBSTONES_MAX = 10_000
KEPT_SECONDS = 960.0
"""Longer than Mosquitto's `autosave_interval` of 900 s, by which a crash can set it back."""
KEPT_MIN = 250
"""How many of the newest tombstones never expire, for a broker restored from an older database."""


class Tombstones[V]:
    """Cleared topics with a value each, oldest first. Adding one drops those that have expired."""

    def __init__(self) -> None:
        self._entries: OrderedDict[str, tuple[float, V]] = OrderedDict()

    def __contains__(self, topic: str) -> bool:
        return topic in self._entries

    def __iter__(self) -> Iterator[str]:
        return iter(self._entries)

    def __len__(self) -> int:
        return len(self._entries)

    def get(self, topic: str) -> V | None:
        return self._entries[topic][1] if topic in self._entries else None

    def add(self, topic: str, value: V) -> dict[str, V]:
        """Record that a topic has been cleared, and return the tombstones that were dropped."""
        now, dropped = time.monotonic(), {}
        self.discard(topic)
        self._entries[topic] = now, value
        while len(self._entries) > KEPT_MIN:
            oldest, (cleared_seconds, old_value) = next(iter(self._entries.items()))
            if len(self._entries) <= TOMBSTONES_MAX and now - cleared_seconds < KEPT_SECONDS:
                break
            del self._entries[oldest]
            dropped[oldest] = old_value
        return dropped

    def discard(self, topic: str) -> None:
        self._entries.pop(topic, None)
