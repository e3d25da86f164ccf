"""Press the dashboard's buttons in Chromium at phone width, with real containers.

If `SCREENSHOT_DIRECTORY` is set, each state and dialog is saved there.
"""

import os
import re
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Page, expect
from tests.lab.browser import (
    PHONE,
    TOKEN,
    browser,
    check_layout,
    click,
    expected_errors,
    forbid_blocking_calls,
    page,
    panel,
)
from tests.lab.dashboard import is_listening, visit
from tests.lab.projects import act_mode_settings, compose_project, service

from lab.docker_engine import DockerEngine
from lab.node import Node, request
from lab.ports import free_port
from lab.worker_processes import until

__all__ = ["browser", "expected_errors", "forbid_blocking_calls", "page"]

pytestmark = [pytest.mark.slow, pytest.mark.timeout(400, func_only=True)]

STAGE_MS = 150_000
SERVER = """
import http.server, os, signal, sys, threading, time
signal.signal(signal.SIGTERM, lambda number, frame: os._exit(0))
if os.path.exists("/broken"):
    sys.exit(1)
held = [b"x" * (20 << 20)]

def leak():
    for _ in range(1000):
        held.append(b"x" * (1 << 20))
        time.sleep(0.25)

class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        if self.path == "/leak":
            threading.Thread(target=leak).start()
        self.send_response(200)
        self.end_headers()
        self.wfile.write(str(len(held)).encode())

http.server.HTTPServer(("127.0.0.1", 8000), Handler).serve_forever()
"""
"""Leaks 4 MiB/s after a request for /leak, and answers with the number of its allocations."""
CLIENT = """
import sys, urllib.request
try:
    print(urllib.request.urlopen("http://127.0.0.1:8000" + sys.argv[1]).read().decode())
except OSError:
    pass
"""
BREAK_NEXT_INSTANCE = "open('/dev/shm/spared', 'w'); open('/broken', 'w')"
"""A restart empties /dev/shm. A check that already fails before it would not count against it."""
HEALTH_CHECK = """
import os
os._exit(os.path.exists("/broken") and not os.path.exists("/dev/shm/spared"))
"""
ENABLED = {"evictd.enable": "true"}


@pytest.fixture(scope="module")
def node(docker_engine: DockerEngine) -> Iterator[Node]:
    port = free_port()
    gateway = {"listen": f"127.0.0.1:{port}", "token": TOKEN, "allowWrites": True}
    settings = act_mode_settings(docker_engine, 50, gateway=gateway, broker=f"owned:{free_port()}")
    with (
        tempfile.TemporaryDirectory() as directory,
        Node(directory=Path(directory), settings=settings).run_single_process() as running,
    ):
        until("the gateway listens", lambda: is_listening(port))
        yield running


@pytest.fixture
def phone(page: Page, node: Node) -> Page:
    page.set_viewport_size({"width": PHONE, "height": 844})
    visit(page, node, "")
    return page


def look(page: Page, stage: str) -> None:
    assert page.evaluate("document.documentElement.scrollWidth") == PHONE
    page.evaluate("scrollTo(0, 0)")
    if directory := os.environ.get("SCREENSHOT_DIRECTORY"):
        page.screenshot(path=Path(directory) / f"{stage}.png")


def ask(engine: DockerEngine, container: str, path: str = "/") -> str:
    """Return the server's answer, or nothing while it is down."""
    if container not in engine.docker("ps", "--format={{.Names}}"):
        return ""
    return engine.docker("exec", container, "python3", "-c", CLIENT, path).strip()


def run_cli(node: Node, *arguments: str) -> str:
    result = node.ends(*arguments)
    return result.stdout + result.stderr


