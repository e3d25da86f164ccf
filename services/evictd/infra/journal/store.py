"""Blocking access to a journal's SQLite file.

`Store` is the worker's read-write connection, used by one thread at a time. With WAL mode and
`synchronous = NORMAL`, a killed process loses no commit, and a power failure loses only the most
recent ones.

The `read_*` functions serve the CLI. They open the file read-only, whether or not the worker is
running, and skip damaged rows after passing a description to `report`.
"""

import os
import sqlite3
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, TypeVar

import msgspec
import structlog
from msgspec import Struct

from evictd.core.errors import HostError
from evictd.infra.bus.retained_loss_detection import Revision
from evictd.infra.concurrency import DECODE_ERRORS
from evictd.infra.files import find_quarantined, quarantine, quarantine_path
from evictd.infra.journal.integrity import (
    COLUMNS,
    SQLITE_ERRORS,
    check_integrity,
    connect_read_only,
    copy_intact_rows,
    is_damage,
    scan,
)
from evictd_schemas import Event, Eviction

FORMAT = 1
"""The database schema version. A higher one means that a newer evictd wrote the file."""
HEADER_BYTES = 100
"""Size of the SQLite header. SQLite may silently treat a shorter file as a new database."""
BUSY_SECONDS = 5.0
"""How long to wait for a database lock, for example while the previous process exits."""
HISTORY_MAX = 2_000
"""Number of finished Evictions kept (a few kilobytes each). The oldest are deleted first."""
HISTORY_BYTES_MAX = 16 << 20
"""Total size of the unusually large ones, which cannot displace the others."""
HISTORY_SECONDS = 90 * 86_400.0
"""Maximum age of a finished Eviction in the history."""
RECOVERY_HINT = (
    "The file was not modified. Free disk space, use the evictd version that wrote it, or "
    "repair it. As a last resort, move it away; evictd then recovers its state from the "
    "broker"
)
"""Advice appended to errors about an unusable journal."""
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

S = TypeVar("S")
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
        self._in_memory = False
        self._recovery_problem = ""

    def open(self) -> None:
        """Open the file. If it is damaged, set it aside and continue with its intact rows.

        Raises `HostError` if the file is inaccessible or has a newer format.
        """
        try:
            self.path.parent.mkdir(parents=True, exist_ok=True)
            if self._is_truncated():
                self._rebuild("the file has no header")
            else:
                self._open_file()
        except OSError as error:
            raise self._unusable_error(error) from error
        except SQLITE_ERRORS as error:
            if not is_damage(error):
                raise self._unusable_error(error) from error
            self._rebuild(str(error))

    def _is_truncated(self) -> bool:
        return self.path.is_file() and self.path.stat().st_size < HEADER_BYTES

    def _open_file(self) -> None:
        os.close(os.open(self.path, os.O_CREAT | os.O_RDWR, 0o600))
        try:
            self._connection = self._connect()
            self._initialize(self._connection)
        except BaseException:
            self.close()
            if self._is_truncated():  # the next start would mistake it for a truncated journal
                self.path.unlink()
            raise

    def _rebuild(self, reason: str) -> None:
        """Replace a corrupt database file with a new one that holds its readable rows.

        Falls back to an in-memory database, because the disk may be full as well.
        """
        damaged = self.path
        try:
            damaged = quarantine(self.path, reason, sidecars=("-wal", "-shm"))
            self._open_file()
            copy_intact_rows(damaged, self._require_connection())
        except (OSError, *SQLITE_ERRORS) as error:
            self.close()
            self._recovery_failed(f"state is kept in memory until the next restart: {error}")
            self._in_memory = True
            self._connection = self._connect()
            self._connection.executescript(TABLES)
            with suppress(*SQLITE_ERRORS):
                copy_intact_rows(damaged, self._connection)
        self._initialize(self._require_connection())

    def set_aside(self, table: str, reasons: Mapping[str, str]) -> None:
        """Keep a copy of the journal, then delete the undecodable rows named by `reasons`.

        If the copy fails, the rows stay in place.
        """
        copy = quarantine_path(self.path)
        first = "{}: {}".format(*next(iter(reasons.items())))
        delete = f"DELETE FROM {table} WHERE {next(iter(COLUMNS[table]))} = ?"  # noqa: S608 - constants
        try:
            copy.touch(mode=0o600)
            with closing(sqlite3.connect(copy)) as target:
                self._require_connection().backup(target)
            with self._require_connection() as connection:
                connection.execute("BEGIN IMMEDIATE")
                connection.executemany(delete, [(key,) for key in reasons])
        except (OSError, sqlite3.Error) as error:
            with suppress(OSError):
                copy.unlink()
            self._recovery_failed(f"damaged rows were skipped ({first}) but not set aside: {error}")
            return
        log.error(
            "damaged journal rows set aside", kept_as=str(copy), count=len(reasons), first=first
        )

    def describe_damage(self) -> str:
        """Describe any corruption of the journal file for the operator; empty if there is none."""
        copies = find_quarantined(self.path.parent, self.path.name)
        kept = f"it is kept as {copies[-1]} (see `evictd doctor`)" if copies else ""
        return self._recovery_problem or kept

    def _recovery_failed(self, problem: str) -> None:
        self._recovery_problem = problem
        log.error("failed to repair damaged journal", path=str(self.path), problem=problem)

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
    ) -> None:
        """Write all changes in one transaction. On `sqlite3.Error`, nothing is written."""
        connection = self._require_connection()
        self._number += 1
        with connection:
            connection.execute("BEGIN IMMEDIATE")
            connection.executemany(
                "INSERT OR REPLACE INTO rows (key, state, effects, number) VALUES (?, ?, ?, ?)",
                [(*row, self._number) for row in rows],
            )
            connection.executemany(
                "INSERT OR REPLACE INTO marks (topic, epoch, rev) VALUES (?, ?, ?)",
                [
                    (topic, revision.epoch, revision.rev)
                    for topic, revision in revisions.items()
                    if revision
                ],
            )
            connection.executemany(
                "DELETE FROM marks WHERE topic = ?",
                [(topic,) for topic, revision in revisions.items() if revision is None],
            )
            if epoch is not None:
                connection.execute("INSERT OR REPLACE INTO facts VALUES ('epoch', ?)", (epoch,))
            if entries := tuple(history):
                _add_history(connection, entries)
            for topic, message in (records or {}).items():
                _write_record(connection, topic, message)

    def forget(self, keys: Iterable[str]) -> None:
        """Delete the rows with these keys if they are finished (`state` is NULL)."""
        with self._require_connection() as connection:
            connection.executemany(
                "DELETE FROM rows WHERE key = ? AND state IS NULL", [(key,) for key in keys]
            )

    def restart_log(self) -> None:
        """Make the first write after a checkpoint, which is the only one that waits for fsync."""
        self._require_connection().execute(f"PRAGMA user_version = {FORMAT}")

    def checkpoint(self) -> None:
        """Checkpoint the write-ahead log on a separate connection, so that commits do not wait."""
        connection = self._connect()
        try:
            connection.execute("PRAGMA wal_checkpoint(PASSIVE)").fetchall()
        finally:
            connection.close()

    def close(self) -> None:
        """Close the connection. SQLite checkpoints the write-ahead log if it was the last one."""
        if self._connection is not None:
            self._connection.close()
            self._connection = None

    def _connect(self) -> sqlite3.Connection:
        connection = sqlite3.connect(
            ":memory:" if self._in_memory else self.path,
            timeout=BUSY_SECONDS,
            isolation_level=None,
            check_same_thread=False,
        )
        try:
            connection.execute("PRAGMA journal_mode = WAL").fetchall()
            connection.execute("PRAGMA synchronous = NORMAL")
            connection.execute("PRAGMA wal_autocheckpoint = 0").fetchall()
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
        self._number = connection.execute("SELECT max(number) FROM rows").fetchone()[0] or 0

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
        return HostError(f"the journal {self.path} cannot be used: {cause}. {RECOVERY_HINT}")


