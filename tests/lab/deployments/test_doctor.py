"""`evictd doctor` against a real engine, directly and through a restrictive socket proxy."""

import json
import os
import signal
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from tests.lab.conftest import until

PROXY_IMAGE = "wollomatic/socket-proxy:1.14.0"
PROXY = "doctor-proxy"
VERSIONED = r"(/v1\.[0-9]+)?"
ALLOWED = "(_ping|version|events|containers/json|containers/[^/]+/json|images/[^/]+/json)"
"""GET endpoints that the proxy allows. `info` is deliberately missing."""
STOPS = "containers/[^/]+/stop"
"""POST endpoints that the proxy allows. `start` and `images/prune` are deliberately missing."""
HUNG_SECONDS_MAX = 40.0
"""Limit for `doctor` and `status` together to time out on a hung engine, on a busy host."""
NAMES = ("doctor-mistaken", "doctor-healer", PROXY)
EVICTD = f"{sys.executable} -m evictd"
SLEEP = ("sh", "-c", "trap exit TERM; sleep 300 & wait")
SERVER = """
import signal, sys, time
for number in (signal.SIGTERM, signal.SIGUSR1):
    signal.signal(number, lambda *_: sys.exit(print("graceful")))
print("ready")
time.sleep(300)
"""
SERVE = 'python3 -uc "$SERVER"'
TRAP = f"trap 'kill $!; wait' TERM; {SERVE} & wait"
STARTS = {
    "shell": ((), f"{SERVE}; true"),
    "exec": ((), f"exec {SERVE}"),
    "trap": ((), TRAP),
    "other-signal": (("--stop-signal=SIGUSR1",), TRAP),
    "init-shell": (("--init",), f"{SERVE}; true"),
    "init-exec": (("--init",), f"exec {SERVE}"),
    "init-trap": (("--init",), TRAP),
}
"""The options and the shell command of each container."""


@pytest.fixture
def populated_engine(docker_engine: Any) -> Iterator[Any]:
    """Run a mislabelled container and a fake Watchtower that revives stopped containers."""
    image = docker_engine.image
    mistakes = ("--env", "EVICTD_PROTECT=true", "--label", "evictd.prioity=high")
    options = ("run", "--detach", "--network=none")
    docker_engine.docker(*options, f"--name={NAMES[0]}", *mistakes, image, *SLEEP)
    docker_engine.docker("tag", image, "containrrr/watchtower:latest")
    reviving = ("--env", "WATCHTOWER_REVIVE_STOPPED=true", "containrrr/watchtower:latest")
    docker_engine.docker(*options, f"--name={NAMES[1]}", *reviving, *SLEEP)
    yield docker_engine
    docker_engine.run("sh", "-c", f"docker rm --force {' '.join(NAMES)} >/dev/null 2>&1 || true")
    docker_engine.docker("rmi", "containrrr/watchtower:latest")


def run_doctor(
    engine: Any, directory: Path, host: str, mode: str = "observe"
) -> dict[str, list[Any]]:
    """Run `evictd doctor` in the engine's network namespace and group its findings by check."""
    (directory / "evictd.yaml").write_text(f"mode: {mode}\ncandidates: all\n")
    command = f"{EVICTD} doctor -o json --config {directory}/evictd.yaml || true"
    variables = {
        "DOCKER_HOST": host,
        "EVICTD_NODE": "lab",
        "EVICTD_STATEFOLDER": str(directory / "state"),
    }
    output = engine.inside("env", *map("=".join, variables.items()), "sh", "-c", command)
    findings: dict[str, list[Any]] = {}
    for finding in json.loads(output):
        findings.setdefault(finding["check"], []).append(finding)
    return findings


def run_without_broker(engine: Any, directory: Path, subcommand: str) -> str:
    """Return a subcommand's stdout with no broker reachable, ignoring its exit status."""
    variables = (
        f"DOCKER_HOST={engine.host}",
        "EVICTD_NODE=lab",
        "EVICTD_BROKER=mqtt://127.0.0.1:1",  # a closed port; the default may be in use
        f"EVICTD_STATEFOLDER={directory}/state",
        f"RUNTIME_DIRECTORY={directory}/run",
    )
    return str(
        engine.run("env", *variables, "sh", "-c", f"{EVICTD} {subcommand} 2>/dev/null || true")
    )


def endpoint_states(findings: dict[str, list[Any]]) -> dict[str, str]:
    """Map each engine endpoint to the state of its check."""
    return {
        check.removeprefix("engine "): group[0]["state"]
        for check, group in findings.items()
        if check.startswith(("engine GET", "engine POST"))
    }


