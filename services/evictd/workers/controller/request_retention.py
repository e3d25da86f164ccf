"""Keep the broker's retained requests equal to those that the controller has accepted.

After a restart or reconnect, the retained messages say which requests exist. Three things keep them
from undoing what the controller has acknowledged:

1. A message that was accepted without the retain flag is published again with it.
2. A retained request that contradicts a recorded withdrawal counts as a renewal only if the broker
   is known to have replaced the withdrawal with it.
3. An accepted request is published again if the broker has lost it, or has a rejected update.

A message arrives twice, in either order: on the main connection (`admit`), and with its retain flag
on a second one (`observe`). The evictor's requests are exempt, since it repairs them itself.

An outside request is one from any other requester. A copy is a message that the controller itself
publishes on a request's topic. The central broker is the one to which a bridge connects the node's
own broker.
"""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from hashlib import blake2b
from math import inf
from typing import Any

from msgspec import json

from evictd.bus import Delivery
from evictd.bus.retained_loss_detection import is_outside_request
from evictd.core.bounded import store_recent
from evictd.core.network import bridge_topics
from evictd.core.protocol.constants import PRESSURE_REQUESTERS
from evictd.framework.context import WorkerContext
from evictd.framework.decoder import DecodedMessage
from evictd.framework.ignored_message_events import Notices
from evictd.rules.eviction_requests.conditions import has_eviction_intent
from evictd.workers.controller.withdrawals import Retention, Withdrawals
from evictd_schemas import EvictionRequest, Metadata
from evictd_schemas.values.events import IgnoreCause

TOPICS_MAX = 1_000
"""Number of topics whose latest messages are compared. The least recently used is dropped."""
DIGESTS_MAX = 8
"""Number of messages per topic by which one connection may be ahead of the other."""
ECHO_SECONDS = 5.0
"""A retained copy that has not come back after this long was refused by the broker."""
BRIDGE_LISTING_SECONDS = 10.0
"""For this long after a bridge connects, a live request may be the central broker's old copy."""

_USE_FLAG = "publish it again with the retain flag (mosquitto_pub -r)"


@dataclass
class _Digests:
    """The digests of one topic's recent messages."""

    accepted: bytes | None = None
    """The last message that the controller has accepted or written."""
    retained: bytes | None = None
    """The last message, if its publisher has retained it."""
    unretained: list[bytes] = field(default_factory=list)
    """Messages to retain as soon as they are accepted."""
    in_flight: list[bytes] = field(default_factory=list)
    """The controller's copies that have not come back from the broker."""
    stored: bytes | None = None
    """The last message with the retain flag, from any publisher."""
    unverified: int = 0
    """The number of copies written in the last `ECHO_SECONDS`."""
    successor: bytes | None = None
    """The payload of the last message that was accepted while a copy was unverified."""


