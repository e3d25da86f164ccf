"""Publish a worker's messages, and decode and validate the ones it receives.

`Publisher` stamps retained messages with `epoch` and `rev` and skips unchanged ones.
`MessageDecoder` checks size, JSON syntax, types and values, and drops invalid or outdated messages.
Every worker counts rejections, but only the topic's designated validator (`Topic.judge`) publishes
a `MessageRejected` event.
"""

import logging
from collections import OrderedDict
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from hashlib import blake2b
from typing import Any

import msgspec

from evictd.core.effects import (
    BusEffect,
    Emit,
    OwnedMessage,
    Publish,
    Retract,
    WakeAt,
    emit,
    without_revision,
)
from evictd.core.name_and_threshold_formatting import sanitize_text
from evictd.core.time import Now
from evictd.core.validation.decoding import PROBLEMS_MAX, Decoded, decode
from evictd.core.validation.hand_published_samples import check_time
from evictd.core.validation_problem import Problem
from evictd.infra.bus import Bus, Delivery, Listener
from evictd.infra.clock import Clock
from evictd.infra.journal.interface import is_recorded
from evictd.infra.limits import TokenBucket
from evictd.infra.revision_counter import Epoch
from evictd_schemas import Decision, Event, Observation, topics
from evictd_schemas.topics import PAYLOAD_BYTES_MAX, Place, Role, segment_problem

LOGGER = logging.getLogger("evictd.events")
# Stay silent in processes that do not configure logging, such as simulations.
LOGGER.addHandler(logging.NullHandler())

EVENT_LOG_LEVELS = {
    "EvictionFailed": logging.ERROR,
    "NothingLeftToEvict": logging.ERROR,
    "LeakSuspected": logging.WARNING,
    "WouldEvict": logging.WARNING,
    "SourceFailed": logging.ERROR,
    "SystemOOM": logging.ERROR,
    "EvictionLoop": logging.WARNING,
    "EvictionThresholdMet": logging.WARNING,
    "MessageIgnored": logging.WARNING,
    "MessageRejected": logging.WARNING,
    "NodeHasDiskPressure": logging.WARNING,
    "NodeHasInsufficientMemory": logging.WARNING,
    "NodeHasInsufficientPID": logging.WARNING,
    "ObservationStale": logging.WARNING,
    "OOMScoreRaised": logging.WARNING,
    "ProtectionDegraded": logging.WARNING,
    "ResponderInterrupted": logging.WARNING,
    "ResponderStale": logging.WARNING,
}
"""The log level of each event reason that reports a problem."""

TOPICS_MAX = 20_000
"""Number of topics whose revision is tracked. The least recently updated is dropped first."""
UNNUMBERED = (0, 0)
"""The revision of a message without `epoch` and `rev`, which third-party clients may omit."""

REPEAT_SECONDS = 600.0
"""Minimum time between rejection events for a retained payload redelivered on reconnect."""
LIVE_REPEAT_SECONDS = 1.0
"""Minimum time between rejection events for a payload that a client keeps publishing."""
TEXT_CHARACTERS_MAX = 500
"""Fields and reasons can quote the payload; they are cut so that the event can be published."""
REJECTIONS_BURST = 100
REJECTIONS_PER_SECOND = 10.0
"""Rate limit of a worker's rejection events. The next event counts the `suppressed` ones."""
REJECTIONS_MAX = 10_000
"""Number of rejected payloads remembered for rate limiting. The oldest is dropped first."""
REVISIONED_TOPICS = (
    topics.PRESSURE,
    topics.DECISION,
    topics.REQUEST_STATUS,
    topics.EVICTION,
    topics.ORDER,
    topics.ORDER_STATUS,
    topics.STOPPED,
)
"""Topics that only evictd's workers write, and whose messages carry `epoch` and `rev`."""

Validator = Callable[[Place[Any], Any], Sequence[Problem]]
"""Checks the values in a decoded message and returns the problems found."""


