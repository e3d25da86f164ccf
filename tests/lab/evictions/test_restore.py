"""Automatic restore of evicted containers on a real Docker Engine."""

import asyncio
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest
from tests.lab.conftest import until
from tests.lab.projects import Compose, act_mode_settings, compose_project, service

from evictd.core.workload_rules.outages import ExitKind, ExitStatus
from evictd.runtimes.docker import DockerRuntime, Engine
from lab.node import REQUESTER, Node, request

PROJECT = "home"
TAKES_MIB = 400
THRESHOLD_MIB = 900  # of 1536 MiB: one workload fits, two breach the threshold


@pytest.fixture
def project(docker_engine: Any, tmp_path: Path) -> Iterator[Compose]:
    """Define a Compose project with two equally large services, one of them protected."""
    services = {
        "batch": service(
            docker_engine,
            TAKES_MIB,
            mem_reservation=f"{TAKES_MIB}m",
            labels={"evictd.priority": "low"},
        ),
        "web": service(docker_engine, TAKES_MIB, labels={"evictd.protect": "true"}),
        "idle": service(docker_engine, 1),  # Without it, stopping web would stop the project.
    }
    with compose_project(docker_engine, PROJECT, tmp_path, services) as compose:
        yield compose


def working_set(pod: dict[str, Any] | None) -> int:
    """Return an observed workload's working set in bytes, or 0 if it is not measured yet."""
    return (pod or {}).get("stats", {}).get("memory", {}).get("workingSetBytes", 0)


def test_container_is_restored_only_when_it_fits(
    docker_engine: Any, project: Any, tmp_path: Path
) -> None:
    settings = act_mode_settings(
        docker_engine, THRESHOLD_MIB, evictionPressureTransitionPeriod="2s"
    )
    node = Node(directory=tmp_path, settings=settings)
    stopped_topic = f"stopped/{PROJECT}/batch"
    with node.run_single_process():
        project("up", "--detach", "web", "idle")
        node.until("web has allocated", lambda: working_set(node.pod("web")) > TAKES_MIB << 20)
        project("up", "--detach", "batch")
        node.until("a workload is evicted", lambda: node.subscriber.events("Evicted"))
        node.until("the stop is recorded", lambda: node.subscriber.newest(stopped_topic))
        node.until("the pressure clears", lambda: node.subscriber.events("NodeHasSufficientMemory"))
        node.wait_for_observations(5)
        record = node.subscriber.newest(stopped_topic)
        assert record["lastUsage"] > TAKES_MIB << 19  # it may still have been growing
        assert not node.subscriber.events("Restored")
        project("stop", "--timeout", "1", "web")
        node.until("the workload is restored", lambda: node.subscriber.events("Restored"))
        node.until("the record is cleared", lambda: node.subscriber.newest(stopped_topic) is None)
        node.until("the order is cleared", lambda: node.subscriber.newest("orders/restore") is None)
        node.until("the workload is observed", lambda: node.pod("batch"))
        node.wait_for_observations()
        pod = node.pod("batch")
        assert pod is not None
        assert pod["runtimeId"] == record["runtimeId"]
        assert pod["uid"] != record["uid"]
        assert len(node.subscriber.events("Evicted")) == 1
        assert len(node.subscriber.events("Restored")) == 1
        lines = project("ps", "--all", "--format={{.Service}} {{.State}}")
        assert sorted(lines.splitlines()) == ["batch running", "idle running", "web exited"]


HOLD = {"verb": "Hold"}
EXPIRED_HOLD = {"verb": "Hold", "until": "2026-01-01T00:00:00Z"}
HOLD_TOPIC = "wishes/acme.io/ann/quiet"
HARD_PRESSURE = {"type": "Hard", "reason": {"signal": "memory.available"}}
"""A hold delays the restore after such a request, but not its stop."""


