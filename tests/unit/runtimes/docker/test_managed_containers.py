"""Recognizing evictd's own containers by address, and handling containers run by systemd units."""

import socket
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

import anyio
import msgspec
import pytest
from tests.unit.runtimes.docker.engine_double import RUNNING, EngineDouble
from tests.unit.runtimes.docker.image_engine import ImageEngine
from tests.unit.runtimes.systemd.systemd_double import SystemdDouble

from evictd.core.effects import StartResult, StopResult
from evictd.runtimes import StoppedLister
from evictd.runtimes.docker import DockerRuntime, Engine, protection, runtime, systemd_units
from evictd.runtimes.docker.container_to_pod import is_own_command
from evictd.runtimes.docker.models.containers import ContainerDetails
from evictd.runtimes.docker.naming import WorkloadName
from evictd.runtimes.docker.systemd_units import ContainerUnit, ContainerUnits
from evictd.runtimes.settings import ReclaimOptions, UnusedImages
from evictd.system.concurrency import in_thread
from evictd_schemas import Pod

LABEL = "PODMAN_SYSTEMD_UNIT"


@pytest.fixture
def host(tmp_path: Path) -> SystemdDouble:
    return SystemdDouble(tmp_path / "host")


def make_runtime(double: EngineDouble, tmp_path: Path, **fields: Any) -> DockerRuntime:
    paths = runtime.DockerPaths(cgroup=tmp_path, proc=tmp_path, own_process=tmp_path)
    return DockerRuntime(Engine(double.address), paths=paths, **fields)


async def listed(docker: DockerRuntime) -> dict[str, Pod]:
    return {workload.pod.name: workload.pod for workload in (await docker.list()).workloads}


def add_published_container(
    double: EngineDouble, number: str, name: str, host_ip: str, port: str
) -> None:
    """Add a container that publishes a host port."""
    container = double.add(number, name)
    double.inspections[container]["NetworkSettings"] = {
        "Ports": {"1883/tcp": [{"HostIp": host_ip, "HostPort": port}], "9001/tcp": None},
        "Networks": {
            "shop": {
                "IPAddress": f"172.18.0.{number}",
                "Gateway": "172.18.0.1",
                "Aliases": ["queue", name],
            },
            "other": None,
        },
    }


@pytest.mark.parametrize(
    ("broker", "owner"),
    [
        ("mqtt://localhost:1883", "evictd's broker"),
        ("mqtt://localhost", "evictd's broker"),
        ("mqtt://127.0.0.1:1883", "evictd's broker"),
        ("mqtt://[::1]:1883", "evictd's broker"),
        ("mqtt://host.docker.internal:1883", "evictd's broker"),
        (f"mqtt://{socket.gethostname()}:1883", "evictd's broker"),
        ("mqtt://nas.example:1883", "evictd's broker"),
        ("mqtt://172.18.0.1:1883", "evictd's broker"),
        ("mqtt://172.18.0.2:1883", "evictd's broker"),
        ("mqtt://queue:1883", "evictd's broker"),
        ("mqtt://localhost:1884", None),
        ("mqtt://192.0.2.7:1883", None),
        ("mqtt://elsewhere.example:1883", None),
        ("mqtt://localhost:port", None),
        (None, None),
    ],
)
async def test_broker_container_is_recognized_by_address(
    broker: str | None, owner: str | None, double: EngineDouble, tmp_path: Path
) -> None:
    double.information["Name"] = "nas"
    add_published_container(double, "2", "mosquitto", "", "1883")
    docker = make_runtime(double, tmp_path, broker=broker)
    pods = await listed(docker)
    await docker.close()
    assert (pods["mosquitto"].managed_by, pods["mosquitto"].protected) == (
        owner,
        owner is not None,
    )


async def test_broker_is_recognized_by_port_bound_to_specific_address(
    double: EngineDouble, tmp_path: Path
) -> None:
    add_published_container(double, "2", "mosquitto", "192.0.2.7", "1883")
    docker = make_runtime(double, tmp_path, broker="mqtt://192.0.2.7:1883")
    pods = await listed(docker)
    await docker.close()
    assert pods["mosquitto"].managed_by == "evictd's broker"


