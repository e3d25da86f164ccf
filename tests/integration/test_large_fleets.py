"""Commands that read more retained messages than the broker sends quickly, or queues at all."""

import asyncio
import subprocess
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing, suppress
from datetime import UTC, datetime
from pathlib import Path

import aiomqtt
import pytest
from tests.integration.doctor_runs import run_cli

from evictd.bus.address import parse_address
from evictd.client import Address, connect
from evictd.client.cache import ALL_NODES
from evictd.core.protocol.constants import CENTRAL_NODE
from evictd.interfaces.cli.connection import warn_about_dropped_messages
from evictd.interfaces.doctor.probes import broker_connection
from evictd_schemas import Decision, NodeCondition, Observation, Pressure, WorkerStatus, topics
from lab.mosquitto import Mosquitto

NODES = 30
TIMEOUT_SECONDS = 2.0
CHUNK_BYTES = 128
CHUNK_SECONDS = 0.025
"""At this rate, the nodes' messages take longer than `TIMEOUT_SECONDS`."""


def count_deliverable(queued_max, inflight_max):
    """Return how many retained messages Mosquitto sends to a client before it drops the rest."""
    usage = subprocess.run(["mosquitto", "-h"], capture_output=True, text=True, check=False).stdout
    windows = 1 if "version 2.0." in usage else 2
    return queued_max + windows * inflight_max


