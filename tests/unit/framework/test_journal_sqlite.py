"""The SQLite journal across crashes and upgrades, and on full or slow disks."""

import asyncio
import json
import sqlite3
import subprocess
import sys
import threading
from contextlib import closing
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest
from msgspec import Struct
from tests.waiting import until

from evictd.bus.retained_loss_detection import Revision
from evictd.core.effects import Emit, Publish, Stop
from evictd.core.errors import HostError
from evictd.framework.journal import sqlite, store
from evictd.framework.journal.interface import Row
from evictd.framework.journal.sqlite import SqliteJournal
from evictd.messages.events import emit
from evictd_schemas import Eviction, PodReference, topics
from evictd_schemas.events.evictions import Evicted

NODE = "edge-7"
NOW = datetime(2026, 1, 1, tzinfo=UTC)


class Count(Struct, frozen=True, kw_only=True):
    """A minimal worker state."""

    number: int


Effects = Publish | Emit | Stop


def make_row(number: int, *effects: Publish | Emit | Stop) -> Row[Count, Effects]:
    return Row(key="a", state=Count(number=number), effects=effects)


def open_journal(directory: Path) -> SqliteJournal[Count, Effects]:
    return SqliteJournal(directory / "journal", Count, Effects)


def event(transition: str) -> Emit:
    return emit(
        Evicted(message="gone"),
        node=NODE,
        worker=topics.Role.CONTROLLER,
        time=NOW,
        about="uid",
        transition=transition,
    )


async def execute(journal: SqliteJournal[Count, Effects], statement: str) -> list[Any]:
    """Run SQL directly on the journal's connection, in the journal's thread."""
    return await journal._in_thread(
        lambda: journal._store._require_connection().execute(statement).fetchall()
    )


async def test_rows_and_their_effects_survive_a_restart(tmp_path: Path) -> None:
    publish = Publish(
        topic=topics.EVICTION.at(NODE, namespace="shop", name="web"), message=Eviction()
    )
    stop = Stop(pod=PodReference(namespace="shop", name="web", uid="u"), grace_seconds=None)
    row = make_row(3, publish, event("1"), stop)
    async with open_journal(tmp_path) as journal:
        await journal.commit([row])
    async with open_journal(tmp_path) as journal:
        assert await journal.rows() == [row]


