"""An engine with live-restore replaces its socket while evictd's containers keep running."""

import re
import shutil
from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest
import yaml
from tests.lab.compose_checkout import (
    CANDIDATE,
    leak_script,
    run_cli,
    run_on_host,
    running_workloads,
    start_workload,
    wait_until_observed,
    wait_until_running,
)
from tests.lab.single_container import CONNECT, SINGLE, run_single_container

from lab.compose_stack import FULL, WITH_PROXY, ComposeStack, build_stack
from lab.docker_engine import ENGINE_SCRIPT, PREPARATION_SECONDS, make_engine
from lab.paths import ROOT

pytestmark = pytest.mark.timeout(600, func_only=True)

EARLIEST_SINGLE = ROOT / "tests/fixtures/docker/compose.single-35c1d20.yml"


@pytest.fixture(scope="module")
def built() -> Iterator[ComposeStack]:
    with make_engine(ENGINE_LIVE_RESTORE="1") as engine:
        for step in ("images", "reset"):
            engine.run(str(ENGINE_SCRIPT), step, seconds=PREPARATION_SECONDS)
        yield build_stack(engine)


@pytest.fixture(autouse=True)
def _remove_workloads(built: ComposeStack) -> Iterator[None]:
    yield
    built.attempt("docker", "rm", "--force", "waiting", "leaker")


def configure(stack: ComposeStack, file: Path) -> None:
    settings = {
        "mode": "act",
        "lastResort": "none",
        "evictionHard": {"memory.available": "250Mi"},
        "sources": {"intervalSeconds": 2, "memory": {"cgroup": f"/{stack.engine.cgroup}"}},
    }
    file.parent.mkdir(exist_ok=True)
    file.write_text(yaml.safe_dump(settings))


def restart_engine(stack: ComposeStack) -> None:
    stack.engine.run(str(ENGINE_SCRIPT), "relaunch", seconds=180)


def check_protection_survives(stack: ComposeStack, evictd: Callable[..., str]) -> None:
    def list_processes() -> list[int]:
        return [stack.inspect(name)["State"]["Pid"] for name in workers]

    workers = sorted({"evictd", "collector", "responder"} & stack.containers().keys())
    processes = list_processes()
    start_workload(stack, "waiting", "--label=evictd.priority=high")
    wait_until_observed(stack, "waiting")
    evictd("request", "waiting", "--wait")
    wait_until_running(stack, set())

    restart_engine(stack)
    evictd("restore", "waiting")
    wait_until_running(stack, {"waiting"})

    restart_engine(stack)  # The successor is replaced in turn.
    start_workload(stack, "leaker", CANDIDATE)
    wait_until_observed(stack, "leaker")
    stack.engine.docker("exec", "--detach", "leaker", "sh", "-c", leak_script(stack))
    stack.until("the leak ends", lambda: running_workloads(stack) == {"waiting"}, seconds=120)
    stack.until("evictd has stopped it", lambda: "leaker" in evictd("history"))
    assert stack.engine.docker("inspect", "--format={{.State.OOMKilled}}", "leaker") == "false\n"
    assert list_processes() == processes
    stack.wait_until_healthy()


@pytest.mark.parametrize("definition", [SINGLE, EARLIEST_SINGLE], ids=["shipped", "earliest"])
def test_single_container_reconnects(built: ComposeStack, tmp_path: Path, definition: Path) -> None:
    configure(built, tmp_path / "evictd-config/evictd.yaml")
    with run_single_container(built, tmp_path, {}, definition) as stack:
        run_on_host(stack, CONNECT)
        check_protection_survives(stack, stack.evictd)
        doctor = stack.attempt("docker", "exec", "evictd", "evictd", "doctor").stdout
        assert re.search(r"^ok +engine  ", doctor, re.MULTILINE), doctor


@pytest.mark.parametrize("files", [FULL, WITH_PROXY], ids=["full", "proxy"])
def test_stack_reconnects(built: ComposeStack, tmp_path: Path, files: tuple[str, ...]) -> None:
    shutil.copytree(ROOT / "deploy", tmp_path / "deploy")
    shutil.copy(ROOT / files[0], tmp_path)
    configure(built, tmp_path / "deploy/evictd.yaml")
    with replace(built, checkout=tmp_path, files=files).up() as stack:
        check_protection_survives(stack, partial(run_cli, stack))
        links = ("exec", "-T", "oom-guard", "stat", "--format=%h", "/var/run/docker.sock")
        stack.until(
            "the guard runs with the new socket",
            lambda: stack.attempt(*stack.command, *links).stdout == "1\n",
        )
        if files == WITH_PROXY:
            # Docker 20.10 can lose a container that exits by itself during the engine's restart.
            for proxy in ("engine-to-read", "engine-to-stop"):
                assert stack.inspect(proxy)["RestartCount"] == 0
                assert stack.compose("logs", "oom-guard").count(f"restarted {proxy},") == 2


def test_another_engine_at_the_same_path_is_refused_and_reported(
    built: ComposeStack, tmp_path: Path
) -> None:
    def run(*arguments: str) -> str:
        result = stack.attempt("docker", "exec", "evictd", "evictd", *arguments)
        return " ".join((result.stdout + result.stderr).split())

    def point_to(socket: Path) -> None:
        mounted.unlink(missing_ok=True)
        mounted.hardlink_to(socket)

    mounted = built.engine.socket.with_name("mounted.sock")
    point_to(built.engine.socket)
    linked = replace(built, variables={"DOCKER_SOCKET": str(mounted)})
    with make_engine() as other, run_single_container(linked, tmp_path, {}) as stack:
        point_to(other.socket)
        restart_engine(stack)
        stack.until("the health check fails", lambda: not stack.is_healthy("evictd"))
        for command in (["status"], ["doctor"], ["health"], ["wait", "--timeout=5s"]):
            output = run(*command)
            assert "does not know this container" in output, output
            assert "restart evictd's containers" in output, output

        point_to(built.engine.socket)
        stack.until("the health check passes", lambda: stack.is_healthy("evictd"))
    mounted.unlink()
