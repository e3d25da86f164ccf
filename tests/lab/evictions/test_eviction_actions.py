"""The restart action, eviction groups and external restarts on a real Docker Engine."""

from pathlib import Path
from typing import Any

from tests.lab.projects import (
    HOLD,
    WAIT_FOR_RELEASE,
    act_mode_settings,
    compose_project,
    release,
    service,
    wait_for_allocation,
)

from evictd.core.backoff import USEFUL_SECONDS
from lab.node import Node

PROJECT = "ways"
THRESHOLD_MIB = 1000  # of 1536 for all containers
LEAK = f"""
import pathlib, sys, time
mark = pathlib.Path("/leaked")
if mark.exists():
    sys.argv[1] = "20"
else:
    time.sleep({USEFUL_SECONDS})
mark.touch()
{HOLD}"""
"""Allocates argv[1] MiB late in the first run, and only 20 MiB after a restart."""


def test_restart_action_frees_memory_without_a_stopped_record(
    docker_engine: Any, tmp_path: Path
) -> None:
    labels = {"evictd.action": "restart"}
    services = {"leak": service(docker_engine, 700, program=LEAK, labels=labels)}
    node = Node(directory=tmp_path, settings=act_mode_settings(docker_engine, THRESHOLD_MIB))
    with (
        compose_project(docker_engine, PROJECT, tmp_path, services) as project,
        node.run_single_process(),
    ):
        project("up", "--detach")
        node.until("the workload is evicted", lambda: node.subscriber.events("Evicted"), 60)
        node.until("memory recovers", lambda: node.available() >= THRESHOLD_MIB << 20)
        (evicted,) = node.subscriber.events("Evicted")
        first = evicted["data"]["pod"]["uid"]
        node.until(
            "a new instance runs", lambda: (node.pod("leak") or {}).get("uid", first) != first
        )
        node.wait_for_observations()
        assert len(node.subscriber.events("Evicted")) == 1
        assert node.subscriber.all("stopped/") == []
        assert project("ps", "--format={{.Service}} {{.State}}").split() == ["leak", "running"]


def test_group_is_evicted_together_and_skipped_after_external_restart(
    docker_engine: Any, tmp_path: Path
) -> None:
    """The dependent is evicted first; its dependency follows even though pressure has ended."""
    labels = {"evictd.group": "front", "evictd.restore": "never"}
    services = {
        "db": service(docker_engine, 300, labels={**labels, "evictd.priority": "low"}),
        "web": service(
            docker_engine, 330, program=WAIT_FOR_RELEASE + HOLD, labels=labels, depends_on=["db"]
        ),
    }
    node = Node(directory=tmp_path, settings=act_mode_settings(docker_engine, THRESHOLD_MIB))
    with (
        compose_project(docker_engine, PROJECT, tmp_path, services) as project,
        node.run_single_process(),
    ):
        project("up", "--detach")
        wait_for_allocation(docker_engine, f"{PROJECT}-db-1", 300)
        node.until("both are observed", lambda: all(map(node.pod, services)))
        release(docker_engine, f"{PROJECT}-web-1")
        node.until("both are evicted", lambda: len(node.subscriber.events("Evicted")) == 2, 30)
        subjects = [event["subject"] for event in node.subscriber.events("Evicted")]
        assert subjects == [f"{PROJECT}/web", f"{PROJECT}/db"]
        # A direct stop ends before the engine notices, and Compose starts only exited containers.
        docker_engine.docker("wait", f"{PROJECT}-web-1", f"{PROJECT}-db-1")
        project("start")
        node.until("no candidate remains", lambda: node.subscriber.events("NothingLeftToEvict"), 30)
        node.until("a Decision skips every workload", lambda: _skipped_ranking(node))
        assert all(
            "it was restarted externally within" in row["why"] for row in _skipped_ranking(node)
        )
        node.wait_for_observations()
        assert len(node.subscriber.events("Evicted")) == 2
        states = project("ps", "--format={{.Service}} {{.State}}").splitlines()
        assert sorted(states) == ["db running", "web running"]


def _skipped_ranking(node: Node) -> list[Any]:
    """Return the first ranking in which every verdict is `Failed`, or an empty one."""
    rankings = (
        message.content.get("ranking", [])
        for message in node.subscriber.all("decision")
        if message.content
    )
    return next((rows for rows in rankings if {row["verdict"] for row in rows} == {"Failed"}), [])
