"""Read the hold file, which lets an operator pause evictions even when the broker is down."""

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

import anyio
import structlog
from msgspec import structs

from evictd.core.errors import HostError
from evictd.core.holds import find_hold, format_hold_expiry, is_hold_active, parse_hold_file
from evictd.core.time import in_utc
from evictd.infra.clock import Clock
from evictd.infra.concurrency import RunBlocking
from evictd.infra.files import modification_time
from evictd.infra.scheduling import SharedRead
from evictd_schemas import OperatorCommand

HOLD_FILE_NAME = "hold"
"""Name of the hold file within the state directory."""
READ_SECONDS = 0.5
"""The longest that a slow disk may delay a hard eviction."""
READ_WAITS = 10
"""`READ_SECONDS` is split into waits, so that a busy event loop is not taken for a slow disk."""
FILE_BYTES_MAX = 65_536
"""Maximum amount read from the hold file. A hundred holds take about 10 kB."""
WATCH_SECONDS = 2.0
"""How often the file is read for the worker status."""
REPORTED_HOLDS_MAX = 500
WHOLE_NODE = ""
"""A name that no workload has, so only a node-wide hold matches it."""

log = structlog.get_logger(__name__)


class HoldFile:
    """The file in which an operator pauses evictions, reread before each stop or restore.

    A `path` of None disables it.
    """

    def __init__(self, path: Path | None, run_blocking: RunBlocking, clock: Clock) -> None:
        self._path = path
        self._run_blocking = run_blocking
        self._clock = clock
        self._holds: Sequence[OperatorCommand] = ()
        self._reading: asyncio.Task[str | None] | None = None
        self._refresh = SharedRead(self._reload_in_time)
        self._watched: Sequence[OperatorCommand] | None = None

    async def watch(self) -> None:
        """Keep `list_holds` current until cancelled. A stop never waits for these reads."""
        while self._path is not None:
            with suppress(OSError, HostError):  # A stop reports why it cannot read the file.
                self._watched = await self._run_blocking(self._read)
            await anyio.sleep(WATCH_SECONDS)

    def list_holds(self) -> tuple[OperatorCommand, ...] | None:
        """Return the unexpired holds that `watch` last read, or None before its first read."""
        if self._watched is None:
            return None
        now = self._clock.now().utc
        return tuple(
            structs.replace(hold, until=hold.until and in_utc(hold.until))
            for hold in self._watched
            if is_hold_active(hold, now)
        )[:REPORTED_HOLDS_MAX]

    async def hold_reason(self, name: str, *, hard: bool) -> str | None:
        """Return why evictions of the workload `namespace/name` are paused, or else None.

        An unreadable hold file may contain an operator's pause, so soft evictions wait. Hard
        evictions proceed unless the last successful read paused them too: a failing disk must not
        disable them.
        """
        if self._path is None:
            return None
        problem = await self._refresh()
        if problem is not None and not hard:
            return f"postponed until the hold file {self._path} can be read: {problem}"
        hold = find_hold(self._holds, name, hard=hard, utc=self._clock.now().utc)
        return None if hold is None else f"held {format_hold_expiry(hold)} by the file {self._path}"

    async def _reload_in_time(self) -> str | None:
        """Reload the holds and return any error. A hung read is not repeated or awaited again."""
        problem: str | None = f"timed out after {READ_SECONDS:g} s"
        if self._reading is not None and not self._reading.done():
            return problem
        self._reading = asyncio.create_task(self._reload())
        for _ in range(READ_WAITS):
            await asyncio.wait([self._reading], timeout=READ_SECONDS / READ_WAITS)
            if self._reading.done():
                problem = self._reading.result()
                break
        if problem is not None:
            log.warning("failed to read hold file", path=str(self._path), problem=problem)
        return problem

    async def _reload(self) -> str | None:
        try:
            self._holds = await self._run_blocking(self._read)
        except OSError as error:
            return error.strerror or str(error)
        except HostError as error:
            return str(error)
        return None

    def _read(self) -> Sequence[OperatorCommand]:
        """Parse the holds in the hold file; a missing file contains none.

        Blocks, and raises `OSError` if the file cannot be read.
        """
        assert self._path is not None  # noqa: S101 - checked by the caller
        try:
            modified = modification_time(self._path)
            with self._path.open(encoding="utf-8", errors="replace") as file:
                return parse_hold_file(file.read(FILE_BYTES_MAX), modified)
        except FileNotFoundError:
            return ()
