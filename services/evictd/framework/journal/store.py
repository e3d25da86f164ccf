"""Blocking access to a journal's SQLite file.

`Store` is the worker's read-write connection, used by one thread at a time. With WAL mode and
`synchronous = NORMAL`, a killed process loses no commit, and a power failure loses only the most
recent ones. If the disk is full or read-only at startup, the worker reads a copy in memory, and
each write first tries to open the file.

The `read_*` functions serve the CLI. They open the file read-only, whether or not the worker is
running, and skip damaged rows after passing a description to `report`.

The tables are `rows` (each object's state and last effects), `marks` (the revision of each topic
that the broker has acknowledged), `records` (retained messages that must survive a loss at the
broker), `facts` (the epoch) and `history` (finished Evictions). A damaged file is set aside, or
quarantined: it is renamed and kept for the operator.
"""

import os
import sqlite3
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import msgspec
import structlog
from msgspec import Struct

from evictd.bus.retained_loss_detection import Revision
from evictd.core.errors import HostError
from evictd.framework.journal.integrity import (
    COLUMNS,
    SQLITE_ERRORS,
    check_integrity,
    connect_read_only,
    copy_intact_rows,
    is_damage,
    is_disk_failure,
    scan,
)
from evictd.framework.journal.migrations import migrate_eviction
from evictd.system import storage
from evictd.system.concurrency import DECODE_ERRORS
from evictd.system.files import find_quarantined, quarantine, quarantine_path
from evictd_schemas import Event, Eviction

FORMAT = 1
"""The database schema version. A higher one means that a newer evictd wrote the file."""
HEADER_BYTES = 100
"""Size of the SQLite header. SQLite may silently treat a shorter file as a new database."""
BUSY_SECONDS = 5.0
"""How long to wait for a database lock, for example while the previous process exits."""
LOG_BYTES_MAX = 4 << 20
"""No transaction begins while the write-ahead log is larger than this."""
LOG_BYTES_IDLE = 256 << 10
"""What the write-ahead log keeps of its space after a checkpoint, for commits on a full disk."""
HISTORY_MAX = 2_000
"""Number of finished Evictions kept (a few kilobytes each). The oldest are deleted first."""
HISTORY_BYTES_MAX = 16 << 20
"""Total size of the unusually large Evictions. Only those are deleted when it is exceeded."""
HISTORY_SECONDS = 90 * 86_400.0
"""Maximum age of a finished Eviction in the history."""
RECOVERY_HINT = (
    "The file was not modified. Check its permissions, use the evictd version that wrote it, "
    "or repair it. As a last resort, move it away; evictd then recovers its state from the "
    "broker"
)
"""Advice appended to errors about an unusable journal."""
LOG_SUFFIXES = ("-wal", "-shm")
TABLES = """
CREATE TABLE IF NOT EXISTS rows (
    key TEXT PRIMARY KEY, state BLOB, effects BLOB NOT NULL, number INTEGER NOT NULL
) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS marks (
    topic TEXT PRIMARY KEY, epoch INTEGER NOT NULL, rev INTEGER NOT NULL
) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS records (
    topic TEXT PRIMARY KEY, message BLOB NOT NULL
) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS facts (name TEXT PRIMARY KEY, value INTEGER NOT NULL) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS history (
    uid TEXT PRIMARY KEY, seconds REAL NOT NULL, message BLOB NOT NULL
) WITHOUT ROWID;
CREATE INDEX IF NOT EXISTS history_by_age ON history (seconds);
"""

EncodedRow = tuple[str, bytes | None, bytes]
"""A journal row's key, JSON state and JSON effects."""

WRITE_ERRORS = (OSError, HostError, *SQLITE_ERRORS)
"""What a write raises if it fails."""

Report = Callable[[str], None]

log = structlog.get_logger(__name__)


@dataclass(frozen=True, kw_only=True)
class HistoryEntry:
    """A finished Eviction as JSON. `seconds` is the Unix time at which it was recorded."""

    uid: str
    seconds: float
    message: bytes


