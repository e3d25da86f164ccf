"""Commands that read more retained messages than the broker sends quickly, or queues at all."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing, suppress
from datetime import UTC, datetime
from pathlib import Path

import aiomqtt
import pytest
from tests.integration.doctor_runs import run_cli

from evictd.cli.connection import ALL_NODES, warn_about_dropped_messages
from evictd.client import Address, connect
from evictd.doctor.probes import broker_connection
from evictd.infra.bus.address import parse_address
from evictd_schemas import Decision, Observation, Pressure, topics
from lab.mosquitto import Mosquitto

NODES = 30
TIMEOUT_SECONDS = 2.0
CHUNK_BYTES = 128
CHUNK_SECONDS = 0.025
"""At this rate, the nodes' messages take longer than `TIMEOUT_SECONDS`."""


async def publish_nodes(broker: Mosquitto, count: int = NODES) -> None:
    now = datetime.now(UTC)
    async with connect(broker.url) as cache:
        for number in range(count):
            node = f"edge-{number}"
            observation = Observation(node=node, time=now, signals={}, pods=())
            decision = Decision(
                node=node, time=now, sequence=1, mode="act", action="None", reason="no pressure"
            )
            cache.publish(topics.OBSERVATION, observation, node)
            cache.publish(topics.DECISION, decision, node)


@asynccontextmanager
async def slow_down(broker: Mosquitto) -> AsyncIterator[Address]:
    """Relay to the broker over a slow link."""

    async def copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with closing(writer), suppress(ConnectionError):
            while data := await reader.read(CHUNK_BYTES):
                writer.write(data)
                await asyncio.sleep(CHUNK_SECONDS)

    async def relay(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        replies, requests = await asyncio.open_connection("127.0.0.1", broker.port)
        await asyncio.gather(copy(reader, requests), copy(replies, writer))

    async with await asyncio.start_server(relay, "127.0.0.1", 0) as server:
        yield Address(host="127.0.0.1", port=server.sockets[0].getsockname()[1])


async def test_client_waits_while_retained_messages_arrive(broker: Mosquitto) -> None:
    await publish_nodes(broker)
    async with slow_down(broker) as address, connect(address, seconds=TIMEOUT_SECONDS) as cache:
        assert len(cache.objects(topics.OBSERVATION)) == NODES
        assert len(cache.objects(topics.DECISION)) == NODES


async def test_doctor_waits_while_retained_messages_arrive(
    broker: Mosquitto, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(broker_connection, "TRIAL_SECONDS", TIMEOUT_SECONDS)
    await publish_nodes(broker)
    async with slow_down(broker) as address:
        probe = await broker_connection.probe_broker(address)
    assert (probe.failure, probe.listed, probe.came_back) == (None, 2 * NODES, True)


@pytest.mark.parametrize("command", ["get nodes", "status", "rank --node edge-0"])
@pytest.mark.parametrize(("queued_max", "is_truncated"), [(NODES + 5, True), (4 * NODES, False)])
def test_commands_warn_if_the_broker_drops_nodes(
    broker: Mosquitto, tmp_path: Path, command: str, queued_max: int, is_truncated: bool
) -> None:
    broker.kill()
    broker.start(queued_max=queued_max, inflight_max=5)
    asyncio.run(publish_nodes(broker))

    subcommand, *arguments = command.split()
    result = run_cli(tmp_path, *arguments, subcommand=subcommand, EVICTD_BROKER=broker.url)

    assert "Traceback" not in result.stderr
    assert ("dropped the messages of at least 10 nodes" in result.stderr) is is_truncated
    assert ("max_queued_messages" in result.stderr) is is_truncated


@pytest.mark.parametrize("queued_max", range(1, 5))
@pytest.mark.parametrize("scope", [ALL_NODES, "edge-0"])
async def test_any_loss_in_a_small_fleet_is_reported(broker, capsys, scope, queued_max):
    await asyncio.to_thread(broker.kill)
    await asyncio.to_thread(broker.start, queued_max=queued_max, inflight_max=1)
    await publish_nodes(broker, count=2)
    async with connect(broker.url) as cache:
        pressure = Pressure(
            node="edge-0", time=datetime.now(UTC), sequence=1, conditions=(), thresholds=()
        )
        cache.publish(topics.PRESSURE, pressure, "edge-0")

    address = parse_address(broker.url)
    async with connect(address, scope) as cache:
        await warn_about_dropped_messages(cache, address, scope)
        received = sum(len(cache.objects(kind)) for kind in topics.TOPICS)

    published = 5 if scope == ALL_NODES else 3
    assert received == min(published, queued_max + 1)
    assert ("dropped" in capsys.readouterr().err) is (received < published)


@pytest.mark.parametrize("payload", [b"{", b'{"signals": {"memory.available": "1Gi"}}'])
async def test_message_that_a_client_ignores_is_not_reported_as_dropped(broker, capsys, payload):
    await publish_nodes(broker, count=1)
    async with aiomqtt.Client("127.0.0.1", broker.port) as client:
        await client.publish(topics.OBSERVATION.at("edge-0"), payload, qos=1, retain=True)

    address = parse_address(broker.url)
    async with connect(address) as cache:
        await warn_about_dropped_messages(cache, address, ALL_NODES)
        assert not cache.objects(topics.OBSERVATION)
    assert "dropped" not in capsys.readouterr().err


async def test_command_continues_if_the_check_for_dropped_nodes_cannot_connect(broker, capsys):
    await publish_nodes(broker)
    address = parse_address(broker.url)
    async with connect(address) as cache:
        await asyncio.to_thread(broker.kill)
        await warn_about_dropped_messages(cache, address, ALL_NODES)
        assert len(cache.objects(topics.DECISION)) == NODES
    assert "dropped" not in capsys.readouterr().err
