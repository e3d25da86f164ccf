"""A damaged journal is kept, reported and replaced by its readable part."""

import asyncio
import random
import sqlite3
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import msgspec
import pytest
from tests.waiting import until

from evictd.bus.retained_loss_detection import Revision
from evictd.core.effects import BusEffect
from evictd.core.errors import HostError
from evictd.framework.journal import sqlite, store
from evictd.framework.journal.integrity import COLUMNS
from evictd.framework.journal.interface import Row
from evictd.framework.journal.sqlite import SqliteJournal
from evictd.framework.journal.store import HistoryEntry, Store
from evictd.interfaces.views.reports import history
from evictd.system.files import find_quarantined
from evictd_schemas import Eviction, Metadata
from evictd_schemas.configuration import Configuration

HISTORY_ROWS = 100
PAGE = 4096


@pytest.fixture
def path(tmp_path: Path) -> Path:
    """Return a journal with the rows `a` and `b` and several pages of history."""
    store = Store(tmp_path / "controller.journal")
    store.open()
    message = msgspec.json.encode(Eviction(metadata=Metadata(name="x" * 200)))
    history = [
        HistoryEntry(uid=f"{n:03}", seconds=1e10, message=message) for n in range(HISTORY_ROWS)
    ]
    store.write(
        [("a", b"1", b"[]"), ("b", b"2", b"[]")], {"t": Revision(epoch=1, rev=1)}, 5, history
    )
    store.close()
    return store.path


def execute(path: Path, statement: str) -> list[tuple[object, ...]]:
    with closing(sqlite3.connect(path, isolation_level=None)) as connection:
        connection.text_factory = bytes
        return connection.execute(statement).fetchall()


def restart(path: Path) -> tuple[set[str], str]:
    """Load the journal as a worker does and add the row `new`. Return loaded keys and damage."""

    async def run() -> tuple[set[str], str]:
        async with SqliteJournal(path, int, BusEffect) as journal:
            keys = {row.key for row in await journal.rows()}
            await journal.records()
            await journal.commit([Row(key="new", state=3, effects=())])
            await until(lambda: journal.behind_seconds == 0 or journal.problem)
            return keys, journal.damage

    return asyncio.run(run())


@pytest.mark.parametrize(
    ("damage", "survivors"),
    [
        pytest.param(lambda _: b"", set(), id="empty"),
        pytest.param(lambda data: data[:1], set(), id="one byte"),
        pytest.param(lambda data: data[:100], set(), id="header only"),
        pytest.param(lambda data: bytes(len(data)), set(), id="zeroed"),
        pytest.param(lambda data: data[:16] + b"\xff" * 84 + data[100:], set(), id="bad header"),
        pytest.param(lambda data: data[:-PAGE], {"a", "b"}, id="truncated"),
        pytest.param(lambda data: data.replace(b"rev INT", b"\xff(v INT"), {"a", "b"}, id="schema"),
    ],
)
def test_damaged_file_is_kept_and_replaced(
    path: Path, damage: Callable[[bytes], bytes], survivors: set[str]
) -> None:
    content = damage(path.read_bytes())
    path.write_bytes(content)
    keys, report = restart(path)
    (copy,) = find_quarantined(path.parent)
    assert (keys, copy.read_bytes()) == (survivors, content)
    assert str(copy) in report
    assert restart(path) == (survivors | {"new"}, report)


@pytest.mark.parametrize(
    ("table", "change", "survivors"),
    [
        ("rows", "UPDATE rows SET effects = '[' WHERE key = 'a'", "b"),
        ("rows", """UPDATE rows SET effects = '[{"type":"Unknown"}]' WHERE key = 'a'""", "b"),
        ("rows", "UPDATE rows SET state = '{}' WHERE key = 'a'", "b"),
        ("rows", "UPDATE rows SET state = 7 WHERE key = 'a'", "b"),
        ("rows", "UPDATE rows SET number = 'x' WHERE key = 'a'", "b"),
        ("rows", "UPDATE rows SET key = CAST(x'ff' AS TEXT) WHERE key = 'a'", "b"),
        ("marks", "UPDATE marks SET rev = 'x'", "ab"),
        ("marks", "ALTER TABLE marks RENAME COLUMN rev TO other", "ab"),
        ("facts", "UPDATE facts SET value = 9223372036854775807", "ab"),
        ("records", "INSERT INTO records VALUES ('unknown', '{}')", "ab"),
        ("history", "UPDATE history SET message = x'00' WHERE uid = '007'", "ab"),
    ],
)
def test_damaged_row_is_kept_and_other_rows_survive(
    path: Path, table: str, change: str, survivors: str
) -> None:
    select = f"SELECT * FROM {table}"  # noqa: S608 - test parameter
    execute(path, change)
    before = execute(path, select)
    keys, report = restart(path)
    (copy,) = find_quarantined(path.parent)
    assert (keys, execute(copy, select)) == (set(survivors), before)
    assert copy.stat().st_mode & 0o007 == 0
    assert restart(path) == ({*survivors, "new"}, report)
    assert store.journal_problem(path, int) is None


