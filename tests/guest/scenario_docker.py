"""Docker on cgroup v2, with an engine that has all capabilities."""

import json
import socket
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
from tests.guest import bare_image
from tests.lab.conftest import until
from tests.lab.projects import HOLD

from evictd.system.kernel_values import read_kernel_integer
from lab.node import Node

THRESHOLD_MIB = 400
HELD_MIB = {"db": 200, "batch": 450, "web": 60}
"""Breaches the threshold but stays above half of it, where grace periods would be cut."""
IMAGE = "machine"
START_SECONDS = 60
CALL_SECONDS = 120


@dataclass(frozen=True, kw_only=True)
class Engine:
    """A running dockerd."""

    socket: Path

    def docker(self, *arguments: str, stdin: bytes | None = None) -> str:
        """Run `docker`, assert that it succeeds, and return its stdout."""
        finished = subprocess.run(
            ["docker", "--host", f"unix://{self.socket}", *arguments],
            input=stdin,
            capture_output=True,
            timeout=CALL_SECONDS,
            check=False,
        )
        assert finished.returncode == 0, (arguments, finished.stderr.decode())
        return finished.stdout.decode().strip()

    def is_listening(self) -> bool:
        """Probe the socket directly, because the client takes seconds to start under emulation."""
        with socket.socket(socket.AF_UNIX) as connection:
            return connection.connect_ex(str(self.socket)) == 0

    def run(self, name: str, parent: str, held_mib: int, *labels: str) -> None:
        """Start a container that holds `held_mib` of memory until SIGTERM."""
        self.docker(
            *(
                "run",
                "--detach",
                "--network=none",
                f"--volume={bare_image.MOUNT}",
                f"--name={name}",
            ),
            *(f"--cgroup-parent=/{parent}", *(f"--label={label}" for label in labels)),
            *(IMAGE, "python3", "-c", HOLD, str(held_mib)),
        )


@pytest.fixture
def engine(tmp_path: Path) -> Iterator[Engine]:
    """Run dockerd without networking, and remove its containers afterwards."""
    settings = tmp_path / "daemon.json"
    settings.write_text("{}")
    started = Engine(socket=tmp_path / "docker.sock")
    log = tmp_path / "dockerd"
    command = ["dockerd", "--config-file", settings, "--host", f"unix://{started.socket}"]
    closed = ["--bridge=none", "--iptables=false", "--ip6tables=false", "--ip-forward=false"]
    with log.open("wb") as output:
        process = subprocess.Popen([*command, *closed], stdout=output, stderr=output)
    try:
        until(lambda: process.poll() is not None or started.is_listening(), START_SECONDS)
        assert process.poll() is None, log.read_text()
        started.docker("import", "-", IMAGE, stdin=bare_image.archive())
        yield started
        started.docker("rm", "--force", *started.docker("ps", "--all", "--quiet").split())
    finally:
        process.terminate()
        process.wait(CALL_SECONDS)


def test_only_the_low_priority_container_is_evicted(
    engine: Engine, capped_cgroup: Any, tmp_path: Path
) -> None:
    settings = {
        "mode": "act",
        "evictionHard": {"memory.available": f"{THRESHOLD_MIB}Mi"},
        "sources": {
            "memory": {"cgroup": f"/{capped_cgroup.name}"},
            "intervalSeconds": 1,
            "runtimes": {"docker": {"socket": str(engine.socket)}},
        },
    }
    node = Node(directory=tmp_path, settings=settings)
    with node.run_single_process():
        engine.run("db", capped_cgroup.name, HELD_MIB["db"], "evictd.protect=true")
        engine.run("web", capped_cgroup.name, HELD_MIB["web"])
        node.until("db is measured", lambda: _working_set_mib(node, "db") >= HELD_MIB["db"])
        engine.run("batch", capped_cgroup.name, HELD_MIB["batch"], "evictd.priority=low")
        node.until("a workload is evicted", lambda: node.subscriber.events("Evicted"))
        node.until("memory recovers", lambda: node.available() >= THRESHOLD_MIB << 20)
        node.wait_for_observations()
        (evicted,) = node.subscriber.events("Evicted")
        assert evicted["subject"] == "_/batch"
        assert not node.subscriber.events("SystemOOM")
        ran = ["running", 0, False]
        states = {"db": ran, "batch": ["exited", 0, False], "web": ran}
        assert _states(engine) == states


def test_oom_guard_lowers_the_score_of_compose_services(engine: Engine) -> None:
    """The guard has the restrictions of docker-compose.yml, and the Python of evictd's image."""
    guard = Path(__file__).parents[2] / "deploy/container/oom_guard.py"
    service = (
        *("run", "--detach", "--network=none", "--read-only", "--cap-drop=ALL"),
        *("--security-opt=no-new-privileges:true", f"--volume={bare_image.MOUNT}"),
        "--label=com.docker.compose.project=evictd",
        "--label=com.docker.compose.oneoff=False",
        "--label=evictd.protect=true",
    )
    worker = engine.docker(*service, "--user=10001", IMAGE, "sleep", "600")
    score = Path("/proc", engine.docker("inspect", "-f", "{{.State.Pid}}", worker), "oom_score_adj")
    assert read_kernel_integer(score) == 0

    engine.docker(
        *(*service, "--pid=host", f"--volume={engine.socket}:/var/run/docker.sock"),
        *(f"--volume={sys.prefix}:{sys.prefix}:ro", f"--volume={guard}:/guard.py:ro"),
        *(IMAGE, sys.executable, "-I", "-S", "/guard.py", "-900"),
    )

    until(lambda: read_kernel_integer(score) == -900, START_SECONDS)
    assert "Max locked memory unlimited" in " ".join(score.with_name("limits").read_text().split())


def _states(engine: Engine) -> dict[str, Any]:
    template = "[{{json .State.Status}}, {{json .State.ExitCode}}, {{json .State.OOMKilled}}]"
    output = engine.docker("inspect", f"--format={template}", *HELD_MIB)
    return dict(zip(HELD_MIB, map(json.loads, output.splitlines()), strict=True))


def _working_set_mib(node: Node, name: str) -> int:
    statistics = (node.pod(name) or {}).get("stats", {})
    return int(statistics.get("memory", {}).get("workingSetBytes", 0)) >> 20
