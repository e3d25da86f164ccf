"""Decide whether a hold pauses a stop, start or cleanup, wherever the operator has set it.

A hold is an operator's pause on evictions, for one workload or the whole node. It pauses hard
evictions only if it says so. An operator can write it to the hold file, which works even when the
broker is down, or publish it on the bus, where `bus_holds` follows it.
"""

import asyncio
import itertools
from collections.abc import Callable, Iterator, Sequence
from datetime import datetime
from functools import partial
from pathlib import Path

import anyio
import structlog

from evictd.core import structs
from evictd.core.errors import HostError
from evictd.core.protocol.holds import find_hold, format_hold_expiry, is_hold_active
from evictd.core.time import in_utc
from evictd.messages.validation.operator_commands import parse_hold_file
from evictd.system.clock import Clock
from evictd.system.concurrency import RunBlocking, seconds_until_tick
from evictd.system.files import modification_time
from evictd.system.scheduling import SharedRead
from evictd.workers.responder.bus_holds import BusHolds, StoredHolds
from evictd_schemas import OperatorCommand, Pod

HOLD_FILE_NAME = "hold"
"""Name of the hold file within the state directory."""
READ_SECONDS = 0.5
"""The longest that a slow disk may delay an eviction."""
READ_WAITS = 10
"""`READ_SECONDS` is split into waits, so that a busy event loop is not taken for a slow disk."""
TIMED_OUT = f"timed out after {READ_SECONDS:g} s"
FILE_BYTES_MAX = 65_536
"""Maximum amount read from the hold file. A hundred holds take about 10 kB."""
WATCH_SECONDS = 2.0
"""How often the file is read for the worker status and for the `steering` of the OOM killer."""
REPORTED_HOLDS_MAX = 500
WHOLE_NODE = ""
"""A name that no workload has, so only a node-wide hold matches it."""

log = structlog.get_logger(__name__)


class Holds:
    """The holds on the bus, and those of a file that is reread before each stop or restore.

    A `path` of None disables the file.
    """

    def __init__(
        self,
        path: Path | None,
        run_blocking: RunBlocking,
        clock: Clock,
        on_bus: BusHolds | None = None,
    ) -> None:
        self._on_bus = on_bus or BusHolds()
        self._path = path
        self._run_blocking = run_blocking
        self._clock = clock
        self._holds: Sequence[OperatorCommand] | None = None
        """The content at the last successful read; None before the first."""
        self._problem: str | None = None
        """Why the last read that has ended failed, if it did."""
        self._read_numbers = itertools.count(1)
        self._applied_number = 0
        self._reading: asyncio.Task[str | None] | None = None
        self._refresh = SharedRead(self._reload_in_time)

    async def watch(self, on_hold_ended: Callable[[], None]) -> None:
        """Keep the known holds current until cancelled, and report when one ends or expires.

        A stop never waits for these reads.
        """
        previous: set[OperatorCommand] = set()
        while self._path is not None:
            await self._reload()  # A failure is logged only when a stop needs the file.

            now = self._clock.now().utc
            active = {hold for hold in self._iterate_known() if is_hold_active(hold, now)}
            if previous - active:
                on_hold_ended()
            previous = active

            await anyio.sleep(seconds_until_tick(WATCH_SECONDS))

    def list_holds(self) -> tuple[OperatorCommand, ...] | None:
        """Return the file's unexpired holds as last read, or None before the first."""
        if self._holds is None:
            return None
        now = self._clock.now().utc
        return tuple(
            structs.replace(hold, until=hold.until and in_utc(hold.until))
            for hold in self._holds
            if is_hold_active(hold, now)
        )[:REPORTED_HOLDS_MAX]

    def find_known_hold(self, workload: Pod | str, *, hard: bool) -> OperatorCommand | None:
        """Return the hold on a workload, without reading the file again."""
        return find_hold(self._iterate_known(), workload, hard=hard, utc=self._clock.now().utc)

    def _iterate_known(self) -> Iterator[OperatorCommand]:
        return itertools.chain(self._holds or (), self._on_bus)

    async def hold_reason(self, workload: Pod | str, *, hard: bool) -> str | None:
        """Reread the file, and return why evictions of a workload are paused, or else None.

        If the read is merely slow, as on a thrashing host, the last successful one applies. A file
        that is unreadable, or has never been read, may contain a hold, so soft evictions wait. Hard
        evictions always follow the last successful read: a failing disk must not disable them.
        """
        problem = None if self._path is None else await self._refresh()
        if problem is not None and not hard:
            return f"postponed until the hold file {self._path} can be read: {problem}"

        hold = self.find_known_hold(workload, hard=hard)
        if hold is None:
            return None
        source = f"the file {self._path}" if hold in (self._holds or ()) else "an operator"
        return f"held {format_hold_expiry(hold)} by {source}"

    async def _reload_in_time(self) -> str | None:
        """Reload the holds within `READ_SECONDS`, and return why they are unknown, or None.

        A timeout counts as a problem only if no read has ever succeeded. While a read hangs, no
        other is started or awaited.
        """
        if self._reading is None or self._reading.done():
            self._reading = asyncio.create_task(self._reload())
            for _ in range(READ_WAITS):
                if not self._reading.done():
                    await asyncio.wait([self._reading], timeout=READ_SECONDS / READ_WAITS)
            problem = self._reading.result() if self._reading.done() else TIMED_OUT
            if problem:
                log.warning("failed to read hold file", path=str(self._path), problem=problem)
        return self._problem or (TIMED_OUT if self._holds is None else None)

    async def _reload(self) -> str | None:
        """Read the file and return any error. A read that a later one has overtaken is dropped."""
        number = next(self._read_numbers)
        holds = self._holds
        stored = self._on_bus.stored
        problem = None
        try:
            holds, stored = await self._run_blocking(
                partial(self._read_both, self._clock.now().utc)
            )
        except OSError as error:
            problem = error.strerror or str(error)
        except HostError as error:
            problem = str(error)

        if number > self._applied_number:
            self._applied_number = number
            self._problem = problem
            if problem is None:
                self._holds = holds
                self._on_bus.stored = stored
        return problem

    def _read_both(self, now: datetime) -> tuple[Sequence[OperatorCommand], StoredHolds]:
        return self._read(), self._on_bus.read_stored(now)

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
