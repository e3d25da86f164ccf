"""Connect to Home Assistant's broker, and remove what a gateway has published there."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from uuid import uuid4

import anyio
from aiomqtt import Client, MqttError, Will

from evictd.bus import client as mqtt
from evictd.bus.address import parse_address
from evictd.core.errors import InputError, PeerError
from evictd.interfaces.gateway.home_assistant.device import Topics
from evictd.system.concurrency import leaf_exceptions
from evictd_schemas.integrations import HomeAssistant

RETAINED_WAIT_SECONDS = 2.0


@asynccontextmanager
async def connect(
    settings: HomeAssistant, client_id: str, will: Will | None = None
) -> AsyncIterator[Client]:
    """Yield a connected client. Raises `PeerError` if the connection fails, even later."""
    if settings.broker is None:
        raise InputError("homeAssistant.broker is not set; set it to Home Assistant's broker URL")
    address = parse_address(settings.broker)
    address = replace(
        address,
        username=settings.user or address.username,
        password=settings.password or address.password,
    )
    try:
        async with mqtt.connect(address, client_id, will) as client:
            yield client
    except Exception as error:
        cause = leaf_exceptions(error)[0]
        if not isinstance(cause, MqttError):
            raise
        raise PeerError(f"homeAssistant.broker {address.url}: {cause}") from error


async def remove_devices(settings: HomeAssistant, gateway: str, node: str | None) -> list[str]:
    """Delete the device of one node, or all devices of a gateway, and return the nodes' names."""
    topics, nodes = Topics(settings.discovery_prefix, gateway), set()
    async with connect(settings, f"evictd-{uuid4().hex[:8]}") as client:
        await mqtt.subscribe(client, [topics.of_node("+", "state")], no_local=True)
        with anyio.move_on_after(RETAINED_WAIT_SECONDS):
            async for message in client.messages:
                nodes.add(topics.parse_node(message.topic.value))
        removed = sorted(name for name in nodes if node in (None, name))
        for name in removed:
            await client.publish(topics.discovery(name), qos=1, retain=True)
            await client.publish(topics.of_node(name, "state"), qos=1, retain=True)
        if node is None:
            await client.publish(topics.status, qos=1, retain=True)
    return removed
