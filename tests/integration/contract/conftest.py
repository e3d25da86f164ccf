"""Fixtures for black-box tests of the MQTT protocol.

Each module starts the workers as separate processes on an external broker. Each test simulates a
separate node.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path
from typing import Any
from uuid import uuid4

import pytest
from tests.integration.deployment import ROLES, Deployment, until
from tests.integration.scenarios.conftest import MIB, pod, settings, uid

from lab.mosquitto import Mosquitto

MOVER = "acme.io/mover"
SAMPLE_INTERVAL_SECONDS = 1


@dataclass(kw_only=True)
class NodeClient:
    """Simulates a node and a requester using only the Mosquitto command-line clients."""

    deployment: Deployment
    node: str = field(default_factory=lambda: f"demo-{uuid4().hex[:12]}")

    def topic(self, *levels: str) -> str:
        """Return a topic under this node's prefix."""
        return "/".join(("evictd/v1", self.node, *levels))

    def observe(self, *pods: dict[str, Any], available_mib: int = 2000, **fields: Any) -> None:
        """Publish an observation with the current time and no `sequence`. None omits a field."""
        signal = {"available": available_mib * MIB, "capacity": 4096 * MIB}
        content = {
            "node": self.node,
            "time": datetime.now(UTC).isoformat(),
            "signals": {"memory.available": signal},
            "pods": list(pods),
            **fields,
        }
        payload = {name: value for name, value in content.items() if value is not None}
        self.deployment.publish(self.topic("observation"), payload)

    def request(self, name: str, workload: str = "web", **spec: Any) -> None:
        """Request an eviction. The target's UID is derived from its name unless `target` is set."""
        target = {"pod": {"name": workload, "uid": uid(workload)}}
        spec = {"target": target, "requester": MOVER, "intent": "Eviction", **spec}
        self.deployment.publish(self.request_topic(name), {"spec": spec}, retain=True)

    def request_topic(self, name: str) -> str:
        return self.topic("evictionrequests", MOVER, "shop", name)

    def status(self, name: str) -> dict[str, Any]:
        """Return a request's conditions as `{type: (status, reason)}`; empty without a status."""
        status = self.deployment.subscriber.latest(f"{self.request_topic(name)}/status") or {
            "conditions": []
        }
        return {item["type"]: (item["status"], item["reason"]) for item in status["conditions"]}

    def evictions(self) -> list[Any]:
        """Return the node's current Evictions."""
        messages = self.deployment.subscriber.below(self.topic("evictions/"))
        return [content for topic, content in messages.items() if "/responders/" not in topic]

    def chain(self) -> list[tuple[str, str]]:
        """Return the name and state of each responder of the node's only Eviction."""
        (eviction,) = self.evictions()
        return [(item["name"], item["state"]) for item in eviction["status"]["targetResponders"]]

    def rejections(self) -> list[tuple[str, str]]:
        """Return the worker and field of each MessageRejected event, oldest first."""
        return [
            (event["source"].rpartition("/")[2], event["data"]["field"])
            for event in self.deployment.subscriber.events(self.node, "MessageRejected")
        ]

    def await_decision(self) -> Any:
        """Wait until the node has a Decision, and return the latest one."""
        until(
            "a Decision is published",
            lambda: self.deployment.subscriber.latest(self.topic("decision")),
        )
        return self.deployment.subscriber.latest(self.topic("decision"))

    def await_evictions(self, count: int) -> None:
        """Wait until the node has exactly `count` Evictions."""
        until(f"{count} Evictions exist", lambda: len(self.evictions()) == count)

    def await_eviction(self) -> Any:
        """Wait until the node has exactly one Eviction, and return it."""
        self.await_evictions(1)
        return self.evictions()[0]

    def await_evicted(self) -> Any:
        """Wait for the node's first Evicted event and return it."""
        until(
            "the Evicted event is published",
            lambda: self.deployment.subscriber.events(self.node, "Evicted"),
        )
        return self.deployment.subscriber.events(self.node, "Evicted")[0]

    def await_rejection(self) -> list[tuple[str, str]]:
        """Wait for a MessageRejected event and return all rejections so far."""
        until("a message is rejected", self.rejections)
        return self.rejections()


@pytest.fixture(scope="module")
def deployment(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Deployment]:
    """One process per worker, shared by the module. Teardown fails if any has crashed."""
    with _run_workers(tmp_path_factory.mktemp("contract")) as instance:
        yield instance


@pytest.fixture
def fresh_deployment(tmp_path: Path) -> Iterator[Deployment]:
    """One process per worker, private to the test."""
    with _run_workers(tmp_path) as instance:
        yield instance


@contextmanager
def _run_workers(directory: Path) -> Iterator[Deployment]:
    """Run all workers on a private broker, so other modules do not use up the 100-node limit."""
    broker = Mosquitto(directory)
    broker.start()
    try:
        instance = Deployment(directory=directory, settings=settings(), broker=broker.url)
        instance.settings["sources"]["intervalSeconds"] = SAMPLE_INTERVAL_SECONDS
        instance.settings["serve"].append("remote-*")
        with instance.running(*ROLES):
            yield instance
    finally:
        broker.kill()


@pytest.fixture
def client(deployment: Deployment) -> NodeClient:
    """A client for a new, uniquely named demo node."""
    return NodeClient(deployment=deployment)


__all__ = ["NodeClient", "pod", "uid"]
