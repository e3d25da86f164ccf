"""Holds and requests of a central broker, while a node's bridge is down and after it returns."""

import json
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path

import pytest
import yaml
from tests.lab.fleet import LONG_TIMEOUT, Fleet, run_fleet, wait

from lab.node import request
from lab.worker_processes import until

pytestmark = pytest.mark.timeout(240)

WORKLOADS = ("ended", "kept", "local", "hog", "late", "waiting", "withdrawn")


@pytest.fixture
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with run_fleet(tmp_path_factory.mktemp("fleet"), ["a"], WORKLOADS) as running:
        yield running


def call(fleet: Fleet, *arguments: str) -> str:
    result = fleet.evictd(*arguments, "--node", "a")
    assert result.returncode == 0, result.stderr
    return result.stdout + result.stderr


def list_held(fleet: Fleet) -> list[str]:
    """Return the targets in the node's own Decision, with an empty name for the whole node."""
    node = fleet.nodes["a"]
    decision = node.client.retained(f"{node.root}/decision").get(f"{node.root}/decision", {})
    return sorted((item["target"] or "").partition("/")[2] for item in decision.get("wishes", ()))


@contextmanager
def replace_password(fleet: Fleet) -> Iterator[None]:
    node, directory = fleet.nodes["a"], str(fleet.directory.path)
    fleet.evictd("fleet", "revoke", directory, "a").check_returncode()
    state = f"{node.root}/bridge"
    wait("the bridge is down", lambda: node.client.retained(state) == {state: 0})
    yield
    file = Path(fleet.evictd("fleet", "add-node", directory, "a").stdout.strip())
    node.end()
    settings = node.settings | yaml.safe_load(file.read_text())
    (node.directory / "evictd.yaml").write_text(json.dumps(settings))
    node.start("up")
    until("it reports again", lambda: fleet.evictd("status", "--node", "a").returncode == 0)


@contextmanager
def cut_bridge(fleet: Fleet) -> Iterator[None]:
    fleet.partition("a")
    try:
        fleet.await_bridge("a", connected=False)
        yield
    finally:
        fleet.heal("a")


def test_hold_ended_during_a_password_change_ends_on_the_node(fleet: Fleet) -> None:
    node = fleet.nodes["a"]
    call(fleet, "hold", "20d", "ended", "--include-hard", *LONG_TIMEOUT)
    call(fleet, "hold", "20d", "kept", *LONG_TIMEOUT)
    node.call("hold", "20d", "local", *LONG_TIMEOUT)
    wait(
        "the center shows the node's own hold too",
        lambda: call(fleet, "status", *LONG_TIMEOUT).count("held: ") == 3,
    )
    assert "bridge:      connected" in node.call("status", *LONG_TIMEOUT).stdout

    with replace_password(fleet):
        assert "bridge:      disconnected" in node.call("status", *LONG_TIMEOUT).stdout
        assert "with no time limit" in call(fleet, "request", "late")
        call(fleet, "withdraw", "late")
        for _ in range(2):
            ended = fleet.evictd("hold", "--end", "ended", "--node", "a")
            assert ended.returncode == 6
            assert "a has not confirmed the removal" in ended.stderr
        assert fleet.evictd("status", "--node", "a").stdout.count("held: ") == 3
    wait("only that hold ends", lambda: list_held(fleet) == ["kept", "local"])

    node.end()
    node.start("up")
    until("it reports again", lambda: fleet.evictd("status", "--node", "a").returncode == 0)
    assert call(fleet, "hold", "--end", "kept", *LONG_TIMEOUT) == "Hold on pods/kept removed.\n"
    assert list_held(fleet) == ["local"]
    node.call("hold", "--end")


