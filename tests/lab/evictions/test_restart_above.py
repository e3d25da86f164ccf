"""`restartAbove` on a real Docker Engine, with the default sampling interval."""

from pathlib import Path
from typing import Any

import pytest
from tests.lab.projects import act_mode_settings, compose_project, service

from lab.node import Node

PROJECT = "above"
LEAK = """
import signal, sys, time
if sys.argv[1] == "graceful":
    signal.signal(signal.SIGTERM, lambda number, frame: sys.exit(0))
held = []
while True:
    held.append(b"x" * (5 << 20))
    time.sleep(0.2)
"""
"""Leaks 25 MiB/s. As PID 1 without a handler, it ignores SIGTERM."""


@pytest.mark.timeout(240, func_only=True)
def test_fast_leaks_are_restarted_before_the_kernel_kills_them(
    docker_engine: Any, tmp_path: Path
) -> None:
    """Each instance runs for over 10 s, so none backs off."""
    limits = {"mem_limit": "400m", "memswap_limit": "400m", "restart": "unless-stopped"}
    labels = {"evictd.restart-above": "80%"}
    services = {
        name: service(docker_engine, name, program=LEAK, labels=labels | extra, **limits)
        for name, extra in (("graceful", {"evictd.protect": "true"}), ("stubborn", {}))
    }
    settings = act_mode_settings(docker_engine, 100)
    del settings["sources"]["intervalSeconds"]
    node = Node(directory=tmp_path, settings=settings)

    def restarts(name: str) -> list[bool]:
        events = node.subscriber.events("Evicted")
        return [item["data"]["restarting"] for item in events if item["subject"].endswith(name)]

    def has_looped() -> bool:
        return all(len(restarts(name)) >= 4 for name in services)

    with (
        compose_project(docker_engine, PROJECT, tmp_path, services) as project,
        node.run_separate_workers(),
    ):
        project("up", "--detach")
        node.until("each leak is stopped four times", has_looped, 150)
        assert [restarts(name)[:4] for name in services] == [[True] * 4] * 2
        assert node.subscriber.oom_victims() == []
        for name, code in (("graceful", "0"), ("stubborn", "137")):
            container = f"{PROJECT}-{name}-1"
            exits = docker_engine.docker(
                "events",
                "--since=1h",
                "--until=0s",
                f"--filter=container={container}",
                "--filter=event=die",
                "--filter=event=oom",
                '--format={{.Action}}:{{index .Actor.Attributes "exitCode"}}',
            )
            assert set(exits.split()) == {f"die:{code}"}


@pytest.mark.timeout(240, func_only=True)
def test_restart_policy_does_not_undo_a_back_off(docker_engine: Any, tmp_path: Path) -> None:
    """Each instance passes its level after about 4 s."""
    limits = {"mem_limit": "250m", "memswap_limit": "250m", "restart": "unless-stopped"}
    labels = {"evictd.restart-above": "40%"}
    services = {"app": service(docker_engine, "graceful", program=LEAK, labels=labels, **limits)}
    settings = act_mode_settings(docker_engine, 100)
    del settings["sources"]["intervalSeconds"]
    node = Node(directory=tmp_path, settings=settings)
    with (
        compose_project(docker_engine, PROJECT, tmp_path, services) as project,
        node.run_separate_workers(),
    ):
        project("up", "--detach")
        node.until("it backs off", lambda: len(node.subscriber.events("Evicted")) >= 8, 180)
        outlooks = [event["data"]["restore"] for event in node.subscriber.events("Evicted")]
        assert outlooks == ["auto"] * 7 + ["backOff"]
        restores = [event["data"] for event in node.subscriber.events("Restored")]
        assert [data["ordered"] for data in restores] == [True] * 7
        for count, data in enumerate(restores):  # The next regular sample would be 10 s away.
            assert 0 <= data["seconds"] - 0.1 * 2**count < 5
        state = "--format={{.State.Running}} {{.State.OOMKilled}} {{.RestartCount}}"
        result = docker_engine.docker("inspect", state, f"{PROJECT}-app-1")
        assert result.split() == ["false", "false", "0"]
