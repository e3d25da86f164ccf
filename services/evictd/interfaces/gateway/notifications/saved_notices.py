"""Keep undelivered notices in a file, so that a restart or a reboot loses none.

A *notice* is one item for a notification, and a URL's *backlog* has its undelivered notices.

A URL is a secret, so the file identifies it by a short digest. Notices are sent from memory, and a
disk that is full or hangs does not hold them up.
"""

import asyncio
import hashlib
from collections.abc import Callable, Mapping, Sequence
from datetime import datetime, timedelta
from functools import partial
from pathlib import Path

import anyio
import msgspec

from evictd.core import structs
from evictd.interfaces.gateway.notifications.outbox import Backlog
from evictd.system.concurrency import in_thread
from evictd.system.storage.state_file import StateFile

NOTICES_FILE = "gateway-notifications.json"
FILE_BYTES_MAX = 32 << 20
LIFETIME = timedelta(days=1)
DELAY_SECONDS = 0.5
"""A write waits this long, so that it combines changes and does not compete with an eviction."""
SHUTDOWN_SECONDS = 0.7


class SavedNotices:
    """The file with each URL's backlog. `list_backlogs` returns the present ones by URL."""

    def __init__(self, directory: Path, list_backlogs: Callable[[], Mapping[str, Backlog]]) -> None:
        self._file = StateFile(directory / NOTICES_FILE, in_thread, bytes_max=FILE_BYTES_MAX)
        self._list_backlogs = list_backlogs
        self._changed = asyncio.Event()
        self._is_loaded = False

    def mark_changed(self) -> None:
        self._changed.set()

    async def run(self, resume: Callable[[str, Backlog], None], now: datetime) -> None:
        """Pass each URL's saved backlog to `resume`, and from then on save every change."""
        if not self._is_loaded:
            saved = await self._file.read(msgspec.json.Decoder(dict[str, Backlog]).decode) or {}
            self._is_loaded = True
            urls = {_digest(url): url for url in self._list_backlogs()}
            for old, new in find_successors(saved, list(urls)).items():
                backlog = saved[old] if old == new else structs.replace(saved[old], failure=None)
                resume(urls[new], _drop_expired(backlog, now))
        while await self._changed.wait():
            await anyio.sleep(DELAY_SECONDS)
            await self._save()

    async def close(self) -> None:
        """Save the last change. It also works in a task that has been canceled."""
        if self._is_loaded and self._changed.is_set():
            with anyio.move_on_after(SHUTDOWN_SECONDS, shield=True):
                await self._save()

    async def _save(self) -> None:
        self._changed.clear()
        backlogs = {_digest(url): item for url, item in self._list_backlogs().items()}
        try:
            await self._file.write(partial(msgspec.json.encode, backlogs))
        except anyio.get_cancelled_exc_class():
            self._changed.set()
            raise


def find_successors(before: Mapping[str, Backlog], after: Sequence[str]) -> dict[str, str]:
    """Map each earlier URL to the one that takes over its backlog. URLs may be given as digests.

    A URL that stays keeps its own backlog. The new URLs replace the removed ones in order. If there
    are too few new ones, the removed URLs that have waiting notices are served first.
    """
    added = [url for url in dict.fromkeys(after) if url not in before]
    removed = [url for url in before if url not in after]
    if len(added) < len(removed):
        removed.sort(key=lambda url: not before[url].notices)
    return {url: url for url in before if url in after} | dict(zip(removed, added, strict=False))


def _digest(url: str) -> str:
    """Return enough to tell ten URLs apart, but too little to confirm a guessed secret."""
    return hashlib.sha256(url.encode(errors="replace")).hexdigest()[:6]


def _drop_expired(backlog: Backlog, now: datetime) -> Backlog:
    recent = tuple(
        structs.replace(notice, was_saved=True)
        for notice in backlog.notices
        if now - notice.time <= LIFETIME
    )
    return structs.replace(backlog, notices=recent) if recent else Backlog()