class Publisher:
    """Publishes a worker's retained messages and events, and sets its timers.

    `hold`, if given, saves in the journal the messages that must survive data loss at the broker.
    """

    def __init__(
        self,
        bus: Bus,
        epoch: Epoch,
        listener: Listener,
        wake_at: Callable[[str, float], None],
        hold: Callable[[str, OwnedMessage | None], None] | None = None,
    ) -> None:
        self._bus = bus
        self._epoch = epoch
        self._listener = listener
        self._wake_at = wake_at
        self._persist = hold
        self._sequences: dict[str, int] = {}
        self.published: dict[str, OwnedMessage] = {}
        """The last message published on each retained topic that this worker owns."""
        epoch.on_raise(self.republish)

    async def perform(self, key: str, effect: BusEffect) -> None:
        """Carry out an action that a worker requested: publish, clear a retained topic or set a
        timer.

        `key` identifies the object, such as a node, that the timer is for.
        """
        match effect:
            case Publish(topic=topic, message=message):
                self.publish(topic, message)
            case Retract(topic=topic):
                self.retract(topic)
            case Emit(topic=topic, event=event):
                self.emit(topic, event)
            case WakeAt(boot_seconds=boot_seconds):
                self._wake_at(key, boot_seconds)

    def publish(self, topic: str, message: OwnedMessage) -> None:
        """Publish a retained message unless it equals the last one on that topic."""
        previous = self.published.get(topic)
        if previous is not None and without_revision(previous) == without_revision(message):
            return
        stamped = self._add_revision(message)
        self._record(topic, stamped)
        payload = msgspec.json.encode(stamped)
        if isinstance(stamped, Observation | Decision):
            _SHARED_DECODER.published = (payload, Decoded(message=stamped))
        self._send(topic, payload, retain=True)

    def adopt(self, topic: str, message: OwnedMessage | None) -> None:
        """Record a topic's existing message, for example after a restart, without publishing it.

        None means that another client cleared the topic.
        """
        self._record(topic, message)

    def retract(self, topic: str) -> None:
        """Clear a retained topic by publishing an empty payload."""
        self._record(topic, None)
        self._send(topic, b"", retain=True)

    def emit(self, topic: str, event: Event) -> None:
        """Log an event and publish it, not retained, with its source's next sequence number.

        Numbering starts at the epoch, so it keeps increasing across restarts.
        """
        parsed_topic = topics.place(topic)
        node = parsed_topic.node if parsed_topic is not None else event.source
        text = f"{event.data.get('reason')} on {node}: {event.data.get('message')}"
        LOGGER.log(_log_level(event), "%s", sanitize_text(text))
        sequence = self._sequences.get(event.source, self._epoch.epoch) + 1
        self._sequences[event.source] = sequence
        numbered = msgspec.structs.replace(event, sequence=sequence)
        self._send(topic, msgspec.json.encode(numbered), retain=False)

    def republish(self) -> None:
        """Publish all of this worker's retained messages again with new version numbers.

        Needed after taking over from another process, or after the broker lost its data.
        """
        for topic, message in tuple(self.published.items()):
            stamped = self._add_revision(message)
            self.published[topic] = stamped
            self._send(topic, msgspec.json.encode(stamped), retain=True)

    def _record(self, topic: str, message: OwnedMessage | None) -> None:
        if message is None:
            self.published.pop(topic, None)
        else:
            self.published[topic] = message
        if self._persist is not None and is_recorded(topic):
            self._persist(topic, message)

    def _add_revision(self, message: OwnedMessage) -> OwnedMessage:
        if "rev" not in type(message).__struct_fields__:
            return message
        return msgspec.structs.replace(message, epoch=self._epoch.epoch, rev=self._epoch.next_rev())

    def _send(self, topic: str, payload: bytes, *, retain: bool) -> None:
        self._bus.publish(topic, payload, retain=retain, publisher=self._listener)


