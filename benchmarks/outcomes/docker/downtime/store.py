"""Send commands to the project's Redis, and count the keys that it has lost."""

import socket
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from benchmarks.outcomes.docker.downtime.services import REDIS_PORT

KEYS = 1_000
KEYS_DATABASE = 1
"""The applications and the faults use database 0."""


@contextmanager
def connect_to_redis(timeout_seconds: float = 10) -> Iterator[Callable[[str], bytes]]:
    """Yield a function that returns a command's reply. It raises `ConnectionError` without one."""
    with (
        socket.create_connection(("127.0.0.1", REDIS_PORT), timeout_seconds) as connection,
        connection.makefile("rb") as replies,
    ):

        def call(command: str) -> bytes:
            connection.sendall(f"{command}\r\n".encode())
            if not (reply := replies.readline()):
                raise ConnectionError("Redis has closed the connection")
            if reply.startswith(b"-"):
                raise RuntimeError(f"Redis refused {command}: {reply.decode()}")
            return reply[1:].strip()

        yield call


def store_keys() -> None:
    """Store keys that exist only in memory, as sessions and queued jobs often do."""
    with connect_to_redis() as call:
        call(f"SELECT {KEYS_DATABASE}")
        call(f"MSET {' '.join(f'session:{number} x' for number in range(KEYS))}")


def count_lost_keys() -> int:
    """Return how many of the stored keys are gone, which is all of them if Redis is down."""
    try:
        with connect_to_redis() as call:
            call(f"SELECT {KEYS_DATABASE}")
            return KEYS - int(call("DBSIZE"))
    except OSError:
        return KEYS
