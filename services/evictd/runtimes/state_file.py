"""Persist small pieces of runtime state across restarts.

Files are replaced atomically and access is serialized. A corrupt or oversized file is quarantined
and treated as missing.
"""

from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import TypeVar

import anyio
import structlog

from evictd.core.errors import HostError
from evictd.infra import storage
from evictd.infra.concurrency import DECODE_ERRORS, RunBlocking
from evictd.infra.files import quarantine

FILE_BYTES_MAX = 4 << 20
"""Read limit, several times the size of the largest expected state file."""

T = TypeVar("T")
log = structlog.get_logger(__name__)


class StateFile:
    """A state file that logs `write_warning` if saving fails. A None path disables persistence."""

    def __init__(self, path: Path | None, run_blocking: RunBlocking, write_warning: str) -> None:
        self._path = path
        self._run_blocking = run_blocking
        self._write_warning = write_warning
        self._lock = anyio.Lock()
        self._last_problem = ""

    async def read(self, decode: Callable[[bytes], T | None], timeout_seconds: float) -> T | None:
        """Return the decoded content, or None if it is missing, invalid or too slow to read.

        `decode` runs in a thread and may raise `ValueError`.
        """
        with anyio.move_on_after(timeout_seconds), suppress(HostError):
            async with self._lock:
                return await self._run_blocking(lambda: self._read(decode))
        return None

    async def write(self, encode: Callable[[], bytes], timeout_seconds: float) -> None:
        """Replace the file atomically. A failure keeps the old content and is logged once."""
        problem = "the write timed out"
        with anyio.move_on_after(timeout_seconds):
            async with self._lock:
                problem = await self._write_in_thread(encode)
        if problem and problem != self._last_problem:
            log.warning(self._write_warning, path=str(self._path), problem=problem)
        self._last_problem = problem

    async def _write_in_thread(self, encode: Callable[[], bytes]) -> str:
        try:
            return await self._run_blocking(lambda: self._write(encode))
        except HostError as error:
            return str(error)

    def _read(self, decode: Callable[[bytes], T | None]) -> T | None:
        if self._path is None:
            return None
        path = storage.locate(self._path)
        try:
            with path.open("rb") as file:
                return decode(file.read(FILE_BYTES_MAX))
        except (ValueError, *DECODE_ERRORS) as error:
            with suppress(OSError):
                quarantine(path, error)
            return None
        except OSError:
            return None

    def _write(self, encode: Callable[[], bytes]) -> str:
        """Write the file (blocking). Return an error message, or an empty string on success."""
        if self._path is None:
            return ""
        try:
            storage.save(self._path, encode())
        except OSError as error:
            return error.strerror or str(error)
        return ""
