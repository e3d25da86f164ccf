"""Send the outbox's messages over one broker connection."""

import asyncio
import time
from collections.abc import Callable
from functools import partial

from aiomqtt import Client

from evictd.bus.client import IN_FLIGHT_MAX, publish_nowait
from evictd.bus.retained_message_sync import Outbox, Outgoing


class Sender:
    """Keeps up to `IN_FLIGHT_MAX` messages in flight, and passes each accepted one to `on_sent`.

    One task hands over everything that is waiting, so a step's messages leave in a single write.
    """

    def __init__(self, client: Client, outbox: Outbox, on_sent: Callable[[Outgoing], None]) -> None:
        self._client = client
        self._outbox = outbox
        self._on_sent = on_sent
        self._slots = asyncio.Semaphore(IN_FLIGHT_MAX)
        self._in_flight: dict[int, tuple[Outgoing, float]] = {}
        """By object ID, each unacknowledged message and when it was sent, oldest first."""

    @property
    def waiting_seconds(self) -> float:
        """How long the oldest message in flight has waited for its acknowledgement."""
        return max((time.monotonic() - sent for _, sent in self._in_flight.values()), default=0)

    async def run(self) -> None:
        """Send until cancelled, and then return the unacknowledged messages to the outbox."""
        try:
            while await self._slots.acquire():
                outgoing = await self._outbox.take()
                self._in_flight[id(outgoing)] = (outgoing, time.monotonic())
                publish_nowait(
                    self._client,
                    outgoing.topic,
                    outgoing.payload,
                    retain=outgoing.retain,
                    on_acknowledged=partial(self._confirm, outgoing),
                )
        finally:
            while self._in_flight:  # Each goes to the front, so the newest must go first.
                _, (outgoing, _) = self._in_flight.popitem()
                self._outbox.requeue(outgoing)

    def _confirm(self, outgoing: Outgoing) -> None:
        if self._in_flight.pop(id(outgoing), None) is not None:
            self._slots.release()
            self._outbox.confirm()
            self._on_sent(outgoing)
