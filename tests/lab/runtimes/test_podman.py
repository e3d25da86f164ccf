"""Rootful and rootless Podman through the Docker-compatible socket."""

from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import anyio
import pytest
from tests.lab.docker_bench import DockerBench, allow_slow_engine
from tests.lab.podman.service import PodmanService, podman_service
from tests.lab.projects import act_mode_settings, compose_project, service
from tests.unit.runtimes.runtime_contract import RuntimeContract, listed, running
from tests.waiting import until

from evictd.core.effects import StopResult
from lab.node import Node

pytestmark = pytest.mark.timeout(180, func_only=True)

PROJECT = "home"
TAKES_MIB = 400
THRESHOLD_MIB = 900  # of 1536 MiB: one workload fits, two breach the threshold


@pytest.fixture(scope="module", params=["stable", "recent"])
def podman(request: pytest.FixtureRequest) -> Iterator[PodmanService]:
    """Run rootful Podman, which gives each container a cgroup."""
    with podman_service("root", recent=request.param == "recent") as service:
        yield service


@pytest.fixture(scope="module")
def rootless() -> Iterator[PodmanService]:
    """Run rootless Podman, whose containers share one cgroup on cgroup v1."""
    with podman_service("nobody") as service:
        yield service


class TestPodmanRuntime(RuntimeContract):
    """The runtime contract and Podman-specific behaviour."""

    @pytest.fixture
    async def bench(
        self, podman: PodmanService, monkeypatch: pytest.MonkeyPatch
    ) -> AsyncIterator[DockerBench]:
        allow_slow_engine(monkeypatch)
        bench = DockerBench(podman)
        yield bench
        await bench.runtime.close()
        await bench.clear()

    async def test_listing_reports_podman_and_libpod_cgroups(self, bench: DockerBench) -> None:
        web = await running(bench, "web")
        assert web.pod.runtime == "podman"
        for place in (web.paths.memory_cgroup, web.paths.pids_cgroup):
            assert place is not None
            assert place.endswith(f"libpod-{web.pod.runtime_id}")
            assert bench.engine.cgroup in place

    async def test_container_created_by_docker_client_gets_default_grace_period(
        self, bench: DockerBench
    ) -> None:
        """Podman stores a stop timeout of 0 if the client specifies none."""
        web = await running(bench, "web")
        assert web.pod.termination_grace_period_seconds == 10
        outcome = await bench.runtime.stop(web.reference, None)
        assert (outcome.result, outcome.why) == (StopResult.GONE, "exit code 3")

    async def test_stopping_container_is_listed_and_can_be_killed(self, bench: DockerBench) -> None:
        web = await running(bench, "web", deaf=True)

        async def is_stopping() -> bool:
            state = await bench.docker("inspect", "--format={{.State.Running}}", web.pod.runtime_id)
            return state.strip() == "false"

        async with anyio.create_task_group() as tasks:
            tasks.start_soon(bench.runtime.stop, web.reference, 120)
            await until(is_stopping)
            assert await listed(bench.runtime, "web") is not None
            assert (await bench.runtime.stop(web.reference, 0)).killed

    async def test_container_managed_by_systemd_is_protected(self, bench: DockerBench) -> None:
        """Quadlet and `podman generate systemd` set this label; systemd would undo a stop."""
        await bench.run("unit", labels={"PODMAN_SYSTEMD_UNIT": "unit.service"})
        unit = await listed(bench.runtime, "unit")
        assert unit is not None
        assert unit.pod.managed_by is not None
        assert unit.pod.managed_by.startswith("systemd")
        assert unit.pod.protected
        assert (await bench.runtime.stop(unit.reference, 0)).result is StopResult.REFUSED

    async def test_engine_statistics_are_marked_as_including_cache(
        self, bench: DockerBench
    ) -> None:
        web = await running(bench, "web")
        usage = await bench.runtime.usage([web.reference])
        memory = usage[web.pod.uid]
        assert memory.includes_cache
        assert memory.working_set_bytes
        assert memory.available_bytes is None  # it has no limit of its own

    async def test_reclaim_keeps_used_images_and_tolerates_missing_build_cache(
        self, bench: DockerBench
    ) -> None:
        await bench.run("web")

        async def should_continue() -> bool:
            return True

        for step in ("danglingImages", "buildCache"):
            outcome = await bench.runtime.reclaim(
                step, stopped=frozenset(), should_continue=should_continue
            )
            assert outcome.error is None
        assert (await bench.docker("images", "--quiet", "base")).strip()
        assert await listed(bench.runtime, "web") is not None


