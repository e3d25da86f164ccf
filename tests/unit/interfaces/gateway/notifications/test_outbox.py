"""Rate limits, retries, and what survives a restart."""

import asyncio
import errno
from datetime import timedelta

import pytest
from tests.unit.interfaces.gateway.notifications.events import KILLED, kill, outage, requested_stop
from tests.unit.interfaces.gateway.notifications.outbox_harness import Gateway

from evictd.interfaces.gateway.notifications import saved_notices
from evictd.interfaces.gateway.notifications.outbox import INCIDENTS_MAX
from evictd.interfaces.gateway.notifications.saved_notices import NOTICES_FILE
from evictd.interfaces.simulation.clock import START
from evictd.system import storage
from evictd.system.concurrency import inline

pytestmark = pytest.mark.looptime


@pytest.fixture(autouse=True)
def save_without_threads(monkeypatch, forbid_blocking_calls, blocking_call_detector):
    """Virtual time would run on while a thread works."""
    blocking_call_detector.deactivate()
    monkeypatch.setattr(saved_notices, "in_thread", inline)


async def test_storm_is_rate_limited_without_losing_or_reordering_notices(tmp_path):
    async with Gateway(tmp_path).running() as gateway:
        for index in range(100):
            gateway.add(requested_stop(index, f"w/{index}"))
            await asyncio.sleep(6)
        await asyncio.sleep(120)
    assert len(gateway.sent) <= 3 + 10
    assert list(dict.fromkeys(gateway.list_names())) == [f"w/{index}" for index in range(100)]


async def test_urgent_message_waits_neither_for_the_routine_limit_nor_for_a_slow_delivery(tmp_path):
    async with Gateway(tmp_path).running() as gateway:
        for index in range(5):
            gateway.add(requested_stop(index, f"w/{index}"))
            await asyncio.sleep(5)
        gateway.add(kill(25))
        await asyncio.sleep(3)
        assert [item.is_urgent for item in gateway.sent] == [False, False, False, True]
        gateway.delay = 600
        await asyncio.sleep(60)
        gateway.delay = 0.5
        gateway.add(kill(90, "shop/cache"))
        await asyncio.sleep(3)
        assert [item.title for item in gateway.sent[4:]] == ["The kernel killed shop/cache (vps)"]


async def test_urgent_messages_have_a_limit_of_their_own(tmp_path):
    async with Gateway(tmp_path).running() as gateway:
        for index in range(60):
            gateway.add(kill(index, f"w/{index}"))
            await asyncio.sleep(5)
        gateway.add(requested_stop(300))
        await asyncio.sleep(3)
        assert gateway.sent[-1].title == "shop/api stopped (vps)"
        await asyncio.sleep(60)
    assert sum(item.is_urgent for item in gateway.sent) <= 3 + 5
    assert all(any(f"w/{n}" in str(item) for item in gateway.sent) for n in range(60))


async def test_flood_displaces_neither_an_urgent_notice_nor_lost_work(tmp_path):
    async with Gateway(tmp_path, is_down=True).running() as gateway:
        gateway.add(kill(0), requested_stop(0, "shop/job", warnings=KILLED))
        for index in range(500):
            gateway.add(requested_stop(index, f"w/{index}"))
            await asyncio.sleep(0.5)
        assert len(gateway.outbox.backlog.notices) <= 1 + 2 * INCIDENTS_MAX
        gateway.is_down = False
        await asyncio.sleep(1_000)
    routine, urgent = sorted(gateway.sent, key=lambda item: item.is_urgent)
    assert urgent.body.startswith("At 00:00 UTC, ")
    assert routine.title == "shop/job stopped; work may be lost + w/481 stopped + 499 more (vps)"
    assert routine.body.endswith("For 481 more, see `evictd get events`.")
    assert gateway.list_names() == [f"w/{index}" for index in range(481, 500)]


async def test_urgent_retry_follows_as_soon_as_the_service_works(tmp_path):
    async with Gateway(tmp_path, is_down=True).running() as gateway:
        gateway.add(kill(0))
        await asyncio.sleep(1_200)
        gateway.is_down = False
        gateway.add(requested_stop(1_200))
        await asyncio.sleep(6)
        assert len(gateway.sent) == 2


async def test_saved_stop_does_not_wait_for_its_restore_again(tmp_path):
    async with Gateway(tmp_path).running() as first:
        first.add(outage(0)[0])
    async with Gateway(tmp_path).running() as second:
        await asyncio.sleep(3)
        assert len(second.sent) == 1


async def test_news_does_not_wait_for_the_end_of_a_long_pause(tmp_path):
    async with Gateway(tmp_path, is_down=True).running() as gateway:
        gateway.add(kill(0))
        await asyncio.sleep(1_200)
        gateway.is_down = False
        gateway.add(kill(1_200, "shop/cache"))
        await asyncio.sleep(20)
        assert len(gateway.sent) == 1


@pytest.mark.parametrize(
    ("downtime", "opening"),
    [
        (timedelta(seconds=30), "At 00:00 UTC, 32 s ago: It grew"),
        (timedelta(hours=23), f"At {START:%Y-%m-%d} 00:00 UTC, 23 h ago: It grew"),
        (timedelta(hours=25), None),
    ],
)
async def test_waiting_message_survives_a_restart_for_a_day(tmp_path, downtime, opening):
    async with Gateway(tmp_path).running() as first:
        first.add(*outage(0, warnings=KILLED))
    saved = (tmp_path / NOTICES_FILE).read_text()
    async with Gateway(tmp_path).running(downtime) as second:
        await asyncio.sleep(60)
    async with Gateway(tmp_path).running(downtime) as third:
        await asyncio.sleep(60)

    assert not any(part in saved for part in ("ntfy", "example", "secret"))
    assert first.sent == third.sent == []
    assert [item.body[: len(opening)] for item in second.sent] == ([opening] if opening else [])
    assert all("It had to be killed." in item.body for item in second.sent)


async def test_delivery_that_ends_during_the_shutdown_is_not_repeated(tmp_path):
    async with Gateway(tmp_path).running() as first:
        first.add(kill(0))
        await asyncio.sleep(2.2)
        assert not first.sent
    async with Gateway(tmp_path).running() as second:
        await asyncio.sleep(60)
    assert (len(first.sent), len(second.sent)) == (1, 0)


async def test_saved_message_goes_to_the_url_that_replaces_its_own(tmp_path):
    async with Gateway(tmp_path).running() as first:
        first.add(kill(0))
    async with Gateway(tmp_path, url="json://elsewhere").running() as second:
        await asyncio.sleep(60)
    assert [item.title for item in second.sent] == ["The kernel killed shop/db (vps)"]


async def test_damaged_file_and_full_disk_do_not_keep_a_message_from_being_sent(
    tmp_path, monkeypatch
):
    def refuse(*_arguments, **_options):
        raise OSError(errno.ENOSPC, "No space left on device")

    (tmp_path / NOTICES_FILE).write_text("{")
    monkeypatch.setattr(storage, "save", refuse)
    async with Gateway(tmp_path).running() as gateway:
        gateway.add(kill(0))
        await asyncio.sleep(60)
    assert len(gateway.sent) == 1
