"""Serve the double on loopback, with watches, access reviews and a kubelet's statistics."""

import json
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from email.utils import format_datetime
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.parse import parse_qsl, urlsplit

from tests.integration.native_api import controllers
from tests.integration.native_api.clients import NODE
from tests.integration.native_api.cluster import NATIVE, Answer, Call, Cluster

from lab.kubernetes.mock_kubelet import CAPACITY_BYTES, DUMPS, render_summary

TICK_SECONDS = 0.05
POD_BYTES = 8 << 30


class ApiServer(ThreadingHTTPServer):
    """Hold `lock` to use `cluster`. `calls` has each call that arrived, with its status code."""

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.cluster = cluster
        self.lock = threading.RLock()
        self.calls: list[tuple[Call, int]] = []
        self.available_bytes = CAPACITY_BYTES // 2
        self.failing_writes = 0
        """How many of the next status writes get a 503."""
        self.failing_lists = 0
        """How many of the next lists of requests get the 429 of a server that has just started."""
        self.is_closing = False
        self.snapshots: list[dict[str, Any]] = []
        """The result of each list, by UID. Its index is the version from which a watch starts."""

    def service_actions(self) -> None:
        with self.lock:
            controllers.step(self.cluster)

    def answer(self, call: Call) -> Answer:
        if call.path.endswith("/stats/summary"):
            usage = {pod["metadata"]["uid"]: POD_BYTES for pod in self.cluster.list("pods")}
            return Answer(200, json.loads(render_summary(NODE, self.available_bytes, usage)))
        if call.path.endswith("/configz"):
            return Answer(200, json.loads((DUMPS / "configz.json").read_text()))
        if call.path.endswith("/selfsubjectaccessreviews"):
            asked = call.body["spec"]["resourceAttributes"]
            resource = f"{asked['resource']}/{asked['subresource']}".rstrip("/")
            is_allowed = not asked["group"] or self.cluster.allows(asked["verb"], resource)
            return Answer(201, {"status": {"allowed": is_allowed}})
        if call.path.endswith("/status") and self.failing_writes:
            self.failing_writes -= 1
            return Answer(503, {})
        if call.path == f"{NATIVE}/evictionrequests" and self.failing_lists:
            self.failing_lists -= 1
            return Answer(429, {"message": "storage is (re)initializing"})
        return self.cluster.answer(call)


def index(items: list[Any]) -> dict[str, Any]:
    """Copy objects, by UID. The double does not number their versions."""
    copies = json.loads(json.dumps(items))
    for item in copies:
        item["metadata"]["resourceVersion"] = "0"
    return {item["metadata"]["uid"]: item for item in copies}


class _Handler(BaseHTTPRequestHandler):
    server: ApiServer

    def do_GET(self) -> None:
        url = urlsplit(self.path)
        content = self.rfile.read(int(self.headers["Content-Length"] or 0))
        body = json.loads(content) if content else None
        query = dict(parse_qsl(url.query))
        call = Call(self.command, url.path, body, query, self.headers["Content-Type"])

        server = self.server
        with server.lock:
            code, result, _ = server.answer(call)
            server.calls.append((call, code))
            if "items" in result:
                server.snapshots.append(index(result["items"]))
                metadata = {"resourceVersion": str(len(server.snapshots) - 1)}
                result = {"metadata": metadata, "items": list(server.snapshots[-1].values())}
            content = json.dumps(result).encode()

        with suppress(OSError):  # The client may have been killed.
            self.send_response_only(code)
            self.send_header("Date", format_datetime(server.cluster.now(), usegmt=True))
            self.end_headers()
            if code == 200 and "watch" in query:
                self.watch(call)
            else:
                self.wfile.write(content)

    do_POST = do_PATCH = do_DELETE = do_GET

    def watch(self, call: Call) -> None:
        """Send the changes since the list, and end with the error that makes the client relist."""
        known = self.server.snapshots[int(call.query["resourceVersion"])]
        end_seconds = time.monotonic() + int(call.query["timeoutSeconds"])
        while time.monotonic() < end_seconds and not self.server.is_closing:
            with self.server.lock:
                current = index(self.server.cluster.answer(call, is_admin=True).body["items"])
            for uid in known.keys() - current.keys():
                self.send_event("DELETED", known[uid])
            for uid, item in current.items():
                if item != known.get(uid):
                    self.send_event("MODIFIED" if uid in known else "ADDED", item)
            known = current
            time.sleep(TICK_SECONDS)
        self.send_event("ERROR", {"code": 410})

    def send_event(self, kind: str, item: Any) -> None:
        self.wfile.write(json.dumps({"type": kind, "object": item}).encode() + b"\n")


@contextmanager
def run_api_server(cluster: Cluster) -> Iterator[ApiServer]:
    with ApiServer(cluster) as server:
        thread = threading.Thread(target=server.serve_forever, args=(TICK_SECONDS,))
        thread.start()
        try:
            yield server
        finally:
            server.is_closing = True
            server.shutdown()
            thread.join()