@pytest.mark.parametrize("seed", range(20))
def test_random_damage_leaves_a_writable_journal(path: Path, seed: int) -> None:
    generator = random.Random(seed)  # noqa: S311 - reproducible test data
    content = bytearray(path.read_bytes())
    for _ in range(generator.choice((3, 30, 300))):
        content[generator.randrange(100, len(content))] = generator.randrange(256)
    path.write_bytes(content)
    restart(path)
    assert "new" in restart(path)[0]


def test_every_column_is_checked_and_recovered(path: Path) -> None:
    query = "SELECT t.name, c.name FROM sqlite_master t, pragma_table_info(t.name) c"
    known = {(table.encode(), name.encode()) for table in COLUMNS for name in COLUMNS[table]}
    assert set(execute(path, query)) == known


def test_locked_journal_is_not_set_aside(path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(store, "BUSY_SECONDS", 0)
    with closing(sqlite3.connect(path)) as other:
        other.executescript("PRAGMA locking_mode = EXCLUSIVE; BEGIN EXCLUSIVE")
        with pytest.raises(HostError, match="locked"):
            restart(path)
    assert restart(path) == ({"a", "b"}, "")


def test_worker_starts_if_file_cannot_be_replaced(
    path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("evictd.system.files.quarantine_path", lambda _: path / "impossible")
    path.write_bytes(path.read_bytes()[:-PAGE])
    keys, report = restart(path)
    assert keys == {"a", "b"}
    assert "kept in memory" in report


def test_row_stays_if_it_cannot_be_copied(path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(store, "quarantine_path", lambda _: path / "impossible")
    execute(path, "UPDATE rows SET state = '{' WHERE key = 'a'")
    keys, report = restart(path)
    assert (keys, execute(path, "SELECT state FROM rows WHERE key = 'a'")) == ({"b"}, [(b"{",)])
    assert "not set aside" in report


async def test_deleting_the_copy_clears_the_report(
    path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sqlite, "MAINTENANCE_SECONDS", 0.01)
    await asyncio.to_thread(path.write_bytes, b"")
    async with SqliteJournal(path, int, BusEffect) as journal:
        assert journal.damage
        (copy,) = await asyncio.to_thread(find_quarantined, path.parent)
        await asyncio.to_thread(copy.unlink)
        await until(lambda: not journal.damage)


@pytest.mark.parametrize("value", ["'{'", "7", "CAST(x'ff' AS TEXT)"])
def test_history_skips_damaged_rows(
    path: Path, value: str, capsys: pytest.CaptureFixture[str]
) -> None:
    execute(path, f"UPDATE history SET message = {value} WHERE uid = '007'")  # noqa: S608 - test parameter
    assert len(history.read_finished_evictions(path)) == HISTORY_ROWS - 1
    assert "'007'" in capsys.readouterr().err


def test_history_reads_both_sides_of_a_damaged_page(path: Path) -> None:
    content = bytearray(path.read_bytes())
    start = len(content) - 5 * PAGE
    content[start : start + PAGE] = bytes(PAGE)
    path.write_bytes(content)
    assert HISTORY_ROWS - 20 < len(history.read_finished_evictions(path)) < HISTORY_ROWS


def test_history_uses_the_controller_volume(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("EVICTD_WORKER_STATE", "/state")
    assert history.find_controller_journal(Configuration()) == Path(
        "/state/controller/controller.journal"
    )
