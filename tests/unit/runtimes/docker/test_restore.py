"""Restoring containers: Compose replacements and shared network namespaces."""

from typing import Any

import anyio
import pytest
from tests.unit.runtimes.docker.engine_double import RUNNING, EngineDouble
from tests.waiting import until

from evictd.core.effects import StartResult
from evictd.runtimes import DetachedWorkloads, NetworkSharer, StoppedLister
from evictd.runtimes.docker import DockerRuntime, networks, runtime

LATER = {**RUNNING, "StartedAt": "2026-11-30T09:00:00Z"}
EXITED = {**RUNNING, "Running": False, "Status": "exited"}
CREATED = {"Running": False, "Status": "created", "StartedAt": "0001-01-01T00:00:00Z"}
COMPOSE = {
    "com__docker__compose__project": "shop",
    "com__docker__compose__service": "web",
    "com__docker__compose__config__hash": "1",
}
GONE = "1" * 64
REMOVED = "f" * 64


def add_replacement(double: EngineDouble, state: dict[str, Any], **labels: str) -> str:
    """Add a container that Compose created to replace a removed one."""
    container = double.add("2", "shop-web-1")
    dotted = {
        name.replace("__", ".").replace("config.hash", "config-hash"): value
        for name, value in {**COMPOSE, **labels}.items()
    }
    double.listing[-1]["Labels"] = dotted
    double.inspections[container]["Config"]["Labels"] = dotted
    double.inspections[container]["State"] = dict(state)
    return container


def add_with_network_mode(
    double: EngineDouble, number: str, name: str, mode: str, **labels: str
) -> str:
    """Add a container with the given network mode."""
    container = double.add(number, name, **labels)
    double.listing[-1]["HostConfig"] = {"NetworkMode": mode}
    return container


def posts(double: EngineDouble) -> list[str]:
    """Return the paths of the POST requests so far, in order."""
    return [call[5:].partition("?")[0] for call in double.calls if call.startswith("POST")]


async def test_unstarted_compose_replacement_is_started(
    double: EngineDouble, docker: DockerRuntime
) -> None:
    """Created by `docker compose up --force-recreate --no-start`."""
    new = add_replacement(double, CREATED)
    assert await docker.exists("shop", "web", GONE)
    assert (await docker.start("shop", "web", GONE)).result is StartResult.STARTED
    assert posts(double) == [f"containers/{new}/start"]


@pytest.mark.parametrize(
    ("state", "labels"),
    [(EXITED, {}), (CREATED, {"com__docker__compose__oneoff": "True"})],
    ids=["already ran and exited", "a one-off run"],
)
async def test_exited_or_one_off_replacement_is_not_started(
    double: EngineDouble, docker: DockerRuntime, state: dict[str, Any], labels: dict[str, str]
) -> None:
    add_replacement(double, state, **labels)
    assert await docker.exists("shop", "web", GONE) is False
    assert (await docker.start("shop", "web", GONE)).result is StartResult.NOT_FOUND
    assert posts(double) == []


async def test_manually_created_container_with_same_name_is_not_started(
    double: EngineDouble, docker: DockerRuntime
) -> None:
    double.inspections[double.add("2", "web")]["State"] = dict(CREATED)
    assert await docker.exists("_", "web", GONE) is False
    assert (await docker.start("_", "web", GONE)).result is StartResult.NOT_FOUND


async def test_existence_check_covers_container_and_replacement(
    double: EngineDouble, docker: DockerRuntime
) -> None:
    """The result is unknown for another runtime's ID or an unreachable engine."""
    assert isinstance(docker, StoppedLister)
    web = double.add("2", "web")
    assert await docker.exists("_", "web", GONE)
    double.inspections[web]["State"] = dict(EXITED)
    assert await docker.exists("_", "web", web)
    assert await docker.exists("_", "web", "system.slice/web.service") is None
    await double.close()
    assert await docker.exists("_", "web", GONE) is None


