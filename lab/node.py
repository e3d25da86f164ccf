"""Run all workers, a broker and a subscriber for one node."""

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, closing, contextmanager
from dataclasses import dataclass, field
from typing import Any

from lab.mosquitto import Mosquitto
from lab.timeouts import TIMEOUT_FACTOR
from lab.worker_processes import ROLES, MosquittoSubscriber, ReceivedMessage, WorkerProcesses, until

NAME = "lab"
ROOT = f"evictd/v1/{NAME}"
RESPONDER = "imperative-eviction.k8s.io/evictor"
REQUESTER = "acme.io/mover"
SESSION = ("-i", "ear", "-c", "-x", "600")
WAIT_SECONDS = 30.0 * TIMEOUT_FACTOR
"""Default timeout for waits after start-up."""


class Subscriber(MosquittoSubscriber):
    """Records the node's messages, using a session that survives a broker restart."""

    def newest(self, subtopic: str) -> Any:
        """Return the latest payload under a topic prefix, or None if absent or cleared."""
        matches = self.all(subtopic)
        return matches[-1].content if matches else None

    def all(self, subtopic: str) -> list[ReceivedMessage]:
        """Return all messages whose topic, relative to the node, starts with the prefix."""
        return [m for m in tuple(self.messages) if m.topic.startswith(f"{ROOT}/{subtopic}")]

    def events(self, reason: str) -> list[Any]:
        """Return the events with this reason, oldest first."""
        matches = (m for m in self.all("events/") if m.topic.endswith(f"/{reason}"))
        return [m.content for m in matches]

    def oom_victims(self) -> list[Any]:
        """Return the node's OOM-killed workloads, ignoring kills elsewhere on the host."""
        return [victim for oom in self.events("SystemOOM") for victim in oom["data"]["victims"]]


@dataclass(kw_only=True)
class Node(WorkerProcesses):
    """A complete evictd deployment on the test host."""

    node: str = NAME
    mosquitto: Mosquitto | None = None
    """None if `evictd up` manages the broker."""
    subscriber: Subscriber = field(init=False)

    @contextmanager
    def run_separate_workers(self) -> Iterator[Node]:
        """Run each worker in its own process, with an external Mosquitto."""
        self.mosquitto = Mosquitto(self.directory)
        self.mosquitto.start()
        self.broker = self.mosquitto.url
        try:
            with self._running(*ROLES):
                yield self
        finally:
            self.mosquitto.kill()

    def run_single_process(self) -> AbstractContextManager[Node]:
        """Run all workers and a managed broker with `evictd up`."""
        return self._running("up")

    @contextmanager
    def _running(self, *workers: str) -> Iterator[Node]:
        """Start the processes, wait for the first Decision, and stop them on exit."""
        with self.started(*workers):
            self.subscriber = Subscriber(
                [*self.subscribe_command, *SESSION, "-t", f"{ROOT}/#"], self.environment
            )
            with closing(self.subscriber):
                until("every worker is ready", lambda: self._ready(workers))
                until("the first Decision is published", lambda: self.subscriber.newest("decision"))
                yield self

    def publish(self, subtopic: str, content: dict[str, Any]) -> None:
        """Publish a retained message on a topic relative to the node."""
        self.send(f"{ROOT}/{subtopic}", content, retain=True)

    def pod(self, name: str) -> dict[str, Any] | None:
        """Return the workload's entry in the latest observation, or None."""
        observation = self.subscriber.newest("observation") or {}
        pods = observation.get("pods", [])
        return next((dict(pod) for pod in pods if pod["name"] == name), None)

    def available(self) -> float:
        """Return the available memory in the latest observation, in bytes."""
        return float(
            self.subscriber.newest("observation")["signals"]["memory.available"]["available"]
        )

    def until(
        self, what: str, condition: Callable[[], object], seconds: float = WAIT_SECONDS
    ) -> None:
        until(what, condition, seconds)

    def wait_for_observations(self, count: int = 2) -> None:
        """Wait for further observations, giving an unwanted action time to occur."""
        seen = len(self.subscriber.all("observation"))
        self.until(
            "more observations arrive",
            lambda: len(self.subscriber.all("observation")) >= seen + count,
        )

    def _ready(self, workers: tuple[str, ...]) -> bool:
        self.assert_running()
        names = ["all" if worker == "up" else worker for worker in workers]
        statuses = [self.subscriber.newest(f"workers/{name}") for name in names]
        return all(status and status["status"] == "ready" for status in statuses)


def request(pod: dict[str, Any], **extra: Any) -> tuple[str, dict[str, Any]]:
    """Return the node-relative topic and the payload of an EvictionRequest."""
    subtopic = f"evictionrequests/{REQUESTER}/{pod['namespace']}/move-{pod['name']}"
    target = {"pod": {"name": pod["name"], "uid": pod["uid"]}}
    spec = {"target": target, "requester": REQUESTER, "intent": "Eviction", **extra}
    return subtopic, {"spec": spec}


def condition(content: dict[str, Any], kind: str) -> tuple[str, str] | None:
    """Return the status and reason of a condition, or None if it is absent."""
    conditions = content["status"].get("conditions", [])
    return next(((c["status"], c["reason"]) for c in conditions if c["type"] == kind), None)
