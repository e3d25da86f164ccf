"""Storing finished Evictions in the journal, and reading them while the worker runs."""

import asyncio
import sqlite3
import threading
from pathlib import Path
from typing import Any

import pytest
from msgspec import Struct

from evictd.core.effects import SaveToHistory
from evictd.core.errors import HostError
from evictd.framework.journal import sqlite
from evictd.framework.journal import store as journal_store
from evictd.framework.journal.interface import Row
from evictd.framework.journal.sqlite import SqliteJournal
from evictd.framework.journal.store import read_history, read_states
from evictd_schemas import Eviction, EvictionStatus, Metadata


class Count(Struct, frozen=True, kw_only=True):
    """A minimal worker state."""

    number: int


def save(uid: str, node: str = "edge-7") -> SaveToHistory:
    """Return the effect that adds an Eviction with this UID to the history."""
    status = EvictionStatus(node=node)
    return SaveToHistory(eviction=Eviction(metadata=Metadata(name=uid, uid=uid), status=status))


def finished_row(key: str, *effects: SaveToHistory) -> Row[Count, SaveToHistory]:
    """Return a row that has effects but no state."""
    return Row(key=key, state=None, effects=effects)


def open_journal(directory: Path) -> SqliteJournal[Count, SaveToHistory]:
    return SqliteJournal(directory / "journal", Count, SaveToHistory)


async def uids(path: Path) -> list[str]:
    """Return the UIDs in the history, newest first, using a separate read-only connection."""
    evictions = await asyncio.to_thread(read_history, path)
    return [eviction.metadata.uid for eviction in evictions]


async def test_history_outlives_the_target(tmp_path: Path) -> None:
    async with open_journal(tmp_path) as journal:
        await journal.commit([finished_row("a", save("1"))])
        assert await uids(tmp_path / "journal") == ["1"]
        await journal.commit([finished_row("b", save("2"))])
    assert await uids(tmp_path / "journal") == ["2", "1"]


async def test_history_effect_is_not_stored_for_replay(tmp_path: Path) -> None:
    async with open_journal(tmp_path) as journal:
        await journal.commit([Row(key="a", state=Count(number=1), effects=[save("1")])])
        (row,) = await journal.rows()
    assert row == Row(key="a", state=Count(number=1), effects=())


async def test_saving_a_uid_twice_keeps_the_first_entry(tmp_path: Path) -> None:
    async with open_journal(tmp_path) as journal:
        await journal.commit([finished_row("a", save("1"))])
        await journal.commit([finished_row("a", save("1", node="elsewhere"))])
    (only,) = await asyncio.to_thread(read_history, tmp_path / "journal")
    assert only.status.node == "edge-7"


async def test_history_survives_row_coalescing_on_a_full_disk(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sqlite, "RETRY_SECONDS", 0.01)
    full = threading.Event()
    full.set()
    write = journal_store.Store.write

    def refuse(store: journal_store.Store, *values: Any, **options: Any) -> None:
        if full.is_set():
            raise sqlite3.OperationalError("database or disk is full")
        write(store, *values, **options)

    monkeypatch.setattr(journal_store.Store, "write", refuse)
    async with open_journal(tmp_path) as journal:
        await journal.commit([finished_row("a", save("1"))])
        await journal.commit([finished_row("a", save("2"))])
        await journal.commit([Row(key="a", state=Count(number=7), effects=())])
        full.clear()
    assert sorted(await uids(tmp_path / "journal")) == ["1", "2"]
    assert await asyncio.to_thread(read_states, tmp_path / "journal", Count) == {
        "a": Count(number=7)
    }


async def test_oldest_entries_are_deleted_beyond_the_size_limit(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(journal_store, "HISTORY_MAX", 3)
    async with open_journal(tmp_path) as journal:
        for number in range(5):
            await journal.commit([finished_row("a", save(str(number)))])
    assert await uids(tmp_path / "journal") == ["4", "3", "2"]


async def test_entries_are_deleted_beyond_the_age_limit(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with open_journal(tmp_path) as journal:
        await journal.commit([finished_row("a", save("1"))])
        monkeypatch.setattr(journal_store, "HISTORY_SECONDS", -60.0)
        await journal.commit([finished_row("a", save("2"))])
    assert await uids(tmp_path / "journal") == []


def test_journal_without_tables_reads_as_empty(tmp_path: Path) -> None:
    sqlite3.connect(tmp_path / "journal").close()
    assert read_history(tmp_path / "journal") == []
    assert read_states(tmp_path / "journal", Count) == {}


def test_read_error_names_the_file(tmp_path: Path) -> None:
    with pytest.raises(HostError, match=r"absent cannot be read"):
        read_history(tmp_path / "absent")
    (tmp_path / "text").write_text("no database " * 100)
    with pytest.raises(HostError, match=r"text cannot be read: .* move it away"):
        read_history(tmp_path / "text")


def test_reading_creates_no_files(tmp_path: Path) -> None:
    store = journal_store.Store(tmp_path / "journal")
    store.open()
    store.write([("a", b'{"number": 1}', b"[]")], {}, None)
    store.close()
    before = sorted(path.name for path in tmp_path.iterdir())
    assert read_states(tmp_path / "journal", Count) == {"a": Count(number=1)}
    assert sorted(path.name for path in tmp_path.iterdir()) == before
