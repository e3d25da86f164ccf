"""deploy/compose.single.yml, from a directory that has nothing from the checkout."""

import json
import os
import re
import shutil
import signal
from collections.abc import Iterator
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
import yaml
from tests.lab import compose_checkout
from tests.lab.compose_checkout import (
    IDLE,
    OWNER,
    evicted_names,
    host_observation,
    leak_script,
    run_cli,
    run_on_host,
    running_workloads,
    start_workload,
    subscribe,
    wait_until_observed,
    write_configuration,
)
from tests.lab.single_container import CONNECT, SingleContainer, find_example, run_single_container
from tests.pressure_examples import WALKTHROUGH

from lab.compose_stack import FULL, ComposeStack, build_stack
from lab.docker_engine import ENGINE_SCRIPT
from lab.paths import ROOT

pytestmark = pytest.mark.timeout(600, func_only=True)

SMALL = "compose.small.yml"
MANUAL = (ROOT / "docs/deployments/the-single-container.md").read_text()
SETTLING_TIME = timedelta(seconds=40)
"""Keeps a leak apart from the growth at start-up, so that the normal usage is known."""
CAP_SYS_RESOURCE = 24


@pytest.fixture(scope="module")
def built(docker_engine: Any) -> ComposeStack:
    return build_stack(docker_engine)


@pytest.fixture
def shop(built: ComposeStack, tmp_path: Path) -> Iterator[SingleContainer]:
    service = {"image": built.engine.image, "command": ["sh", "-c", IDLE], "network_mode": "none"}
    services = dict.fromkeys(("app", "db"), service | {"labels": ["test-workload"]})
    with run_single_container(built, tmp_path, services) as project:
        run_on_host(project, CONNECT)
        yield project


def test_leak_is_stopped_and_restored_and_its_history_survives(
    shop: SingleContainer, tmp_path: Path
) -> None:
    assert "mode observe" in shop.evictd("status")
    shop.evictd("init")
    assert shop.configuration.stat().st_uid == OWNER
    assert set(yaml.safe_load(shop.configuration.read_text())["workloads"]) == {
        "shop/app",
        "shop/db",
    }
    shop.configure(mode="act", lastResort="none")
    assert "mode: default -> act" in shop.evictd("reload")
    shop.configure(sources={"memory": {"cgroup": f"/{shop.engine.cgroup}"}})
    assert "needs restart: sources" in shop.evictd("reload")
    shop.engine.docker("restart", "evictd")
    shop.wait_until_healthy()

    with subscribe(shop, tmp_path) as events:
        run_on_host(shop, find_example(WALKTHROUGH, '"400Mi"'))
        shop.until("the test message causes an eviction", lambda: evicted_names(events) == ["web"])

        [app] = (pod for pod in host_observation(shop)["pods"] if pod["name"] == "app")
        settled = datetime.fromisoformat(app["startTime"]) + SETTLING_TIME
        shop.until("the start-up is over", lambda: datetime.now(UTC) > settled)
        shop.engine.docker("exec", "--detach", "shop-app-1", "sh", "-c", leak_script(shop))
        shop.until("the service is restored", lambda: events("Restored"), seconds=210)
        assert evicted_names(events) == ["web", "app"]
    assert running_workloads(shop) == {"shop-app-1", "shop-db-1"}
    log = shop.read_log()
    assert "shop/app grew from " in log
    assert not re.search(r'^\{|"event":', log, re.MULTILINE), log

    history, login = shop.evictd("history", "-o", "json"), shop.evictd("client-config")
    assert "shop/app grew from " in history
    shop.configuration.write_text("mode: typo\n")
    shop.compose("up", "-d", "--force-recreate", "evictd")
    status = ("docker", "exec", "evictd", "evictd", "status")
    shop.until("the last valid file applies", lambda: "mode act" in shop.attempt(*status).stdout)
    assert (shop.evictd("history", "-o", "json"), shop.evictd("client-config")) == (history, login)


