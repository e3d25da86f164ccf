"""Read MQTT PUBLISH and plain PUBACK packets in bulk, and leave all other packets to paho.

paho and aiomqtt spend four system calls and a task on every message. That is much slower than a
broker sends, so a flood would pile up at the broker, where nothing can overtake it.
"""

from collections.abc import Callable

from paho.mqtt.client import PUBACK, PUBLISH
from paho.mqtt.enums import MQTTErrorCode

from evictd.bus.receive_queue import ReceiveQueue
from evictd.bus.router import Delivery

READ_BYTES = 64 << 10
_RETAIN, _QOS, _TYPE = 0x01, 0x06, 0xF0
"""Bit masks for the first byte of a packet."""
_PUBACK_HEADER = bytes((PUBACK, 2))


class PublishReader:
    """Diverts the messages of a connected client to `queue`.

    `receive` reads the socket, `acknowledge` sends PUBACK packets in one write, and `run_paho`
    makes paho process the other packets, which it must read through `replay`. `confirm` gets the ID
    of each message that the broker has accepted.

    Supports what evictd negotiates: MQTT 5, QoS 0 and 1, and no topic aliases.
    """

    def __init__(
        self,
        queue: ReceiveQueue,
        *,
        receive: Callable[[int], bytes],
        acknowledge: Callable[[bytearray], object],
        confirm: Callable[[int], None],
        run_paho: Callable[[], MQTTErrorCode],
    ) -> None:
        self._queue = queue
        self._receive = receive
        self._acknowledge = acknowledge
        self._confirm = confirm
        self._run_paho = run_paho
        self._incomplete = bytearray()
        self._other_packets = bytearray()
        self._is_closed = False

    def read(self) -> None:
        """Process what has arrived on the socket, unless the queue is full."""
        if self._queue.is_full:
            return

        # TLS returns one record per call, and a broker sends even a small message in its own.
        limit = len(self._incomplete) + READ_BYTES
        while len(self._incomplete) < limit and not self._is_closed:
            try:
                data = self._receive(READ_BYTES)
            except BlockingIOError:
                break
            except OSError:
                data = b""
            self._is_closed = not data
            self._incomplete += data

        if acknowledgements := self._split_packets():
            self._acknowledge(acknowledgements)
        while self._other_packets or self._is_closed:
            if self._run_paho() != MQTTErrorCode.MQTT_ERR_SUCCESS:
                break

    def replay(self, size: int) -> bytes:
        """Stand in for the socket when paho reads."""
        if not self._other_packets and not self._is_closed:
            raise BlockingIOError
        data = bytes(self._other_packets[:size])
        del self._other_packets[:size]
        return data

    def _split_packets(self) -> bytearray:
        """Consume all complete packets, and return the PUBACK packets to send."""
        data, acknowledgements = self._incomplete, bytearray()
        while True:
            try:
                start, end = _find_section(data, 1)
            except IndexError:
                return acknowledgements
            if data[0] & _TYPE == PUBLISH:  # MQTT 5, section 3.3
                # The body has a two-byte length and the topic, a packet ID if the QoS is 1, the
                # properties, and then the payload.
                offset = start + 2 + (data[start] << 8 | data[start + 1])
                topic = data[start + 2 : offset].decode(errors="replace")
                if data[0] & _QOS:
                    acknowledgements += _PUBACK_HEADER + data[offset : offset + 2]
                    offset += 2
                _, properties_end = _find_section(data, offset)
                payload, is_retained = bytes(data[properties_end:end]), bool(data[0] & _RETAIN)
                self._queue.put(Delivery(topic=topic, payload=payload, is_retained=is_retained))
            elif data.startswith(_PUBACK_HEADER):  # Without a reason code, it means success.
                self._confirm(data[start] << 8 | data[start + 1])
            else:
                self._other_packets += data[:end]
            del data[:end]


def _find_section(data: bytearray, offset: int) -> tuple[int, int]:
    """Return the bounds of the bytes whose length is the Variable Byte Integer at `offset`.

    Raises `IndexError` if they are incomplete.
    """
    length = 0
    for shift in (0, 7, 14, 21):
        byte = data[offset]
        offset += 1
        length |= (byte & 0x7F) << shift
        if not byte & 0x80:
            if offset + length > len(data):
                raise IndexError("incomplete packet")
            return offset, offset + length
    raise ValueError("the broker sent an invalid length")
