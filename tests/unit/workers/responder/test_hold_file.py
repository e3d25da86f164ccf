"""Tests for parsing and reading the hold file."""

import asyncio
import os
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from evictd.core.protocol.holds import find_hold
from evictd.core.time import add_seconds
from evictd.messages.validation.operator_commands import FILE_HOLD_SECONDS_MAX, parse_hold_file
from evictd.system import files
from evictd.system.clock import SystemClock
from evictd.system.concurrency import in_thread
from evictd.workers.responder import hold_file
from evictd.workers.responder.hold_file import Holds
from evictd_schemas import OperatorCommand

MODIFIED = datetime(2026, 1, 1, tzinfo=UTC)
DAY = MODIFIED + timedelta(seconds=FILE_HOLD_SECONDS_MAX)


def hold(
    target: str | None = None, *, until: datetime = DAY, hard: bool = False
) -> OperatorCommand:
    return OperatorCommand(verb="Hold", target=target, until=until, include_hard=hard)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("", (hold(),)),
        ("\n", (hold(),)),
        ("90m\n", (hold(until=MODIFIED + timedelta(minutes=90)),)),
        ("2026-01-01T18:00:00Z", (hold(until=MODIFIED + timedelta(hours=18)),)),
        ("2026-01-01T18:00:00+02:00", (hold(until=MODIFIED + timedelta(hours=16)),)),
        ("2026-01-01T18:00:00", (hold(until=MODIFIED + timedelta(hours=18)),)),
        ("tonight", (hold(),)),
        ("999999999h", (hold(),)),
        ("{not json", (hold(),)),
        ("[" * 60_000, (hold(),)),
        (
            '{"verb": "Hold", "target": "shop/web", "includeHard": true}',
            (hold("shop/web", hard=True),),
        ),
        (
            '[{"verb": "Hold", "target": "a/b"}, {"verb": "Hold", "target": "a/c"}]',
            (hold("a/b"), hold("a/c")),
        ),
        ('[{"verb": "Forget", "target": "a/b"}]', ()),
        ("[]", ()),
    ],
)
def test_accepted_formats(text: str, expected: tuple[OperatorCommand, ...]) -> None:
    """Unparseable content holds the whole node, since the operator clearly intended a hold."""
    assert parse_hold_file(text, MODIFIED) == expected


def test_hold_blocks_hard_stops_only_with_include_hard() -> None:
    everything, one = hold(), hold("shop/web", hard=True)
    assert find_hold((everything,), "shop/web", hard=False, utc=MODIFIED) is everything
    assert find_hold((everything,), "shop/web", hard=True, utc=MODIFIED) is None
    assert find_hold((everything, one), "shop/web", hard=True, utc=MODIFIED) is one
    assert find_hold((one,), "shop/db", hard=False, utc=MODIFIED) is None
    assert find_hold((everything,), "shop/web", hard=False, utc=DAY) is None


async def test_file_is_reread_for_every_check(tmp_path: Path) -> None:
    path = tmp_path / "hold"
    file = Holds(path, in_thread, SystemClock())
    assert await file.hold_reason("shop/web", hard=False) is None
    await in_thread(path.touch)
    assert str(path) in (await file.hold_reason("shop/web", hard=False) or "")
    old = datetime.now(UTC).timestamp() - FILE_HOLD_SECONDS_MAX - 1
    await in_thread(lambda: os.utime(path, (old, old)))
    assert await file.hold_reason("shop/web", hard=False) is None
    await in_thread(path.unlink)
    await in_thread(path.mkdir)
    assert await file.hold_reason("shop/web", hard=False) is not None
    assert await file.hold_reason("shop/web", hard=True) is None


async def test_far_future_modification_time_still_holds(tmp_path: Path) -> None:
    path = tmp_path / "hold"
    await in_thread(path.touch)
    await in_thread(lambda: os.utime(path, ns=(1 << 62, 1 << 62)))
    assert (await in_thread(lambda: files.modification_time(path))).year == 2116
    assert (
        await Holds(path, in_thread, SystemClock()).hold_reason("shop/web", hard=False) is not None
    )
    assert add_seconds(files.UNIX_EPOCH, 1e18).year == 9999


async def test_nothing_is_held_without_a_path() -> None:
    assert await Holds(None, in_thread, SystemClock()).hold_reason("a/b", hard=False) is None


async def test_slow_first_read_postpones_only_soft_stops(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def hung[T](function: Callable[[], T]) -> T:
        await asyncio.Event().wait()
        return function()

    monkeypatch.setattr(hold_file, "READ_SECONDS", 0.01)
    file = Holds(tmp_path, hung, SystemClock())
    assert "can be read: timed out" in (await file.hold_reason("a/b", hard=False) or "")
    assert await file.hold_reason("a/b", hard=True) is None


@pytest.mark.parametrize("is_held", [False, True])
async def test_slow_read_leaves_the_last_one_in_effect(tmp_path, monkeypatch, is_held):
    path, responds = tmp_path / "hold", asyncio.Event()

    async def run_blocking(function):
        await responds.wait()
        return await in_thread(function)

    if is_held:
        await in_thread(path.touch)
    file = Holds(path, run_blocking, SystemClock())
    responds.set()
    reason = await file.hold_reason("a/b", hard=False)
    assert (reason is not None) is is_held
    responds.clear()
    monkeypatch.setattr(hold_file, "READ_SECONDS", 0.01)
    assert [await file.hold_reason("a/b", hard=False) for _ in range(2)] == [reason, reason]


async def test_late_read_does_not_replace_a_newer_one(tmp_path):
    path, has_read, may_return = tmp_path / "hold", asyncio.Event(), asyncio.Event()

    async def run_blocking(function):
        result = await in_thread(function)
        if not has_read.is_set():
            has_read.set()
            await may_return.wait()
        return result

    file = Holds(path, run_blocking, SystemClock())
    watching = asyncio.create_task(file.watch(lambda: None))
    await has_read.wait()
    await in_thread(path.touch)
    assert await file.hold_reason("a/b", hard=False) is not None
    may_return.set()
    await asyncio.sleep(0)
    watching.cancel()
    assert file.find_known_hold("a/b", hard=False) is not None


async def test_failed_stat_postpones_soft_stops_until_repaired(tmp_path: Path) -> None:
    path = tmp_path / "hold"
    await in_thread(lambda: path.symlink_to(path))
    file = Holds(path, in_thread, SystemClock())
    assert "postponed" in (await file.hold_reason("a/b", hard=False) or "")
    assert await file.hold_reason("a/b", hard=True) is None
    await in_thread(path.unlink)
    assert await file.hold_reason("a/b", hard=False) is None


async def test_known_hold_on_hard_stops_survives_a_failed_read(tmp_path: Path) -> None:
    path = tmp_path / "hold"
    await in_thread(lambda: path.write_text('{"verb": "Hold", "includeHard": true}'))
    file = Holds(path, in_thread, SystemClock())
    reason = await file.hold_reason("a/b", hard=True)
    assert reason is not None
    await in_thread(path.unlink)
    await in_thread(path.mkdir)
    assert await file.hold_reason("a/b", hard=True) == reason
