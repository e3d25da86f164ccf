"""A kubelet's `/stats/summary`, `/configz` and `/exec` on loopback, based on real responses."""

import json
import re
import ssl
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
from http.client import HTTPException
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs, urlsplit

from lab.kubernetes.control_plane import ControlPlane
from lab.kubernetes.mock_kubelet_exec import serve_exec
from lab.paths import ROOT

DUMPS = ROOT / "tests/fixtures/kubelet_dumps"
CAPACITY_BYTES = 64 << 30


class MockKubelet(ThreadingHTTPServer):
    """Reports `available_bytes` of memory, and the working sets in `usage` by pod UID.

    `pods_limit_bytes` limits the pods' common cgroup, by default to the node's capacity.
    """

    def __init__(self, cluster: ControlPlane, node: str) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.capacity_bytes = CAPACITY_BYTES
        self.available_bytes = CAPACITY_BYTES // 2
        self.pods_limit_bytes: int | None = None
        self.usage: dict[str, int] = {}
        self._cluster = cluster
        self._node = node
        self._allowed: set[tuple[str, str]] = set()
        self.search_path = "/usr/bin:/bin"
        self.tls = tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.verify_mode = ssl.CERT_OPTIONAL  # only the API server has a client certificate
        tls.load_verify_locations(cluster.certificate)
        tls.load_cert_chain(cluster.certificate, cluster.key)
        self.socket = tls.wrap_socket(self.socket, server_side=True)
        self.url = f"https://127.0.0.1:{self.server_port}"

    def build_sources(self, kubeconfig: Path, **sources: Any) -> dict[str, Any]:
        """Return the `sources` section for an evictd that reads this kubelet."""
        kubernetes = {"enabled": True, "kubeconfig": str(kubeconfig), "kubeletUrl": self.url}
        return {"runtimes": {"kubernetes": kubernetes}, **sources}

    def register(self) -> None:
        """Give the Node this kubelet's address, so that the API server forwards `pods/exec`."""
        self._cluster.request("POST", "/api/v1/nodes", {"metadata": {"name": self._node}})
        status = {
            "addresses": [{"type": "InternalIP", "address": "127.0.0.1"}],
            "daemonEndpoints": {"kubeletEndpoint": {"Port": self.server_port}},
        }
        self._cluster.call("PATCH", f"/api/v1/nodes/{self._node}/status", {"status": status})

    def is_allowed(self, token: str, resource: str) -> bool:
        """Ask the API server and cache its approval, as a kubelet does."""
        with suppress(OSError, HTTPException):
            if (token, resource) in self._allowed or self._cluster.is_allowed(
                token, "get", resource
            ):
                self._allowed.add((token, resource))
        return (token, resource) in self._allowed

    def render_summary(self) -> str:
        usage = self.usage.copy()
        return render_summary(
            self._node, self.available_bytes, usage, self.capacity_bytes, self.pods_limit_bytes
        )


def render_summary(
    node_name: str,
    available_bytes: int,
    usage: dict[str, int],
    capacity_bytes: int = CAPACITY_BYTES,
    pods_limit_bytes: int | None = None,
) -> str:
    """Return a real kubelet's Summary with these figures, and the current time."""
    time = f'"time": "{datetime.now(UTC):%FT%TZ}"'
    summary = json.loads(re.sub('"time": ?"[^"]*"', time, (DUMPS / "summary.json").read_text()))
    node, pod = summary["node"], summary["pods"][0]
    node["nodeName"] = node_name
    node["memory"]["availableBytes"] = available_bytes
    node["memory"]["workingSetBytes"] = capacity_bytes - available_bytes
    limit = pods_limit_bytes or capacity_bytes
    for container in node["systemContainers"]:
        if container["name"] == "pods":
            used = sum(usage.values())
            container["memory"]["availableBytes"] = limit - used
            container["memory"]["workingSetBytes"] = used
    summary["pods"] = [
        {**pod, "podRef": {"uid": uid}, "memory": {**pod["memory"], "workingSetBytes": used}}
        for uid, used in usage.items()
    ]
    return json.dumps(summary, indent=1)


class _Handler(BaseHTTPRequestHandler):
    server: MockKubelet

    def do_GET(self) -> None:
        if self.path.startswith("/exec/") and self.connection.getpeercert():
            url = urlsplit(self.path)
            command = parse_qs(url.query, keep_blank_values=True)["command"]
            environment = {"PATH": self.server.search_path, "CONTAINER": url.path.split("/")[-1]}
            serve_exec(self.connection, self.headers.items(), command, environment)
            return
        token = self.headers["Authorization"].removeprefix("Bearer ")
        if not self.server.is_allowed(token, f"nodes/{self.path.split('/')[1]}"):
            code, body = 403, "Forbidden"
        elif self.path == "/configz":
            code, body = 200, (DUMPS / "configz.json").read_text()
        else:
            code, body = 200, self.server.render_summary()
        self.send_response_only(code)
        self.send_header("Content-Length", str(len(body)))
        with suppress(OSError):  # the client may have been killed
            self.end_headers()
            self.wfile.write(body.encode())


@contextmanager
def run_mock_kubelet(cluster: ControlPlane, node: str) -> Iterator[MockKubelet]:
    with MockKubelet(cluster, node) as kubelet:
        thread = threading.Thread(target=kubelet.serve_forever, args=(0.05,))
        thread.start()
        try:
            yield kubelet
        finally:
            kubelet.shutdown()
            thread.join()
