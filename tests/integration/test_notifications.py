"""Notifications through real Apprise to a local webhook."""

import json
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest
from tests.integration.deployment import until
from tests.integration.monitored_node import run_monitored_node


@pytest.fixture
def webhook():
    """Yield an Apprise URL and the messages that it has received."""
    messages = []

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            messages.append(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
            self.send_response(200)
            self.end_headers()

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever).start()
        yield f"json://127.0.0.1:{server.server_port}/hook", messages
        server.shutdown()


@pytest.mark.timeout(120)
def test_eviction_is_delivered_although_another_url_fails(tmp_path, webhook):
    url, messages = webhook
    settings = {"urls": ["nosuchservice://hunter2", url], "events": ["evicted"]}
    with run_monitored_node(tmp_path, notifications=settings) as node:
        node.cause_eviction()
        until("the notification arrives", lambda: messages, seconds=60)
        result = node.deployment.ends("notify", "test")
        log = node.deployment.log("up")

    assert [(item["type"], item["title"]) for item in messages] == [
        ("warning", "evictd on edge-7: pods/job was stopped"),
        ("info", "evictd on edge-7: test"),
    ]
    assert "low memory; pods/job grew from " in messages[0]["message"]
    assert result.returncode == 5
    assert "notifications.urls[0] (nosuchservice): failed: Apprise does not accept" in result.stdout
    assert "notifications.urls[1] (json): sent" in result.stdout
    assert "failed to send a notification" in log
    assert "hunter2" not in log + result.stdout + result.stderr