class Store:
    """The read-write connection to one journal file."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self._connection: sqlite3.Connection | None = None
        self._number = 0
        self._is_copy = False
        """Whether the connection is to a copy in memory, because the file cannot be written."""
        self._damaged: Path | None = None
        """The quarantined file whose intact rows are not yet in a new one."""
        self._recovery_problem = ""
        self._checkpointing = threading.Lock()

    def open(self) -> None:
        """Open the file. If it is damaged, set it aside and continue with its intact rows.

        Raises `HostError` if the file is inaccessible or has a newer format.
        """
        try:
            try:
                self._connection = self._open_or_rebuild()
            except (OSError, *SQLITE_ERRORS) as error:
                if not (is_disk_failure(error) or self._recovery_problem):
                    raise
                self._connection, self._is_copy = self._copy_to_memory(), True
        except (OSError, *SQLITE_ERRORS) as error:
            raise self._unusable_error(error) from error

    def _open_or_rebuild(self) -> sqlite3.Connection:
        self.path.parent.mkdir(mode=storage.DIRECTORY_MODE, parents=True, exist_ok=True)
        reason = "the file has no header"
        if not self._is_truncated():
            try:
                return self._open_file()
            except SQLITE_ERRORS as error:
                if not is_damage(error):
                    raise
                reason = str(error)
        self._recovery_problem = "its intact rows are kept in memory until it can be replaced"
        self._damaged = quarantine(self.path, reason, sidecars=LOG_SUFFIXES)
        return self._open_file()

    def _is_truncated(self) -> bool:
        return self.path.is_file() and self.path.stat().st_size < HEADER_BYTES

    def _open_file(self) -> sqlite3.Connection:
        is_new = not self.path.exists()
        os.close(os.open(self.path, os.O_CREAT | os.O_RDWR, 0o600))
        try:
            with ExitStack() as on_failure:
                connection = on_failure.enter_context(closing(self._connect()))
                self._initialize(connection)
                on_failure.pop_all()
        except BaseException:
            if is_new:  # The next attempt would mistake it for a damaged journal.
                for suffix in ("", *LOG_SUFFIXES):
                    Path(f"{self.path}{suffix}").unlink(missing_ok=True)
            raise
        return connection

    def _copy_to_memory(self) -> sqlite3.Connection:
        """Copy what a worker reads at startup. It does not need the history."""
        connection = sqlite3.connect(":memory:", isolation_level=None, check_same_thread=False)
        connection.executescript(TABLES)
        if (source := self._damaged or self.path).exists():
            try:
                with closing(connect_read_only(source)) as file:
                    check_format(self.path, file.execute("PRAGMA user_version").fetchone()[0])
                copy_intact_rows(source, connection, COLUMNS.keys() - {"history"})
            except BaseException as error:
                if not isinstance(error, SQLITE_ERRORS) or not is_damage(error):
                    connection.close()
                    raise
        return connection

    def _get_writer(self) -> sqlite3.Connection:
        """Return the connection to the file, with a log that has room for a transaction."""
        if self._is_copy:
            connection = self._open_or_rebuild()
            self.close()
            self._connection, self._is_copy = connection, False
        connection = self._require_connection()
        if Path(f"{self.path}-wal").stat().st_size > LOG_BYTES_MAX:
            # Constant commits keep the periodic checkpoint from ever catching up.
            with self._checkpointing:
                is_blocked, *_ = connection.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchone()
            if is_blocked:
                raise HostError(f"another program keeps a transaction open on {self.path}")
        return connection

    def explain_failure(self, error: Exception) -> str:
        """Return why a write failed. SQLite reports most conditions as an I/O error."""
        reason = storage.describe_disk(self.path) if is_disk_failure(error) else ""
        return reason or storage.explain_error(self.path, error)

    def set_aside(self, table: str, reasons: Mapping[str, str]) -> None:
        """Keep a copy of the journal, then delete the undecodable rows named by `reasons`.

        If the copy fails, the rows stay in place.
        """
        copy = quarantine_path(self.path)
        first = "{}: {}".format(*next(iter(reasons.items())))
        delete = f"DELETE FROM {table} WHERE {next(iter(COLUMNS[table]))} = ?"  # noqa: S608 - constants
        try:
            connection = self._get_writer()
            copy.touch(mode=0o600)
            with closing(sqlite3.connect(copy)) as target:
                connection.backup(target)
            with connection:
                connection.execute("BEGIN IMMEDIATE")
                connection.executemany(delete, [(key,) for key in reasons])
        except WRITE_ERRORS as error:
            with suppress(OSError):
                copy.unlink()
            problem = f"damaged rows were skipped ({first}) but not set aside: {error}"
            log.error("failed to repair damaged journal", path=str(self.path), problem=problem)  # noqa: TRY400 - not a bug
            self._recovery_problem = problem
            return
        log.error(
            "damaged journal rows set aside", kept_as=str(copy), count=len(reasons), first=first
        )

    def describe_damage(self) -> str:
        """Describe any corruption of the journal file for the operator; empty if there is none."""
        copies = find_quarantined(self.path.parent, self.path.name)
        kept = f"it is kept as {copies[-1]} (see `evictd doctor`)" if copies else ""
        return self._recovery_problem or kept

    def history(self) -> list[tuple[str, bytes]]:
        """Return the UID and JSON of each finished Eviction."""
        return self._fetch_all("SELECT uid, message FROM history")

    def rows(self) -> list[EncodedRow]:
        """Return the encoded rows in order of their last commit."""
        return self._fetch_all("SELECT key, state, effects FROM rows ORDER BY number, key")

    def records(self) -> dict[str, bytes]:
        """Return the saved retained messages as JSON, by topic."""
        return dict(self._fetch_all("SELECT topic, message FROM records"))

    def revisions(self) -> dict[str, Revision]:
        """Return the last revision that the broker acknowledged for each of the worker's topics."""
        rows = self._fetch_all("SELECT topic, epoch, rev FROM marks")
        return {topic: Revision(epoch=epoch, rev=rev) for topic, epoch, rev in rows}

    def epoch(self) -> int:
        """Return the epoch that the previous run saved, or 0."""
        rows = self._fetch_all("SELECT value FROM facts WHERE name = 'epoch'")
        return int(rows[0][0]) if rows else 0

    def write(
        self,
        rows: Iterable[EncodedRow],
        revisions: Mapping[str, Revision | None],
        epoch: int | None,
        history: Iterable[HistoryEntry] = (),
        records: Mapping[str, bytes | None] | None = None,
        *,
        deleted: Iterable[str] = (),
    ) -> None:
        """Write all changes in one transaction. On one of `WRITE_ERRORS`, nothing is written.

        `deleted` has the keys of the rows to delete.
        """
        connection = self._get_writer()
        self._number += 1
        changes: dict[str, list[tuple[Any, ...]]] = {
            "DELETE FROM rows WHERE key = ?": [(key,) for key in deleted],
            "INSERT OR REPLACE INTO rows (key, state, effects, number) VALUES (?, ?, ?, ?)": [
                (*row, self._number) for row in rows
            ],
            "INSERT OR REPLACE INTO marks (topic, epoch, rev) VALUES (?, ?, ?)": [
                (topic, revision.epoch, revision.rev)
                for topic, revision in revisions.items()
                if revision
            ],
            "DELETE FROM marks WHERE topic = ?": [
                (topic,) for topic, revision in revisions.items() if revision is None
            ],
        }

        with connection:
            connection.execute("BEGIN IMMEDIATE")
            for statement, parameters in changes.items():
                if parameters:
                    connection.executemany(statement, parameters)
            if epoch is not None:
                connection.execute("INSERT OR REPLACE INTO facts VALUES ('epoch', ?)", (epoch,))
            if entries := tuple(history):
                _add_history(connection, entries)
            for topic, message in (records or {}).items():
                _write_record(connection, topic, message)

    def list_keys(self) -> set[str]:
        """Return the keys of all rows, and the topics of all revisions and records."""
        keys = "SELECT key FROM rows UNION SELECT topic FROM marks UNION SELECT topic FROM records"
        return {key for (key,) in self._fetch_all(keys)}

    def restart_log(self) -> None:
        """Make the first write after a checkpoint, so that no commit has to.

        That write restarts the log, and is the only one that waits for fsync.
        """
        self._require_connection().execute(f"PRAGMA user_version = {FORMAT}")

    def checkpoint(self) -> None:
        """Checkpoint the write-ahead log on a separate connection, so that commits do not wait."""
        if not self._is_copy:
            with self._checkpointing, closing(self._connect()) as connection:
                connection.execute("PRAGMA wal_checkpoint(PASSIVE)").fetchall()

    def close(self) -> None:
        """Close the connection. SQLite checkpoints the write-ahead log if it was the last one."""
        if self._connection is not None:
            self._connection.close()
            self._connection = None

    def _connect(self) -> sqlite3.Connection:
        connection = sqlite3.connect(
            self.path, timeout=BUSY_SECONDS, isolation_level=None, check_same_thread=False
        )
        try:
            connection.execute("PRAGMA journal_mode = WAL").fetchall()
            connection.execute("PRAGMA synchronous = NORMAL")
            connection.execute("PRAGMA wal_autocheckpoint = 0").fetchall()
            connection.execute(f"PRAGMA journal_size_limit = {LOG_BYTES_IDLE}").fetchall()
        except BaseException:
            connection.close()
            raise
        return connection

    def _initialize(self, connection: sqlite3.Connection) -> None:
        version = connection.execute("PRAGMA user_version").fetchone()[0]
        check_format(self.path, version)
        check_integrity(connection)
        connection.executescript(TABLES)
        if version != FORMAT:  # Avoid a write, so that the journal opens on a full disk.
            connection.execute(f"PRAGMA user_version = {FORMAT}")
        if self._damaged is not None:
            self._salvage(self._damaged, connection)
        self._number = connection.execute("SELECT max(number) FROM rows").fetchone()[0] or 0

    def _salvage(self, damaged: Path, connection: sqlite3.Connection) -> None:
        try:
            copy_intact_rows(damaged, connection)
        except SQLITE_ERRORS as error:
            if damaged.exists() and not is_damage(error):
                raise
        self._damaged, self._recovery_problem = None, ""

    def _fetch_all(self, statement: str) -> list[Any]:
        try:
            return self._require_connection().execute(statement).fetchall()
        except sqlite3.Error as error:
            raise self._unusable_error(error) from error

    def _require_connection(self) -> sqlite3.Connection:
        if self._connection is None:
            raise HostError(f"the journal {self.path} is not open")
        return self._connection

    def _unusable_error(self, cause: object) -> HostError:
        return UnusableJournalError(f"the journal {self.path} cannot be used: {cause}")


