"""End-to-end tests of `evictd up` with its own broker and the Mosquitto clients."""

import json
import os
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest

from evictd.bus.broker import owned_address

pytestmark = pytest.mark.slow

UID = "0d9f6a52-3a52-4f0e-9a43-1c8f6f2f2a11"
START_SECONDS = 40
SUBSCRIBE_TIMEOUT_SECONDS = "40"
ROOT = Path(__file__).parents[4]


class Host:
    """An isolated environment with its own state directory and client option files."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.environment = {
            "PATH": f"{os.environ['PATH']}:/usr/sbin",
            "HOME": str(directory),
            "XDG_CONFIG_HOME": str(directory / "config"),
            "RUNTIME_DIRECTORY": str(directory / "run"),
            "EVICTD_STATEFOLDER": str(directory / "state"),
            "EVICTD_GATEWAY": "{enabled: false}",
            "EVICTD_SOURCES": "{intervalSeconds: 1, runtimes: {docker: {enabled: false}}}",
        }

    def evictd(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        """Run an evictd command to completion."""
        return subprocess.run(
            [sys.executable, "-m", "evictd", *arguments],
            env=self.environment,
            capture_output=True,
            text=True,
            check=False,
            timeout=START_SECONDS,
        )

    def up(self) -> AbstractContextManager[subprocess.Popen[str]]:
        """`evictd up` with the shipped configuration, as node attic."""
        configuration = str(ROOT / "deploy" / "evictd.yaml")
        return self.running("up", "--node", "attic", "--config", configuration)

    @contextmanager
    def running(self, *arguments: str) -> Iterator[subprocess.Popen[str]]:
        """Start an evictd process, yield once it is connected, then stop it with SIGTERM."""
        process = subprocess.Popen(
            [sys.executable, "-m", "evictd", *arguments],
            env=self.environment,
            stderr=subprocess.PIPE,
            text=True,
        )
        assert process.stderr is not None
        try:
            for line in process.stderr:
                if '"connected"' in line:
                    break
            else:
                raise AssertionError(f"ended with {process.wait()}")
            yield process
        finally:
            process.send_signal(signal.SIGTERM)
            process.stderr.read()
            process.stderr.close()
            process.wait(START_SECONDS)

    def subscribe(self, topic: str, count: int = 1) -> list[str]:
        """Return the payloads of the next `count` messages."""
        result = subprocess.run(
            [ROOT / "sub", "-t", topic, "-C", str(count), "-W", SUBSCRIBE_TIMEOUT_SECONDS],
            env=self.environment,
            capture_output=True,
            text=True,
            check=False,
        )
        assert result.returncode == 0, result.stderr
        return result.stdout.splitlines()

    def publish(self, topic: str, message: object) -> None:
        """Publish with `mosquitto_pub`, using the saved option file."""
        subprocess.run(
            [ROOT / "pub", "-t", topic, "-m", json.dumps(message)],
            env=self.environment,
            check=True,
        )


@pytest.fixture
def host(tmp_path: Path) -> Host:
    tmp_path.chmod(0o711)
    return Host(tmp_path)


def observation() -> dict[str, Any]:
    """Build an observation with 400 MiB available and one workload above its request."""
    return {
        "node": "demo-7",
        "time": datetime.now(UTC).isoformat(),
        "signals": {"memory.available": {"available": 400 << 20, "capacity": 4 << 30}},
        "pods": [
            {
                "namespace": "shop",
                "name": "web",
                "uid": UID,
                "requests": {"memory": 256 << 20},
                "stats": {"memory": {"workingSetBytes": 512 << 20}},
            }
        ],
    }


def test_observation_from_mosquitto_pub_triggers_an_eviction(
    host: Host,
) -> None:
    with host.up():
        assert host.evictd("client-config").returncode == 0
        host.publish("evictd/v1/demo-7/observation", observation())
        (payload,) = host.subscribe("evictd/v1/demo-7/evictions/shop/+")
        eviction = json.loads(payload)
        assert eviction["spec"]["target"]["pod"]["uid"] == UID
        (pressure,) = host.subscribe("evictd/v1/demo-7/pressure")
        assert json.loads(pressure)["conditions"][0]["status"] == "True"
        (decision,) = host.subscribe("evictd/v1/demo-7/decision")
        assert json.loads(decision)["ranking"][0]["pod"]["name"] == "web"


def test_every_worker_writes_a_heartbeat(host: Host) -> None:
    with host.up():
        deadline = time.monotonic() + START_SECONDS
        while (result := host.evictd("health")).returncode and time.monotonic() < deadline:
            threading.Event().wait(0.1)
        alive = [line.partition(":")[0] for line in result.stdout.splitlines()]
        assert alive == ["collector", "controller", "evaluator", "evictor", "responder"]
    assert host.evictd("health").returncode == 1


def test_local_node_defaults_to_observe_mode(host: Host) -> None:
    with host.up():
        assert host.evictd("client-config").returncode == 0
        (decision,) = host.subscribe("evictd/v1/attic/decision")
        assert json.loads(decision)["mode"] == "observe"


def test_evictions_survive_a_kill_and_restart(host: Host) -> None:
    """The broker exits with evictd, and clients can connect again after the restart."""
    with host.up() as process:
        assert host.evictd("client-config").returncode == 0
        host.publish("evictd/v1/demo-7/observation", observation())
        (before,) = host.subscribe("evictd/v1/demo-7/evictions/shop/+")
        process.kill()
        process.wait(START_SECONDS)
    with host.up():
        assert host.evictd("client-config").returncode == 0
        (after,) = host.subscribe("evictd/v1/demo-7/evictions/shop/+")
    assert json.loads(after)["metadata"]["uid"] == json.loads(before)["metadata"]["uid"]


def test_second_instance_with_the_same_state_is_refused(host: Host) -> None:
    with host.up():
        result = host.evictd("up", "--node", "attic")
        assert result.returncode == 1
        assert "another evictd is using the state directory" in result.stderr
        assert "Traceback" not in result.stderr


def test_another_port_is_chosen_if_the_saved_one_is_taken(host: Host) -> None:
    with socket.socket() as taken:
        taken.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        taken.bind(("127.0.0.1", 0))
        taken.listen()
        port = taken.getsockname()[1]
        (host.directory / "state").mkdir()
        (host.directory / "state" / "broker-record.json").write_text(json.dumps({"port": port}))
        with host.up():
            assert host.evictd("client-config").returncode == 0
            assert f"-p {port}" not in (host.directory / "config/evictd/mosquitto_sub").read_text()
            assert host.subscribe("evictd/v1/attic/workers/all")


def test_single_workers_share_a_broker(host: Host) -> None:
    """An evaluator process evaluates the observations of a collector process."""
    with host.up():
        login = owned_address(host.directory / "state", "operator")
        broker = f"mqtt://{login.username}:{login.password}@{login.host}:{login.port}"
        shed = Host(host.directory / "shed")
        assert shed.evictd("client-config", "--broker", broker).returncode == 0
        with (
            shed.running("run", "collector", "--node", "shed", "--broker", broker),
            shed.running("run", "evaluator", "--node", "shed", "--broker", broker),
        ):
            (pressure,) = shed.subscribe("evictd/v1/shed/pressure")
            (status,) = shed.subscribe("evictd/v1/shed/workers/evaluator")
    assert json.loads(pressure)["node"] == "shed"
    assert json.loads(status)["worker"] == "evaluator"


def test_a_single_worker_needs_an_address(host: Host) -> None:
    result = host.evictd("run", "evaluator")
    assert result.returncode == 3
    assert "a single worker needs the address of a broker" in result.stderr


def test_invalid_configuration_starts_nothing(host: Host) -> None:
    result = host.evictd("up", "--broker", "bus:1883")
    assert result.returncode == 3
    assert result.stderr == (
        "flag --broker: broker: 'bus:1883' is not a URL; did you mean mqtt://bus:1883?\n"
    )
    assert not (host.directory / "state").exists()


def test_missing_mosquitto_prints_install_instructions(host: Host) -> None:
    host.environment["PATH"] = "/nowhere"
    code = (
        "import evictd.bus.broker.mosquitto as owned; owned.SBIN_DIRECTORIES = (); "
        "import sys; sys.argv = ['evictd', 'up', '--node', 'attic']; "
        "from evictd.interfaces.cli import main; main()"
    )
    result = subprocess.run(
        [sys.executable, "-c", code],
        env=host.environment,
        capture_output=True,
        text=True,
        check=False,
    )
    assert result.returncode == 5
    assert "apt install mosquitto" in result.stderr
    assert "docker compose up" in result.stderr
    assert "Traceback" not in result.stderr
