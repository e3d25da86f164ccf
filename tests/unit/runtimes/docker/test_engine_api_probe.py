"""The permission probe tries each required endpoint without changing anything."""

import asyncio
from pathlib import Path

import pytest
from tests.sockets import short_path
from tests.unit.runtimes.docker import endpoints
from tests.unit.runtimes.docker.engine_double import EngineDouble

from evictd.interfaces.doctor.checks.engine import REQUIRED_ENDPOINTS, UNTESTED_ENDPOINTS
from evictd.interfaces.doctor.probes import engine_api
from evictd.interfaces.doctor.probes.engine_api import (
    NONEXISTENT_ID,
    EngineProbe,
    environment,
    probe_engine,
)

REMOVING = ("DELETE /images/sha256:{id}", "DELETE /images/{id}", "DELETE /containers/{id}")
"""Endpoints needed only by the reclaim steps that are enabled."""
USED = [name for name in REQUIRED_ENDPOINTS if name not in REMOVING]


def statuses(probe: EngineProbe) -> dict[str, int | None]:
    return {result.endpoint: result.status for result in probe.answers}


async def test_each_required_endpoint_is_probed_once(double: EngineDouble) -> None:
    double.add("1", "web")
    double.add("2", "db")
    assert list(statuses(await probe_engine(double.address))) == USED
    probe = await probe_engine(double.address, dangling=True, images=True, containers=True)
    assert list(statuses(probe)) == list(REQUIRED_ENDPOINTS)


def test_doctor_covers_every_endpoint() -> None:
    """Its listing of the workloads checks those of Swarm, on the hosts that need them."""
    assert {*REQUIRED_ENDPOINTS, *UNTESTED_ENDPOINTS, *endpoints.SWARM} == {*endpoints.ALL}


async def test_probe_mutates_only_a_nonexistent_id(double: EngineDouble) -> None:
    double.add("1", "web")
    await probe_engine(double.address, dangling=True, images=True, containers=True)
    changing = [line for line in double.calls if not line.startswith("GET ")]
    assert changing == [
        f"POST containers/{NONEXISTENT_ID}/stop",
        f"POST containers/{NONEXISTENT_ID}/start",
        f"DELETE images/sha256:{NONEXISTENT_ID}",
        f"DELETE images/localhost/evictd-doctor:{NONEXISTENT_ID}",
        f"DELETE containers/{NONEXISTENT_ID}",
    ]


async def test_proxy_refusals_are_reported_per_endpoint(double: EngineDouble) -> None:
    double.add("1", "web")
    double.refused = {"GET info", "POST containers", "GET images"}
    by_endpoint = statuses(await probe_engine(double.address))
    assert [name for name, status in by_endpoint.items() if status == 403] == [
        "GET /info",
        "GET /images/{id}/json",
        "GET /images/{id}/history",
        "GET /images/json",
        "POST /containers/{id}/stop",
        "POST /containers/{id}/start",
    ]


async def test_inspect_is_probed_even_if_list_is_refused(
    double: EngineDouble,
) -> None:
    double.refused = {"GET containers/json"}
    by_endpoint = statuses(await probe_engine(double.address))
    assert by_endpoint["GET /containers/json"] == 403
    assert by_endpoint["GET /containers/{id}/json"] == 404


async def test_probe_continues_after_timeout(
    double: EngineDouble, monkeypatch: pytest.MonkeyPatch
) -> None:
    # A stall of the test must not make the healthy endpoints time out.
    monkeypatch.setattr(engine_api, "CALL_SECONDS", 20)
    monkeypatch.setattr(engine_api, "SLOW_PATHS", ("/info",))
    monkeypatch.setattr(engine_api, "INFORMATION_SECONDS", 0.2)
    double.hanging = {"info"}
    probe = await probe_engine(double.address)
    hanging = next(result for result in probe.answers if result.endpoint == "GET /info")
    assert hanging.status is None
    assert hanging.why == "no response within 0.2 s"
    assert statuses(probe)["GET /events"] == 200
    assert probe.information is None


@pytest.mark.parametrize("path", ["version", "info"])
async def test_slow_podman_is_not_taken_for_hung(double: EngineDouble, path: str) -> None:
    double.delays = {path: engine_api.CALL_SECONDS + 1.5}  # aiohttp rounds a timeout up
    assert statuses(await probe_engine(double.address))[f"GET /{path}"] == 200


async def test_hung_engine_gets_only_the_short_timeout(
    double: EngineDouble, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(engine_api, "CALL_SECONDS", 0.2)
    double.hanging = {""}
    (only,) = (await probe_engine(double.address)).answers
    assert (only.endpoint, only.why) == ("GET /version", "no response within 0.2 s")


async def test_oversized_response_is_abandoned(
    double: EngineDouble, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(engine_api, "RESPONSE_BYTES_MAX", 1 << 20)
    double.information = {"Name": "x" * (2 << 20)}
    probe = await probe_engine(double.address)
    endless = next(result for result in probe.answers if result.endpoint == "GET /info")
    assert (endless.status, endless.why) == (None, "response exceeds 1 MiB")
    assert statuses(probe)["GET /events"] == 200


async def test_non_http_peer_yields_one_line_error(tmp_path: Path) -> None:
    async def send_garbage(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(b"\xff\n" * 4000)
        writer.close()

    with short_path(tmp_path) as directory:
        async with await asyncio.start_unix_server(send_garbage, directory / "other.sock"):
            (only,) = (await probe_engine(f"unix://{directory}/other.sock")).answers
    assert only.status is None
    assert 0 < len(only.why) <= engine_api.ERROR_CHARACTERS_MAX
    assert "\n" not in only.why


@pytest.mark.parametrize(
    "address", ["unix:///nowhere/engine.sock", "ftp://127.0.0.1:1", "unix://", "ssh://127.0.0.1:1"]
)
async def test_unusable_address_yields_one_result_without_status(address: str) -> None:
    (only,) = (await probe_engine(address)).answers
    assert only.status is None
    assert only.why


async def test_environment_and_kernel_capabilities_are_read(
    double: EngineDouble,
) -> None:
    double.information = {"MemoryLimit": False, "ServerVersion": "20.10.0"}
    number = double.add("1", "web")
    double.inspections[number]["Config"]["Env"] = ["EVICTD_PROTECT=true", "PATH=/bin:/sbin", "X"]
    probe = await probe_engine(double.address)
    assert probe.information is not None
    assert probe.information.memory_limit is False
    (web,) = probe.containers
    assert dict(environment(web)) == {"EVICTD_PROTECT": "true", "PATH": "/bin:/sbin", "X": ""}


async def test_containers_beyond_limit_are_counted(
    double: EngineDouble, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(engine_api, "CONTAINERS_MAX", 2)
    for number in "1234":
        double.add(number, f"web-{number}")
    probe = await probe_engine(double.address)
    assert len(probe.containers) == 2
    assert probe.containers_left_out == 2


async def test_malformed_info_is_treated_as_missing(
    double: EngineDouble,
) -> None:
    double.information = {"MemoryLimit": "perhaps"}
    probe = await probe_engine(double.address)
    assert statuses(probe)["GET /info"] == 200
    assert probe.information is None


async def test_no_image_is_probed_by_a_bare_id(double: EngineDouble) -> None:
    """Podman 5 answers that with HTTP 500 instead of 404."""
    await probe_engine(double.address, dangling=True, images=True)
    names = [line.split("/")[1] for line in double.calls if " images/" in line]
    assert f"sha256:{NONEXISTENT_ID}" in names
    assert NONEXISTENT_ID not in names
