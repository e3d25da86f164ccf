"""Operate real containers from the dashboard, in Chromium behind nginx."""

import re
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest
from playwright.sync_api import Page, expect
from tests.lab.browser import (
    TOKEN,
    browser,
    click,
    expected_errors,
    forbid_blocking_calls,
    page,
    panel,
    sign_in,
)
from tests.lab.dashboard import is_listening, visit
from tests.lab.projects import act_mode_settings, compose_project, service

from lab.docker_engine import DockerEngine
from lab.node import Node
from lab.ports import free_port
from lab.worker_processes import TIMEOUT_SECONDS, until

__all__ = ["browser", "expected_errors", "forbid_blocking_calls", "page"]

pytestmark = [pytest.mark.slow, pytest.mark.timeout(180, func_only=True)]

LEAK = """
import signal, sys, time
held = []
signal.signal(signal.SIGTERM, lambda number, frame: sys.exit(0))
signal.signal(signal.SIGUSR1, lambda number, frame: held.append(b"x" * (60 << 20)))
print("ready", flush=True)
while True:
    time.sleep(60)
"""
"""Leaks 60 MiB on each SIGUSR1."""
HOST_DIRECTIVES = {
    "good": "proxy_set_header Host $http_host;",
    "bare": "",
    "portless": "proxy_set_header Host $host;",
}
"""Each is used for the proxy's path prefix of the same name."""


@dataclass(frozen=True)
class Site:
    node: Node
    url: str


@contextmanager
def run_nginx(directory: Path, upstream_port: int) -> Iterator[str]:
    """Run a reverse proxy on loopback, and yield its URL."""
    port = free_port()
    kinds = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
    paths = "".join(f"{kind}_temp_path {directory}/{kind};" for kind in kinds)
    locations = "".join(
        f"location /{prefix}/ {{ proxy_pass http://127.0.0.1:{upstream_port}/; {directive} }}"
        for prefix, directive in HOST_DIRECTIVES.items()
    )
    file = directory / "nginx.conf"
    file.write_text(
        f"daemon off; master_process off; pid {directory}/nginx.pid; events {{}}"
        f"http {{ access_log off; {paths} server {{ listen 127.0.0.1:{port}; {locations} }} }}"
    )
    with subprocess.Popen(["/usr/sbin/nginx", "-e", "stderr", "-c", file]) as process:
        try:
            until("nginx listens", lambda: is_listening(port))
            yield f"http://127.0.0.1:{port}"
        finally:
            process.kill()
            process.wait(TIMEOUT_SECONDS)


@contextmanager
def run_site(docker_engine: DockerEngine) -> Iterator[Site]:
    port = free_port()
    gateway = {
        "listen": f"127.0.0.1:{port}",
        "token": TOKEN,
        "allowWrites": True,
    }
    settings = act_mode_settings(docker_engine, 50, gateway=gateway, broker=f"owned:{free_port()}")
    with tempfile.TemporaryDirectory() as directory:
        node = Node(directory=Path(directory), settings=settings)
        with node.run_single_process(), run_nginx(node.directory, port) as url:
            until("the gateway listens", lambda: is_listening(port))
            yield Site(node, url)


@pytest.fixture(scope="module")
def site(docker_engine: DockerEngine) -> Iterator[Site]:
    with run_site(docker_engine) as running:
        yield running


