"""Store the evictor's accepted holds in a file.

A hold is an operator's command that pauses evictions and restores, and must survive a restart. The
evictor keeps working whatever happens to this file. That rules out a worker's SQLite journal, which
may lose its last commits in a power failure, and ends the process if it cannot be opened. The
file's space is reserved in advance, because operators set holds while a disk is full.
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
    """Return the topic of an operator command, whose `name` is `domain/key/name`."""
    return f"{topics.ROOT}/{node}/{topics.OPERATOR_COMMAND.levels[0]}/{name}"


class HoldStore:
    """Reads the file once and rewrites it in the background.

    Call `load` first, and then keep `run` running to write what `save` queues. With a `path` of
    None, nothing is stored.
    """

    def __init__(self, path: Path | None, run_blocking: RunBlocking) -> None:
        self._path = path
        self._run_blocking = run_blocking
        self._file = StateFile(path, run_blocking, bytes_max=FILE_BYTES_MAX, durable=True)

        self._pending: dict[str, AcceptedHolds] | None = None
        """The holds that have yet to be written, or None if the file is current."""
        self._stored: Mapping[str, AcceptedHolds] = {}
        """By node, the holds that the file is known to contain."""
        self._is_reserved = False

        self._changed = asyncio.Event()
        """Wakes `run` when `save` has queued a write."""
        self._written = asyncio.Event()
        """Set once the latest change has been written, or its write has failed."""
        self._written.set()
        self._busy_since: float | None = None
        """When the current read or write began, or None if there is none."""
        self._damaged: list[Path] = []
        """Unreadable files that were renamed, and are reported until the operator deletes them."""

    @property
    def is_writing(self) -> bool:
        """Whether the first attempt to write the latest change is still to finish."""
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
        """Return why the hold `name` is not in the file.

        The result is empty if there is nothing to warn of: the hold is stored, or storage is
        disabled.
        """
        stored = self._stored.get(node, AcceptedHolds()).holds
        if self._path is None or (name in stored and stored[name] == hold):
            return ""
        # Callers wait briefly for the write, so one that has not failed by now is slow.
        return self._write_failure or f"the disk of {self._path} is slow"

    async def load(self) -> dict[str, AcceptedHolds]:
        """Return the stored holds by node. The result is empty if the file is unusable."""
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
        if self._path is None:
            return
        while True:
            if self._pending is not None:
                await self._write(self._pending)
            if not self._is_reserved:
                with suppress(OSError, HostError):
                    await self._run_blocking(partial(reserved_file.reserve, self._path, b"{}"))
                    self._is_reserved = True

            with anyio.move_on_after(self._choose_pause_seconds()):
                await self._changed.wait()
            self._changed.clear()
            if self._damaged:
                await self._find_damaged()

    def _choose_pause_seconds(self) -> float | None:
        """Return how long `run` may wait for a change, or None if it has nothing to retry."""
        if self._write_failure:
            return RETRY_SECONDS
        if self._damaged or not self._is_reserved:
            return RECHECK_SECONDS
        return None

    async def _write(self, holds: dict[str, AcceptedHolds]) -> None:
        self._busy_since = anyio.current_time()
        was_unreadable = self._file.is_unreadable
        await self._file.write(partial(msgspec.json.encode, holds))
        self._busy_since = None

        if not self._write_failure:
            self._stored = holds
        if self._pending is holds:  # No newer change has been queued during the write.
            self._pending = holds if self._write_failure else None  # A failure is retried.
            self._written.set()
        if was_unreadable:  # The write has renamed the unreadable file, rather than overwrite it.
            await self._find_damaged()

    async def _find_damaged(self) -> None:
        if self._path is not None:
            find = partial(files.find_quarantined, self._path.parent, self._path.name)
            with suppress(HostError):
                self._damaged = await self._run_blocking(find)
