"""Report to the engine a stop that bypassed it, so that no restart policy undoes the stop.

If the engine is slow, `direct_stop` signals a container itself. The engine takes that exit for a
crash, and may restart the container before it handles evictd's *late* stop request. The request is
therefore repeated until the engine reports that no instance (run) of the container is left.
"""

import asyncio
from contextlib import suppress

import anyio
import structlog

from evictd.core.bounded import store_recent
from evictd.core.errors import PeerError
from evictd.runtimes.docker.client import Engine
from evictd.runtimes.docker.container_to_pod import container_uid
from evictd.system.concurrency import cancel_and_wait

ENGINE_RECOVERY_SECONDS = 3_600.0
"""How long to wait for a hung engine."""
RETRY_SECONDS = 1.0
STOPPED_INSTANCES_MAX = 1_000

log = structlog.get_logger(__name__)


class LateStops:
    """The engine's stops of containers that were signalled directly, by container ID."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._tasks: dict[str, asyncio.Task[None]] = {}
        self._last_uids: dict[str, str] = {}
        """The last instance of each container whose stop the engine has confirmed."""

    def __contains__(self, container_id: str) -> bool:
        return container_id in self._tasks

    def begin(self, container_id: str, grace_seconds: int, exited: anyio.Event) -> None:
        """Send the stop in the background. `exited` must be set once the grace period is over."""
        if container_id not in self._tasks:
            self._tasks[container_id] = asyncio.create_task(
                self._run(container_id, grace_seconds, exited)
            )

    def covers(self, container_id: str, uid: str) -> bool:
        """Return whether this instance is about to be stopped, or has been."""
        return container_id in self._tasks or self._last_uids.get(container_id) == uid

    async def wait(self, container_id: str, seconds: float) -> bool:
        """Wait for the container's stop, if any, and return whether it has finished."""
        if (task := self._tasks.get(container_id)) is not None:
            await asyncio.wait([task], timeout=seconds)
        return container_id not in self._tasks

    async def close(self) -> None:
        """Abandon the stops that the engine has not confirmed."""
        for task in tuple(self._tasks.values()):
            await cancel_and_wait(task)

    async def _run(self, container_id: str, grace_seconds: int, exited: anyio.Event) -> None:
        try:
            with anyio.move_on_after(ENGINE_RECOVERY_SECONDS) as waiting:
                async with anyio.create_task_group() as tasks:
                    # If this one arrives before the exit, the container is not restarted at all.
                    tasks.start_soon(self._try_stop, container_id, grace_seconds)
                    await exited.wait()
                    await self._stop_every_instance(container_id)
            if waiting.cancelled_caught:
                log.error("the engine did not confirm a stop", container=container_id[:12])
        finally:
            del self._tasks[container_id]

    async def _try_stop(self, container_id: str, grace_seconds: int) -> None:
        with suppress(PeerError):  # an inspection decides whether to repeat it
            await self._engine.stop(container_id, grace_seconds)

    async def _stop_every_instance(self, container_id: str) -> None:
        while True:
            retry_seconds = anyio.current_time() + RETRY_SECONDS
            await self._try_stop(container_id, 0)
            with suppress(PeerError):
                container = await self._engine.inspect_for_stop(container_id)
                if container is None:
                    return
                if not container.state.running:
                    self._remember(container_id, container_uid(container))
                    return
            await anyio.sleep_until(retry_seconds)

    def _remember(self, container_id: str, uid: str) -> None:
        store_recent(self._last_uids, container_id, uid, STOPPED_INSTANCES_MAX)
