"""The shipped Compose files on a real Docker Engine.

The base images are stand-ins built from Debian packages, so no registry is needed.
"""

import json
import re
import shutil
import sys
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from tests.lab.compose_checkout import call_gateway, run_cli

from lab.compose_stack import (
    COMPOSE,
    FULL,
    IMAGE,
    ONE_SHOT,
    TOPICS,
    WITH_PROXY,
    WORKERS,
    ComposeStack,
    build_stack,
)
from lab.docker_engine import ENGINE_SCRIPT
from lab.observations import NODE, OTHERS, observation
from lab.paths import ROOT

# Allows five workers to start on two cores. Image builds in fixtures are not counted.
pytestmark = pytest.mark.timeout(180, func_only=True)

FETCH_NODES = """if True:
    import http.client, sys
    connection = http.client.HTTPConnection(sys.argv[1], timeout=20)
    headers = {"Host": "localhost", "Authorization": f"Bearer {sys.argv[2]}"}
    connection.request("GET", "/api/v1/nodes", headers=headers)
    print(connection.getresponse().status, end="")"""


@pytest.fixture(scope="module")
def system(docker_engine: Any) -> ComposeStack:
    return build_stack(docker_engine)


@pytest.fixture
def fill(docker_engine: Any) -> Iterator[Callable[..., None]]:
    """Start a container outside the project that fills memory and keeps it."""
    names = []

    def start(name: str, *, mebibytes: int, priority: str) -> None:
        names.append(name)
        hog = f"""if True:
            import signal
            signal.signal(signal.SIGTERM, lambda *_: exit())
            held = bytearray({mebibytes} << 20)
            signal.pause()"""
        docker_engine.docker(
            *("run", "--detach", "--network=none", f"--name={name}"),
            *(f"--label=evictd.priority={priority}", docker_engine.image, "python3", "-c", hog),
        )

    yield start
    docker_engine.docker("rm", "--force", *names)


@pytest.mark.parametrize("tool", COMPOSE.values(), ids=COMPOSE)
@pytest.mark.parametrize("files", [FULL, WITH_PROXY], ids=" with ".join)
def test_compose_files_parse_with_v1_and_v2(
    docker_engine: Any, tool: tuple[str, ...], files: tuple[str, ...]
) -> None:
    printed = ComposeStack(engine=docker_engine, variables={}, tool=tool).compose("config")
    assert "eclipse-mosquitto:2.1.4-alpine" in printed


@pytest.mark.parametrize("tool", COMPOSE.values(), ids=COMPOSE)
def test_stack_starts_healthy_without_restarts(system: ComposeStack, tool: tuple[str, ...]) -> None:
    with replace(system, tool=tool).up() as running:
        states = running.containers()
        assert set(states) == {"bus", "oom-guard", "ready", *running.workers, *ONE_SHOT}
        assert all(states[service].startswith("Exited (0)") for service in ONE_SHOT)
        assert not any(running.inspect(service)["RestartCount"] for service in running.workers)
        assert_reads_need_the_token(running)
        ready = running.compose("logs", "startup-check")
        assert re.search(r"evictd is ready on node \S+ in mode observe; .*dashboard", ready)
        last = r"ready .*dashboard.*; MQTT is at 127.0.0.1:\d+; next, run: docker .* cli status"
        running.until("the last line", lambda: re.search(last, running.compose("logs", "ready")))
        running.until("the next steps", lambda: "./pub" in running.compose("logs", "ready"))
        logs = running.compose("logs")
        assert not re.search(r'New client|"connected"|dashboard is ready|lower oom_score', logs)
        assert logs.count("cannot lock memory") <= 1


