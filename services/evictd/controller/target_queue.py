"""Queue each target's inputs in their order of arrival, and serve node pressure first."""

from collections import Counter
from collections.abc import Hashable, Iterable
from dataclasses import dataclass

from evictd.controller.message_routing import InboxEntry
from evictd.eviction_requests.conditions import is_pressure_request
from evictd.eviction_requests.state import (
    ControllerInput,
    EvictionsRecovered,
    PodObserved,
    RegistrationUpdate,
    RequestUpdate,
    TargetState,
)
from evictd.infra.bus import Delivery
from evictd.infra.limits import ENTRY_BYTES
from evictd.infra.worker.decoder import DecodedMessage
from evictd.infra.worker.inbox import Inbox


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


type QueueItem = ControllerInput | QueuedInput


def measure_delivery(delivery: Delivery) -> int:
    """Return the approximate memory that a waiting message needs."""
    return ENTRY_BYTES + len(delivery.topic) + len(delivery.payload)


class TargetQueue:
    """The controller's work queue. Only an observation can replace an input that is waiting."""

    def __init__(self, inbox: Inbox[QueueItem]) -> None:
        self._inbox = inbox
        self._pressure_requests: Counter[str] = Counter()
        self._paused: dict[str, dict[Hashable, ControllerInput]] = {}
        """By paused target, its latest observation and registrations."""
        self.size_bytes = 0

    def add(self, entries: Iterable[InboxEntry], message: ReceivedMessage | None = None) -> None:
        """Queue the inputs that `message` has caused, or that the controller has made itself."""
        for entry in entries:
            key, update = entry.key, entry.update
            if _has_pressure_request(update):
                self._pressure_requests[key] += 1
                self._inbox.urgent_keys.add(key)

            if key in self._paused:
                responder = update.responder if isinstance(update, RegistrationUpdate) else None
                self._paused[key][type(update), responder] = update
            elif isinstance(update, PodObserved):
                self._inbox.feed_last(key, update)
            elif message is None:
                self._inbox.append(key, update)
            else:
                self.size_bytes += measure_delivery(message.delivery)
                self._inbox.append(key, QueuedInput(update=update, message=message))

    def take(self, key: str, item: QueueItem) -> ControllerInput:
        """Return the input of an item that the inbox has yielded, and stop counting it."""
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


def _has_pressure_request(update: ControllerInput) -> bool:
    if isinstance(update, EvictionsRecovered):
        return any(map(_has_pressure_request, (*update.requests, *update.changes)))
    return isinstance(update, RequestUpdate) and is_pressure_request(update.request)
