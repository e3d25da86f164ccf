"""Probe services on the loopback interface until killed: probe.py NAME=PORT...

Prints a line for each round, in order: a JSON list of its monotonic time and the services that did
not answer. Rounds overlap, so a request that hangs does not hide the end of an outage.
"""

import asyncio
import json
import sys
import time
from contextlib import closing

PERIOD_SECONDS = 0.1
TIMEOUT_SECONDS = 1


async def is_answering(port: int) -> bool:
    try:
        async with asyncio.timeout(TIMEOUT_SECONDS):
            reader, writer = await asyncio.open_connection("127.0.0.1", port)
            with closing(writer):
                writer.write(b"ping\n")
                return await reader.readline() == b"ok\n"
    except OSError:  # includes the timeout
        return False


async def probe(ports: dict[str, int], previous: asyncio.Task[None] | None) -> None:
    sent = time.monotonic()
    answers = await asyncio.gather(*map(is_answering, ports.values()))
    if previous is not None:
        await previous
    failed = [name for name, answer in zip(ports, answers, strict=True) if not answer]
    print(json.dumps([round(sent, 3), failed]), flush=True)


async def main() -> None:
    ports = {name: int(port) for name, port in (word.split("=") for word in sys.argv[1:])}
    latest = None
    while True:
        latest = asyncio.create_task(probe(ports, latest))
        await asyncio.sleep(PERIOD_SECONDS)


if __name__ == "__main__":
    asyncio.run(main())
