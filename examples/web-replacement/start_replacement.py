"""A command responder that starts the target's replacement, and exits once that gets requests.

It runs in evictd's container, which has aiodocker and the engine's socket. Each printed line counts
as progress, and evictd enforces the timeout; see docs/guides/writing-a-responder.md#commands.
"""

import asyncio
import os
import sys

from aiodocker import Docker, DockerError
from aiodocker.containers import DockerContainer

SHARED_LABELS = ("com.docker.compose.project", "com.docker.compose.oneoff", "com.example.service")
POLL_SECONDS = 0.5
DNS_CACHE_SECONDS = 2
"""nginx counts in whole seconds, so `valid=1s` can last for two."""


class ReplacementError(Exception):
    """The replacement is missing, or cannot serve requests."""


async def find_replacement(docker: Docker, target_id: str) -> DockerContainer:
    """Return the other container of the target's service, whether or not it runs."""
    labels = (await docker.containers.get(target_id))["Config"]["Labels"]
    filters = {"label": [f"{key}={labels[key]}" for key in SHARED_LABELS]}
    for container in await docker.containers.list(all=True, filters=filters):
        if container.id != target_id:
            return container
    raise ReplacementError("there is no replacement; run `docker compose create`")


async def wait_until_healthy(container: DockerContainer) -> None:
    while True:
        state = (await container.show())["State"]
        status = state["Health"]["Status"] if state["Running"] else "not running"
        if status == "healthy":
            return
        if status != "starting":
            raise ReplacementError(f"the replacement is {status}; see `docker compose logs`")
        await asyncio.sleep(POLL_SECONDS)


async def start_replacement(target_id: str) -> None:
    async with Docker() as docker:
        replacement = await find_replacement(docker, target_id)
        name = replacement["Labels"]["com.docker.compose.service"]
        print(f"starting {name}", flush=True)
        await replacement.start()  # does nothing if it runs, so the responder is idempotent
        await wait_until_healthy(replacement)
    await asyncio.sleep(DNS_CACHE_SECONDS)
    print(f"{name} is serving requests")


if __name__ == "__main__":
    if not (container_id := os.environ.get("EVICTION_CONTAINER_ID")):
        sys.exit("EVICTION_CONTAINER_ID is empty; run this as the responder of a container")
    try:
        asyncio.run(start_replacement(container_id))
    except (DockerError, ReplacementError) as error:
        sys.exit(str(error))
