"""Services that are down after evictd or the kernel has acted, in both deployments.

If `SCREENSHOT_DIRECTORY` is set, the dashboard is saved there.
"""

import json
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import cached_property, partial
from pathlib import Path
from typing import Any

import pytest
import yaml
from playwright.sync_api import expect
from tests.lab.browser import check_layout, forbid_blocking_calls, launch_beside_engine, panel
from tests.lab.compose_checkout import call_gateway, run_cli, run_stack
from tests.lab.notification_receiver import CONTAINER_RECEIVER
from tests.lab.projects import compose_project
from tests.lab.single_container import run_single_container

from lab.compose_stack import ComposeStack, build_stack
from lab.docker_engine import DockerEngine

__all__ = ["forbid_blocking_calls"]

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900, func_only=True)]

PROGRAM = """
import os, signal, sys, time
signal.signal(signal.SIGTERM, lambda *_: os._exit(1))
if os.path.exists("/broken"):
    time.sleep(1)
    sys.exit(1)
while not os.path.exists("/leak"):
    if os.path.exists("/done"):
        sys.exit(0)
    time.sleep(0.2)
os.remove("/leak")
held = [time.sleep(0.1) or b"x" * (8 << 20) for _ in range(512)]
"""
"""Leaks after `touch /leak`, finishes after `touch /done`, and cannot start with `/broken`."""
EXPECTED = {"crm/app": "StartFailed", "crm/db": "KilledByKernel", "crm/worker": "VictimRemoved"}


@dataclass(frozen=True)
class Host:
    """A deployment of evictd, and a function that runs its commands."""

    stack: ComposeStack
    evictd: Callable[..., str]
    services: tuple[str, ...] = ("evictd",)

    @cached_property
    def token(self) -> str:
        return self.evictd("sign-in", "--token")

    def list_urgent(self) -> dict[str, str]:
        text = call_gateway(self.stack, self.token, "/api/v1/nodes")
        problems = (item for node in json.loads(text)["items"] for item in node["problems"])
        return {item["subject"]: item["code"] for item in problems if item["severity"] == "urgent"}

    def await_problem(self, name: str) -> None:
        self.stack.until(
            f"{name} is listed", lambda: self.list_urgent().get(name) == EXPECTED[name], 150
        )

    def read_messages(self) -> str:
        return str(self.stack.engine.docker("logs", "inbox"))

    def await_message(self, text: str) -> None:
        self.stack.until(f"{text!r} is sent", lambda: text in self.read_messages(), 150)


def build_settings(engine: DockerEngine, inbox: str) -> dict[str, Any]:
    return {
        "mode": "act",
        "lastResort": "none",
        "evictionHard": {"memory.available": "500Mi"},
        "sources": {"memory": {"cgroup": f"/{engine.cgroup}"}},
        "workloads": {"crm/db": {"protect": True}, "crm/*": {"priority": "normal"}},
        "notifications": {"urls": [f"json://{inbox}:8000"]},
    }


@pytest.fixture(scope="module")
def engine(recent_engine: DockerEngine) -> DockerEngine:
    return recent_engine


@pytest.fixture(params=["single", "stack"])
def host(
    request: pytest.FixtureRequest, engine: DockerEngine, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Host]:
    engine.docker(
        "run",
        "-d",
        "--name=inbox",
        "--network=host",
        engine.image,
        "python3",
        "-c",
        CONTAINER_RECEIVER,
    )
    if request.param == "stack":
        settings = build_settings(engine, "host.docker.internal")
        with run_stack(engine, tmp_path_factory, responders=None, **settings) as stack:
            yield Host(stack, partial(run_cli, stack), stack.workers)
    else:
        file = tmp_path_factory.mktemp("single") / "evictd-config/evictd.yaml"
        file.parent.mkdir()
        file.write_text(yaml.safe_dump(build_settings(engine, "127.0.0.1")))
        with run_single_container(build_stack(engine), file.parents[1], {}) as single:
            yield Host(single, single.evictd)
    engine.docker("rm", "--force", "inbox")


@pytest.fixture
def compose(engine: DockerEngine, tmp_path: Path) -> Iterator[Callable[..., str]]:
    base = {"image": engine.image, "network_mode": "none", "command": ["python3", "-c", PROGRAM]}
    services = {
        "app": base | {"restart": "unless-stopped"},
        "db": base | {"mem_limit": "64m", "memswap_limit": "64m"},
        "worker": base | {"labels": ["prunable"]},
        **dict.fromkeys(("web", "paused", "job"), base),
    }
    with compose_project(engine, "crm", tmp_path, services) as run:
        run("up", "--detach")
        yield run


def test_crash_kill_and_prune_are_open_problems_until_they_are_resolved(
    compose: Callable[..., str], host: Host, engine: DockerEngine, tmp_path: Path
) -> None:
    run_in = partial(compose, "exec", "-T")
    for name in ("crm/paused", "crm/job"):
        host.evictd("request", "--wait", name)
        host.evictd("restore", name)
    compose("stop", "paused")
    run_in("job", "touch", "/done")

    run_in("db", "sh", "-c", "python3 -c 'b\"x\" * (200 << 20)' || true")
    host.await_message("killed a process in crm/db")
    assert host.list_urgent() == {}
    run_in("db", "touch", "/leak")
    run_in("app", "touch", "/broken", "/leak")
    host.await_problem("crm/db")
    host.await_problem("crm/app")

    host.evictd("hold", "1h", "crm/worker")
    run_in("worker", "touch", "/leak")
    host.stack.until("the worker is stopped", lambda: "crm/worker" in host.list_urgent(), 120)
    engine.docker("container", "prune", "--force", "--filter=label=prunable")
    host.evictd("hold", "--end", "crm/worker")
    host.await_problem("crm/worker")
    titles = ("crm/app keeps crashing", "crm/db is down", "crm/worker was removed")
    for text in (titles[0], "kernel killed crm/db", titles[2]):
        host.await_message(text)
    assert "crm/db is down" not in host.read_messages()

    host.stack.compose("restart", *host.services)
    host.stack.wait_until_healthy()
    host.stack.until("the list has survived", lambda: host.list_urgent() == EXPECTED)
    host.stack.until("the crash is shown", lambda: "Restarting" in host.evictd("get", "workloads"))
    host.stack.until("it is no candidate", lambda: "waits for its restart" in host.evictd("rank"))
    assert "Restart failed: it kept crashing" in host.evictd("history")
    with pytest.raises(AssertionError, match="crm/db is down"):
        host.evictd("status", "--check")
    with launch_beside_engine(engine, tmp_path) as browser:
        page = browser.new_page()
        page.goto(host.evictd("sign-in").strip())
        for title in titles:
            expect(page.get_by_text(title).first).to_be_visible()
        expect(panel(page, "Health")).not_to_contain_text("Healthy")
        expect(panel(page, "Workloads")).to_contain_text("evictd request --restart NAME")
        check_layout(page, f"problems-{host.stack.project}")

    assert "is forgotten" in host.evictd("forget", "crm/worker")
    compose("start", "db")
    compose("up", "--detach", "--force-recreate", "app")
    host.stack.until("all have ended", lambda: host.list_urgent() == {}, 120)
    host.evictd("status", "--check")
    host.await_message("crm/db is running again")
    assert "has exited" not in host.read_messages()

    host.stack.compose("stop", *host.services)
    run_in("db", "touch", "/leak")
    assert engine.docker("wait", compose("ps", "--all", "--quiet", "db").strip()).strip() == "137"
    host.stack.compose("start", *host.services)
    host.stack.wait_until_healthy()
    host.await_problem("crm/db")
