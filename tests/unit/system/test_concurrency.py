"""Running blocking work on a host that cannot start threads."""

import asyncio
import threading

import anyio
import pytest

from evictd.core.errors import HostError
from evictd.system import concurrency, thread_pool
from evictd.system.concurrency import in_thread
from evictd.system.scheduling import URGENCY, Urgency
from evictd.workers.responder import disk_reclaim
from evictd.workers.responder.disk_reclaim import Disks
from evictd_schemas.sources import Sources


class ThreadLimit:
    """Makes the next `refusals` attempts to start a thread fail."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, refusals: float) -> None:
        self.refusals = refusals
        real_start = threading.Thread.start

        def start(thread: threading.Thread) -> None:
            if self.refusals > 0:
                self.refusals -= 1
                raise RuntimeError("can't start new thread")
            real_start(thread)

        monkeypatch.setattr(threading.Thread, "start", start)


async def test_thread_start_is_retried(monkeypatch: pytest.MonkeyPatch) -> None:
    """evictd must keep working when the host is out of PIDs."""
    limit = ThreadLimit(monkeypatch, refusals=3)
    assert await in_thread(threading.get_ident) != threading.get_ident()
    assert limit.refusals == 0


async def test_thread_start_timeout_raises_host_error(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(concurrency, "THREAD_START_TIMEOUT_SECONDS", 0.05)
    ThreadLimit(monkeypatch, refusals=float("inf"))
    with pytest.raises(HostError, match="cannot start a thread: can't start new thread"):
        await in_thread(threading.get_ident)


async def test_waiting_for_a_thread_can_be_cancelled(monkeypatch: pytest.MonkeyPatch) -> None:
    ThreadLimit(monkeypatch, refusals=float("inf"))
    with anyio.move_on_after(0.05) as scope:
        await in_thread(threading.get_ident)
    assert scope.cancelled_caught


async def test_error_from_the_function_is_not_retried() -> None:
    calls = []

    def work() -> None:
        calls.append(1)
        raise RuntimeError("function failed")

    with pytest.raises(RuntimeError, match="function failed"):
        await in_thread(work)
    assert calls == [1]


async def test_disk_measurement_recovers_once_threads_are_available(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(disk_reclaim, "MEASURE_SECONDS", 0.05)
    limit = ThreadLimit(monkeypatch, refusals=float("inf"))
    disks = Disks(Sources())
    assert await disks.free_space("nodefs.available") is None
    limit.refusals = 0
    monkeypatch.setattr(disk_reclaim, "MEASURE_SECONDS", 10)
    assert await disks.free_space("nodefs.available") is not None


async def test_idle_thread_is_usable_when_no_other_can_start(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    first = await in_thread(threading.get_ident)
    ThreadLimit(monkeypatch, refusals=float("inf"))
    assert await in_thread(threading.get_ident) == first


async def test_hung_calls_do_not_use_up_the_pool(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(thread_pool, "CALLS_MAX", 1)
    release = threading.Event()
    try:
        for _ in range(3):
            with anyio.move_on_after(0.01):
                await in_thread(release.wait)
        assert await in_thread(lambda: "answered") == "answered"
    finally:
        release.set()


async def test_cancelled_caller_starts_no_work() -> None:
    calls: list[int] = []
    with anyio.CancelScope() as scope:
        scope.cancel()
        await in_thread(lambda: calls.append(1))
    await in_thread(lambda: calls.append(2))
    assert calls == [2]


async def test_function_runs_in_the_context_of_its_caller() -> None:
    URGENCY.set(Urgency.HARD)
    assert await in_thread(URGENCY.get) is Urgency.HARD


def test_threads_end_with_their_event_loop() -> None:
    with asyncio.Runner(loop_factory=asyncio.new_event_loop) as runner:
        thread = runner.run(in_thread(threading.current_thread))
    thread.join(30)
    assert not thread.is_alive()