class RequestRetention:
    """Retains accepted requests, and holds back outdated copies of withdrawn ones.

    `find_request` returns the controller's current request on a topic.
    """

    def __init__(
        self,
        context: WorkerContext[Any, Any, Any],
        notices: Notices,
        find_request: Callable[[str], EvictionRequest | None],
    ) -> None:
        self._context = context
        self._notices = notices
        self._find_request = find_request
        self._topics: dict[str, _Digests] = {}
        self._is_bridged = False
        self._bridge_connected_seconds = -inf
        self.bridge_topic = bridge_topics.build(context.node, bridge_topics.STATE)
        self.withdrawals = Withdrawals(context.journal.hold)
        self.knows_all_withdrawals = context.journal.was_complete
        self.writing_topic: str | None = None
        """Set while the bus delivers the controller's own copy back to it."""

    def record_end(self, topic: str, request: EvictionRequest) -> None:
        """Keep a broker's old copy of a request from bringing it back."""
        self.withdrawals.add(topic, request.spec.target, self._context.clock.now().utc)

    def admit(
        self, delivery: Delivery, decoded: DecodedMessage, *, is_broker_current: bool = True
    ) -> bool:
        """Return whether to apply a valid request or deletion. Call this before applying it.

        `is_broker_current` is false if a retained message may be from an older database.
        """
        topic = delivery.topic
        request = decoded.message
        if decoded.parsed_topic.participant in PRESSURE_REQUESTERS:
            return True
        if request is None and self._find_request(topic) is None and topic not in self.withdrawals:
            return True  # Copying deletions of arbitrary topics would be unbounded.

        if request is None or not has_eviction_intent(request):
            self._record_withdrawal(topic)
        elif self._is_outdated_copy(delivery, request, is_broker_current=is_broker_current):
            self._restore_withdrawal(topic)
            return False
        else:
            self.withdrawals.discard(topic)

        if delivery.is_retained:
            self._confirm_own_copy(topic)
        else:
            digests = self._track(topic)
            digests.accepted = _digest(delivery.payload)
            digests.successor = delivery.payload if digests.unverified else None
            self._compare(topic, delivery.payload)
        return True

    def record_deletion(self, topic: str) -> None:
        """Record that a request was deleted while the controller was not running."""
        if is_outside_request(topic) and topic not in self.withdrawals:
            self._record_withdrawal(topic)
            self._confirm_own_copy(topic)

    def republish(self, topic: str) -> None:
        """Put the accepted request on the broker, if the topic has one."""
        if self._find_request(topic) is not None and is_outside_request(topic):
            self._write_accepted(topic, reports_refusal=False)

    def restore_accepted(self, topic: str) -> None:
        """Replace an older version of a request, which a broker has restored after a crash."""
        self.republish(topic)
        explanation = (
            "the broker had returned to an older version of this request, which is ignored;"
            " to change the request, publish it again"
        )
        self._notify_dropped(topic, IgnoreCause.OUTDATED_REQUEST, explanation)

    def observe(self, topic: str, payload: bytes, *, is_retained: bool) -> None:
        """Record a message on a request topic, in the order in which the broker received it."""
        if not is_outside_request(topic):
            return

        digests = self._track(topic)
        digest = _digest(payload)
        if is_retained:
            digests.stored = digest
        elif digests.in_flight[-1:] == [digest]:
            digests.unretained = []  # The last copy in flight already retains the same content.
            return

        # The controller's own copy has come back.
        if is_retained and digest in digests.in_flight:
            del digests.in_flight[: digests.in_flight.index(digest) + 1]
            if digest == digests.accepted:
                self._confirm_own_copy(topic)
            return

        # A publisher's message counts as retained, unless a copy in flight will overwrite it.
        if is_retained and not digests.in_flight:
            digests.retained = digest
            digests.unretained = []
        else:
            digests.retained = None
            digests.unretained = [*digests.unretained, digest]
            del digests.unretained[:-DIGESTS_MAX]
        self._compare(topic, payload)

    def observe_bridge(self, state: Delivery) -> None:
        """Record the state of the local node's bridge to a central broker."""
        if state.topic != self.bridge_topic:
            return
        self._is_bridged = bool(state.payload)
        if state.payload == bridge_topics.CONNECTED:
            self._bridge_connected_seconds = self._context.clock.now().boot_seconds

    def _compare(self, topic: str, payload: bytes) -> None:
        """Act on a message once it has arrived on both connections."""
        digests = self._track(topic)
        digest = _digest(payload)
        if digest != digests.accepted:
            return
        if digest == digests.retained:
            self.withdrawals.set_retention(topic, Retention.CONFIRMED)
        elif digest in digests.unretained:
            del digests.unretained[: digests.unretained.index(digest) + 1]
            self.withdrawals.set_retention(topic, Retention.MISSING)
            self._write(topic, payload)
            if self._has_central_copy(topic):
                explanation = (
                    f"the message applies, but the central broker does not keep it; {_USE_FLAG}"
                )
                self._notices.publish(topic, IgnoreCause.NOT_RETAINED, explanation)

    def _confirm_own_copy(self, topic: str) -> None:
        """Record that the broker retains a withdrawal, unless a central broker may lack it."""
        if not self._has_central_copy(topic):
            self.withdrawals.set_retention(topic, Retention.CONFIRMED)

    def _record_withdrawal(self, topic: str) -> None:
        previous = self._find_request(topic)
        if previous is not None and has_eviction_intent(previous):
            self.record_end(topic, previous)

    def _is_outdated_copy(
        self, delivery: Delivery, request: EvictionRequest, *, is_broker_current: bool
    ) -> bool:
        """Return whether a request is from before its withdrawal, as opposed to a renewal."""
        topic = delivery.topic
        may_be_old = delivery.is_retained and not is_broker_current
        if may_be_old and self.knows_all_withdrawals:
            return topic in self.withdrawals  # It may be for any earlier target on the topic.
        if not self.withdrawals.covers(topic, request.spec.target):
            return False
        if not delivery.is_retained:
            return self._may_be_central_copy(topic)
        return may_be_old or self.withdrawals.get_retention(topic) != Retention.CONFIRMED

    def _restore_withdrawal(self, topic: str) -> None:
        """Put a withdrawal back on the broker in place of the outdated request."""
        self.withdrawals.set_retention(topic, Retention.MISSING)
        self._write_accepted(topic, reports_refusal=True)
        if self._find_request(topic) is None:
            self._context.bus.relay(f"{topic}/status", b"", retain=True)

        explanation = (
            "the broker still had this request, but it was withdrawn and stays so;"
            " to renew it, publish it again"
        )
        self._notify_dropped(topic, IgnoreCause.WITHDRAWN_REQUEST, explanation)

    def _notify_dropped(self, topic: str, cause: IgnoreCause, explanation: str) -> None:
        """Publish a notice even if it repeats one, since the request gets no other answer."""
        occasion = str(self._context.clock.now().boot_seconds)
        self._notices.publish(topic, cause, explanation, variant=occasion)

    def _write_accepted(self, topic: str, *, reports_refusal: bool) -> None:
        """Retain the controller's version of a request, or a deletion if it has none."""
        current = self._find_request(topic)
        payload = b""
        if current is not None:
            metadata = Metadata(deletion_timestamp=current.metadata.deletion_timestamp)
            payload = json.encode(EvictionRequest(spec=current.spec, metadata=metadata))
        self._track(topic).accepted = _digest(payload)
        self._write(topic, payload, reports_refusal=reports_refusal)

    def _write(self, topic: str, payload: bytes, *, reports_refusal: bool = True) -> None:
        digests = self._track(topic)
        digest = _digest(payload)
        digests.in_flight = [*digests.in_flight, digest][-DIGESTS_MAX:]
        self.writing_topic = topic
        try:
            self._context.bus.relay(topic, payload, retain=True)
        finally:
            self.writing_topic = None
        digests.unverified += 1
        verify = partial(self._verify_copy, topic, digest, reports_refusal=reports_refusal)
        asyncio.get_running_loop().call_later(ECHO_SECONDS, verify)

    def _verify_copy(self, topic: str, digest: bytes, *, reports_refusal: bool) -> None:
        """Report a copy that the broker has refused, or undo one that replaced a newer message.

        The latter happens if a publisher's identical retained message was taken for the copy.
        """
        if (digests := self._topics.get(topic)) is None:
            return
        digests.unverified = max(0, digests.unverified - 1)
        successor = digests.successor
        if not digests.unverified:
            digests.successor = None
        if digest in digests.in_flight:
            digests.in_flight.remove(digest)
            if reports_refusal:
                self._report_refusal(topic)
            return
        is_copy_on_broker = digests.stored == digest and not digests.in_flight
        is_outdated = is_copy_on_broker and digest != digests.accepted
        if is_outdated and successor is not None and _digest(successor) == digests.accepted:
            self._write(topic, successor)

    def _report_refusal(self, topic: str) -> None:
        explanation = (
            f"the message applies, but the broker did not let the controller retain it; {_USE_FLAG}"
        )
        self._notices.publish(topic, IgnoreCause.NOT_RETAINED, explanation)

    def _may_be_central_copy(self, topic: str) -> bool:
        """Return whether a bridge may be repeating the central broker's outdated request."""
        seconds = self._context.clock.now().boot_seconds - self._bridge_connected_seconds
        is_missing = self.withdrawals.get_retention(topic) == Retention.MISSING
        return is_missing and self._has_central_copy(topic) and seconds < BRIDGE_LISTING_SECONDS

    def _has_central_copy(self, topic: str) -> bool:
        return self._is_bridged and topic.startswith(bridge_topics.build(self._context.node, ""))

    def _track(self, topic: str) -> _Digests:
        digests = self._topics.get(topic) or _Digests()
        store_recent(self._topics, topic, digests, TOPICS_MAX)
        return digests


def _digest(payload: bytes) -> bytes:
    return blake2b(payload, digest_size=16).digest()
