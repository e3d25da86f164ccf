"""Fixtures and helpers that drive Chromium. A test module lists the fixtures in `__all__`."""

import os
import shlex
import shutil
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Locator, Page, expect, sync_playwright

from lab.docker_engine import ENGINE_SCRIPT, DockerEngine
from lab.worker_processes import TIMEOUT_SECONDS

TOKEN = "0123456789abcdef" * 3
DESKTOP, PHONE = 1280, 390
CHROMIUM_FLAGS = [
    "--disable-background-networking",
    "--disable-component-update",
    "--no-proxy-server",
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
]


@pytest.fixture(autouse=True)
def forbid_blocking_calls() -> None:
    """Allow blocking calls, because Playwright's synchronous API runs inside an event loop."""


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    executable = shutil.which("chromium") or shutil.which("chromium-browser")
    assert executable, "install the package chromium"
    with launch_chromium(executable, os.environ) as chromium:
        yield chromium


@contextmanager
def launch_chromium(executable: str, environment: Mapping[str, str]) -> Iterator[Browser]:
    expect.set_options(timeout=TIMEOUT_SECONDS * 1000)
    with sync_playwright() as playwright:
        chromium = playwright.chromium.launch(
            executable_path=executable, args=CHROMIUM_FLAGS, env={**environment}
        )
        yield chromium
        chromium.close()


@contextmanager
def launch_beside_engine(engine: DockerEngine, directory: Path) -> Iterator[Browser]:
    """Run Chromium in the engine's network namespace, where the dashboard is published."""
    script = directory / "chromium"
    command = shlex.join([str(ENGINE_SCRIPT), "inside", shutil.which("chromium") or "chromium"])
    script.write_text(f'#!/bin/sh\nexec {command} "$@"\n')
    script.chmod(0o700)
    with launch_chromium(str(script), engine.environment) as chromium:
        yield chromium


@pytest.fixture
def expected_errors() -> list[str]:
    """Text by which to recognize the console errors that a test causes on purpose."""
    return []


@pytest.fixture
def page(browser: Browser, expected_errors: list[str]) -> Iterator[Page]:
    """Open a tab, and fail on console errors, which include content security policy violations."""
    errors: list[str] = []
    with browser.new_context() as context:
        tab = context.new_page()
        tab.on("pageerror", lambda error: errors.append(str(error)))
        tab.on(
            "console", lambda entry: errors.append(entry.text) if entry.type == "error" else None
        )
        yield tab
    unexpected = [error for error in errors if not any(text in error for text in expected_errors)]
    assert not unexpected, unexpected


def panel(page: Page, title: str) -> Locator:
    return page.get_by_role("region", name=title, exact=True)


def click(page: Page, label: str) -> None:
    page.get_by_role("button", name=label).click()


def sign_in(page: Page, token: str = TOKEN) -> None:
    page.get_by_label("Token", exact=True).fill(token)
    page.keyboard.press("Enter")


def check_layout(page: Page, stage: str) -> None:
    """Check that the page fits a phone and a desktop. Save it in any `SCREENSHOT_DIRECTORY`."""
    for width in (PHONE, DESKTOP):
        page.set_viewport_size({"width": width, "height": 900})
        assert page.evaluate("document.documentElement.scrollWidth") == width
        if directory := os.environ.get("SCREENSHOT_DIRECTORY"):
            page.screenshot(path=Path(directory) / f"{stage}-{width}.png", full_page=True)
