"""Probe services on the loopback interface until killed: probe.py NAME=PORT[:SQL|/PATH]...

Prints a line for each round, in order: a JSON list of its monotonic time, the services that did not
answer, and those of them for which another service answered. Rounds overlap, so a request that
hangs does not hide the end of an outage. Late rounds are made up for, so their number is fixed.
A service with SQL is PostgreSQL, which must trust the user `postgres`. One with a path speaks HTTP,
and must answer with its name.
"""

import asyncio
import json
import struct
import sys
import time
from collections import defaultdict
from contextlib import ExitStack, closing
from pathlib import Path

PERIOD_SECONDS = 0.1
TIMEOUT_SECONDS = 1
HTTP_TIMEOUT_SECONDS = 3
STARTUP = b"\0\3\0\0user\0postgres\0statement_timeout\0%ds\0\0" % TIMEOUT_SECONDS
"""Protocol 3.0. The server cancels a statement that the probe has abandoned."""
Connection = tuple[asyncio.StreamReader, asyncio.StreamWriter]
idle_connections: defaultdict[int, list[Connection]] = defaultdict(list)


async def exchange(connection: Connection, kind: bytes, body: bytes) -> bool:
    """Send a PostgreSQL message, and return whether the server gets ready without an error."""
    reader, writer = connection
    writer.write(kind + struct.pack("!i", len(body) + 4) + body)
    while kind not in (b"Z", b"E"):
        kind, length = struct.unpack("!ci", await reader.readexactly(5))
        await reader.readexactly(length - 4)
    return kind == b"Z"


async def query(port: int, sql: str) -> bool:
    """Run a statement on an idle connection or else a new one, as a connection pool does."""
    idle = idle_connections[port]
    is_new = not idle
    connection = idle.pop() if idle else await asyncio.open_connection("127.0.0.1", port)
    with ExitStack() as stack:
        stack.callback(connection[1].close)
        if is_new and not await exchange(connection, b"", STARTUP):
            return False
        if not await exchange(connection, b"Q", sql.encode() + b"\0"):
            return False
        stack.pop_all()
    idle.append(connection)
    return True


async def fetch(port: int, path: str) -> str | None:
    """Return the body of an HTTP response, or None if its status is not 200."""
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    with closing(writer):
        writer.write(f"GET /{path} HTTP/1.0\r\n\r\n".encode())
        head, _, body = (await reader.read()).partition(b"\r\n\r\n")
    return body.decode() if body and head.split()[1] == b"200" else None


async def ping(port: int) -> bool:
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    with closing(writer):
        writer.write(b"ping\n")
        return await reader.readline() == b"ok\n"


async def ask(name: str, target: str) -> str | None:
    """Return the name of the service that answered, or None if none did."""
    address, _, sql = target.partition(":")
    port, _, path = address.partition("/")
    try:
        async with asyncio.timeout(HTTP_TIMEOUT_SECONDS if path else TIMEOUT_SECONDS):
            if path:
                return await fetch(int(port), path)
            return name if await (query(int(port), sql) if sql else ping(int(port))) else None
    except (OSError, EOFError):  # includes the timeout
        return None


async def probe(targets: dict[str, str], previous: asyncio.Task[None] | None) -> None:
    sent = time.monotonic()
    answers = await asyncio.gather(*map(ask, targets, targets.values()))
    if previous is not None:
        await previous
    failed = {name: answer for name, answer in zip(targets, answers, strict=True) if answer != name}
    misdirected = [name for name, answer in failed.items() if answer is not None]
    print(json.dumps([round(sent, 3), list(failed), misdirected]), flush=True)


async def main() -> None:
    targets = dict(word.split("=", 1) for word in sys.argv[1:])
    latest, due = None, time.monotonic()
    while True:
        latest = asyncio.create_task(probe(targets, latest))
        due += PERIOD_SECONDS
        await asyncio.sleep(due - time.monotonic())


if __name__ == "__main__":
    Path("/proc/self/comm").write_text("benchmark")  # which earlyoom spares
    asyncio.run(main())