class Deployment:
    """A Compose project on a node with ample memory."""

    def __init__(self, engine: Any, directory: Path, compose: Compose) -> None:
        self.engine = engine
        self.compose = compose
        settings = act_mode_settings(
            engine,
            50,
            evictionPressureTransitionPeriod="2s",
            hardRequesters=["evictd.io/node-pressure", REQUESTER],
        )
        self.node = Node(directory=directory, settings=settings)

    def evict(self, *names: str) -> None:
        """Request evictions attributed to memory pressure and wait until they complete."""
        for name in names:
            self.node.until(f"{name} is listed", lambda name=name: self.node.pod(name))
            pod = self.node.pod(name)
            assert pod is not None
            self.node.publish(*request(pod, **HARD_PRESSURE))
        for name in names:
            self.node.until(f"{name} is stopped", lambda name=name: self.record(name))
            self.node.until(f"{name} is not listed", lambda name=name: not self.node.pod(name))

    def record(self, name: str) -> Any:
        return self.node.subscriber.newest(f"stopped/{PROJECT}/{name}")

    def wait_until_record_cleared(self, name: str) -> None:
        """Wait until the Stopped record is cleared, which may be after the workload is listed."""
        self.node.until(f"the record of {name} is cleared", lambda: self.record(name) is None)

    def latest_uid(self, name: str) -> str:
        """Return the workload's most recently observed UID."""
        seen = [message.content["pods"] for message in self.node.subscriber.all("observation")]
        return next(pod["uid"] for pods in reversed(seen) for pod in pods if pod["name"] == name)

    def event_messages(self, reason: str) -> list[str]:
        return [event["data"]["message"] for event in self.node.subscriber.events(reason)]

    def restore_blocker(self, name: str) -> str:
        """Return the latest Decision's reason for not restoring the workload."""
        rows = self.node.subscriber.newest("decision")["absent"]
        return next((row["why"] for row in rows if row["pod"]["name"] == name), "")


@pytest.fixture
def deploy(docker_engine: Any, tmp_path: Path) -> Iterator[Callable[..., Deployment]]:
    """Yield a factory that builds a `Deployment` from service definitions."""
    with ExitStack() as cleanup:

        def make(**services: dict[str, Any]) -> Deployment:
            definitions = {
                name: service(docker_engine, 1, **extra) for name, extra in services.items()
            }
            compose = cleanup.enter_context(
                compose_project(docker_engine, PROJECT, tmp_path, definitions)
            )
            return Deployment(docker_engine, tmp_path, compose)

        yield make


def test_restore_waits_for_a_healthy_dependency(deploy: Any) -> None:
    check = {"test": ["CMD", "test", "-e", "/healthy"], "interval": "1s", "retries": 1}
    deployment = deploy(db={"healthcheck": check}, web={"depends_on": ["db"]})
    with deployment.node.run_single_process():
        deployment.compose("up", "--detach")
        deployment.node.until(
            "both are observed", lambda: deployment.node.pod("db") and deployment.node.pod("web")
        )
        assert deployment.node.pod("db")["ready"] is False
        deployment.evict("web")
        deployment.node.until(
            "web waits for db",
            lambda: (
                deployment.restore_blocker("web") == f"its dependency {PROJECT}/db is not ready"
            ),
        )
        deployment.node.wait_for_observations(3)
        assert deployment.record("web")
        deployment.compose("exec", "db", "touch", "/healthy")
        deployment.node.until("db is healthy", lambda: deployment.node.pod("db").get("ready", True))
        deployment.node.until("web is restored", lambda: deployment.event_messages("Restored"))
        deployment.node.until("the workload is observed", lambda: deployment.node.pod("web"))
        deployment.wait_until_record_cleared("web")


def test_restore_restarts_containers_that_share_the_network(deploy: Any) -> None:
    deployment = deploy(vpn={}, torrent={"network_mode": "service:vpn"})
    with deployment.node.run_single_process():
        deployment.compose("up", "--detach")
        deployment.node.until(
            "both are observed",
            lambda: deployment.node.pod("vpn") and deployment.node.pod("torrent"),
        )
        before = deployment.node.pod("torrent")
        assert f"{PROJECT}/vpn" in before["dependsOn"]
        deployment.evict("vpn")
        deployment.node.until("vpn is restored", lambda: deployment.event_messages("Restored"))
        deployment.node.until(
            "a new instance runs", lambda: deployment.latest_uid("torrent") != before["uid"]
        )
        assert deployment.node.pod("torrent")["runtimeId"] == before["runtimeId"]
        assert not deployment.node.subscriber.newest("stopped/home/torrent")