@pytest.mark.parametrize("tool", COMPOSE.values(), ids=COMPOSE)
def test_first_up_builds_the_image_without_errors(
    system: ComposeStack, tool: tuple[str, ...], tmp_path: Path
) -> None:
    """The engine has no network, so the build only derives an image from the finished one."""
    shutil.copytree(ROOT / "deploy", tmp_path / "deploy")
    shutil.copy(ROOT / FULL[0], tmp_path)
    (tmp_path / "Dockerfile").write_text(f"FROM {IMAGE}\nLABEL built=here\n")
    variables = {**system.variables, "EVICTD_IMAGE": "evictd:first"}
    stack = replace(system, tool=tool, checkout=tmp_path, variables=variables)
    try:
        first = stack.attempt(*stack.command, "up", "-d")
        assert first.returncode == 0, first.stderr
        assert not re.search("error|pulling", first.stdout + first.stderr, re.IGNORECASE)
    finally:
        stack.compose("down", "--volumes", "--timeout", "20")
        stack.attempt("docker", "rmi", "evictd:first")


def assert_reads_need_the_token(running: ComposeStack) -> None:
    """Call the API without and with the generated token."""
    service = running.workers[-1]
    address = running.compose("port", service, "18880").strip()
    assert address.startswith("127.0.0.1:")
    on_host = (str(ENGINE_SCRIPT), "inside", sys.executable, "-c")
    fetch = (*on_host, FETCH_NODES, address)
    running.until("the API answers", lambda: running.attempt(*fetch, "").stdout == "401")
    token = run_cli(running, "sign-in", "--token").strip()
    assert running.attempt(*fetch, token).stdout == "200"


def test_up_fails_on_a_typo_that_the_dashboard_reports(
    system: ComposeStack, tmp_path: Path
) -> None:
    """The installation is new, so the workers have no valid configuration to keep."""
    shutil.copytree(ROOT / "deploy", tmp_path / "deploy")
    shutil.copy(ROOT / FULL[0], tmp_path)
    (tmp_path / "deploy/evictd.local.yaml").write_text("mdoe: act\n")
    stack = replace(system, checkout=tmp_path)
    try:
        started = stack.attempt(*stack.command, "up", "-d", "--no-build")
        assert started.returncode
        assert "config-check" in started.stderr.splitlines()[-1]
        report = stack.compose("logs", "config-check")
        assert re.search(r"mdoe: unknown key.*workers cannot start", report, re.DOTALL)
        stack.until("the gateway is up", lambda: call_gateway(stack, "", "/healthz"))
        token = run_cli(stack, "sign-in", "--token")
        stack.until(
            "the dashboard names the typo",
            lambda: "mdoe" in call_gateway(stack, token, "/api/v1/nodes"),
        )
    finally:
        stack.compose("down", "--volumes", "--timeout", "0")


def test_workers_start_although_the_dashboard_port_is_taken(system: ComposeStack) -> None:
    stack = replace(system, variables={**system.variables, "EVICTD_GATEWAY_PORT": "18830"})
    try:
        assert "18830" in stack.attempt(*stack.command, "up", "-d", "--no-build").stderr
        stopped = {name for name, state in stack.containers().items() if not state.startswith("Up")}
        assert stopped == {"gateway", "ready", *ONE_SHOT}
    finally:
        stack.compose("down", "--volumes", "--timeout", "0")


def test_published_observation_causes_an_eviction(system: ComposeStack, tmp_path: Path) -> None:
    with system.up() as running, running.subscribe(tmp_path) as reasons:
        running.publish(f"{TOPICS}/{NODE}/observation", observation())
        running.until("the eviction starts", lambda: "ResponderActive" in reasons())
        running.publish(f"{TOPICS}/{NODE}/observation", observation(*OTHERS, mebibytes=912))
        running.until("the eviction completes", lambda: "Evicted" in reasons())
        assert "shop/web" in running.compose("run", "--rm", "-T", "cli", "history")
        counts = Counter(reasons())
        once = ("EvictionThresholdMet", "EvictionRequested", "ResponderActive", "Evicted")
        assert [counts[reason] for reason in once] == [1, 1, 1, 1]
        assert _condition(running) == "True", "pressure lasts for the transition period"