def test_restart_during_a_leak_brings_the_service_back(
    phone: Page, node: Node, docker_engine: DockerEngine, tmp_path: Path
) -> None:
    leaking = {"program": SERVER, "mem_limit": "400m"}
    services = {
        "api": service(docker_engine, labels=ENABLED, **leaking),
        "job": service(docker_engine, labels=ENABLED | {"evictd.restore": "never"}, **leaking),
    }
    forecast, dialog = panel(phone, "Forecast"), phone.get_by_role("dialog")
    with compose_project(docker_engine, "shop", tmp_path, services) as compose:
        compose("up", "--detach")
        expect(panel(phone, "Workloads").locator("strong")).to_have_count(2)
        for container in ("shop-api-1", "shop-job-1"):
            until("it leaks", lambda name=container: ask(docker_engine, name, "/leak"))

        buttons = forecast.get_by_role("button")
        expect(buttons).to_have_count(3, timeout=STAGE_MS)
        labels = {button.get_attribute("aria-label") for button in buttons.all()}
        assert labels == {"Restart shop/api", "Evict shop/job", "Hold shop/job"}
        expect(forecast).to_contain_text("shop/job cannot be restarted, because it has")
        look(phone, "leak")
        assert int(ask(docker_engine, "shop-api-1")) > 1

        forecast.get_by_role("button", name="Restart shop/api").click()
        expect(dialog).to_contain_text("evictd stops shop/api and starts it again at once.")
        look(phone, "restart-dialog")
        click(phone, "Restart now")
        expect(panel(phone, "History")).to_contain_text("shop/apiRestarted")
        until("a new instance answers", lambda: ask(docker_engine, "shop-api-1") == "1")

        compose("rm", "--stop", "--force", "job")
        expect(panel(phone, "Health")).to_contain_text("Healthy")
        expect(panel(phone, "Last 24 hours")).to_contain_text("1 restart on request")
        assert "1 restart on request" in run_cli(node, "status")
        assert "1 restart on request" in run_cli(node, "report")
        assert node.subscriber.events("RestartFailed") == []
        look(phone, "restarted")


def test_dialogs_say_what_follows(
    phone: Page, node: Node, docker_engine: DockerEngine, tmp_path: Path
) -> None:
    services = {"web": service(docker_engine, 1, labels=ENABLED)}
    dialog, health = phone.get_by_role("dialog"), panel(phone, "Health")
    with compose_project(docker_engine, "blog", tmp_path, services) as compose:
        compose("up", "--detach")
        click(phone, "Restart blog/web")
        expect(dialog).to_contain_text("evictd stops blog/web and starts it again at once.")
        click(phone, "Cancel")
        if directory := os.environ.get("SCREENSHOT_DIRECTORY"):
            panel(phone, "Workloads").screenshot(path=Path(directory) / "rows.png")
        click(phone, "Evict blog/web")
        expect(dialog).to_contain_text("It stays stopped until you restore it.")
        look(phone, "evict-dialog")
        click(phone, "Cancel")
        click(phone, "Hold blog/web")
        expect(dialog).to_contain_text("It then stays stopped until the hold ends.")
        look(phone, "hold-dialog")
        click(phone, "Hold for 1 h")
        expect(dialog).to_be_hidden()
        assert 'press "End holds"' in run_cli(node, "hold", "--end")

        workloads = panel(phone, "Workloads")
        expect(workloads).to_contain_text(re.compile(r"held until (\w+ \d+, )?\d\d:\d\d"))
        expect(workloads.get_by_role("button", name="Hold blog/web", exact=True)).to_be_focused()
        expect(phone.get_by_role("main")).not_to_contain_text(re.compile(r"\d\dZ"))
        check_layout(phone, "held")
        phone.set_viewport_size({"width": PHONE, "height": 844})
        click(phone, "Evict blog/web")
        expect(dialog.locator("strong")).to_contain_text("A hold delays the stop for another")
        look(phone, "evict-held")
        click(phone, "Cancel")

        click(phone, "End hold on blog/web")
        expect(dialog).to_contain_text("The hold on blog/web ends now.")
        click(phone, "End now")
        expect(workloads).not_to_contain_text("held until")
        expect(workloads.get_by_role("row").locator(":focus")).to_have_count(1)

        click(phone, "Evict blog/web")
        click(phone, "Evict now")
        expect(health).to_contain_text("Workload stopped")
        look(phone, "stopped")
        expect(phone.locator(".outage", has_text="blog/web is stopped.")).to_be_in_viewport(ratio=1)
        click(phone, "Hold this node")
        click(phone, "Hold for 1 h")
        expect(panel(phone, "Stopped workloads")).to_contain_text("only after its hold has ended")
        click(phone, "Restore blog/web")
        expect(dialog).to_contain_text("A hold keeps it stopped")
        look(phone, "restore-held")
        click(phone, "Close")

        click(phone, "End holds")
        expect(dialog).to_contain_text("The hold on the whole node ends now.")
        look(phone, "end-holds-dialog")
        click(phone, "End now")
        expect(phone.get_by_role("button", name="End holds")).to_be_hidden()
        click(phone, "Restore blog/web")
        expect(dialog).to_contain_text("evictd starts blog/web now")
        look(phone, "restore-dialog")
        click(phone, "Restore now")
        expect(health).to_contain_text("Healthy")


