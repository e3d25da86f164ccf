"""A paused connection is woken late, except by a flood or a disconnect."""

import select
import socket

import anyio
import pytest

from evictd.bus.read_pause import WAITING_BYTES_MAX, ReadPause


@pytest.fixture
def connection():
    with (
        socket.create_server(("127.0.0.1", 0)) as server,
        socket.create_connection(server.getsockname()) as client,
        server.accept()[0] as broker,
    ):
        client.setblocking(False)
        broker.setblocking(False)
        broker.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 2 * WAITING_BYTES_MAX)
        yield client, broker


def is_readable(client, seconds):
    """This blocks the event loop, so the pause cannot end meanwhile."""
    return bool(select.select([client], [], [], seconds)[0])


async def test_messages_arrive_together_when_the_pause_ends(connection):
    client, broker = connection
    ReadPause(client).begin()
    broker.sendall(b"request")
    assert not is_readable(client, 0.01)
    with anyio.fail_after(10):
        await anyio.wait_readable(client)
    assert client.recv(100) == b"request"


async def test_flood_is_not_held_back(connection):
    client, broker = connection
    ReadPause(client).begin()
    broker.sendall(bytes(WAITING_BYTES_MAX))
    assert is_readable(client, 10)


async def test_disconnect_is_not_held_back(connection):
    client, broker = connection
    ReadPause(client).begin()
    broker.close()
    assert is_readable(client, 10)
