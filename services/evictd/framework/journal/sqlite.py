"""An asynchronous SQLite journal that does not let a slow disk block its worker.

A commit waits at most `COMMIT_SECONDS` and then continues in the background. Pending rows are
coalesced by key, and the write lag is reported in the worker status.

A row has the state of one object (its key) and the effects of its last step, which are replayed
after a crash. A key is finished once it has no state left. A record is a retained message that must
survive a loss at the broker, and a revision is the `(epoch, rev)` that orders a topic's messages.
"""

import asyncio
import time
from collections.abc import Callable, Iterable, Mapping, Sequence, Set
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Any, Self

import msgspec
import structlog

from evictd.bus.retained_loss_detection import Revision
from evictd.core.bounded import drop_oldest, keep_newest
from evictd.core.effects import Emit, OwnedMessage, SaveToHistory, without_revision
from evictd.framework.journal.completeness import CompletenessFile
from evictd.framework.journal.interface import (
    ROW_DECODE_ERRORS,
    Codec,
    Row,
    read_message,
    split_records,
)
from evictd.framework.journal.store import HISTORY_MAX, WRITE_ERRORS, HistoryEntry, Store
from evictd.system.concurrency import cancel_and_wait, seconds_until_tick
from evictd.system.tuning.gc_tuning import pause_gc
from evictd_schemas import Eviction

COMMIT_SECONDS = 0.05
"""How long a worker waits for a journal commit before it performs the effects anyway."""
RETRY_SECONDS = 1.0
"""Delay before retrying a failed commit. evictd must keep running when the disk is full."""
MAINTENANCE_SECONDS = 5.0
"""Interval for checkpointing the write-ahead log and deleting the rows of finished keys."""
DELIVERED_SECONDS = 30.0
"""Effects older than this are assumed delivered. A slower broker is reported as unresponsive."""
EVENTS_MAX = 20
"""Number of recent events per key that are kept for replay after a crash."""
CLOSE_SECONDS = 2.0

log = structlog.get_logger(__name__)


@dataclass(kw_only=True)
class _Batch[S, E]:
    """The journal changes to write in one transaction. A value of None deletes its entry."""

    rows: dict[str, Row[S, E] | None] = field(default_factory=dict)
    revisions: dict[str, Revision | None] = field(default_factory=dict)
    records: dict[str, bytes | None] = field(default_factory=dict)
    history: dict[str, HistoryEntry] = field(default_factory=dict)
    epoch: int | None = None

    def __bool__(self) -> bool:
        parts = (self.rows, self.revisions, self.records, self.history)
        return any(parts) or self.epoch is not None

    def merge(self, newer: _Batch[S, E]) -> _Batch[S, E]:
        """Combine two batches; `newer` wins where both contain a key."""
        return _Batch(
            rows=self.rows | newer.rows,
            revisions=self.revisions | newer.revisions,
            records=self.records | newer.records,
            history=keep_newest(self.history | newer.history, HISTORY_MAX),
            epoch=self.epoch if newer.epoch is None else newer.epoch,
        )

    def drop_needless_deletions(self, stored: Set[str]) -> None:
        """Drop the deletions of keys that never reached the disk, which would accumulate."""
        for changes in (self.rows, self.revisions, self.records):
            for key in [key for key, new in changes.items() if new is None and key not in stored]:
                del changes[key]