def test_network_reattach_survives_a_responder_crash(deploy: Any) -> None:
    """`torrent` ignores SIGTERM, which leaves time to kill the responder during its restart."""
    deaf = ["sh", "-c", "trap '' TERM; while :; do sleep 0.1; done"]
    deployment = deploy(
        vpn={},
        torrent={"network_mode": "service:vpn", "command": deaf, "stop_grace_period": "6s"},
    )

    def running() -> list[str]:
        return deployment.compose("ps", "--format={{.Service}}").split()

    with deployment.node.run_separate_workers():
        deployment.compose("up", "--detach")
        deployment.node.until(
            "both are observed",
            lambda: deployment.node.pod("vpn") and deployment.node.pod("torrent"),
        )
        before = deployment.node.pod("torrent")
        deployment.evict("vpn")
        deployment.node.until("vpn runs", lambda: "vpn" in running())
        began = len(deployment.node.subscriber.all("observation"))
        deployment.node.until(
            "a second has passed",
            lambda: len(deployment.node.subscriber.all("observation")) > began + 1,
        )
        deployment.node.kill("responder")
        deployment.node.until("torrent has exited", lambda: "torrent" not in running())
        deployment.node.start("responder")
        deployment.node.until(
            "a new instance runs", lambda: deployment.latest_uid("torrent") != before["uid"]
        )
        assert deployment.node.pod("torrent")["runtimeId"] == before["runtimeId"]
        deployment.node.until("the record of vpn is cleared", lambda: not deployment.record("vpn"))


def test_engine_restart_and_container_removal_during_a_hold(
    deploy: Any,
) -> None:
    """The engine restarts `always`; evictd forgets `gone` and restores `batch` after the hold."""
    deployment = deploy(
        always={"restart": "always"}, batch={"restart": "unless-stopped"}, gone={}, keep={}
    )
    with deployment.node.run_single_process():
        deployment.compose("up", "--detach")
        deployment.node.until(
            "all are observed", lambda: deployment.node.pod("keep") and deployment.node.pod("gone")
        )
        deployment.node.publish(HOLD_TOPIC, HOLD)
        deployment.node.until(
            "the hold is active", lambda: deployment.event_messages("WishAnswered")
        )
        deployment.evict("always", "batch", "gone")
        deployment.compose("rm", "--force", "gone")
        deployment.node.until(
            "the removal is noticed", lambda: deployment.event_messages("Forgotten")
        )
        assert deployment.event_messages("Forgotten") == [
            f"{PROJECT}/gone will not be restored: it was removed"
        ]
        deployment.engine.reboot()
        deployment.node.until(
            "the engine restarts a container", lambda: deployment.event_messages("Restored"), 30
        )
        (sentence,) = deployment.event_messages("Restored")
        assert sentence.startswith(f"{PROJECT}/always was started outside evictd")
        deployment.node.wait_for_observations(3)
        assert deployment.restore_blocker("batch") == "held until released"
        deployment.node.publish(HOLD_TOPIC, EXPIRED_HOLD)
        deployment.node.until(
            "batch is restored", lambda: len(deployment.event_messages("Restored")) == 2
        )
        assert deployment.event_messages("Restored")[1].startswith(f"{PROJECT}/batch was restored")
        deployment.node.until("the workload is observed", lambda: deployment.node.pod("batch"))
        deployment.wait_until_record_cleared("batch")
        deployment.node.until(
            "the order is cleared", lambda: not deployment.node.subscriber.newest("orders/restore")
        )


def test_restore_starts_a_recreated_container(deploy: Any) -> None:
    deployment = deploy(batch={})
    with deployment.node.run_single_process():
        deployment.compose("up", "--detach")
        deployment.node.until("the workload is observed", lambda: deployment.node.pod("batch"))
        deployment.node.publish(HOLD_TOPIC, HOLD)
        deployment.node.until(
            "the hold is active", lambda: deployment.event_messages("WishAnswered")
        )
        deployment.evict("batch")
        former = deployment.record("batch")["runtimeId"]
        deployment.compose("up", "--force-recreate", "--no-start", "batch")
        deployment.node.wait_for_observations(3)
        assert deployment.record("batch")
        deployment.node.publish(HOLD_TOPIC, EXPIRED_HOLD)
        deployment.node.until(
            "the workload is restored", lambda: deployment.event_messages("Restored")
        )
        deployment.node.until("the workload is observed", lambda: deployment.node.pod("batch"))
        assert deployment.node.pod("batch")["runtimeId"] != former
        deployment.wait_until_record_cleared("batch")