@pytest.mark.parametrize(
    ("role", "owner"),
    [("broker", "evictd's broker"), ("proxy", "the socket proxy"), ("evictd", "evictd")],
)
async def test_role_label_protects_container(
    role: str, owner: str, double: EngineDouble, tmp_path: Path
) -> None:
    double.add("1", "part", evictd_role=role)
    docker = make_runtime(double, tmp_path)
    (part,) = (await docker.list()).workloads
    assert (part.pod.managed_by, part.pod.protected, part.pod.labelled) == (owner, True, False)
    outcome = await docker.stop(part.reference, 0)
    await docker.close()
    assert (outcome.result, outcome.why) == (
        StopResult.REFUSED,
        f"the container is managed by {owner}",
    )


async def test_own_command_is_not_a_workload(double: EngineDouble, tmp_path: Path) -> None:
    double.add("1", "cli", evictd_role="command")
    double.add("2", "job", com_docker_compose_oneoff="True")
    docker = make_runtime(double, tmp_path)
    listing = await docker.list()
    await docker.close()
    assert [item.pod.name for item in listing.workloads] == ["job"]
    assert (listing.complete, listing.problems) == (True, ())


@pytest.mark.parametrize(
    ("fields", "image_labels", "is_command"),
    [
        ({"HostConfig": {"AutoRemove": True}}, {}, True),
        ({"Config": {"Labels": {"com.docker.compose.oneoff": "True"}}}, {}, True),
        ({}, {}, False),
        ({"HostConfig": {"AutoRemove": True}, "Id": "own"}, {}, False),
        ({"HostConfig": {"AutoRemove": True}, "Image": "other"}, {}, False),
        ({"Config": {"Labels": {"evictd.role": "command"}}}, {"evictd.role": "command"}, False),
    ],
)
def test_command_is_recognized_by_own_image_but_not_by_an_inherited_label(
    fields: dict[str, Any], image_labels: dict[str, str], is_command: bool
) -> None:
    container = msgspec.convert({"Id": "1", "Image": "evictd", **fields}, ContainerDetails)
    components = protection.OwnComponents(container_id="own", image="evictd")
    assert is_own_command(container, image_labels, components) is is_command


async def add_unit_container(
    double: EngineDouble, host: SystemdDouble, unit: str = "web.service", number: str = "1"
) -> str:
    """Add a container that runs under a systemd unit."""
    container = double.add(number, f"web-{number}", evictd_priority="low")
    double.inspections[container]["Config"]["Labels"][LABEL] = unit
    await host.unit(unit)
    return container


async def test_unit_container_is_stopped_and_started_through_systemd(
    double: EngineDouble, host: SystemdDouble, tmp_path: Path
) -> None:
    container = await add_unit_container(double, host)
    docker = make_runtime(double, tmp_path, systemd=host.manager)
    (web,) = (await docker.list()).workloads
    assert (web.pod.managed_by, web.pod.protected) == ("systemd unit web.service", False)

    async def end_with_the_unit() -> None:
        while True:
            if await host.state("web.service") == "inactive":
                break
            await anyio.sleep(0.02)
        double.inspections[container]["State"] = {**RUNNING, "Running": False}

    with anyio.fail_after(20):
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(end_with_the_unit)
            outcome = await docker.stop(web.reference, 5)
    assert outcome.result is StopResult.GONE
    assert not [call for call in double.calls if call.startswith("POST")]
    assert isinstance(docker, StoppedLister)
    assert await docker.exists("_", "web-1", web.pod.runtime_id) is True
    assert (await docker.start("_", "web-1", web.pod.runtime_id)).result is StartResult.STARTED
    assert await host.state("web.service") == "active"
    await docker.close()


