"""Run evictd processes and interact with them through the Mosquitto command-line clients."""

import json
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass, field
from typing import Any
from uuid import uuid4

from lab.worker_processes import (
    ROLES,
    TIMEOUT_SECONDS,
    MosquittoSubscriber,
    ReceivedMessage,
    WorkerProcesses,
    until,
)

__all__ = [
    "LOCAL_NODE",
    "PROBE",
    "ROLES",
    "STOP_SECONDS",
    "TIMEOUT_SECONDS",
    "Deployment",
    "Subscriber",
    "until",
]

LOCAL_NODE = "edge-7"
STOP_SECONDS = 8.0
"""Upper bound on a clean shutdown, even if the broker is unresponsive."""
PROBE = "evictd/v1/unused/probe"
"""A topic outside the protocol, used to check that the subscriber is connected."""
SESSION_SECONDS = 120
"""MQTT session expiry. Exceeds the longest outage of a persistent broker in any test."""


class Subscriber(MosquittoSubscriber):
    """Records the messages of all nodes.

    Events are not retained, so it uses a persistent session to receive those published before it
    reconnects to a restarted broker.
    """

    def __init__(self, command: Sequence[str], environment: dict[str, str]) -> None:
        self.command = tuple(command)
        """The `mosquitto_sub` command line, for further subscriptions with the same credentials."""
        self.state: dict[str, bytes] = {}
        """The latest payload of each topic, excluding events."""
        session = ("-i", f"subscriber-{uuid4()}", "-c", "-x", str(SESSION_SECONDS))
        super().__init__([*command, *session, "-t", "evictd/#"], environment)

    def record(self, message: ReceivedMessage) -> None:
        """Update `state` first, so that it never lags behind `messages`."""
        if "/events/" not in message.topic:
            self.state[message.topic] = message.payload
        super().record(message)

    def latest(self, topic: str) -> Any:
        """Return the latest decoded message on `topic`, or None if it is absent or cleared."""
        payload = self.state.get(topic)
        return json.loads(payload) if payload else None

    def below(self, prefix: str) -> dict[str, Any]:
        """Return the latest decoded message of every non-empty topic that starts with `prefix`."""
        items = tuple(self.state.items())
        return {
            topic: json.loads(text) for topic, text in items if topic.startswith(prefix) and text
        }

    def events(self, node: str, reason: str) -> list[Any]:
        """Return a node's events with the given reason, oldest first and deduplicated by ID."""
        events = (
            message.content
            for message in tuple(self.messages)
            if message.topic.startswith(f"evictd/v1/{node}/events/")
            and message.topic.endswith(f"/{reason}")
        )
        return list({event["id"]: event for event in events}.values())


@dataclass(kw_only=True)
class Deployment(WorkerProcesses):
    """evictd processes plus a subscriber that records all evictd traffic on their broker."""

    node: str = LOCAL_NODE
    subscriber: Subscriber = field(init=False)
    probes: int = 0

    @contextmanager
    def running(self, *workers: str) -> Iterator[Deployment]:
        """Start the workers (or `up`), wait until all are ready, and shut down cleanly on exit.

        A retained observation is not evaluated. A collector that will not sample again in time
        therefore starts last.
        """
        is_idle = self.settings.get("sources", {}).get("intervalSeconds", 0) > TIMEOUT_SECONDS
        last = ["collector"] if is_idle and "collector" in workers else []
        first = [worker for worker in workers if worker not in last]
        with self.started(*first):
            self.subscriber = Subscriber(self.subscribe_command, self.environment)
            with closing(self.subscriber):
                self.await_subscribed()
                for worker in first:
                    self.await_ready(worker)
                for worker in last:
                    self.start(worker)
                    self.await_ready(worker)
                yield self

    def publish(self, topic: str, content: dict[str, Any] | bytes, *, retain: bool = False) -> None:
        self.send(topic, content, retain=retain)

    def status(self, worker: str) -> Any:
        """Return a worker's latest published status, or {} if there is none."""
        return (
            self.subscriber.latest(f"{self.root}/workers/{'all' if worker == 'up' else worker}")
            or {}
        )

    def await_ready(self, worker: str, *, after_epoch: int = 0, after_connection: int = 0) -> None:
        """Wait until the worker is ready with a higher epoch and connection number than given."""

        def is_ready() -> bool:
            status = self.status(worker)
            return (
                status.get("status") == "ready"
                and status["epoch"] > after_epoch
                and status["connection"] > after_connection
            )

        until(f"{worker} is ready", is_ready)

    def await_workloads(self) -> Any:
        """Wait for and return the local node's pods. A slow listing misses the first samples."""

        def list_pods() -> Any:
            return (self.subscriber.latest(f"{self.root}/observation") or {}).get("pods")

        until("the workloads are observed", list_pods)
        return list_pods()

    def await_subscribed(self) -> None:
        """Wait until a probe message reaches the subscriber, for example after a broker restart.

        A subscriber that was connected has then also recorded the broker's earlier messages.
        """
        self.probes += 1
        payload = str(self.probes).encode()
        self.publish(PROBE, payload, retain=True)
        until(
            "the subscriber receives the probe", lambda: self.subscriber.state.get(PROBE) == payload
        )


@dataclass(kw_only=True)
class LastValidDeployment(Deployment):
    """Keeps its last valid configuration, and has further environment `variables`."""

    variables: dict[str, str] = field(default_factory=dict)

    @property
    def environment(self):
        return {**super().environment, "EVICTD_KEEP_LAST_VALID_CONFIG": "true", **self.variables}
