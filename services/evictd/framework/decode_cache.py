"""Avoid decoding a message, or the unchanged pods of an observation, more than once.

The workers of a process share `SHARED_DECODER`. An observation is "by hand" if a user has published
it, rather than a collector. A shorthand is such an observation with omitted fields.
"""

from dataclasses import replace
from datetime import datetime
from typing import Any

import msgspec
from msgspec import Raw

from evictd.bus import Delivery
from evictd.core import structs
from evictd.messages.validation.authorship import is_hand_published
from evictd.messages.validation.decoding import Decoded, decode
from evictd.system.concurrency import DECODE_ERRORS
from evictd_schemas import Observation, Pod, topics
from evictd_schemas.topics import ParsedTopic

_FIELDS = msgspec.json.Decoder(dict[str, Raw])
_ITEMS = msgspec.json.Decoder(list[Raw])


def prepare_message_types() -> None:
    """Have msgspec inspect an eviction's types now, which would otherwise delay the first one."""
    for kind in (topics.REQUEST, topics.REQUEST_STATUS, topics.EVICTION, topics.REPORT):
        msgspec.json.Decoder(kind.message)


class ObservationDecoder:
    """Decodes like `decode`, but reuses the pods that are unchanged since the last observation.

    The observation that reports a breach repeats all but a few pods, and four workers decode it
    before the victim is signalled.
    """

    def __init__(self) -> None:
        self._node = ""
        self._is_by_hand = False
        self._pods: dict[bytes, Pod] = {}
        """The last observation's decoded pods, by their JSON text."""

    def decode(self, payload: bytes, node: str, now: datetime) -> Decoded:
        if node != self._node:  # When nodes take turns, nothing can be reused.
            self._node, self._pods = node, {}
        elif (decoded := self._decode_changes(payload, now)) is not None:
            return decoded
        return decode(Observation, payload, node, now)

    def _decode_changes(self, payload: bytes, now: datetime) -> Decoded | None:
        """Decode all but the known pods. Return None if the whole payload must be decoded."""
        try:
            fields = _FIELDS.decode(payload)
            texts = [bytes(item) for item in _ITEMS.decode(fields.get("pods", b"[]"))]
        except DECODE_ERRORS:
            return None
        # Rebuilding the payload would hide a repeated key, whose first value may be invalid.
        if not texts or msgspec.json.encode(fields) != payload:
            return None
        changed = [text for text in texts if text not in self._pods]
        reduced = msgspec.json.encode({**fields, "pods": list(map(Raw, changed))})
        decoded = decode(Observation, reduced, self._node, now)
        if decoded.problems or decoded.is_shorthand or decoded.unknown_fields:
            return None
        was_by_hand, self._is_by_hand = self._is_by_hand, is_hand_published(decoded.message)
        # The same pod decodes differently if it is hand-written, because its labels then count.
        if (self._pods and was_by_hand != self._is_by_hand) or (self._is_by_hand and decoded.notes):
            self._pods = {}
            return None
        known = self._pods | dict(zip(changed, decoded.message.pods, strict=True))
        self._pods = {text: known[text] for text in texts}
        pods = tuple(known[text] for text in texts)
        return replace(decoded, message=structs.replace(decoded.message, pods=pods))


class _SharedDecoder:
    """Decodes a delivery once for all workers in the process. Messages are immutable."""

    def __init__(self) -> None:
        self._observations = ObservationDecoder()
        self._last: tuple[Delivery | None, Decoded] = (None, Decoded())
        self.published: tuple[bytes | None, Decoded] = (None, Decoded())
        """The last large message that this process encoded. It is validated but not decoded."""

    def decode(self, parsed_topic: ParsedTopic[Any], delivery: Delivery, now: datetime) -> Decoded:
        payload, decoded = self.published
        message_type, node = parsed_topic.kind.message, parsed_topic.node
        if delivery.payload is payload and message_type is type(decoded.message):
            return decoded
        last_delivery, decoded = self._last
        if delivery is last_delivery and not decoded.has_default_time:
            return decoded
        if message_type is Observation:
            decoded = self._observations.decode(delivery.payload, node, now)
        else:
            decoded = decode(message_type, delivery.payload, node, now)
        self._last = (delivery, decoded)
        return decoded


SHARED_DECODER = _SharedDecoder()
