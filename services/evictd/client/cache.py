"""A typed, continuously updated cache of evictd's retained MQTT messages.

A message replaces the cached one only if its `(epoch, rev)` is greater, so duplicates and late
deliveries have no effect. Invalid payloads are recorded in `Cache.unreadable`; unlike a worker,
the client publishes no rejection.
"""

import asyncio
import time
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any

import msgspec

from evictd.bus import Bus, Delivery, RetainedSnapshot, Router
from evictd.bus.address import Address, parse_address
from evictd.bus.mqtt import MqttLink
from evictd.bus.presence import Presence, ProcessIdentity
from evictd.bus.retained_loss_detection import Revision, read_revision
from evictd.bus.revision_counter import Epoch, first_epoch
from evictd.client.serving_workers import HostedWorker, ServingWorkers
from evictd.core.errors import InputError
from evictd.core.network import bridge_topics
from evictd.core.protocol.workers import is_custom, select_online
from evictd.messages.observations import merge_observation
from evictd.messages.validation.decoding import Decoded, decode
from evictd.messages.validation.topic_advice import explain_output_topic
from evictd_schemas import Eviction, Observation, Registration, WorkerStatus, topics
from evictd_schemas.topics import WORKERS, ParsedTopic, Role, Topic
from evictd_schemas.values.worker_status import PresenceStatus

ALL_NODES = "+"
"""The MQTT wildcard that stands for every node name."""
CHANGES_MAX = 10_000
"""Maximum changes queued per watcher. Beyond this, the oldest is dropped and counted."""
UNREADABLE_MAX = 1_000
"""Maximum number of topics for which a decoding error is kept."""

CONNECT_SECONDS = 10.0
"""How long the broker may be silent until the client has received all retained messages."""


@dataclass(frozen=True, kw_only=True)
class CacheEntry[M]:
    """A decoded message with its topic, parsed topic and raw payload.

    `is_retained` is true if it came from the broker's retained messages instead of a live publish.
    `received_seconds` is the `time.monotonic()` of its arrival.
    """

    topic: str
    parsed_topic: ParsedTopic[M]
    message: M
    payload: bytes
    is_retained: bool = field(default=False, compare=False)
    received_seconds: float = field(default_factory=time.monotonic, compare=False)


@dataclass(frozen=True, kw_only=True)
class Change:
    """A published or deleted MQTT message, as yielded by the client cache's `watch` method.

    `found` is the new message, or None if it was deleted. `is_retained` is true if it came from the
    broker's retained messages instead of a live publish.
    """

    topic: str
    parsed_topic: ParsedTopic[Any]
    found: CacheEntry[Any] | None
    is_retained: bool


@dataclass(frozen=True, kw_only=True)
class Unreadable:
    """The topic of a payload that failed to decode, and the reason."""

    topic: str
    reason: str


