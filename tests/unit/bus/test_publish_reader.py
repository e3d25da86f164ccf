"""Reading from a TLS socket, which returns one record per call."""

from collections import deque
from unittest.mock import Mock

from paho.mqtt.enums import MQTTErrorCode

from evictd.bus.publish_reader import READ_BYTES, PublishReader
from evictd.bus.receive_queue import ReceiveQueue
from lab.mqtt_packets import encode_publish


def read_once(records: deque[bytes]) -> tuple[ReceiveQueue, Mock]:
    """Return the filled queue, and the stand-in for paho."""

    def receive(_size: int) -> bytes:
        if not records:
            raise BlockingIOError
        return records.popleft()

    queue = ReceiveQueue()
    paho = Mock(return_value=MQTTErrorCode.MQTT_ERR_CONN_LOST)
    PublishReader(queue, receive=receive, acknowledge=Mock(), confirm=Mock(), run_paho=paho).read()
    return queue, paho


def test_one_read_takes_all_waiting_records() -> None:
    divided = encode_publish("b", b"second")
    queue, paho = read_once(deque([encode_publish("a", b"first"), divided[:4], divided[4:]]))
    assert [queue.take().payload, queue.take().payload] == [b"first", b"second"]
    paho.assert_not_called()


def test_one_read_ends_during_a_flood() -> None:
    records = deque([encode_publish("a", bytes(READ_BYTES // 4))] * 10)
    read_once(records)
    assert len(records) == 6


def test_message_before_a_disconnect_is_kept() -> None:
    queue, paho = read_once(deque([encode_publish("a", b"last"), b""]))
    assert queue.take().payload == b"last"
    paho.assert_called_once()
