"""Work that is kept off the path from a threshold breach to the signal."""

import asyncio
from contextlib import closing
from unittest.mock import AsyncMock, Mock

import pytest

from evictd.infra.bus.retained_message_sync import Outbox
from evictd.infra.clock import SystemClock
from evictd.infra.journal.store import Store
from evictd.infra.worker.inbox import BATCH_KEYS_MAX, GATHER_SECONDS, Inbox
from evictd.infra.worker.loop import run_steps
from evictd.infra.worker.supervisor import _Supervisor
from evictd_schemas.topics import WORKERS, Role


@pytest.mark.looptime
async def test_outbox_pause_keeps_order_and_cannot_be_extended():
    outbox, loop = Outbox(), asyncio.get_running_loop()
    start = loop.time()
    outbox.pause(1)
    outbox.pause(5)
    for topic in "ab":
        outbox.put(topic, b"{}", retain=False)
    sent = await asyncio.gather(outbox.take(), outbox.take())
    assert ([message.topic for message in sent], loop.time() - start) == (["a", "b"], 1)


def test_commit_after_maintenance_does_not_rewrite_the_log_header(tmp_path):
    """SQLite waits for fsync whenever it writes this header."""
    with closing(Store(tmp_path / "journal")) as store:
        store.open()
        store.checkpoint()
        store.restart_log()
        header = (tmp_path / "journal-wal").read_bytes()[:32]
        store.write([("key", b"{}", b"[]")], {}, None)
        assert (tmp_path / "journal-wal").read_bytes().startswith(header)


async def run_burst(keys, feed_later):
    """Feed a worker that has `keys` states. Return the time and size of each commit."""
    loop = asyncio.get_running_loop()
    start = loop.time()
    commits = []

    async def commit(rows):
        commits.append((round(loop.time() - start, 3), len(rows)))

    def step(_key, state, _update, _now):
        return state + 1, ()

    inbox = Inbox(SystemClock(), gathers_bursts=True)
    journal = Mock(rows=AsyncMock(return_value=()), commit=commit)
    context = Mock(inbox=inbox, journal=journal)
    states = {f"known-{number}": 1 for number in range(keys)}
    task = asyncio.create_task(run_steps(step, 0, context, AsyncMock(), states))

    inbox.feed("first", "input")
    for number in range(3):
        await asyncio.sleep(0.01)
        feed_later(inbox, f"later-{number}")
    await asyncio.sleep(1)
    inbox.close()
    await task
    return commits


def feed_ordinary(inbox, key):
    inbox.feed(key, "input")


def feed_urgent(inbox, key):
    inbox.urgent_keys.add(key)
    inbox.feed(key, "input")


def feed_full_batch(inbox, key):
    for number in range(BATCH_KEYS_MAX):
        inbox.feed(f"{key}-{number}", "input")


@pytest.mark.looptime
@pytest.mark.parametrize(
    ("keys", "feed_later", "expected"),
    [
        (100, feed_ordinary, [(GATHER_SECONDS, 3)]),
        (5, feed_ordinary, [(0.01, 1), (0.02, 1), (0.03, 1)]),
        (100, feed_urgent, [(0.01, 1), (0.02, 1), (0.03, 1)]),
        (100, feed_full_batch, [(0.01, 20), (0.02, 20), (0.03, 20)]),
    ],
)
async def test_only_the_ordinary_inputs_of_a_burst_wait_for_a_shared_commit(
    keys, feed_later, expected
):
    assert await run_burst(keys, feed_later) == [(0, 1), *expected]


@pytest.mark.parametrize(
    ("roles", "pauses_sending", "pauses_reading"),
    [
        (WORKERS, True, False),
        ((Role.COLLECTOR,), False, True),
        ((Role.COLLECTOR, Role.RESPONDER), False, False),
    ],
)
def test_breach_postpones_only_traffic_that_the_stop_does_not_need(
    roles, pauses_sending, pauses_reading
):
    link = Mock()
    _Supervisor._prioritize_eviction(Mock(_link=link, _workers=dict.fromkeys(roles)))
    assert link.outbox.pause.called == pauses_sending
    assert link.read_pause.begin.called == pauses_reading