def test_has_the_protection_and_measurements_of_the_default_stack(shop: SingleContainer) -> None:
    rows: list[str] = []

    def has_two_processes() -> bool:
        rows[:] = shop.engine.docker("top", "evictd", "-o", "pid,uid,comm").splitlines()[1:]
        return len(rows) == 2

    shop.until("no health check is running", has_two_processes)
    processes = {name: (Path("/proc", pid), user) for pid, user, name in map(str.split, rows)}
    assert {name: user for name, (_, user) in processes.items()} == {
        "evictd": "0",
        "mosquitto": "1883",
    }
    status = processes["evictd"][0] / "status"
    assert "NoNewPrivs:\t1" in status.read_text()
    shop.until("memory is locked", lambda: not re.search(r"VmLck:\s+0 ", status.read_text()))

    [bounding] = re.findall(r"CapBnd:\s+(\w+)", Path("/proc/self/status").read_text())
    is_permitted = bool(int(bounding, 16) >> CAP_SYS_RESOURCE & 1)
    scores = {int((path / "oom_score_adj").read_text()) for path, _ in processes.values()}
    assert (scores == {-900}) is is_permitted
    assert ("the engine refused" not in shop.read_log()) is is_permitted
    doctor = shop.attempt("docker", "exec", "evictd", "evictd", "doctor").stdout
    assert is_permitted or "the engine must have CAP_SYS_RESOURCE" in doctor
    for check in ("cgroups", "last resort", "image file system", "broker anonymous access"):
        assert re.search(rf"^ok +{check} ", doctor, re.MULTILINE), doctor

    shop.engine.docker("exec", "shop-app-1", "dd", "if=/dev/zero", "of=/big", "bs=1M", "count=30")
    ranking = ("rank", "--signal=nodefs.available")
    shop.until(
        "the next scan measures the layer",
        lambda: re.search(r"app .* 30\S*Mi", shop.evictd(*ranking)),
        seconds=180,
    )

    viewer = shop.evictd("client-config", "--login=viewer", "-o", "url").strip()
    assert viewer.startswith("mqtt://viewer:")
    assert "shop" in shop.call_gateway(f"/api/v1/nodes/{run_on_host(shop, 'hostname').strip()}")


def test_docker_run_creates_the_same_container(shop: SingleContainer) -> None:
    def describe() -> dict[str, Any]:
        [container] = json.loads(shop.engine.docker("inspect", "evictd"))
        config = {key: container["Config"][key] for key in ("Cmd", "User", "Image", "Healthcheck")}
        host = {key: value for key, value in container["HostConfig"].items() if value}
        mounts = {(item["Source"], item["Destination"], item["RW"]) for item in container["Mounts"]}
        for key in ("Binds", "Mounts", "MemorySwappiness"):
            host.pop(key, None)
        host["CapAdd"] = [name.removeprefix("CAP_") for name in host["CapAdd"]]
        return config | host | {"Env": set(container["Config"]["Env"]), "Mounts": mounts}

    expected = describe()
    shop.compose("rm", "--stop", "--force", "evictd")
    logs = shop.variables["DOCKER_CONTAINERS"]
    command = find_example(MANUAL, "docker run").replace("/var/lib/docker/containers", logs)
    try:
        run_on_host(shop, command.replace(" /var/run/docker.sock:", f" {shop.engine.socket}:"))
        shop.wait_until_healthy()
        assert describe() == expected
    finally:
        shop.engine.docker("rm", "--force", "evictd")


def test_serves_the_host_and_other_containers_on_a_compose_network(shop: SingleContainer) -> None:
    with shop.edit_service() as service:
        del service["network_mode"]
        service.update(yaml.safe_load(find_example(MANUAL, "ports:")))
    wait_until_observed(shop, "app")
    assert "items" in shop.call_gateway("/api/v1/nodes")
    url = shop.evictd("client-config", "-o", "url").strip().replace("127.0.0.1", "evictd")
    client = ("run", "--rm", "--network=shop_default", "evictd:local", "get", "workloads")
    assert "app" in shop.engine.docker(*client, f"--broker={url}")


def test_is_unhealthy_while_its_workers_are_stuck(shop: SingleContainer) -> None:
    def read_health() -> dict[str, Any]:
        return dict(shop.inspect("evictd")["State"]["Health"])

    with shop.edit_service() as service:
        service["healthcheck"]["interval"] = "1s"
    shop.until("it is healthy", lambda: read_health()["Status"] == "healthy")
    pid = shop.inspect("evictd")["State"]["Pid"]
    os.kill(pid, signal.SIGSTOP)
    try:
        shop.until("it is unhealthy", lambda: read_health()["Status"] == "unhealthy", seconds=90)
        assert "has written no heartbeat" in read_health()["Log"][-1]["Output"]
    finally:
        os.kill(pid, signal.SIGCONT)
    shop.until("it is healthy again", lambda: read_health()["Status"] == "healthy")


def test_pull_skips_the_locally_built_image(shop: SingleContainer) -> None:
    pulled = shop.attempt(*shop.command, "pull", "evictd")
    assert (pulled.returncode, "Skipped" in pulled.stderr) == (0, True), pulled.stderr


