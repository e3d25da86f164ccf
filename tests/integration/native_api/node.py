"""A real `evictd up` whose cluster is the double."""

import json
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

from tests.integration.native_api.clients import DRAIN, NODE, build_pod, build_report, send
from tests.integration.native_api.cluster import NATIVE, Call, Cluster
from tests.integration.native_api.controllers import read_states
from tests.integration.native_api.processes import ForkedProcesses
from tests.integration.native_api.server import ApiServer

from lab.worker_processes import MosquittoSubscriber, until

REQUESTER_RULES = {
    "evictionrequests": ["create", "list", "watch", "patch", "delete"],
    "evictions": ["list", "watch"],
}
OWNER = {"kind": "ReplicaSet", "name": "web", "controller": True}
FIRST, SECOND = "pod-1-web", "pod-2-web"
LOW_BYTES, AMPLE_BYTES = 5 << 30, 32 << 30


class Node:
    def __init__(self, server: ApiServer, directory: Path, broker: str) -> None:
        self.server = server
        self.cluster: Cluster = server.cluster
        self.directory = directory
        self.workers = ForkedProcesses(directory=directory, settings={}, broker=broker, node=NODE)

        self.kubeconfig = directory / "kubeconfig"
        cluster = {"server": f"http://127.0.0.1:{server.server_port}"}
        config = {
            "current-context": "double",
            "clusters": [{"name": "double", "cluster": cluster}],
            "contexts": [{"name": "double", "context": {"cluster": "double"}}],
        }
        self.kubeconfig.write_text(json.dumps(config))

    @contextmanager
    def started(self, *, serves_natively: bool = False, **settings: Any) -> Iterator[None]:
        """Run evictd in mode `act`, once it knows the pods."""
        kubernetes = {
            "enabled": True,
            "kubeconfig": str(self.kubeconfig),
            "nativeResponders": serves_natively,
        }
        self.workers.settings = {
            "mode": "act",
            "sources": {"intervalSeconds": 0.2, "runtimes": {"kubernetes": kubernetes}},
            "evictionSoftGracePeriod": {"memory.available": "100ms"},
            "evictionPressureTransitionPeriod": "1s",
            **settings,
        }
        (self.directory / "up.log").write_text("")
        with self.workers.started("up"):
            until("the workers run", lambda: "evictd is ready" in self.workers.log("up"))
            self.wait_for_output("web", "get", "workloads")
            yield
        assert "crashed" not in self.workers.log("up")

    def send(self, call: Call) -> Any:
        with self.server.lock:
            code, body, _ = send(self.cluster, call)
        assert code < 300, body
        return body

    def create_pod(self, *responders: str, name: str = "web", **metadata: Any) -> Any:
        metadata["ownerReferences"] = [OWNER]
        return self.send(build_pod(*responders, name=name, metadata=metadata))

    def report(self, eviction: str, responder: str, time: str, **entry: Any) -> None:
        """Set one of another responder's times to now."""
        entry |= dict.fromkeys((time, "heartbeatTime"), self.cluster.timestamp())
        self.send(build_report(eviction, responder, **entry))

    def wait(self, description: str, condition: Callable[[], object]) -> None:
        def check() -> object:
            with self.server.lock:
                return condition()

        until(description, check)

    def wait_for_output(self, text: str, *arguments: str) -> None:
        def read() -> str:
            return " ".join(self.workers.ends(*arguments).stdout.split())

        until(f"{text!r} in {arguments}", lambda: text in read(), poll_seconds=0.1)

    def wait_for_report(self, text: str) -> None:
        """Wait for a responder's report on the bus. An Eviction shows it up to 20 s later."""
        reports = f"{self.workers.root}/evictions/+/+/responders/#"
        command = [*self.workers.subscribe_command, "-t", reports]
        with closing(MosquittoSubscriber(command, self.workers.environment)) as subscriber:
            until(
                f"the report {text!r}",
                lambda: any(text in item.payload.decode() for item in subscriber.messages),
            )

    def request_drain(self) -> None:
        self.workers.call("request", "shop/web")
        self.wait_for_state(FIRST, DRAIN, "Active")

    def wait_for_state(self, eviction: str, responder: str, state: str) -> None:
        def has_state() -> bool:
            found = self.cluster.objects.get(("evictions", "shop", eviction))
            return bool(found) and read_states(found)[responder] == state

        self.wait(f"{responder} is {state} in {eviction}", has_state)

    def wait_for_termination(self, pod: Any) -> None:
        self.wait("the pod terminates", lambda: "deletionTimestamp" in pod["metadata"])

    def list_intents(self) -> list[str]:
        with self.server.lock:
            return [item["spec"]["intent"] for item in self.cluster.list("evictionrequests")]

    def list_direct_evictions(self) -> list[int]:
        """Return the status codes of evictd's calls to `pods/eviction`."""
        return [code for call, code in self.server.calls if call.path.endswith("/eviction")]

    def list_native_calls(self, method: str = "") -> list[tuple[Call, int]]:
        native = [item for item in self.server.calls if item[0].path.startswith(NATIVE)]
        return [(call, code) for call, code in native if method in ("", call.method)]
