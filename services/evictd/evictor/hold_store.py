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
import structlog

from evictd.core.errors import HostError
from evictd.infra import files, reserved_file, storage
from evictd.infra.concurrency import DECODE_ERRORS, RunBlocking
from evictd_schemas import AcceptedHolds, OperatorCommand, topics

FILE_NAME = "accepted-holds.json"
FILE_BYTES_MAX = 64 << 20
RETRY_SECONDS = 1.0
SLOW_SECONDS = 5.0
"""A read or write that takes longer is reported."""
UPKEEP_SECONDS = 5.0
"""Interval for retrying to reserve space, and for checking whether a damaged file was deleted."""

log = structlog.get_logger(__name__)


def build_topic(node: str, name: str) -> str:
    """Return the topic of the command `domain/key/name`."""
    return f"{topics.ROOT}/{node}/{topics.OPERATOR_COMMAND.levels[0]}/{name}"


class HoldStore:
    """Reads the file once and rewrites it in the background. A `path` of None stores nothing."""

    def __init__(self, path: Path | None, run_blocking: RunBlocking) -> None:
        self._path = path
        self._run_blocking = run_blocking
        self._pending: dict[str, AcceptedHolds] | None = None
        self._stored: Mapping[str, AcceptedHolds] = {}
        self._is_reserved = False
        self._changed = asyncio.Event()
        self._written = asyncio.Event()
        self._written.set()
        self._busy_since: float | None = None
        self._read_problem = ""
        self._write_failure = ""
        self._damaged: list[Path] = []

    @property
    def is_writing(self) -> bool:
        """Whether the latest change has neither reached the disk nor failed to."""
        return not self._written.is_set()

    def describe_problems(self) -> list[str]:
        """Describe what endangers the stored holds, for the worker's status."""
        problems = [self._read_problem]
        if self._write_failure:
            problems.append(f"holds may not survive a restart: {self._write_failure}")
        if self._busy_since is not None and anyio.current_time() - self._busy_since > SLOW_SECONDS:
            problems.append(f"holds may not survive a restart: the disk of {self._path} is slow")
        if self._damaged:
            problems.append(
                f"the stored holds were damaged; check them with `evictd status`, "
                f"then delete {self._damaged[-1]}"
            )
        return [problem for problem in problems if problem]

    def explain_unstored(self, node: str, name: str, hold: OperatorCommand | None) -> str:
        """Return why a hold is not on the disk, or an empty string if it is or need not be."""
        stored = self._stored.get(node, AcceptedHolds()).holds
        if self._path is None or (name in stored and stored[name] == hold):
            return ""
        return self._write_failure or f"the disk of {self._path} is slow"

    async def load(self) -> dict[str, AcceptedHolds]:
        """Return the stored holds by node, or none if the file is unusable."""
        if self._path is None:
            return {}
        self._busy_since = anyio.current_time()
        try:
            self._stored = await self._run_blocking(partial(self._read, self._path))
            return dict(self._stored)
        except (OSError, HostError) as error:
            self._read_problem = f"cannot read the stored holds: {error}"
            log.error("failed to read the stored holds", problem=str(error))  # noqa: TRY400 - not a bug
            return {}
        finally:
            self._busy_since = None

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
                await self._write(self._path, self._pending)
            if not self._is_reserved:
                with suppress(OSError, HostError):
                    await self._run_blocking(partial(reserved_file.reserve, self._path, b"{}"))
                    self._is_reserved = True
            idle_seconds = UPKEEP_SECONDS if self._damaged or not self._is_reserved else None
            with anyio.move_on_after(RETRY_SECONDS if self._write_failure else idle_seconds):
                await self._changed.wait()
            self._changed.clear()
            if self._damaged:
                with suppress(HostError):
                    await self._run_blocking(partial(self._find_damaged, self._path))

    async def _write(self, path: Path, holds: dict[str, AcceptedHolds]) -> None:
        self._busy_since = anyio.current_time()
        try:
            reason = await self._run_blocking(partial(_write_file, path, holds))
        except HostError as error:
            reason = str(error)
        failure = reason and f"cannot write {path}: {reason}"
        if not failure:
            self._stored, self._read_problem = holds, ""
        elif failure != self._write_failure:
            log.error("failed to store holds; retrying", path=str(path), problem=reason)
        self._busy_since, self._write_failure = None, failure
        if self._pending is holds:
            self._pending = holds if failure else None
            self._written.set()

    def _read(self, path: Path) -> dict[str, AcceptedHolds]:
        try:
            return read_file(path)
        except FileNotFoundError:
            return {}
        except (ValueError, *DECODE_ERRORS) as error:
            files.quarantine(path, error)
            return {}
        finally:
            self._find_damaged(path)

    def _find_damaged(self, path: Path) -> None:
        self._damaged = files.find_quarantined(path.parent, path.name)


def _write_file(path: Path, holds: dict[str, AcceptedHolds]) -> str:
    """Write the file, and return why that failed; empty on success."""
    try:
        path.parent.mkdir(mode=storage.DIRECTORY_MODE, parents=True, exist_ok=True)
        reserved_file.write(path, msgspec.json.encode(holds))
    except OSError as error:
        return storage.explain_error(path, error)
    return ""


def read_file(path: Path) -> dict[str, AcceptedHolds]:
    """Decode the file, and raise `ValueError` if a name in it makes no valid topic."""
    with path.open("rb") as file:
        stored = msgspec.json.decode(file.read(FILE_BYTES_MAX), type=dict[str, AcceptedHolds])
    for node, accepted in stored.items():
        topics.HOLDS.at(node)
        for name in accepted.holds:
            domain, key, last = name.split("/")
            topics.OPERATOR_COMMAND.at(node, domain=domain, key=key, name=last)
    return stored
