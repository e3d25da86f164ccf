"""Watch a real log flood and its truncation in Chromium, on the shipped single container.

If `SCREENSHOT_DIRECTORY` is set, each stage is saved there at desktop and phone width.
"""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml
from playwright.sync_api import Browser, Page, expect
from tests.lab.browser import (
    check_layout,
    expected_errors,
    forbid_blocking_calls,
    launch_beside_engine,
    page,
    panel,
)
from tests.lab.projects import service
from tests.lab.single_container import SINGLE, SingleContainer, run_single_container

from lab.compose_stack import build_stack
from lab.docker_engine import ENGINE_SCRIPT, PREPARATION_SECONDS, make_engine

__all__ = ["expected_errors", "forbid_blocking_calls", "page"]

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600, func_only=True)]

DISK_MIB = 2000
"""Its default threshold is 200Mi."""
AVAILABLE_MIB = 560
STAGE_MS = 150_000
SETTINGS = {
    "mode": "act",
    "lastResort": "none",
    "reclaim": {"truncateLogs": {"enabled": True}},
    "workloads": {"shop/app": {"priority": "normal"}, "shop/redis": {"protect": True}},
}
APP = """
import os, signal, sys, time
signal.signal(signal.SIGTERM, lambda number, frame: sys.exit(0))
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
signal.sigwait([signal.SIGUSR1])
for _ in range(1200):
    os.write(1, (b"x" * 4095 + b"\\n") * 100)
    if signal.sigtimedwait([signal.SIGUSR1], 0.1):
        break
time.sleep(600)
"""
"""Logs about 4 MiB/s from one SIGUSR1 to the next, up to 470 MiB."""
FILL = f"""
import os
disk = os.statvfs("/")
size = disk.f_bavail * disk.f_frsize - ({AVAILABLE_MIB} << 20)
os.posix_fallocate(os.open("/export", os.O_CREAT | os.O_WRONLY), 0, size)
"""


@pytest.fixture(scope="module")
def project(tmp_path_factory: pytest.TempPathFactory) -> Iterator[SingleContainer]:
    """Run the project on a small disk that an exited container has mostly filled."""
    directory: Path = tmp_path_factory.mktemp("project")
    (directory / "evictd-config").mkdir()
    (directory / "evictd-config/evictd.yaml").write_text(yaml.safe_dump(SETTINGS))
    with make_engine(ENGINE_DATA_MIB=str(DISK_MIB), ENGINE_CAP_MIB="3072") as engine:
        engine.run(str(ENGINE_SCRIPT), "images", seconds=PREPARATION_SECONDS)
        built = build_stack(engine)
        engine.docker("run", "--name=old-job", engine.image, "python3", "-c", FILL)
        services = {
            "app": service(engine, program=APP),
            "redis": service(engine, 20, volumes=["/data"]),
            "nginx": service(engine, 5),
        }
        evictd = yaml.safe_load(SINGLE.read_text())["services"]["evictd"]
        evictd["environment"]["EVICTD_FOLDER"] = str(engine.socket.with_name("small"))
        with run_single_container(built, directory, services | {"evictd": evictd}) as running:
            yield running


@pytest.fixture(scope="module")
def browser(
    project: SingleContainer, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Browser]:
    with launch_beside_engine(project.engine, tmp_path_factory.mktemp("browser")) as chromium:
        yield chromium


def test_log_flood_leads_the_page_until_it_is_truncated(
    page: Page, project: SingleContainer
) -> None:
    page.goto(project.evictd("sign-in").strip())
    items = panel(page, "Disk usage").locator(".disk-items tbody tr")
    first_chart = page.locator("[data-chart]").first
    expect(items.filter(has_text=re.compile("Writable layer of .*old-job"))).to_be_visible(
        timeout=STAGE_MS
    )
    expect(first_chart).to_have_accessible_name("Usage of each listed workload")
    check_layout(page, "flood-1-before")

    project.engine.docker("kill", "--signal=USR1", "shop-app-1")
    lead = page.locator(".forecasts").first
    expect(lead).to_contain_text("shop/app", timeout=STAGE_MS)
    expect(items.first).to_contain_text(re.compile(r"Logs of shop/appgrowing.*Mi/s.*max-size"))
    expect(first_chart).to_have_accessible_name(re.compile("^Disk available:"))
    expect(panel(page, "Workloads")).to_contain_text("Write rate")
    expect(panel(page, "Next to be evicted")).not_to_contain_text("No workload is eligible")
    check_layout(page, "flood-2-during")

    expect(panel(page, "Events")).to_contain_text("truncated the log of shop/app", timeout=STAGE_MS)
    project.engine.docker("kill", "--signal=USR1", "shop-app-1")
    expect(lead).to_be_hidden(timeout=STAGE_MS)
    expect(items.first).not_to_contain_text("Logs of shop/app", timeout=STAGE_MS)
    expect(panel(page, "History")).to_contain_text("No evictions")
    check_layout(page, "flood-3-after")
    page.goto("about:blank")  # or it would log that the gateway has gone
