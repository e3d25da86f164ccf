"""Memory evictions of Docker containers by an evictd that runs on the host."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from tests.lab.projects import (
    HOLD,
    WAIT_FOR_RELEASE,
    Compose,
    act_mode_settings,
    compose_project,
    first_exit_code,
    release,
    service,
    wait_for_allocation,
)

from lab.node import Node

THRESHOLD_MIB = 800
GRACE_SECONDS = 10
"""Docker's default stop timeout."""
PROJECT = "shop"
LEAK = f"""{WAIT_FOR_RELEASE}
import signal, time
signal.signal(signal.SIGTERM, signal.SIG_IGN)
held = []
while True:
    held.append(b"x" * (30 << 20))
    time.sleep(0.1)
"""
"""Allocates 300 MiB per second and ignores SIGTERM."""


@pytest.fixture
def project(docker_engine: Any, tmp_path: Path) -> Iterator[Compose]:
    """Define a Compose project with a low-priority, a protected and an unlabelled service."""
    services = {
        "batch": service(
            docker_engine,
            600,
            program=WAIT_FOR_RELEASE + HOLD,
            restart="always",
            labels={"evictd.priority": "low"},
        ),
        "db": service(docker_engine, 200, labels={"evictd.protect": "true"}),
        "web": service(docker_engine, 100),
    }
    with compose_project(docker_engine, PROJECT, tmp_path, services) as compose:
        yield compose


def test_labelled_container_is_evicted_despite_restart_always(
    docker_engine: Any, project: Any, tmp_path: Path
) -> None:
    node = Node(directory=tmp_path, settings=act_mode_settings(docker_engine, THRESHOLD_MIB))
    with node.run_single_process():
        project("up", "--detach")
        # Whichever service grows last is the cause of the pressure.
        wait_for_allocation(docker_engine, f"{PROJECT}-db-1", 200)
        wait_for_allocation(docker_engine, f"{PROJECT}-web-1", 100)
        node.until("all are observed", lambda: all(map(node.pod, ("batch", "db", "web"))))
        release(docker_engine, f"{PROJECT}-batch-1")
        node.until("a workload is evicted", lambda: node.subscriber.events("Evicted"))
        node.until("memory recovers", lambda: node.available() >= THRESHOLD_MIB << 20)
        node.wait_for_observations()
        (evicted,) = node.subscriber.events("Evicted")
        assert evicted["subject"] == f"{PROJECT}/batch"
        assert evicted["data"]["pod"]["name"] == "batch"
        assert not node.subscriber.oom_victims()
        states = ("ps", "--all", "--format={{.Service}} {{.State}}")
        expected = ["batch exited", "db running", "web running"]
        node.until(
            "only batch has exited", lambda: sorted(project(*states).splitlines()) == expected
        )
        assert first_exit_code(docker_engine, f"{PROJECT}-batch-1") == 0


def test_growing_container_that_ignores_sigterm_is_killed_before_oom(
    docker_engine: Any, tmp_path: Path
) -> None:
    """A second stop with no grace period overrides the first one's ten seconds."""
    node = Node(directory=tmp_path, settings=act_mode_settings(docker_engine, THRESHOLD_MIB))
    try:
        with node.run_single_process():
            docker_engine.docker(
                *("run", "--detach", "--network=none", "--name=leaker"),
                *("--label=evictd.priority=low", docker_engine.image, "python3", "-c", LEAK),
            )
            node.until("the workload is observed", lambda: node.pod("leaker"))
            release(docker_engine, "leaker")
            node.until("the workload is evicted", lambda: node.subscriber.events("Evicted"))
            (evicted,) = node.subscriber.events("Evicted")
            assert evicted["data"]["tookSeconds"] < GRACE_SECONDS - 1
            assert not node.subscriber.oom_victims()
        docker_engine.docker("wait", "leaker")  # a direct stop ends before the engine notices
        inspected = docker_engine.docker("inspect", "--format={{json .State}}", "leaker")
        state = json.loads(inspected)
        assert (state["Status"], state["ExitCode"], state["OOMKilled"]) == ("exited", 137, False)
    finally:
        docker_engine.docker("rm", "--force", "leaker")
