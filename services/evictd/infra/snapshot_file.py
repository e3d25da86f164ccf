"""Keep a copy of in-memory data in a file, within a daily budget of disk writes."""

from collections.abc import Callable
from pathlib import Path
from typing import Generic, TypeVar

import anyio
import structlog

from evictd.core.errors import HostError
from evictd.infra import storage
from evictd.infra.concurrency import RunBlocking

T = TypeVar("T")

WRITE_BYTES_PER_SECOND = 30e6 / 86_400
"""30 MB a day, which an SD card tolerates."""
INTERVAL_SECONDS_MIN = 300.0
FINAL_SAVE_SECONDS = 2.0
FILE_BYTES_MAX = 32 << 20

log = structlog.get_logger(__name__)


class SnapshotFile(Generic[T]):
    """A file with data that is useful but not essential, so that failures are only logged.

    All reading, writing and encoding happens off the event loop, so the data must be immutable.
    `decode` raises `ValueError` for damaged content.
    """

    def __init__(
        self,
        path: Path,
        encode: Callable[[T], bytes],
        decode: Callable[[bytes], T],
        run_blocking: RunBlocking,
    ) -> None:
        self._path = path
        self._encode = encode
        self._decode = decode
        self._run_blocking = run_blocking
        self._size = 0

    async def keep(self, restore: Callable[[T], None], current: Callable[[], T | None]) -> None:
        """Pass any saved data to `restore`, then save `current` periodically and when cancelled."""
        if (saved := await self._load()) is not None:
            restore(saved)
        try:
            while True:
                await anyio.sleep(max(INTERVAL_SECONDS_MIN, self._size / WRITE_BYTES_PER_SECOND))
                await self._save(current())
        finally:
            with anyio.move_on_after(FINAL_SAVE_SECONDS, shield=True):
                await self._save(current())

    async def _load(self) -> T | None:
        try:
            return await self._run_blocking(self._read)
        except FileNotFoundError:
            return None
        except (OSError, HostError, ValueError) as error:
            log.warning("ignoring an unreadable file", path=str(self._path), problem=str(error))
            return None

    def _read(self) -> T:
        with storage.locate(self._path).open("rb") as file:
            content = file.read(FILE_BYTES_MAX)
        self._size = len(content)
        return self._decode(content)

    async def _save(self, data: T | None) -> None:
        if data is None:
            return
        try:
            await self._run_blocking(lambda: self._write(data))
        except (OSError, HostError) as error:
            log.warning("failed to save a file", path=str(self._path), problem=str(error))

    def _write(self, data: T) -> None:
        content = self._encode(data)
        self._size = len(content)
        storage.save(self._path, content)
