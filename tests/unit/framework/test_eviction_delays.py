"""Work that is kept off the path from a threshold breach to the signal."""

import asyncio
from contextlib import closing
from unittest.mock import Mock

import pytest

from evictd.bus.retained_message_sync import Outbox
from evictd.framework.journal.store import Store
from evictd.framework.supervisor import _Supervisor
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