async def test_earlier_events_are_kept_until_assumed_delivered(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The next step may be committed before the broker has received the event."""
    async with open_journal(tmp_path) as journal:
        await journal.commit([make_row(1, event("1"))])
        await journal.commit([make_row(2, event("2"))])
        assert (await journal.rows())[0].effects == (event("1"), event("2"))
        monkeypatch.setattr(sqlite, "DELIVERED_SECONDS", 0)
        await journal.commit([make_row(3)])
        assert (await journal.rows())[0].effects == ()


async def test_revisions_and_epoch_survive_a_restart(tmp_path: Path) -> None:
    async with open_journal(tmp_path) as journal:
        assert (journal.former_epoch, journal.known) == (0, {})
        journal.note({"kept": Revision(epoch=1, rev=2), "cleared": Revision(epoch=1, rev=1)}, 17)
        await journal.commit([make_row(1)])
        journal.note({"cleared": None})
    async with open_journal(tmp_path) as journal:
        assert (journal.former_epoch, journal.known) == (17, {"kept": Revision(epoch=1, rev=2)})


async def test_slow_commit_returns_early_and_reports_lag(
    tmp_path: Path,
) -> None:
    release = threading.Event()
    async with open_journal(tmp_path) as journal:
        journal._threads.submit(release.wait)
        for number in range(3):
            await journal.commit([make_row(number)])
        behind_seconds = journal.behind_seconds
        release.set()
        assert behind_seconds > 0
        await until(lambda: journal.behind_seconds == 0)
        assert [row.state for row in await journal.rows()] == [Count(number=2)]


async def test_writes_to_a_full_disk_are_retried_without_loss(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sqlite, "RETRY_SECONDS", 0.01)
    large = [Row(key=f"k{n}" * 400, state=Count(number=n), effects=()) for n in range(50)]
    async with open_journal(tmp_path) as journal:
        ((pages,),) = await execute(journal, "PRAGMA page_count")
        await execute(journal, f"PRAGMA max_page_count = {pages}")
        await journal.commit(large)
        await until(lambda: journal.problem)  # A commit does not wait for a slow write.
        assert journal.problem == "database or disk is full"
        assert journal.behind_seconds > 0
        await journal.commit([make_row(1)])
        await execute(journal, "PRAGMA max_page_count = 100000")
        await until(lambda: journal.behind_seconds == 0)
        assert journal.problem == ""
        assert len(await journal.rows()) == 51


async def test_keys_that_never_reach_a_full_disk_do_not_accumulate(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ("RETRY_SECONDS", "DELIVERED_SECONDS", "MAINTENANCE_SECONDS"):
        monkeypatch.setattr(sqlite, name, 0.01)
    async with open_journal(tmp_path) as journal:
        await journal.commit([make_row(1)])
        await until(lambda: journal.behind_seconds == 0)
        await execute(journal, "PRAGMA query_only = ON")
        await journal.commit([Row(key=key, state=None, effects=()) for key in "abc"])
        journal.note({"topic": None})
        await until(lambda: journal._pending.rows == {"a": None} and not journal._pending.revisions)
        await execute(journal, "PRAGMA query_only = OFF")
        await until(lambda: journal.behind_seconds == 0)
        assert await journal.rows() == []


def test_log_stays_bounded_without_a_pause_and_shrinks_after_one(tmp_path: Path) -> None:
    log, row = tmp_path / "journal-wal", bytes(100_000)
    with closing(store.Store(tmp_path / "journal")) as journal:
        journal.open()
        sizes = []
        for number in range(150):
            journal.write([(f"key-{number % 3}", row + bytes([number]) * number, b"[]")], {}, None)
            sizes.append(log.stat().st_size)
        assert store.LOG_BYTES_MAX < max(sizes) < store.LOG_BYTES_MAX + 3 * len(row)
        journal.checkpoint()
        journal.restart_log()
        assert log.stat().st_size <= store.LOG_BYTES_IDLE


def test_stalled_reader_cannot_make_the_log_grow(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(store, "BUSY_SECONDS", 0.01)
    with closing(store.Store(tmp_path / "journal")) as journal:
        journal.open()
        with closing(sqlite3.connect(journal.path, isolation_level=None)) as reader:
            reader.execute("BEGIN")
            reader.execute("SELECT * FROM rows").fetchall()
            journal.write([("large", bytes(store.LOG_BYTES_MAX), b"[]")], {}, None)
            with pytest.raises(HostError, match="another program keeps a transaction open"):
                journal.write([], {}, 7)
        journal.write([], {}, 7)
        assert journal.epoch() == 7


async def test_rows_with_missing_or_unknown_fields_are_read(tmp_path: Path) -> None:
    """After an upgrade, new fields get their default. After a downgrade, they are ignored."""

    class Later(Count, frozen=True, kw_only=True):
        """A later version's state."""

        word: str = "none"

    later = Row(key="b", state=Later(number=2, word="new"), effects=())
    async with SqliteJournal(tmp_path / "journal", Later, Effects) as journal:
        await journal.commit([later])
    async with open_journal(tmp_path) as former:
        assert [row.state for row in await former.rows()] == [Count(number=2)]
        await former.commit([make_row(1)])
    async with SqliteJournal(tmp_path / "journal", Later, Effects) as journal:
        states = {row.key: row.state for row in await journal.rows()}
    assert states == {"a": Later(number=1), "b": later.state}


async def test_newer_journal_format_is_rejected(tmp_path: Path) -> None:
    async with open_journal(tmp_path) as journal:
        await execute(journal, "PRAGMA user_version = 99")
    with pytest.raises(HostError, match="newer version of evictd"):
        async with open_journal(tmp_path):
            pass


async def test_existing_journal_is_opened_without_writing(tmp_path: Path) -> None:
    """This lets a killed responder restart when the disk is full."""
    async with open_journal(tmp_path) as journal:
        await journal.commit([make_row(1)])
    async with open_journal(tmp_path) as journal:
        assert [row.state for row in await journal.rows()] == [Count(number=1)]
        written = await asyncio.to_thread((tmp_path / "journal-wal").stat)
        assert written.st_size == 0


async def test_unwritable_directory_raises_host_error(tmp_path: Path) -> None:
    await asyncio.to_thread((tmp_path / "file").touch)
    with pytest.raises(HostError, match="cannot be used"):
        async with open_journal(tmp_path / "file"):
            pass


async def test_finished_keys_are_deleted_after_their_effects_are_delivered(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sqlite, "DELIVERED_SECONDS", 0.02)
    monkeypatch.setattr(sqlite, "MAINTENANCE_SECONDS", 0.01)
    async with open_journal(tmp_path) as journal:
        await journal.commit([Row(key="gone", state=None, effects=(event("1"),)), make_row(1)])

        async def one_is_left() -> bool:
            return len(await journal.rows()) == 1

        await until(one_is_left)
        assert [row.key for row in await journal.rows()] == ["a"]


async def test_write_ahead_log_is_checkpointed_periodically(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sqlite, "MAINTENANCE_SECONDS", 0.01)
    path = tmp_path / "journal"
    async with open_journal(tmp_path) as journal:
        await journal.commit([make_row(1)])
        size = (await asyncio.to_thread(path.stat)).st_size
        await journal.commit(
            [Row(key=f"k{n}" * 400, state=Count(number=n), effects=()) for n in range(50)]
        )

        async def has_grown() -> bool:
            return (await asyncio.to_thread(path.stat)).st_size > size

        await until(has_grown)


WRITER_SCRIPT = """
import asyncio, sys
from pathlib import Path
from evictd.core.effects import BusEffect
from evictd.framework.journal.interface import Row
from evictd.framework.journal.sqlite import SqliteJournal
from msgspec import Struct

class Count(Struct, frozen=True, kw_only=True):
    number: int

async def main():
    async with SqliteJournal(Path(sys.argv[1]), Count, BusEffect) as journal:
        for number in range(1_000_000):
            await journal.commit([Row(key="a", state=Count(number=number), effects=[])])
            if journal.behind_seconds == 0:
                print(number, flush=True)

asyncio.run(main())
"""


async def test_committed_rows_survive_sigkill(tmp_path: Path) -> None:
    def run() -> int:
        with subprocess.Popen(
            [sys.executable, "-c", WRITER_SCRIPT, tmp_path / "journal"], stdout=subprocess.PIPE
        ) as process:
            assert process.stdout is not None
            seen = [json.loads(process.stdout.readline()) for _ in range(200)]
            process.kill()
            rest = [json.loads(line) for line in process.stdout if line.endswith(b"\n")]
        return max([*seen, *rest])

    committed = await asyncio.to_thread(run)
    async with SqliteJournal(tmp_path / "journal", Count, Effects) as journal:
        (row,) = await journal.rows()
        assert row.state is not None
        assert row.state.number >= committed


async def test_journal_counts_as_incomplete_until_a_later_run_has_recovered(tmp_path, monkeypatch):
    monkeypatch.setattr(sqlite, "CLOSE_SECONDS", 0)
    async with open_journal(tmp_path) as journal:
        journal.current_connection = "7-2"
        await execute(journal, "PRAGMA query_only = true")
        await journal.commit([make_row(1)])
        await until(lambda: journal.problem)
    monkeypatch.undo()

    for recovers in (False, True):
        async with open_journal(tmp_path) as journal:
            assert (journal.was_complete, journal.synced_connection) == (False, "7-2")
            if recovers:
                journal.mark_recovered()
            await journal.commit([make_row(2)])

    async with open_journal(tmp_path) as journal:
        assert journal.was_complete
