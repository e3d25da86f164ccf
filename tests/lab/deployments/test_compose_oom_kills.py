"""Real kernel kills under the shipped Compose file, as each of its four reports shows them."""

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from tests.lab.compose_checkout import (
    call_gateway,
    default_settings,
    host_observation,
    run_cli,
    run_stack,
    start_workload,
    subscribe,
    wait_until_observed,
)
from tests.lab.notification_receiver import CONTAINER_RECEIVER

from lab.compose_stack import ComposeStack

pytestmark = pytest.mark.timeout(600, func_only=True)

APP = "shop/app reached its 400Mi limit and was killed"
CHILD = "_/parent reached its 100Mi limit, and the kernel killed a process in it"
HOST = "the host ran out of memory, and the kernel killed"


def leak(mib_per_second: int) -> str:
    step = f"(held.append(b'x' * ({mib_per_second} << 18)), time.sleep(0.25))"
    return f'python3 -c "import time; held = []; [{step} for _ in range(400)]"'


def limit(mib: int) -> tuple[str, str]:
    return f"--memory={mib}m", f"--memory-swap={mib}m"


@pytest.fixture(scope="module")
def stack(docker_engine: Any, tmp_path_factory: pytest.TempPathFactory) -> Iterator[ComposeStack]:
    settings = default_settings(docker_engine) | {"notifications": {"urls": ["json://inbox:8000"]}}
    with run_stack(docker_engine, tmp_path_factory, **settings) as system:
        yield system


def test_kills_are_explained_everywhere(stack: ComposeStack, tmp_path: Path) -> None:
    docker = stack.engine.docker
    network = next(iter(stack.inspect("gateway")["NetworkSettings"]["Networks"]))
    docker("run", "-d", "--name=inbox", f"--network={network}", stack.engine.image,
           "python3", "-c", CONTAINER_RECEIVER)  # fmt: skip
    with subscribe(stack, tmp_path) as events:

        def kills(name: str) -> list[str]:
            found = (event for event in events("SystemOOM") if event["subject"] == name)
            return [event["data"]["message"] for event in found]

        labels = ("project=shop", "service=app", "container-number=1", "oneoff=False")
        start_workload(
            stack,
            "shop-app-1",
            *(f"--label=com.docker.compose.{label}" for label in labels),
            *("--restart=unless-stopped", *limit(400)),
            script=f"exec {leak(25)}",
        )
        start_workload(stack, "parent", *limit(100), script=f"sleep 20; {leak(25)}; sleep 600")
        stack.until("five kills", lambda: len(kills("shop/app")) >= 5, seconds=180)
        docker("rm", "--force", "shop-app-1")
        assert kills("shop/app") == [APP] * 5
        assert kills("_/parent") == [CHILD]

        start_workload(stack, "hog", *limit(8192), "--oom-score-adj=1000")
        wait_until_observed(stack, "hog")
        docker("exec", "--detach", "hog", "sh", "-c", f"{leak(100)}; kill 1")
        stack.until("the host's limit is hit", lambda: kills("_/hog"), seconds=180)
        (hog,) = kills("_/hog")
        assert hog.startswith(HOST)

    expected = (APP, CHILD, hog)
    patterns = (
        r"killed shop/app.*\s+It reached its own memory limit of 400Mi",
        r"killed a process in _/parent.*\s+It reached its own memory limit of 100Mi",
        r"killed .*_/hog.*\s+The host ran out of memory",
    )
    stack.until("it is published", lambda: hog in str(host_observation(stack)["oomKills"]))

    def read_inbox():
        messages = map(json.loads, docker("logs", "inbox").splitlines())
        return "\n".join(f"{item['title']}\n{item['message']}" for item in messages)

    stack.until("it is notified", lambda: re.search(patterns[-1], read_inbox()), seconds=120)
    assert [len(re.findall(pattern, read_inbox())) for pattern in patterns] == [1, 1, 1]
    path = f"/api/v1/nodes/{host_observation(stack)['node']}"
    detail = call_gateway(stack, run_cli(stack, "sign-in", "--token"), path)
    status, report = run_cli(stack, "status"), run_cli(stack, "report")
    for shown in (status, report, detail):
        assert [text for text in expected if text not in shown] == []
    assert f"{APP} (5 times" in status
    assert f"{APP} (5 times" in report