class Cache:
    """A cache of the retained messages of one node, or of all nodes (`+`).

    Messages are available as they arrive; `complete` waits for the initial snapshot. An observation
    without a list of pods keeps the last one.
    """

    def __init__(self, bus: Bus, node: str = ALL_NODES) -> None:
        self._bus = bus
        self._node = node
        self._nodes: dict[str, dict[str, CacheEntry[Any]]] = {}
        """The messages by node and topic, so that reading one node never scans the others."""
        self._revisions: dict[str, Revision] = {}
        self._bridges: dict[str, bool] = {}
        """Whether each retained bridge state topic is `1`."""
        self._workers = ServingWorkers()
        """The copies of `select` share the workers of all nodes."""
        self._complete = asyncio.Event()
        self._watchers: list[asyncio.Queue[Change]] = []
        self.changed = asyncio.Event()
        """Set by every change, for a reader that clears it before it looks at the whole cache."""
        self.authoritative = False
        """Whether a topic missing from the last retained snapshot can be treated as deleted."""
        self.unreadable: dict[str, Unreadable] = {}
        self.missed = 0
        """Changes dropped because a reader of `watch` was too slow."""
        self.find_lost_broker: Callable[[], str | None] = lambda: None
        """Returns the broker's URL while it is unreachable, so that the messages may be stale."""

    @property
    def filters(self) -> Sequence[str]:
        """The topic filter that matches all messages of the selected nodes."""
        return (f"{topics.ROOT}/{self._node}/#",)

    def __contains__(self, topic: str) -> bool:
        """Return whether a topic has a valid message, even one that `get` withholds as outdated."""
        parsed_topic = topics.parse(topic)
        return parsed_topic is not None and topic in self._nodes.get(parsed_topic.node, {})

    async def complete(self) -> None:
        """Wait until all retained messages have been received."""
        await self._complete.wait()

    def objects[M](self, kind: Topic[M], node: str | None = None) -> list[CacheEntry[M]]:
        """Return the cached MQTT messages of one type, such as `topics.EVICTION`, sorted by topic.

        `node=None` means all nodes.
        """
        nodes = self._nodes.values() if node is None else (self._nodes.get(node, {}),)
        entries = [
            entry
            for cached in nodes
            for entry in cached.values()
            if entry.parsed_topic.kind is kind and not self._is_left_over(entry)
        ]
        return sorted(entries, key=lambda entry: entry.topic)

    def get[M](self, kind: Topic[M], node: str, **names: str) -> M | None:
        """Return a cached message, or None if its topic has no valid message."""
        entry: CacheEntry[M] | None = self._nodes.get(node, {}).get(kind.at(node, **names))
        return None if entry is None or self._is_left_over(entry) else entry.message

    def find_custom_worker(self, node: str, role: str) -> WorkerStatus | None:
        """Return the status of the connected program that replaces a node's built-in worker."""
        statuses = (self.get(topics.WORKER, node, worker=name) for name in (role, topics.ALL))
        online = select_online(filter(None, statuses), role)
        return online[0] if online and all(map(is_custom, online)) else None

    def _is_left_over(self, entry: CacheEntry[Any]) -> bool:
        """Return whether a message is the last Decision of an evictor that has been replaced."""
        if entry.parsed_topic.kind is not topics.DECISION:
            return False
        evictor = self.find_custom_worker(entry.parsed_topic.node, Role.EVICTOR)
        return evictor is not None and entry.message.epoch not in (0, evictor.epoch)

    async def follow_all_workers(self) -> None:
        """Let `list_serving_workers` see the workers of nodes other than the selected one."""
        statuses = _WorkerStatuses(self._bus, self._workers)
        self._bus.attach(statuses)
        await statuses.complete()

    def list_serving_workers(self, node: str) -> list[HostedWorker]:
        """Return the workers, online or not, that are configured to serve a node, by their host."""
        return self._workers.find(node)

    def is_bridge_connected(self, node: str) -> bool | None:
        """Return whether a node's bridge to the central broker is up, or None if it has none."""
        return self._bridges.get(bridge_topics.build(node, bridge_topics.STATE))

    def is_bridge_down(self, node: str) -> bool:
        """Return whether a node's messages reach this broker over a bridge that is disconnected."""
        is_local = bridge_topics.build(node, bridge_topics.LOCAL) in self._bridges
        return not is_local and self.is_bridge_connected(node) is False

    async def watch(self, *kinds: Topic[Any]) -> AsyncIterator[Change]:
        """Yield a `Change` whenever an MQTT message of the given types is published or deleted.

        The default is all message types, including events.
        """
        queue: asyncio.Queue[Change] = asyncio.Queue(CHANGES_MAX)
        self._watchers.append(queue)
        try:
            while True:
                change = await queue.get()
                if not kinds or change.parsed_topic.kind in kinds:
                    yield change
        finally:
            self._watchers.remove(queue)

    def publish[M](self, kind: Topic[M], message: M, node: str, **names: str) -> None:
        """Publish a message without waiting for delivery. The broker's access rules apply."""
        topic = kind.at(node, **names)
        self._send(topic, msgspec.json.encode(message), retain=kind.retained)

    def clear(self, kind: Topic[Any], node: str, **names: str) -> None:
        """Delete a retained message by publishing an empty payload."""
        self._send(kind.at(node, **names), b"", retain=True)

    def deliver(self, delivery: Delivery) -> None:
        """Apply a received message to the cache. Never raises for an invalid payload."""
        parsed_topic = topics.parse(delivery.topic)
        if parsed_topic is None:
            self._bridges.pop(delivery.topic, None)
            if delivery.payload and bridge_topics.is_state(delivery.topic):
                self._bridges[delivery.topic] = delivery.payload == bridge_topics.CONNECTED
            return
        self.unreadable.pop(delivery.topic, None)
        if not delivery.payload:
            self._revisions.pop(delivery.topic, None)
            if delivery.topic in self._nodes.get(parsed_topic.node, {}):
                self._discard(parsed_topic.node, delivery.topic)
                self._notify(delivery, parsed_topic, None)
        else:
            self._store(parsed_topic, delivery)

    def on_snapshot(self, listing: RetainedSnapshot) -> None:
        """Record that the snapshot of retained messages is complete."""
        self.authoritative = listing.authoritative
        self._complete.set()

    def select(self, node: str) -> Cache:
        """Return a copy of one node's messages, for functions that scan a whole cache."""
        view = Cache(self._bus, node)
        view._nodes, view._bridges = {node: dict(self._nodes.get(node, {}))}, self._bridges
        view._workers = self._workers
        return view

    def _discard(self, node: str, topic: str) -> None:
        self._workers.discard(topic)
        del self._nodes[node][topic]
        if not self._nodes[node]:
            del self._nodes[node]

    def _send(self, topic: str, payload: bytes, *, retain: bool) -> None:
        self._bus.publish(topic, payload, retain=retain)

    def _accept_revision(
        self, parsed_topic: ParsedTopic[Any], delivery: Delivery, message: object
    ) -> bool:
        """Record the message's revision, and return whether it supersedes the cached message."""
        cached = self._nodes.get(parsed_topic.node, {}).get(delivery.topic)
        if cached is not None and cached.payload == delivery.payload and parsed_topic.kind.retained:
            return False
        revision = read_revision(parsed_topic, delivery.payload) or Revision()
        previous = self._revisions.get(delivery.topic, Revision())
        if isinstance(message, Registration):
            # As in the controller, only a last will can be out of date. The epoch decreases
            # when a worker takes over from a standalone responder.
            if cached is not None and message.status == PresenceStatus.LOST:
                return revision == previous
            self._revisions[delivery.topic] = revision
            return True
        if revision == Revision():
            return True  # without a revision, the last message wins
        self._revisions[delivery.topic] = max(revision, previous)
        return revision >= previous if parsed_topic.kind is topics.WORKER else revision > previous

    def _decode(self, parsed_topic: ParsedTopic[Any], delivery: Delivery) -> Decoded:
        return decode(parsed_topic.kind.message, delivery.payload, parsed_topic.node)

    def _store(self, parsed_topic: ParsedTopic[Any], delivery: Delivery) -> None:
        decoded = self._decode(parsed_topic, delivery)
        reason = "; ".join(f"{problem.field}: {problem.reason}" for problem in decoded.problems)
        if not reason and _is_other_object(decoded.message):
            reason = explain_output_topic(parsed_topic)
        if reason:
            if len(self.unreadable) < UNREADABLE_MAX:
                self.unreadable[delivery.topic] = Unreadable(topic=delivery.topic, reason=reason)
            return
        # The evaluator republishes a shorthand observation in full.
        if decoded.is_shorthand or not self._accept_revision(
            parsed_topic, delivery, decoded.message
        ):
            return

        message = decoded.message
        if isinstance(message, Observation) and message.pods is None:
            message = merge_observation(self.get(topics.OBSERVATION, parsed_topic.node), message)

        entry = CacheEntry(
            topic=delivery.topic,
            parsed_topic=parsed_topic,
            message=message,
            payload=delivery.payload,
            is_retained=delivery.is_retained,
        )
        if isinstance(message, WorkerStatus):
            self._workers.put(delivery.topic, parsed_topic.node, message)
        if parsed_topic.kind.retained:
            self._nodes.setdefault(parsed_topic.node, {})[delivery.topic] = entry
        self._notify(delivery, parsed_topic, entry)

    def _notify(
        self, delivery: Delivery, parsed_topic: ParsedTopic[Any], entry: CacheEntry[Any] | None
    ) -> None:
        self._dispatch(
            Change(
                topic=delivery.topic,
                parsed_topic=parsed_topic,
                found=entry,
                is_retained=delivery.is_retained,
            )
        )

    def _dispatch(self, change: Change) -> None:
        self.changed.set()
        for queue in self._watchers:
            if queue.full():
                queue.get_nowait()
                self.missed += 1
            queue.put_nowait(change)


