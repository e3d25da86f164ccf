"""Queue each target's inputs in their order of arrival, and serve node pressure first.

A target is the workload instance that a request asks to evict, and `key` identifies it. A step
reconciles one target with one queue item. Consecutive changes to a target's requests share a step,
which makes a burst cheaper. A pressure request is one from the evictor. After a start, a target is
paused until its state has been recovered.
"""

from collections import Counter
from collections.abc import Hashable, Iterable
from dataclasses import dataclass, field

from evictd.bus import Delivery
from evictd.bus.limits import ENTRY_BYTES
from evictd.framework.decoder import DecodedMessage
from evictd.framework.inbox import Inbox
from evictd.rules.eviction_requests.conditions import is_pressure_request
from evictd.rules.eviction_requests.state import (
    ControllerInput,
    EvictionsRecovered,
    PodObserved,
    RegistrationUpdate,
    RequestChange,
    RequestChanges,
    RequestDeleted,
    RequestUpdate,
    TargetState,
)
from evictd.workers.controller.message_routing import InboxEntry
from evictd_schemas.values.eviction import RequestType

CHANGES_MAX = 25
"""The most request changes in one step, which an urgent input may have to wait for."""


@dataclass(frozen=True, kw_only=True)
class ReceivedMessage:
    """A valid message, both as it arrived and decoded."""

    delivery: Delivery
    decoded: DecodedMessage


@dataclass(frozen=True, kw_only=True)
class QueuedInput:
    """An input with the message that caused it, which counts toward the queue's size."""

    update: ControllerInput
    message: ReceivedMessage


@dataclass(kw_only=True)
class QueuedChanges:
    """Consecutive changes to different requests of one target, by topic, and their size."""

    changes: dict[str, RequestChange] = field(default_factory=dict)
    size_bytes: int = 0


type QueueItem = ControllerInput | QueuedInput | QueuedChanges


def measure_delivery(delivery: Delivery) -> int:
    """Return the approximate memory that a waiting message needs."""
    return ENTRY_BYTES + len(delivery.topic) + len(delivery.payload)


class TargetQueue:
    """The controller's work queue. Only an observation can replace an input that is waiting."""

    def __init__(self, inbox: Inbox[QueueItem]) -> None:
        self._inbox = inbox
        self._pressure_requests: Counter[str] = Counter()
        """By target, the number of queued inputs that have a pressure request."""
        self._paused: dict[str, dict[Hashable, ControllerInput]] = {}
        """By paused target, its latest observation and registrations."""
        self._last_changes: dict[str, QueuedChanges] = {}
        """By target, the changes that are last in its queue."""
        self.size_bytes = 0

    def add(self, entries: Iterable[InboxEntry], message: ReceivedMessage | None = None) -> None:
        """Queue the inputs that `message` has caused, or that the controller has made itself."""
        for entry in entries:
            key = entry.key
            update = entry.update
            if _has_pressure_request(update):
                self._pressure_requests[key] += 1
                self._inbox.urgent_keys.add(key)

            last_changes = self._last_changes.pop(key, None)
            if key in self._paused:
                responder = update.responder if isinstance(update, RegistrationUpdate) else None
                self._paused[key][type(update), responder] = update
            elif isinstance(update, PodObserved):
                self._inbox.feed_last(key, update)
            elif message is None:
                self._inbox.append(key, update)
            elif isinstance(update, RequestChange) and _may_share_step(update):
                self._add_change(key, update, message.delivery, last_changes)
            else:
                self.size_bytes += measure_delivery(message.delivery)
                self._inbox.append(key, QueuedInput(update=update, message=message))

    def _add_change(
        self, key: str, change: RequestChange, delivery: Delivery, last: QueuedChanges | None
    ) -> None:
        if last is None or delivery.topic in last.changes or len(last.changes) == CHANGES_MAX:
            last = QueuedChanges()
            self._inbox.append(key, last)
        self._last_changes[key] = last

        last.changes[delivery.topic] = change
        last.size_bytes += measure_delivery(delivery)
        self.size_bytes += measure_delivery(delivery)

    def take(self, key: str, item: QueueItem) -> ControllerInput | RequestChanges:
        """Return the input of an item that the inbox has yielded, and stop counting it."""
        if isinstance(item, QueuedChanges):
            if self._last_changes.get(key) is item:
                del self._last_changes[key]
            self.size_bytes -= item.size_bytes
            return RequestChanges(changes=tuple(item.changes.values()))

        if isinstance(item, QueuedInput):
            self.size_bytes -= measure_delivery(item.message.delivery)
            item = item.update

        if _has_pressure_request(item):
            self._pressure_requests -= Counter([key])
        return item

    def pause(self, key: str) -> None:
        """Hold back a target's observations and registrations. It must get no other input."""
        self._paused[key] = {}

    def resume(self, first: InboxEntry) -> None:
        """Queue an input for a target, and then those that were held back if it was paused."""
        held_back = self._paused.pop(first.key, {}).values()
        self.add([first, *(InboxEntry(key=first.key, update=update) for update in held_back)])

    def is_paused(self, key: str) -> bool:
        return key in self._paused

    def is_urgent(self, key: str) -> bool:
        """Return whether the evictor has a request for the target, even one that is queued."""
        return key in self._inbox.urgent_keys

    def update_priority(self, key: str, state: TargetState) -> None:
        """Serve a target first for as long as the evictor has a request for it."""
        is_queued = key in self._pressure_requests
        if is_queued or any(is_pressure_request(tracked.request) for tracked in state.requests):
            self._inbox.urgent_keys.add(key)
        else:
            self._inbox.urgent_keys.discard(key)


def _may_share_step(change: RequestChange) -> bool:
    """Return whether a change may be applied in one step with others.

    A Hard request or a pressure request gets its own step, because it can end the responder chain.
    """
    if isinstance(change, RequestUpdate):
        request = change.request
        return request.spec.type != RequestType.HARD and not is_pressure_request(request)
    return isinstance(change, RequestDeleted)


def _has_pressure_request(update: ControllerInput) -> bool:
    if isinstance(update, EvictionsRecovered):
        return any(map(_has_pressure_request, (*update.requests, *update.changes)))
    return isinstance(update, RequestUpdate) and is_pressure_request(update.request)