async def test_sharers_are_detached_after_network_owner_restarts(
    double: EngineDouble, docker: DockerRuntime
) -> None:
    """Stopped, unrelated and newer containers are skipped. Protected ones are reported."""
    vpn = double.add("1", "vpn")
    double.inspections[vpn]["State"] = dict(EXITED)
    by_id = add_with_network_mode(double, "2", "torrent", f"container:{vpn}")
    by_name = add_with_network_mode(double, "3", "tracker", "container:vpn")
    double.inspections[by_name]["Config"]["StopTimeout"] = 30
    add_with_network_mode(double, "4", "own", "bridge")
    add_with_network_mode(double, "5", "other", f"container:{by_id}")
    add_with_network_mode(double, "6", "down", f"container:{vpn}")
    double.listing[-1]["State"] = "exited"
    add_with_network_mode(double, "7", "kept", f"container:{vpn}", evictd_protect="true")
    double.inspections["7" * 64]["Config"]["Labels"] = {"evictd.protect": "true"}
    late = add_with_network_mode(double, "8", "late", f"container:{vpn}")
    double.inspections[late]["State"] = dict(LATER)
    assert isinstance(docker, NetworkSharer)
    assert await docker.find_detached("_", "vpn", vpn) == DetachedWorkloads(), (
        "the owner is stopped"
    )
    assert (await docker.start("_", "vpn", vpn)).result is StartResult.STARTED
    detached = await docker.find_detached("_", "vpn", vpn)
    assert detached.problems == (
        "_/kept shares its network and was not restarted: the container is protected",
    )
    listed = {found.pod.name: found.pod for found in (await docker.list()).workloads}
    assert [pod.uid for pod in detached.pods] == [
        listed[name].uid for name in ("torrent", "tracker")
    ]
    assert [(pod.runtime_id, pod.termination_grace_period_seconds) for pod in detached.pods] == [
        (by_id, 10),
        (by_name, 30),
    ]
    double.inspections[by_id]["State"] = double.inspections[by_name]["State"] = dict(LATER)
    assert (await docker.find_detached("_", "vpn", vpn)).pods == (), "they were restarted"
    assert posts(double) == [f"containers/{vpn}/start"], "the query must restart nothing"


@pytest.mark.parametrize(("is_podman", "grace_seconds"), [(True, 10), (False, 0)])
async def test_zero_stop_timeout_of_sharer_means_unset_only_on_podman(
    double: EngineDouble, docker: DockerRuntime, *, is_podman: bool, grace_seconds: int
) -> None:
    if is_podman:
        double.information = {**double.information, "BuildahVersion": "1"}
    vpn = double.add("1", "vpn")
    double.inspections[vpn]["State"] = dict(LATER)
    sharer = add_with_network_mode(double, "2", "torrent", f"container:{vpn}")
    double.inspections[sharer]["Config"]["StopTimeout"] = 0
    (pod,) = (await docker.find_detached("_", "vpn", vpn)).pods
    assert pod.termination_grace_period_seconds == grace_seconds