async def publish_nodes(broker: Mosquitto, count: int = NODES, **settings: str) -> None:
    now = datetime.now(UTC)
    async with connect(broker.url) as cache:
        for number in range(count):
            node = f"edge-{number}"
            observation = Observation(node=node, time=now, signals={}, pods=())
            decision = Decision(
                node=node,
                time=now,
                sequence=1,
                mode="act",
                action="None",
                reason="no pressure",
                **settings,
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


@pytest.mark.parametrize("command", ["get nodes", "status", "rank --node missing"])
@pytest.mark.parametrize(("queued_max", "is_truncated"), [(NODES + 5, True), (4 * NODES, False)])
def test_commands_warn_if_the_broker_drops_nodes(
    broker: Mosquitto, tmp_path: Path, command: str, queued_max: int, is_truncated: bool
) -> None:
    broker.kill()
    broker.start(queued_max=queued_max, inflight_max=5)
    asyncio.run(publish_nodes(broker))

    subcommand, *arguments = command.split()
    result = run_cli(tmp_path, *arguments, subcommand=subcommand, EVICTD_BROKER=broker.url)

    lost = NODES - count_deliverable(queued_max, inflight_max=5) // 2  # two messages per node
    assert "Traceback" not in result.stderr
    assert (f"dropped the messages of at least {lost} nodes" in result.stderr) is is_truncated
    assert ("max_queued_messages" in result.stderr) is is_truncated


async def publish_worker(broker, node, status="ready", serves=()):
    worker = WorkerStatus(worker=topics.ALL, status=status, serves=serves)
    async with connect(broker.url) as cache:
        cache.publish(topics.WORKER, worker, node, worker=topics.ALL)


@pytest.mark.parametrize("command", ["status", "rank", "get nodes"])
def test_command_for_one_node_reads_it_although_the_fleet_overflows_the_queue(
    broker, tmp_path, command
):
    node = f"edge-{NODES - 1}"
    broker.kill()
    broker.start(queued_max=5, inflight_max=5)
    asyncio.run(publish_nodes(broker))
    asyncio.run(publish_worker(broker, node))

    subcommand, *arguments = *command.split(), "--node", node
    result = run_cli(tmp_path, *arguments, subcommand=subcommand, EVICTD_BROKER=broker.url)

    assert (result.returncode, result.stderr) == (0, "")
    assert node in result.stdout


def test_status_names_the_node_whose_workers_serve_the_selected_one(broker, tmp_path):
    asyncio.run(publish_nodes(broker, count=2))
    asyncio.run(publish_worker(broker, "edge-0", serves=("edge-*",)))

    result = run_cli(tmp_path, "--node", "edge-1", subcommand="status", EVICTD_BROKER=broker.url)

    assert "managed by evictd on node edge-0" in result.stdout


@pytest.mark.parametrize("command", ["status", "rank", "explain web"])
@pytest.mark.parametrize("has_worker", [False, True])
def test_error_for_an_unobserved_node_names_a_few_known_ones(broker, tmp_path, command, has_worker):
    asyncio.run(publish_nodes(broker))
    if has_worker:
        asyncio.run(publish_worker(broker, "missing"))

    subcommand, *arguments = *command.split(), "--node", "missing"
    result = run_cli(tmp_path, *arguments, subcommand=subcommand, EVICTD_BROKER=broker.url)

    assert result.returncode == 4
    assert "no observation for node missing; known nodes: edge-0, edge-1, " in result.stderr
    assert result.stderr.endswith(" and 10 more\n")


@pytest.mark.parametrize("node", [CENTRAL_NODE, "edge-0"])
@pytest.mark.parametrize(("queued_max", "exit_code"), [(NODES + 5, 5), (8 * NODES, 0)])
def test_check_fails_if_the_broker_drops_nodes(broker, tmp_path, node, queued_max, exit_code):
    async def publish_pressure():
        calm = NodeCondition(
            type="MemoryPressure",
            status="False",
            reason="",
            message="",
            last_transition_time=datetime.now(UTC),
        )
        async with connect(broker.url) as cache:
            for name in (f"edge-{number}" for number in range(NODES)):
                pressure = Pressure(
                    node=name, time=datetime.now(UTC), sequence=1, conditions=(calm,), thresholds=()
                )
                cache.publish(topics.PRESSURE, pressure, name)

    broker.kill()
    broker.start(queued_max=queued_max, inflight_max=5)
    asyncio.run(publish_nodes(broker))
    asyncio.run(publish_pressure())

    result = run_cli(
        tmp_path, "--check", subcommand="status", EVICTD_BROKER=broker.url, EVICTD_NODE=node
    )

    assert result.returncode == exit_code, result.stdout + result.stderr
    assert ("dropped the messages" in result.stderr) is bool(exit_code)
    assert "edge-0" in result.stdout
    assert "does not answer" not in result.stdout


@pytest.mark.parametrize("command", ["rank", "rank -o json"])
@pytest.mark.parametrize("status", ["ready", "lost"])
def test_rank_warns_if_the_node_is_unknown(broker, tmp_path, command, status):
    asyncio.run(publish_nodes(broker, count=1))
    asyncio.run(publish_worker(broker, "edge-0", status=status))

    subcommand, *arguments = *command.split(), "--node", "edge-0"
    result = run_cli(tmp_path, *arguments, subcommand=subcommand, EVICTD_BROKER=broker.url)

    assert result.returncode == 0
    assert ("edge-0, which is Unknown: evictd is not connected" in result.stderr) is (
        status == "lost"
    )


@pytest.mark.parametrize(
    ("variables", "candidates"),
    [
        ({"EVICTD_NODE": CENTRAL_NODE}, "all"),
        ({"EVICTD_NODE": CENTRAL_NODE, "EVICTD_CANDIDATES": "auto"}, "auto"),
        (
            {"EVICTD_NODE": CENTRAL_NODE, "EVICTD_NODES": "[{match: edge-0, candidates: auto}]"},
            "auto",
        ),
        ({"EVICTD_NODE": "edge-0"}, "labelled"),
    ],
)
def test_rank_at_the_center_uses_the_candidates_of_the_node(
    broker, tmp_path, variables, candidates
):
    asyncio.run(publish_nodes(broker, count=1, candidates="all"))

    result = run_cli(
        tmp_path, "--node", "edge-0", subcommand="rank", EVICTD_BROKER=broker.url, **variables
    )

    assert f"candidates: {candidates}\n" in result.stdout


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
    deliverable = await asyncio.to_thread(count_deliverable, queued_max, inflight_max=1)
    assert received == min(published, deliverable)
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