class RevisionTracker:
    """Tracks each topic's latest `(epoch, rev)` to detect out-of-order messages."""

    def __init__(self) -> None:
        self._revisions: OrderedDict[str, tuple[int, int]] = OrderedDict()
        self.ignored = 0
        """Number of messages dropped as outdated or duplicate."""

    def is_newer(self, topic: str, message: Any) -> bool:
        """Return whether to accept a message on a topic that third parties may write.

        Unnumbered messages and deletions (None) are always accepted and reset the topic's revision.
        """
        revision = UNNUMBERED if message is None else (message.epoch, message.rev)
        if revision == UNNUMBERED:
            self._revisions.pop(topic, None)
            return True
        if revision <= self._revisions.get(topic, UNNUMBERED):
            self.ignored += 1
            return False
        self._remember(topic, revision)
        return True

    def is_older(self, topic: str, message: Any) -> bool:
        """Return whether a message from an evictd worker is older than one already received.

        An equal revision is accepted, because the broker redelivers retained messages on every
        connection. Clearing a topic does not reset its revision: the writer keeps counting, and a
        broker restored from an old database may resend the cleared message.
        """
        revision = (message.epoch, message.rev)
        if revision == UNNUMBERED:
            return False
        if revision < self._revisions.get(topic, UNNUMBERED):
            self.ignored += 1
            return True
        self._remember(topic, revision)
        return False

    def _remember(self, topic: str, revision: tuple[int, int]) -> None:
        self._revisions[topic] = revision
        self._revisions.move_to_end(topic)
        if len(self._revisions) > TOPICS_MAX:
            self._revisions.popitem(last=False)


@dataclass(frozen=True, kw_only=True)
class DecodedMessage:
    """A validated message and its parsed topic.

    `message` is None if the topic was cleared. `listed` marks a retained message sent on
    subscribing.
    """

    place: Place[Any]
    message: Any
    listed: bool
    is_shorthand: bool = False


class _SharedDecoder:
    """Decodes a delivery once for all workers in the process. Messages are immutable."""

    def __init__(self) -> None:
        self._last: tuple[Delivery | None, Decoded] = (None, Decoded())
        self.published: tuple[bytes | None, Decoded] = (None, Decoded())
        """The last large message that this process encoded. It is validated but not decoded."""

    def decode(self, parsed_topic: Place[Any], delivery: Delivery, now: datetime) -> Decoded:
        payload, decoded = self.published
        if delivery.payload is payload and parsed_topic.kind.message is type(decoded.message):
            return decoded
        last_delivery, decoded = self._last
        if delivery is last_delivery and not decoded.has_default_time:
            return decoded
        decoded = decode(parsed_topic.kind.message, delivery.payload, parsed_topic.node, now)
        self._last = (delivery, decoded)
        return decoded


_SHARED_DECODER = _SharedDecoder()


