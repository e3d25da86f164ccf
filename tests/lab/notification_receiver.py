"""Receive notifications on the loopback interface of a lab engine, or in a container."""

import json
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.lab.conftest import until

from lab.compose_stack import ComposeStack
from lab.docker_engine import ENGINE_SCRIPT

RECEIVER = """
import http.server

class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        print(self.rfile.read(int(self.headers["Content-Length"])).decode(), flush=True)
        self.send_response(200)
        self.end_headers()

server = http.server.HTTPServer(("127.0.0.1", 0), Handler)
print(server.server_port, flush=True)
server.serve_forever()
"""
"""Prints its port, and then the body of each request."""
CONTAINER_RECEIVER = """
from http.server import BaseHTTPRequestHandler, HTTPServer
class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        print(self.rfile.read(int(self.headers["Content-Length"])).decode(), flush=True)
        self.send_response(200)
        self.end_headers()
HTTPServer(("", 8000), Handler).serve_forever()
"""
"""Listens on port 8000 of its container, and prints the body of each request."""


@contextmanager
def receive_notifications(
    output: Path, host: ComposeStack
) -> Iterator[tuple[str, Callable[[], str]]]:
    """Yield a URL on the engine's loopback, and a function that returns the text sent to it."""

    def read_lines() -> list[str]:
        return output.read_text().split("\n")[:-1]

    def read_messages() -> str:
        messages = map(json.loads, read_lines()[1:])
        return "\n".join(f"{item['title']}\n{item['message']}" for item in messages)

    command = (ENGINE_SCRIPT, "inside", sys.executable, "-c", RECEIVER)
    with (
        output.open("wb") as file,
        subprocess.Popen(command, env=host.engine.environment, stdout=file) as server,
    ):
        try:
            until(read_lines)
            yield f"json://127.0.0.1:{read_lines()[0]}", read_messages
        finally:
            server.kill()
