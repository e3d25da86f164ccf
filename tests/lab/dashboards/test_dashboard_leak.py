"""Watch a real leak, its eviction and its restore in Chromium, on the shipped Compose stack.

If `SCREENSHOT_DIRECTORY` is set, each stage is saved there at desktop and phone width.
"""

import re
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Page, expect
from tests.lab.browser import (
    TOKEN,
    check_layout,
    expected_errors,
    forbid_blocking_calls,
    launch_beside_engine,
    page,
    panel,
)
from tests.lab.compose_checkout import default_settings, run_cli, run_stack
from tests.lab.projects import compose_project, service

from lab.compose_stack import ComposeStack
from lab.docker_engine import DockerEngine

__all__ = ["expected_errors", "forbid_blocking_calls", "page"]

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600, func_only=True)]

NODE = "web-1"
HEADROOM_MIB = 750
"""What the database leaves available, which lasts for about 80 s of the leak."""
SETTLING_TIME = timedelta(seconds=40)
"""Keeps the leak apart from the growth at start-up, so that the normal usage is known."""
STAGE_MS = 150_000
APP = """
import signal, sys, time
signal.signal(signal.SIGTERM, lambda number, frame: sys.exit(0))
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
held = [b"x" * (60 << 20)]
signal.sigwait([signal.SIGUSR1])
for _ in range(400):
    held.append(b"x" * (2 << 20))
    time.sleep(0.25)
time.sleep(600)
"""
"""Leaks 8 MiB/s from SIGUSR1 on, up to 800 MiB."""


@pytest.fixture(scope="module")
def stack(
    docker_engine: DockerEngine, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[ComposeStack]:
    docker_engine.environment["EVICTD_NODE"] = NODE
    settings = default_settings(docker_engine) | {"gateway": {"token": TOKEN, "allowWrites": True}}
    with run_stack(docker_engine, tmp_path_factory, **settings) as system:
        yield system


@pytest.fixture(scope="module")
def browser(stack: ComposeStack, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Browser]:
    with launch_beside_engine(stack.engine, tmp_path_factory.mktemp("browser")) as chromium:
        yield chromium


def read_available_mib(page: Page) -> int:
    detail = page.evaluate(f"fetch('api/v1/nodes/{NODE}').then((response) => response.json())")
    (memory,) = (item for item in detail["signals"] if item["signal"] == "memory.available")
    return int(memory["available"]) >> 20


def test_leak_is_forecast_evicted_and_restored(
    page: Page, stack: ComposeStack, tmp_path: Path
) -> None:
    engine, protected = stack.engine, {"evictd.protect": "true"}
    page.goto(run_cli(stack, "sign-in").strip())
    workloads, forecast = panel(page, "Workloads"), panel(page, "Forecast")
    expect(workloads).to_contain_text("evictd's own containers")
    database_mib = max(10, read_available_mib(page) - HEADROOM_MIB - 160)
    services = {
        "app": service(engine, program=APP, labels={"evictd.enable": "true"}),
        "nginx": service(engine, 10, labels=protected, depends_on=["app"], mem_limit="128m"),
        "redis": service(engine, database_mib, labels=protected),
        "worker": service(engine, 40, labels={"evictd.priority": "low"}, mem_limit="256m"),
        "cron": service(engine, 5, labels={"evictd.restart-above": "80%"}),
    }
    with compose_project(engine, "shop", tmp_path, services) as compose:
        compose("up", "--detach")
        settled = datetime.now(UTC) + SETTLING_TIME
        names = workloads.locator("strong")
        expect(names).to_have_count(len(services))
        status = run_cli(stack, "status")
        assert "next:        shop/worker" in status
        assert "shop/cron: restartAbove 80% is ignored" in status
        assert "collector, controller, evaluator, evictor, gateway, responder\n" in status
        assert "cli-run" not in run_cli(stack, "rank", "-o", "wide")
        stack.until("the start-up is over", lambda: datetime.now(UTC) > settled)
        for period in page.get_by_role("button", name="10 min").all():
            period.click()
        expect(panel(page, "Health")).to_contain_text("Healthy")
        row = workloads.get_by_role("row").filter
        expect(row(has_text="shop/worker")).to_contain_text(re.compile("256Mi.*Yes"))
        expect(row(has_text="shop/redis")).to_contain_text("Noprotected")
        expect(forecast).to_be_hidden()
        check_layout(page, "1-before")

        engine.docker("kill", "--signal=USR1", "shop-app-1")
        sentence = re.compile(r"shop/app is growing; evictd will restart it in about \d+ s\.")
        expect(forecast).to_contain_text(sentence, timeout=STAGE_MS)
        expect(forecast.get_by_role("button")).to_have_text(["Restart"])
        expect(panel(page, "Health")).to_contain_text("At risk")
        expect(panel(page, "Next to be evicted")).to_contain_text("shop/app")
        status = run_cli(stack, "status")
        assert sentence.search(status)
        assert "shop/worker" not in status
        expect(forecast).to_contain_text(re.compile(r"in about [12][05] s"), timeout=STAGE_MS)
        check_layout(page, "2-during")

        expect(panel(page, "History")).to_contain_text("shop/app", timeout=STAGE_MS)
        stack.until("it is restored", lambda: "was restored" in run_cli(stack, "get", "events"))
        expect(panel(page, "Stopped workloads")).to_be_hidden(timeout=STAGE_MS)
        expect(names).to_have_count(len(services))
        expect(forecast).to_be_hidden()
        check_layout(page, "3-restored")
        assert set(compose("ps", "--services", "--status=running").split()) == services.keys()
        assert "shop/worker" not in panel(page, "History").inner_text()
        usage = page.evaluate(f"fetch('api/v1/nodes/{NODE}/usage').then((reply) => reply.text())")
        assert not re.search("cli-run|-check|node-name|bus-init", usage)
        page.goto("about:blank")  # or it would log that the gateway has gone
