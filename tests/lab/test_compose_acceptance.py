"""End-to-end use of the shipped docker-compose.yml, without override files.

The tests share one stack. It runs from a copy of the checkout that is private to a non-root user,
with deploy/evictd.yaml edited as an operator would. The engine's capped cgroup is the test host.
"""

from __future__ import annotations

import json
import os
import re
import shlex
import shutil
import subprocess
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
import yaml
from tests.lab.compose_stack import FULL, ROOT, TOPICS, WITH_PROXY, ComposeStack, build_stack
from tests.lab.conftest import ENGINE_SCRIPT, until
from tests.lab.node import REQUESTER, request
from tests.lab.test_eviction_order import engine_process, suspended
from tests.lab.timeouts import TIMEOUT_FACTOR

from evictd.infra.kernel_values import read_kernel_integer

pytestmark = pytest.mark.timeout(300, func_only=True)

OWNER = 1234
IDLE = "trap 'exit 0' TERM; sleep 600 & wait"
CANDIDATE = "--label=evictd.priority=low"
SETTLING_TIME = timedelta(seconds=40)
"""Keeps a leak apart from the growth at start-up, so that the normal usage is known."""
CONNECT = "docker compose run --rm -T cli client-config -o script | sh"
RESPONDERS = [
    {
        "name": "acme.io/drain",
        "exec": ["sh", "-c", "echo drained > /proc/1/fd/1"],
        "selector": {"matchLabels": {"drain": "yes"}},
    },
    {
        "name": "acme.io/ask",
        "topic": "plant/{name}/evict",
        "selector": {"matchLabels": {"ask": "yes"}},
    },
]

Events = Callable[[str], list[dict[str, Any]]]


@pytest.fixture(scope="module")
def stack(docker_engine: Any, tmp_path_factory: pytest.TempPathFactory) -> Iterator[ComposeStack]:
    checkout = tmp_path_factory.mktemp("checkout")
    for directory in ("deploy", "examples"):
        shutil.copytree(ROOT / directory, checkout / directory)
    shutil.copy(ROOT / FULL[0], checkout)
    built = build_stack(docker_engine)
    variables = {
        **built.variables,
        "COMPOSE_PROJECT_NAME": built.project,
        "XDG_CONFIG_HOME": str(tmp_path_factory.mktemp("clients")),
    }
    system = replace(built, checkout=checkout, variables=variables)
    write_configuration(system)
    for path in (checkout, *checkout.rglob("*")):
        path.chmod(0o700 if path.is_dir() else 0o600)
        os.chown(path, OWNER, OWNER)
    with system.up():
        run_on_host(system, CONNECT)
        yield system


@pytest.fixture(autouse=True)
def remove_workloads(stack: ComposeStack) -> Iterator[None]:
    yield
    if ids := stack.engine.docker("ps", "-aq", "--filter=label=test-workload").split():
        stack.engine.docker("rm", "--force", *ids, seconds=180)


def write_configuration(stack: ComposeStack, **settings: Any) -> None:
    document = yaml.safe_load((ROOT / "deploy/evictd.yaml").read_text()) | {
        "mode": "act",
        "lastResort": "none",
        "evictionHard": {"memory.available": "50Mi"},
        "sources": {"intervalSeconds": 2, "memory": {"cgroup": f"/{stack.engine.cgroup}"}},
        "responders": RESPONDERS,
        "hardRequesters": ["evictd.io/node-pressure", REQUESTER],
        **settings,
    }
    document = {key: value for key, value in document.items() if value is not None}
    (stack.checkout / "deploy/evictd.yaml").write_text(yaml.safe_dump(document))


def hard_threshold(stack: ComposeStack, signal: str, quantity: str):
    return reconfigured(stack, evictionHard={signal: quantity})


def default_thresholds(stack: ComposeStack, *, starter: bool = False):
    """Use the default thresholds, sampling and restore timing."""
    sources = {"memory": {"cgroup": f"/{stack.engine.cgroup}"}}
    return reconfigured(stack, starter=starter, evictionHard=None, sources=sources)


