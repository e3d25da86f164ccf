"""Batch, rate-limit and retry the notifications for one URL."""

import asyncio
from collections.abc import Awaitable, Callable

import anyio
import structlog

from evictd.core.backoff import BackOff
from evictd.core.redaction import redact
from evictd.gateway.notifications.notices import Notice, compose, list_awaited

log = structlog.get_logger(__name__)

BATCH_SECONDS = 2.0
"""Delay before sending. It merges related events and lets the host recover from the pressure."""
RESTORE_SECONDS = 45.0
"""A stop waits this long for its restore, so that a short outage is one message."""
PATIENT_KINDS = ("evicted", "restored", "reclaimed")
INTERVAL_SECONDS = 60.0
BURST = 3
"""Messages that may follow each other closely. After that, one is sent per `INTERVAL_SECONDS`."""
RETRY_SECONDS_MAX = 900.0
NOTICES_MAX = 20
"""Notices quoted in one message. Older ones are only counted."""

Deliver = Callable[[str, str, str], Awaitable[str | None]]
"""Sends a title, body and severity, and returns the reason for a failure."""


class Outbox:
    """Keeps notices until they are delivered. Those that have to wait share one message."""

    def __init__(self, name: str, deliver: Deliver) -> None:
        self.name = name
        self._deliver = deliver
        self._notices: list[Notice] = []
        self._count = 0
        self._added = asyncio.Event()

    def add(self, notice: Notice) -> None:
        self._notices = [*self._notices, notice][-NOTICES_MAX:]
        self._count += 1
        self._added.set()

    async def run(self) -> None:
        refilled_seconds = anyio.current_time()  # when a whole burst is allowed again
        while True:
            await self._added.wait()
            await self._wait_for_restores()
            await anyio.sleep(BATCH_SECONDS)
            await anyio.sleep_until(refilled_seconds - (BURST - 1) * INTERVAL_SECONDS)
            back_off = BackOff(INTERVAL_SECONDS / 4, RETRY_SECONDS_MAX)
            while not await self._flush():  # noqa: ASYNC110 - retries, and does not poll
                await anyio.sleep(back_off.pause_seconds())
            refilled_seconds = max(refilled_seconds, anyio.current_time()) + INTERVAL_SECONDS

    async def _wait_for_restores(self) -> None:
        """Wait while a restore is expected, unless a notice calls for an operator."""
        with anyio.move_on_after(RESTORE_SECONDS):
            while list_awaited(self._notices) and all(
                notice.kind in PATIENT_KINDS for notice in self._notices
            ):
                self._added.clear()
                await self._added.wait()

    async def _flush(self) -> bool:
        """Send all waiting notices. After a failure, keep them and return False."""
        notices, count = self._notices, self._count
        self._notices, self._count = [], 0
        self._added.clear()
        problem = await self._deliver(*compose(notices, count - len(notices)))
        if problem is not None:
            log.warning("failed to send a notification", to=self.name, problem=redact(problem))
            self._notices = (notices + self._notices)[-NOTICES_MAX:]
            self._count += count
        return problem is None
