"""Decode and validate the messages that a worker receives.

`MessageDecoder` checks size, JSON syntax, types and values, and drops invalid or outdated messages.
Every worker counts rejections, but only the topic's designated validator publishes
a `MessageRejected` event.

A revision is the `(epoch, rev)` that orders a topic's messages: `epoch` grows with each start of
the writer, and `rev` with each change. A live message has just been published, as opposed to
retained. A hand-written one was published without evictd's commands or libraries.
"""

from collections import OrderedDict
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from hashlib import blake2b
from typing import Any

from evictd.bus import Delivery
from evictd.bus.limits import TokenBucket
from evictd.bus.tombstones import Tombstones
from evictd.core.bounded import store_recent
from evictd.core.time import Now
from evictd.framework.decode_cache import SHARED_DECODER, prepare_message_types
from evictd.framework.ignored_message_events import Notices
from evictd.framework.publisher import Publisher
from evictd.messages.events import emit
from evictd.messages.validation.authorship import (
    INPUT_TOPICS,
    OUTPUT_TOPICS,
    is_from_command_line,
    is_hand_written,
    is_hand_written_output,
)
from evictd.messages.validation.decoding import PROBLEMS_MAX, Decoded
from evictd.messages.validation.hand_published_samples import check_size, check_time
from evictd.messages.validation.problem import Problem
from evictd.messages.validation.topic_advice import explain_output_topic
from evictd.messages.validation.unknown_fields import tolerates_unknown_fields
from evictd.system.clock import Clock
from evictd_schemas import topics
from evictd_schemas.events.workers import FieldProblem, MessageRejected
from evictd_schemas.topics import PAYLOAD_BYTES_MAX, ParsedTopic, Role, segment_problem
from evictd_schemas.values.events import IgnoreCause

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
HINTS_MAX = 3
"""Number of unknown fields that a rejection mentions."""
REJECTIONS_BURST = 100
REJECTIONS_PER_SECOND = 10.0
"""Rate limit of a worker's rejection events. The next event counts the `suppressed` ones."""
REJECTIONS_MAX = 10_000
"""Number of rejected payloads remembered for rate limiting. The oldest is dropped first."""

Validator = Callable[[ParsedTopic[Any], Any], Sequence[Problem]]
"""Checks the values in a decoded message and returns the problems found."""
RejectionHandler = Callable[[ParsedTopic[Any], Delivery, Sequence[Problem]], None]


class RevisionTracker:
    """Tracks each topic's latest `(epoch, rev)` to detect out-of-order messages."""

    def __init__(self) -> None:
        self._revisions: OrderedDict[str, tuple[int, int]] = OrderedDict()
        self._cleared: Tombstones[tuple[int, int]] = Tombstones()

    def __len__(self) -> int:
        return len(self._revisions) + len(self._cleared)

    def is_newer(self, topic: str, message: Any) -> bool:
        """Return whether to accept a message on a topic that third parties may write.

        Unnumbered messages and deletions (None) are always accepted and reset the topic's revision.
        """
        revision = UNNUMBERED if message is None else (message.epoch, message.rev)
        if revision == UNNUMBERED:
            self._revisions.pop(topic, None)
            self._cleared.discard(topic)
            return True
        if revision <= self._get(topic):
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
        if revision < self._get(topic):
            return True
        self._remember(topic, revision)
        return False

    def retire(self, topic: str) -> None:
        """Record that a topic has been cleared, so that its revision is eventually forgotten."""
        if (revision := self._revisions.pop(topic, None)) is not None:
            self._cleared.add(topic, revision)

    def _get(self, topic: str) -> tuple[int, int]:
        return self._revisions.get(topic) or self._cleared.get(topic) or UNNUMBERED

    def _remember(self, topic: str, revision: tuple[int, int]) -> None:
        self._cleared.discard(topic)
        store_recent(self._revisions, topic, revision, TOPICS_MAX)