@contextmanager
def reconfigured(stack: ComposeStack, *, starter: bool = False, **settings: Any) -> Iterator[None]:
    """Restart the stack with the settings, and without them afterwards.

    With `starter`, `evictd init` lists the workloads in the file first.
    """
    try:
        write_configuration(stack, **settings)
        if starter:
            run_cli(stack, "init", "deploy/evictd.yaml", "--update")
        stack.compose("restart")
        stack.wait_until_healthy()
        yield
    finally:
        write_configuration(stack)
        stack.compose("restart")
        stack.wait_until_healthy()


def run_on_host(stack: ComposeStack, script: str) -> str:
    command = (str(ENGINE_SCRIPT), "inside", "sh", "-ec", script)
    return stack.engine.run(*command, directory=stack.checkout, variables=stack.variables)


def run_cli(stack: ComposeStack, *arguments: str) -> str:
    return stack.compose("run", "--rm", "-T", "cli", *arguments)


@contextmanager
def subscribe(stack: ComposeStack, directory: Path) -> Iterator[Events]:
    """Run mosquitto_sub on the host; yield a function that returns the events of one reason."""
    received = directory / "received"
    topics = ("-t", f"{TOPICS}/+/events/#", "-t", f"{TOPICS}/+/workers/#")

    def events(reason: str) -> list[dict[str, Any]]:
        lines = (line.partition(" ") for line in received.read_text().split("\n")[:-1])
        found = (json.loads(body) for topic, _, body in lines if topic.endswith(f"/{reason}"))
        return [event for event in found if datetime.fromisoformat(event["time"]) >= started]

    started = datetime.now(UTC)  # restarted workers republish their latest events
    with (
        received.open("wb") as output,
        subprocess.Popen(
            [ENGINE_SCRIPT, "inside", "mosquitto_sub", "-v", *topics],
            env={**stack.engine.environment, **stack.variables},
            stdout=output,
        ) as subscriber,
    ):
        try:
            stack.until("the client has subscribed", lambda: "/workers/" in received.read_text())
            yield events
        finally:
            subscriber.kill()


def start_workload(stack: ComposeStack, name: str, *options: str, script: str = IDLE) -> None:
    stack.engine.docker(
        *("run", "--detach", "--network=none", "--label=test-workload", f"--name={name}"),
        *(*options, stack.engine.image, "sh", "-c", script),
    )


def start_idle_workloads(stack: ComposeStack, count: int) -> set[str]:
    idle = {f"idle-{number}" for number in range(count)}
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(lambda n: start_workload(stack, n, "--label=evictd.priority=high"), idle))
    return idle


def running_workloads(stack: ComposeStack) -> set[str]:
    listing = stack.engine.docker("ps", "--filter=label=test-workload", "--format={{.Names}}")
    return set(listing.split())


def wait_until_running(stack: ComposeStack, names: set[str]) -> None:
    """Wait until only these workloads run. A hard eviction can end before the engine notices."""
    stack.until("the engine lists only the survivors", lambda: running_workloads(stack) == names)


def host_observation(stack: ComposeStack) -> dict[str, Any]:
    node = stack.engine.docker("info", "--format={{.Name}}").strip()
    return stack.retained(f"{TOPICS}/{node}/observation") or {"pods": []}


def wait_until_observed(stack: ComposeStack, name: str) -> None:
    stack.until(
        f"{name} is observed",
        lambda: any(pod["name"] == name for pod in host_observation(stack)["pods"]),
    )


def evicted_names(events: Events) -> list[str]:
    return [event["data"]["pod"]["name"] for event in events("Evicted")]