async def test_image_of_a_stopped_unit_is_kept_although_its_container_is_gone(
    store: ImageEngine, host: SystemdDouble, tmp_path: Path
) -> None:
    container, image = await add_unit_container(store, host), store.image("web")
    store.inspections[container]["Image"], store.images[image] = image, {"Id": image}
    options = ReclaimOptions(unused_images=UnusedImages(unused_seconds=0, minimum_age_seconds=0))
    docker = make_runtime(store, tmp_path, systemd=host.manager, reclaims=options)
    (web,) = (await docker.list()).workloads

    async def remove_with_the_unit() -> None:
        while True:
            if await host.state("web.service") == "inactive":
                break
            await anyio.sleep(0.02)
        del store.inspections[container], store.listing[0]

    async with anyio.create_task_group() as tasks:
        tasks.start_soon(remove_with_the_unit)
        assert (await docker.stop(web.reference, 5)).result is StopResult.GONE
    for stopped, taken in (({web.pod.runtime_id}, ()), (None, ()), ((), ("web:1",))):
        assert (await docker.preview_reclaim("unusedImages", stopped=stopped)).taken == taken
    await docker.close()


async def test_only_container_is_killed_after_grace_period(
    double: EngineDouble, host: SystemdDouble, tmp_path: Path
) -> None:
    """Killing the whole unit would leave Podman reporting the container as running."""
    container = await add_unit_container(double, host)
    await host.unit("web.service", DEAF="yes")
    docker = make_runtime(double, tmp_path, systemd=host.manager)
    (web,) = (await docker.list()).workloads

    async def clean_up() -> None:
        while True:
            if not double.inspections[container]["State"]["Running"]:
                break
            await anyio.sleep(0.02)
        await host.unit("web.service", ActiveState="inactive", SubState="dead")

    with anyio.fail_after(20):
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(clean_up)
            outcome = await docker.stop(web.reference, 1)
    await docker.close()
    assert outcome.result is StopResult.GONE
    posts = [call for call in double.calls if call.startswith("POST")]
    assert posts == [f"POST containers/{container}/stop?t=0"]
    calls = await anyio.Path(host.root / "calls").read_text()
    assert "kill" not in calls