@dataclass(frozen=True, kw_only=True)
class DecodedMessage:
    """A validated message and its parsed topic.

    `message` is None if the topic was cleared. `is_retained` marks a retained message sent on
    subscribing.
    """

    parsed_topic: ParsedTopic[Any]
    message: Any
    is_retained: bool
    is_shorthand: bool = False
    has_ignored_fields: bool = False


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
        prepare_message_types()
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
        self.notices: Notices | None = None
        """Reports ignored fields in the live messages that this worker validates, if set."""
        self.on_rejection: RejectionHandler | None = None
        """Called for each invalid message, also if its event is rate-limited."""

    def open(
        self, delivery: Delivery, *, allows_unknown_fields: bool = False
    ) -> DecodedMessage | None:
        """Decode and validate a message.

        Return None if it is invalid, outdated or on an unknown topic. `allows_unknown_fields` is
        for a message that is known to have been accepted before.
        """
        parsed_topic = topics.parse(delivery.topic)
        if parsed_topic is None:
            return None
        if not delivery.payload:
            self._revisions.retire(delivery.topic)
            return DecodedMessage(
                parsed_topic=parsed_topic, message=None, is_retained=delivery.is_retained
            )
        decoded = self._decode(parsed_topic, delivery)
        if decoded.problems:
            hints = (*(item.notice for item in decoded.unknown_fields), *decoded.notes)
            self.reject(parsed_topic, delivery, decoded.problems, hints)
            return None
        if (message := decoded.message) is None:
            return None

        is_by_hand = is_hand_written(parsed_topic, message)
        is_tolerant = allows_unknown_fields or tolerates_unknown_fields(message)
        # In a person's message, an unknown field is probably a typo. In a worker's, it may come
        # from a newer release.
        is_strict = (is_by_hand or is_from_command_line(parsed_topic)) and not is_tolerant
        if is_strict and decoded.unknown_fields:
            self.reject(parsed_topic, delivery, [item.problem for item in decoded.unknown_fields])
            return None
        if parsed_topic.kind in OUTPUT_TOPICS and self._revisions.is_older(delivery.topic, message):
            return None
        is_validator = parsed_topic.kind.validator is self._role and not delivery.is_retained
        if self.notices and is_validator and parsed_topic.kind in INPUT_TOPICS:
            ignored = [
                item.notice for item in decoded.unknown_fields if is_by_hand or item.is_near_miss
            ]
            self.notices.publish_all(
                delivery.topic, IgnoreCause.UNKNOWN_FIELD, (*ignored, *decoded.notes)
            )
        return DecodedMessage(
            parsed_topic=parsed_topic,
            message=message,
            is_retained=delivery.is_retained,
            is_shorthand=decoded.is_shorthand,
            has_ignored_fields=bool(decoded.unknown_fields),
        )

    def reject(
        self,
        parsed_topic: ParsedTopic[Any],
        delivery: Delivery,
        problems: Sequence[Problem],
        hints: Sequence[str] = (),
    ) -> None:
        """Count an invalid MQTT message and report its errors in a `MessageRejected` event.

        Only the worker responsible for validating the topic publishes the event, which avoids
        duplicates. `hints` describe unknown fields, which often explain a missing one.
        """
        self.rejected += 1
        if self.on_rejection is not None:
            self.on_rejection(parsed_topic, delivery, problems)
        if parsed_topic.kind.validator is not self._role:
            return
        now, digest = self._clock.now(), _digest(delivery)
        # Readers drop known event IDs, so a repeated rejection needs a new one.
        period_seconds = LIVE_REPEAT_SECONDS if digest in self._rejected_at else REPEAT_SECONDS
        if self._is_rate_limited(digest, now, is_retained=delivery.is_retained):
            return
        shown = tuple(
            FieldProblem(
                field=item.field[:TEXT_CHARACTERS_MAX], reason=item.reason[:TEXT_CHARACTERS_MAX]
            )
            for item in problems[:PROBLEMS_MAX]
        )
        summary = "; ".join(f"{problem.field}: {problem.reason}" for problem in shown)
        if is_hand_written_output(parsed_topic, delivery.payload):
            summary = f"{explain_output_topic(parsed_topic)}; {summary}"
        elif parsed_topic.kind in INPUT_TOPICS:
            summary = "; ".join((summary, *hints[:HINTS_MAX]))
        suppressed, self._suppressed = self._suppressed, 0
        if suppressed:
            summary += f" ({suppressed} earlier rejections were not reported)"
        data = MessageRejected(
            message=f"{delivery.topic}: {summary}",
            topic=delivery.topic,
            field=shown[0].field,
            problems=shown,
            suppressed=suppressed,
        )
        effect = emit(
            data,
            node=parsed_topic.node,
            worker=self._role,
            time=now.utc,
            about=delivery.topic,
            transition=f"{digest.hex()} {now.utc.timestamp() // period_seconds:.0f}",
        )
        self._publisher.emit(effect.topic, effect.event)

    def _decode(self, parsed_topic: ParsedTopic[Any], delivery: Delivery) -> Decoded:
        payload, now = delivery.payload, self._clock.now().utc
        for level in parsed_topic.names.values():
            if (problem := segment_problem(level)) is not None:
                return Decoded(problems=(Problem(field="topic", reason=f"{level!r}: {problem}"),))
        if len(payload) > PAYLOAD_BYTES_MAX:
            reason = f"the payload has {len(payload)} bytes; the limit is {PAYLOAD_BYTES_MAX}"
            return Decoded(problems=(Problem(field="$", reason=reason),))
        decoded = SHARED_DECODER.decode(parsed_topic, delivery, now)
        if (message := decoded.message) is None:
            return decoded
        problems: list[Problem] = []
        if parsed_topic.kind is topics.OBSERVATION and not delivery.is_retained:
            problems += check_time(message, now)
        # The default sequence is the time, so an invalid time would be reported twice.
        redundant_field = "sequence" if problems else None
        if decoded.is_shorthand:
            if self._complete is None:
                return Decoded(problems=decoded.problems)
            decoded = self._complete(decoded)
            problems += check_size(decoded.message, PAYLOAD_BYTES_MAX)
        problems += self._validate(parsed_topic, decoded.message)
        problems = [
            entry
            for entry in problems
            if entry.field != redundant_field and not decoded.is_placeholder(entry.field)
        ]
        return replace(decoded, problems=(*decoded.problems, *problems))

    def _is_rate_limited(self, digest: bytes, now: Now, *, is_retained: bool) -> bool:
        last_seconds = self._rejected_at.get(digest)
        pause_seconds = REPEAT_SECONDS if is_retained else LIVE_REPEAT_SECONDS
        if last_seconds is not None and now.boot_seconds - last_seconds < pause_seconds:
            return True
        if not self._rate_limit.take(now.boot_seconds):
            self._suppressed += 1
            return True
        store_recent(self._rejected_at, digest, now.boot_seconds, REJECTIONS_MAX)
        return False


def _digest(delivery: Delivery) -> bytes:
    """Hash topic and payload, so that a rejection event keeps its ID across restarts."""
    return blake2b(delivery.topic.encode() + b"\0" + delivery.payload, digest_size=16).digest()
