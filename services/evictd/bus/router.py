"""The bus interfaces, and the router that delivers and retains messages within one process.

The router is single-threaded and treats payloads as opaque bytes. It never blocks: listeners and
the broker link queue what they receive.

A snapshot is the set of retained messages that a subscriber receives first. Later messages are
live. To clear a topic is to delete its retained message with an empty payload.
"""

import re
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any, Protocol

from msgspec import Struct

from evictd.bus.limits import ByteBudget
from evictd.bus.tombstones import Tombstones
from evictd_schemas.topics import Topic, matches

CACHE_BYTES_MAX = 16 << 20
"""Limit on other clients' cached retained messages, and on the topics remembered beyond those.

A listener that attaches later still receives all of them, from the broker.
"""


class Delivery(Struct, frozen=True, kw_only=True):
    """A message delivered to a listener. An empty payload means that the topic was cleared.

    `is_retained` is true for a retained message sent on subscribing, and false for a live message.
    """

    topic: str
    payload: bytes
    is_retained: bool = False


class RetainedSnapshot(Struct, frozen=True, kw_only=True):
    """Signals that all retained messages have been delivered after subscribing.

    `authoritative` is true if the broker still had everything this process had published. Topics
    missing from such a snapshot were really cleared, and the bus has delivered an empty payload for
    each.

    `unconfirmed` lists other writers' topics that went missing when the broker lost data. Their
    last messages stay valid until they are published again. `unanswered` lists the requests among
    them whose status had not reached the broker.

    `superseded` has, by topic, the messages that the broker still held although this process had
    already published its own. They are not delivered, and are about to be overwritten.

    `ended_connections` names the connections of this process's predecessors whose end the broker
    has on record. It therefore also has everything that they published.
    """

    authoritative: bool
    unconfirmed: frozenset[str] = frozenset()
    unanswered: frozenset[str] = frozenset()
    superseded: dict[str, bytes] = {}
    ended_connections: frozenset[str] = frozenset()

    def select_superseded(self, kind: Topic[Any]) -> dict[str, bytes]:
        """Return the superseded messages of one kind, by topic."""
        pattern = kind.everywhere()
        return {topic: item for topic, item in self.superseded.items() if matches(pattern, topic)}

    def has_end_of(self, epoch: int) -> bool:
        """Return whether the broker has seen a connection of the process with this epoch end."""
        return any(name.startswith(f"{epoch}-") for name in self.ended_connections)


class Listener(Protocol):
    """A bus subscriber that receives the messages matching its topic filters."""

    @property
    def filters(self) -> Sequence[str]:
        """The MQTT topic filters to subscribe to. They must not change."""
        ...

    def deliver(self, delivery: Delivery) -> None:
        """Handle a message. Must not block, and must not raise for an invalid payload."""
        ...

    def on_snapshot(self, listing: RetainedSnapshot) -> None:
        """Handle the notification that all retained messages have been delivered.

        Called after subscribing and after each reconnect to the broker.
        """
        ...


class BrokerLink(Protocol):
    """Forwards a router's messages and subscriptions to a broker."""

    def outgoing(self, topic: str, payload: bytes, *, retain: bool) -> None:
        """Queue a message for the broker without blocking."""
        ...

    def interested(self, filters: Sequence[str]) -> None:
        """Subscribe at the broker to the filters of a newly attached listener."""
        ...


class Bus(Protocol):
    """The publish/subscribe interface, which is the same with or without a broker."""

    def publish(
        self, topic: str, payload: bytes, *, retain: bool, publisher: Listener | None = None
    ) -> None:
        """Send a message to the broker and to every matching listener except `publisher`."""
        ...

    def relay(self, topic: str, payload: bytes, *, retain: bool) -> None:
        """Forward another client's message to the broker and to all matching local subscribers.

        Unlike `publish`, this does not make this process responsible for republishing the topic.
        """
        ...

    def expect(self, topic: str) -> None:
        """Ask the broker again for a retained message if the next snapshot omits it."""
        ...

    def attach(self, listener: Listener) -> None:
        """Subscribe a listener: deliver retained messages, call `on_snapshot`, then live ones."""
        ...

    def detach(self, listener: Listener) -> None:
        """Unsubscribe a listener."""
        ...


@contextmanager
def attached(bus: Bus, listener: Listener) -> Iterator[None]:
    """Subscribe a listener to the bus for the duration of the `with` block."""
    bus.attach(listener)
    try:
        yield
    finally:
        bus.detach(listener)


