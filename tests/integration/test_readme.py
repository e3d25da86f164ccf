"""Run the commands in the README, and those that continue it, against `evictd up`."""

import json
import re
import shlex
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.integration.deployment import TIMEOUT_SECONDS, Deployment, until
from tests.readme import README, follow_readme
from tests.walkthrough import Reader

from evictd.config import load

ROOT = Path(__file__).parents[2]
FIRST_HOST = (ROOT / "docs/operating/protect-your-first-host.md").read_text()
_, MORE_TO_TRY = (ROOT / "docs/walkthrough.md").read_text().split("## More to try")


def code_blocks(text: str, language: str) -> list[str]:
    return re.findall(rf"```{language}\n(.*?)```", text, re.DOTALL)


class UnconfiguredDeployment(Deployment):
    """A host without a configuration file, as after installing a wheel."""

    @property
    def environment(self) -> dict[str, str]:
        return {key: value for key, value in super().environment.items() if key != "EVICTD_CONFIG"}


class CheckoutDeployment(Deployment):
    """A host with the shipped configuration file."""

    @property
    def environment(self) -> dict[str, str]:
        return {**super().environment, "EVICTD_CONFIG": str(ROOT / "deploy/evictd.yaml")}


@pytest.fixture(params=[CheckoutDeployment, UnconfiguredDeployment])
def deployment(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Deployment]:
    with request.param(directory=tmp_path, settings={}).running("up") as running:
        yield running


def run(deployment: Deployment, command: str) -> str:
    script = f'evictd() {{ "$0" -m evictd "$@"; }}\n{command}'
    return subprocess.check_output(
        ["sh", "-ec", script, sys.executable],
        cwd=ROOT,
        env=deployment.environment,
        text=True,
        timeout=TIMEOUT_SECONDS,
    )


def test_readme_is_short_and_puts_the_main_use_first() -> None:
    assert len(re.sub(r"```.*?```", "", README, flags=re.DOTALL).split()) <= 900
    assert README.split("\n\n")[2].startswith("```sh\ndocker compose up")
    order = ("./test", "./pub -t", "](schemas/README.md)", "./install", "5% of memory", "earlyoom")
    assert sorted(order, key=README.index) == list(order)


def test_readme_links_the_index_and_troubleshooting() -> None:
    assert "](docs/index.md)" in README
    assert "](docs/operating/troubleshooting.md)" in README


def test_first_host_configuration_causes_no_warning(tmp_path: Path) -> None:
    settings = "".join(code_blocks(FIRST_HOST, "yaml"))
    file = tmp_path / "evictd.yaml"
    file.write_text((ROOT / "deploy/evictd.yaml").read_text() + settings)
    assert load(file).warnings == ()


def test_readme_commands_produce_the_output_shown(deployment: Deployment, tmp_path: Path) -> None:
    reader = Reader(directory=tmp_path, environment=deployment.environment, evictd="false")
    follow_readme(reader, is_under_up=True)
    assert deployment.subscriber.events("demo-7", "MessageIgnored") == []
    assert "Stopped (simulated)" in run(deployment, "evictd get workloads --node demo-7")

    (payload,) = code_blocks(README, "json")
    run(deployment, f"./pub -t evictd/v1/demo-7/observation -m {shlex.quote(payload)}")
    wait_for_evictions(deployment, 3)


def wait_for_evictions(deployment: Deployment, count: int) -> None:
    until(
        f"eviction {count}", lambda: len(deployment.subscriber.events("demo-7", "Evicted")) == count
    )


def test_log_shows_commands_that_lead_to_an_eviction(deployment: Deployment) -> None:
    until("the steps are logged", lambda: "./pub" in deployment.log("up"))
    lines = [json.loads(line) for line in deployment.log("up").splitlines() if line.startswith("{")]
    events = "\n".join(line["event"] for line in lines)
    connect, _subscribe, publish = re.findall(r", run: (.*)", events)
    assert f"evictd is ready, and keeps its state in {deployment.directory}" in events

    run(deployment, f"{connect}\n{publish}")
    wait_for_evictions(deployment, 1)
    password = json.loads(run(deployment, "evictd client-config -o json"))["password"]
    assert password not in deployment.log("up")


def test_commands_agree_about_a_simulated_stop(deployment: Deployment) -> None:
    publish = re.findall(r"^\./pub .*$", README, re.MULTILINE)[0]
    _publish_all, explain, publish_inline, clean_up = code_blocks(MORE_TO_TRY, "sh")

    def ask(command: str) -> str:
        return run(deployment, f"evictd {command} --node demo-7 2>&1 || true")

    run(deployment, publish)
    wait_for_evictions(deployment, 1)
    explanation = run(deployment, explain)
    assert "shop/web on demo-7 was stopped" in explanation
    assert "shop/db: critical" in explanation
    assert "mode is act" in explanation
    assert "shop/cache is evicted first" in ask("explain shop/cache")
    assert ask("rank -o name").split() == ["shop/cache"]
    assert re.search(r"stopped: +shop/web .*\nnext: +shop/cache", ask("status"))
    assert re.search(r"shop/web +Stopped", ask("get workloads"))
    assert "was stopped" in ask("plan shop/web")
    assert "shop/web" not in ask("drain --dry-run")
    (node,) = json.loads(ask("get nodes -o json"))
    assert (node["workloads"], node["stopped"]) == (2, ["shop/web"])
    assert "demo-7" not in run(deployment, "evictd status; evictd report")

    run(deployment, publish_inline)
    wait_for_evictions(deployment, 2)
    run(deployment, clean_up)
    until(
        "only finished Evictions remain",
        lambda: all(
            "/evictions/" in topic for topic in deployment.subscriber.below("evictd/v1/demo-7/")
        ),
    )
