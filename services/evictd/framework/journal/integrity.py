"""Detect structural damage in a journal's SQLite file and recover its intact rows. Blocking.

Rows have no checksums, so damage that leaves them well-formed goes unnoticed.
"""

import sqlite3
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import closing
from pathlib import Path
from typing import Any

from evictd.bus.revision_counter import EPOCH_MAX
from evictd.system.storage import is_disk_error

SQLITE_ERRORS = (sqlite3.Error, UnicodeDecodeError)
"""Errors from SQLite. `UnicodeDecodeError` occurs when an error message quotes damaged bytes."""
DAMAGE_CODES = frozenset({sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB, sqlite3.SQLITE_ERROR})
"""Statements are fixed, so the generic error code means that the stored schema is wrong."""
DISK_CODES = frozenset(
    {sqlite3.SQLITE_FULL, sqlite3.SQLITE_IOERR, sqlite3.SQLITE_CANTOPEN, sqlite3.SQLITE_READONLY}
)
"""What SQLite reports on a disk that is full, read-only or out of inodes."""
PAYLOAD = bytes | str
COLUMNS: Mapping[str, Mapping[str, Any]] = {
    "rows": {"key": str, "state": PAYLOAD | None, "effects": PAYLOAD, "number": int},
    "marks": {"topic": str, "epoch": int, "rev": int},
    "records": {"topic": str, "message": PAYLOAD},
    "facts": {"name": str, "value": int},
    "history": {"uid": str, "seconds": float, "message": PAYLOAD},
}
"""Column types of each table, primary key first. SQLite does not enforce them."""


def is_damage(error: Exception) -> bool:
    """Whether the file's content caused the error, rather than a lock, permission or full disk."""
    code = getattr(error, "sqlite_errorcode", sqlite3.SQLITE_CORRUPT)
    return code & 0xFF in DAMAGE_CODES


def is_disk_failure(error: Exception) -> bool:
    """Whether the condition of the disk caused the error, so that a later attempt may succeed."""
    return is_disk_error(error) or getattr(error, "sqlite_errorcode", 0) & 0xFF in DISK_CODES


def check_integrity(connection: sqlite3.Connection) -> None:
    """Raise one of `SQLITE_ERRORS` if pages, indexes or column types are damaged."""
    (result,) = connection.execute("PRAGMA integrity_check(1)").fetchone()
    if result != "ok":
        raise sqlite3.DatabaseError(" ".join(str(result).split()))
    problems: list[str] = []
    for table in COLUMNS:
        for _ in scan(connection, table, problems.append):
            pass
    if problems:
        raise sqlite3.DatabaseError(problems[0])


def connect_read_only(path: Path, timeout: float = 0) -> sqlite3.Connection:
    """Open a journal that may be in use, truncated, or on a full or read-only disk.

    A cleanly closed journal has no write-ahead log. It is opened as immutable, because SQLite
    would otherwise create log files owned by the reader.
    """
    if not Path(f"{path}-wal").exists():
        return _connect_read_only(path, timeout, "&immutable=1")
    connection = _connect_read_only(path, timeout)
    try:
        connection.execute("PRAGMA user_version").fetchall()
    except SQLITE_ERRORS as error:
        if is_disk_failure(error):
            # The log's index cannot be created, so no writer is using one. In exclusive mode SQLite
            # builds it in memory. A read-only file cannot be locked for that mode.
            connection.close()
            connection = _connect_read_only(path, timeout, "&vfs=unix-none")
            connection.execute("PRAGMA locking_mode = EXCLUSIVE").fetchall()
    return connection


def _connect_read_only(path: Path, timeout: float, options: str = "") -> sqlite3.Connection:
    uri = f"{path.absolute().as_uri()}?mode=ro{options}"
    connection = sqlite3.connect(uri, timeout=timeout, uri=True)
    # Without this, SQLite rejects any file that is shorter than its header says.
    connection.execute("PRAGMA writable_schema = ON")
    return connection


def scan(
    connection: sqlite3.Connection, table: str, report: Callable[[str], None]
) -> Iterator[tuple[Any, ...]]:
    """Yield a table's intact rows and report the rest. A missing table is empty.

    A damaged page ends a scan, so the rows behind it are read from the other end.
    """
    columns = COLUMNS[table]
    select = f"SELECT {', '.join(columns)} FROM {table} ORDER BY 1"  # noqa: S608 - constants
    exists = "SELECT 1 FROM sqlite_master WHERE type = 'table' AND name = ?"
    connection.text_factory = _decode_text
    seen = set()
    for direction in ("ASC", "DESC"):
        try:
            if connection.execute(exists, (table,)).fetchone() is None:
                return
            for row in connection.execute(f"{select} {direction}"):
                if not all(map(_is_valid, row, columns.values(), strict=True)):
                    report(f"table {table}, key {row[0]!r:.200}: invalid column value")
                elif row[0] not in seen:
                    seen.add(row[0])
                    yield row
        except SQLITE_ERRORS as error:
            if not is_damage(error):
                raise
            report(f"table {table}: {error}")
        else:
            return


def copy_intact_rows(
    path: Path, target: sqlite3.Connection, tables: Iterable[str] = COLUMNS
) -> None:
    """Copy every row that can still be read into a new journal."""
    with closing(connect_read_only(path)) as source, target:
        target.execute("BEGIN IMMEDIATE")
        for table in tables:
            insert = f"INSERT INTO {table} VALUES ({', '.join('?' * len(COLUMNS[table]))})"  # noqa: S608 - constants
            target.executemany(insert, scan(source, table, lambda _problem: None))


def _is_valid(value: object, expected: Any) -> bool:
    in_range = not isinstance(value, int) or value < EPOCH_MAX + EPOCH_MAX // 2
    return isinstance(value, expected) and in_range  # counters need room to grow within 64 bits


def _decode_text(raw: bytes) -> str | bytes:
    """Return invalid UTF-8 as bytes, so that it invalidates one row instead of the whole query."""
    try:
        return raw.decode()
    except UnicodeDecodeError:
        return raw