def test_drained_node_shows_the_reason_and_the_command(
    phone: Page, node: Node, docker_engine: DockerEngine, tmp_path: Path
) -> None:
    services = {"wiki": service(docker_engine, 1, labels=ENABLED)}
    health = panel(phone, "Health")
    with compose_project(docker_engine, "docs", tmp_path, services) as compose:
        compose("up", "--detach")
        node.until("it is listed", lambda: node.pod("wiki"))
        assert node.ends("drain", "--node=lab", "--reason", "<b>new</b> kernel").returncode == 0
        expect(health.locator(".headline")).to_have_text("Drained")
        expect(health).to_contain_text('docs/wiki is stopped for "<b>new</b> kernel"')
        expect(health).to_contain_text("evictd restore --all --node ")
        look(phone, "drained")
        run_cli(node, "restore", "--all")
        expect(health).to_contain_text("Healthy")


def test_failed_restarts_are_named_until_they_are_resolved(
    phone: Page, node: Node, docker_engine: DockerEngine, tmp_path: Path
) -> None:
    def checked(start_period: str) -> dict[str, object]:
        test = ["CMD", "python3", "-S", "-c", HEALTH_CHECK]
        timing = {"interval": "2s", "retries": 1, "start_period": start_period}
        return service(docker_engine, 1, healthcheck={"test": test, **timing})

    services = {
        "crashing": service(docker_engine, program=SERVER, restart="always"),
        "exited": service(docker_engine, program=SERVER),
        "unhealthy": checked("1s"),
        "slow": checked("1h"),
    }
    health = panel(phone, "Health")
    with compose_project(docker_engine, "bad", tmp_path, services) as compose:
        compose("up", "--detach")
        for name in services:
            node.until("it is listed", lambda name=name: node.pod(name))
            compose("exec", "-T", name, "python3", "-c", BREAK_NEXT_INSTANCE)
            node.publish(*request(node.pod(name) or {}, restart=True))

        node.until("three have failed", lambda: len(node.subscriber.events("RestartFailed")) > 2)
        expect(health).to_contain_text("Restart failed")
        expect(phone.locator(".outage")).to_contain_text(
            re.compile(r"(bad/\w+ [\w ]+ after its restart\. ){3}And 1 more\.")
        )
        look(phone, "restart-failed")
        expect(panel(phone, "History").get_by_text("Restart failed")).to_have_count(3)
        status, history = run_cli(node, "status"), run_cli(node, "history")
        for text in ("crashing keeps crashing", "exited has exited", "unhealthy fails its health"):
            assert f"bad/{text}" in status
        assert history.count("Restart failed") == 3

        compose("rm", "--force", "exited")
        compose("up", "--detach", "--force-recreate", "crashing")
        for name in ("unhealthy", "slow"):
            compose("exec", "-T", name, "python3", "-c", "import os; os.remove('/broken')")
        expect(health).to_contain_text("Healthy", timeout=STAGE_MS)
        events = node.subscriber.events("RestartFailed")
        assert sorted((event["subject"], event["data"]["failure"]) for event in events) == [
            ("bad/crashing", "Crashing"),
            ("bad/exited", "Exited"),
            ("bad/unhealthy", "Unhealthy"),
        ]
