"""Swarm services on a real engine."""

import anyio
import pytest
from tests.lab.compose_checkout import IDLE
from tests.lab.projects import act_mode_settings

from evictd.core.effects import StopResult
from evictd.runtimes.docker import DockerRuntime, Engine
from lab.node import Node, request
from lab.worker_processes import until

THRESHOLD_MIB = 1200  # of 1536 MiB
LEAK = """
import signal, sys, time
signal.signal(signal.SIGTERM, lambda number, frame: sys.exit(3))
held = []
for _ in range(100):
    held.append(b"x" * (5 << 20))
    time.sleep(0.1)
time.sleep(120)
"""
SLOW_SHUTDOWN = """
import signal, sys, time
signal.signal(signal.SIGTERM, lambda number, frame: (time.sleep(13), sys.exit(0)))
print("ready", flush=True)
time.sleep(120)
"""
"""Needs longer to exit than the engine's default stop timeout."""


@pytest.fixture
def swarm(docker_engine):
    docker_engine.docker("swarm", "init", "--advertise-addr=127.0.0.1", "--listen-addr=127.0.0.1")
    try:
        yield docker_engine
    finally:
        docker_engine.docker("swarm", "leave", "--force")


def test_leaking_service_is_stopped_each_time_and_left_to_swarm(swarm, tmp_path):
    settings = act_mode_settings(swarm, THRESHOLD_MIB, workloads={"site_app": {}})
    node = Node(directory=tmp_path, settings=settings)
    with node.run_single_process():
        swarm.docker(
            *("service", "create", "--detach", "--no-resolve-image", "--name=site_app"),
            *("--restart-delay=1s", swarm.image, "python3", "-c", LEAK),
        )
        node.until("two tasks are evicted", lambda: len(node.subscriber.events("Evicted")) > 1, 90)
        assert {item["subject"] for item in node.subscriber.events("Evicted")} == {"_/site_app"}
        assert "exit (3)" in swarm.docker("service", "ps", "--no-trunc", "site_app")
        assert not node.subscriber.all("stopped/")
        assert not node.subscriber.events("Restored")
        assert not any(item.content.get("passedOver") for item in node.subscriber.all("decision"))


def start_slow_service(swarm, *options):
    """Create a service, and wait until its task handles SIGTERM."""
    swarm.docker(
        *("service", "create", "--detach", "--no-resolve-image", "--name=site_db", *options),
        *("--restart-condition=none", swarm.image, "python3", "-c", SLOW_SHUTDOWN),
    )

    def is_ready():
        container = swarm.docker("ps", "--quiet", "--filter=name=site_db").strip()
        return container and "ready" in swarm.docker("logs", container)

    until("the task is ready", is_ready)


def stop_only_task(swarm):
    """Return the task's pod, and the outcome of stopping it with its own grace period."""

    async def stop():
        runtime = DockerRuntime(Engine(swarm.host))
        try:
            (workload,) = (await runtime.list()).workloads
            return workload.pod, await runtime.stop(workload.reference, None)
        finally:
            await runtime.close()

    return anyio.run(stop)


@pytest.mark.parametrize(
    "option", ["--stop-grace-period=60s", "--container-label=evictd.stop-grace-period=60s"]
)
def test_task_may_use_its_whole_grace_period(swarm, option):
    start_slow_service(swarm, option)
    pod, outcome = stop_only_task(swarm)
    assert (pod.termination_grace_period_seconds, outcome.why) == (60, "exit code 0")


def test_label_of_the_service_protects_its_task(swarm):
    start_slow_service(swarm, "--label=evictd.protect=true", "--stop-grace-period=1s")
    pod, outcome = stop_only_task(swarm)
    assert (pod.protected, outcome.result) == (True, StopResult.REFUSED)
    assert "deploy.labels" in pod.label_problems[0]


def test_budget_holds_until_swarm_has_replaced_the_task(swarm, tmp_path):
    selector = {"matchLabels": {"com.docker.swarm.service.name": "site_app"}}
    budgets = [{"name": "app", "selector": selector, "maxUnavailable": 1}]
    settings = act_mode_settings(swarm, 1, budgets=budgets, lastResort="none")
    node = Node(directory=tmp_path, settings=settings)
    names = ("site_app", "site_app-2", "site_app-3")
    with node.run_single_process():
        swarm.docker(
            *("service", "create", "--detach", "--no-resolve-image", "--name=site_app"),
            *("--replicas=3", "--restart-delay=10s", swarm.image, "sh", "-c", IDLE),
        )
        node.until("three tasks run", lambda: all(map(node.pod, names)))
        first, second = (node.pod(name) for name in names[:2])
        node.publish(*request(first))
        node.until("the first task is evicted", lambda: node.subscriber.events("Evicted"))
        node.publish(*request(second))
        node.until("both are evicted", lambda: len(node.subscriber.events("Evicted")) == 2, 60)
        reports = node.subscriber.all("evictions/_/pod-1-site_app-2/responders/")
        assert "needs 2 healthy of 3, and 1 would be left" in reports[0].content["message"]
        assert node.pod(names[0])["uid"] != first["uid"]
