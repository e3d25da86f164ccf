"""Encode MQTT 5 packets, for fake brokers and for publishing faster than a client library."""

CONNECT = b"\x10\x0d\x00\x04MQTT\x05\x02\x00\x3c\x00\x00\x00"


def encode_publish(
    topic: str, payload: bytes, packet_id: int = 0, *, retain: bool = False, properties: bytes = b""
) -> bytes:
    """Encode a PUBLISH packet, with QoS 1 if it has a `packet_id`."""
    name, identifier = topic.encode(), packet_id.to_bytes(2) if packet_id else b""
    body = len(name).to_bytes(2) + name + identifier + with_length(properties) + payload
    return bytes([0x30 | len(identifier) | retain]) + with_length(body)


def with_length(data: bytes) -> bytes:
    """Prefix data with its length as a Variable Byte Integer."""
    prefix, length = bytearray(), len(data)
    while length > 0x7F:
        prefix.append(length & 0x7F | 0x80)
        length >>= 7
    return bytes([*prefix, length]) + data
