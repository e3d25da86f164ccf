"""Behavior that MQTT 5 allows but Mosquitto does not show, against a fake broker."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import closing, suppress

import pytest
from tests.integration.link_endpoints import STATUS, StubEvictor, command_topic, running

from evictd.bus import Delivery, mqtt
from evictd_schemas import topics
from lab.mqtt_packets import encode_publish, with_length

RECEIVE_MAXIMUM = 3
RETAINED = Delivery(topic=command_topic("hold"), payload=b"x" * 200_000, is_retained=True)
CONNECT, PUBLISH, SUBSCRIBE, UNSUBSCRIBE = 1, 3, 8, 10


class FakeBroker:
    """Acknowledges slowly, drops the first marker and lets the second overtake a snapshot."""

    def __init__(self) -> None:
        self.url = ""
        self.statuses = self.unacknowledged = self.unacknowledged_peak = 0

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with closing(writer), suppress(asyncio.IncompleteReadError, ConnectionError):
            while True:
                header = await reader.readexactly(2)
                while header[-1] & 0x80:
                    header += await reader.readexactly(1)
                length = sum((byte & 0x7F) << 7 * index for index, byte in enumerate(header[1:]))
                kind, body = header[0] >> 4, await reader.readexactly(length)
                if kind == CONNECT:
                    writer.write(b"\x20\x06\x00\x00\x03\x21" + RECEIVE_MAXIMUM.to_bytes(2))
                elif kind in (SUBSCRIBE, UNSUBSCRIBE):
                    codes = bytes(body.count(topics.ROOT.encode()))  # One for each filter.
                    writer.write(bytes([kind + 1 << 4]) + with_length(body[:2] + b"\0" + codes))
                elif kind == PUBLISH:
                    self.receive(body, writer)

    def receive(self, body: bytes, writer: asyncio.StreamWriter) -> None:
        later, end = asyncio.get_running_loop().call_later, 2 + int.from_bytes(body[:2])
        self.unacknowledged += 1
        self.unacknowledged_peak = max(self.unacknowledged_peak, self.unacknowledged)
        later(0.02, self.acknowledge, body[end : end + 2], writer)
        if body[2:end].decode() == STATUS:
            self.statuses += 1
            if self.statuses == 2:
                writer.write(encode_publish(STATUS, body[end + 3 :]))
                packet = encode_publish(
                    RETAINED.topic, RETAINED.payload, 7, retain=True, properties=b"\x01\x01"
                )
                later(0.05, writer.write, packet[:2])
                later(0.1, writer.write, packet[2:])

    def acknowledge(self, packet_id: bytes, writer: asyncio.StreamWriter) -> None:
        self.unacknowledged -= 1
        writer.write(b"\x40\x02" + packet_id)


@pytest.fixture
async def fake(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[FakeBroker]:
    monkeypatch.setattr(mqtt, "MARKER_RETRY_SECONDS", 0.1)
    broker = FakeBroker()
    async with await asyncio.start_server(broker.serve, "127.0.0.1", 0) as server:
        broker.url = f"mqtt://127.0.0.1:{server.sockets[0].getsockname()[1]}"
        yield broker


async def test_publishes_respect_receive_maximum(fake: FakeBroker) -> None:
    async with running(StubEvictor(fake.url)) as process:
        for number in range(30):
            process.publish(command_topic(str(number)), b"{}")
        await process.link.outbox.drained()
    assert fake.unacknowledged_peak == RECEIVE_MAXIMUM


async def test_snapshot_includes_messages_that_follow_the_marker(
    fake: FakeBroker, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(mqtt, "MARKER_QUIET_SECONDS", 1.0)
    async with running(StubEvictor(fake.url)) as process:
        assert process.recorder.received == [RETAINED]
