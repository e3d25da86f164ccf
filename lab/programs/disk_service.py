"""A service that fills its disk while a file orders it to: disk_service.py NAME [PORT UPSTREAM]

The file is `/faults/NAME`, and holds a key of `WRITERS`. With PORT, the service answers a line with
`ok` if the port UPSTREAM accepts it: as a Redis write for `app`, and as it is for any other name.
"""

import itertools
import os
import signal
import socket
import sys
import tempfile
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

PERIOD_SECONDS = 0.1
LINES = (b"x" * 4095 + b"\n") * 115
"""4.5 MiB/s."""
FILES_PER_PERIOD = 15
VOLUME = Path("/data")


def append_to(descriptor: int) -> Callable[[], object]:
    return lambda: os.write(descriptor, LINES)


def open_file(*, is_deleted: bool) -> int:
    descriptor, path = tempfile.mkstemp(dir=VOLUME)
    if is_deleted:
        Path(path).unlink()
    return descriptor


def create_files() -> None:
    for _ in range(FILES_PER_PERIOD):
        os.close(open_file(is_deleted=False))


WRITERS: dict[str, Callable[[], Callable[[], object]]] = {
    "log": lambda: append_to(sys.stdout.fileno()),
    "volume": lambda: append_to(open_file(is_deleted=False)),
    "deleted-file": lambda: append_to(open_file(is_deleted=True)),
    "empty-files": lambda: create_files,
}


def fill_disk(order: Path) -> None:
    while not order.exists():
        time.sleep(PERIOD_SECONDS)
    write = WRITERS[order.read_text()]()
    for due in itertools.count(time.monotonic(), PERIOD_SECONDS):
        time.sleep(max(0, due - time.monotonic()))
        if order.exists():
            with suppress(OSError):  # a full disk does not end the service
                write()


def answer(client: socket.socket, upstream_port: int, request: bytes) -> None:
    address = ("127.0.0.1", upstream_port)
    with client, suppress(OSError), socket.create_connection(address, timeout=1) as upstream:
        client.settimeout(1)
        client.recv(64)
        upstream.sendall(request)
        if upstream.recv(64) in (b"ok\n", b"+OK\r\n"):
            client.sendall(b"ok\n")


def serve(port: int, upstream_port: int, request: bytes) -> None:
    """Answer concurrently, so that a backlog does not prolong a stall."""
    listener = socket.create_server(("127.0.0.1", port))
    while True:
        threading.Thread(target=answer, args=(listener.accept()[0], upstream_port, request)).start()


def main() -> None:
    signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
    name, *ports = sys.argv[1:]
    if ports:
        request = b"SET visited 1\r\n" if name == "app" else b"ping\n"
        threading.Thread(target=serve, args=(*map(int, ports), request), daemon=True).start()
    fill_disk(Path("/faults", name))


if __name__ == "__main__":
    main()
