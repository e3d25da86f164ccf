"""Keep a NoSchedule taint on the node while one of its pressure conditions is True.

The Node object is the only record of the taint, so any later process can remove it. When in doubt
it is removed: a node that evictd no longer watches must not stay closed to new pods.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager

import anyio
import structlog

from evictd.bus import Router
from evictd.bus.address import Address
from evictd.bus.mqtt import MqttLink
from evictd.client import Cache, Change
from evictd.messages.observations import active_conditions, all_conditions_unknown
from evictd.runtimes.kubernetes.client import ApiError, Client
from evictd.runtimes.kubernetes.nodes import read_node, set_taint
from evictd_schemas import topics

RESYNC_SECONDS = 10.0
"""The interval for retries, and for restoring a taint that another writer has removed."""
STALE_SECONDS = 120.0
"""How long the node's conditions may be overdue or Unknown before the taint is removed."""
SHUTDOWN_SECONDS = 5.0

log = structlog.get_logger(__name__)


class PressureCache(Cache):
    """Follows whether the node is under pressure."""

    def __init__(self, router: Router, node: str, interval_seconds: float) -> None:
        super().__init__(router, node)
        self.changed = asyncio.Event()
        self._valid_seconds = interval_seconds + STALE_SECONDS
        self._updated_seconds = anyio.current_time()
        self._has_pressure: bool | None = None

    @property
    def filters(self) -> Sequence[str]:
        return [topics.PRESSURE.at(self._node)]

    @property
    def has_pressure(self) -> bool | None:
        """Whether a pressure condition is True, and recently confirmed.

        It is None until the first evaluation, so that a restart during pressure keeps the taint.
        """
        is_stale = anyio.current_time() - self._updated_seconds > self._valid_seconds
        return False if is_stale else self._has_pressure

    def _dispatch(self, change: Change) -> None:
        if change.found is None or all_conditions_unknown(change.found.message):
            return
        before = self.has_pressure
        self._has_pressure = bool(active_conditions(change.found.message))
        self._updated_seconds = anyio.current_time()
        if self._has_pressure != before:
            self.changed.set()


class NodeTaint:
    """The taint of one node. A failure to update it is logged once, and never raised."""

    def __init__(self, client: Client, node: str, key: str) -> None:
        self._client = client
        self._node = node
        self._key = key
        self._error = ""

    @asynccontextmanager
    async def follow_pressure(
        self, broker: Address, interval_seconds: float, *, is_enabled: Callable[[], bool]
    ) -> AsyncIterator[None]:
        """Maintain the taint during the block, and remove it at the end.

        A process cannot tell an upgrade from an uninstall. Its successor, if there is one, adds
        the taint again with its first sample. `is_enabled` can change with a reload.
        """
        router = Router()
        link = MqttLink(router, broker)
        cache = PressureCache(router, self._node, interval_seconds)
        router.attach(cache)
        tasks = [
            asyncio.create_task(link.run()),
            asyncio.create_task(self._reconcile(cache, is_enabled)),
        ]
        try:
            yield
        finally:
            for task in tasks:
                task.cancel()
            with anyio.move_on_after(SHUTDOWN_SECONDS, shield=True):
                await asyncio.wait(tasks)
                await self._update(present=False)

    @asynccontextmanager
    async def remove_leftover(self) -> AsyncIterator[None]:
        """Remove a taint that an earlier process has left, in the background."""
        task = asyncio.create_task(self._remove_leftover())
        try:
            yield
        finally:
            task.cancel()
            await asyncio.wait([task])

    async def _reconcile(self, cache: PressureCache, is_enabled: Callable[[], bool]) -> None:
        """Add or remove the taint as the pressure changes, until cancelled."""
        is_removed = False  # A confirmed removal is not repeated, which saves API requests.
        while True:
            cache.changed.clear()
            is_wanted = is_enabled() and cache.has_pressure  # None leaves the taint as it is.
            if is_wanted:
                is_removed = False
                await self._update(present=True)
            elif is_wanted is not None and not is_removed:
                is_removed = await self._update(present=False)

            with anyio.move_on_after(RESYNC_SECONDS):
                await cache.changed.wait()

    async def _remove_leftover(self) -> None:
        while True:
            try:
                node = await read_node(self._client, self._node)
            except ApiError as error:
                if error.status.code == 403 or error.is_not_found:
                    return  # without the taint setting, evictd needs no access to its Node
            else:
                if not node.is_tainted or await self._update(present=False):
                    return
            await anyio.sleep(RESYNC_SECONDS)

    async def _update(self, *, present: bool) -> bool:
        """Add or remove the taint. Return False if that failed."""
        try:
            if await set_taint(self._client, self._node, self._key if present else None):
                log.info(f"{'added' if present else 'removed'} the node's taint", key=self._key)
        except ApiError as error:
            if str(error) != self._error:
                remedy = "run `evictd doctor`" if present else "run `evictd untaint`"
                verb = "add" if present else "remove"
                log.warning(f"failed to {verb} the node's taint; {remedy}", problem=str(error))
            self._error = str(error)
            return False
        self._error = ""
        return True
