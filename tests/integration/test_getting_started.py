"""Run the demo commands of the manual's first pages against `evictd up`, and compare the output."""

import re
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.integration.deployment import Deployment, until
from tests.walkthrough import BLOCK, Reader, Terminal

from lab.paths import ROOT

PAGES = ROOT / "docs/getting-started"
DURATION = re.compile(r"\b(?:\d+[ms])+\b")


@pytest.fixture
def deployment(tmp_path: Path) -> Iterator[Deployment]:
    settings = {"sources": {"runtimes": {"docker": {"enabled": False}}}}
    with Deployment(directory=tmp_path, settings=settings).running("up") as running:
        yield running


@pytest.fixture
def terminal(deployment: Deployment, tmp_path: Path) -> Iterator[Terminal]:
    command = f"{sys.executable} -m evictd"
    reader = Reader(directory=tmp_path, environment=deployment.environment, evictd=command)
    with reader.open_terminal("commands") as opened:
        yield opened


def read_blocks(page: str, start: str, end: str) -> list[str]:
    text = (PAGES / page).read_text().partition(start)[2].partition(end)[0]
    return [block for _, block in BLOCK.findall(text)]


def normalize(output: str) -> list[str]:
    """Hide the durations, and sort the lines, since standard output and error interleave."""
    return sorted(DURATION.sub("…", output).splitlines())


def wait_for_evictions(deployment: Deployment, node: str, count: int) -> None:
    until(f"eviction {count}", lambda: len(deployment.subscriber.events(node, "Evicted")) == count)


def test_quick_start_shows_the_real_ranking(deployment: Deployment, terminal: Terminal) -> None:
    publish, rank, shown = read_blocks("quick-start.md", "## Cause an eviction", "## Clean up")

    terminal.run(publish)
    wait_for_evictions(deployment, "demo-1", 1)
    assert normalize(terminal.run(rank)) == normalize(shown)

    terminal.run(publish.replace("ranking.json", "memory-low.json"))
    wait_for_evictions(deployment, "demo-1", 2)
    assert "shop/worker" in deployment.subscriber.events("demo-1", "Evicted")[-1]["data"]["message"]


def test_request_waits_for_its_responders(deployment: Deployment, terminal: Terminal) -> None:
    blocks = read_blocks("eviction-requests.md", "# Eviction requests", "## The protocol")
    connect, publish, request, shown_progress, respond, get, shown_result = blocks

    assert "Saved the broker" in terminal.run(connect)
    terminal.run(publish)
    until("the pod is known", lambda: deployment.subscriber.latest("evictd/v1/demo-2/decision"))
    assert normalize(terminal.run(request)) == normalize(shown_progress)

    terminal.run(respond)
    wait_for_evictions(deployment, "demo-2", 1)
    assert normalize(terminal.run(get)) == normalize(shown_result)
