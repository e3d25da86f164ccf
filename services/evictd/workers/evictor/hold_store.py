"""The file in which the evictor stores the holds that it has accepted.

It is not a journal, because a journal may lose its last commits in a power failure, and one that
cannot be opened ends the process. No failure of this file keeps the evictor from working. Its
space is reserved in advance, because operators set holds while a disk is full.
"""

import asyncio
from collections.abc import Mapping
from contextlib import suppress
from functools import partial
from pathlib import Path

import anyio
import msgspec

from evictd.core.errors import HostError
from evictd.system import files
from evictd.system.concurrency import RunBlocking
from evictd.system.storage import reserved_file
from evictd.system.storage.state_file import StateFile
from evictd.system.storage.stored_holds import FILE_BYTES_MAX, decode_holds
from evictd_schemas import AcceptedHolds, OperatorCommand, topics

RETRY_SECONDS = 1.0
SLOW_SECONDS = 5.0
"""A read or write that takes longer is reported."""
RECHECK_SECONDS = 5.0
"""Interval for retrying to reserve space, and for checking whether a damaged file was deleted."""


def build_topic(node: str, name: str) -> str:
    """Return the topic of the command `domain/key/name`."""
    return f"{topics.ROOT}/{node}/{topics.OPERATOR_COMMAND.levels[0]}/{name}"


class HoldStore:
    """Reads the file once and rewrites it in the background. A `path` of None stores nothing."""

    def __init__(self, path: Path | None, run_blocking: RunBlocking) -> None:
        self._path = path
        self._run_blocking = run_blocking
        self._file = StateFile(path, run_blocking, bytes_max=FILE_BYTES_MAX, durable=True)

        self._pending: dict[str, AcceptedHolds] | None = None
        """The holds that have yet to be written, or None if the file is current."""
        self._stored: Mapping[str, AcceptedHolds] = {}
        self._is_reserved = False

        self._changed = asyncio.Event()
        self._written = asyncio.Event()
        self._written.set()
        self._busy_since: float | None = None
        self._damaged: list[Path] = []

    @property
    def is_writing(self) -> bool:
        """Whether the latest change has neither reached the disk nor failed to."""
        return not self._written.is_set()

    @property
    def _write_failure(self) -> str:
        """Why the last write failed; empty if it did not."""
        problem = self._file.write_problem
        return f"cannot write {self._path}: {problem}" if problem else ""

    def describe_problems(self) -> list[str]:
        """Describe what endangers the stored holds, for the worker's status."""
        problems = []
        if self._file.read_problem:
            problems.append(f"cannot read the stored holds {self._path}: {self._file.read_problem}")
        if self._write_failure:
            problems.append(f"holds may not survive a restart: {self._write_failure}")
        if self._busy_since is not None and anyio.current_time() - self._busy_since > SLOW_SECONDS:
            problems.append(f"holds may not survive a restart: the disk of {self._path} is slow")
        if self._damaged:
            problems.append(
                f"the stored holds were damaged; check them with `evictd status`, "
                f"then delete {self._damaged[-1]}"
            )
        return problems

    def explain_unstored(self, node: str, name: str, hold: OperatorCommand | None) -> str:
        """Return why a hold is not on the disk, or an empty string if it is or need not be."""
        stored = self._stored.get(node, AcceptedHolds()).holds
        if self._path is None or (name in stored and stored[name] == hold):
            return ""
        return self._write_failure or f"the disk of {self._path} is slow"

    async def load(self) -> dict[str, AcceptedHolds]:
        """Return the stored holds by node, or none if the file is unusable."""
        self._busy_since = anyio.current_time()
        self._stored = await self._file.read(decode_holds) or {}
        await self._find_damaged()
        self._busy_since = None
        return dict(self._stored)

    def save(self, holds: Mapping[str, AcceptedHolds]) -> None:
        """Queue a write, replacing any that has not begun."""
        if self._path is not None:
            self._pending = dict(holds)
            self._written.clear()
            self._changed.set()

    async def wait_until_written(self, seconds: float) -> None:
        """Wait at most `seconds` for `is_writing` to become false."""
        with anyio.move_on_after(seconds):
            await self._written.wait()

    async def run(self) -> None:
        """Write changes, retrying after a failure, until cancelled."""
        while self._path is not None:
            if self._pending is not None:
                await self._write(self._pending)
            if not self._is_reserved:
                with suppress(OSError, HostError):
                    await self._run_blocking(partial(reserved_file.reserve, self._path, b"{}"))
                    self._is_reserved = True

            idle_seconds = RECHECK_SECONDS if self._damaged or not self._is_reserved else None
            with anyio.move_on_after(RETRY_SECONDS if self._write_failure else idle_seconds):
                await self._changed.wait()
            self._changed.clear()
            if self._damaged:
                await self._find_damaged()

    async def _write(self, holds: dict[str, AcceptedHolds]) -> None:
        self._busy_since = anyio.current_time()
        was_unreadable = self._file.is_unreadable
        await self._file.write(partial(msgspec.json.encode, holds))
        self._busy_since = None

        if not self._write_failure:
            self._stored = holds
        if self._pending is holds:  # No newer change has been queued during the write.
            self._pending = holds if self._write_failure else None
            self._written.set()
        if was_unreadable:
            await self._find_damaged()

    async def _find_damaged(self) -> None:
        if self._path is not None:
            find = partial(files.find_quarantined, self._path.parent, self._path.name)
            with suppress(HostError):
                self._damaged = await self._run_blocking(find)
