"""The broker feature tests of `evictd doctor`, on Mosquitto with and without defects."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing, suppress
from pathlib import Path

import pytest
from tests.integration.doctor_runs import parse_findings, run_cli

from evictd.bus.address import Address, parse_address
from evictd.bus.client import connect
from evictd.interfaces.doctor.checks.broker_features import check_features
from evictd.interfaces.doctor.probes.broker_connection import probe_broker
from evictd.interfaces.doctor.probes.broker_features import Feature, probe_features
from lab.mosquitto import Mosquitto


@asynccontextmanager
async def imitate_rabbitmq(broker: Mosquitto) -> AsyncIterator[Address]:
    """Relay to Mosquitto, turning dots into slashes and withholding wildcard retained messages."""

    async def copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with closing(writer), suppress(ConnectionError):
            while data := await reader.read(1 << 16):
                writer.write(data.replace(b"evictd.io", b"evictd/io").replace(b"/+\x01", b"/+\x21"))

    async def relay(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        replies, requests = await asyncio.open_connection("127.0.0.1", broker.port)
        await asyncio.gather(copy(reader, requests), copy(replies, writer))

    async with await asyncio.start_server(relay, "127.0.0.1", 0) as server:
        yield Address(host="127.0.0.1", port=server.sockets[0].getsockname()[1])


async def test_missing_features_are_problems_and_nothing_stays_retained(broker: Mosquitto) -> None:
    async with imitate_rabbitmq(broker) as address:
        results = await probe_features(address)
    missing = {feature for feature in Feature if not results[feature]}
    assert missing == {Feature.WILDCARD_RETAINED, Feature.TOPIC_NAMES}
    assert [finding.state for finding in check_features(results)] == ["problem"] * 2
    assert (await probe_broker(parse_address(broker.url))).listed == 0


@pytest.mark.parametrize(("access", "state"), [("readwrite", "ok"), ("read", "note")])
def test_broker_flag_is_probed_despite_invalid_configuration(
    broker: Mosquitto, tmp_path: Path, access: str, state: str
) -> None:
    broker.kill()
    broker.start(acl=f"topic {access} evictd/v1/#\n")
    file = tmp_path / "evictd.yaml"
    file.write_text("mode: never\n")
    result = run_cli(tmp_path, "--config", str(file), "--broker", broker.url, "-o", "json")
    assert [item["state"] for item in parse_findings(result)["broker features"]] == [state]


async def test_probe_finishes_on_a_broker_that_is_never_quiet(broker: Mosquitto) -> None:
    address = parse_address(broker.url)
    async with connect(address, "busy") as client:
        probing = asyncio.create_task(probe_broker(address))
        while not (await asyncio.wait([probing], timeout=0.02))[0]:
            await client.publish("evictd/v1/busy/observation", b"{}")
    assert probing.result().came_back
