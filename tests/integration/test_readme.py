"""Run the commands in the README, and those that continue it, against `evictd up`."""

import re
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from tests.integration.deployment import TIMEOUT_SECONDS, Deployment, until

from evictd.config import load

ROOT = Path(__file__).parents[2]
README = (ROOT / "README.md").read_text()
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


@contextmanager
def subscription(deployment: Deployment, command: str) -> Iterator[Path]:
    """Run a documented `mosquitto_sub` command and yield its output file once it is subscribed."""
    output = deployment.directory / "events"
    script = f"exec stdbuf -oL {command.strip()} -d"
    with (
        output.open("wb") as file,
        subprocess.Popen(["sh", "-c", script], env=deployment.environment, stdout=file) as process,
    ):
        try:
            until("the client is subscribed", lambda: "SUBACK" in output.read_text())
            yield output
        finally:
            process.kill()  # its SIGTERM handler occasionally deadlocks


def expect_topics(output: Path, expected: list[str]) -> None:
    def printed() -> list[str]:
        return re.findall(r"^(evictd/.*)\n", output.read_text(), re.MULTILINE)

    until(f"{expected[-1]} arrives", lambda: len(printed()) >= len(expected))
    assert printed() == expected


def test_readme_starts_with_the_rule_and_the_commands_to_run_and_test() -> None:
    first_screen = "\n".join(README.splitlines()[:20])
    for text in ("5% of memory", "mode: act", "docker compose up", "./up", "./test"):
        assert text in first_screen
    assert README.split("\n\n")[2].startswith("```sh\ndocker compose up")
    assert README.index("dashboard.png") < README.index("mosquitto_pub -t")


def test_readme_links_the_index_and_troubleshooting() -> None:
    assert "](docs/index.md)" in README
    assert "](docs/operating/troubleshooting.md)" in README


def test_first_host_configuration_causes_no_warning(tmp_path: Path) -> None:
    settings = "".join(code_blocks(FIRST_HOST, "yaml"))
    file = tmp_path / "evictd.yaml"
    file.write_text((ROOT / "deploy/evictd.yaml").read_text() + settings)
    assert load(file).warnings == ()


def test_readme_commands_produce_the_output_shown(deployment: Deployment) -> None:
    _run_and_test, _install, connect_and_subscribe, publish = code_blocks(README, "sh")
    _connect, subscribe = connect_and_subscribe.splitlines()
    _publish_all, explain, publish_inline, clean_up = code_blocks(MORE_TO_TRY, "sh")
    (shown,) = code_blocks(README, "console")
    with subscription(deployment, subscribe) as output:
        run(deployment, publish)
        expect_topics(output, shown.split())
    explanation = run(deployment, explain)
    assert "shop/db" in explanation
    assert "mode is act" in explanation
    assert run(deployment, "evictd rank --node demo-7 -o name").split() == ["shop/cache"]
    assert "demo-7" not in run(deployment, "evictd status; evictd report")
    run(deployment, publish_inline)
    until(
        "the second eviction", lambda: len(deployment.subscriber.events("demo-7", "Evicted")) == 2
    )
    run(deployment, clean_up)
    until(
        "only finished Evictions remain",
        lambda: all(
            "/evictions/" in topic for topic in deployment.subscriber.below("evictd/v1/demo-7/")
        ),
    )
