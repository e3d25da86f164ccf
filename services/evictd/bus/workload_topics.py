"""Exchange messages with workloads on MQTT topics outside evictd's topic tree.

Messages are published without the retain flag, and retained messages are ignored.
"""

import asyncio
from collections import deque
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from evictd.bus.router import Bus, Delivery, RetainedSnapshot
from evictd_schemas.topics import is_external

EXTERNAL_PAYLOAD_BYTES_MAX = 16_384
"""Longer payloads are truncated to this size plus one byte, so the reader can detect it."""
WAITING_MAX = 100
"""Queue length per subscription. When it is full, the oldest message is dropped and counted."""
TOPIC_BYTES_MAX = 65_535
"""MQTT's topic length limit. A broker disconnects a client that sends an invalid topic."""


def filter_problem(topic_filter: str) -> str | None:
    """Return why a filter cannot be used to subscribe to external topics, or None if it can."""
    if not _is_sendable(topic_filter):
        return f"a topic filter must have 1 to {TOPIC_BYTES_MAX} bytes and no NUL character"
    *upper, last = topic_filter.split("/")
    if not is_external(topic_filter) or topic_filter.startswith(("+", "#")):
        return (
            "the filter matches topics reserved for evictd or the broker; use a different "
            "first level"
        )
    if any("#" in level for level in upper) or any(
        len(level) > 1 and ("+" in level or "#" in level) for level in (*upper, last)
    ):
        return "the wildcards + and # must fill a whole level, and # must come last"
    return None


class TopicSubscription:
    """A bounded queue of the messages received on one topic since subscribing."""

    def __init__(self) -> None:
        self._waiting: deque[bytes | None] = deque(maxlen=WAITING_MAX)
        self._filled = asyncio.Event()
        self.dropped = 0
        """Number of messages dropped because the queue was full."""

    def put(self, payload: bytes) -> None:
        """Queue a received payload, truncating it if it is too long."""
        self._add(payload[: EXTERNAL_PAYLOAD_BYTES_MAX + 1])

    def miss(self) -> None:
        """Queue a marker indicating that messages may have been lost during a disconnect."""
        self._add(None)

    async def take(self) -> bytes | None:
        """Wait for the next payload.

        None means that the client reconnected and may have missed messages, so the caller should
        repeat its request.
        """
        while not self._waiting:
            self._filled.clear()
            await self._filled.wait()
        return self._waiting.popleft()

    def _add(self, payload: bytes | None) -> None:
        self.dropped += len(self._waiting) == WAITING_MAX
        self._waiting.append(payload)
        self._filled.set()


class ExternalTopics:
    """Publishes and subscribes to topics outside evictd's topic tree.

    `filters` must cover every topic passed to `subscribe`. They are fixed because adding one makes
    the broker resend all retained messages. Raises `ValueError` for an invalid filter.
    """

    def __init__(self, bus: Bus, filters: Sequence[str]) -> None:
        for topic_filter in filters:
            if (problem := filter_problem(topic_filter)) is not None:
                raise ValueError(f"cannot subscribe to {topic_filter!r}: {problem}")
        self._bus = bus
        self._filters = tuple(filters)
        self._subscriptions: dict[str, list[TopicSubscription]] = {}

    @property
    def filters(self) -> Sequence[str]:
        return self._filters

    def publish(self, topic: str, payload: bytes) -> None:
        """Publish with QoS 1, not retained.

        Raises `ValueError` if the topic is invalid or reserved.
        """
        if not is_external(topic) or not _is_sendable(topic):
            raise ValueError(f"{topic!r} is not a valid external topic")
        self._bus.publish(topic, payload, retain=False, publisher=self)

    @contextmanager
    def subscribe(self, topic: str) -> Iterator[TopicSubscription]:
        """Subscribe to a topic for the duration of the `with` block. It must match `filters`."""
        subscription = TopicSubscription()
        self._subscriptions.setdefault(topic, []).append(subscription)
        try:
            yield subscription
        finally:
            self._subscriptions[topic].remove(subscription)
            if not self._subscriptions[topic]:
                del self._subscriptions[topic]

    def deliver(self, delivery: Delivery) -> None:
        """Pass a message to its subscribers, ignoring retained ones, which are stale."""
        if delivery.is_retained or not delivery.payload:
            return
        for subscription in self._subscriptions.get(delivery.topic, ()):
            subscription.put(delivery.payload)

    def on_snapshot(self, listing: RetainedSnapshot) -> None:  # noqa: ARG002 - required by Listener
        """Notify all subscriptions that messages may have been lost before this reconnect."""
        for subscriptions in self._subscriptions.values():
            for subscription in subscriptions:
                subscription.miss()


def _is_sendable(topic: str) -> bool:
    size = len(topic.encode(errors="surrogatepass"))
    return 0 < size <= TOPIC_BYTES_MAX and "\0" not in topic
