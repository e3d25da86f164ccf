"""Validate requests, and turn them into inputs for their targets.

A target is the workload instance that a request asks to evict. A live request has just been
published. A retained one comes from the broker's snapshot after a connect, and may be outdated,
because a broker that crashes returns to its last saved database. It is therefore compared with the
accepted request, which is the one that the controller already has for that topic. An outside
request is one from any requester but the evictor.
"""

from collections.abc import Iterator, Sequence
from enum import Enum, auto
from typing import Any

from msgspec import json

from evictd.bus import Delivery
from evictd.bus.retained_loss_detection import is_outside_request
from evictd.framework.decoder import MessageDecoder, RevisionTracker
from evictd.messages.validation.authorship import is_hand_written
from evictd.messages.validation.problem import Problem
from evictd.rules.eviction_requests.conditions import has_eviction_intent
from evictd.rules.eviction_requests.validation import is_other_request
from evictd.system.concurrency import DECODE_ERRORS
from evictd.workers.controller.message_routing import InboxEntry, MessageRouter
from evictd.workers.controller.rejected_requests import RejectedRequests, is_rejection
from evictd.workers.controller.request_retention import RequestRetention
from evictd.workers.controller.target_queue import ReceivedMessage
from evictd_schemas import EvictionRequest, RequestStatus, topics
from evictd_schemas.topics import ParsedTopic

UNKNOWN_ORDER = Problem(
    field="spec.target",
    reason="a crash has lost data, so this request may be older than the one that evictd had"
    " accepted on its topic; both have ended, so publish the right one again",
)


class Difference(Enum):
    """How the broker's message on a topic relates to the request that was accepted there."""

    ORDINARY = auto()
    """The message is the accepted request, or else it is applied as if it were live."""
    REPLACED = auto()
    """The requester has deleted the accepted request, and published another."""
    LOST = auto()
    """The broker lacks the accepted request, because it has returned to an older database."""
    ROLLED_BACK = auto()
    """The broker has an older version."""
    UNKNOWN_ORDER = auto()
    """The broker has another request, which may be the older or the newer one."""


class RequestIntake:
    """Decides whether a message on a request's topic applies, and answers one that is invalid."""

    def __init__(
        self,
        decoder: MessageDecoder,
        router: MessageRouter,
        retention: RequestRetention,
        rejected: RejectedRequests,
        revisions: RevisionTracker,
    ) -> None:
        self._decoder = decoder
        self._router = router
        self._retention = retention
        self._rejected = rejected
        self._revisions = revisions

    def open(
        self, delivery: Delivery, *, is_broker_current: bool = True, was_accepted: bool = False
    ) -> ReceivedMessage | None:
        """Return a request or deletion, or None if it is invalid, a duplicate or outdated.

        `is_broker_current` is false if the message may be from an older database. `was_accepted`
        means that an earlier run has accepted the request, so unknown fields do not reject it now.
        """
        decoded = self._decoder.open(delivery, allows_unknown_fields=was_accepted)
        if decoded is None or not self._revisions.is_newer(delivery.topic, decoded.message):
            return None
        if not self._retention.admit(delivery, decoded, is_broker_current=is_broker_current):
            return None

        self._rejected.discard(delivery.topic)
        return ReceivedMessage(delivery=delivery, decoded=decoded)

    def route_retained(
        self,
        delivery: Delivery,
        status: RequestStatus | None,
        *,
        is_authoritative: bool,
    ) -> Iterator[InboxEntry]:
        """Yield the inputs for a request of the broker's snapshot.

        `status` is the broker's status of the request, unless the controller has published the
        same. `is_authoritative` means that the broker has lost no message that it acknowledged.
        """
        topic = delivery.topic
        if self._rejected.keep_rejected(delivery, status):
            return

        if status is not None and is_rejection(status):
            status = None
        is_rolled_back = status is not None and self._router.is_behind(topic, status)
        was_accepted = status is not None and self._router.index.request(topic) is None

        # The evictor corrects its own requests, which must never wait.
        may_be_old = not is_authoritative and is_outside_request(topic)
        match self._compare(delivery, status, may_be_old=may_be_old):
            case Difference.LOST:
                self._retention.republish(topic)
                return
            case Difference.ROLLED_BACK:
                self._retention.restore_accepted(topic)
                return
            case Difference.UNKNOWN_ORDER:
                yield from self._router.route_deletion(topic)
                self._reject_retained(delivery)
                return
            case Difference.REPLACED:
                yield from self._router.route_deletion(topic)
            case Difference.ORDINARY:
                pass

        is_current = is_authoritative and not is_rolled_back
        message = self.open(delivery, is_broker_current=is_current, was_accepted=was_accepted)
        if message is not None:
            yield from self._router.route_request(topic, message.decoded)

    def _compare(
        self, delivery: Delivery, status: RequestStatus | None, *, may_be_old: bool
    ) -> Difference:
        """Classify a retained message. `may_be_old` means that the broker may have lost data."""
        topic = delivery.topic
        accepted = self._router.index.request(topic)
        if accepted is None:
            return Difference.ORDINARY

        # The status that an earlier request has left behind does not prove this one's deletion.
        if not delivery.payload:
            is_foreign = status is not None and not self._router.has_uid(topic, status.uid)
            return Difference.LOST if may_be_old and is_foreign else Difference.ORDINARY

        request = _try_decode(delivery.payload)
        if request is None or request.spec == accepted.spec:
            return Difference.ORDINARY

        wants_eviction = has_eviction_intent(request)
        if wants_eviction and status is not None and self._router.is_behind(topic, status):
            return Difference.ROLLED_BACK
        if not is_other_request(request, accepted):
            return Difference.ORDINARY
        if wants_eviction and may_be_old and status is None:
            return Difference.UNKNOWN_ORDER
        return Difference.REPLACED

    def route_missed_deletion(self, delivery: Delivery) -> Iterator[InboxEntry]:
        """Delete the accepted request if a live message has a different request on its topic.

        Call this for a topic that the snapshot lacks. The requester has then deleted the accepted
        request while the controller was disconnected.
        """
        accepted = self._router.index.request(delivery.topic)
        request = None if accepted is None else _try_decode(delivery.payload)
        if accepted is not None and request is not None and is_other_request(request, accepted):
            yield from self._router.route_deletion(delivery.topic)

    def _reject_retained(self, delivery: Delivery) -> None:
        parsed = topics.parse(delivery.topic)
        request = _try_decode(delivery.payload)
        if parsed is not None and request is not None:
            self._retention.record_end(delivery.topic, request)
            self._decoder.reject(parsed, delivery, (UNKNOWN_ORDER,))

    def answer_rejection(
        self, parsed: ParsedTopic[Any], delivery: Delivery, problems: Sequence[Problem]
    ) -> None:
        """Give a new request a final status, or put an accepted one back on the broker."""
        has_valid_topic = not any(map(topics.segment_problem, parsed.names.values()))
        if parsed.kind is not topics.REQUEST or not has_valid_topic or not delivery.payload:
            return

        if self._router.index.request(delivery.topic) is None:
            self._rejected.reject(delivery, problems)
        elif is_hand_written(parsed, None):
            self._retention.republish(delivery.topic)


def _try_decode(payload: bytes) -> EvictionRequest | None:
    try:
        return json.decode(payload, type=EvictionRequest)
    except DECODE_ERRORS:
        return None
