"""Keep a copy of in-memory data in a file, within a daily budget of disk writes."""

from collections.abc import Callable
from pathlib import Path

import anyio

from evictd.system.concurrency import RunBlocking
from evictd.system.storage.state_file import StateFile

WRITE_BYTES_PER_SECOND = 30e6 / 86_400
"""30 MB a day, which an SD card tolerates."""
INTERVAL_SECONDS_MIN = 300.0
FINAL_SAVE_SECONDS = 2.0
READ_RETRY_SECONDS = 10.0
UNREADABLE_SECONDS = 600.0
"""A file that stays unreadable for this long is given up, so that new data can be saved."""
FILE_BYTES_MAX = 32 << 20


class SnapshotFile[Saved, Loaded]:
    """A file with data that is useful but not essential.

    `encode` runs off the event loop, so its argument must be immutable.
    """

    def __init__(
        self,
        path: Path,
        encode: Callable[[Saved], bytes],
        decode: Callable[[bytes], Loaded],
        run_blocking: RunBlocking,
    ) -> None:
        self._file = StateFile(path, run_blocking, bytes_max=FILE_BYTES_MAX)
        self._encode = encode
        self._decode = decode
        self._is_loaded = False

    async def load(self, restore: Callable[[Loaded], None]) -> bool:
        """Pass any saved data to `restore`, once. Return False if the read failed."""
        if not self._is_loaded:
            if (saved := await self._file.read(self._decode)) is not None:
                restore(saved)
            self._is_loaded = not self._file.read_problem
        return self._is_loaded

    async def keep(
        self,
        restore: Callable[[Loaded], None],
        current: Callable[[], Saved | None],
        interval_seconds: float = INTERVAL_SECONDS_MIN,
    ) -> None:
        """Load the file, then save `current`, unless it is None, periodically and when cancelled.

        Nothing is saved while a failed read is retried, because that would replace the saved data.
        """
        deadline = anyio.current_time() + UNREADABLE_SECONDS
        while not await self.load(restore):
            if self._file.is_unreadable and anyio.current_time() >= deadline:
                break
            await anyio.sleep(READ_RETRY_SECONDS)
        try:
            while True:
                await anyio.sleep(max(interval_seconds, self._file.size / WRITE_BYTES_PER_SECOND))
                await self._save(current())
        finally:
            with anyio.move_on_after(FINAL_SAVE_SECONDS, shield=True):
                await self._save(current())

    async def _save(self, data: Saved | None) -> None:
        if data is not None:
            await self._file.write(lambda: self._encode(data))