def check_format(path: Path, version: int) -> None:
    """Raise `HostError` if the journal's schema is newer than this version of evictd supports."""
    if version > FORMAT:
        raise HostError(
            f"the journal {path} was written by a newer version of evictd (format "
            f"{version}; this version supports {FORMAT}). {RECOVERY_HINT}"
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


def _ignore(_problem: str) -> None:
    """Skip a damaged row silently."""


def read_history(path: Path, report: Report = _ignore, limit: int = HISTORY_MAX) -> list[Eviction]:
    """Return the finished Evictions, newest first. Raises `HostError` if the file is unreadable.

    A journal that predates the history table has none.
    """
    rows = sorted(_read_table(path, "history", report), key=lambda row: -row[1])
    messages = ((uid, message) for uid, _, message in rows[:limit])
    return [*_decode(messages, Eviction, report).values()]


def read_states(path: Path, state: type[S], report: Report = _ignore) -> dict[str, S]:
    """Read a worker's saved state for each object from its SQLite file. Raises `HostError`."""
    rows = _read_table(path, "rows", report)
    return _decode(((key, text) for key, text, *_ in rows if text is not None), state, report)


def read_events(path: Path, report: Report = _ignore) -> list[Event]:
    """Return the recent events stored in the journal's rows, oldest first. Raises `HostError`."""
    rows = sorted(_read_table(path, "rows", report), key=lambda row: row[3])
    steps = _decode(((key, text) for key, _, text, _ in rows), list[_EventEffect], report)
    effects = [effect for step in steps.values() for effect in step]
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
    except HostError as error:
        return str(error).removesuffix(f". {RECOVERY_HINT}")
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
        raise HostError(f"the journal {path} cannot be read: {error}. {RECOVERY_HINT}") from error


def _read_table(path: Path, table: str, report: Report) -> list[tuple[Any, ...]]:
    with _open(path) as connection:
        return [*scan(connection, table, report)]


def _decode(rows: Iterable[tuple[str, bytes]], kind: type[S], report: Report) -> dict[str, S]:
    decoded = {}
    for key, text in rows:
        try:
            decoded[key] = msgspec.json.decode(text, type=kind)
        except DECODE_ERRORS as error:
            report(f"key {key!r:.200}: {error}")
    return decoded