def test_direct_access_allows_all_endpoints_and_checks_containers(
    populated_engine: Any, tmp_path: Path
) -> None:
    before = populated_engine.docker("ps", "--quiet", "--no-trunc")
    findings = run_doctor(populated_engine, tmp_path, populated_engine.host)
    assert findings["engine"][0]["text"].startswith("Docker ")
    assert set(endpoint_states(findings).values()) == {"ok"}
    assert len(endpoint_states(findings)) == 11
    texts = [finding["text"] for finding in findings["labels"]]
    assert "container doctor-mistaken sets EVICTD_PROTECT as an environment variable" in texts
    assert any(
        "unknown label evictd.prioity; did you mean evictd.priority?" in text for text in texts
    )
    assert findings["healer watchtower"][0]["state"] == "problem"
    assert findings["image file system"][0]["text"].startswith("thresholds cover the data root")
    assert populated_engine.docker("ps", "--quiet", "--no-trunc") == before


def test_blocked_endpoints_are_reported_with_their_proxy_variable(
    populated_engine: Any, tmp_path: Path
) -> None:
    """A blocked `start` is a problem in `act` mode, but only a note in `observe` mode."""
    populated_engine.docker(
        "run",
        "--detach",
        f"--name={PROXY}",
        "--network=host",
        f"--volume={populated_engine.socket}:/var/run/docker.sock",
        PROXY_IMAGE,
        "-listenip=127.0.0.1",
        f"-allowGET={VERSIONED}/{ALLOWED}",
        f"-allowPOST={VERSIONED}/{STOPS}",
    )
    populated_engine.inside(
        "sh",
        "-c",
        "i=0; until python3 -c 'import socket; socket.create_connection((\"127.0.0.1\", 2375))'"
        " 2>/dev/null; do i=$((i + 1)); test $i -lt 100 || exit 1; sleep 0.2; done",
    )
    findings = run_doctor(populated_engine, tmp_path, "tcp://127.0.0.1:2375", mode="act")
    endpoints = endpoint_states(findings)
    assert {name: state for name, state in endpoints.items() if state != "ok"} == {
        "GET /info": "problem",
        "GET /containers/{id}/stats": "note",
        "GET /images/json": "note",
        "GET /images/{id}/history": "problem",
        "POST /containers/{id}/start": "problem",
    }
    assert "INFO=1" in findings["engine GET /info"][0]["remedy"]
    assert "ALLOW_START=1" in findings["engine POST /containers/{id}/start"][0]["remedy"]
    assert findings["engine prunes"][0]["state"] == "note"
    watching = endpoint_states(run_doctor(populated_engine, tmp_path, "tcp://127.0.0.1:2375"))
    assert watching["POST /containers/{id}/start"] == "note"


def test_doctor_and_status_report_a_hung_engine_promptly(
    docker_engine: Any, tmp_path: Path
) -> None:
    process = int((docker_engine.socket.parent / "dockerd.pid").read_text())
    os.kill(process, signal.SIGSTOP)
    began = time.monotonic()
    try:
        findings = run_without_broker(docker_engine, tmp_path, "doctor")
        status = run_without_broker(docker_engine, tmp_path, "status")
    finally:
        os.kill(process, signal.SIGCONT)
    assert time.monotonic() - began < HUNG_SECONDS_MAX
    assert "is not responding: no response within 5 s" in findings
    assert "note:        docker is not responding" in status
    assert "conditions:  " in status


def test_note_names_exactly_the_containers_that_miss_their_stop_signal(
    docker_engine: Any, tmp_path: Path
) -> None:
    docker = docker_engine.docker
    run = ("run", "--detach", "--network=none", f"--env=SERVER={SERVER}")
    try:
        for name, (options, script) in STARTS.items():
            docker(*run, f"--name={name}", *options, docker_engine.image, "sh", "-c", script)
        until(lambda: all("ready" in docker("logs", name) for name in STARTS), seconds=60)
        notes = run_doctor(docker_engine, tmp_path, docker_engine.host)["stop signal"]
        docker("stop", "-t", "5", *STARTS)
        killed = {name for name in STARTS if "graceful" not in docker("logs", name)}
    finally:
        docker("rm", "--force", *STARTS)
    named = {name for name in STARTS if any(f"_/{name}" in note["text"] for note in notes)}
    assert named == killed == {"shell", "other-signal", "init-shell"}
