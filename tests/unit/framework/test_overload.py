"""Floods, a stalled disk and blocked log output neither delay urgent work nor exhaust memory."""

import asyncio
import logging
import os
import re
import threading
import time
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
from tests.bus_recorder import BusRecorder

from evictd.app.extensions import NodeExtensions
from evictd.bus import Delivery, Router
from evictd.bus.receive_queue import CONGESTED_LENGTH, ReceiveQueue
from evictd.bus.retained_loss_detection import RevisionLedger
from evictd.bus.retained_message_sync import Intake, Outbox
from evictd.bus.router import CACHE_BYTES_MAX
from evictd.core.effects import WakeAt
from evictd.framework.journal.interface import Row
from evictd.framework.journal.sqlite import SqliteJournal
from evictd.framework.journal.store import HistoryEntry, Store
from evictd.system import logs
from evictd_schemas.values.eviction import DEFAULT_RESPONDER

ROOT = "evictd/v1/edge"
PRESSURE_REQUEST = f"{ROOT}/evictionrequests/evictd.io/node-pressure/shop/web"
EVICTION = f"{ROOT}/evictions/shop/pod-1-web"
URGENT = (f"{ROOT}/observation", f"{ROOT}/pressure", PRESSURE_REQUEST, EVICTION)
FLOODED = (
    ROOT + "/evictionrequests/acme.io/r{}/shop/web",
    ROOT + "/wishes/acme.io/x/{}",
    ROOT + "/responders/acme.io/{}",
    ROOT + "/unknown-{}",
    EVICTION + "/responders/acme.io/{}",
    "evictd/v1/demo-{}/observation",
)


def fill_queue(count: int, *, is_retained: bool = False) -> tuple[ReceiveQueue, list[str]]:
    queue = ReceiveQueue("edge")
    names = [*(topic.format(number) for topic in FLOODED for number in range(count)), *URGENT]
    for topic in names:
        queue.put(
            Delivery(topic=topic, payload=b"{", is_retained=is_retained and topic not in URGENT)
        )
    return queue, names


def test_hard_eviction_overtakes_floods_and_nothing_is_lost() -> None:
    queue, names = fill_queue(500)
    taken = [queue.take().topic for _ in names]
    assert set(URGENT) <= set(taken[: len(FLOODED) + len(URGENT)])
    assert sorted(taken) == sorted(names)


@pytest.mark.parametrize(("count", "is_retained"), [(10, False), (500, True)])
def test_short_queue_and_snapshot_keep_their_order(count: int, *, is_retained: bool) -> None:
    queue, names = fill_queue(count, is_retained=is_retained)
    assert [queue.take().topic for _ in names] == names


def test_flood_of_observations_keeps_the_newest() -> None:
    queue = ReceiveQueue("edge")
    for number in range(1_000):
        queue.put(Delivery(topic=URGENT[0], payload=b"%d" % number))
    assert [queue.take().payload for _ in range(CONGESTED_LENGTH)][-1] == b"999"


async def test_pressure_eviction_is_sent_before_a_backlog() -> None:
    outbox = Outbox(NodeExtensions().is_urgent)
    for number in range(1_000):
        outbox.put(f"{EVICTION}-{number}", b"{}", retain=True)
    outbox.put(EVICTION, b'{"name":"evictd.io/node-pressure"}', retain=True)
    assert (await outbox.take()).topic == EVICTION


async def test_cache_is_bounded_and_still_detects_deletions() -> None:
    router, recorder = Router(), BusRecorder(filters=("evictd/#",))
    router.attach(recorder)
    intake = Intake(router, RevisionLedger(), Outbox(), None, lambda *_: True)
    names, payload = {FLOODED[0].format(number) for number in range(300)}, b"x" * 500_000
    for topic in names:
        intake.take(topic, payload, is_retained=True)
    intake.finish_snapshot(recorder.filters)
    assert sum(map(len, router.retained.values())) <= CACHE_BYTES_MAX
    assert len(recorder.received) == len(names)
    intake.connect()
    intake.finish_snapshot(recorder.filters)
    assert {item.topic for item in recorder.received if not item.payload} == names


async def test_stalled_disk_delays_only_the_first_commit(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    resumed, timeouts, wait = threading.Event(), [], asyncio.wait

    def record_wait(tasks: Any, timeout: float | None = None) -> Any:
        timeouts.append(timeout)
        return wait(tasks, timeout=timeout)

    monkeypatch.setattr(Store, "write", lambda *_, **__: resumed.wait(30))
    monkeypatch.setattr(asyncio, "wait", record_wait)
    async with SqliteJournal[int, WakeAt](tmp_path / "journal", int, WakeAt) as journal:
        for number in range(10):
            await journal.commit([Row(key="key", state=number, effects=())])
        resumed.set()
        assert timeouts[1:] == [0] * 9


def test_history_drops_the_oldest_large_evictions(tmp_path: Path) -> None:
    with closing(Store(tmp_path / "journal")) as store:
        store.open()
        for number, size in enumerate((100, 9 << 20, 9 << 20)):
            entry = HistoryEntry(uid=str(number), seconds=time.time() + number, message=b"x" * size)
            store.write((), {}, None, [entry])
        assert {uid for uid, _ in store.history()} == {"0", "2"}


async def test_blocked_log_output_drops_and_counts_lines(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.INFO)
    logger, (source, sink) = logging.getLogger(), os.pipe()
    with (
        os.fdopen(source) as reader,
        os.fdopen(sink, "w") as writer,
        monkeypatch.context() as patch,
    ):
        patch.setattr(logger, "handlers", [logging.StreamHandler(writer)])
        async with logs.write_in_background():
            for _ in range(30):
                logger.info("x" * 100_000)
            for _ in range(10):
                await asyncio.to_thread(reader.readline)
            logger.info("resumed")
            while (line := await asyncio.to_thread(reader.readline)).startswith("x"):
                pass
            # The thread must finish writing before the pipe is closed.
            while await asyncio.to_thread(reader.readline) != "resumed\n":
                pass
    assert re.fullmatch(r"log output was blocked; \d+ lines lost\n", line)


def test_withdrawal_overtakes_no_earlier_report_or_request_of_the_evictor():
    queue, names = fill_queue(CONGESTED_LENGTH)
    earlier = [
        EVICTION + "/responders/acme.io/drain",
        *(f"{ROOT}/evictions/shop/{n}/responders/{DEFAULT_RESPONDER}" for n in range(500)),
    ]
    withdrawal = ROOT + "/evictionrequests/acme.io/mover/shop/web"
    for topic in (*earlier, withdrawal):
        queue.put(Delivery(topic=topic, payload=b"{"))

    taken = [queue.take().topic for _ in (*names, *earlier, withdrawal)]

    assert {*earlier, PRESSURE_REQUEST} <= set(taken[: taken.index(withdrawal)])