async def test_whole_unit_is_killed_if_engine_cannot_kill_container(
    double: EngineDouble,
    host: SystemdDouble,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(systemd_units, "CLEANUP_SECONDS", 1)
    await add_unit_container(double, host)
    await host.unit("web.service", DEAF="yes")
    double.refused.add("POST containers")
    docker = make_runtime(double, tmp_path, systemd=host.manager)
    (web,) = (await docker.list()).workloads
    monkeypatch.setattr(runtime, "CONFIRM_SECONDS", 0.2)
    await docker.stop(web.reference, 0)
    await docker.close()
    assert await host.state("web.service") == "failed"


async def test_stop_fails_if_container_outlives_its_unit(
    double: EngineDouble,
    host: SystemdDouble,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(runtime, "CONFIRM_SECONDS", 0.2)
    await add_unit_container(double, host)
    docker = make_runtime(double, tmp_path, systemd=host.manager)
    (web,) = (await docker.list()).workloads
    outcome = await docker.stop(web.reference, 5)
    await docker.close()
    assert outcome.result is StopResult.FAILED


@pytest.mark.parametrize("unit", ["gone.service", "ssh.service", "docker.service"])
async def test_container_of_unknown_or_protected_unit_is_protected(
    unit: str, double: EngineDouble, host: SystemdDouble, tmp_path: Path
) -> None:
    await add_unit_container(double, host, unit)
    if unit == "gone.service":
        await host.unit(unit, LoadState="not-found")
    docker = make_runtime(double, tmp_path, systemd=host.manager)
    (web,) = (await docker.list()).workloads
    assert (web.pod.managed_by, web.pod.protected) == (f"systemd unit {unit}", True)
    outcome = await docker.stop(web.reference, 0)
    await docker.close()
    assert (outcome.result, outcome.why) == (
        StopResult.REFUSED,
        f"the container is managed by systemd unit {unit}",
    )


async def test_container_is_protected_while_dependent_unit_runs(
    double: EngineDouble, host: SystemdDouble, tmp_path: Path
) -> None:
    await add_unit_container(double, host)
    await host.unit("web.service", RequiredBy="app.service")
    await host.unit("app.service")
    docker = make_runtime(double, tmp_path, systemd=host.manager)
    (web,) = (await docker.list()).workloads
    manager = "systemd unit web.service, needed by app.service"
    assert (web.pod.managed_by, web.pod.protected) == (manager, True)
    outcome = await docker.stop(web.reference, 0)
    assert (outcome.result, outcome.why) == (
        StopResult.REFUSED,
        f"the container is managed by {manager}",
    )
    managed = ContainerUnits(host.manager, tmp_path, in_thread)
    kill = AsyncMock()
    raced = await managed.stop(ContainerUnit(name="web.service", verified=True), 0, kill)
    kill.assert_not_awaited()
    assert (raced.result, raced.why) == (
        StopResult.REFUSED,
        "stopping the unit would also stop app.service",
    )
    assert await host.state("app.service") == await host.state("web.service") == "active"
    await host.unit("app.service", ActiveState="inactive", SubState="dead")
    (web,) = (await docker.list()).workloads
    await docker.close()
    assert (web.pod.managed_by, web.pod.protected) == ("systemd unit web.service", False)


async def test_containers_sharing_a_unit_are_protected(
    double: EngineDouble, host: SystemdDouble, tmp_path: Path
) -> None:
    await add_unit_container(double, host)
    await add_unit_container(double, host, number="2")
    docker = make_runtime(double, tmp_path, systemd=host.manager)
    workloads = (await docker.list()).workloads
    assert [workload.pod.protected for workload in workloads] == [True, True]
    outcome = await docker.stop(workloads[0].reference, 0)
    await docker.close()
    assert outcome.result is StopResult.REFUSED


async def test_unit_is_detected_from_cgroup_without_label(
    double: EngineDouble, host: SystemdDouble, tmp_path: Path
) -> None:
    """The engine's own unit does not count."""
    web, other = double.add("1", "web"), double.add("2", "other")
    paths = {
        web: f"/system.slice/web.service/libpod-payload-{web}",
        other: f"/system.slice/docker.service/docker/{other}",
    }
    await host.unit("web.service")
    for number, (container, path) in enumerate(paths.items(), start=70):
        directory = anyio.Path(tmp_path / str(number))
        await directory.mkdir()
        await (directory / "cgroup").write_text(f"0::{path}\n")
        double.inspections[container]["State"]["Pid"] = number
    docker = make_runtime(double, tmp_path, systemd=host.manager)
    pods = await listed(docker)
    await docker.close()
    assert {name: pod.managed_by for name, pod in pods.items()} == {
        "web": "systemd unit web.service",
        "other": None,
    }


@pytest.mark.parametrize(
    ("address", "owner"),
    [
        ("tcp://127.0.0.1:2375", "the socket proxy"),
        ("tcp://127.0.0.1", "the socket proxy"),
        ("tcp://172.18.0.9:2375", "the socket proxy"),
        ("tcp://127.0.0.1:2376", None),
        ("tcp://192.0.2.7:2375", None),
        ("unix:///var/run/docker.sock", None),
    ],
)
def test_socket_proxy_is_recognized_by_address(address: str, owner: str | None) -> None:
    proxy = msgspec.convert(
        {
            "Id": "9" * 64,
            "Config": {"Image": "own/door:1"},
            "NetworkSettings": {
                "Ports": {"2375/tcp": [{"HostIp": "127.0.0.1", "HostPort": "2375"}]},
                "Networks": {"x": {"IPAddress": "172.18.0.9"}},
            },
        },
        ContainerDetails,
    )
    engine = protection.mark_if_local(protection.parse_address(address), "nas")
    name = WorkloadName(namespace="_", name="door")
    assert (
        protection.find_manager(proxy, name, None, protection.OwnComponents(engine=engine)) == owner
    )
