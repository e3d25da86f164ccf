"""Load the local gateway like N open dashboards: `python -m benchmarks.dashboards N`.

Each one follows the stream and fetches every node that changes. The gateway needs `TOKEN`.
"""

import asyncio
import json
import sys

from aiohttp import ClientSession

TOKEN = "benchmark-token"  # noqa: S105 - of a gateway on loopback
HEADERS = {"Authorization": f"Bearer {TOKEN}"}


async def follow() -> None:
    async with (
        ClientSession("http://127.0.0.1:18880", headers=HEADERS, raise_for_status=True) as session,
        session.get("/api/v1/stream", timeout=None) as stream,
    ):
        async for line in stream.content:
            if line.startswith(b"data:"):
                for item in json.loads(line.removeprefix(b"data:")).get("items", ()):
                    async with session.get(f"/api/v1/nodes/{item['node']}") as response:
                        await response.read()


async def main(count: int) -> None:
    await asyncio.gather(*(follow() for _ in range(count)))


if __name__ == "__main__":
    asyncio.run(main(int(sys.argv[1])))
