"""A WSGI application that uses Redis and PostgreSQL, and answers with its name.

The module also has gunicorn's settings.

`/grow?N` makes one worker allocate N MiB/s, and `/convert?N` a program that it starts. Every worker
leaks at the last rate that it has read from the file `/faults/web`.
"""

import os
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from importlib import import_module
from pathlib import Path
from wsgiref.types import StartResponse, WSGIApplication, WSGIEnvironment

MIB = 1 << 20
WORKER_MIB = 70
GROWTH_MIB_MAX = 2048
STARTUP_SECONDS = 10
TICK_SECONDS = 0.1
memory: list[bytes] = []
idle_connections: list[socket.socket] = []


def grow(read_rate: Callable[[], float]) -> None:
    rate, grown, due = 0.0, 0.0, time.monotonic()
    while grown < GROWTH_MIB_MAX:
        with suppress(FileNotFoundError):
            rate = read_rate()
        memory.append(b"x" * int(rate * TICK_SECONDS * MIB))
        grown += rate * TICK_SECONDS
        # A long stall is not made up for, because the burst would be another kind of incident.
        due = max(due + TICK_SECONDS, time.monotonic() - TICK_SECONDS)
        time.sleep(max(0, due - time.monotonic()))


def post_fork(_server: object, _worker: object) -> None:
    """Give a new worker its normal size. gunicorn calls this."""
    memory.append(b"x" * (WORKER_MIB * MIB))
    order = Path("/faults", os.environ["SERVICE"])
    threading.Thread(target=grow, args=[lambda: float(order.read_text())], daemon=True).start()


def count_request() -> None:
    """Increment a counter in Redis. A broken connection fails one request, and is replaced."""
    idle = idle_connections
    connection = idle.pop() if idle else socket.create_connection(("redis", 6379))
    connection.sendall(b"INCR requests\r\n")
    if not connection.recv(64).startswith(b":"):
        raise ConnectionError("Redis did not answer")
    idle.append(connection)


def create_application() -> WSGIApplication:
    time.sleep(STARTUP_SECONDS)
    pool = import_module("psycopg2.pool").SimpleConnectionPool(0, 1, host="db", user="postgres")
    pool.minconn = 1  # keeps the connection, but opens none before the fork

    def respond(request: WSGIEnvironment, start_response: StartResponse) -> list[bytes]:
        if request["PATH_INFO"] == "/grow":
            grow(lambda: float(request["QUERY_STRING"]))
        elif request["PATH_INFO"] == "/convert":
            subprocess.run([sys.executable, __file__, request["QUERY_STRING"]], check=True)
        count_request()
        connection = pool.getconn()
        try:
            connection.autocommit = True
            cursor = connection.cursor()
            cursor.execute("SELECT %s", [os.environ["SERVICE"]])
            (name,) = cursor.fetchone()
        finally:
            pool.putconn(connection)
        start_response("200 OK", [])
        return [name.encode()]

    return respond


if __name__ == "__main__":
    grow(lambda: float(sys.argv[1]))