def test_three_publishes_from_the_host_give_three_evictions(
    stack: ComposeStack, tmp_path: Path
) -> None:
    readme = (ROOT / "README.md").read_text()
    assert CONNECT in readme
    publish = re.findall(r"^mosquitto_pub .*examples/messages/.*$", readme, re.MULTILINE)[0]
    with subscribe(stack, tmp_path) as events:
        for count in (1, 2, 3):
            run_on_host(stack, publish)
            stack.until(f"eviction {count}", lambda n=count: len(events("Evicted")) >= n)
        assert evicted_names(events) == ["web"] * 3
        assert len({event["id"] for event in events("Evicted")}) == 3


def test_request_drains_a_container_and_then_stops_it(stack: ComposeStack) -> None:
    script = "trap 'echo stopped; exit 0' TERM; sleep 600 & wait"
    start_workload(stack, "queue", CANDIDATE, "--label=drain=yes", script=script)
    wait_until_observed(stack, "queue")

    run_cli(stack, "request", "queue", "--wait")

    assert stack.engine.docker("logs", "queue").split() == ["drained", "stopped"]
    assert running_workloads(stack) == set()
    assert "queue" in run_cli(stack, "history", "--evicted")


def test_hard_eviction_finishes_while_the_engine_hangs(stack: ComposeStack, tmp_path: Path) -> None:
    start_workload(stack, "victim", CANDIDATE, "--user=1234")
    wait_until_observed(stack, "victim")
    observation = host_observation(stack)
    [pod] = [pod for pod in observation["pods"] if pod["name"] == "victim"]
    subtopic, message = request(pod, type="Hard", gracePeriodSeconds=1)
    publish = ["mosquitto_pub", "-q", "1", "-t", f"{TOPICS}/{observation['node']}/{subtopic}"]

    with subscribe(stack, tmp_path) as events, suspended(engine_process(stack.engine)):
        run_on_host(stack, shlex.join([*publish, "-m", json.dumps(message)]))
        until(lambda: evicted_names(events) == ["victim"], 40)

    wait_until_running(stack, set())


def test_container_that_fills_its_layer_is_named_and_stopped(
    stack: ComposeStack, tmp_path: Path
) -> None:
    # At most 4.5 GiB, and fast enough to outweigh other writers on the same disk.
    fill = (
        "trap 'exit 0' TERM; mkdir -m 700 /tmp/data; "
        f"for n in $(seq 280); do fallocate -l 16M /tmp/data/$n; sleep 0.5; done; {IDLE}"
    )
    start_workload(stack, "large", CANDIDATE, script=f"fallocate -l 256M /data; {IDLE}")
    with hard_threshold(stack, "nodefs.available", "99.9%"), subscribe(stack, tmp_path) as events:
        start_workload(stack, "writer", CANDIDATE, "--user=4321", script=fill)
        stack.until("the writer is evicted", lambda: events("Evicted"), seconds=140)

        assert evicted_names(events) == ["writer"]
        wait_until_running(stack, {"large"})
        assert re.search(r"writer .*ephemeral-storage", run_cli(stack, "history"))


def test_memory_pressure_evicts_two_of_fifty_workloads(stack: ComposeStack, tmp_path: Path) -> None:
    """A container with an unlimited stop timeout is present and must not block either eviction."""

    def start_hog(name: str, mebibytes: int, *options: str) -> None:
        code = f"import time; held = b'x' * ({mebibytes} << 20); print('full'); time.sleep(600)"
        start_workload(stack, name, *options, script=f'python3 -uc "{code}" & {IDLE}')
        stack.until(f"{name} has allocated", lambda: "full" in stack.engine.docker("logs", name))

    idle = start_idle_workloads(stack, 47)
    start_hog("first", 220, CANDIDATE)
    start_hog("second", 200, CANDIDATE)
    start_workload(stack, "patient", "--stop-timeout=-1")
    wait_until_observed(stack, "patient")
    assert len(running_workloads(stack)) == 50
    available = host_observation(stack)["signals"]["memory.available"]["available"]

    # The database causes a shortfall of 310 MiB, more than one eviction frees.
    threshold = str(available - (100 << 20))
    with hard_threshold(stack, "memory.available", threshold), subscribe(stack, tmp_path) as events:
        start_hog("database", 410)
        stack.until("both are evicted", lambda: len(events("Evicted")) >= 2)

        assert evicted_names(events) == ["first", "second"]
        wait_until_running(stack, {*idle, "patient", "database"})


