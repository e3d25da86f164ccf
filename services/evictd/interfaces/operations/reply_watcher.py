"""Wait for the replies to a message that a command has published."""

import asyncio
from collections.abc import AsyncIterator
from datetime import UTC, datetime
from typing import Any, ClassVar

from evictd.client import Cache, Change
from evictd.core.errors import PeerError
from evictd.interfaces.views.text.formatting import format_duration
from evictd.system.concurrency import cancel_and_wait
from evictd_schemas.topics import Topic


class TimedOutError(PeerError):
    """An operation did not finish within its timeout."""

    exit_code: ClassVar[int] = 6


class ChangeWatcher:
    """Receives changes on the given topics. Create it before publishing to miss no reply."""

    def __init__(self, cache: Cache, *kinds: Topic[Any]) -> None:
        self._changes: AsyncIterator[Change] = cache.watch(*kinds)
        self._next: asyncio.Future[Change] = asyncio.ensure_future(anext(self._changes))

    async def next_change(self, seconds: float) -> Change | None:
        """Return the next change on the watched topics, or None after `seconds`."""
        done, _ = await asyncio.wait([self._next], timeout=seconds)
        if not done:
            return None
        change = self._next.result()
        self._next = asyncio.ensure_future(anext(self._changes))
        return change

    async def close(self) -> None:
        """Stop watching the MQTT topics by cancelling the task that waits for the next message."""
        await cancel_and_wait(self._next)


def explain_early_expiry(time: datetime | None) -> str:
    """Return advice to append when a node reports that something has expired at `time`.

    If `time` is still in the future on this host, the node's clock is ahead. Otherwise return "".
    """
    remaining_seconds = 0.0 if time is None else (time - datetime.now(UTC)).total_seconds()
    if remaining_seconds < 1:
        return ""
    return (
        f"; the node's clock is at least {format_duration(remaining_seconds)} ahead of this "
        "host's, so synchronize the clocks"
    )
