"""`evictd status` with an open problem, a container engine that hangs, or no evictd."""

import json
import socket
from pathlib import Path

from tests.integration.deployment import Deployment, until
from tests.integration.gateway_api import fetch
from tests.integration.monitored_node import run_monitored_node
from tests.integration.scenarios.conftest import DEMO, ObservationFactory, settings
from tests.sockets import short_path


def test_unresponsive_engine_is_reported(tmp_path: Path) -> None:
    """Memory sampling continues while the container engine hangs."""
    with short_path(tmp_path) as directory, socket.socket(socket.AF_UNIX) as hung_engine:
        hung_engine.bind(str(directory / "engine.sock"))
        hung_engine.listen()
        docker = {"enabled": True, "socket": str(directory / "engine.sock")}
        deployment = Deployment(
            directory=tmp_path, settings={"sources": {"runtimes": {"docker": docker}}}
        )
        with deployment.running("up"):
            until(
                "the worker status mentions Docker",
                lambda: "docker" in deployment.status("up").get("message", ""),
            )
            until(
                "an observation is published",
                lambda: deployment.subscriber.latest(f"{deployment.root}/observation"),
            )
            output = deployment.call("status").stdout
            status = json.loads(deployment.call("status", "-o", "json").stdout)
            observation = deployment.subscriber.latest(f"{deployment.root}/observation")
    assert output.splitlines()[1].startswith("urgent:      protection degraded")
    assert output.splitlines()[2].lstrip().startswith("docker")
    assert status["health"] == "Degraded"
    assert status["source"] == "bus"
    assert "memory.available" in observation["signals"]
    assert observation["podsComplete"] is False


def test_exits_with_5_when_evictd_is_not_running(tmp_path: Path) -> None:
    deployment = Deployment(directory=tmp_path, settings={})
    (tmp_path / "evictd.yaml").write_text("{}")
    result = deployment.ends()
    assert result.returncode == 5
    assert "conditions:  " in result.stdout
    assert "none running on this host" in result.stdout
    assert deployment.ends("status", "--check").returncode == 5


def test_every_surface_shows_an_urgent_problem_until_it_ends(tmp_path: Path) -> None:
    with run_monitored_node(tmp_path) as node:
        deployment = node.deployment

        def check() -> int:
            return deployment.ends("status", "--check").returncode

        until("the check passes", lambda: check() == 0)
        deployment.call("hold", "1h")
        node.cause_eviction()
        until("the check fails", lambda: check() == 1)

        problem = json.loads(deployment.call("status", "-o", "json").stdout)["problems"][0]
        (summary,) = json.loads(fetch(node.port, "/api/v1/nodes"))["items"]
        rows = json.loads(deployment.call("get", "problems", "-o", "json").stdout)
        assert problem["message"] == "pods/job stays stopped"
        assert rows[0] == {"node": summary["node"], **problem}
        assert summary["problems"][0] == problem
        assert 'evictd_problem{code="Stopped"' in fetch(node.port, "/metrics")
        for command in (
            ("doctor",),
            ("describe", "problems"),
            ("watch", "problems", "--timeout=5s"),
        ):
            assert problem["message"] in deployment.ends(*command).stdout

        deployment.call("forget", "pods/job")
        until("the check passes again", lambda: check() == 0)


def test_selected_demo_node_is_unknown_once_its_evaluator_is_killed(tmp_path, broker):
    deployment = Deployment(directory=tmp_path, settings=settings(), broker=broker.url)
    with deployment.running("evaluator", "evictor", "controller"):
        factory = ObservationFactory()
        deployment.publish(factory.topic, factory.observation(0, 3000), retain=True)
        until(
            "the node is evaluated",
            lambda: deployment.subscriber.latest(f"evictd/v1/{DEMO}/pressure"),
        )
        assert "Unknown" not in deployment.ends("get", "nodes", "--node", DEMO).stdout

        deployment.kill("evaluator")
        until("the broker has the will", lambda: deployment.status("evaluator")["status"] == "lost")

        _, row = deployment.ends("get", "nodes", "--node", DEMO).stdout.splitlines()
        assert row.startswith(DEMO)
        assert "Unknown" in row
