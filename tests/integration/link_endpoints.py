"""Endpoints for `MqttLink` tests: a stub evictor process and an external MQTT client."""

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any

import msgspec
from aiomqtt import Client, ProtocolVersion
from tests import bus_recorder

from evictd.bus import Router
from evictd.bus.address import parse_address
from evictd.bus.mqtt import MqttLink
from evictd.bus.presence import Presence, ProcessIdentity, output_filters
from evictd.bus.retained_loss_detection import Revision
from evictd.bus.revision_counter import Epoch
from evictd_schemas import WorkerStatus, topics
from evictd_schemas.topics import ParsedTopic, Role

NODE = "edge-7"
DECISION = topics.DECISION.at(NODE)
STATUS = topics.WORKER.at(NODE, worker="evictor")
COMMAND_FILTER = topics.OPERATOR_COMMAND.everywhere(NODE)


def command_topic(name: str) -> str:
    return topics.OPERATOR_COMMAND.at(NODE, domain="acme.io", key="person", name=name)


@dataclass(eq=False)
class CommandRecorder(bus_recorder.BusRecorder):
    filters: Sequence[str] = (COMMAND_FILTER,)


class StubEvictor:
    """The router and MQTT link of an evictor process, without its decision logic."""

    def __init__(
        self,
        url: str,
        *,
        epoch: int = 100,
        machine: str = "",
        role: Role = Role.EVICTOR,
        known: dict[str, Revision] | None = None,
    ) -> None:
        self.router = Router()
        self.epoch = Epoch(epoch)
        self.recorder = CommandRecorder()
        self.newer_revisions: list[Revision] = []
        identity = ProcessIdentity(
            node=NODE,
            worker=role.value,
            roles=(role,),
            start_time=datetime.now(UTC),
            machine=machine,
        )
        self.link = MqttLink(
            self.router,
            parse_address(url),
            Presence(identity, self.epoch),
            filters=output_filters(role, NODE),
            known=known,
            on_conflict=self._on_newer_revision,
        )
        self.router.attach(self.recorder)

    def _on_newer_revision(self, _topic: ParsedTopic[Any], revision: Revision) -> bool:
        self.newer_revisions.append(revision)
        self.epoch.raise_above(revision.epoch)
        return True

    def publish(self, topic: str, payload: bytes) -> None:
        self.router.publish(topic, payload, retain=True, publisher=self.recorder)


@asynccontextmanager
async def running(process: StubEvictor) -> AsyncIterator[StubEvictor]:
    task = asyncio.create_task(process.link.run())
    try:
        await asyncio.wait_for(process.link.connected.wait(), 10)
        yield process
    finally:
        process.link.stop()
        await task


class ExternalClient:
    """A plain MQTT client that records every message under `evictd/`."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self.latest: dict[str, bytes] = {}
        self.history: list[tuple[str, bytes]] = []

    async def read(self) -> None:
        async for message in self._client.messages:
            self.latest[message.topic.value] = message.payload
            self.history.append((message.topic.value, message.payload))

    async def publish(self, topic: str, payload: bytes) -> None:
        await self._client.publish(topic, payload, qos=1, retain=True)

    def status(self) -> WorkerStatus | None:
        payload = self.latest.get(STATUS)
        return msgspec.json.decode(payload, type=WorkerStatus) if payload else None


@asynccontextmanager
async def external_client(broker: Any) -> AsyncIterator[ExternalClient]:
    async with Client("127.0.0.1", broker.port, protocol=ProtocolVersion.V5) as client:
        await client.subscribe("evictd/#", qos=1)
        external = ExternalClient(client)
        reader = asyncio.create_task(external.read())
        yield external
        reader.cancel()
        await asyncio.wait([reader])


def encode_status(**fields: Any) -> bytes:
    return msgspec.json.encode(WorkerStatus(worker="evictor", **fields))
