"""Connecting to a broker on a slow host."""

import asyncio
import time
from itertools import pairwise

import paho.mqtt.client as paho
import pytest
from aiomqtt import MqttError

from evictd.bus import Router
from evictd.bus.address import Address
from evictd.bus.client import CONNECT_SECONDS, connect
from evictd.bus.mqtt import MqttLink


async def test_hang_up_before_the_login_is_sent_is_a_connection_error(monkeypatch):
    """If the event loop closed the socket under the thread, paho would raise arbitrary errors."""
    send_connect, sockets = paho.Client._send_connect, []

    def send_late(client, keepalive):
        time.sleep(0.3)  # lets the event loop see the hang-up
        sockets.append(client.socket())
        return send_connect(client, keepalive)

    monkeypatch.setattr(paho.Client, "_send_connect", send_late)
    server = await asyncio.start_server(lambda _reader, writer: writer.close(), "127.0.0.1", 0)
    async with server:
        address = Address(host="127.0.0.1", port=server.sockets[0].getsockname()[1])
        with pytest.raises(MqttError, match="closed during login"):
            async with connect(address, "late"):
                pass
    assert sockets[0] is not None


@pytest.mark.looptime
async def test_attempts_that_time_out_do_not_back_off(monkeypatch):
    link, starts = MqttLink(Router(), Address(host="127.0.0.1", port=1)), []

    async def time_out():
        starts.append(asyncio.get_running_loop().time())
        await asyncio.sleep(CONNECT_SECONDS + 0.01)
        if len(starts) == 12:
            link.stop()
        raise MqttError("timed out")

    monkeypatch.setattr(link, "_run_connection", time_out)
    await link.run()
    assert max(later - earlier for earlier, later in pairwise(starts)) < CONNECT_SECONDS + 1
