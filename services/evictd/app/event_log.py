"""Keep recent events on disk for `evictd get events`, because the broker does not retain them.

The log is best effort, and evictions never wait for it: while the disk is full or slow, records
wait in a bounded queue.
"""

import asyncio
import os
from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path

import anyio
import msgspec
import structlog

from evictd.bus import Delivery, RetainedSnapshot
from evictd.core.errors import HostError
from evictd.system.concurrency import DECODE_ERRORS, in_thread
from evictd_schemas import Event, topics

CURRENT = "events.jsonl"
BYTES_MAX = 1 << 20
"""Size at which a file is rotated, and the limit for records waiting to be written to it."""
BATCH_SECONDS = 0.1
RETRY_SECONDS = 10.0
SHUTDOWN_SECONDS = 0.5

log = structlog.get_logger(__name__)


class RotatingLog:
    """An append-only JSON Lines log that rotates at a size limit and keeps one old file.

    A failed write is repeated, so readers must tolerate duplicates.
    """

    def __init__(self, path: Path) -> None:
        self._path = path
        self._pending = bytearray()
        self._has_pending = asyncio.Event()
        self._is_failing = False

    def append(self, record: msgspec.Struct) -> None:
        """Queue a record, or drop it if the queue is full."""
        line = msgspec.json.encode(record) + b"\n"
        if len(self._pending) + len(line) <= BYTES_MAX:
            self._pending += line
            self._has_pending.set()

    async def run(self) -> None:
        """Write records in batches until cancelled, then write the remaining ones."""
        try:
            while True:
                await self._has_pending.wait()
                await asyncio.sleep(RETRY_SECONDS if self._is_failing else BATCH_SECONDS)
                await self.flush()
        except asyncio.CancelledError:
            with anyio.move_on_after(SHUTDOWN_SECONDS, shield=True):
                await self.flush()
            raise

    async def flush(self) -> None:
        """Write the queued records. Only the first of consecutive failures is logged."""
        self._has_pending.clear()
        if not (batch := bytes(self._pending)):
            return
        try:
            await in_thread(partial(self._write, batch))
        except (OSError, HostError) as error:
            if not self._is_failing:
                log.warning("failed to write a log", path=str(self._path), problem=str(error))
            self._is_failing = True
            self._has_pending.set()
        else:
            self._is_failing = False
            del self._pending[: len(batch)]

    def _write(self, batch: bytes) -> None:
        flags = os.O_CREAT | os.O_APPEND | os.O_RDWR
        with os.fdopen(os.open(self._path, flags, 0o600), "ab") as file:
            if file.tell() and os.pread(file.fileno(), 1, file.tell() - 1) != b"\n":
                file.write(b"\n")  # A crash or a full disk cut the last line short.
            file.write(batch)
            is_full = file.tell() >= BYTES_MAX
        if is_full:
            self._path.replace(rotated_path(self._path))


def rotated_path(path: Path) -> Path:
    return path.with_name(f"{path.name}.1")


def read_records[T](path: Path, kind: type[T]) -> Iterator[T]:
    """Yield the records of a `RotatingLog` in order of arrival, skipping damaged lines.

    Blocking. Raises `HostError` if the log exists but cannot be read.
    """
    for file in (rotated_path(path), path):
        try:
            lines = file.read_bytes().splitlines()
        except FileNotFoundError:
            continue
        except OSError as error:
            raise HostError(f"cannot read {file}: {error.strerror}; try sudo") from error
        for line in lines:
            with suppress(*DECODE_ERRORS):
                yield msgspec.json.decode(line, type=kind)


class LoggedEvent(msgspec.Struct, frozen=True):
    """One line of the event log."""

    topic: str
    event: Event


class EventLog(RotatingLog):
    """A bus listener that stores the events of `node`, or of all nodes for `+`."""

    def __init__(self, directory: Path, node: str) -> None:
        super().__init__(directory / CURRENT)
        self.filters: Sequence[str] = (f"{topics.ROOT}/{node}/events/+/+",)

    def deliver(self, delivery: Delivery) -> None:
        with suppress(*DECODE_ERRORS):
            event = msgspec.json.decode(delivery.payload, type=Event)
            self.append(LoggedEvent(delivery.topic, event))

    def on_snapshot(self, listing: RetainedSnapshot) -> None:
        """Ignore the retained message snapshot, which contains no events."""


def read_events(directory: Path) -> list[LoggedEvent]:
    """Return the stored events without duplicates. See `read_records`."""
    entries = read_records(directory / CURRENT, LoggedEvent)
    return list({(entry.topic, entry.event.id): entry for entry in entries}.values())