def test_find_evict_and_restore_a_leaking_container(
    page: Page, docker_engine: DockerEngine, tmp_path: Path, expected_errors: list[str]
) -> None:
    expected_errors.append("401")
    services = {
        "database": service(docker_engine, 200),
        "indexer": service(docker_engine, program=LEAK, labels={"evictd.restore": "manual"}),
    }
    with (
        compose_project(docker_engine, "home", tmp_path, services) as compose,
        ExitStack() as stack,
    ):

        def is_running() -> bool:
            return "indexer" in compose("ps", "--services", "--status=running")

        compose("up", "--detach")
        until("the indexer is ready", lambda: "ready" in compose("logs", "indexer"))
        # Growth counts from the first sample, which must not catch the indexer as it starts.
        site = stack.enter_context(run_site(docker_engine))
        page.goto(f"{site.url}/good/")
        sign_in(page)
        usage, dialog = panel(page, "Memory by workload"), page.get_by_role("dialog")
        expect(usage).to_contain_text("home/indexer")
        usage.get_by_role("button", name="10 min").click()
        indexer = usage.get_by_role("row").filter(has_text="home/indexer")

        def has_three_steps() -> bool:
            url = f"{site.url}/good/api/v1/nodes/lab/usage?seconds=600&workload=home/indexer"
            (item,) = page.request.get(url).json()["items"]
            return sum(map(bool, item["values"])) > 2

        until("its normal usage is on record", has_three_steps, poll_seconds=0.5)
        docker_engine.docker("kill", "--signal=USR1", "home-indexer-1")
        expect(indexer).to_contain_text(re.compile(r"\+(59|6\d)(\.\d)?Mi"))
        expect(panel(page, "Next to be evicted")).to_contain_text("that one goes first")
        click(page, "Chart home/indexer")
        expect(usage).not_to_contain_text("home/database")

        usage.get_by_role("button", name="Evict home/indexer").click()
        expect(dialog).to_contain_text("It stays stopped until you restore it")
        click(page, "Cancel")
        assert is_running()
        usage.get_by_role("button", name="Evict home/indexer").click()
        click(page, "Evict now")
        expect(panel(page, "Stopped workloads")).to_contain_text("home/indexer")
        until("the container has stopped", lambda: not is_running())

        page.set_viewport_size({"width": 360, "height": 740})
        expect(page.locator(".summary + section")).to_have_accessible_name("Stopped workloads")
        assert page.evaluate("document.documentElement.scrollWidth") == 360
        click(page, "Restore home/indexer")
        click(page, "Restore now")
        expect(panel(page, "Stopped workloads")).to_be_hidden()
        until("the container runs again", is_running)

        expect(dialog).to_be_hidden()
        panel(page, "History").get_by_role("button", name="home/indexer").click()
        expect(dialog.get_by_role("img", name="Memory of home/indexer")).to_be_visible()
        expect(dialog).to_contain_text("Button on the dashboard")
        expect(dialog).to_contain_text("Built-in responderCompleted")
        expect(dialog).to_contain_text("home/indexer was restored")
        page.goto("about:blank")  # or it would log that the gateway has gone


def test_evict_and_restore_without_candidates(
    page: Page, docker_engine: DockerEngine, tmp_path: Path
) -> None:
    port = free_port()
    gateway = {"listen": f"127.0.0.1:{port}", "token": TOKEN, "allowWrites": True}
    settings = act_mode_settings(docker_engine, 50, gateway=gateway, broker=f"owned:{free_port()}")
    services = {"web": service(docker_engine, 1)}
    with (
        tempfile.TemporaryDirectory() as directory,
        Node(directory=Path(directory), settings=settings).run_single_process() as node,
        compose_project(docker_engine, "plain", tmp_path, services) as compose,
    ):
        compose("up", "--detach")
        until("the gateway listens", lambda: is_listening(port))
        visit(page, node, "")
        expect(page.locator("main > header")).to_contain_text("act mode, no candidates")
        usage = panel(page, "Memory by workload")
        usage.get_by_role("button", name="plain/web").click()
        usage.get_by_role("button", name="Evict plain/web").click()
        click(page, "Evict now")
        click(page, "Restore plain/web")
        click(page, "Restore now")
        expect(panel(page, "Stopped workloads")).to_be_hidden()
        until("it runs again", lambda: "web" in compose("ps", "--services", "--status=running"))
        page.goto("about:blank")  # or it would log that the gateway has gone


def test_one_login_serves_every_tab(page: Page, site: Site, expected_errors: list[str]) -> None:
    expected_errors.append("401")
    page.goto(f"{site.url}/good/")
    sign_in(page)
    expect(panel(page, "Health")).to_be_visible()

    other = page.context.new_page()
    other.goto(page.url)
    click(other, "Hold this node")
    click(other, "Hold for 15 min")
    expect(panel(other, "Next to be evicted")).to_contain_text("by evictd.io/gateway")
    click(other, "End holds")
    click(other, "End now")
    expect(panel(other, "Next to be evicted")).not_to_contain_text("Hold:")
    assert TOKEN not in str(page.context.storage_state())

    click(other, "Sign out")
    for tab in (other, page):
        expect(tab.get_by_role("heading", name="Sign in")).to_be_visible()


@pytest.mark.parametrize("prefix", ["bare", "portless"])
def test_misconfigured_proxy_is_explained(
    page: Page, site: Site, expected_errors: list[str], prefix: str
) -> None:
    expected_errors.append("403")
    page.goto(f"{site.url}/{prefix}/")
    expect(page.get_by_role("main")).to_contain_text(HOST_DIRECTIVES["good"])
    assert page.request.get(f"{site.url}/{prefix}/api/v1/nodes").status == 401