def test_starter_configuration_leads_to_a_report(stack: ComposeStack) -> None:
    def victims() -> list[list[str]]:
        episodes = json.loads(run_cli(stack, "report", "-o", "json"))["episodes"]
        events = (event for episode in episodes for event in episode["events"])
        return [event["workloads"] for event in events if event["reason"] == "WouldEvict"]

    code = "import time; held = b'x' * (200 << 20); time.sleep(600)"
    start_workload(stack, "db")
    wait_until_observed(stack, "db")  # The observation now postdates earlier tests' workloads.
    available = host_observation(stack)["signals"]["memory.available"]["available"]
    threshold = {"memory.available": str(available - (100 << 20))}
    with reconfigured(stack, mode="observe", evictionHard=threshold):
        start_workload(stack, "batch", script=f'python3 -c "{code}" & {IDLE}')
        run_cli(stack, "init", "deploy/evictd.yaml", "--force")
        assert (stack.checkout / "deploy/evictd.yaml").stat().st_uid == OWNER
        assert "workloads: added _/batch" in run_cli(stack, "reload")
        stack.until("the victim is reported", lambda: ["_/batch"] in victims())
        assert running_workloads(stack) == {"batch", "db"}
        stack.engine.docker("rm", "--force", "batch")
    assert ["_/batch"] in victims()


def test_local_file_is_reloaded_and_outlasts_a_typo(stack: ComposeStack, tmp_path: Path) -> None:
    local = stack.checkout / "deploy/evictd.local.yaml"
    start_workload(stack, "db", CANDIDATE)
    start_workload(stack, "leak")
    wait_until_observed(stack, "leak")
    available = host_observation(stack)["signals"]["memory.available"]["available"]
    try:
        run_cli(stack, "init", "deploy/evictd.local.yaml", "--update")
        text = local.read_text().replace("50Mi", str(available - (100 << 20)))
        local.write_text(text.replace("\nworkloads:\n", "\nworkloads:\n  db: {protect: true}\n"))
        assert "run `evictd reload`" in run_cli(stack, "status")
        started = stack.inspect("evictor")["State"]["StartedAt"]
        assert "workloads: added db" in run_cli(stack, "reload")
        assert stack.inspect("evictor")["State"]["StartedAt"] == started
        assert stack.attempt(*stack.command, "run", "--rm", "-T", "cli", "request", "db").returncode

        local.write_text(local.read_text().replace("priority: normal", "priorty: normal"))
        assert stack.attempt(*stack.command, "run", "--rm", "-T", "cli", "reload").returncode == 3
        stack.compose("restart")
        stack.wait_until_healthy()
        stack.until("the typo is reported", lambda: "not in effect" in run_cli(stack, "status"))
        with subscribe(stack, tmp_path) as events:
            code = "import time; held = b'x' * (250 << 20); time.sleep(600)"
            stack.engine.docker("exec", "--detach", "leak", "python3", "-c", code)
            stack.until("the leak is evicted", lambda: evicted_names(events) == ["leak"])
            run_cli(stack, "restore", "leak")
        assert running_workloads(stack) == {"db", "leak"}
    finally:
        local.unlink(missing_ok=True)
        run_cli(stack, "reload")


def leak_script(stack: ComposeStack) -> str:
    """Return a command that takes all but 420Mi at once, then leaks 8Mi/s until 40Mi are left."""
    available = host_observation(stack)["signals"]["memory.available"]["available"] >> 20
    code = (
        f"import time; held = [b'x' * ({available - 420} << 20)]; "
        "[(held.append(b'x' * (2 << 20)), time.sleep(0.25)) for _ in range(190)]; time.sleep(120)"
    )
    return f'python3 -c "{code}"'


