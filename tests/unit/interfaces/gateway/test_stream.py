"""Server-Sent Events, and the limits on streams and connections."""

import asyncio
import json
import socket
from typing import Any
from urllib.parse import urlsplit

import pytest
from aiohttp import ClientPayloadError, ClientResponse
from tests.unit.interfaces.gateway.conftest import NODE_URL, TOKEN, RunningGateway
from tests.unit.interfaces.views.bus import NODE, ago
from tests.waiting import until

from evictd.interfaces.gateway import server, stream
from evictd.interfaces.views.health import node_health
from evictd_schemas import topics

URL = "/api/v1/stream"


@pytest.fixture(autouse=True)
def short_intervals(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(stream, "BATCH_SECONDS", 0.01)
    monkeypatch.setattr(stream, "KEEPALIVE_SECONDS", 0.05)


async def receive(response: ClientResponse, text: str) -> tuple[str, Any]:
    """Return the ID and data of the next frame that contains `text`."""
    while text not in (frame := (await response.content.readuntil(b"\n\n")).decode()):
        assert frame, "the stream ended"
    fields = dict(line.split(": ", 1) for line in frame.strip().split("\n"))
    return fields.get("id", ""), json.loads(fields["data"])


def emit(gateway: RunningGateway, identifier: str, message: str = "") -> None:
    event = {
        "id": identifier,
        "source": "test",
        "type": "test",
        "time": ago(0),
        "data": {"message": message},
    }
    gateway.bus.publish(topics.EVENT, event, worker="controller", reason="Evicted")


async def test_stream_sends_all_nodes_and_then_changes(gateway: RunningGateway) -> None:
    async with gateway.http.get(URL) as response:
        assert (await receive(response, "nodes"))[1]["items"][0]["node"] == NODE
        gateway.bus.observe(node="edge-8")
        assert len((await receive(response, "edge-8"))[1]["items"]) == 1
        gateway.bus.publish(topics.OBSERVATION, None, node="edge-8")
        assert (await receive(response, "edge-8"))[1]["removed"] == ["edge-8"]


async def test_silence_is_sent_as_a_change(
    gateway: RunningGateway, monkeypatch: pytest.MonkeyPatch
) -> None:
    observation = {"node": NODE, "time": ago(0), "signals": {}, "intervalSeconds": 0.01}
    observation["pods"] = []
    async with gateway.http.get(URL) as response:
        gateway.bus.publish(topics.OBSERVATION, observation)
        await receive(response, '"workloads":0')
        monkeypatch.setattr(node_health, "SILENCE_SECONDS_MIN", 0)
        assert (await receive(response, "no observation"))[1]["items"][0]["health"] == "Unknown"


async def test_reconnecting_client_gets_missed_events_once(gateway: RunningGateway) -> None:
    async with gateway.http.get(URL) as response:
        emit(gateway, "first", "two\n\nlines")
        last_id, data = await receive(response, "event: event")
        assert data["event"]["data"]["message"] == "two\n\nlines"
    emit(gateway, "first")
    emit(gateway, "second")
    assert len((await gateway.call(f"{NODE_URL}/events"))[1]["items"]) == 2
    async with gateway.http.get(URL, headers={"Last-Event-ID": last_id}) as response:
        assert (await receive(response, "event: event"))[1]["event"]["id"] == "second"


async def test_client_that_does_not_read_loses_its_slot(
    gateway: RunningGateway, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(stream, "STREAMS_MAX", 1)
    async with gateway.http.get(URL):
        assert (await gateway.call(URL))[0] == 429
        for batch in range(100):
            if not gateway.worker._stream._clients:
                break
            for number in range(100):
                emit(gateway, f"{batch}-{number}", "x" * 15_000)
            await until(lambda: not gateway.worker.state.cache._pending)
        async with gateway.http.get(URL) as response:
            assert response.status == 200


async def test_new_stream_replaces_the_oldest_on_a_quiet_node(
    gateway: RunningGateway, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(stream, "STREAMS_MAX", 2)
    async with gateway.http.get(URL) as oldest, gateway.http.get(URL) as second:
        assert (await gateway.call(URL))[0] == 429
        monkeypatch.setattr(stream, "RESERVED_SECONDS", 0)
        async with gateway.http.get(URL) as newest:
            emit(gateway, "later")
            assert await receive(newest, "later") == await receive(second, "later")
            with pytest.raises(ClientPayloadError):
                await oldest.read()


async def test_stream_that_accepts_no_data_is_closed(
    gateway: RunningGateway, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The event fits in the gateway's send buffer, so no write blocks and no backlog builds up."""
    monkeypatch.setattr(stream, "STALL_SECONDS", 0.2)
    loop, clients = asyncio.get_running_loop(), gateway.worker._stream._clients
    with socket.socket() as client:
        client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1)
        client.setblocking(False)
        await loop.sock_connect(client, ("127.0.0.1", urlsplit(gateway.worker.url).port))
        headers = f"Host: localhost\r\nAuthorization: Bearer {TOKEN}"
        await loop.sock_sendall(client, f"GET {URL} HTTP/1.1\r\n{headers}\r\n\r\n".encode())
        await until(lambda: clients)
        emit(gateway, "large", "x" * 10_000)
        await until(lambda: not clients)


async def test_idle_connection_is_closed_before_a_stream(
    gateway: RunningGateway, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(server, "CONNECTIONS_MAX", 2)
    async with gateway.http.get(URL) as response:
        reader, writer = await asyncio.open_connection(
            "127.0.0.1", urlsplit(gateway.worker.url).port
        )
        assert (await gateway.call("/healthz"))[0] == 200
        assert await reader.read() == b""
        writer.close()
        emit(gateway, "later")
        assert await receive(response, "later")
