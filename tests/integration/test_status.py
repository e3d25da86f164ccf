"""`evictd status` when the container engine hangs or evictd is not running."""

import json
import socket
from pathlib import Path

from tests.integration.deployment import Deployment, until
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
    assert [line for line in output.splitlines() if line.startswith("problem:     all: docker")]
    assert any(text.startswith("all: docker") for text in status["late"])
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
