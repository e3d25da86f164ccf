"""Replace the Compose stack's evictor with the example, as the manual says."""

import re
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
from tests.lab.compose_checkout import (
    evicted_names,
    host_observation,
    run_cli,
    run_on_host,
    run_stack,
    subscribe,
)

from lab.compose_stack import TOPICS, ComposeStack
from lab.docker_engine import ENGINE_SCRIPT
from lab.paths import ROOT

pytestmark = pytest.mark.timeout(300, func_only=True)

GUIDE = (ROOT / "docs/guides/replacing-a-worker.md").read_text()
DEMO_NODE = "demo-7"
EXAMPLE_REASON = "it has the largest working set"


@pytest.fixture
def stack(recent_engine: Any, tmp_path_factory: pytest.TempPathFactory) -> Iterator[ComposeStack]:
    with run_stack(recent_engine, tmp_path_factory) as system:
        yield system


def find_in_guide(pattern: str) -> str:
    (text,) = re.findall(pattern, GUIDE, re.DOTALL)
    return text


@contextmanager
def run_example(stack: ComposeStack, node: str) -> Iterator[None]:
    """Follow the guide's Compose commands, and connect the example with the URL that they print."""
    commands = find_in_guide(r"```sh\n(docker compose .*?)```")
    printed = run_on_host(stack, commands.replace("/path/to/evictd", str(stack.checkout)))
    url = printed.splitlines()[-1]

    def is_connected() -> bool:
        status = stack.retained(f"{TOPICS}/{node}/workers/evictor") or {}
        return status.get("status") == "ready" and not status.get("machine")

    example = (sys.executable, ROOT / "examples/custom_evictor.py", url, node)
    command = (ENGINE_SCRIPT, "inside", *example)
    with subprocess.Popen(command, env=stack.engine.environment) as process:
        try:
            stack.until("the example is connected", is_connected)
            yield
        finally:
            process.kill()


def test_example_evicts_on_the_demo_node(stack: ComposeStack, tmp_path: Path) -> None:
    with run_example(stack, DEMO_NODE), subscribe(stack, tmp_path) as events:
        run_on_host(stack, find_in_guide(r"\n(\./pub .*?)\n"))
        stack.until("a workload is evicted", lambda: evicted_names(events))

        (requested,) = events("EvictionRequested")
        assert EXAMPLE_REASON in requested["data"]["message"]
        assert evicted_names(events) == ["web"]


def test_override_keeps_the_built_in_evictor_out(stack: ComposeStack) -> None:
    override = stack.checkout / "docker-compose.override.yml"

    with run_example(stack, host_observation(stack)["node"]):
        override.write_text(find_in_guide(r"`(services: .*?)`"))
        run_on_host(stack, "docker compose up -d")

        assert "evictor" not in stack.containers()
        assert "evictor (custom)" in run_cli(stack, "status", "--check")

    override.unlink()
    run_on_host(stack, "docker compose up -d")

    assert "(custom)" not in run_cli(stack, "status", "--check")
