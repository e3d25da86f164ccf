"""How many calls the runtimes make for a stop and for an idle listing."""

import asyncio
from pathlib import Path
from unittest.mock import patch

import anyio
import pytest
from tests.unit.runtimes.cgroup_tree import Tree
from tests.unit.runtimes.changes import watching
from tests.unit.runtimes.docker.engine_double import EngineDouble
from tests.unit.runtimes.docker.lifecycle_engine import LifecycleEngine
from tests.unit.runtimes.systemd.systemd_double import SystemdDouble, make_runtime
from tests.waiting import until

from evictd.core.effects import StopResult
from evictd.core.errors import PeerError
from evictd.runtimes.cgroup import runtime as cgroup_runtime
from evictd.runtimes.docker import DockerRuntime, Engine
from evictd.runtimes.docker import listing as docker_listing
from evictd.runtimes.systemd import systemctl_client
from evictd.system.concurrency import cancel_and_wait, in_thread
from evictd.workers.responder.runtime_executor import RuntimeExecutor


async def test_cgroup_at_its_memory_limit_is_not_listed_continuously(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(cgroup_runtime, "WATCH_SECONDS", 3600.0)
    tree = await in_thread(lambda: Tree(tmp_path))
    cgroup = await in_thread(lambda: tree.group("pods/web", memory_events=""))
    runtime = tree.runtime()
    async with watching(runtime):
        await until(runtime._is_listing_current)
        with patch.object(runtime, "_read_listing", wraps=runtime._read_listing) as listings:
            for count in range(30):
                await anyio.Path(cgroup, "memory.events").write_text(f"max {count}\n")
                await asyncio.sleep(0.03)
    assert listings.call_count < 15


async def test_container_stop_touches_only_its_target(
    double: EngineDouble, docker: DockerRuntime
) -> None:
    ids = [double.add(digit, f"web-{digit}") for digit in "123456789"]
    target = (await docker.list()).workloads[0]
    double.calls.clear()
    executor = RuntimeExecutor([docker])
    assert await executor.look_up(target.reference, None) == target.pod
    assert (await executor.stop(target.reference, 0)).result is StopResult.GONE
    assert [ids[0] in call for call in double.calls] == [True] * 4
    assert await executor.look_up(target.reference, None) is None


async def test_listing_creates_no_container_objects(
    double: EngineDouble, docker: DockerRuntime
) -> None:
    """Each would be a reference cycle that holds the engine's response."""
    double.add("1", "web")
    with patch("aiodocker.containers.DockerContainer") as container_class:
        assert len((await docker.list()).workloads) == 1
    container_class.assert_not_called()


async def test_only_changed_containers_are_inspected(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(docker_listing, "SUBSCRIBE_SECONDS", 0.0)
    async with LifecycleEngine(tmp_path / "docker.sock") as engine:
        for number in range(50):
            engine.run(f"idle-{number}")
        docker = DockerRuntime(Engine(engine.address))
        async with watching(docker) as changes:
            await until(lambda: bool(engine._listeners))
            listing = await docker.list()
            engine.calls.clear()
            assert await docker.list() == listing
            assert engine.calls == []
            new = engine.run("new")
            await until(lambda: bool(changes))
            assert len((await docker.list()).workloads) == 51
            assert engine.calls[1:] == [f"GET containers/{new}/json"]


async def test_long_grace_periods_do_not_use_up_engine_connections(tmp_path: Path) -> None:
    async with LifecycleEngine(tmp_path / "docker.sock") as engine:
        for number in range(110):
            engine.run(f"deaf-{number}", deaf=True)
        docker = DockerRuntime(Engine(engine.address))
        victim, *others = (await docker.list()).workloads
        stops = [asyncio.create_task(docker.stop(item.reference, 600)) for item in others]
        await until(lambda: sum(call.endswith("/stop") for call in engine.calls) == len(others))
        assert (await docker.stop(victim.reference, 0)).result is StopResult.GONE
        for stop in stops:
            await cancel_and_wait(stop)
        await docker.close()


async def test_unit_lookup_needs_no_systemctl_call(tmp_path: Path) -> None:
    host = await in_thread(lambda: SystemdDouble(tmp_path))
    await host.unit("web.service")
    systemd = make_runtime(host)
    (web,) = (await systemd.list()).workloads
    assert await systemd.find(web.reference) == web.pod
    assert len(await host.calls()) == 1
    await host.unit("web.service")
    assert await systemd.find(web.reference) is None


async def test_slow_unit_listing_serves_the_next_caller(tmp_path: Path) -> None:
    host = await in_thread(lambda: SystemdDouble(tmp_path))
    await host.unit("web.service")
    systemd = make_runtime(host)
    await anyio.Path(host.root, "hang").touch()
    impatient = asyncio.create_task(systemd.list())
    await until(anyio.Path(host.root, "calls").exists)
    await cancel_and_wait(impatient)
    await anyio.Path(host.root, "hang").unlink()
    assert len((await systemd.list()).workloads) == 1
    assert len(await host.calls()) == 1


async def test_further_unit_stops_keep_no_process_waiting(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(systemctl_client, "BLOCKING_STOPS_MAX", 0)
    host = await in_thread(lambda: SystemdDouble(tmp_path))
    await host.unit("web.service")
    await host.unit("deaf.service", DEAF="yes")
    systemd = make_runtime(host)
    stops = [systemd.stop(item.reference, 0) for item in (await systemd.list()).workloads]
    assert [outcome.result for outcome in await asyncio.gather(*stops)] == [StopResult.GONE] * 2
    assert sum("--no-block" in call for call in await host.calls()) == 2


async def test_quiet_engine_is_asked_only_for_its_newest_container(
    double: EngineDouble, docker: DockerRuntime, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(docker_listing, "SUBSCRIBE_SECONDS", -1.0)
    monkeypatch.setattr(docker_listing, "ENGINE_CHECK_SECONDS", 0.0)
    double.add("1", "web")
    docker._discovery.set_following(following=True)
    listing = await docker.list()
    double.calls.clear()
    assert await docker.list() == listing
    assert double.calls == ["GET containers/json?all=1&limit=1"]
    double.add("2", "started-without-an-event")
    assert len((await docker.list()).workloads) == 2
    double.refused.add("GET containers/json")
    with pytest.raises(PeerError):
        await docker.list()


async def test_engine_behind_tcp_is_always_asked_for_its_whole_list(
    double: EngineDouble, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(docker_listing, "SUBSCRIBE_SECONDS", -1.0)
    monkeypatch.setattr(docker_listing, "ENGINE_CHECK_SECONDS", 0.0)
    double.add("1", "web")
    docker = DockerRuntime(Engine(await double.port()))
    docker._discovery.set_following(following=True)
    await docker.list()
    double.calls.clear()
    await docker.list()
    await docker.close()
    assert double.calls == ["GET containers/json?all=1"]
