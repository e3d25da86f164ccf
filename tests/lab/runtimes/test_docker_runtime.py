"""The Docker runtime against a real Docker Engine."""

from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import anyio
import msgspec
import pytest
from tests.lab.docker_bench import DockerBench, allow_slow_engine
from tests.unit.runtimes.runtime_contract import RuntimeContract, listed, running
from tests.unit.workers.responder.fake_node import NODE, FakeNode, eviction

from evictd.core.effects import StartResult, StopResult
from evictd.runtimes.docker import DockerRuntime, Engine
from evictd.runtimes.docker.models.containers import ContainerDetails, ContainerState
from evictd.runtimes.docker.paths import DockerPaths, find_writable_layer
from evictd_schemas import Order, OrderStatus, PodReference, Report, Stopped, topics

pytestmark = pytest.mark.timeout(900)  # the first run makes the base image


async def wait_for_retained(
    machine: FakeNode, topic: str, kind: Any, state: str | None = None
) -> Any:
    """Wait for a retained message on the topic, optionally in the given state."""
    with anyio.fail_after(20):
        while True:
            message = machine.retained(topic, kind)
            if message is not None and (state is None or message.state == state):
                return message
            await anyio.sleep(0.05)


class TestDockerRuntime(RuntimeContract):
    """The runtime contract and Docker-specific behaviour."""

    @pytest.fixture
    async def bench(
        self, docker_engine: Any, monkeypatch: pytest.MonkeyPatch
    ) -> AsyncIterator[DockerBench]:
        allow_slow_engine(monkeypatch)
        bench = DockerBench(docker_engine)
        yield bench
        await bench.runtime.close()
        await bench.clear()

    async def test_only_replicated_services_have_numbered_names(self, bench: DockerBench) -> None:
        """Stopped replicas count, so evicting one does not rename the others."""
        await bench.run("web")
        await bench.run("web", number=2)
        await bench.run("db")
        names = {
            workload.pod.name
            for workload in (await bench.runtime.list()).workloads
            if workload.pod.namespace == bench.project
        }
        assert names == {"web-1", "web-2", "db"}
        second = await listed(bench.runtime, "web-2")
        assert second is not None
        await bench.runtime.stop(second.reference, 5)
        assert await listed(bench.runtime, "web-1") is not None
        assert await listed(bench.runtime, "web-2") is None

    async def test_stop_of_exited_container_reports_gone(self, bench: DockerBench) -> None:
        """This lets the responder record a stop that completed just before it crashed."""
        web = await running(bench, "web")
        await bench.docker("stop", web.pod.runtime_id)
        fresh = DockerRuntime(Engine(bench.engine.host))
        outcome = await fresh.stop(web.reference, 5)
        await fresh.close()
        assert (outcome.result, outcome.why) == (
            StopResult.GONE,
            "the container had already exited with exit code 3",
        )

    async def test_restarted_container_gets_a_new_uid(self, bench: DockerBench) -> None:
        web = await running(bench, "web")
        await bench.docker("restart", web.pod.runtime_id)
        again = await listed(bench.runtime, "web")
        assert again is not None
        assert again.pod.runtime_id == web.pod.runtime_id
        assert again.pod.uid != web.pod.uid
        assert (await bench.runtime.stop(web.reference, 0)).result is StopResult.OTHER_UID
        assert await listed(bench.runtime, "web") is not None

    async def test_stop_keeps_the_container(self, bench: DockerBench) -> None:
        web = await running(bench, "web")
        await bench.runtime.stop(web.reference, 5)
        state = await bench.docker("inspect", "--format={{.State.Status}}", web.pod.runtime_id)
        assert state.strip() == "exited"

    async def test_a_paused_container_is_listed_and_stopped(self, bench: DockerBench) -> None:
        web = await running(bench, "web", deaf=True)
        await bench.docker("pause", web.pod.runtime_id)
        paused = await listed(bench.runtime, "web")
        assert paused is not None
        assert not paused.pod.ready
        assert (await bench.runtime.stop(paused.reference, 1)).result is StopResult.GONE

    async def test_labels_limits_and_paths_are_read(self, bench: DockerBench) -> None:
        await bench.run(
            "web",
            "--memory=64m",
            "--memory-reservation=32m",
            "--stop-timeout=7",
            labels={
                "evictd.priority": "high",
                "evictd.restore": "never",
                "evictd.depends-on": "db",
                "evictd.group": "front",
                "evictd.responders": "acme.io/drain:20000",
                "evictd.prioritty": "1",
            },
        )
        listing = await bench.runtime.list()
        (web,) = (
            workload for workload in listing.workloads if workload.pod.namespace == bench.project
        )
        assert web.pod.priority == 1000
        assert web.pod.labelled
        assert web.pod.restore == "never"
        assert web.pod.depends_on == (f"{bench.project}/db",)
        assert web.pod.group == "front"
        assert web.pod.requests == {"memory": 32 << 20}
        assert web.pod.limits == {"memory": 64 << 20}
        assert web.pod.termination_grace_period_seconds == 7
        assert [item.name for item in web.pod.eviction_responders] == ["acme.io/drain"]
        assert listing.problems == (
            f"{bench.project}/web: unknown label evictd.prioritty; did you mean evictd.priority?",
        )
        for place in (web.paths.memory_cgroup, web.paths.unified_cgroup):
            assert place is not None
            assert web.pod.runtime_id in place
            assert await anyio.Path(place).is_dir()
        assert web.paths.main_process_id
        assert web.paths.writable_layer
        assert await anyio.Path(web.paths.writable_layer).is_dir()
        process = ContainerDetails(
            id=web.pod.runtime_id, state=ContainerState(pid=web.paths.main_process_id)
        )
        by_kernel = await anyio.to_thread.run_sync(find_writable_layer, process, Path("/proc"))
        assert by_kernel == web.paths.writable_layer

    async def test_cgroup_under_a_daemon_wide_parent_is_found_without_procfs(
        self, bench: DockerBench, tmp_path: Path
    ) -> None:
        """A private cgroup namespace makes the paths in procfs just as useless."""
        web = await running(bench, "web")
        runtime = DockerRuntime(Engine(bench.engine.host), paths=DockerPaths(proc=tmp_path))
        found = {item.pod.uid: item.paths for item in (await runtime.list()).workloads}
        await runtime.close()
        assert found[web.pod.uid].memory_cgroup == web.paths.memory_cgroup is not None

    async def test_unlimited_container_has_no_requests_or_limits(self, bench: DockerBench) -> None:
        web = await running(bench, "web")
        assert (web.pod.requests, web.pod.limits) == ({}, {})
        assert web.pod.termination_grace_period_seconds == 10

    async def test_broker_and_externally_managed_containers_are_protected(
        self, bench: DockerBench
    ) -> None:
        await bench.run("the-broker")
        await bench.run("task", labels={"io.kubernetes.pod.uid": "abc"})
        await bench.run("proxy", labels={"evictd.role": "proxy"})
        reasons = {}
        for name in ("the-broker", "task", "proxy"):
            workload = await listed(bench.runtime, name)
            assert workload is not None
            assert workload.pod.protected
            outcome = await bench.runtime.stop(workload.reference, 0)
            assert outcome.result is StopResult.REFUSED
            reasons[name] = outcome.why
        assert reasons == {
            "the-broker": "the container is managed by evictd",
            "task": "the container is managed by kubelet",
            "proxy": "the container is managed by the socket proxy",
        }

    async def test_unreachable_engine_returns_a_failed_outcome(self, bench: DockerBench) -> None:
        web = await running(bench, "web")
        nowhere = DockerRuntime(Engine("unix:///nonexistent/docker.sock"))
        outcome = await nowhere.stop(web.reference, 0)
        await nowhere.close()
        assert outcome.result is StopResult.FAILED
        assert outcome.why

    async def test_reclaim_keeps_untagged_commits(self, bench: DockerBench) -> None:
        web = await bench.run("web", script="echo something > /file")
        used = (await bench.docker("commit", web)).strip()
        unused = (await bench.docker("commit", "--message=unused", web)).strip()
        mark = f"--label=com.docker.compose.project={bench.project}"
        await bench.docker("create", "--network=none", mark, used, "true")

        async def should_continue() -> bool:
            return True

        outcome = await bench.runtime.reclaim(
            "danglingImages", stopped=frozenset(), should_continue=should_continue
        )
        assert outcome.error is None
        left = (await bench.docker("images", "--all", "--quiet", "--no-trunc")).split()
        assert used in left
        assert unused in left
        cache = await bench.runtime.reclaim(
            "buildCache", stopped=frozenset(), should_continue=should_continue
        )
        assert cache.error is None
        await bench.clear()
        await bench.docker("rmi", used, unused)

    async def test_builtin_responder_stops_a_container(self, bench: DockerBench) -> None:
        web = await running(bench, "web")
        machine = FakeNode(bench.runtime)
        names = {"namespace": bench.project, "name": "web-1"}
        async with machine.run_responder():
            machine.publish(eviction(web.reference), topics.EVICTION.at(NODE, **names))
            record = topics.STOPPED.at(NODE, namespace=bench.project, name="web")
            stopped = await wait_for_retained(machine, record, Stopped)
        assert (stopped.uid, stopped.runtime_id) == (web.pod.uid, web.pod.runtime_id)
        assert await listed(bench.runtime, "web") is None
        (report,) = (
            msgspec.json.decode(payload, type=Report)
            for topic, payload in machine.bus.retained.items()
            if "/responders/" in topic
        )
        assert report.target_gone
        assert report.message == f"{bench.project}/web was stopped: exit code 3"

    async def test_builtin_responder_restores_a_container(self, bench: DockerBench) -> None:
        web = await running(bench, "web")
        machine = FakeNode(bench.runtime)
        names = {"namespace": bench.project, "name": "web-1"}
        record = topics.STOPPED.at(NODE, namespace=bench.project, name="web")
        target = PodReference(namespace=bench.project, name="web", uid=web.pod.uid)
        async with machine.run_responder():
            machine.publish(eviction(web.reference), topics.EVICTION.at(NODE, **names))
            await wait_for_retained(machine, record, Stopped)
            order = Order(uid="back", kind="Restore", target=target)
            machine.publish(order, topics.ORDER.at(NODE, name="restore"))
            answer = topics.ORDER_STATUS.at(NODE, name="restore")
            status = await wait_for_retained(machine, answer, OrderStatus, "Finished")
        assert status.order_uid == "back"
        assert record not in machine.bus.retained
        again = await listed(bench.runtime, "web")
        assert again is not None
        assert again.pod.runtime_id == web.pod.runtime_id
        assert again.pod.uid != web.pod.uid

    async def test_start_reports_removed_and_recreated_containers(self, bench: DockerBench) -> None:
        web = await running(bench, "web")
        await bench.end("web")
        gone = await bench.runtime.start(bench.project, "web", web.pod.runtime_id)
        assert gone.result is StartResult.NOT_FOUND
        await running(bench, "web")
        replaced = await bench.runtime.start(bench.project, "web", web.pod.runtime_id)
        assert replaced.result is StartResult.RUNNING

    async def test_start_fails_if_the_command_is_missing(self, bench: DockerBench) -> None:
        container_id = await bench.docker(
            "create",
            "--network=none",
            f"--label=com.docker.compose.project={bench.project}",
            bench.engine.image,
            "/no/such/command",
        )
        outcome = await bench.runtime.start(bench.project, "web", container_id.strip())
        assert outcome.result is StartResult.FAILED
        assert "start of container" in outcome.why
