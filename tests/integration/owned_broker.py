"""Inspect the broker that evictd has started."""

import asyncio
import os
import pwd

from aiomqtt import Client, ProtocolVersion

from evictd.bus.address import Address
from evictd.bus.broker import OwnedBroker
from evictd_schemas import topics

NODE = "edge-7"
OBSERVATION = topics.OBSERVATION.at(NODE)
DECISION = topics.DECISION.at(NODE)


def client(address: Address) -> Client:
    return Client(
        address.host,
        address.port,
        username=address.username,
        password=address.password,
        protocol=ProtocolVersion.V5,
    )


async def retained(broker: OwnedBroker) -> dict[str, bytes]:
    """Return the retained messages that the operator can read."""
    messages: dict[str, bytes] = {}
    marker = f"{topics.ROOT}/marker/observation"
    async with client(broker.address("operator")) as operator:
        await operator.subscribe("evictd/#", qos=1)
        await operator.publish(marker, b"x", qos=1)
        async for message in operator.messages:
            if message.topic.value == marker:
                return messages
            messages[message.topic.value] = bytes(message.payload)
    raise AssertionError("the connection ended")


def find_broker_uid() -> int:
    return pwd.getpwnam("mosquitto").pw_uid if os.geteuid() == 0 else os.geteuid()


async def read_uid(broker: OwnedBroker) -> int:
    return (await asyncio.to_thread(os.stat, f"/proc/{broker.pid}")).st_uid