async def test_rootless_statistics_are_discarded_on_cgroup_v1(
    rootless: PodmanService, monkeypatch: pytest.MonkeyPatch
) -> None:
    """On cgroup v1, Podman reports the total of all containers as the usage of each."""
    allow_slow_engine(monkeypatch)
    bench = DockerBench(rootless)
    try:
        web = await running(bench, "web")
        version = await bench.docker("info", "--format={{.CgroupVersion}}")
        usage = await bench.runtime.usage([web.reference])
        assert (usage == {}) is (version.strip() == "1")
    finally:
        await bench.runtime.close()
        await bench.clear()


def assert_evicted_and_restored(engine: PodmanService, directory: Path) -> Node:
    """Run two equal workloads; the low-priority one must stay evicted until the other stops."""
    options = {} if engine.parent is None else {"cgroup_parent": engine.parent}
    services = {
        "batch": service(engine, TAKES_MIB, labels={"evictd.priority": "low"}, **options),
        "web": service(engine, TAKES_MIB, labels={"evictd.protect": "true"}, **options),
        "idle": service(engine, 1, **options),  # Without it, stopping web would stop the project.
    }
    settings = act_mode_settings(engine, THRESHOLD_MIB, evictionPressureTransitionPeriod="2s")
    node = Node(directory=directory, settings=settings)
    stopped_topic = f"stopped/{PROJECT}/batch"
    with (
        compose_project(engine, PROJECT, directory, services) as compose,
        node.run_single_process(),
    ):
        compose("up", "--detach")
        node.until("a workload is evicted", lambda: node.subscriber.events("Evicted"))
        node.until("the stop is recorded", lambda: node.subscriber.newest(stopped_topic))
        record = node.subscriber.newest(stopped_topic)
        (evicted,) = node.subscriber.events("Evicted")
        assert evicted["subject"] == f"{PROJECT}/batch"
        node.until(
            "the engine notices", lambda: "batch" not in compose("ps", "--format={{.Service}}")
        )
        compose("stop", "--timeout", "1", "web")
        node.until("the workload is restored", lambda: node.subscriber.events("Restored"))
        node.until("the record is cleared", lambda: node.subscriber.newest(stopped_topic) is None)
        # An incomplete workload list also includes the instance that has exited.
        node.until(
            "a new instance is observed",
            lambda: (node.pod("batch") or record)["uid"] != record["uid"],
        )
        pod = node.pod("batch")
        assert pod is not None
        assert pod["runtime"] == "podman"
        assert pod["runtimeId"] == record["runtimeId"]
        assert not node.subscriber.oom_victims()
        assert len(node.subscriber.events("Evicted")) == 1
    return node


def test_rootful_container_is_evicted_and_restored(podman: PodmanService, tmp_path: Path) -> None:
    assert_evicted_and_restored(podman, tmp_path)


def test_rootless_container_is_evicted_and_restored(
    rootless: PodmanService, tmp_path: Path
) -> None:
    """Without per-container cgroups, memory is estimated from the processes."""
    node = assert_evicted_and_restored(rootless, tmp_path)
    observed = (message.content for message in node.subscriber.all("observation"))
    seen = (pod.get("stats", {}).get("memory") for one in observed for pod in one["pods"])
    stats = [memory for memory in seen if memory is not None]
    assert stats
    assert all(memory["estimated"] for memory in stats)
