"""A fleet whose center and node are one release apart stops nothing that it should not.

Both brokers listen on the loopback interface, and the node's container engine is a double. The
earlier release comes from the Git history, and runs with the current libraries.
"""

import io
import json
import os
import subprocess
import sys
import tarfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest
import yaml
from anyio.from_thread import start_blocking_portal
from tests.integration.deployment import LOCAL_NODE, Deployment
from tests.integration.fake_cgroups import create_cgroups
from tests.rigs.upgrade.operator_steps import PREVIOUS_RELEASE
from tests.unit.runtimes.docker.lifecycle_engine import LifecycleEngine

from evictd.interfaces.fleet.directory import FleetDirectory
from evictd.interfaces.fleet.logins import Login, LoginRole
from lab.paths import ROOT
from lab.ports import free_port
from lab.worker_processes import TIMEOUT_SECONDS, until

WORKLOADS = ("web", "batch", "db")
CURRENT: dict[str, str] = {}
"""The variables that select the checkout's own release."""


@pytest.fixture(scope="module")
def previous(tmp_path_factory: pytest.TempPathFactory) -> dict[str, str]:
    """The variables with which Python imports the previous release."""
    checkout = tmp_path_factory.mktemp("previous")
    command = ("git", "-C", ROOT, "archive", PREVIOUS_RELEASE, "services", "schemas")
    with tarfile.open(fileobj=io.BytesIO(subprocess.check_output(command))) as archive:
        archive.extractall(checkout, filter="data")
    return {"PYTHONPATH": f"{checkout}/services:{checkout}/schemas"}


@dataclass(kw_only=True)
class Node(Deployment):
    release: dict[str, str]

    def start(self, worker: str, **variables: str) -> subprocess.Popen[bytes]:
        return super().start(worker, **self.release, **variables)


@dataclass(kw_only=True)
class MixedFleet:
    node: Node
    engine: LifecycleEngine
    center_environment: dict[str, str]

    def run_centrally(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            [sys.executable, "-m", "evictd", *arguments, "--node", LOCAL_NODE],
            env=self.center_environment,
            capture_output=True,
            text=True,
            check=False,
            timeout=TIMEOUT_SECONDS,
        )

    def call_centrally(self, *arguments: str) -> str:
        result = self.run_centrally(*arguments)
        assert result.returncode == 0, result.stderr
        return result.stdout

    def read_start_times(self) -> dict[str, str]:
        """Return when each running container was started, by service."""
        return {
            item["Config"]["Labels"]["com.docker.compose.service"]: item["State"]["StartedAt"]
            for item in self.engine.inspections.values()
            if item["State"]["Running"]
        }


@contextmanager
def run_fleet(
    directory: Path, *, center: dict[str, str], node: dict[str, str]
) -> Iterator[MixedFleet]:
    """Run a central broker and one bridged node. `center` and `node` select their releases."""
    with ExitStack() as stack:
        fleet = FleetDirectory(directory / "fleet")
        fleet.create("127.0.0.1", free_port())
        login = fleet.add(Login(name=LOCAL_NODE, role=LoginRole.NODE))
        broker = stack.enter_context(subprocess.Popen(["mosquitto", "-c", fleet.configuration]))
        stack.callback(broker.kill)

        engine = LifecycleEngine(directory / "engine.sock")
        for name in WORKLOADS:
            engine.run(name)
        portal = stack.enter_context(start_blocking_portal())
        stack.enter_context(portal.wrap_async_context_manager(engine))

        cgroups = stack.enter_context(create_cgroups(directory))
        runtimes = {"docker": {"socket": str(directory / "engine.sock")}}
        settings = yaml.safe_load(login.read_text()) | {
            "mode": "act",
            "lastResort": "none",
            "evictionHard": {"memory.available": "100Mi"},
            "sources": cgroups.sources | {"runtimes": runtimes},
        }
        deployment = Node(directory=directory, settings=settings, release=node)
        stack.enter_context(deployment.running("up"))

        variables = {
            "PATH": os.environ["PATH"],
            "HOME": str(fleet.path),
            "EVICTD_STATEFOLDER": str(fleet.path / "state"),
            "EVICTD_CONFIG": str(fleet.path / "operator.yaml"),
        }
        mixed = MixedFleet(node=deployment, engine=engine, center_environment=variables | center)
        until(
            "the center lists the node's workloads",
            lambda: "bench/web" in mixed.run_centrally("get", "workloads").stdout,
            poll_seconds=1,
        )
        yield mixed


def check_holds_and_stops(fleet: MixedFleet) -> None:
    """A hold, a dry run, a stop and a restore each affect only what they name."""
    before = fleet.read_start_times()

    fleet.call_centrally("hold", "10m", "bench/db")
    assert json.loads(fleet.node.call("status", "-o", "json").stdout)["holds"]

    fleet.call_centrally("request", "bench/batch", "--dry-run", "--wait")
    assert fleet.read_start_times() == before

    fleet.call_centrally("request", "bench/batch", "--wait")
    assert fleet.read_start_times() == {name: before[name] for name in ("web", "db")}

    fleet.call_centrally("restore", "bench/batch", "--force")
    until("it is restored", lambda: "batch" in fleet.read_start_times())
    for reason in ("MessageRejected", "MessageIgnored"):
        assert not fleet.node.subscriber.events(LOCAL_NODE, reason)


def test_upgraded_center_controls_a_node_of_the_previous_release(tmp_path, previous):
    with run_fleet(tmp_path, center=CURRENT, node=previous) as fleet:
        assert fleet.node.status("up")["features"] == ["restart"]  # only that release has them
        before = fleet.read_start_times()

        fleet.call_centrally("request", "bench/web", "--restart")

        after = fleet.read_start_times()
        assert after["web"] != before["web"]
        assert after | {"web": before["web"]} == before
        check_holds_and_stops(fleet)


def test_previous_center_refuses_to_restart_on_an_upgraded_node(tmp_path, previous):
    with run_fleet(tmp_path, center=previous, node=CURRENT) as fleet:
        before = fleet.read_start_times()

        result = fleet.run_centrally("request", "bench/web", "--restart")

        assert result.returncode != 0
        assert "would stop the workload without starting it again" in result.stderr
        assert not fleet.node.subscriber.below(f"{fleet.node.root}/evictionrequests")
        assert fleet.read_start_times() == before
        check_holds_and_stops(fleet)