class UnusableJournalError(HostError):
    """A journal cannot be opened. The message adds the way to recover to the `problem`."""

    def __init__(self, problem: str) -> None:
        super().__init__(f"{problem}. {RECOVERY_HINT}")
        self.problem = problem


def check_format(path: Path, version: int) -> None:
    """Raise `HostError` if the journal's schema is newer than this version of evictd supports."""
    if version > FORMAT:
        raise UnusableJournalError(
            f"the journal {path} was written by a newer version of evictd (format "
            f"{version}; this version supports {FORMAT})"
        )


def _write_record(connection: sqlite3.Connection, topic: str, message: bytes | None) -> None:
    if message is None:
        connection.execute("DELETE FROM records WHERE topic = ?", (topic,))
    else:
        connection.execute("INSERT OR REPLACE INTO records VALUES (?, ?)", (topic, message))


def _add_history(connection: sqlite3.Connection, entries: tuple[HistoryEntry, ...]) -> None:
    """Insert the entries whose UIDs are new, then apply the age and size limits."""
    connection.executemany(
        "INSERT OR IGNORE INTO history (uid, seconds, message) VALUES (?, ?, ?)",
        [(entry.uid, entry.seconds, entry.message) for entry in entries],
    )
    connection.execute(
        "DELETE FROM history WHERE seconds < ? OR uid IN "
        "(SELECT uid FROM history ORDER BY seconds DESC LIMIT -1 OFFSET ?)",
        (time.time() - HISTORY_SECONDS, HISTORY_MAX),
    )
    usual_bytes = HISTORY_BYTES_MAX // HISTORY_MAX
    if any(len(entry.message) > usual_bytes for entry in entries):
        connection.execute(
            "DELETE FROM history WHERE uid IN (SELECT uid FROM "
            "(SELECT uid, sum(length(message)) OVER (ORDER BY seconds DESC, uid) AS total "
            "FROM history WHERE length(message) > ?) WHERE total > ?)",
            (usual_bytes, HISTORY_BYTES_MAX),
        )