class _WorkerStatuses(Cache):
    """Keeps another cache's index of workers up to date for all nodes."""

    def __init__(self, bus: Bus, workers: ServingWorkers) -> None:
        super().__init__(bus)
        self._workers = workers

    @property
    def filters(self) -> Sequence[str]:
        return (topics.WORKER.everywhere(),)


def _is_other_object(message: object) -> bool:
    """Return whether a message decodes as an Eviction only because all its fields are optional."""
    if not isinstance(message, Eviction) or message.epoch:  # A controller wrote it.
        return False
    return (
        message.kind != "Eviction" or message.spec.target.pod is None or not message.metadata.name
    )


def _build_presence(node: str, worker: str) -> Presence:
    """Describe a custom worker. Raises `InputError` for an unknown worker or an invalid node."""
    if worker not in WORKERS:
        raise InputError(f"unknown worker {worker!r}; use one of {', '.join(WORKERS)}")
    if problem := topics.segment_problem(node):
        raise InputError(f"a worker needs the name of one node, not {node!r}: {problem}")

    identity = ProcessIdentity(node=node, worker=worker, roles=(), start_time=datetime.now(UTC))
    return Presence(identity, Epoch(first_epoch(time.time_ns() // 1_000_000)))


@asynccontextmanager
async def connect(
    broker: str | Address,
    node: str = ALL_NODES,
    *,
    worker: str | None = None,
    seconds: float = CONNECT_SECONDS,
) -> AsyncIterator[Cache]:
    """Connect to the broker and yield a filled cache of one node, or of all nodes (`+`).

    Reconnects automatically, and flushes published messages when the block exits.

    With `worker`, such as `evictor`, the client takes that worker's place on the node: it publishes
    the worker's status and last will. It raises `Replaced` if a newer process does the same.

    Raises `InputError` for an invalid address. Raises `PeerError` if the broker is unreachable,
    rejects the login, or sends nothing for `seconds` before its retained messages are complete.
    """
    address = parse_address(broker) if isinstance(broker, str) else broker
    router = Router()
    link = MqttLink(router, address, None if worker is None else _build_presence(node, worker))
    cache = Cache(router, node)
    cache.find_lost_broker = lambda: (
        None if link.connected.is_set() and not link.stalled else address.url
    )
    router.attach(cache)
    async with link.running(seconds):
        yield cache
