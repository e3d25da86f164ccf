"""Listing, measuring and stopping Podman 5 containers on cgroup v2."""

from collections.abc import AsyncIterator, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

import aiodocker
import aiohttp
import pytest
import pytest_asyncio
from tests.guest.bare_image import MOUNT
from tests.guest.podman import ADDRESS, EXITS_ON_SIGTERM, IGNORES_SIGTERM, IMAGE, podman_service
from tests.guest.units import off_loop
from tests.unit.runtimes.runtime_contract import RuntimeContract, running

from evictd.core.effects import StopResult
from evictd.runtimes.docker import DockerRuntime, Engine
from evictd.workers.collector.sources.workloads import read_memory_statistics

MIB = 1 << 20
LIMIT_MIB = 64
PROC = Path("/proc")

pytestmark = [
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.usefixtures("scaled_engine_timeouts"),
]


@pytest.fixture(scope="module", autouse=True)
def engine() -> Iterator[None]:
    with podman_service():
        yield


class PodmanBench:
    """Creates containers through the Docker API, because the CLI is slow under emulation."""

    def __init__(self) -> None:
        self.runtime = DockerRuntime(Engine(ADDRESS))
        self.client = aiodocker.Docker(url=ADDRESS, timeout=aiohttp.ClientTimeout(total=60))
        self._names: set[str] = set()

    async def start(self, name: str, *, deaf: bool = False, protected: bool = False) -> None:
        labels = {"evictd.protect": "true"} if protected else {}
        await self.run(name, script=IGNORES_SIGTERM if deaf else EXITS_ON_SIGTERM, Labels=labels)

    async def end(self, name: str) -> None:
        container = self.client.containers.container(name)
        with suppress(aiodocker.DockerError):
            await container.kill()  # fails if the container has already exited
        await container.delete(force=True)
        self._names.remove(name)

    async def run(
        self, name: str, *, script: str = EXITS_ON_SIGTERM, host: Any = None, **settings: Any
    ) -> None:
        """Start a container that runs a shell script."""
        host_config = {"Binds": [MOUNT], "NetworkMode": "none", **(host or {})}
        config = {
            "Image": IMAGE,
            "Cmd": ["sh", "-c", script],
            "HostConfig": host_config,
            **settings,
        }
        container = await self.client.containers.create(config, name=name)
        self._names.add(name)
        await container.start()

    async def clear(self) -> None:
        """Remove all started containers."""
        for name in tuple(self._names):
            await self.end(name)

    async def close(self) -> None:
        await self.client.close()
        await self.runtime.close()


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def engine_bench(engine: None) -> AsyncIterator[PodmanBench]:
    """Share one runtime between tests, because its first Podman request takes seconds."""
    bench = PodmanBench()
    yield bench
    await bench.close()


@pytest_asyncio.fixture(loop_scope="module")
async def bench(engine_bench: PodmanBench) -> AsyncIterator[PodmanBench]:
    """Provide the shared bench and remove its containers after each test."""
    yield engine_bench
    await engine_bench.clear()


class TestPodmanRuntime:
    """The runtime contract tests that depend on the Podman version or cgroup layout."""

    test_listed = RuntimeContract.test_running_workload_is_listed_with_its_identity
    test_uid = RuntimeContract.test_uid_is_stable_until_restart
    test_killed = RuntimeContract.test_workload_ignoring_sigterm_is_killed_after_grace_period
    test_shortened = RuntimeContract.test_shorter_grace_period_shortens_running_stop
    test_started = RuntimeContract.test_start_creates_new_instance_or_is_refused
    test_watched = RuntimeContract.test_watch_reports_start_and_exit
    starts = True


async def test_guest_runs_podman_5_on_cgroup_v2(bench: PodmanBench) -> None:
    version = await bench.client.version()
    information = await bench.client.system.info()
    assert version["Components"][0]["Name"] == "Podman Engine"
    assert version["Version"].startswith("5.")
    assert (information["CgroupVersion"], information["CgroupDriver"]) == ("2", "systemd")


async def test_usage_and_limits_come_from_the_container_cgroup(bench: PodmanBench) -> None:
    """An unlimited container must have no limit in either the listing or the engine statistics."""
    await bench.run("capped", host={"Memory": LIMIT_MIB * MIB})
    await bench.run("free")
    workloads = {item.pod.name: item for item in (await bench.runtime.list()).workloads}
    limits = {name: item.pod.limits for name, item in workloads.items()}
    assert limits == {"capped": {"memory": LIMIT_MIB * MIB}, "free": {}}
    for item in workloads.values():
        where = item.paths
        assert where.memory_cgroup == where.pids_cgroup == where.unified_cgroup
        assert f"libpod-{item.pod.runtime_id}.scope" in str(where.memory_cgroup)
        memory = await off_loop(read_memory_statistics, where, PROC)
        assert memory is not None
        assert 0 < (memory.working_set_bytes or 0) < LIMIT_MIB * MIB
        assert not memory.estimated
    usage = await bench.runtime.usage([item.reference for item in workloads.values()])
    capped, free = (usage[workloads[name].pod.uid] for name in ("capped", "free"))
    assert free.available_bytes is None
    assert 0 < (capped.available_bytes or 0) < LIMIT_MIB * MIB
    assert capped.working_set_bytes


async def test_default_grace_period_is_ten_seconds(
    bench: PodmanBench,
) -> None:
    web = await running(bench, "web")
    assert (web.pod.runtime, web.pod.termination_grace_period_seconds) == ("podman", 10)
    outcome = await bench.runtime.stop(web.reference, None)
    assert (outcome.result, outcome.why) == (StopResult.GONE, "exit code 3")
