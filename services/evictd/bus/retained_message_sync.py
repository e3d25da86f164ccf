"""Keep the router's and the broker's retained messages consistent. This module does no I/O.

`Outbox` queues messages until the broker acknowledges them. `Intake` passes received messages to
the router, repairs owned topics that another client overwrote, and reconciles both sides after a
reconnect.

A topic is owned if this process has published or cleared its retained message. The snapshot is the
set of retained messages that the broker sends after a subscription, and every other message is
live. A snapshot is authoritative if the broker has lost nothing that it acknowledged. An outside
request is an EvictionRequest from any requester but the evictor.
"""

import asyncio
from collections import OrderedDict
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any

import structlog

from evictd.bus.presence import Presence, StatusVerdict
from evictd.bus.receive_queue import CONGESTED_LENGTH
from evictd.bus.retained_loss_detection import (
    Revision,
    RevisionLedger,
    is_outside_request,
    read_revision,
)
from evictd.bus.router import Delivery, RetainedSnapshot, Router
from evictd.core.bounded import store_recent
from evictd.core.network import bridge_topics
from evictd.core.protocol.constants import CLI_PARTICIPANT
from evictd.messages.validation.authorship import OUTPUT_TOPICS
from evictd_schemas import topics
from evictd_schemas.topics import PAYLOAD_BYTES_MAX, ParsedTopic

EVENTS_MAX = 10_000
"""Number of events queued during a broker outage. Beyond it, the oldest is dropped and counted."""

OVERWRITE_SECONDS = 1.0
"""Minimum time between repairs of an overwritten topic, so two writers cannot flood the broker."""
OVERWRITTEN_MAX = 1_000
"""Number of topics whose last repair is remembered."""

ConflictHandler = Callable[[ParsedTopic[Any], Revision], bool]
"""Called when another client publishes a higher revision on a topic that this process owns.

Returns True to keep the topic and republish it.
"""

ValidationHandler = Callable[[Delivery], None]
"""Reports errors in another client's message on an owned topic, without acting on the message."""

EditHandler = Callable[[str], None]
"""Called with the topic on which another client has published its version of a worker's message."""

UrgencyTest = Callable[[str, bytes], bool]
"""Returns whether a message, given by its topic and payload, may overtake a backlog."""

log = structlog.get_logger(__name__)


@dataclass(frozen=True)
class Outgoing:
    """A message waiting to be sent to the broker.

    `number` is the queue key of a non-retained message, and None for a retained one.
    """

    topic: str
    payload: bytes
    retain: bool
    number: int | None = None


class Outbox:
    """A FIFO send queue in which a retained message replaces a queued one on the same topic.

    In a congested queue, urgent retained messages go first.
    """

    def __init__(self, is_urgent: UrgencyTest = lambda _topic, _payload: False) -> None:
        self._is_urgent = is_urgent
        self._waiting: OrderedDict[str | int, Outgoing] = OrderedDict()
        self._events: OrderedDict[int, None] = OrderedDict()
        self._in_flight = 0
        self._number = 0
        self._filled = asyncio.Event()
        self._is_paused = False
        self._drained = asyncio.Event()
        self._drained.set()
        self.dropped = 0
        """Number of events dropped because the queue was full."""
        self.oversized = 0
        """Number of messages dropped for exceeding `PAYLOAD_BYTES_MAX`, which could cause a
        disconnect.
        """

    def __len__(self) -> int:
        return len(self._waiting) + self._in_flight

    def __contains__(self, topic: str) -> bool:
        return topic in self._waiting

    def put(self, topic: str, payload: bytes, *, retain: bool) -> None:
        """Queue a retained message or an event for the broker."""
        if len(payload) > PAYLOAD_BYTES_MAX:
            self.oversized += 1
            log.error("message is too large and was not sent", topic=topic, bytes=len(payload))
            return
        if retain:
            self._add(topic, Outgoing(topic, payload, retain))
            if len(self._waiting) > CONGESTED_LENGTH and self._is_urgent(topic, payload):
                self._waiting.move_to_end(topic, last=False)
            return
        self._number += 1
        self._events[self._number] = None
        self._add(self._number, Outgoing(topic, payload, retain, self._number))
        if len(self._events) > EVENTS_MAX:
            oldest = next(iter(self._events))
            del self._events[oldest], self._waiting[oldest]
            self.dropped += 1

    def pause(self, seconds: float) -> None:
        """Hold messages back for `seconds`. A pause in progress is not extended."""
        if not self._is_paused:
            self._is_paused = True
            asyncio.get_running_loop().call_later(seconds, self._resume)

    def _resume(self) -> None:
        self._is_paused = False
        self._filled.set()

    async def take(self) -> Outgoing:
        """Wait for the next message to send. The caller must then call `confirm` or `requeue`."""
        while self._is_paused or not self._waiting:
            self._filled.clear()
            await self._filled.wait()

        _, outgoing = self._waiting.popitem(last=False)
        if outgoing.number is not None:
            del self._events[outgoing.number]
        self._in_flight += 1
        return outgoing

    def confirm(self) -> None:
        """Record that the broker acknowledged one in-flight message."""
        self._finish_send()

    def requeue(self, outgoing: Outgoing) -> None:
        """Put an unacknowledged message first in the queue, unless it has been replaced."""
        key = outgoing.topic if outgoing.number is None else outgoing.number
        if key not in self._waiting:
            self._waiting[key] = outgoing
            self._waiting.move_to_end(key, last=False)
            if outgoing.number is not None:
                self._events[outgoing.number] = None
                self._events.move_to_end(outgoing.number, last=False)
            self._filled.set()
        self._finish_send()

    async def drained(self) -> None:
        """Wait until the broker has acknowledged every queued message."""
        await self._drained.wait()

    def _add(self, key: str | int, outgoing: Outgoing) -> None:
        self._waiting[key] = outgoing
        self._filled.set()
        self._drained.clear()

    def _finish_send(self) -> None:
        self._in_flight -= 1
        if not len(self):
            self._drained.set()