def test_cli_works_in_the_cli_service_and_in_worker_containers(system: ComposeStack) -> None:
    with system.up() as running:
        running.publish(f"{TOPICS}/{NODE}/observation", observation())
        running.until("MemoryPressure is set", lambda: _condition(running) == "True")
        cli = ("run", "--rm", "-T", "cli")
        assert NODE in running.compose(*cli, "get", "nodes", "-o", "name").split()
        output = running.compose(*cli, "request", "shop/cache", "--reason", "moving")
        assert f"{TOPICS}/{NODE}/evictionrequests/evictd.io/cli/shop/cache-" in output
        inside = ("exec", "-T", "controller", "evictd")
        assert NODE in running.compose(*inside, "get", "nodes", "-o", "name").split()
        running.until(
            "the workload is evicted", lambda: "cache" in running.compose(*inside, "history")
        )


def test_demo_profile_selects_a_victim(system: ComposeStack) -> None:
    profiled = {**system.variables, "COMPOSE_PROFILES": "demo"}
    with replace(system, variables=profiled).up() as running:
        decision = f"{TOPICS}/demo-1/decision"
        running.until(
            "a victim is named",
            lambda: (running.retained(decision) or {}).get("action") in {"Evict", "Wait"},
        )
        assert running.inspect("demo")["RestartCount"] == 0


def test_published_port_rejects_anonymous_clients(system: ComposeStack) -> None:
    with system.up() as running:
        refused = running.attempt(
            *(str(ENGINE_SCRIPT), "inside"),
            *("mosquitto_sub", "-h", "127.0.0.1", "-p", "18830", "-E", "-t", "health"),
        )
    assert "not authori" in (refused.stdout + refused.stderr).lower()
    assert refused.returncode != 0


def refused(running: ComposeStack) -> list[str]:
    """Return the proxy's log lines for refused requests.

    Ignores `/stats`, an optional fallback used while a starting or exiting container has no visible
    processes.
    """
    lines = running.compose("logs").splitlines()
    return [line for line in lines if "| refused:" in line and "/stats?" not in line]


@pytest.mark.parametrize("files", [FULL, WITH_PROXY], ids=" with ".join)
def test_memory_pressure_stops_the_low_priority_container(
    system: ComposeStack, files: tuple[str, ...], fill: Callable[..., None], tmp_path: Path
) -> None:
    with replace(system, files=(*files, _write_act_override(system, tmp_path))).up() as running:
        running.until("the node is observed", lambda: running.retained(f"{TOPICS}/+/observation"))
        fill("important", mebibytes=64, priority="high")
        fill("hungry", mebibytes=700, priority="low")
        running.until("the victim exits", lambda: _state(running, "hungry") == "exited")
        stopped = f"{TOPICS}/+/stopped/_/hungry"
        running.until("the stop is recorded", lambda: running.retained(stopped))
        assert (running.retained(stopped) or {})["signal"] == "memory.available"
        assert _state(running, "important") == "running"
        assert {s for s, state in running.containers().items() if not state.startswith("Up")} == {
            *ONE_SHOT
        }
        assert refused(running) == [], "the proxy lets through what is needed"


def _write_act_override(system: ComposeStack, directory: Path) -> str:
    """Write a Compose override that enables evictions for the engine's capped cgroup."""
    sources = {
        "procPath": "/host/proc",
        "cgroupPath": "/host/cgroup",
        "memory": {"cgroup": f"/{system.engine.cgroup}"},
        "fileSystems": {"nodefs": "/host/nodefs", "imagefs": "/host/imagefs"},
    }
    settings = directory / "evictd.yaml"
    settings.write_text("mode: act\nlastResort: none\nevictionHard: {memory.available: 800Mi}\n")
    mount = {"volumes": [f"{settings}:/etc/evictd/evictd.yaml:ro"]}
    services: dict[str, Any] = {worker: dict(mount) for worker in WORKERS}
    services["collector"]["environment"] = {"EVICTD_SOURCES": json.dumps(sources)}
    override = directory / "compose.acting.yml"
    override.write_text(json.dumps({"services": services}))
    return str(override)


def _state(system: ComposeStack, name: str) -> str:
    return str(system.engine.docker("inspect", "--format={{.State.Status}}", name)).strip()


def _condition(system: ComposeStack) -> str | None:
    pressure = system.retained(f"{TOPICS}/{NODE}/pressure") or {"conditions": []}
    return next(
        (c["status"] for c in pressure["conditions"] if c["type"] == "MemoryPressure"), None
    )