class SqliteJournal[S, E]:
    """Saves a worker's state in SQLite for crash recovery. Use as an async context manager.

    Published events stay in their row for `DELIVERED_SECONDS`, because the row can be overwritten
    before the broker has received them.
    """

    def __init__(self, path: Path, state: type[S], effects: Any) -> None:
        self._store = Store(path)
        self._codec: Codec[S, E] = Codec(state, effects)
        self._threads = ThreadPoolExecutor(max_workers=1, thread_name_prefix="journal")
        self._checkpoint_thread = ThreadPoolExecutor(max_workers=1, thread_name_prefix="checkpoint")
        self._pending: _Batch[S, E] = _Batch()
        self._events: dict[str, list[tuple[float, E]]] = {}
        """By key, the recent events with their monotonic times."""
        self._finished: dict[str, float] = {}
        """When each key finished. Its row is deleted once its effects count as delivered."""
        self._writing: asyncio.Task[None] | None = None
        self._maintenance: asyncio.Task[None] | None = None
        self._behind_since: float | None = None
        self._needs_checkpoint = False
        self.problem = ""
        """The error from the last commit, or empty if it succeeded."""
        self.damage = ""
        """Describes damage until the operator deletes the quarantined copy; otherwise empty."""
        self._completeness = CompletenessFile(path)
        self._is_recovered = False
        self._epoch: int | None = None
        self.was_complete = True
        self.synced_connection = ""
        self.current_connection = ""
        """The last broker connection that has received this run's whole state, if any."""
        self.former_epoch = 0
        self.known: Mapping[str, Revision] = {}
        """The revision of each topic that the broker acknowledged before this process started."""

    @property
    def behind_seconds(self) -> float:
        """How long journal writes have been pending, or 0 if none are."""
        since = self._behind_since
        return 0.0 if since is None else time.monotonic() - since

    async def __aenter__(self) -> Self:
        """Open the journal. Raises `HostError` if the file is unusable."""
        await self._in_thread(self._store.open)
        await self._decode("history", await self._in_thread(self._store.history), _check_history)
        self.damage = await self._in_thread(self._store.describe_damage)
        await self._in_thread(self._completeness.open)
        self.was_complete = self._is_recovered = self._completeness.is_complete
        self.synced_connection = self._completeness.connection
        self.former_epoch = await self._in_thread(self._store.epoch)
        self.known = await self._in_thread(self._store.revisions)
        # Start the checkpoint thread now, because the host may run out of PIDs later.
        await self._in_thread(lambda: None, self._checkpoint_thread)
        self._maintenance = asyncio.create_task(self._run_maintenance())
        return self

    async def __aexit__(self, *_: object) -> None:
        await cancel_and_wait(self._maintenance)
        await self._flush_on_close()
        await self._in_thread(self._store.close)
        self._threads.shutdown(wait=False)
        self._checkpoint_thread.shutdown(wait=False)

    async def _flush_on_close(self) -> None:
        if self._pending:
            await self._wait_for_write()
        if self._writing is not None:
            await asyncio.wait([self._writing], timeout=CLOSE_SECONDS)
            await cancel_and_wait(self._writing)

    async def rows(self) -> Sequence[Row[S, E]]:
        encoded = await self._in_thread(self._store.rows)
        with pause_gc(len(encoded)):
            rows = [*(await self._decode("rows", encoded, self._decode_row)).values()]
        for row in rows:
            if row.state is None:
                self._finished.setdefault(row.key, time.monotonic())
        return rows

    def _decode_row(self, key: str, state: bytes | None, effects: bytes) -> Row[S, E]:
        row_state, row_effects = self._codec.read(state, effects)
        return Row(key=key, state=row_state, effects=row_effects)

    async def records(self) -> Mapping[str, OwnedMessage]:
        encoded = await self._in_thread(self._store.records)
        return await self._decode("records", encoded.items(), read_message)

    async def _decode[T](
        self, table: str, rows: Iterable[tuple[Any, ...]], decode: Callable[..., T]
    ) -> dict[str, T]:
        """Decode database rows by key, moving undecodable ones to a backup copy of the database."""
        decoded, reasons = {}, {}
        for key, *columns in rows:
            try:
                decoded[key] = decode(key, *columns)
            except ROW_DECODE_ERRORS as error:
                reasons[key] = str(error)
        if reasons:
            await self._in_thread(partial(self._store.set_aside, table, reasons))
            self.damage = await self._in_thread(self._store.describe_damage)
        return decoded

    async def commit(self, rows: Sequence[Row[S, E]]) -> None:
        for original in rows:
            row, records = split_records(original)
            self._pending.rows[row.key] = self._with_events(self._extract_history(row))
            self._pending.records |= {
                topic: msgspec.json.encode(message) for topic, message in records.items()
            }
        for row in rows:
            self._finished.pop(row.key, None)
            if row.state is None:
                self._finished[row.key] = time.monotonic()
        await self._wait_for_write()

    def note(self, revisions: Mapping[str, Revision | None], epoch: int | None = None) -> None:
        """Queue a write of each topic's broker-acknowledged message version, without waiting.

        This process's `epoch`, if given, is saved too.
        """
        self._pending.revisions.update(revisions)
        if epoch is not None:
            self._pending.epoch = self._epoch = epoch
        if self._pending:
            self._start_writer()

    def mark_recovered(self) -> None:
        if not self._is_recovered:
            self._is_recovered = True
            self.note({}, self._epoch)  # The next successful write renames the file.

    def hold(self, topic: str, message: OwnedMessage | None) -> None:
        text = None if message is None else msgspec.json.encode(without_revision(message))
        self._pending.records[topic] = text
        self._start_writer()

    def _start_writer(self) -> asyncio.Task[None]:
        if self._behind_since is None:
            self._behind_since = time.monotonic()
        if self._writing is None or self._writing.done():
            self._writing = asyncio.create_task(self._write())
        return self._writing

    async def _wait_for_write(self) -> None:
        """Write the pending changes, and wait until the oldest is `COMMIT_SECONDS` old.

        A stalled disk therefore delays a series of commits only once.
        """
        writing = self._start_writer()
        await asyncio.wait([writing], timeout=max(0.0, COMMIT_SECONDS - self.behind_seconds))
        if writing.done():
            writing.result()  # Disk errors are retried, so this raises only for a bug.

    async def _write(self) -> None:
        """Write until no changes are pending.

        A failed batch is merged with newer ones and retried.
        """
        while self._pending:
            batch, self._pending = self._pending, _Batch()
            started = time.monotonic()
            try:
                await self._in_thread(partial(self._write_batch, batch))
            except WRITE_ERRORS as error:
                self._pending = batch.merge(self._pending)
                if self._pending.rows or self._pending.records:
                    mark = partial(self._completeness.mark_incomplete, self.current_connection)
                    await self._in_thread(mark)
                self._report_failure(
                    await self._in_thread(partial(self._store.explain_failure, error))
                )
                with suppress(*WRITE_ERRORS):
                    stored = await self._in_thread(self._store.list_keys)
                    self._pending.drop_needless_deletions(stored)
                await asyncio.sleep(RETRY_SECONDS)
            else:
                if self.problem:
                    log.info("the journal is being written again", path=str(self._store.path))
                self.problem = ""
                self._behind_since = started
                self._needs_checkpoint = True
                if self._is_recovered and not (self._pending or self._completeness.is_complete):
                    await self._in_thread(self._completeness.mark_complete)
        self._behind_since = None

    def _write_batch(self, batch: _Batch[S, E]) -> None:
        """Encode a batch and write it to SQLite. Blocking."""
        rows = [row for row in batch.rows.values() if row is not None]
        self._store.write(
            [(row.key, *self._codec.write(row.state, row.effects)) for row in rows],
            batch.revisions,
            batch.epoch,
            batch.history.values(),
            batch.records,
            deleted=[key for key, row in batch.rows.items() if row is None],
        )

    def _report_failure(self, reason: str) -> None:
        if reason != self.problem:
            log.error("journal write failed; retrying", path=str(self._store.path), reason=reason)
        self.problem = reason

    def _extract_history(self, row: Row[S, E]) -> Row[S, E]:
        """Move a row's finished Evictions to the history table's write queue; return the rest.

        Both are written in the same transaction.
        """
        history = self._pending.history
        for effect in row.effects:
            if isinstance(effect, SaveToHistory):
                uid = effect.eviction.metadata.uid
                text = msgspec.json.encode(effect.eviction)
                history[uid] = HistoryEntry(uid=uid, seconds=time.time(), message=text)
        drop_oldest(history, HISTORY_MAX)
        remaining = tuple(effect for effect in row.effects if not isinstance(effect, SaveToHistory))
        return row if len(remaining) == len(row.effects) else replace(row, effects=remaining)

    def _with_events(self, row: Row[S, E]) -> Row[S, E]:
        """Return a row with its key's recent events added, which the broker may still lack."""
        now = time.monotonic()
        earlier = [
            (at, event)
            for at, event in self._events.pop(row.key, ())
            if now - at < DELIVERED_SECONDS
        ]
        fresh = [(now, effect) for effect in row.effects if isinstance(effect, Emit)]
        if events := [*earlier, *fresh][-EVENTS_MAX:]:
            self._events[row.key] = events
        return Row(
            key=row.key,
            state=row.state,
            effects=(*(event for _, event in earlier), *row.effects),
        )

    async def _run_maintenance(self) -> None:
        """Periodically prune and checkpoint the journal. Disk errors surface at the next commit."""
        while True:
            await asyncio.sleep(seconds_until_tick(MAINTENANCE_SECONDS))
            if self.damage or self._needs_checkpoint:  # A write may have set the file aside.
                self.damage = await self._in_thread(self._store.describe_damage)
            now = time.monotonic()
            finished = [key for key, at in self._finished.items() if now - at > DELIVERED_SECONDS]
            self._events = {
                key: events
                for key, events in self._events.items()
                if now - events[-1][0] < DELIVERED_SECONDS
            }
            if finished:
                for key in finished:
                    del self._finished[key]
                    self._pending.rows[key] = None
                await self._wait_for_write()
            if self._needs_checkpoint or self.problem:
                self._needs_checkpoint = False
                with suppress(*WRITE_ERRORS):
                    await self._in_thread(self._store.checkpoint, self._checkpoint_thread)
                    await self._in_thread(self._store.restart_log)

    async def _in_thread[T](
        self, function: Callable[[], T], threads: ThreadPoolExecutor | None = None
    ) -> T:
        return await asyncio.get_running_loop().run_in_executor(threads or self._threads, function)


def _check_history(_uid: str, message: bytes) -> None:
    msgspec.json.decode(message, type=Eviction)