class Intake:
    """Passes the broker's messages to subscribers and repairs overwritten retained topics.

    The link calls `connect` before each connection, `take` for each message, and `finish_snapshot`
    at the end of each snapshot. `presence` builds this process's status, and is None for a client
    that only reads.
    """

    def __init__(
        self,
        router: Router,
        ledger: RevisionLedger,
        outbox: Outbox,
        presence: Presence | None,
        on_conflict: ConflictHandler,
        *,
        validate: ValidationHandler = lambda _delivery: None,
        report_edit: EditHandler = lambda _topic: None,
    ) -> None:
        self._router = router
        self._ledger = ledger
        self._outbox = outbox
        self._presence = presence
        self._on_conflict = on_conflict
        self._validate = validate
        self._report_edit = report_edit
        self._unconfirmed: set[str] = set()
        """Other writers' topics that the broker lacks, and may have lost rather than deleted."""
        self._superseded: dict[str, bytes] = {}
        """The snapshot's payloads on owned topics, where they differ from this process's."""
        self._republish_at: dict[str, float] = {}
        """By topic, the event loop time of its last or next repair."""
        self._authoritative: bool | None = None
        """None until the connection's first snapshot has ended."""
        self.marker: bytes | None = None
        """The status that the link has published to detect the end of the snapshot, if any."""
        self.complete = asyncio.Event()
        """Set when the broker echoes the marker that ends the retained message snapshot."""
        self.own_status_seen = asyncio.Event()
        """Set when the broker delivers a status that this process wrote."""
        self.replaced = asyncio.Event()
        """Set when a newer process has taken over this one's role."""
        self.status_outdated = asyncio.Event()
        """Set when this process's status needs to be republished."""
        self.listed_at = 0.0
        """Event loop time of the last retained snapshot message.

        Live messages do not count: under pressure they are so frequent that a reader waiting for
        silence would never finish.
        """

    def connect(self) -> None:
        """Reset the per-connection state before connecting to the broker."""
        self._ledger.connect()
        self.marker = None
        self._authoritative = None  # Decided by the connection's first snapshot.
        for event in (self.complete, self.own_status_seen, self.status_outdated):
            event.clear()

    def take(self, topic: str, payload: bytes, *, is_retained: bool) -> None:
        """Handle one message from the broker."""
        if is_retained:
            self.listed_at = asyncio.get_running_loop().time()
        parsed = topics.parse(topic)
        if parsed is None:
            self._handle_external(topic, payload, is_retained=is_retained)
            return
        if self._presence is not None and topic in self._presence.identity.peer_topics:
            self._handle_status(self._presence, topic, payload, is_retained=is_retained)
            return
        self._ledger.record_received(topic, payload)

        # 1. Give up an owned topic if another client has the right to change it.
        if parsed.kind is topics.REPORT and not payload:
            self._router.disown(topic)  # The controller may clear a responder's report.
            self._ledger.confirm(topic, payload)
        elif (
            parsed.kind is topics.REPORT and not is_retained and topic not in self._router.retained
        ):
            # This process may have cleared the report of an earlier Eviction with the same name.
            self._router.disown(topic)
        elif (
            _is_cli_request(parsed)
            and not is_retained
            and payload != self._router.retained.get(topic, b"")
        ):
            self._router.disown(topic)  # Repairing it would undo another command's withdrawal.

        # 2. Repair an owned topic, delete a message that only this process may write, or forward.
        if payload and not is_retained and self._is_edit(parsed, topic, payload):
            self._report_edit(topic)
        if topic in self._router.own:
            self._handle_owned(parsed, topic, payload, is_retained=is_retained)
        elif payload and not is_retained and self._is_sole_writer(parsed):
            self._validate(Delivery(topic=topic, payload=payload))
            self._router.publish(topic, b"", retain=True)
        else:
            self._forward(parsed, topic, payload, is_retained=is_retained)

    def finish_snapshot(self, filters: Sequence[str]) -> None:
        """Reconcile with the broker once it has sent all its retained messages.

        Clears topics deleted in the meantime, notifies the listeners and republishes owned topics.
        """
        own_status = () if self._presence is None else (self._presence.identity.topic,)
        if self._authoritative is None:
            owned = (topic for topic in self._router.own if topic in self._router.retained)
            self._authoritative = self._ledger.is_authoritative((*own_status, *filters), owned)

        # A topic that is missing from the snapshot has been deleted, unless the broker has lost
        # data. It then stays unconfirmed, except for a request whose status proves the deletion.
        missing = [
            topic
            for topic in self._unowned_topics(filters)
            if topic not in self._ledger.received and topic not in own_status
        ]
        if not self._authoritative:
            self._unconfirmed.update(missing)
        self._unconfirmed -= {topic for topic in missing if self._ledger.is_request_deleted(topic)}
        unconfirmed = frozenset(self._unconfirmed.intersection(missing))
        for topic in missing:
            if topic not in unconfirmed:
                delivery = Delivery(topic=topic, payload=b"", is_retained=True)
                self._router.incoming(delivery, retain=True)

        superseded, self._superseded = self._superseded, {}
        self._router.listing(
            RetainedSnapshot(
                authoritative=self._authoritative,
                unconfirmed=unconfirmed,
                unanswered=frozenset(filter(self._ledger.is_request_unanswered, unconfirmed)),
                superseded=superseded,
                ended_connections=(
                    frozenset() if self._presence is None else self._presence.ended_connections
                ),
            )
        )

        # On the broker, a status without its request means that the request was deleted. So the
        # status of a lost request must wait until the controller has republished the request.
        postponed = {f"{topic}/status" for topic in unconfirmed if self._awaits_copy(topic)}
        for topic in self._router.own - postponed:
            if topic in self._router.retained or topic in self._ledger.received:
                self._republish(topic)

    def _awaits_copy(self, topic: str) -> bool:
        """Return whether a lost topic is an outside request that is not queued for sending."""
        return is_outside_request(topic) and topic not in self._outbox

    def _handle_external(self, topic: str, payload: bytes, *, is_retained: bool) -> None:
        """Forward a workload's message or a bridge's state to listeners, without retaining it."""
        if topics.is_external(topic) or bridge_topics.is_state(topic):
            delivery = Delivery(topic=topic, payload=payload, is_retained=is_retained)
            self._router.incoming(delivery, retain=False)

    def _unowned_topics(self, filters: Sequence[str]) -> list[str]:
        return [
            topic
            for topic in (*self._router.retained, *self._router.uncached.sizes)
            if topic not in self._router.own
            and any(topics.matches(topic_filter, topic) for topic_filter in filters)
        ]

    def _is_edit(self, parsed: ParsedTopic[Any], topic: str, payload: bytes) -> bool:
        """Return whether a message is a changed copy of this process's, or replaces its request.

        A copy still has this process's epoch, whereas another worker's message has that worker's.
        """
        if self._presence is None or payload == self._router.retained.get(topic):
            return False
        epochs = [self._presence.epoch.epoch]
        if parsed.kind is topics.REQUEST and topic in self._router.own:
            epochs.append(0)  # A hand-written request has no epoch.
        elif (
            parsed.kind not in OUTPUT_TOPICS
            or parsed.kind.writer not in self._presence.identity.roles
        ):
            return False
        return (read_revision(parsed, payload) or Revision()).epoch in epochs

    def _is_sole_writer(self, parsed: ParsedTopic[Any]) -> bool:
        """Return whether this process is the only one allowed to publish on the topic.

        Always false for resource usage observations, which users may also publish.
        """
        if self._presence is None or parsed.kind is topics.OBSERVATION:
            return False
        identity = self._presence.identity
        return parsed.node == identity.node and parsed.kind.writer in identity.roles

    def _forward(
        self, parsed: ParsedTopic[Any], topic: str, payload: bytes, *, is_retained: bool
    ) -> None:
        self._unconfirmed.discard(topic)
        delivery = Delivery(topic=topic, payload=payload, is_retained=is_retained)
        self._router.incoming(delivery, retain=is_retained or _should_retain(parsed, payload))
        if topic not in self._router.retained and topic not in self._router.uncached.sizes:
            self._ledger.discard_received(topic)

    def _handle_status(
        self, presence: Presence, topic: str, payload: bytes, *, is_retained: bool
    ) -> None:
        """Handle a message on the status topic of this process, or of one that may replace it."""
        # The ledger needs the status that the broker had kept. The echo of a status that was just
        # published would replace it there, and hide that the broker has lost data.
        if is_retained or topic != presence.identity.topic:
            self._ledger.record_received(topic, payload)
        verdict = presence.classify(topic, payload)
        if verdict is StatusVerdict.REPLACED:
            self.replaced.set()
        elif verdict is StatusVerdict.OVERWRITE and not is_retained:
            self._schedule_republish(topic)
        elif verdict is not StatusVerdict.OVERWRITE:
            delivery = Delivery(topic=topic, payload=payload, is_retained=is_retained)
            self._router.incoming(delivery, retain=True)
        if topic == presence.identity.topic and presence.is_own_status(payload):
            self.own_status_seen.set()
        if payload == self.marker:
            self.complete.set()

    def _handle_owned(
        self, parsed: ParsedTopic[Any], topic: str, payload: bytes, *, is_retained: bool
    ) -> None:
        """Handle a message on an owned topic, normally by restoring this process's version."""
        current = self._router.retained.get(topic, b"")
        if payload == current:
            return
        revision, own_revision = (
            read_revision(parsed, text) if text else None for text in (payload, current)
        )
        keeps_topic = True
        if revision is not None and own_revision is not None and revision > own_revision:
            if parsed.kind is topics.OBSERVATION:  # A user's observation; the collector follows it.
                self._router.disown(topic)
                self._forward(parsed, topic, payload, is_retained=is_retained)
                return
            keeps_topic = self._on_conflict(parsed, revision)
        if is_retained:
            if payload:
                self._superseded[topic] = payload
            return  # Owned topics are republished after the snapshot anyway.
        self._validate(Delivery(topic=topic, payload=payload))
        if keeps_topic:
            self._schedule_republish(topic)

    def _schedule_republish(self, topic: str) -> None:
        loop = asyncio.get_running_loop()
        last = self._republish_at.get(topic, 0.0)
        if last > loop.time():
            return  # already scheduled
        at = max(loop.time(), last + OVERWRITE_SECONDS)
        store_recent(self._republish_at, topic, at, OVERWRITTEN_MAX)
        loop.call_at(at, self._republish, topic)

    def _republish(self, topic: str) -> None:
        if self._presence is not None and topic == self._presence.identity.topic:
            self.status_outdated.set()
        elif topic in self._router.own:
            self._outbox.put(topic, self._router.retained.get(topic, b""), retain=True)


def _is_cli_request(parsed: ParsedTopic[Any]) -> bool:
    return parsed.kind is topics.REQUEST and parsed.participant == CLI_PARTICIPANT


def _should_retain(parsed: ParsedTopic[Any], payload: bytes) -> bool:
    """Infer whether to retain a live message, since the broker clears its retain flag.

    Events are never retained. Neither is an observation without `pods`, which is a partial update
    from a user.
    """
    if parsed.kind is topics.OBSERVATION and payload:
        return b'"pods"' in payload
    return parsed.kind.retained