class MessageDecoder:
    """Decodes and validates the MQTT messages that one worker receives.

    `complete` fills in the omitted fields of abbreviated, hand-written observations. Without it
    they are skipped, because the evaluator republishes them in full.
    """

    def __init__(
        self,
        role: Role,
        publisher: Publisher,
        clock: Clock,
        admit: Validator,
        complete: Callable[[Decoded], Decoded] | None = None,
    ) -> None:
        self._complete = complete
        self._role = role
        self._publisher = publisher
        self._clock = clock
        self._validate = admit
        self._rejected_at: OrderedDict[bytes, float] = OrderedDict()
        self._revisions = RevisionTracker()
        self._rate_limit = TokenBucket(REJECTIONS_BURST, REJECTIONS_PER_SECOND)
        self._suppressed = 0
        self.rejected = 0
        """Number of invalid messages received since startup."""

    def open(self, delivery: Delivery) -> DecodedMessage | None:
        """Decode and validate a message. Return None if it is invalid, outdated or on an unknown
        topic.
        """
        parsed_topic = topics.place(delivery.topic)
        if parsed_topic is None:
            return None
        if not delivery.payload:
            return DecodedMessage(place=parsed_topic, message=None, listed=delivery.listed)
        decoded = self._decode(parsed_topic, delivery)
        if decoded.problems:
            self.reject(parsed_topic, delivery, decoded.problems)
            return None
        if (message := decoded.message) is None:
            return None
        if parsed_topic.kind in REVISIONED_TOPICS and self._revisions.is_older(
            delivery.topic, message
        ):
            return None
        return DecodedMessage(
            place=parsed_topic,
            message=message,
            listed=delivery.listed,
            is_shorthand=decoded.is_shorthand,
        )

    @property
    def outdated(self) -> int:
        """Number of messages dropped because a newer revision had already arrived."""
        return self._revisions.ignored

    def reject(
        self, parsed_topic: Place[Any], delivery: Delivery, problems: Sequence[Problem]
    ) -> None:
        """Count an invalid MQTT message and report its errors in a `MessageRejected` event.

        Only the worker responsible for validating the topic publishes the event, which avoids
        duplicates.
        """
        self.rejected += 1
        if parsed_topic.kind.judge is not self._role:
            return
        now, digest = self._clock.now(), _digest(delivery)
        # Readers drop known event IDs, so a repeated rejection needs a new one.
        period_seconds = LIVE_REPEAT_SECONDS if digest in self._rejected_at else REPEAT_SECONDS
        if self._is_rate_limited(digest, now, listed=delivery.listed):
            return
        problems = [
            Problem(
                field=item.field[:TEXT_CHARACTERS_MAX], reason=item.reason[:TEXT_CHARACTERS_MAX]
            )
            for item in problems[:PROBLEMS_MAX]
        ]
        first = problems[0]
        summary = "; ".join(f"{problem.field}: {problem.reason}" for problem in problems)
        suppressed, self._suppressed = self._suppressed, 0
        if suppressed:
            summary += f" ({suppressed} earlier rejections were not reported)"
        effect = emit(
            node=parsed_topic.node,
            worker=self._role,
            reason="MessageRejected",
            message=f"{delivery.topic}: {summary}",
            time=now.utc,
            about=delivery.topic,
            transition=f"{digest.hex()} {now.utc.timestamp() // period_seconds:.0f}",
            figures={
                "topic": delivery.topic,
                "field": first.field,
                "problems": [{"field": item.field, "reason": item.reason} for item in problems],
                **({"suppressed": suppressed} if suppressed else {}),
            },
        )
        self._publisher.emit(effect.topic, effect.event)

    def _decode(self, parsed_topic: Place[Any], delivery: Delivery) -> Decoded:
        payload, now = delivery.payload, self._clock.now().utc
        for level in parsed_topic.names.values():
            if (problem := segment_problem(level)) is not None:
                return Decoded(problems=(Problem(field="topic", reason=f"{level!r}: {problem}"),))
        if len(payload) > PAYLOAD_BYTES_MAX:
            reason = f"the payload has {len(payload)} bytes; the limit is {PAYLOAD_BYTES_MAX}"
            return Decoded(problems=(Problem(field="$", reason=reason),))
        decoded = _SHARED_DECODER.decode(parsed_topic, delivery, now)
        if (message := decoded.message) is None:
            return decoded
        problems: list[Problem] = []
        if parsed_topic.kind is topics.OBSERVATION and not delivery.listed:
            problems += check_time(message, now)
        # The default sequence is the time, so an invalid time would be reported twice.
        derived = "sequence" if problems else None
        if decoded.is_shorthand:
            if self._complete is None:
                return Decoded(problems=decoded.problems)
            decoded = self._complete(decoded)
        problems += self._validate(parsed_topic, decoded.message)
        problems = [
            entry
            for entry in problems
            if entry.field != derived and not decoded.is_placeholder(entry.field)
        ]
        return replace(decoded, problems=(*decoded.problems, *problems))

    def _is_rate_limited(self, digest: bytes, now: Now, *, listed: bool) -> bool:
        last_seconds = self._rejected_at.get(digest)
        pause_seconds = REPEAT_SECONDS if listed else LIVE_REPEAT_SECONDS
        if last_seconds is not None and now.boot_seconds - last_seconds < pause_seconds:
            return True
        if not self._rate_limit.take(now.boot_seconds):
            self._suppressed += 1
            return True
        self._rejected_at[digest] = now.boot_seconds
        self._rejected_at.move_to_end(digest)
        if len(self._rejected_at) > REJECTIONS_MAX:
            self._rejected_at.popitem(last=False)
        return False


def _log_level(event: Event) -> int:
    """Return the level at which to log an event. Routine events use INFO."""
    default = logging.WARNING if event.data.get("failed") else logging.INFO
    return EVENT_LOG_LEVELS.get(str(event.data.get("reason")), default)


def _digest(delivery: Delivery) -> bytes:
    """Hash topic and payload, so that a rejection event keeps its ID across restarts."""
    return blake2b(delivery.topic.encode() + b"\0" + delivery.payload, digest_size=16).digest()