def read_history(
    path: Path, report: Report = lambda _problem: None, limit: int = HISTORY_MAX
) -> list[Eviction]:
    """Return the finished Evictions, newest first. Raises `HostError` if the file is unreadable.

    A journal that predates the history table has none.
    """
    rows = sorted(_read_table(path, "history", report), key=lambda row: -row[1])
    messages = ((uid, message) for uid, _, message in rows[:limit])
    return [migrate_eviction(item) for item in _decode(messages, Eviction, report).values()]


def read_states[S](
    path: Path, state: type[S], report: Report = lambda _problem: None
) -> dict[str, S]:
    """Read a worker's saved state for each object from its SQLite file. Raises `HostError`."""
    rows = _read_table(path, "rows", report)
    return _decode(((key, text) for key, text, *_ in rows if text is not None), state, report)


def read_events(path: Path, report: Report = lambda _problem: None) -> list[Event]:
    """Return the recent events stored in the journal's rows, oldest first. Raises `HostError`."""
    rows = sorted(_read_table(path, "rows", report), key=lambda row: row[3])
    steps = _decode(((key, text) for key, _, text, _ in rows), list[_EventEffect], report)
    effects = [*step for step in steps.values()]
    events = {effect.event.id: effect.event for effect in effects if effect.event is not None}
    return sorted(events.values(), key=lambda event: event.time)


