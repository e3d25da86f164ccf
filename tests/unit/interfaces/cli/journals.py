"""Build controller journals for tests."""

import asyncio
from pathlib import Path
from typing import Any

from tests.unit.interfaces.views.bus import FakeBus

from evictd.core.effects import ControllerEffect, SaveToHistory
from evictd.framework.journal.interface import Row
from evictd.framework.journal.sqlite import SqliteJournal
from evictd.rules.eviction_requests.state import TargetState
from evictd_schemas import Eviction, topics


def evictions(*conditions: Any) -> tuple[Eviction, ...]:
    """Return one Eviction of shop/web with the given conditions."""
    bus = FakeBus()
    bus.evict(**({"conditions": conditions} if conditions else {}))
    return tuple(found.message for found in bus.cache.objects(topics.EVICTION))


async def commit_rows(path: Path, *rows: Row[TargetState, ControllerEffect]) -> None:
    async with SqliteJournal(path, TargetState, ControllerEffect) as journal:
        await journal.commit(rows)


def journal_with(host_root: Path, *ended: Eviction, running: tuple[Eviction, ...] = ()) -> Path:
    """Write a controller journal with finished and running Evictions."""
    path = host_root / "state" / "controller.journal"
    finished = Row[TargetState, ControllerEffect](
        key="over", state=None, effects=[SaveToHistory(eviction=eviction) for eviction in ended]
    )
    active = Row[TargetState, ControllerEffect](
        key="now", state=TargetState(evictions=running), effects=()
    )
    asyncio.run(commit_rows(path, finished, active))
    return path
