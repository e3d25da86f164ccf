"""Report a permanent limitation of a host once, although its collector does so at every start.

A limitation is something about the host that permanently weakens evictd's protection. The collector
reports it as a `ProtectionDegraded` event.
"""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path

import msgspec

from evictd.interfaces.gateway.notifications.notices import TEXT_LENGTH_MAX, Notice
from evictd.system.concurrency import in_thread
from evictd.system.storage.state_file import StateFile

LIMITATIONS_FILE = "gateway-limitations.json"
LIMITATIONS_MAX = 500


class Limitations:
    """Passes on the notices that are not yet listed in a file in the state directory."""

    def __init__(self, directory: Path, send: Callable[[Notice], None]) -> None:
        self._file = StateFile(directory / LIMITATIONS_FILE, in_thread)
        self._send = send
        self._queue: asyncio.Queue[tuple[str, Notice]] = asyncio.Queue(LIMITATIONS_MAX)

    def add(self, text: str, notice: Notice) -> None:
        """Send the notice unless a limitation with this text has been reported for its node."""
        with suppress(asyncio.QueueFull):
            self._queue.put_nowait((text[:TEXT_LENGTH_MAX], notice))

    async def run(self) -> None:
        known = await self._file.read(msgspec.json.Decoder(list[str]).decode) or []
        while True:
            text, notice = await self._queue.get()
            if (entry := f"{notice.node}: {text}") not in known:
                self._send(notice)
                known = [*known, entry][-LIMITATIONS_MAX:]
                await self._file.write(partial(msgspec.json.encode, known))
