"""The client library against a real broker.

A client may be read-only, so it detects the end of the retained snapshot by a pause.
"""

import asyncio
import signal
import time
from typing import Any

import pytest
from aiomqtt import Client, ProtocolVersion

from evictd.bus.client import QUIET_SECONDS
from evictd.client import Cache, Delivery, connect
from evictd.core.errors import PeerError
from evictd_schemas import OperatorCommand, topics

COMMAND_LEVELS = {"domain": "acme.io", "key": "person", "name": "hold"}


async def publish_holds(broker: Any) -> None:
    async with Client("127.0.0.1", broker.port, protocol=ProtocolVersion.V5) as client:
        for number in range(500):
            topic = topics.OPERATOR_COMMAND.at(
                "edge-7", domain="acme.io", key="person", name=f"w{number}"
            )
            await client.publish(topic, b'{"verb":"Hold"}', qos=1, retain=True)


async def test_snapshot_is_complete_after_connecting(broker: Any) -> None:
    await publish_holds(broker)
    async with connect(broker.url) as cache:
        assert len(cache.objects(topics.OPERATOR_COMMAND)) == 500
        assert cache.authoritative


async def test_snapshot_is_complete_if_the_broker_stalls(
    broker: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The broker sends 100 messages at a time, so a stall looks like the end of the snapshot."""
    await publish_holds(broker)
    deliver = Cache.deliver

    def stall_broker_once(cache: Cache, delivery: Delivery) -> None:
        monkeypatch.setattr(Cache, "deliver", deliver)
        broker.signal(signal.SIGSTOP)
        asyncio.get_running_loop().call_later(3 * QUIET_SECONDS, broker.signal, signal.SIGCONT)
        deliver(cache, delivery)

    monkeypatch.setattr(Cache, "deliver", stall_broker_once)
    async with connect(broker.url) as cache:
        assert len(cache.objects(topics.OPERATOR_COMMAND)) == 500


async def test_snapshot_may_take_longer_than_the_timeout(broker, monkeypatch):
    """Decoding the messages of a large fleet takes many seconds, although the broker is up."""
    await publish_holds(broker)
    deliver = Cache.deliver

    def deliver_slowly(cache, delivery):
        end = time.monotonic() + 0.01
        while time.monotonic() < end:
            pass
        deliver(cache, delivery)

    monkeypatch.setattr(Cache, "deliver", deliver_slowly)
    async with connect(broker.url, seconds=3) as cache:
        assert len(cache.objects(topics.OPERATOR_COMMAND)) == 500


async def test_broker_that_falls_silent_during_the_snapshot_is_an_error(broker, monkeypatch):
    await publish_holds(broker)
    monkeypatch.setattr(Cache, "deliver", lambda *_: broker.signal(signal.SIGSTOP))
    try:
        with pytest.raises(PeerError, match="no response"):
            async with connect(broker.url, seconds=2):
                pass
    finally:
        broker.signal(signal.SIGCONT)


async def test_snapshot_completes_during_live_traffic(broker: Any) -> None:
    """Near a threshold, a node publishes ten observations per second, so traffic never pauses."""
    topic = topics.OPERATOR_COMMAND.at("edge-7", **COMMAND_LEVELS)

    finished = asyncio.Event()

    async def keep_publishing(client: Client) -> None:
        while not finished.is_set():
            await client.publish(topic, b'{"verb":"Hold"}', qos=1, retain=True)
            await asyncio.sleep(0.05)

    async with Client("127.0.0.1", broker.port, protocol=ProtocolVersion.V5) as client:
        publisher = asyncio.ensure_future(keep_publishing(client))
        async with connect(broker.url, seconds=20) as cache:
            assert cache.get(
                topics.OPERATOR_COMMAND, "edge-7", **COMMAND_LEVELS
            ) == OperatorCommand(verb="Hold")
        finished.set()
        await publisher


async def test_publishes_are_flushed_on_exit(broker: Any) -> None:
    async with connect(broker.url) as cache:
        cache.publish(
            topics.OPERATOR_COMMAND, OperatorCommand(verb="Hold"), "edge-7", **COMMAND_LEVELS
        )
    async with connect(broker.url, "edge-7") as cache:
        assert cache.get(topics.OPERATOR_COMMAND, "edge-7", **COMMAND_LEVELS) == OperatorCommand(
            verb="Hold"
        )


async def test_watch_receives_live_changes(broker: Any) -> None:
    async with connect(broker.url) as reader:
        changes = reader.watch(topics.OPERATOR_COMMAND)
        next_change = asyncio.ensure_future(anext(changes))
        async with connect(broker.url) as writer:
            writer.publish(
                topics.OPERATOR_COMMAND, OperatorCommand(verb="Hold"), "edge-7", **COMMAND_LEVELS
            )
        change = await asyncio.wait_for(next_change, 10)
        await changes.aclose()
    assert change.found is not None
    assert (change.found.message, change.is_retained) == (OperatorCommand(verb="Hold"), False)


async def test_connection_error_names_the_broker(unreachable_url: str) -> None:
    with pytest.raises(PeerError, match=rf"no broker at {unreachable_url}: .*refused"):
        async with connect(unreachable_url, seconds=2):
            pass