def test_center_that_lost_its_database_takes_its_messages_along(fleet: Fleet) -> None:
    node = fleet.nodes["a"]
    call(fleet, "hold", "20d", "--include-hard", *LONG_TIMEOUT)
    node.call("hold", "20d", "withdrawn", *LONG_TIMEOUT)
    (observation,) = fleet.login().retained(f"{node.root}/observation").values()
    path, message = request(next(pod for pod in observation["pods"] if pod["name"] == "withdrawn"))
    assert fleet.login().publish(f"{node.root}/{path}", message)
    requests = f"{node.root}/evictionrequests/#"
    wait("the request is accepted", lambda: len(node.client.retained(requests)) == 2)

    fleet.stop_broker(signal.SIGKILL)
    (fleet.directory.path / "broker/mosquitto.db").unlink(missing_ok=True)
    fleet.start_broker()
    wait("the central hold ends", lambda: list_held(fleet) == ["withdrawn"])
    wait("the request ends", lambda: not node.client.retained(requests))
    fleet.await_bridge("a")
    node.call("hold", "--end")
    node.cgroups.workloads["hog"].set_usage(1000)
    until("evictions resume", lambda: not node.cgroups.workloads["hog"].is_running)
    assert node.cgroups.workloads["withdrawn"].sigterm_count == 0


def test_unretained_withdrawal_outlasts_the_centers_copy_of_the_request(fleet: Fleet) -> None:
    node = fleet.nodes["a"]
    node.call("hold", "1h", "--file")
    (observation,) = fleet.login().retained(f"{node.root}/observation").values()
    pod = next(pod for pod in observation["pods"] if pod["name"] == "withdrawn")
    path, message = request(pod)
    topic = f"{node.root}/{path}"
    assert fleet.login().publish(topic, message)
    wait("the request is accepted", lambda: node.client.retained(f"{topic}/status"))
    assert fleet.login().publish(topic, request(pod, intent="Withdrawn")[1], retain=False)
    until("the flag is asked for", lambda: "central broker does not keep it" in node.log("up"))

    node.end()
    node.start("up")
    until("the center's copy is ignored", lambda: "was withdrawn and stays so" in node.log("up"))
    node.call("hold", "--end", "--file")
    assert "was evicted" in call(fleet, "request", "late", "--wait")
    assert node.client.retained(topic)[topic]["spec"]["intent"] == "Withdrawn"
    assert node.cgroups.workloads["withdrawn"].sigterm_count == 0


def test_request_expires_during_an_outage(fleet: Fleet) -> None:
    node = fleet.nodes["a"]
    with cut_bridge(fleet):
        assert "with no time limit" in call(fleet, "request", "late")
        assert "applies until it reconnects" in call(fleet, "withdraw", "late")
        result = fleet.evictd("request", "late", "--expires-in", "2s", "--wait")
        assert result.returncode == 1
        assert "a has reported no result" in result.stderr
        assert "a is unreachable: its bridge" in result.stderr
        assert "will wait for it until it expires at" in result.stderr
        (observation,) = fleet.login().retained(f"{node.root}/observation").values()
        pod = next(pod for pod in observation["pods"] if pod["name"] == "late")
        path, message = request(pod, expirationTime=datetime.now(UTC).isoformat())
        assert fleet.login().publish(f"{node.root}/{path}", message)
    status = f"{node.root}/{path}/status"
    wait("it expires", lambda: "Expired" in str(fleet.login().retained(status)))
    assert node.cgroups.workloads["late"].sigterm_count == 0


def test_request_and_drain_expire_while_a_hold_file_delays_them(fleet: Fleet) -> None:
    node = fleet.nodes["a"]
    node.call("hold", "1h", "--file")
    result = fleet.evictd("request", "waiting", "--expires-in", "3s", "--wait")
    assert (result.returncode, "expired: The request expired at" in result.stderr) == (1, True)
    result = fleet.evictd("drain", "--node", "a", "--expires-in", "3s", "--timeout", "60s")
    assert (result.returncode, "expired: " in result.stdout) == (1, True)
    node.call("hold", "--end", "--file")
    assert node.cgroups.workloads["waiting"].sigterm_count == 0
    assert "was evicted" in call(fleet, "request", "waiting", "--expires-in", "1h", "--wait")