def journal_problem(path: Path, state: type[Any]) -> str | None:
    """Describe the first problem in a journal, or return None if there is none."""
    problems: list[str] = []
    try:
        with _open(path) as connection:
            check_integrity(connection)
        read_states(path, state, problems.append)
        read_events(path, problems.append)
        read_history(path, problems.append)
    except UnusableJournalError as error:
        return error.problem
    except HostError as error:
        return str(error)
    return f"the journal {path} is damaged: {problems[0]}" if problems else None


class _EventEffect(Struct, frozen=True, kw_only=True):
    """Extracts the event from an action saved in the journal; None if it publishes no event."""

    event: Event | None = None


@contextmanager
def _open(path: Path) -> Iterator[sqlite3.Connection]:
    try:
        with closing(connect_read_only(path, BUSY_SECONDS)) as connection:
            check_format(path, connection.execute("PRAGMA user_version").fetchone()[0])
            yield connection
    except SQLITE_ERRORS as error:
        raise UnusableJournalError(f"the journal {path} cannot be read: {error}") from error


def _read_table(path: Path, table: str, report: Report) -> list[tuple[Any, ...]]:
    with _open(path) as connection:
        return [*scan(connection, table, report)]


def _decode[S](rows: Iterable[tuple[str, bytes]], kind: type[S], report: Report) -> dict[str, S]:
    decoded = {}
    for key, text in rows:
        try:
            decoded[key] = msgspec.json.decode(text, type=kind)
        except DECODE_ERRORS as error:
            report(f"key {key!r:.200}: {error}")
    return decoded
