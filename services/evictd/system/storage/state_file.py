"""Read and replace a small state file without blocking the event loop.

Failures are logged, once for each cause, and not raised. A damaged or oversized file is quarantined
and treated as missing. A file that the disk fails to read stays in place for another attempt, and
is quarantined before a write replaces it.

To quarantine a file is to rename it, and keep it for the operator to inspect.
"""

import math
import os
import threading
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

import anyio
import structlog

from evictd.core.errors import HostError
from evictd.system import files, storage
from evictd.system.concurrency import DECODE_ERRORS, RunBlocking
from evictd.system.storage import reserved_file

FILE_BYTES_MAX = 4 << 20
"""The default size limit, several times the size of the largest file that uses it."""

log = structlog.get_logger(__name__)


class StateFile:
    """One file, accessed by one thread at a time. A `path` of None stores nothing.

    While the disk refuses writes, `storage` keeps the content in the runtime directory. A `durable`
    file, which must be JSON, uses space that `reserved_file` has reserved instead, and survives a
    power failure. An operation that times out still finishes in its thread.
    """

    def __init__(
        self,
        path: Path | None,
        run_blocking: RunBlocking,
        *,
        bytes_max: int = FILE_BYTES_MAX,
        durable: bool = False,
    ) -> None:
        self._path = path
        self._run_blocking = run_blocking
        self._bytes_max = bytes_max
        self._is_durable = durable
        self._queue = anyio.Lock()
        self._thread_lock = threading.Lock()
        self.size = 0
        """The number of bytes that were last read or encoded."""
        self.is_unreadable = False
        """Whether the file itself failed the last read, so that a write will quarantine it."""
        self.read_problem = ""
        """Why the last read failed, until a write succeeds. Empty for a missing or damaged file."""
        self.write_problem = ""
        """Why the last write failed; empty if it did not."""

    async def read[T](
        self, decode: Callable[[bytes], T | None], timeout_seconds: float = math.inf
    ) -> T | None:
        """Return the decoded content, or None if it is missing, damaged or could not be read.

        `decode` runs in a thread, and raises `ValueError` or one of `DECODE_ERRORS` for damage.
        """
        content, problem = await self._run(lambda path: self._read(path, decode), timeout_seconds)
        if problem and problem != self.read_problem:
            log.warning("failed to read a state file", path=str(self._path), problem=problem)
        self.read_problem = problem
        return content

    async def write(self, encode: Callable[[], bytes], timeout_seconds: float = math.inf) -> None:
        """Replace the file atomically, or else keep the old content. `encode` runs in a thread."""
        _, problem = await self._run(lambda path: self._write(path, encode()), timeout_seconds)
        if problem and problem != self.write_problem:
            report = log.error if self._is_durable else log.warning
            report("failed to save a state file", path=str(self._path), problem=problem)
        self.write_problem = problem
        if not problem:  # The new content has replaced whatever could not be read.
            self.read_problem = ""

    async def _run[T](
        self, operation: Callable[[Path], T], timeout_seconds: float
    ) -> tuple[T | None, str]:
        """Return the result of a blocking operation, or None and the reason for its failure."""
        if (path := self._path) is None:
            return None, ""

        def run_exclusively() -> tuple[T | None, str]:
            with self._thread_lock:  # An operation that timed out has released `_queue`.
                try:
                    return operation(path), ""
                except OSError as error:
                    return None, storage.explain_error(path, error)

        with anyio.move_on_after(timeout_seconds):
            async with self._queue:
                try:
                    return await self._run_blocking(run_exclusively)
                except HostError as error:
                    return None, str(error)
        return None, f"the disk did not respond within {timeout_seconds:g} s"

    def _read[T](self, path: Path, decode: Callable[[bytes], T | None]) -> T | None:
        self.is_unreadable = True  # This remains if the read raises an error.
        decoded = None
        # `storage.flush` can move the file into place just after it was located.
        for source in (storage.locate(path), path):
            with suppress(FileNotFoundError):
                decoded = self._decode_or_quarantine(source, decode)
                break
        self.is_unreadable = False
        return decoded

    def _decode_or_quarantine[T](self, path: Path, decode: Callable[[bytes], T | None]) -> T | None:
        content = None
        try:
            content = read_limited(path, self._bytes_max)
            self.size = len(content)
            return decode(content)
        except (ValueError, *DECODE_ERRORS) as damage:
            try:
                files.quarantine(path, damage)
            except OSError as error:
                if content is None or self._is_durable or not storage.is_disk_error(error):
                    raise
                # The disk refuses the rename, so the copy waits in the runtime directory.
                storage.save(files.quarantine_path(path), content)
            return None

    def _write(self, path: Path, content: bytes) -> None:
        self.size = len(content)
        if self.is_unreadable:
            with suppress(FileNotFoundError):
                files.quarantine(storage.locate(path), "the file could not be read")
            self.is_unreadable = False
        if self._is_durable:
            path.parent.mkdir(mode=storage.DIRECTORY_MODE, parents=True, exist_ok=True)
            reserved_file.write(path, content)
        else:
            storage.save(path, content)


def read_limited(path: Path, bytes_max: int) -> bytes:
    """Return a file's content. Blocks. Raises `OSError`, or `ValueError` if it is too large."""
    with path.open("rb") as file:
        if (size := os.fstat(file.fileno()).st_size) > bytes_max:
            raise ValueError(f"the file is larger than {bytes_max} bytes")
        return file.read(size)
