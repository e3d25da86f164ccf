"""Running blocking work on a host that cannot start threads."""

import threading

import anyio
import pytest

from evictd.core.errors import HostError
from evictd.infra import concurrency
from evictd.infra.concurrency import (
    in_thread,
)
from evictd.responder.builtin import disk_reclaim
from evictd.responder.builtin.disk_reclaim import Disks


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
    disks = Disks({"nodefs": "/"})
    assert await disks.free_space("nodefs.available") is None
    limit.refusals = 0
    monkeypatch.setattr(disk_reclaim, "MEASURE_SECONDS", 10)
    assert await disks.free_space("nodefs.available") is not None