def start_project(stack: ComposeStack, directory: Path) -> set[str]:
    """Start 50 services, and return their containers' names.

    The proxy depends on every application, and `server` on `ml`.
    """
    hold = """python3 -c "import time; held = b'x' * (16 << 20); time.sleep(600)" &"""
    script = f"trap 'echo stopped; exit 0' TERM; echo started; {hold} wait"
    common = {
        "image": stack.engine.image,
        "command": ["sh", "-c", IDLE],
        "network_mode": "none",
        "restart": "unless-stopped",
        "labels": ["test-workload"],
    }
    services = {f"app{number}": common for number in range(47)}
    services["ml"] = common | {
        "command": ["sh", "-c", script],
        "labels": ["test-workload", "drain=yes"],
    }
    services["server"] = common | {"depends_on": ["ml"]}
    services["proxy"] = common | {"depends_on": list(services)}
    file = directory / "home.yml"
    file.write_text(yaml.safe_dump({"services": services}))
    stack.engine.docker("compose", "-p", "home", "-f", str(file), "up", "-d", seconds=180)
    return {f"home-{name}-1" for name in services}


@pytest.mark.timeout(480, func_only=True)
def test_leaking_dependency_is_named_drained_stopped_and_restored(
    stack: ComposeStack, tmp_path: Path
) -> None:
    containers = start_project(stack, tmp_path)
    with default_thresholds(stack, starter=True), subscribe(stack, tmp_path) as events:
        wait_until_observed(stack, "ml")
        pods = {pod["name"]: pod for pod in host_observation(stack)["pods"]}
        assert pods["proxy"]["protected"]
        assert len(pods["proxy"]["inferredDependencies"]) == 49
        settled = datetime.fromisoformat(pods["ml"]["startTime"]) + SETTLING_TIME
        stack.until("the start-up is over", lambda: datetime.now(UTC) > settled)
        stack.engine.docker("exec", "--detach", "home-ml-1", "sh", "-c", leak_script(stack))
        stack.until("the service is evicted", lambda: events("Evicted"), seconds=90)
        stack.until("the service is restored", lambda: events("Restored"), seconds=120)

        [requested], [evicted] = events("EvictionRequested"), events("Evicted")
        assert evicted["data"]["cause"] == "home/ml"
        for event in (requested, evicted):
            assert event["subject"] == "home/ml"
            assert "home/ml grew from " in event["data"]["message"]
        [restored] = events("Restored")
        start, end = (datetime.fromisoformat(event["time"]) for event in (evicted, restored))
        assert (end - start).total_seconds() < 60 * TIMEOUT_FACTOR
        assert running_workloads(stack) == containers
        log = stack.engine.docker("logs", "home-ml-1").split()
        assert log == ["started", "drained", "stopped", "started"]


def test_unlabelled_leak_is_named_and_costs_at_most_one_eviction(
    stack: ComposeStack, tmp_path: Path
) -> None:
    service = f"""python3 -c "import time; held = b'x' * (8 << 20); time.sleep(600)" & {IDLE}"""
    for number in range(6):
        start_workload(stack, f"service-{number}", CANDIDATE, script=service)
    with default_thresholds(stack), subscribe(stack, tmp_path) as events:
        wait_until_observed(stack, "service-5")
        start_workload(stack, "unlabelled", script=leak_script(stack))
        stack.until(
            "memory is well below the hard threshold of 100Mi",
            lambda: host_observation(stack)["signals"]["memory.available"]["available"] < 70 << 20,
            seconds=90,
        )
        stack.until(
            "the leak is named",
            lambda: any("unlabelled" in e["data"]["message"] for e in events("NothingLeftToEvict")),
        )

        assert len(events("EvictionRequested")) <= 1
        assert len(running_workloads(stack)) >= 6
        stack.engine.docker("kill", "unlabelled")


def test_cli_starts_no_other_service(stack: ComposeStack) -> None:
    before = stack.inspect("bus-init")["State"]["StartedAt"]
    assert re.fullmatch(r"evictd \S+\n", run_cli(stack, "version"))
    assert stack.inspect("bus-init")["State"]["StartedAt"] == before


