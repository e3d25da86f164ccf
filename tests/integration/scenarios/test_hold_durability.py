"""Accepted holds last, and ended holds stay ended, whatever the broker and the evictor lose."""

import json
import os
import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
from tests.integration.deployment import LOCAL_NODE, PROBE, TIMEOUT_SECONDS, Deployment, until
from tests.integration.fake_cgroups import PARENT, FakeCgroups, Workload
from tests.integration.gateway_api import GATEWAY, Api
from tests.integration.scenarios.conftest import settings

from lab.mosquitto import Mosquitto

ROOT = f"evictd/v1/{LOCAL_NODE}"
TOPIC = f"{ROOT}/wishes/acme.io/ann/hold"
HOLD = {"verb": "Hold", "target": f"{PARENT}/job", "includeHard": True}


@dataclass
class Node:
    deployment: Deployment
    broker: Mosquitto
    job: Workload

    def hold(self, **fields: Any) -> None:
        subscriber = self.deployment.subscriber
        before = len(subscriber.events(LOCAL_NODE, "WishAnswered"))
        self.deployment.publish(TOPIC, HOLD | fields, retain=True)
        until("it is in force", lambda: len(subscriber.events(LOCAL_NODE, "WishAnswered")) > before)

    def end(self) -> None:
        self.deployment.publish(TOPIC, b"", retain=True)

    @contextmanager
    def killed(self) -> Iterator[None]:
        epoch = self.deployment.status("up")["epoch"]
        self.deployment.kill("up")
        yield
        self.deployment.start("up")
        self.deployment.await_ready("up", after_epoch=epoch)

    def kill_broker(self) -> None:
        """The broker returns with the data of its last save, if any."""
        self.broker.kill()
        self.broker.start(persistent=True)
        self.deployment.await_subscribed()

    def save_broker(self) -> None:
        self.broker.signal(signal.SIGUSR1)
        until("the broker has saved", (self.deployment.directory / "mosquitto.db").exists)

    def is_retained(self) -> bool:
        """Mosquitto serves the filters in order, so the retained probe is first without a hold."""
        command = [*self.deployment.subscriber.command, "-t", TOPIC, "-t", PROBE, "-C", "1"]
        first = subprocess.check_output([*command, "-F", "%t"], text=True, timeout=TIMEOUT_SECONDS)
        return first.strip() == TOPIC

    def assert_held(self) -> None:
        self.job.set_usage(950)

        def is_skipped() -> bool:
            decision = self.deployment.subscriber.latest(f"{ROOT}/decision") or {}
            return any(row["verdict"] == "Held" for row in decision.get("ranking", ()))

        until("the workload is skipped", lambda: is_skipped() or self.job.sigterm_count)
        assert self.job.sigterm_count == 0
        until("the broker has the hold", self.is_retained)

    def assert_evicted(self) -> None:
        self.job.set_usage(950)
        until("the workload is evicted", lambda: not self.job.is_running)


@pytest.fixture
def node(tmp_path: Path, cgroups: FakeCgroups) -> Iterator[Node]:
    broker = Mosquitto(tmp_path)
    broker.start(persistent=True)
    configured = {
        "mode": "act",
        "profile": "kubelet",
        "candidates": "all",
        "evictionHard": {"memory.available": "200Mi"},
        "sources": cgroups.sources | {"intervalSeconds": 1},
    }
    job = cgroups.start("job")
    try:
        with Deployment(directory=tmp_path, settings=configured, broker=broker.url).running(
            "up"
        ) as up:
            yield Node(up, broker, job)
    finally:
        broker.kill()


@pytest.mark.parametrize("has_old_data", [False, True])
def test_hold_survives_a_power_failure_and_can_then_be_ended(
    node: Node, has_old_data: bool
) -> None:
    if has_old_data:
        node.hold(includeHard=False, until="2999-01-01T00:00:00Z")
        node.save_broker()
    node.hold()
    with node.killed():
        node.kill_broker()
    node.assert_held()
    with node.killed():
        node.end()
    node.assert_evicted()


def test_hold_that_only_the_broker_lost_is_republished(node: Node) -> None:
    node.hold()
    node.kill_broker()
    node.assert_held()
    node.end()
    node.assert_evicted()


def test_old_broker_data_does_not_revive_an_ended_hold(node: Node) -> None:
    node.hold()
    node.save_broker()
    node.end()
    file = node.deployment.directory / "state" / "accepted-holds.json"
    until("the end is stored", lambda: b"acme.io" not in file.read_bytes())
    with node.killed():
        node.kill_broker()
    node.assert_evicted()
    until("the broker has no hold", lambda: not node.is_retained())


def test_lost_holds_of_the_cli_and_the_api_can_be_seen_and_ended(tmp_path: Path) -> None:
    """The managed broker enforces the access list, and is killed before its first save."""
    configured = settings(gateway=GATEWAY | {"allowWrites": True})
    with Deployment(directory=tmp_path, settings=configured).running("up") as up:
        up.call("hold", "1h")
        assert Api(up).call("POST", f"{LOCAL_NODE}/holds", seconds=600)[0] == 202
        epoch = up.status("up")["epoch"]
        up.kill("up")
        record = json.loads((tmp_path / "state" / "broker-record.json").read_text())
        with suppress(ProcessLookupError):
            os.kill(record["pid"], signal.SIGKILL)
        (tmp_path / "state" / "broker" / "mosquitto.db").unlink(missing_ok=True)
        (tmp_path / "state" / "hold").unlink()
        up.subscriber.state.clear()
        up.start("up")
        up.await_ready("up", after_epoch=epoch)
        until("both holds are retained", lambda: len(up.subscriber.below(f"{ROOT}/wishes/")) == 2)
        assert "held" in up.call("status").stdout
        assert "Hold removed" in up.call("hold", "--end").stdout
        assert len(Api(up, start=2).call("DELETE", f"{LOCAL_NODE}/holds")[1]["removed"]) == 1
        until("no hold is stored", lambda: up.subscriber.latest(f"{ROOT}/holds")["holds"] == {})
