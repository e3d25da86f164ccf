"""Run the shipped docker-compose.yml as an operator would, without override files.

The stack runs from a copy of the checkout that is private to a non-root user, with an edited
deploy/evictd.yaml. The engine's capped cgroup is the test host.
"""

import json
import os
import shutil
import subprocess
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest
import yaml

from lab.compose_stack import FULL, TOPICS, ComposeStack, build_stack
from lab.docker_engine import ENGINE_SCRIPT
from lab.node import REQUESTER
from lab.paths import ROOT

OWNER = 1234
IDLE = "trap 'exit 0' TERM; sleep 600 & wait"
LEAK_END = "the leak has ended"
CANDIDATE = "--label=evictd.priority=low"
CONNECT = "docker compose run --rm -T cli client-config -o script | sh"
RESPONDERS = [
    {
        "name": "acme.io/drain",
        "exec": ["sh", "-c", "echo drained > /proc/1/fd/1"],
        "selector": {"matchLabels": {"drain": "yes"}},
    },
    {
        "name": "acme.io/ask",
        "topic": "plant/{name}/evict",
        "selector": {"matchLabels": {"ask": "yes"}},
    },
]

Events = Callable[[str], list[dict[str, Any]]]


def copy_clients(checkout: Path) -> None:
    for name in ("pub", "sub"):
        shutil.copy(ROOT / name, checkout)


@contextmanager
def run_stack(
    docker_engine: Any, tmp_path_factory: pytest.TempPathFactory, **settings: Any
) -> Iterator[ComposeStack]:
    """Start the stack with the settings, and save its login for the host's MQTT clients."""
    checkout = tmp_path_factory.mktemp("checkout")
    for directory in ("deploy", "examples"):
        shutil.copytree(ROOT / directory, checkout / directory)
    shutil.copy(ROOT / FULL[0], checkout)
    built = build_stack(docker_engine)
    variables = {
        **built.variables,
        "COMPOSE_PROJECT_NAME": built.project,
        "XDG_CONFIG_HOME": str(tmp_path_factory.mktemp("clients")),
    }
    system = replace(built, checkout=checkout, variables=variables)
    write_configuration(system, **settings)
    for path in (checkout, *checkout.rglob("*")):
        path.chmod(0o700 if path.is_dir() else 0o600)
        os.chown(path, OWNER, OWNER)
    copy_clients(checkout)
    with system.up():
        run_on_host(system, CONNECT)
        yield system


def write_configuration(stack: ComposeStack, **settings: Any) -> None:
    document = yaml.safe_load((ROOT / "deploy/evictd.yaml").read_text()) | {
        "mode": "act",
        "lastResort": "none",
        "evictionHard": {"memory.available": "50Mi"},
        "sources": {"intervalSeconds": 2, "memory": {"cgroup": f"/{stack.engine.cgroup}"}},
        "responders": RESPONDERS,
        "hardRequesters": ["evictd.io/node-pressure", REQUESTER],
        **settings,
    }
    document = {key: value for key, value in document.items() if value is not None}
    (stack.checkout / "deploy/evictd.yaml").write_text(yaml.safe_dump(document))


def default_settings(engine: Any) -> dict[str, Any]:
    """Return the settings for the default thresholds, sampling and restore timing."""
    return {"evictionHard": None, "sources": {"memory": {"cgroup": f"/{engine.cgroup}"}}}


def run_on_host(stack: ComposeStack, script: str) -> str:
    command = (str(ENGINE_SCRIPT), "inside", "sh", "-ec", script)
    return stack.engine.run(*command, directory=stack.checkout, variables=stack.variables)


def call_gateway(stack: ComposeStack, token: str, path: str) -> str:
    """Return the body of a GET request from the engine's host; empty if there is no answer."""
    curl = (str(ENGINE_SCRIPT), "inside", "curl", "-s", "--noproxy", "*")
    url = f"http://127.0.0.1:18880{path}"
    return stack.attempt(*curl, "--oauth2-bearer", token.strip(), url).stdout


def run_cli(stack: ComposeStack, *arguments: str) -> str:
    return stack.compose("run", "--rm", "-T", "cli", *arguments)


@contextmanager
def subscribe(stack: ComposeStack, directory: Path) -> Iterator[Events]:
    """Run mosquitto_sub on the host; yield a function that returns the events of one reason."""
    received = directory / "received"
    topics = ("-t", f"{TOPICS}/+/events/#", "-t", f"{TOPICS}/+/workers/#")

    def events(reason: str) -> list[dict[str, Any]]:
        lines = (line.partition(" ") for line in received.read_text().split("\n")[:-1])
        found = (json.loads(body) for topic, _, body in lines if topic.endswith(f"/{reason}"))
        return [event for event in found if datetime.fromisoformat(event["time"]) >= started]

    started = datetime.now(UTC)  # restarted workers republish their latest events
    with (
        received.open("wb") as output,
        subprocess.Popen(
            [ENGINE_SCRIPT, "inside", ROOT / "sub", "-v", *topics],
            env={**stack.engine.environment, **stack.variables},
            stdout=output,
        ) as subscriber,
    ):
        try:
            stack.until("the client has subscribed", lambda: "/workers/" in received.read_text())
            yield events
        finally:
            subscriber.kill()


def start_workload(stack: ComposeStack, name: str, *options: str, script: str = IDLE) -> None:
    stack.engine.docker(
        *("run", "--detach", "--network=none", "--label=test-workload", f"--name={name}"),
        *(*options, stack.engine.image, "sh", "-c", script),
    )


def start_idle_workloads(stack: ComposeStack, count: int) -> set[str]:
    idle = {f"idle-{number}" for number in range(count)}
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(lambda n: start_workload(stack, n, "--label=evictd.priority=high"), idle))
    return idle


def running_workloads(stack: ComposeStack) -> set[str]:
    listing = stack.engine.docker("ps", "--filter=label=test-workload", "--format={{.Names}}")
    return set(listing.split())


def wait_until_running(stack: ComposeStack, names: set[str]) -> None:
    """Wait until only these workloads run. A hard eviction can end before the engine notices."""
    stack.until("the engine lists only the survivors", lambda: running_workloads(stack) == names)


def host_observation(stack: ComposeStack) -> dict[str, Any]:
    node = stack.engine.docker("info", "--format={{.Name}}").strip()
    return stack.retained(f"{TOPICS}/{node}/observation") or {"pods": []}


def wait_until_observed(stack: ComposeStack, name: str) -> None:
    stack.until(
        f"{name} is observed",
        lambda: any(pod["name"] == name for pod in host_observation(stack)["pods"]),
    )


def evicted_names(events: Events) -> list[str]:
    return [event["data"]["pod"]["name"] for event in events("Evicted")]


def leak_script(stack: ComposeStack, *, ends: bool = False) -> str:
    """Return a command that takes all but 420Mi at once, then leaks 8Mi/s until it is stopped.

    With `ends`, it prints `LEAK_END` when about 40Mi are left, and keeps its memory. It may then
    miss the hard threshold, because the last sample can include processes that have since exited.
    """
    steps = 190 if ends else 400  # The second is more than the engine's cgroup allows.
    available = host_observation(stack)["signals"]["memory.available"]["available"] >> 20
    code = (
        f"import time; held = [b'x' * ({available - 420} << 20)]; "
        f"[(held.append(b'x' * (2 << 20)), time.sleep(0.25)) for _ in range({steps})]; "
        f"print('{LEAK_END}', flush=True); time.sleep(120)"
    )
    return f'python3 -c "{code}"'
