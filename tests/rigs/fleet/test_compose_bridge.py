"""The shipped Compose stack as a node of a fleet. Needs root."""

import shutil
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest
from tests.lab.fleet import HOST, Network, run_center

from lab.compose_stack import FULL, build_stack
from lab.docker_engine import ENGINE_SCRIPT, PREPARATION_SECONDS, DockerEngine, make_engine
from lab.paths import ROOT

pytestmark = pytest.mark.timeout(900, func_only=True)

IDLE = "trap 'exit 0' TERM; sleep 600 & wait"


@pytest.fixture
def engine() -> Iterator[DockerEngine]:
    with make_engine() as running:
        running.run(str(ENGINE_SCRIPT), "images", seconds=PREPARATION_SECONDS)
        yield running


def test_center_controls_a_compose_stack(engine: DockerEngine, tmp_path: Path) -> None:
    shutil.copytree(ROOT / "deploy", tmp_path / "deploy")
    shutil.copy(ROOT / FULL[0], tmp_path)
    stack = replace(build_stack(engine), checkout=tmp_path)
    for name, mode in (("anchor", "host"), ("web", "none")):
        options = (f"--name={name}", f"--network={mode}", "--label=evictd.priority=low")
        engine.docker("run", "--detach", *options, engine.image, "sh", "-c", IDLE)
    # The engine's host network is a private namespace.
    network = Network(int(engine.docker("inspect", "--format={{.State.Pid}}", "anchor")))
    network.ip(f"address add {HOST}/32 dev lo")
    with run_center(tmp_path, network) as fleet:
        added = fleet.evictd("fleet", "add-node", str(fleet.directory.path), "edge")
        file = tmp_path / "deploy/evictd.yaml"
        settings = "mode: act\nlastResort: none\nevictionHard: {memory.available: 1Mi}\n"
        file.write_text(file.read_text() + Path(added.stdout.strip()).read_text() + settings)
        file.chmod(0o600)
        operator, outdated = fleet.login(), "evictd/v1/edge/stopped/shop/old"
        assert operator.publish(outdated, {})
        with stack.up():
            stack.until("the node reports", lambda: operator.retained("evictd/v1/edge/decision"))
            result = fleet.evictd("request", "web", "--node", "edge", "--wait")
            assert result.returncode == 0, result.stderr
            assert engine.docker("inspect", "--format={{.State.Running}}", "web") == "false\n"
            stack.until("the outdated object is deleted", lambda: not operator.retained(outdated))
            assert "refused a publish" not in stack.compose("logs")
        fleet.await_bridge("edge", connected=False)