def test_measures_workloads_although_the_mounted_procfs_is_foreign(
    shop: SingleContainer, tmp_path: Path
) -> None:
    """As under Docker Desktop on WSL, /host/proc belongs to another PID namespace."""

    def read_proc_path() -> str:
        return str(yaml.safe_load(shop.evictd("config", "show"))["sources.procPath"])

    assert read_proc_path() == "/host/proc"
    foreign, beside = tmp_path / "proc", (str(ENGINE_SCRIPT), "beside")
    foreign.mkdir()
    shop.engine.run(*beside, "unshare", "--pid", "--fork", "mount", "-tproc", "proc", str(foreign))
    try:
        with shop.edit_service() as service:
            service["volumes"].append(f"{foreign}:/host/proc:ro")
    finally:
        shop.engine.run(*beside, "umount", str(foreign))
    assert read_proc_path() == "/proc"
    observation = host_observation(shop)
    assert {"memory.available", "pid.available", "nodefs.available"} <= set(observation["signals"])
    [app] = (pod for pod in observation["pods"] if pod["name"] == "app")
    assert app["stats"]["memory"]["workingSetBytes"] > 0


def test_asks_for_the_missing_host_volume(built: ComposeStack) -> None:
    options = ("--rm", "--network=none", "--env=EVICTD_SINGLE_CONTAINER=true")
    started = built.attempt("docker", "run", *options, "evictd:local", "up")
    assert (started.returncode, "add the volume /:/host:ro" in started.stderr) == (3, True)


@pytest.mark.parametrize("is_small", [False, True], ids=["full", "small"])
def test_moving_from_a_stack_keeps_history_stopped_workloads_and_logins(
    built: ComposeStack, is_small: bool, tmp_path: Path
) -> None:
    """Releases up to 0.9.0 also had the small stack, whose file is gone after the pull."""
    checkout, home = tmp_path / "checkout", tmp_path / "home"
    shutil.copytree(ROOT / "deploy", checkout / "deploy")
    shutil.copy(ROOT / FULL[0], checkout)
    variables = built.variables | {
        "COMPOSE_PROJECT_NAME": built.project,
        "XDG_CONFIG_HOME": str(tmp_path / "clients"),
    }
    stack = pulled = replace(built, checkout=checkout, variables=variables)
    write_configuration(stack)

    (export,) = re.findall(r"^docker compose .*export-state.sh$", MANUAL, re.MULTILINE)
    export = incomplete_export = export.replace("/path/to/evictd", str(checkout))
    (down,) = re.findall(r"^docker compose .* down --remove-orphans$", MANUAL, re.MULTILINE)
    if is_small:
        shutil.copy(ROOT / "tests/fixtures/docker" / SMALL, checkout)
        variables = variables | {"COMPOSE_FILE": SMALL}
        stack = replace(stack, files=(SMALL,), workers=("evictd",), variables=variables)
        (option,) = re.findall(r"`(-v PROJECT_state:\S+)`", MANUAL)
        export = export.replace("--rm", f"--rm {option.replace('PROJECT', built.project)}")

    start_workload(stack, "stopped")
    try:
        with stack.up():
            run_on_host(stack, compose_checkout.CONNECT)
            wait_until_observed(stack, "stopped")
            run_cli(stack, "request", "stopped")
            run_cli(stack, "hold", "1h")
            history = run_cli(stack, "history", "-o", "json")
            assert "stopped" in history
            assert "still running" in pulled.attempt("sh", "-c", export).stderr

            run_on_host(pulled, down.replace("/path/to/evictd", str(checkout)))
            if is_small:
                assert "found no state" in pulled.attempt("sh", "-c", incomplete_export).stderr
            run_on_host(pulled, export)
            assert "not empty" in pulled.attempt("sh", "-c", export).stderr

        (home / "evictd-config").mkdir(parents=True)
        shutil.copy(checkout / "deploy/evictd.yaml", home / "evictd-config")
        built = replace(
            built, variables=built.variables | {"XDG_CONFIG_HOME": f"{tmp_path}/clients"}
        )
        with run_single_container(built, home, {}) as single:
            assert host_observation(single)["signals"], "the saved login still works"
            assert single.evictd("history", "-o", "json") == history
            assert re.search(r"^stopped: +_/stopped", single.evictd("status"), re.MULTILINE)
            assert re.search(r"^held", single.evictd("status"), re.MULTILINE)
            single.evictd("hold", "--end")
            single.evictd("restore", "stopped")
            assert running_workloads(single) == {"stopped"}
    finally:
        pulled.compose("down", "--volumes")
        stack.engine.docker("rm", "--force", "stopped")
        stack.engine.docker("volume", "rm", "--force", "evictd-state")
