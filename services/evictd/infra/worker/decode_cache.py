"""Decode each message once for all workers in a process."""

from datetime import datetime
from typing import Any

from evictd.core.validation.decoding import Decoded, decode
from evictd.infra.bus import Delivery
from evictd_schemas.topics import ParsedTopic


class _SharedDecoder:
    """Decodes a delivery once for all workers in the process. Messages are immutable."""

    def __init__(self) -> None:
        self._last: tuple[Delivery | None, Decoded] = (None, Decoded())
        self.published: tuple[bytes | None, Decoded] = (None, Decoded())
        """The last large message that this process encoded. It is validated but not decoded."""

    def decode(self, parsed_topic: ParsedTopic[Any], delivery: Delivery, now: datetime) -> Decoded:
        payload, decoded = self.published
        if delivery.payload is payload and parsed_topic.kind.message is type(decoded.message):
            return decoded
        last_delivery, decoded = self._last
        if delivery is last_delivery and not decoded.has_default_time:
            return decoded
        decoded = decode(parsed_topic.kind.message, delivery.payload, parsed_topic.node, now)
        self._last = (delivery, decoded)
        return decoded


SHARED_DECODER = _SharedDecoder()
