"""`evictd up` with a gateway and one real process that a test can have evicted."""

import json
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

from tests.integration.deployment import LOCAL_NODE, Deployment, until
from tests.integration.fake_cgroups import Workload, create_cgroups
from tests.integration.gateway_api import TOKEN

from lab.ports import free_port


@dataclass
class MonitoredNode:
    deployment: Deployment
    workload: Workload
    port: int

    def cause_eviction(self) -> None:
        # Below half of the threshold, evictd would end the grace period and send SIGKILL.
        self.workload.set_usage(900)
        events = self.deployment.subscriber.events
        until("the workload is evicted", lambda: events(LOCAL_NODE, "Evicted"))

    def list_holds(self) -> list[str]:
        """Return the state of each operator command, according to the evictor."""
        decision = self.deployment.subscriber.latest(f"{self.deployment.root}/decision") or {}
        return [command["state"] for command in decision.get("wishes", ())]


@contextmanager
def run_monitored_node(directory: Path, **sections: object) -> Iterator[MonitoredNode]:
    with create_cgroups(directory) as cgroups:
        workload, port = cgroups.start("job"), free_port()
        settings = {
            "mode": "act",
            "lastResort": "none",
            "candidates": "all",
            "evictionHard": {"memory.available": "200Mi"},
            "sources": cgroups.sources,
            "gateway": {"listen": f"127.0.0.1:{port}", "token": TOKEN},
            **sections,
        }
        with Deployment(directory=directory, settings=settings).running("up") as deployment:
            until("the gateway listens", lambda: f":{port}/" in deployment.log("up"))
            deployment.await_workloads()  # Growth is measured from this sample.
            yield MonitoredNode(deployment, workload, port)
            assert "Traceback" not in deployment.log("up")


@contextmanager
def run_webhook(port=0, status=200, headers=None):
    """Yield an Apprise URL and the messages that it has received. `headers` collects those."""
    messages = []

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            messages.append(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
            if headers is not None:
                headers.append(self.headers)
            self.send_response(status)
            self.end_headers()

    with HTTPServer(("127.0.0.1", port), Handler) as server:
        threading.Thread(target=server.serve_forever).start()
        try:
            yield f"json://127.0.0.1:{server.server_port}/hook", messages
        finally:
            server.shutdown()