def test_crash_after_a_reload_signal_is_no_stop(docker_engine: Any) -> None:
    """Docker no longer applies the restart policy, although nothing has asked for a stop."""
    engine = docker_engine
    script = "trap 'touch /reloaded' HUP; touch /ready; until rm /crash; do sleep 0.1; done; exit 3"
    options = ("--detach", "--network=none", "--restart=unless-stopped", "--name=reloaded")
    container = engine.docker("run", *options, engine.image, "sh", "-c", script).strip()

    async def read_exit() -> ExitStatus | None:
        runtime = DockerRuntime(Engine(engine.host))
        try:
            return await runtime.read_exit("_", "reloaded", container)
        finally:
            await runtime.close()

    try:
        engine.docker("exec", container, "sh", "-c", "until [ -e /ready ]; do sleep 0.1; done")
        engine.docker("kill", "--signal=HUP", container)
        engine.docker("exec", container, "sh", "-c", "until [ -e /reloaded ]; do sleep 0.1; done")
        engine.docker("exec", "--detach", container, "touch", "/crash")
        assert engine.docker("wait", container).strip() == "3"

        assert engine.docker("inspect", "--format={{.State.Status}}", container).strip() == "exited"
        status = asyncio.run(read_exit())
        assert status is not None
        assert status.kind is ExitKind.FAILED
    finally:
        engine.docker("rm", "--force", container)


@pytest.mark.parametrize(("seconds", "is_brief"), [(2, True), (11, False)])
def test_clean_exit_is_told_from_a_brief_one(
    docker_engine: Any, seconds: int, *, is_brief: bool
) -> None:
    engine = docker_engine
    script = f"[ -e /ran ] && exec sleep 100; touch /ran; sleep {seconds}"
    options = ("--detach", "--network=none", "--restart=always", "--name=worker")
    container = engine.docker("run", *options, engine.image, "sh", "-c", script).strip()

    def has_restarted() -> bool:
        state = engine.docker("inspect", "--format={{.RestartCount}} {{.State.Status}}", container)
        return bool(state.strip() == "1 running")

    async def read_exit() -> ExitStatus | None:
        runtime = DockerRuntime(Engine(engine.host))
        try:
            return await runtime.read_exit("_", "worker", container)
        finally:
            await runtime.close()

    try:
        until(has_restarted, seconds + 10)
        status = asyncio.run(read_exit())
        assert status is not None
        assert (status.follows_clean_exit, status.follows_brief_run) == (True, is_brief)
        assert (status.exited_normally, status.follows_normal_exit) == (False, True)
    finally:
        engine.docker("rm", "--force", container)


def test_restore_waits_for_a_stopped_project_and_for_another_release(deploy: Any) -> None:
    deployment = deploy(db={}, worker={})
    node, engine = deployment.node, deployment.engine
    labels = ("--label=service=shop", "--label=role=job", "--label=destination")

    def release(version: str, *flags: str) -> None:
        name = f"shop-job-{version}"
        cleanup.callback(engine.docker, "rm", "--force", name)
        options = ("--detach", "--network=none", "--stop-timeout=0", f"--name={name}", *labels)
        engine.docker("run", *options, *flags, engine.image, "sleep", "600")

    def list_running() -> set[str]:
        return set(engine.docker("ps", "--format={{.Names}}").split())

    with ExitStack() as cleanup, node.run_single_process():
        deployment.compose("up", "--detach")
        release("v1")
        node.publish(HOLD_TOPIC, HOLD)
        for name in ("worker", "shop-job"):
            node.until(f"{name} is listed", lambda name=name: node.pod(name))
            pod = node.pod(name)
            node.publish(*request(pod, **HARD_PRESSURE))
            node.until(f"{name} is held", lambda name=name: deployment.restore_blocker(name))
        deployment.compose("stop", "--timeout", "1")
        release("v2", "--health-cmd=true", "--health-interval=10ms")
        node.publish(HOLD_TOPIC, EXPIRED_HOLD)
        node.until("the worker waits", lambda: "project" in deployment.restore_blocker("worker"))
        node.until("v1 waits", lambda: "shop-job-v2" in deployment.restore_blocker("shop-job"))
        stops = ("events", "--since=1h", "--until=0s", "--filter=event=stop")
        node.until("health checks displace the stops", lambda: not engine.docker(*stops), 90)
        node.wait_for_observations(12)
        assert list_running() == {"shop-job-v2"}

        deployment.compose("start", "db")
        engine.docker("stop", "shop-job-v2")
        expected = {"home-db-1", "home-worker-1", "shop-job-v1"}
        node.until("both are restored", lambda: list_running() == expected, seconds=90)
