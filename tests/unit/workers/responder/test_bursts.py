"""Simultaneous evictions share their reads, and do not delay more urgent ones."""

import asyncio
from collections.abc import Callable
from pathlib import Path
from unittest.mock import AsyncMock, patch

from msgspec import structs
from tests.unit.workers.responder.fake_node import WEB, FakeNode, eviction, topic
from tests.waiting import until

from evictd.system.clock import SystemClock
from evictd.system.concurrency import in_thread
from evictd.system.scheduling import (
    THREADS_PER_URGENCY,
    URGENCY,
    SharedRead,
    Urgency,
    limit_threads,
)
from evictd.workers.responder.hold_file import Holds


async def test_runtime_without_lookup_is_listed_once_for_many_stops() -> None:
    node = FakeNode()
    pods = [node.runtime.begin(structs.replace(WEB, name=f"web-{n}")) for n in range(200)]
    with patch.object(node.runtime, "list", wraps=node.runtime.list) as listings:
        async with node.run_responder():
            for pod in pods:
                node.publish(eviction(pod, name=pod.name), topic(pod.name))
            await until(lambda: len(node.runtime.stops) == len(pods))
    assert listings.call_count <= len(pods) / 10


async def test_burst_is_held_by_one_read_of_the_hold_file(tmp_path: Path) -> None:
    await in_thread(lambda: (tmp_path / "hold").write_text("2h"))
    run_blocking = AsyncMock(wraps=in_thread)
    file = Holds(tmp_path / "hold", run_blocking, SystemClock())
    assert all(await asyncio.gather(*(file.hold_reason(f"a/{n}", hard=False) for n in range(1000))))
    assert run_blocking.call_count == 1


async def test_shared_read_never_returns_data_from_before_the_call() -> None:
    values, began, finish = ["old"], asyncio.Event(), asyncio.Event()

    async def read() -> str:
        value = values[-1]
        began.set()
        await finish.wait()
        return value

    shared = SharedRead(read)
    first = asyncio.create_task(shared())
    await began.wait()
    values.append("new")
    second = asyncio.create_task(shared())
    finish.set()
    assert (await first, await second) == ("old", "new")


async def test_hard_threshold_overtakes_queued_stops() -> None:
    running: list[Urgency] = []
    finish = asyncio.Event()

    async def slow_thread[T](function: Callable[[], T]) -> T:
        running.append(URGENCY.get())
        await finish.wait()
        return function()

    run_blocking = limit_threads(slow_thread)

    async def work(urgency: Urgency) -> None:
        URGENCY.set(urgency)
        await run_blocking(int)

    burst = asyncio.gather(
        *map(work, [*[Urgency.SOFT, Urgency.HARD] * 500, Urgency.HARD_THRESHOLD])
    )
    await until(lambda: Urgency.HARD_THRESHOLD in running)
    assert len(running) == 2 * THREADS_PER_URGENCY + 1
    finish.set()
    await burst
