"""Validate requests, and turn them into inputs for their targets."""

from collections.abc import Iterator, Sequence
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
        """Return a request or deletion, or None if it is invalid, a duplicate or outdated."""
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

        accepted = self._router.index.request(topic)
        request = None if accepted is None else _try_decode(delivery.payload)
        had_status = status is not None and not is_rejection(status)
        is_rolled_back = status is not None and had_status and self._router.is_behind(topic, status)

        # The evictor corrects its own requests, which must never wait.
        is_doubtful = not is_authoritative and is_outside_request(topic)

        # The status that an earlier request has left behind does not prove this one's deletion.
        may_be_lost = is_doubtful and accepted is not None and not delivery.payload
        if may_be_lost and status is not None and not self._router.has_uid(topic, status.uid):
            self._retention.republish(topic)
            return

        if accepted is not None and request is not None and request.spec != accepted.spec:
            if is_rolled_back and has_eviction_intent(request):
                self._retention.restore_accepted(topic)
                return
            if is_other_request(request, accepted):  # Its requester deleted the first one.
                yield from self._router.route_deletion(topic)
                may_be_older = is_doubtful and not had_status
                if may_be_older and has_eviction_intent(request):
                    self._reject_retained(delivery, request)
                    return

        message = self.open(
            delivery,
            is_broker_current=is_authoritative and not is_rolled_back,
            was_accepted=accepted is None and had_status,
        )
        if message is not None:
            yield from self._router.route_request(topic, message.decoded)

    def route_missed_deletion(self, delivery: Delivery) -> Iterator[InboxEntry]:
        """Delete a request that the snapshot lacks, if a live one has already taken its topic."""
        accepted = self._router.index.request(delivery.topic)
        request = None if accepted is None else _try_decode(delivery.payload)
        if accepted is not None and request is not None and is_other_request(request, accepted):
            yield from self._router.route_deletion(delivery.topic)

    def _reject_retained(self, delivery: Delivery, request: EvictionRequest) -> None:
        self._retention.record_end(delivery.topic, request)
        if (parsed := topics.parse(delivery.topic)) is not None:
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