def test_diagnostics_describe_the_running_stack(stack: ComposeStack) -> None:
    shown = run_cli(stack, "config", "show")
    for expected in ("mode: act", "/host/proc", f"/{stack.engine.cgroup}"):
        assert expected in shown
    assert "no workloads were found" not in run_cli(stack, "config", "check")
    doctor = stack.attempt(*stack.command, "run", "--rm", "-T", "cli", "doctor")
    assert re.search(r"OOM protection of evictd .*oom_score_adj", doctor.stdout)


def test_cli_reads_and_writes_files_in_the_checkout(stack: ComposeStack) -> None:
    run_cli(stack, "record", "recording.jsonl", "--seconds", "1")
    recording = stack.checkout / "recording.jsonl"
    assert recording.stat().st_uid == OWNER
    assert "/observation" in recording.read_text()

    scenario = re.findall(r"```yaml\n(.*?)```", (ROOT / "docs/simulate.md").read_text(), re.DOTALL)
    (stack.checkout / "scenario.yaml").write_text(scenario[0])
    assert "memory.available" in run_cli(stack, "simulate", "scenario.yaml")


def test_workers_get_oom_protection_where_the_engine_permits_it(stack: ComposeStack) -> None:
    probe = ("docker", "run", "--rm", "--network=none", "--oom-score-adj=-900", stack.engine.image)
    is_permitted = stack.attempt(*probe, "cat", "/proc/self/oom_score_adj").stdout == "-900\n"
    outcome = "have oom_score_adj -900" if is_permitted else "run without OOM protection"
    stack.until(
        "the guard reports the outcome",
        lambda: outcome in stack.compose("logs", "oom-guard"),
    )
    pids = stack.engine.docker("top", stack.inspect("responder")["Id"], "-o", "pid").split()[1:3]
    scores = {read_kernel_integer(Path(f"/proc/{pid}/oom_score_adj")) for pid in pids}
    assert scores == {-900 if is_permitted else 0}


def test_socket_proxy_can_be_added_and_removed_without_losing_state(stack: ComposeStack) -> None:
    stopped = []
    for name, files in (("before", FULL), ("proxied", WITH_PROXY), ("after", FULL)):
        system = replace(stack, files=files)
        system.compose("up", "-d", "--no-build", "--remove-orphans")
        system.wait_until_healthy()
        start_workload(system, name, CANDIDATE)
        wait_until_observed(system, name)
        run_cli(system, "request", name, "--wait")
        stopped.append(name)
        assert all(system.retained(f"{TOPICS}/+/stopped/_/{each}") for each in stopped)


def test_damaged_broker_database_is_set_aside(stack: ComposeStack) -> None:
    mounts = stack.inspect("bus")["Mounts"]
    data = next(Path(m["Source"]) for m in mounts if m["Destination"] == "/mosquitto/data")
    stack.compose("stop", "bus")
    (data / "mosquitto.db").write_text("this is not a Mosquitto database")
    stack.compose("start", "bus")

    stack.until("the state is republished", lambda: host_observation(stack)["pods"])
    kept = [file.read_text() for file in data.glob("mosquitto.db.damaged-*")]
    assert kept == ["this is not a Mosquitto database"]


def test_topic_responder_reaches_a_client_with_the_workload_login(stack: ComposeStack) -> None:
    client = ("exec", "-T", "-e", "XDG_CONFIG_HOME=/mosquitto/auth/workload", "bus")
    session = (*client, "mosquitto_sub", "-c", "-i", "pump", "-q", "1", "-t", "plant/pump/evict")
    stack.compose(*session, "-E")
    start_workload(stack, "pump", CANDIDATE, "--label=ask=yes")
    wait_until_observed(stack, "pump")

    run_cli(stack, "request", "pump")

    assert json.loads(stack.compose(*session, "-C", "1", "-W", "60"))["state"] == "Active"
