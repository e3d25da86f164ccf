"""The shipped docker-compose.yml with default thresholds: example messages, a leak, a restore.

`.ci/run` runs only this module of the lab, so keep it short.
"""

import re
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
import yaml
from tests.lab.compose_checkout import (
    CONNECT,
    IDLE,
    default_settings,
    evicted_names,
    host_observation,
    leak_script,
    run_cli,
    run_on_host,
    run_stack,
    running_workloads,
    subscribe,
)
from tests.pressure_examples import EXAMPLES, PUBLISH_ALL

from lab.compose_stack import ComposeStack
from lab.paths import ROOT
from lab.timeouts import TIMEOUT_FACTOR

pytestmark = pytest.mark.timeout(480, func_only=True)

SETTLING_TIME = timedelta(seconds=40)
"""Keeps a leak apart from the growth at start-up, so that the normal usage is known."""


@pytest.fixture(scope="module")
def stack(docker_engine: Any, tmp_path_factory: pytest.TempPathFactory) -> Iterator[ComposeStack]:
    with run_stack(docker_engine, tmp_path_factory, **default_settings(docker_engine)) as system:
        yield system


def test_three_publishes_from_the_host_give_three_evictions(
    stack: ComposeStack, tmp_path: Path
) -> None:
    readme = (ROOT / "README.md").read_text()
    assert CONNECT in readme
    publish = re.findall(r"^\./pub .*examples/messages/.*$", readme, re.MULTILINE)[0]
    with subscribe(stack, tmp_path) as events:
        for count in (1, 2, 3):
            run_on_host(stack, publish)
            stack.until(f"eviction {count}", lambda n=count: len(events("Evicted")) >= n)
        assert evicted_names(events) == ["web"] * 3
        assert len({event["id"] for event in events("Evicted")}) == 3


def test_each_pressure_example_evicts_its_documented_workload(
    stack: ComposeStack, tmp_path: Path
) -> None:
    with subscribe(stack, tmp_path) as events:
        run_on_host(stack, PUBLISH_ALL)
        stack.until("four evictions", lambda: len(events("Evicted")) >= 4)
        evicted = [(event["subject"], event["data"]["signal"]) for event in events("Evicted")]
        assert evicted == [(example.victim, example.signal) for example in EXAMPLES]
        assert all(events(example.event) for example in EXAMPLES)
        assert events("MessageIgnored") == []


def start_project(stack: ComposeStack, directory: Path) -> set[str]:
    """Start 50 services, and return their containers' names.

    The proxy depends on every application, and `server` on `ml`.
    """
    hold = """python3 -c "import time; held = b'x' * (16 << 20); time.sleep(600)" &"""
    script = f"trap 'echo stopped; exit 0' TERM; echo started; {hold} wait"
    common = {
        "image": stack.engine.image,
        "command": ["sh", "-c", IDLE],
        "network_mode": "none",
        "restart": "unless-stopped",
        "labels": ["test-workload"],
    }
    services = {f"app{number}": common for number in range(47)}
    services["ml"] = common | {
        "command": ["sh", "-c", script],
        "labels": ["test-workload", "drain=yes"],
    }
    services["server"] = common | {"depends_on": ["ml"]}
    services["proxy"] = common | {"depends_on": list(services)}
    file = directory / "home.yml"
    file.write_text(yaml.safe_dump({"services": services}))
    stack.engine.docker("compose", "-p", "home", "-f", str(file), "up", "-d", seconds=180)
    return {f"home-{name}-1" for name in services}


def observed(stack: ComposeStack) -> dict[str, dict[str, Any]]:
    return {pod["name"]: pod for pod in host_observation(stack)["pods"]}


def test_leaking_dependency_is_named_drained_stopped_and_restored(
    stack: ComposeStack, tmp_path: Path
) -> None:
    containers = start_project(stack, tmp_path)
    run_cli(stack, "init", "deploy/evictd.yaml", "--update")
    run_cli(stack, "reload")
    with subscribe(stack, tmp_path) as events:
        stack.until(
            "the proxy is protected", lambda: observed(stack).get("proxy", {}).get("protected")
        )
        pods = observed(stack)
        assert len(pods["proxy"]["inferredDependencies"]) == 49
        settled = datetime.fromisoformat(pods["ml"]["startTime"]) + SETTLING_TIME
        stack.until("the start-up is over", lambda: datetime.now(UTC) > settled)
        stack.engine.docker("exec", "--detach", "home-ml-1", "sh", "-c", leak_script(stack))
        stack.until("the service is evicted", lambda: events("Evicted"), seconds=90)
        stack.until("the service is restored", lambda: events("Restored"), seconds=120)

        [requested], [evicted] = events("EvictionRequested"), events("Evicted")
        assert evicted["data"]["cause"] == "home/ml"
        for event in (requested, evicted):
            assert event["subject"] == "home/ml"
            assert "home/ml grew from " in event["data"]["message"]
        [restored] = events("Restored")
        start, end = (datetime.fromisoformat(event["time"]) for event in (evicted, restored))
        assert (end - start).total_seconds() < 60 * TIMEOUT_FACTOR
        assert running_workloads(stack) == containers
        log = stack.engine.docker("logs", "home-ml-1").split()
        assert log == ["started", "drained", "stopped", "started"]
