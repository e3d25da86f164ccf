"""A bus subscriber that records messages for assertions."""

from collections.abc import Sequence
from dataclasses import dataclass, field

import msgspec

from evictd.bus import Delivery, RetainedSnapshot
from evictd_schemas import Event


@dataclass(eq=False)
class BusRecorder:
    """Records the deliveries that match `filters`, and every retained snapshot."""

    filters: Sequence[str] = ("#",)
    received: list[Delivery] = field(default_factory=list)
    lists: list[RetainedSnapshot] = field(default_factory=list)

    def deliver(self, delivery: Delivery) -> None:
        self.received.append(delivery)

    def on_snapshot(self, listing: RetainedSnapshot) -> None:
        self.lists.append(listing)

    @property
    def payloads(self) -> list[bytes]:
        """All received payloads, oldest first."""
        return [delivery.payload for delivery in self.received]

    def on(self, topic: str) -> list[bytes]:
        """Return the payloads received on `topic`, oldest first."""
        return [delivery.payload for delivery in self.received if delivery.topic == topic]

    def events(self, reason: str = "") -> list[Event]:
        """Return the received events, oldest first, optionally filtered by reason."""
        return [
            msgspec.json.decode(delivery.payload, type=Event)
            for delivery in self.received
            if "/events/" in delivery.topic and delivery.topic.endswith(reason)
        ]
