"""Truncated or invalid engine responses raise `PeerError` and no other exception."""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from datetime import UTC, datetime
from typing import Any

import pytest
from tests.unit.runtimes.docker.endpoints import DISCOVERY
from tests.unit.runtimes.docker.engine_double import EngineDouble

from evictd.core.errors import PeerError
from evictd.interfaces.doctor.probes.engine_api import probe_engine
from evictd.runtimes.docker import DockerRuntime, Engine
from evictd.runtimes.docker.stats import StatsReader

pytestmark = pytest.mark.slow

ID = "1" * 64
CALLS: dict[str, Callable[[Engine], Awaitable[Any]]] = {
    "information": lambda engine: engine.information(),
    "containers": lambda engine: engine.containers(),
    "inspect": lambda engine: engine.inspect(ID),
    "image": lambda engine: engine.image("web:1"),
    "statistics": lambda engine: engine.statistics(ID),
    "stop": lambda engine: engine.stop(ID, 0),
    "start": lambda engine: engine.start(ID),
    "images": lambda engine: engine.images(),
    "dangling images": lambda engine: engine.dangling_images(),
    "build cache": lambda engine: engine.build_cache(),
    "removal of an image": lambda engine: engine.remove_image("web:1"),
    "removal of a container": lambda engine: engine.remove_container(ID),
    "size": lambda engine: engine.layer_bytes(ID),
    "image prune": lambda engine: engine.prune_dangling_images(),
    "build prune": lambda engine: engine.prune_build_cache(),
    "events": lambda engine: anext(engine.events(None), None),
}
GARBAGE = [
    b"",
    b"\n",
    b"null",
    b"{}",
    b"[]",
    b"[null]",
    b"[[]]",
    b"[7]",
    b"7",
    b'"text"',
    b"<html>502</html>",
    b'{"Id":',
    b'[{"Id": 7, "Names": 7}]',
    b'{"State": null, "Actor": []}',
    b'{"time": 1e300, "timeNano": "late"}',
    b"\xff\xfe\x00",
    b"[" * 10_000,
]


async def call_ignoring_peer_error(double: EngineDouble, call: str) -> None:
    """Make one call on a new connection, suppressing only `PeerError`."""
    engine = Engine(double.address)
    with suppress(PeerError):
        await CALLS[call](engine)
    await engine.close()


@pytest.mark.parametrize("garbage", GARBAGE, ids=lambda garbage: repr(garbage[:24]))
@pytest.mark.parametrize("call", CALLS)
async def test_malformed_response_raises_only_peer_error(
    double: EngineDouble, call: str, garbage: bytes
) -> None:
    double.garbage = garbage
    await call_ignoring_peer_error(double, call)
    assert double.calls


@pytest.mark.parametrize("garbage", GARBAGE, ids=lambda garbage: repr(garbage[:24]))
@pytest.mark.parametrize("call", ["information", "events"])
async def test_malformed_version_response_raises_only_peer_error(
    double: EngineDouble, call: str, garbage: bytes
) -> None:
    double.version = garbage
    await call_ignoring_peer_error(double, call)
    assert double.calls[0] == "GET version"


@pytest.mark.parametrize("garbage", GARBAGE, ids=lambda garbage: repr(garbage[:24]))
async def test_permission_probe_survives_malformed_responses(
    double: EngineDouble, garbage: bytes
) -> None:
    double.garbage = garbage
    probe = await probe_engine(double.address, images=True, containers=True)
    assert len(probe.answers) > len(DISCOVERY)
    assert probe.containers == ()
    double.version = garbage
    assert (await probe_engine(double.address)).answers


async def test_empty_stats_response_yields_no_statistics(
    double: EngineDouble, docker: DockerRuntime
) -> None:
    """This happens if the engine or the container exits during the call."""
    double.add("1", "web")
    engine = Engine(double.address)
    information = await engine.information()
    double.garbage = b""
    assert await engine.statistics(ID) is None
    assert await StatsReader(engine=engine).usage({"web": ID}, information, datetime.now(UTC)) == {}
    await engine.close()


@pytest.mark.parametrize("garbage", GARBAGE, ids=lambda garbage: repr(garbage[:24]))
async def test_listing_recovers_after_malformed_responses(
    double: EngineDouble, docker: DockerRuntime, garbage: bytes
) -> None:
    double.add("1", "web")
    before = await docker.list()
    double.garbage = garbage
    with suppress(PeerError):
        assert (await docker.list()).workloads == ()
    double.garbage = None
    assert await docker.list() == before
