"""Configured responders run in the worker, alone or next to `evictd respond`."""

import json
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

import pytest
from tests.integration.deployment import LOCAL_NODE, TIMEOUT_SECONDS, Deployment, until
from tests.integration.fake_cgroups import FakeCgroups

pytestmark = pytest.mark.timeout(180)  # each test starts several processes in sequence

NAME = "acme.io/drain"
REGISTRATION = f"evictd/v1/{LOCAL_NODE}/responders/{NAME}"
DRAIN = (
    'echo "${RUNNER:-worker} $EVICTION_POD" >> "$HOME/runs"; '
    'while [ -e "$HOME/block" ]; do sleep 0.1; done'
)


def responders(script: str) -> dict[str, Any]:
    return {"responders": [{"name": NAME, "command": ["sh", "-c", script], "selector": {}}]}


def wait_for_registration(deployment: Deployment, *, embedded: bool) -> None:
    expected = {"status": "ready", "embedded": embedded}.items()
    until(
        "registration",
        lambda: (deployment.subscriber.latest(REGISTRATION) or {}).items() >= expected,
    )


def wait_for_workloads(deployment: Deployment) -> None:
    until(
        "workloads",
        lambda: (deployment.subscriber.latest(f"{deployment.root}/observation") or {}).get("pods"),
    )


@contextmanager
def standalone(deployment: Deployment) -> Iterator[None]:
    """Run `evictd respond` and check that it is never displaced."""
    with (deployment.directory / "respond.log").open("wb") as log:
        process = subprocess.Popen(
            [sys.executable, "-m", "evictd", "respond"],
            env={**deployment.environment, "RUNNER": "standalone"},
            stderr=log,
        )
    try:
        yield
    finally:
        process.terminate()
        code = process.wait(TIMEOUT_SECONDS)
    assert code == 0


def test_failure_is_visible_and_the_eviction_continues(
    combined: Deployment, cgroups: FakeCgroups, act_settings: Callable[[], dict[str, Any]]
) -> None:
    combined.settings = act_settings() | responders("echo disk full; exit 3")
    web = cgroups.start("web")
    with combined.running("up"):
        wait_for_registration(combined, embedded=True)
        wait_for_workloads(combined)
        output = combined.call("request", "web", "--wait").stderr
        assert f"responder {NAME} failed: HostError: sh exited with 3: disk full" in output
        assert not web.is_running
        until("Evicted", lambda: combined.subscriber.events(LOCAL_NODE, "Evicted"))
        completed = combined.subscriber.events(LOCAL_NODE, "ResponderCompleted")[0]["data"]
        assert completed["failed"]
        assert completed["message"].startswith(f"{NAME} failed for ")
        assert combined.subscriber.events(LOCAL_NODE, "Evicted")[0]["data"]["failedResponders"] == [
            NAME
        ]
        assert "Completed (failed)" in combined.call("describe", "eviction", "pod-1-web").stdout
        assert f"(responder {NAME} failed)" in combined.call("history").stdout


def test_status_warns_only_about_the_responder_that_is_not_running(separate: Deployment) -> None:
    separate.settings |= responders("true")
    with separate.running("responder", "collector"):
        wait_for_registration(separate, embedded=True)
        separate.settings["responders"].append({"name": "acme.io/new", "exec": ["true"]})
        (separate.directory / "evictd.yaml").write_text(json.dumps(separate.settings))
        output = separate.call("status").stdout
        assert "acme.io/new is not running" in output
        assert NAME not in output


def test_worker_is_not_ready_until_its_responder_is(separate: Deployment) -> None:
    separate.settings |= responders("true")
    with separate.running("responder"):
        wait_for_registration(separate, embedded=True)
        separate.publish(REGISTRATION, {"status": "ready", "epoch": 10**12}, retain=True)
        until("standby", lambda: "standing by" in separate.log("responder"))
        separate.publish(REGISTRATION, {"status": "lost", "epoch": 10**12}, retain=True)
        until("not ready", lambda: NAME in separate.ends("health", "--ready").stderr)
        separate.call("health")
        separate.publish(REGISTRATION, b"", retain=True)
        until("ready", lambda: separate.ends("health", "--ready").returncode == 0)


def test_each_command_runs_once_as_a_standalone_process_comes_and_goes(
    separate: Deployment, cgroups: FakeCgroups, act_settings: Callable[[], dict[str, Any]]
) -> None:
    separate.settings = act_settings() | responders(DRAIN)
    for name in "abc":
        cgroups.start(name)
    runs, block = separate.directory / "runs", separate.directory / "block"
    block.touch()
    with separate.running("up"):
        wait_for_registration(separate, embedded=True)
        wait_for_workloads(separate)
        separate.call("request", "a")
        until("the command runs", runs.exists)
        with standalone(separate):
            until(
                "handover", lambda: "waiting for the embedded responder" in separate.log("respond")
            )
            block.unlink()
            wait_for_registration(separate, embedded=False)
            epoch = separate.status("up")["epoch"]
            separate.end()
            separate.start("up")
            separate.await_ready("up", after_epoch=epoch)
            wait_for_workloads(separate)
            separate.call("request", "b", "--wait")
        wait_for_registration(separate, embedded=True)
        separate.call("request", "c", "--wait")
    assert runs.read_text().splitlines() == ["worker a", "standalone b", "worker c"]
