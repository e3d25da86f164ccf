"""Install the chart on the lab's control plane."""

import json
import shutil
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from lab.kubernetes.control_plane import CHART, ControlPlane, Namespace
from lab.ports import free_port
from lab.worker_processes import until

DRAIN = "acme.io/drain"
WITH_RESPONDER = {"annotations": {"evictd.io/responders": DRAIN}}


def wait(description: str, condition: Callable[[], object]) -> None:
    until(description, condition, 120, 0.2)


class Release(Namespace):
    """The chart, installed in a namespace that also holds the pods of its only node."""

    def __init__(self, cluster: ControlPlane, directory: Path) -> None:
        super().__init__(cluster)
        self.directory = directory
        self.resources = f"/apis/evictd.io/v1alpha1/namespaces/{self.name}"
        self._processes: dict[str, subprocess.Popen[bytes]] = {}

    def install(self, values: Any) -> None:
        self.cluster.run(
            "helm", "install", "evictd", CHART, "-n", self.name, "-f-", stdin=json.dumps(values)
        )
        self.template = json.loads(self.kubectl("get", "daemonset/evictd", "-ojson"))["spec"][
            "template"
        ]
        self.containers = {item["name"]: item for item in self.template["spec"]["containers"]}
        for name, text in self.cluster.call("GET", f"{self.path}/configmaps/evictd")[
            "data"
        ].items():
            (self.directory / name).write_text(text)
        fields = {"spec.nodeName": self.name, "status.hostIP": "127.0.0.1"}
        self.environment = {
            "PATH": f"{Path(sys.executable).parent}:/usr/bin:/usr/sbin",
            "KUBECONFIG": str(
                self.cluster.log_in(self.name, self.template["spec"]["serviceAccountName"])
            ),
            "RUNTIME_DIRECTORY": str(self.directory / "run"),
            "EVICTD_STATEFOLDER": str(self.directory / "state"),
            # A real pod has its own loopback interface.
            "EVICTD_GATEWAY": json.dumps({"listen": f"127.0.0.1:{free_port()}"}),
        }
        for item in self.containers["evictd"]["env"]:
            value = item.get("value") or fields[item["valueFrom"]["fieldRef"]["fieldPath"]]
            self.environment[item["name"]] = self._expand(value)

    def start(self, *containers: str) -> None:
        for name in containers:
            container = self.containers[name]
            command = container.get("command") or [
                sys.executable,
                "-m",
                "evictd",
                *container["args"],
            ]
            with (self.directory / f"{name}.log").open("ab") as log:
                self._processes[name] = subprocess.Popen(
                    [*map(self._expand, command)], env=self.environment, stdout=log, stderr=log
                )

    def kill(self, *containers: str) -> None:
        for name in containers or tuple(self._processes):
            with self._processes.pop(name) as process:
                process.kill()

    @contextmanager
    def paused(self, container: str) -> Iterator[None]:
        self._processes[container].send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            self._processes[container].send_signal(signal.SIGCONT)

    def terminate(self) -> None:
        """Stop the pod as a kubelet would, and discard its volumes."""
        for process in self._processes.values():
            process.terminate()
        assert [process.wait(60) for process in self._processes.values()] == [0, 0]
        shutil.rmtree(self.directory / "state")

    def execute(self, *command: str) -> subprocess.CompletedProcess[str]:
        prefix = (sys.executable, "-m") if command[0] == "evictd" else ()
        return subprocess.run(
            [*prefix, *command], env=self.environment, capture_output=True, text=True, check=False
        )

    def kubectl(self, *arguments: str, stdin: str = "") -> str:
        return self.cluster.run("kubectl", "-n", self.name, *arguments, stdin=stdin)

    def request(self, pod: str, uid: str, *options: str, **spec: Any) -> None:
        """Apply an EvictionRequest that has the name of its pod."""
        manifest = {
            "apiVersion": "evictd.io/v1alpha1",
            "kind": "EvictionRequest",
            "metadata": {"name": pod},
            "spec": {
                "target": {"pod": {"name": pod, "uid": uid}},
                "requester": "acme.io/admin",
                "intent": "Eviction",
                **spec,
            },
        }
        self.kubectl("apply", "-f-", *options, stdin=json.dumps(manifest))

    def read_status(self, path: str) -> Any:
        return json.loads(self.cluster.request("GET", f"{self.resources}/{path}")[1]).get(
            "status", {}
        )

    def wait_for(self, path: str, text: str) -> None:
        wait(f"{text} in {path}", lambda: text in json.dumps(self.read_status(path)))

    def wait_for_responder(self, name: str) -> None:
        """Wait until a configured responder has connected, because evictions skip it until then."""

        def is_ready() -> bool:
            rows = self.execute("evictd", "get", "responders").stdout.splitlines()
            return any({name, "ready"} <= set(row.split()) for row in rows)

        wait(f"{name} is ready", is_ready)

    def wait_for_eviction(self, pod: str, previous: str = "") -> str:
        """Return the path of a request's Eviction, once it is not `previous` and has started."""

        def find() -> str:
            return f"evictions/{self.read_status(f'evictionrequests/{pod}').get('eviction', '')}"

        wait(f"an Eviction of {pod}", lambda: find() not in ("evictions/", previous))
        self.wait_for(find(), "startTime")
        return find()

    def report(self, eviction: str, field: str, **entry: Any) -> None:
        """Set one of a responder's times, by default to now."""
        entry = {"name": DRAIN, field: f"{datetime.now(UTC):%FT%TZ}", **entry}
        manifest = {
            "apiVersion": "evictd.io/v1alpha1",
            "kind": "Eviction",
            "metadata": {"name": eviction.split("/")[1]},
            "status": {"responders": [entry]},
        }
        self.kubectl(
            "apply", "--server-side", "--subresource=status", "-f-", stdin=json.dumps(manifest)
        )

    def list_events(self, uid: str) -> list[str]:
        events = self.cluster.call(
            "GET", f"{self.path}/events?fieldSelector=involvedObject.uid={uid}"
        )
        return sorted(item["reason"] for item in events["items"])

    def _expand(self, text: str) -> str:
        return text.replace("/etc/evictd", str(self.directory)).replace(
            "$(HOST_IP)", self.environment.get("HOST_IP", "")
        )
