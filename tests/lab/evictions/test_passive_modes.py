"""In `observe` and `dry-run` mode, requests never stop a real workload."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from tests.lab.workloads import MemoryLoad, workloads

from lab.node import RESPONDER, Node, condition, request

CONTAINER = "shop-web-1"
LOGS_SIGTERM = "trap 'echo SIGTERM' TERM; while :; do sleep 0.1; done"


@pytest.fixture
def container(docker_engine: Any) -> Iterator[str]:
    """Run a container with Compose labels that logs any SIGTERM."""
    labels = ("com.docker.compose.project=shop", "com.docker.compose.service=web")
    docker_engine.docker(
        *("run", "--detach", "--network=none", f"--name={CONTAINER}"),
        *(f"--label={label}" for label in labels),
        *(docker_engine.image, "sh", "-c", LOGS_SIGTERM),
    )
    yield "web"
    docker_engine.docker("rm", "--force", CONTAINER)


@pytest.mark.parametrize("mode", ["observe", "dry-run"])
def test_manual_request_ends_as_a_dry_run(
    mode: str, docker_engine: Any, container: str, capped_cgroup: Any, tmp_path: Path
) -> None:
    runtimes = {
        "docker": {"socket": str(docker_engine.socket)},
        "cgroup": {"parent": f"/{capped_cgroup.name}"},
    }
    node = Node(
        directory=tmp_path,
        settings={"mode": mode, "sources": {"runtimes": runtimes, "intervalSeconds": 1}},
    )
    with (
        workloads(capped_cgroup, tmp_path, {"job": MemoryLoad(deaf=True)}) as running,
        node.run_single_process(),
    ):
        for name in (container, "job"):
            node.until(f"{name} is observed", lambda name=name: node.pod(name))
            pod = node.pod(name)
            assert pod is not None
            node.publish(*request(pod))
            assert_dry_run(node, pod, mode)
        node.wait_for_observations()
        assert running["job"].is_running
        assert running["job"].end() == []
        assert not node.subscriber.events("Evicted")
    assert docker_engine.docker("logs", CONTAINER) == ""
    state = docker_engine.docker("inspect", "--format={{.State.Status}}", CONTAINER)
    assert state.strip() == "running"


def assert_dry_run(node: Node, pod: dict[str, Any], mode: str) -> None:
    """Assert that the event, the responder report and the Eviction all show a dry run."""
    name = f"{pod['namespace']}/{pod['name']}"

    def finished() -> list[Any]:
        return [e for e in node.subscriber.events("DryRunFinished") if e["subject"] == name]

    node.until(f"the dry run of {name} ends", finished)
    (event,) = finished()
    assert event["data"]["mode"] == mode
    topic = f"evictions/{pod['namespace']}/"
    received = [m for m in node.subscriber.all(topic) if m.content]
    reports = [m.content for m in received if m.topic.endswith(RESPONDER)]
    messages = {report["message"] for report in reports if report.get("completionTime")}
    assert messages == {f"would have stopped {name}; mode is {mode}"}
    assert not any(report.get("targetGone") for report in reports)
    evictions = [m.content for m in received if "/responders/" not in m.topic]
    assert condition(evictions[-1], "Failed") == ("True", "DryRun")
