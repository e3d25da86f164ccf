"""Record the database's writes, the free space and the notifications, in background threads.

Times are those of `time.monotonic`.

A client writes ten times a second. An error, or no answer within 5 s, is a failed write.
"""

import json
import socket
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, HTTPServer

from benchmarks.outcomes.docker.disk.host import read_available
from benchmarks.outcomes.docker.disk.project import DATABASE_PORT
from benchmarks.outcomes.docker.disk.scoring import Notification

PERIOD_SECONDS = 0.1
WRITE_TIMEOUT_SECONDS = 5


@contextmanager
def repeat(action: Callable[[], None]) -> Iterator[None]:
    """Call `action` ten times a second. Calls that a slow one displaces are not made up for."""
    is_finished = threading.Event()

    def run() -> None:
        while not is_finished.wait(PERIOD_SECONDS - time.monotonic() % PERIOD_SECONDS):
            action()

    thread = threading.Thread(target=run, daemon=True)
    thread.start()
    try:
        yield
    finally:
        is_finished.set()
        thread.join()


class DatabaseClient:
    """Overwrites one key. The default size makes Redis need a new block about once a second."""

    def __init__(self) -> None:
        self.value_bytes = 512
        self.writes = 0
        self.failures: list[tuple[float, str]] = []

    def write(self) -> None:
        sent, value = time.monotonic(), b"v" * self.value_bytes
        command = b"*3\r\n$3\r\nSET\r\n$5\r\norder\r\n$%d\r\n%b\r\n" % (len(value), value)
        try:
            address = ("127.0.0.1", DATABASE_PORT)
            with socket.create_connection(address, WRITE_TIMEOUT_SECONDS) as connection:
                connection.sendall(command)
                answer = connection.recv(512).decode().strip()
        except OSError as error:
            answer = str(error)
        self.writes += 1
        if answer != "+OK":
            self.failures.append((sent, answer))


class LeastAvailable:
    """The lowest free space and number of free inodes seen so far."""

    def __init__(self) -> None:
        self.mib, self.inodes = read_available()

    def sample(self) -> None:
        mib, inodes = read_available()
        self.mib, self.inodes = min(self.mib, mib), min(self.inodes, inodes)


@contextmanager
def run_webhook() -> Iterator[tuple[str, list[Notification]]]:
    """Yield an Apprise URL, and the list to which its notifications are appended."""
    received: list[Notification] = []

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            received.append(Notification(time.monotonic(), body["title"], body["message"]))
            self.send_response_only(HTTPStatus.OK)
            self.end_headers()

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"json://127.0.0.1:{server.server_port}/", received
        finally:
            server.shutdown()
