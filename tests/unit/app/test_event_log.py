"""The event log is bounded and tolerates invalid events and disk errors."""

import json
from pathlib import Path

import anyio
import pytest

from evictd.app import event_log
from evictd.app.event_log import CURRENT, EventLog, RotatingLog, read_events, read_records
from evictd.bus import Delivery
from evictd.system.concurrency import in_thread
from evictd_schemas import Layout

TOPIC = "evictd/v1/edge/events/controller/Evicted"


async def store(directory: Path, *ids: int | None) -> None:
    """Write one batch. None stands for an invalid event."""
    log = EventLog(directory, "edge")
    for number in ids:
        event = {"id": str(number), "source": "s", "type": "t", "time": "2026-01-01T00:00:00Z"}
        payload = json.dumps({**event, "data": {}}, indent=1).encode()
        log.deliver(Delivery(topic=TOPIC, payload=b"\xff" if number is None else payload))
    await log.flush()


async def stored_ids(directory: Path) -> list[int]:
    return [int(entry.event.id) for entry in await in_thread(lambda: read_events(directory))]


async def test_duplicates_invalid_events_and_truncated_lines_are_skipped(tmp_path: Path) -> None:
    await in_thread(lambda: (tmp_path / CURRENT).write_text('{"topic": "evi'))
    await store(tmp_path, 1, None, 2, 1)
    assert await stored_ids(tmp_path) == [1, 2]


async def test_queue_and_files_are_bounded(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(event_log, "BYTES_MAX", 1000)
    await store(tmp_path, *range(100))
    assert 0 < len(await stored_ids(tmp_path)) < 10
    for number in range(100, 130):
        await store(tmp_path, number)
    ids = await stored_ids(tmp_path)
    assert ids[0] >= 120
    assert ids == list(range(ids[0], 130))


async def test_failed_write_is_repeated_at_shutdown(tmp_path: Path) -> None:
    path = tmp_path / "missing" / CURRENT
    log = RotatingLog(path)
    log.append(Layout())
    await log.flush()
    await in_thread(path.parent.mkdir)
    async with anyio.create_task_group() as tasks:
        tasks.start_soon(log.run)
        await anyio.wait_all_tasks_blocked()
        tasks.cancel_scope.cancel()
    assert await in_thread(lambda: [*read_records(path, Layout)]) == [Layout()]
