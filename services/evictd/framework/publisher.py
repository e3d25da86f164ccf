"""Publish a worker's messages, and log its events.

`Publisher` skips a retained message that is unchanged, and stamps any other with `epoch` and `rev`,
by which subscribers order them. `epoch` grows with each start of the process, and `rev` with each
change.
"""

import logging
from collections.abc import Callable
from contextvars import ContextVar

import msgspec

from evictd.bus import Bus, Listener
from evictd.bus.revision_counter import Epoch
from evictd.core import structs
from evictd.core.effects import (
    BusEffect,
    Emit,
    OwnedMessage,
    Publish,
    Retract,
    WakeAt,
    has_revision,
    with_revision,
    without_revision,
)
from evictd.core.text.formatting import sanitize_text
from evictd.framework.decode_cache import SHARED_DECODER
from evictd.framework.journal.interface import is_recorded
from evictd.messages.events import prepare_definitions
from evictd.messages.validation.decoding import Decoded
from evictd_schemas import Decision, Event, Observation, topics
from evictd_schemas.events import read_data

LOGGER = logging.getLogger("evictd.events")
# Stay silent in processes that do not configure logging, such as simulations.
LOGGER.addHandler(logging.NullHandler())

IS_REPLAYING = ContextVar("is_replaying", default=False)
"""True while a worker repeats the events in its journal, which its predecessor has logged."""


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
        prepare_definitions()

    async def perform(self, key: str, effect: BusEffect) -> None:
        """Perform effects: publish, clear a retained topic or set a timer.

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
            SHARED_DECODER.published = (payload, Decoded(message=stamped))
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
        parsed_topic = topics.parse(topic)
        node = parsed_topic.node if parsed_topic is not None else event.source
        data = read_data(event)
        text = f"{data.reason} on {node}: {data.message}"
        extra = {"evictd_event": event, "evictd_node": node}  # for the text format
        level = logging.DEBUG if IS_REPLAYING.get() else data.log_level.value
        LOGGER.log(level, "%s", sanitize_text(text), extra=extra)
        sequence = self._sequences.get(event.source, self._epoch.epoch) + 1
        self._sequences[event.source] = sequence
        numbered = structs.replace(event, sequence=sequence)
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
        if not has_revision(message):
            return message
        return with_revision(message, self._epoch.epoch, self._epoch.next_rev())

    def _send(self, topic: str, payload: bytes, *, retain: bool) -> None:
        self._bus.publish(topic, payload, retain=retain, publisher=self._listener)
