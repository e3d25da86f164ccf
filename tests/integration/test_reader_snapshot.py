"""A command gets every retained message, and on Mosquitto does not wait for a pause."""

import asyncio

import anyio
import pytest

from evictd.bus import Router
from evictd.bus.address import parse_address
from evictd.bus.client import QUIET_SECONDS, connect
from evictd.bus.mqtt import MqttLink
from evictd_schemas import topics
from lab.mosquitto import Mosquitto

NODES = 300
ENDLESS_SECONDS = 3600


@pytest.mark.parametrize("qos", [0, 1])
@pytest.mark.parametrize("inflight_max", [1, 100])
@pytest.mark.parametrize(
    ("acl", "size", "quiet_seconds"),
    [
        pytest.param(None, 200, ENDLESS_SECONDS, id="no pause"),
        # Mosquitto 2.0 holds its version back if the subscription finds the socket full.
        pytest.param(None, 20_000, QUIET_SECONDS, id="full socket"),
        pytest.param("topic readwrite evictd/#\n", 200, QUIET_SECONDS, id="version denied"),
    ],
)
async def test_snapshot_is_whole(tmp_path, *, qos, inflight_max, acl, size, quiet_seconds):
    broker = Mosquitto(tmp_path)
    await asyncio.to_thread(broker.start, acl=acl, inflight_max=inflight_max)
    address = parse_address(broker.url)
    published = {topics.DECISION.at(f"node-{number}") for number in range(NODES)}
    try:
        async with connect(address, "writer") as writer:
            for topic in published:
                await writer.publish(topic, b"{}".ljust(size), qos=qos, retain=True)
            await writer.publish("evictd/flushed", qos=1)

        router = Router()
        filters = [topics.DECISION.everywhere()]
        link = MqttLink(router, address, filters=filters, quiet_seconds=quiet_seconds)
        with anyio.fail_after(60):
            async with link.running(30):
                assert router.retained.keys() == published
    finally:
        await asyncio.to_thread(broker.kill)
