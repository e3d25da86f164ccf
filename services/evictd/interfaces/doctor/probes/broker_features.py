"""Test the MQTT features that evictd needs and that some brokers lack.

Each test uses its own topic, which no worker reads. Retained test messages are deleted afterwards,
and also expire in case this process is killed.
"""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from enum import StrEnum
from uuid import uuid4

import anyio
from aiomqtt import Client, Message, MqttError, Will
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties

from evictd.bus.address import Address
from evictd.bus.client import (
    QUIET_SECONDS,
    SubscriptionRefusedError,
    connect,
    drop_connection,
    subscribe,
)
from evictd_schemas.topics import ROOT

DELIVERY_SECONDS = 3.0
EXPIRY_SECONDS = 60
FILTERS = 40
"""More than `evictd up` sends in one SUBSCRIBE packet."""
PAYLOAD = b"?"


class Feature(StrEnum):
    """An MQTT feature, as named in findings."""

    WILDCARD_RETAINED = "retained messages for wildcard subscriptions"
    DELETION = "deleting retained messages"
    TOPIC_NAMES = "topics with dots and nine levels"
    MANY_FILTERS = "many filters in one subscription"
    NO_LOCAL = "the No Local subscription option"
    WILL = "last will messages"


@dataclass(frozen=True)
class _FeatureTest:
    """Each test returns whether the feature works, or None if the login cannot test it."""

    address: Address
    client: Client
    name: str

    @property
    def topic(self) -> str:
        return f"{ROOT}/{self.name}/trial"

    async def test_wildcard_retained(self) -> bool:
        async with self._deleting_afterwards():
            await self._retain()
            await subscribe(self.client, [f"{ROOT}/{self.name}/+"], no_local=False)
            message = await self._receive(DELIVERY_SECONDS)
        return message is not None and message.retain

    async def test_deletion(self) -> bool:
        async with self._deleting_afterwards():
            await self._retain()
        await subscribe(self.client, [self.topic], no_local=False)
        message = await self._receive(QUIET_SECONDS)
        return message is None or not message.retain

    async def test_topic_names(self) -> bool | None:
        topic = f"{ROOT}/{self.name}/a/evictd.io/b/c/d/trial"
        await subscribe(self.client, [f"{ROOT}/{self.name}/#"], no_local=False)
        await self.client.publish(topic, PAYLOAD, qos=1)
        message = await self._receive(DELIVERY_SECONDS)
        return None if message is None else message.topic.value == topic

    async def test_many_filters(self) -> bool:
        filters = [f"{ROOT}/{self.name}-{number}/trial" for number in range(FILTERS)]
        await subscribe(self.client, filters, no_local=False)
        return True

    async def test_no_local(self) -> bool:
        await subscribe(self.client, [self.topic], no_local=True)
        await self.client.publish(self.topic, PAYLOAD, qos=1)
        return await self._receive(QUIET_SECONDS) is None

    async def test_will(self) -> bool:
        await subscribe(self.client, [self.topic], no_local=False)
        expiry = _build_expiry(PacketTypes.WILLMESSAGE)
        will = Will(self.topic, PAYLOAD, qos=1, retain=True, properties=expiry)
        async with self._deleting_afterwards():
            with suppress(MqttError):
                async with connect(self.address, f"evictd-{self.name}-will", will) as lost:
                    drop_connection(lost)
                    await anext(lost.messages)  # raises once the client notices
            return await self._receive(DELIVERY_SECONDS) is not None

    async def _retain(self) -> None:
        expiry = _build_expiry(PacketTypes.PUBLISH)
        await self.client.publish(self.topic, PAYLOAD, qos=1, retain=True, properties=expiry)

    @asynccontextmanager
    async def _deleting_afterwards(self) -> AsyncIterator[None]:
        try:
            yield
        finally:
            with anyio.CancelScope(shield=True):
                await self.client.publish(self.topic, b"", qos=1, retain=True)

    async def _receive(self, seconds: float) -> Message | None:
        with anyio.move_on_after(seconds):
            return await anext(self.client.messages)
        return None


_TESTS = {
    Feature.WILDCARD_RETAINED: _FeatureTest.test_wildcard_retained,
    Feature.DELETION: _FeatureTest.test_deletion,
    Feature.TOPIC_NAMES: _FeatureTest.test_topic_names,
    Feature.MANY_FILTERS: _FeatureTest.test_many_filters,
    Feature.NO_LOCAL: _FeatureTest.test_no_local,
    Feature.WILL: _FeatureTest.test_will,
}


async def probe_features(address: Address) -> dict[Feature, bool | None]:
    """Return whether each feature works; None if it could not be tested.

    The login must already have received the test message of `probe_broker`.
    """
    results: dict[Feature, bool | None] = dict.fromkeys(_TESTS)

    async def run(feature: Feature) -> None:
        name = f"doctor-{uuid4().hex[:8]}"
        with suppress(MqttError, OSError):
            async with connect(address, f"evictd-{name}", log_refusals=False) as client:
                try:
                    results[feature] = await _TESTS[feature](_FeatureTest(address, client, name))
                except SubscriptionRefusedError:
                    results[feature] = None
                except MqttError:  # Brokers disconnect a client that uses a missing feature.
                    results[feature] = False

    async with anyio.create_task_group() as tasks:
        for feature in _TESTS:
            tasks.start_soon(run, feature)
    return results


def _build_expiry(packet_type: int) -> Properties:
    properties = Properties(packet_type)  # type: ignore[no-untyped-call]
    properties.MessageExpiryInterval = EXPIRY_SECONDS
    return properties