class Router:
    """An in-memory `Bus` with MQTT-style retained messages and an optional broker link."""

    def __init__(self) -> None:
        self.retained: dict[str, bytes] = {}
        self.own: set[str] = set()
        """Retained topics that this process published or cleared. Broker snapshots never override
        them.
        """
        self._cleared: Tombstones[None] = Tombstones()
        """The cleared topics in `own`, which stale retained messages must not revive."""
        self._cached = ByteBudget(CACHE_BYTES_MAX)
        self.uncached = ByteBudget(CACHE_BYTES_MAX)
        """Retained topics whose payloads did not fit in `retained`, or have not arrived yet."""
        self._listeners: list[tuple[Listener, re.Pattern[str]]] = []
        self._link: BrokerLink | None = None

    def attach_link(self, link: BrokerLink) -> None:
        """Attach a broker link, which then receives every message published in this process."""
        self._link = link
        for listener, _ in self._listeners:
            link.interested(listener.filters)

    def publish(
        self, topic: str, payload: bytes, *, retain: bool, publisher: Listener | None = None
    ) -> None:
        if "+" in topic or "#" in topic:
            raise ValueError(f"{topic!r} is a filter, not a topic")
        if retain:
            self._retain(topic, payload)
            self._claim(topic, cleared=not payload)
        self._dispatch(Delivery(topic=topic, payload=payload), exclude=publisher)
        if self._link is not None:
            self._link.outgoing(topic, payload, retain=retain)

    def relay(self, topic: str, payload: bytes, *, retain: bool) -> None:
        if self._link is not None:
            self._link.outgoing(topic, payload, retain=retain)
        self.incoming(Delivery(topic=topic, payload=payload), retain=retain)

    def incoming(self, delivery: Delivery, *, retain: bool) -> None:
        """Deliver a message from another process, and store it if `retain` is true."""
        if delivery.is_retained and delivery.topic in self.own:
            return  # The local value takes precedence over the broker's snapshot.
        if retain:
            self._cache(delivery.topic, delivery.payload)
        self._dispatch(delivery, exclude=None)

    def expect(self, topic: str) -> None:
        if topic not in self.retained:
            self.uncached.reserve(topic, 0)

    def disown(self, topic: str) -> None:
        """Give up ownership of a topic, so that other writers' messages on it are accepted."""
        self.own.discard(topic)

    def listing(self, listing: RetainedSnapshot) -> None:
        """Notify all listeners that the broker has sent all its retained messages."""
        for listener, _ in tuple(self._listeners):
            listener.on_snapshot(listing)

    def attach(self, listener: Listener) -> None:
        pattern = _compile_filters(listener.filters)
        for topic, payload in tuple(self.retained.items()):
            if pattern.fullmatch(topic):
                listener.deliver(Delivery(topic=topic, payload=payload, is_retained=True))
        self._listeners.append((listener, pattern))
        if self._link is None:
            listener.on_snapshot(RetainedSnapshot(authoritative=True))
        else:
            self._link.interested(listener.filters)

    def detach(self, listener: Listener) -> None:
        self._listeners = [entry for entry in self._listeners if entry[0] is not listener]

    def _claim(self, topic: str, *, cleared: bool) -> None:
        """Own a topic. A cleared one stays owned only until its tombstone expires."""
        self.own.add(topic)
        if cleared:
            self.own.difference_update(self._cleared.add(topic, None))
        else:
            self._cleared.discard(topic)

    def _cache(self, topic: str, payload: bytes) -> None:
        """Store a received message, or only its topic if the payload exceeds the cache's limit."""
        self._retain(topic, payload)
        if payload and topic not in self.own and not self._cached.reserve(topic, len(payload)):
            del self.retained[topic]
            self.uncached.reserve(topic, 0)

    def _retain(self, topic: str, payload: bytes) -> None:
        self._cached.release(topic)
        self.uncached.release(topic)
        if payload:
            self.retained[topic] = payload
        else:
            self.retained.pop(topic, None)

    def _dispatch(self, delivery: Delivery, *, exclude: Listener | None) -> None:
        for listener, pattern in tuple(self._listeners):
            if listener is not exclude and pattern.fullmatch(delivery.topic):
                listener.deliver(delivery)


def _compile_filters(filters: Sequence[str]) -> re.Pattern[str]:
    """Translate MQTT topic filters into one regular expression."""
    patterns = (
        re.escape(name).replace(r"\+", "[^/]*").replace(r"/\#", "(?:/.*)?").replace(r"\#", ".*")
        for name in filters
    )
    return re.compile("|".join(patterns), re.DOTALL)
