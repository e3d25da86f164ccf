"""A TCP server that answers every line with `ok`, and leaks memory when a file orders it to.

The file is `/faults/NAME`, and holds the fields of the downtime benchmark's `Leak`. The leaking
process keeps it locked, so the benchmark can tell when that process has ended.
"""

import argparse
import fcntl
import json
import os
import signal
import socket
import threading
import time
from contextlib import suppress
from pathlib import Path

MIB = 1 << 20
LEAK_MIB_MAX = 2048
POLL_SECONDS = 0.05


def allocate(mib: int) -> list[bytearray]:
    return [bytearray(b"\x01") * MIB for _ in range(mib)]


def answer_request(listener: socket.socket) -> None:
    """Answer one request, if it arrives within the listener's timeout."""
    with suppress(OSError), listener.accept()[0] as connection:
        connection.settimeout(1)
        connection.recv(64)
        connection.sendall(b"ok\n")


def leak(order: Path, memory: list[bytearray], mib_per_second: float, is_recurring: bool) -> None:
    fcntl.flock(os.open(order, os.O_RDONLY), fcntl.LOCK_SH)
    if not is_recurring:
        order.unlink()
    due = time.monotonic()
    for _ in range(LEAK_MIB_MAX):
        memory += allocate(1)
        # A long stall is not made up for, because the burst would be another kind of incident.
        due = max(due + 1 / mib_per_second, time.monotonic() - POLL_SECONDS)
        time.sleep(max(0, due - time.monotonic()))


def start_leak(order: Path, memory: list[bytearray]) -> None:
    fault = json.loads(order.read_text())
    arguments = (order, memory, fault["mib_per_second"], fault["is_recurring"])
    if not fault["is_in_child"]:
        threading.Thread(target=leak, args=arguments, daemon=True).start()
    elif os.fork() == 0:
        leak(*arguments)
        os._exit(0)


def main() -> None:
    began = time.monotonic()
    signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # leaves no zombie
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("name", help="the process name, which earlyoom matches")
    add("port", type=int)
    add("size", type=int, help="MiB held from the start")
    add("startup", type=float, help="seconds until it listens")
    options = parser.parse_args()
    Path("/proc/self/comm").write_text(options.name)
    memory = allocate(options.size)
    time.sleep(max(0, began + options.startup - time.monotonic()))
    listener = socket.create_server(("", options.port))
    listener.settimeout(POLL_SECONDS)
    order = Path("/faults", options.name)
    while not order.exists():
        answer_request(listener)
    start_leak(order, memory)
    while True:
        answer_request(listener)


if __name__ == "__main__":
    main()
