"""Behavior shared by the in-memory and SQLite journals."""

from collections.abc import AsyncIterator
from datetime import UTC, datetime
from pathlib import Path

import pytest
from msgspec import Struct

from evictd.core.effects import BusEffect, Publish, Retract, WakeAt
from evictd.framework.journal.interface import Journal, MemoryJournal, Row
from evictd.framework.journal.sqlite import SqliteJournal
from evictd_schemas import Decision, Stopped, topics


class Count(Struct, frozen=True, kw_only=True):
    """A minimal worker state."""

    number: int


DECISION = Publish(
    topic=topics.DECISION.at("edge-7"),
    message=Decision(
        node="edge-7",
        epoch=1,
        rev=2,
        time=datetime(2026, 1, 1, tzinfo=UTC),
        sequence=3,
        mode="act",
        action="Wait",
        reason="",
    ),
)


RECORD = topics.STOPPED.at("edge-7", namespace="shop", name="web")


def make_stopped(attempts: int = 0, epoch: int = 0) -> Stopped:
    time = datetime(2026, 1, 1, tzinfo=UTC)
    return Stopped(uid="uid", time=time, attempts=attempts, epoch=epoch, rev=epoch)


@pytest.fixture(params=["memory", "sqlite"])
async def journal(
    request: pytest.FixtureRequest, tmp_path: Path
) -> AsyncIterator[Journal[Count, BusEffect]]:
    if request.param == "memory":
        yield MemoryJournal()
        return
    async with SqliteJournal(tmp_path / "journal", Count, BusEffect) as opened:
        yield opened


async def test_a_new_journal_is_empty(journal: Journal[Count, BusEffect]) -> None:
    assert list(await journal.rows()) == []


async def test_last_committed_row_of_a_key_is_returned(
    journal: Journal[Count, BusEffect],
) -> None:
    await journal.commit([Row(key="a", state=Count(number=1), effects=[WakeAt(boot_seconds=5)])])
    await journal.commit([Row(key="a", state=Count(number=2), effects=[DECISION])])
    rows = await journal.rows()
    assert [(row.key, row.state, list(row.effects)) for row in rows] == [
        ("a", Count(number=2), [DECISION])
    ]


async def test_rows_are_ordered_by_last_commit(
    journal: Journal[Count, BusEffect],
) -> None:
    """If two keys published on one topic, replay must end with the later message."""
    for key in ("a", "b", "a"):
        await journal.commit([Row(key=key, state=Count(number=1), effects=[])])
    assert [row.key for row in await journal.rows()] == ["b", "a"]


async def test_finished_key_keeps_its_last_effects(
    journal: Journal[Count, BusEffect],
) -> None:
    retract = Retract(topic=topics.DECISION.at("edge-7"))
    await journal.commit([Row(key="a", state=Count(number=1), effects=[])])
    await journal.commit([Row(key="a", state=None, effects=[retract])])
    assert [(row.state, list(row.effects)) for row in await journal.rows()] == [(None, [retract])]


async def test_finished_key_can_be_reused(journal: Journal[Count, BusEffect]) -> None:
    await journal.commit([Row(key="a", state=None, effects=[WakeAt(boot_seconds=1)])])
    await journal.commit([Row(key="a", state=Count(number=7), effects=[])])
    assert [row.state for row in await journal.rows()] == [Count(number=7)]


async def test_stopped_record_outlives_the_row_that_published_it(
    journal: Journal[Count, BusEffect],
) -> None:
    """The record is removed from the row's effects, so replay cannot publish an outdated copy."""
    publish = Publish(topic=RECORD, message=make_stopped())
    await journal.commit([Row(key="a", state=Count(number=1), effects=[publish, DECISION])])
    assert [list(row.effects) for row in await journal.rows()] == [[DECISION]]
    await journal.commit([Row(key="a", state=None, effects=[])])
    assert await journal.records() == {RECORD: make_stopped()}


async def test_record_can_be_updated_and_deleted_without_a_row(
    journal: Journal[Count, BusEffect],
) -> None:
    journal.hold(RECORD, make_stopped(attempts=1, epoch=7))
    await journal.commit([])
    assert await journal.records() == {RECORD: make_stopped(attempts=1)}
    journal.hold(RECORD, make_stopped(attempts=2))
    journal.hold(RECORD, None)
    await journal.commit([])
    assert await journal.records() == {}
    assert list(await journal.rows()) == []
