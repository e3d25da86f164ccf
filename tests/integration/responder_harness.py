"""Test external responder processes with a simulated node and a real controller and broker."""

import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from tests.integration.deployment import TIMEOUT_SECONDS, Deployment, until
from tests.integration.scenarios.conftest import DEMO, ObservationFactory, pod, settings, uid

ROOT = f"evictd/v1/{DEMO}"


class ResponderHarness:
    """Publishes workloads and eviction requests, and reads the resulting Evictions."""

    def __init__(self, deployment: Deployment) -> None:
        self.deployment = deployment
        self._factory = ObservationFactory()
        self._seconds = 0
        self._pods: list[dict[str, Any]] = []

    def add(self, name: str, **fields: Any) -> None:
        """Add a workload and publish a new observation."""
        self._pods.append(pod(name, usage_mib=100, request_mib=100, **fields))
        self._observe()

    def request(self, name: str, **spec: Any) -> None:
        """Request the eviction of a workload."""
        target = {"pod": {"name": name, "uid": uid(name)}}
        body = {"target": target, "requester": "acme.io/mover", "intent": "Eviction", **spec}
        self.deployment.publish(_request_topic(name), {"spec": body}, retain=True)

    def withdraw(self, name: str) -> None:
        """Clear the workload's eviction request."""
        self.deployment.publish(_request_topic(name), b"", retain=True)

    def eviction(self, name: str, number: int = 1) -> Any:
        """Return the workload's Eviction, or {} if there is none."""
        return self.deployment.subscriber.latest(f"{ROOT}/evictions/shop/pod-{number}-{name}") or {}

    def entry(self, name: str, responder: str, number: int = 1) -> Any:
        """Return the responder's entry in the Eviction status, or {} if there is none."""
        entries = self.eviction(name, number).get("status", {}).get("responders", [])
        return next((item for item in entries if item["name"] == responder), {})

    def state(self, name: str, responder: str, number: int = 1) -> str | None:
        """Return the responder's state, or None if it is not in the Eviction's responder chain."""
        entries = self.eviction(name, number).get("status", {}).get("targetResponders", [])
        return next((item["state"] for item in entries if item["name"] == responder), None)

    def reports(self, name: str, responder: str, number: int = 1) -> list[Any]:
        """Return the responder's reports, oldest first, ignoring redeliveries."""
        topic = f"{ROOT}/evictions/shop/pod-{number}-{name}/responders/{responder}"
        messages = [
            item for item in tuple(self.deployment.subscriber.messages) if item.topic == topic
        ]
        unique = {item.payload: item for item in messages if item.payload}
        return [item.content for item in unique.values()]

    def registration(self, responder: str) -> Any:
        """Return the responder's registration, or {} if there is none."""
        return self.deployment.subscriber.latest(f"{ROOT}/responders/{responder}") or {}

    def await_state(self, name: str, responder: str, state: str, number: int = 1) -> None:
        until(f"{name} {state}", lambda: self.state(name, responder, number) == state)

    def await_ready(self, responder: str) -> None:
        until(
            f"{responder} is ready", lambda: self.registration(responder).get("status") == "ready"
        )

    @contextmanager
    def spawn(
        self, *command: str, name: str = "responder", **variables: str
    ) -> Iterator[subprocess.Popen[bytes]]:
        """Run a responder process, and send it SIGTERM on exit if it is still running."""
        with (self.deployment.directory / f"{name}.log").open("ab") as log:
            process = subprocess.Popen(
                command,
                env={**self.deployment.environment, **variables},
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )
        try:
            yield process
        finally:
            if process.poll() is None:
                process.send_signal(signal.SIGTERM)
            process.wait(TIMEOUT_SECONDS)

    def _observe(self) -> None:
        self._seconds += 1
        observation = self._factory.observation(self._seconds, 4000, *self._pods)
        self.deployment.publish(self._factory.topic, observation, retain=True)


@contextmanager
def run_harness(directory: Path, broker: Any) -> Iterator[ResponderHarness]:
    """Start a controller that serves the simulated node, and yield a harness for it."""
    deployment = Deployment(directory=directory, settings=settings(), broker=broker.url)
    with deployment.running("controller"):
        yield ResponderHarness(deployment)


def _request_topic(name: str) -> str:
    return f"{ROOT}/evictionrequests/acme.io/mover/shop/move-{name}"
