"""Probe services on the loopback interface until killed: probe.py NAME=PORT[:SQL]...

Prints a line for each round, in order: a JSON list of its monotonic time and the services that did
not answer. Rounds overlap, so a request that hangs does not hide the end of an outage.
A service with SQL is PostgreSQL, which must trust the user `postgres`.
"""

import asyncio
import json
import struct
import sys
import time
from collections import defaultdict
from contextlib import ExitStack, closing

PERIOD_SECONDS = 0.1
TIMEOUT_SECONDS = 1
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


async def is_answering(target: str) -> bool:
    port, _, sql = target.partition(":")
    try:
        async with asyncio.timeout(TIMEOUT_SECONDS):
            if sql:
                return await query(int(port), sql)
            reader, writer = await asyncio.open_connection("127.0.0.1", int(port))
            with closing(writer):
                writer.write(b"ping\n")
                return await reader.readline() == b"ok\n"
    except (OSError, EOFError):  # includes the timeout
        return False


async def probe(ports: dict[str, str], previous: asyncio.Task[None] | None) -> None:
    sent = time.monotonic()
    answers = await asyncio.gather(*map(is_answering, ports.values()))
    if previous is not None:
        await previous
    failed = [name for name, answer in zip(ports, answers, strict=True) if not answer]
    print(json.dumps([round(sent, 3), failed]), flush=True)


async def main() -> None:
    ports = dict(word.split("=", 1) for word in sys.argv[1:])
    latest = None
    while True:
        latest = asyncio.create_task(probe(ports, latest))
        await asyncio.sleep(PERIOD_SECONDS)


if __name__ == "__main__":
    asyncio.run(main())
