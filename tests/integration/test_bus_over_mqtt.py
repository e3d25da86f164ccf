"""Run the bus contract tests on two routers connected through a real broker."""

import asyncio
from collections.abc import AsyncIterator
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any
from unittest.mock import AsyncMock

import pytest
from aiomqtt import Client, ProtocolVersion
from tests.integration.link_endpoints import STATUS, CommandRecorder, StubEvictor, running
from tests.unit.bus.bus_contract import NODE, BusContract, Pair

from evictd.bus import Router, mqtt
from evictd.bus.address import parse_address
from evictd.bus.mqtt import MqttLink
from evictd.bus.presence import Presence, ProcessIdentity
from evictd.bus.revision_counter import Epoch
from evictd_schemas.topics import Role


@dataclass
class BrokerPair(Pair):
    port: int

    async def retained_by_others(self, topic: str, payload: bytes) -> None:
        async with Client("127.0.0.1", self.port, protocol=ProtocolVersion.V5) as client:
            await client.publish(topic, payload, qos=1, retain=True)


@pytest.fixture
async def pair(broker: Any) -> AsyncIterator[Any]:
    """The routers of a controller and a responder, each with a separate MQTT connection."""
    endpoints = []
    async with asyncio.TaskGroup() as links:
        for role in (Role.CONTROLLER, Role.RESPONDER):
            identity = ProcessIdentity(
                node=NODE,
                worker=role.value,
                roles=(role,),
                start_time=datetime.now(UTC),
            )
            router = Router()
            link = MqttLink(router, parse_address(broker.url), Presence(identity, Epoch(1)))
            links.create_task(link.run())
            endpoints.append((router, link))
        for _, link in endpoints:
            await asyncio.wait_for(link.connected.wait(), 10)
        yield BrokerPair(*(router for router, _ in endpoints), broker.port)
        for _, link in endpoints:
            link.stop()


async def test_own_status_is_never_subscribed_to_with_no_local(broker, monkeypatch) -> None:
    """Mosquitto 2.0 ignores that option of a repeated subscription, but other brokers apply it."""
    subscribe = AsyncMock(wraps=mqtt.subscribe)
    monkeypatch.setattr(mqtt, "subscribe", subscribe)
    process = StubEvictor(broker.url)
    process.router.attach(CommandRecorder(filters=(STATUS,)))

    async with running(process):
        link_client = subscribe.call_args.args[0]
        calls = [call for call in subscribe.call_args_list if call.args[0] is link_client]

    assert [call.kwargs["no_local"] for call in calls if STATUS in call.args[1]] == [False]


class TestLinkedRouters(BusContract):
    """Each message crosses the broker."""