async def test_sharers_beyond_limit_are_reported(
    double: EngineDouble, docker: DockerRuntime, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(networks, "NETWORK_RESTARTS_MAX", 1)
    vpn = double.add("1", "vpn")
    double.inspections[vpn]["State"] = dict(LATER)
    add_with_network_mode(double, "2", "a", f"container:{vpn}")
    add_with_network_mode(double, "3", "b", f"container:{vpn}")
    detached = await docker.find_detached("_", "vpn", vpn)
    assert [pod.name for pod in detached.pods] == ["a"]
    assert detached.problems == (
        "_/b shares its network and was not restarted: limit of 1 restarts reached",
    )


async def test_replaced_network_owner_is_found_by_name(
    double: EngineDouble, docker: DockerRuntime
) -> None:
    vpn = double.add("1", "vpn")
    double.inspections[vpn]["State"] = dict(LATER)
    add_with_network_mode(double, "2", "torrent", "container:vpn")
    assert [pod.name for pod in (await docker.find_detached("_", "vpn", REMOVED)).pods] == [
        "torrent"
    ]
    assert await docker.find_detached("_", "elsewhere", REMOVED) == DetachedWorkloads()


async def test_network_check_waits_for_container_of_unit(
    double: EngineDouble, docker: DockerRuntime
) -> None:
    vpn = double.add("1", "vpn")
    double.inspections[vpn]["State"] = dict(EXITED)
    add_with_network_mode(double, "2", "torrent", f"container:{vpn}")
    found: list[DetachedWorkloads] = []

    async def find_detached() -> None:
        found.append(await docker.find_detached("_", "vpn", "vpn.service"))

    with anyio.fail_after(10):
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(find_detached)
            await until(lambda: double.calls.count(f"GET containers/{vpn}/json") > 1)
            double.inspections[vpn]["State"] = dict(LATER)
    assert [pod.name for pod in found[0].pods] == ["torrent"]


async def test_wait_for_container_of_unit_times_out(
    double: EngineDouble, docker: DockerRuntime, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(runtime, "CONFIRM_SECONDS", 0.1)
    add_with_network_mode(double, "2", "torrent", "container:vpn")
    assert await docker.find_detached("_", "vpn", "vpn.service") == DetachedWorkloads()


async def test_network_check_skips_plain_units(double: EngineDouble, docker: DockerRuntime) -> None:
    assert (
        await docker.find_detached("systemd", "nginx.service", "nginx.service")
        == DetachedWorkloads()
    )
    assert double.calls == []


async def test_shared_network_implies_dependency(
    double: EngineDouble, docker: DockerRuntime
) -> None:
    vpn = double.add("1", "vpn")
    torrent = add_with_network_mode(
        double, "2", "torrent", f"container:{vpn}", evictd_depends__on="db,vpn"
    )
    double.inspections[torrent]["HostConfig"] = {"NetworkMode": f"container:{vpn}"}
    plain = add_with_network_mode(double, "3", "tracker", f"container:{vpn}")
    double.inspections[plain]["HostConfig"] = {"NetworkMode": f"container:{vpn}"}
    needs = {found.pod.name: found.pod.depends_on for found in (await docker.list()).workloads}
    assert needs == {"vpn": (), "torrent": ("_/db", "_/vpn"), "tracker": ("_/vpn",)}


async def test_network_mode_is_inspected_if_list_omits_it(
    double: EngineDouble, docker: DockerRuntime
) -> None:
    """Podman's container list has no `HostConfig`."""
    vpn = double.add("1", "vpn")
    double.inspections[vpn]["State"] = dict(LATER)
    for number, mode in (("2", f"container:{vpn}"), ("3", "bridge")):
        container = double.add(number, f"c{number}")
        double.inspections[container]["HostConfig"] = {"NetworkMode": mode}
    assert [pod.name for pod in (await docker.find_detached("_", "vpn", vpn)).pods] == ["c2"]


async def test_network_check_reports_unreachable_engine(
    double: EngineDouble, docker: DockerRuntime
) -> None:
    vpn = double.add("1", "vpn")
    await double.close()
    (problem,) = (await docker.find_detached("_", "vpn", vpn)).problems
    assert problem.startswith(
        "cannot list the containers that share its network: container 111111111111: "
    )


async def test_unreachable_engine_is_not_a_failed_start(
    double: EngineDouble, docker: DockerRuntime
) -> None:
    web = double.add("1", "web")
    await double.close()
    outcome = await docker.start("_", "web", web)
    assert outcome.result is StartResult.UNASKED
    assert outcome.why.startswith(f"container {web[:12]}: ")


@pytest.mark.parametrize(
    ("health", "ready"),
    [
        (None, True),
        ({"Status": "none"}, True),
        ({"Status": "healthy"}, True),
        ({"Status": "starting"}, False),
        ({"Status": "unhealthy"}, False),
    ],
)
async def test_readiness_follows_health_check(
    double: EngineDouble, docker: DockerRuntime, health: dict[str, Any] | None, ready: bool
) -> None:
    double.inspections[double.add("1", "web")]["State"] = {**RUNNING, "Health": health}
    (found,) = (await docker.list()).workloads
    assert found.pod.ready is ready
