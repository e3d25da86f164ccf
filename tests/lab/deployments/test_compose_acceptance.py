"""End-to-end use of the shipped docker-compose.yml, without override files.

The tests share one stack. test_smoke.py has the README example and a leak with its restore.
"""

import json
import re
import shlex
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from tests.guest.machine import MEMORY_USER
from tests.guest.memory_user import PREFORK_PORT
from tests.lab.compose_checkout import (
    CANDIDATE,
    IDLE,
    LEAK_END,
    OWNER,
    default_settings,
    evicted_names,
    host_observation,
    leak_script,
    run_cli,
    run_on_host,
    run_stack,
    running_workloads,
    start_idle_workloads,
    start_workload,
    subscribe,
    wait_until_observed,
    wait_until_running,
    write_configuration,
)
from tests.lab.conftest import until
from tests.lab.hung_engine import engine_process, suspended

from evictd.system.kernel_values import read_kernel_integer
from lab.compose_stack import FULL, TOPICS, WITH_PROXY, ComposeStack
from lab.node import request
from lab.paths import ROOT

pytestmark = pytest.mark.timeout(300, func_only=True)


@pytest.fixture(scope="module")
def stack(recent_engine: Any, tmp_path_factory: pytest.TempPathFactory) -> Iterator[ComposeStack]:
    with run_stack(recent_engine, tmp_path_factory) as system:
        yield system


@pytest.fixture(autouse=True)
def remove_workloads(stack: ComposeStack) -> Iterator[None]:
    yield
    if ids := stack.engine.docker("ps", "-aq", "--filter=label=test-workload").split():
        stack.engine.docker("rm", "--force", *ids, seconds=180)


def hard_threshold(stack: ComposeStack, signal: str, quantity: str):
    return reconfigured(stack, evictionHard={signal: quantity})


@contextmanager
def reconfigured(stack: ComposeStack, **settings: Any) -> Iterator[None]:
    """Restart the stack with the settings, and without them afterwards."""
    try:
        write_configuration(stack, **settings)
        stack.compose("restart")
        stack.wait_until_healthy()
        yield
    finally:
        write_configuration(stack)
        stack.compose("restart")
        stack.wait_until_healthy()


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
    publish = [str(ROOT / "pub"), "-q", "1", "-t", f"{TOPICS}/{observation['node']}/{subtopic}"]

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
        assert re.search(r"writer wrote .* available disk space fell", run_cli(stack, "history"))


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
        start_hog("database", 410, "--label=evictd.protect=true")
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
        text = text.replace("priority: normal", "priority: normal, restore: manual")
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


def test_unlabelled_leak_is_named_and_costs_at_most_one_eviction(
    stack: ComposeStack, tmp_path: Path
) -> None:
    hold = """python3 -c "import time; held = b'x' * (8 << 20); time.sleep(600)\""""
    next_sequence = 0

    def fill_memory() -> bool:
        """Return whether under 70Mi are left. If the leak has ended short of that, add to it."""
        nonlocal next_sequence
        observation = host_observation(stack)
        if observation["signals"]["memory.available"]["available"] < 70 << 20:
            return True
        has_ended = LEAK_END in stack.engine.docker("logs", "unlabelled")
        if has_ended and observation["sequence"] >= next_sequence:
            stack.engine.docker("exec", "--detach", "unlabelled", "sh", "-c", hold)
            next_sequence = observation["sequence"] + 2
        return False

    for number in range(6):
        start_workload(stack, f"service-{number}", CANDIDATE, script=f"{hold} & {IDLE}")
    defaults = default_settings(stack.engine)
    with reconfigured(stack, **defaults), subscribe(stack, tmp_path) as events:
        wait_until_observed(stack, "service-5")
        start_workload(stack, "unlabelled", script=leak_script(stack, ends=True))
        stack.until("memory is well below the hard threshold of 100Mi", fill_memory, seconds=150)
        stack.until(
            "the leak is named",
            lambda: any("unlabelled" in e["data"]["message"] for e in events("NothingLeftToEvict")),
        )

        assert len(events("EvictionRequested")) <= 1
        assert len(running_workloads(stack)) >= 6
        stack.engine.docker("kill", "unlabelled")


def test_worker_of_another_user_is_ended_alone(stack: ComposeStack, tmp_path: Path) -> None:
    """The collector and the responder each have only some of the single container's rights."""

    def ask(word: str) -> str:
        script = f"exec 3<>/dev/tcp/127.0.0.1/{PREFORK_PORT}; echo {word} >&3; head -n 1 <&3"
        return stack.engine.docker("exec", "server", "bash", "-ec", script).strip()

    def list_attempts() -> list[Any]:
        return stack.retained(f"{TOPICS}/{observation['node']}/decision")["processEvictions"]

    options = (CANDIDATE, "--user=1234", f"--volume={MEMORY_USER}:/server.py:ro")
    start_workload(stack, "server", *options, script="exec python3 /server.py prefork 400")
    wait_until_observed(stack, "server")
    observation = host_observation(stack)
    level = (observation["signals"]["memory.available"]["available"] >> 20) - 120
    with (
        reconfigured(stack, evictProcesses=True, evictionHard={"memory.available": f"{level}Mi"}),
        subscribe(stack, tmp_path) as events,
    ):
        assert ask("leak") == "ok"
        stack.until("something ends", lambda: events("ProcessEvicted") + events("Evicted"), 120)
        stack.until("evictd has found the successor", lambda: not list_attempts())

        assert [event["subject"] for event in events("ProcessEvicted")] == ["_/server"]
        assert events("Evicted") == events("ProcessEvictionFailed") == []
        assert ask("ping") == "ok"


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

    scenario = re.findall(
        r"```yaml\n(.*?)```", (ROOT / "docs/guides/simulation-and-replay.md").read_text(), re.DOTALL
    )
    (stack.checkout / "scenario.yaml").write_text(scenario[0])
    assert "memory.available" in run_cli(stack, "simulate", "scenario.yaml")


def test_workers_get_oom_protection_where_the_engine_permits_it(stack: ComposeStack) -> None:
    probe = ("docker", "run", "--rm", "--network=none", "--oom-score-adj=-900", stack.engine.image)
    is_permitted = stack.attempt(*probe, "cat", "/proc/self/oom_score_adj").stdout == "-900\n"
    outcome = "has oom_score_adj -900" if is_permitted else "runs without OOM protection"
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


def test_requested_restart_can_be_repeated(stack: ComposeStack) -> None:
    def read_start() -> str:
        return stack.engine.docker("inspect", "--format={{.State.StartedAt}}", "restarted")

    start_workload(stack, "restarted", CANDIDATE)
    wait_until_observed(stack, "restarted")
    for _ in range(2):
        before = read_start()
        run_cli(stack, "request", "restarted", "--restart", "--strict")
        assert read_start() != before
        assert running_workloads(stack) == {"restarted"}
