"""The Docker runtime calls only listed endpoints, and only fast ones for discovery."""

from contextlib import aclosing
from pathlib import Path

import aiohttp
import anyio
import pytest
from tests.unit.runtimes.docker.endpoints import ALL, DISCOVERY, endpoint
from tests.unit.runtimes.docker.engine_double import EngineDouble

from evictd.core.effects import StartResult, StopResult
from evictd.runtimes import ChangeKind
from evictd.runtimes.docker import DockerRuntime, Engine, client, runtime

LISTINGS = 5


def endpoints(double: EngineDouble) -> set[str | None]:
    """Return the endpoints that were called."""
    calls = (call.partition("?")[0].split(" ", 1) for call in double.calls)
    return {endpoint(method, f"/{path}") for method, path in calls}


async def test_listing_avoids_slow_calls_and_caches_static_data(
    double: EngineDouble, docker: DockerRuntime
) -> None:
    for number in range(1, 4):
        double.add(str(number), f"web-{number}", evictd_priority="low")
    for _ in range(LISTINGS):
        await docker.list()
    assert endpoints(double) <= set(DISCOVERY)
    assert not [call for call in double.calls if "size" in call or "df" in call]
    assert double.calls.count("GET containers/json?all=1") == LISTINGS
    assert double.calls.count("GET info") == 1
    assert double.calls.count("GET images/sha256:1/json") <= 3  # first listing only


async def test_stop_and_start_use_only_listed_endpoints(
    double: EngineDouble, docker: DockerRuntime
) -> None:
    double.add("1", "web")
    (web,) = (await docker.list()).workloads
    assert (await docker.stop(web.reference, 3)).result is StopResult.GONE
    assert (await docker.start("_", "web", web.pod.runtime_id)).result is StartResult.STARTED
    changes = [call for call in double.calls if not call.startswith("GET")]
    assert changes == [f"POST containers/{'1' * 64}/stop?t=3", f"POST containers/{'1' * 64}/start"]
    assert None not in endpoints(double)


@pytest.mark.parametrize("template", ALL)
def test_each_endpoint_is_recognized_with_and_without_a_version(template: str) -> None:
    method, path = template.replace("{id}", "0f").split(" ")
    assert endpoint(method, path) == template
    assert endpoint(method, f"/v1.41{path}") == template


@pytest.mark.parametrize(
    "call",
    [
        "DELETE /volumes/data",
        "POST /volumes/prune",
        "POST /containers/prune",
        "POST /containers/0f/exec",
        "POST /containers/create",
        "DELETE /networks/0f",
        "POST /containers/0f/pause",
    ],
)
def test_dangerous_endpoints_are_not_listed(call: str) -> None:
    method, path = call.split(" ")
    assert endpoint(method, path) is None


async def test_fake_engine_fails_on_unlisted_endpoint(tmp_path: Path) -> None:
    double = EngineDouble(tmp_path / "other.sock")
    await double.open()
    connector = aiohttp.UnixConnector(double.address.removeprefix("unix://"))
    async with (
        aiohttp.ClientSession(connector=connector) as session,
        session.post("http://docker/v1.41/volumes/prune") as response,
    ):
        assert response.status == 404
    with pytest.raises(AssertionError, match="POST /volumes/prune"):
        await double.close()


async def test_new_container_is_listed_after_its_start_event(
    double: EngineDouble, docker: DockerRuntime
) -> None:
    double.events = [
        {"Type": "container", "Action": "start", "Actor": {"ID": "1" * 64}, "timeNano": 1}
    ]
    assert (await docker.list()).workloads == ()
    with anyio.fail_after(10):
        async for change in docker.watch():
            double.add("1", "web")
            assert change.runtime_id == "1" * 64
            break
    assert [found.pod.name for found in (await docker.list()).workloads] == ["web"]


async def test_idle_tcp_event_stream_is_reopened(
    double: EngineDouble, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(runtime, "RECONNECT_SECONDS", 0.01)
    monkeypatch.setattr(client, "EVENTS_IDLE_SECONDS", 0.1)
    double.events = [
        {"Type": "container", "Action": "die", "Actor": {"ID": "1" * 64}, "timeNano": 5_000_000_007}
    ]
    double.vanishes = True
    docker = DockerRuntime(Engine(await double.port()))
    with anyio.fail_after(10):
        async with aclosing(docker.watch()) as changes:
            kinds = [(await anext(changes)).kind for _ in range(3)]
    await docker.close()
    assert kinds == [ChangeKind.ENDED, ChangeKind.LOST, ChangeKind.ENDED]
    assert "since=5.000000008" in [line for line in double.calls if "events" in line][1]


async def test_idle_unix_event_stream_stays_open(
    double: EngineDouble, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(client, "EVENTS_IDLE_SECONDS", 0.0)
    double.vanishes = True
    stream = Engine(double.address).events(None)
    async with aclosing(stream):
        with anyio.move_on_after(0.2) as waited:
            await anext(stream, None)
    assert waited.cancelled_caught


@pytest.mark.parametrize("product", ["docker", "podman", "unknown"])
async def test_only_docker_is_asked_to_filter_actions(
    double: EngineDouble, docker: DockerRuntime, product: str
) -> None:
    if product == "podman":
        double.information["BuildahVersion"] = "1.28.2"
    elif product == "unknown":
        double.refused.add("GET info")
    double.events = [{"Type": "container", "Action": "start", "Actor": {"ID": "1"}}]
    async with aclosing(docker.watch()) as changes:
        assert (await anext(changes)).runtime_id == "1"
    (call,) = (call for call in double.calls if call.startswith("GET events"))
    assert ("health_status" in call) == (product == "docker")
    assert "exec" not in call
