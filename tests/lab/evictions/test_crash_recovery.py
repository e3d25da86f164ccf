"""Recovery when evictd is killed during the grace period of a real workload."""

import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from tests.lab.workloads import MemoryLoad, workloads

from lab.node import REQUESTER, RESPONDER, Node, request

GRACE_SECONDS = 9
"""Shorter than both runtimes' defaults, which `hardRequesters` permits."""
MIDDLE_SECONDS = 5
RESUME_SECONDS = GRACE_SECONDS - 2
"""Time allowed after the restart; too short for a second grace period."""
IGNORES_SIGTERM = "trap '' TERM; while :; do sleep 0.1; done"


def settings(runtimes: dict[str, Any]) -> dict[str, Any]:
    """Return settings that make every workload a candidate and allow short grace periods."""
    return {
        "mode": "act",
        "candidates": "all",
        "hardRequesters": [REQUESTER],
        "sources": {"runtimes": runtimes, "intervalSeconds": 1},
    }


def assert_evicted_once(node: Node, names: Sequence[str], killed: str) -> None:
    """Kill and restart a worker mid-eviction; each workload must be evicted once and on time."""
    pods = [wait_for_pod(node, name) for name in names]
    requested = time.monotonic()
    for pod in pods:
        node.publish(*request(pod, gracePeriodSeconds=GRACE_SECONDS))
    node.until(
        "the stops have begun", lambda: all(reports_with(node, p, "pointOfNoReturn") for p in pods)
    )
    began = time.monotonic()
    node.until("some grace has passed", lambda: time.monotonic() > began + MIDDLE_SECONDS)
    epoch = status(node, killed)["epoch"]
    node.kill(killed)
    node.start(killed)
    node.until("the worker has restarted", lambda: status(node, killed)["epoch"] > epoch, 30)
    node.until(
        "all workloads are evicted",
        lambda: all(evictions(node, pod) for pod in pods),
        RESUME_SECONDS,
    )
    assert time.monotonic() - requested >= GRACE_SECONDS - 1
    node.wait_for_observations()
    for pod in pods:
        (evicted,) = evictions(node, pod)
        assert evicted["data"]["responder"] == RESPONDER
        assert (
            len({report["completionTime"] for report in reports_with(node, pod, "completionTime")})
            == 1
        )
        stopped = node.subscriber.newest(f"stopped/{pod['namespace']}/{pod['name']}")
        assert stopped["uid"] == pod["uid"]


def status(node: Node, worker: str) -> dict[str, Any]:
    """Return the worker's latest status message."""
    return dict(node.subscriber.newest(f"workers/{'all' if worker == 'up' else worker}"))


def wait_for_pod(node: Node, name: str) -> dict[str, Any]:
    node.until(f"{name} is observed", lambda: node.pod(name))
    return node.pod(name) or {}


def reports_with(node: Node, pod: dict[str, Any], field: str) -> list[Any]:
    """Return the built-in responder's reports in the pod's namespace that set `field`."""
    messages = node.subscriber.all(f"evictions/{pod['namespace']}/")
    reports = [m.content for m in messages if m.topic.endswith(RESPONDER) and m.content]
    return [report for report in reports if report.get(field)]


def evictions(node: Node, pod: dict[str, Any]) -> list[Any]:
    """Return the pod's Evicted events, deduplicated by ID because a restart may repeat them."""
    reference = {key: pod[key] for key in ("namespace", "name", "uid")}
    events = [
        event for event in node.subscriber.events("Evicted") if event["data"]["pod"] == reference
    ]
    return list({event["id"]: event for event in events}.values())


def test_killed_responder_resumes_stops_without_restarting_the_grace_period(
    docker_engine: Any, capped_cgroup: Any, tmp_path: Path
) -> None:
    docker_engine.docker(
        *("run", "--detach", "--network=none", "--name=web"),
        *(docker_engine.image, "sh", "-c", IGNORES_SIGTERM),
    )
    runtimes = {
        "docker": {"socket": str(docker_engine.socket)},
        "cgroup": {"parent": f"/{capped_cgroup.name}"},
    }
    node = Node(directory=tmp_path, settings=settings(runtimes))
    try:
        with (
            workloads(capped_cgroup, tmp_path, {"job": MemoryLoad(deaf=True)}) as running,
            node.run_separate_workers(),
        ):
            assert_evicted_once(node, ("web", "job"), "responder")
            assert not running["job"].is_running
        state = docker_engine.docker("inspect", "--format={{.State.Status}}", "web")
        assert state.strip() == "exited"
    finally:
        docker_engine.docker("rm", "--force", "web")


def test_killed_single_process_resumes_its_stop(capped_cgroup: Any, tmp_path: Path) -> None:
    runtimes = {"docker": {"enabled": False}, "cgroup": {"parent": f"/{capped_cgroup.name}"}}
    node = Node(directory=tmp_path, settings=settings(runtimes))
    with (
        workloads(capped_cgroup, tmp_path, {"job": MemoryLoad(deaf=True)}) as running,
        node.run_single_process(),
    ):
        assert_evicted_once(node, ("job",), "up")
        assert not running["job"].is_running
