"""Selection, deduplication, rate limiting and retries of notifications."""

import asyncio
from contextlib import asynccontextmanager
from datetime import UTC, datetime

import pytest

from evictd.core.events import definition
from evictd.gateway.notifications.loops import LoopFilter
from evictd.gateway.notifications.notices import RepeatFilter, compose, notice_for_event
from evictd.gateway.notifications.outbox import NOTICES_MAX, Outbox
from evictd.infra.concurrency import cancel_and_wait
from evictd_schemas import Event


def event(reason="Evicted", event_id="1", subject="shop/web", **data):
    return Event(
        id=event_id,
        source="test",
        type=f"evictd.{reason}.v1",
        time=datetime(2026, 1, 1, tzinfo=UTC),
        subject=subject,
        data={"reason": reason, "message": f"event {event_id}", **data},
    )


def notice(*arguments, **data):
    return notice_for_event("edge-7", event(*arguments, **data))


@asynccontextmanager
async def running_outbox(failures=0):
    """Yield an outbox and the list of bodies that it has delivered."""
    bodies, problems = [], ["unreachable"] * failures

    async def deliver(title, body, severity):
        await asyncio.sleep(1)
        return problems.pop() if problems else bodies.append(body)

    outbox = Outbox("test", deliver)
    task = asyncio.create_task(outbox.run())
    yield outbox, bodies
    assert not task.done()
    await cancel_and_wait(task)


@pytest.mark.parametrize(
    ("reason", "data", "kind"),
    [
        ("Evicted", {}, "evicted"),
        ("EvictionLoop", {}, "evicted"),
        ("EvictionDidNotHelp", {}, "unrelieved"),
        ("StillStopped", {}, "evicted"),
        ("Restored", {}, "restored"),
        ("AddressChanged", {}, "address"),
        ("ProxyReloadFailed", {}, "degraded"),
        ("ProxyReloadFailed", {"repeated": True}, None),
        ("ProxyReloaded", {"recovered": True}, "restored"),
        ("ProxyReloaded", {"recovered": False}, None),
        ("NothingLeftToEvict", {}, "unrelieved"),
        ("WouldEvict", {}, "wouldEvict"),
        ("EvictionRequested", {"signal": "memory.available", "dryRun": True}, "wouldEvict"),
        ("EvictionRequested", {"signal": None, "dryRun": True}, None),
        ("SystemOOM", {}, "oomKill"),
        ("SystemOOM", {"repeated": True}, None),
        ("OOMKillLoop", {}, "oomKill"),
        ("LeakSuspected", {}, "leak"),
        ("DiskFilling", {}, "disk"),
        ("DiskFull", {}, "unrelieved"),
        ("ReclaimFinished", {"steps": [{"step": "truncateLogs", "taken": ["a/b"]}]}, "reclaimed"),
        ("ImageGCFinished", {"steps": [{"step": "unusedImages", "taken": ["a:1"]}]}, "reclaimed"),
        ("ImageGCFinished", {"steps": [{"step": "x", "taken": ["a:1"]}], "dryRun": True}, None),
        ("ReclaimFinished", {"steps": [{"step": "buildCache"}]}, None),
        ("ReclaimFinished", {"steps": "none"}, None),
        ("EvictionFailed", {"signal": "memory.available"}, "unrelieved"),
        ("EvictionFailed", {"signal": None}, None),
        ("ProtectionDegraded", {}, "degraded"),
        ("RestartAboveIgnored", {}, "degraded"),
        ("SourceFailed", {}, None),
        ("StuckAtLimit", {"signal": ["not", "text"]}, "unrelieved"),
        ("ResponderActive", {}, None),
    ],
)
def test_event_maps_to_a_kind(reason, data, kind):
    assert getattr(notice(reason, **data), "kind", None) == kind


def test_restart_is_not_called_a_stop():
    assert notice(restarting=True).title.endswith(" was restarted")


def test_each_eviction_is_reported_once():
    repeats = RepeatFilter(3600)
    assert [repeats.accept(notice(event_id=name), 0) for name in "aab"] == [True, False, True]


def test_a_problem_is_repeated_only_after_the_interval():
    repeats = RepeatFilter(3600)
    accepted = [
        seconds
        for seconds in range(0, 8000, 100)
        if repeats.accept(notice("NothingLeftToEvict", str(seconds)), seconds)
    ]
    assert accepted == [0, 3600, 7200]


def test_repeat_interval_never_hides_worse_news_about_a_disk():
    repeats, disk = RepeatFilter(3600), {"signal": "nodefs.available"}
    notices = [
        notice("DiskFilling", "1", **disk),
        notice("NothingLeftToEvict", "2", **disk),
        notice("NothingLeftToEvict", "3", writer="shop/web", **disk),
        notice("DiskFilling", "4", urgent=True, **disk),
        notice("DiskFull", "5", **disk),
    ]
    assert all(repeats.accept(item, 0) for item in notices)
    assert notices[3].title == "shop/web is filling the disk, and little time is left"


def test_cleanup_is_a_repeat_unless_it_deletes_another_kind_of_data_or_another_log():
    cleanups = [
        (0, {"buildCache": ["x"], "unusedImages": ["a:1"]}, True),
        (1, {"unusedImages": ["a:2"], "danglingImages": []}, False),
        (2, {"buildCache": ["y"]}, False),
        (3, {"unusedImages": ["a:3"], "deadContainers": ["job-1"]}, True),
        (4, {"deadContainers": ["job-2"]}, False),
        (5, {"truncateLogs": ["shop/web", "shop/db"]}, True),
        (6, {"truncateLogs": ["shop/web"], "buildCache": ["z"]}, False),
        (7, {"truncateLogs": ["shop/web", "shop/app"]}, True),
        (3_602, {"unusedImages": ["a:4"]}, False),
        (3_603, {"unusedImages": ["a:5"]}, True),
    ]
    repeats = RepeatFilter(3600)
    for seconds, removed, is_news in cleanups:
        steps = [{"step": step, "taken": names} for step, names in removed.items()]
        assert repeats.accept(notice("ReclaimFinished", steps=steps), seconds) is is_news, seconds


def test_truncation_by_an_earlier_release_shows_its_whole_message():
    steps, message = [{"step": "truncateLogs", "taken": ["shop/web"]}], "x" * 1_500 + ". Rotate it."
    assert notice("ReclaimFinished", steps=steps, message=message).text == message


def test_only_the_warnings_of_a_stop_make_it_the_title():
    misleading = notice(subject="a, and work may have been lost")
    assert not misleading.may_have_lost_work
    title, _, _ = compose([misleading, notice(warnings=["it had to be killed"])], omitted=0)
    assert title.startswith("evictd on edge-7: shop/web was stopped, and work may have been lost")


def test_definition_alone_gives_an_event_its_notice(monkeypatch):
    monkeypatch.setattr(definition, "DEFINITIONS", {})

    class SwapHog(definition.EventData, frozen=True):
        title = "Heavy swapping"
        notification = "leak"

    first, repeat = notice("SwapHog", "1"), notice("SwapHog", "2")
    assert (first.kind, first.title, first.text) == ("leak", "Heavy swapping: shop/web", "event 1")
    repeats, other = RepeatFilter(3600), notice("SwapHog", "3", "shop/db")
    assert [repeats.accept(item, 0) for item in (first, repeat, other)] == [True, False, True]


def test_kill_is_not_taken_for_a_repeat_of_an_unrelated_one():
    repeats = RepeatFilter(3600)
    kills = [("shop/app", "workload"), ("shop/db", "workload"), ("shop/app", "host")]
    notices = [notice("SystemOOM", subject=name, limit=limit, ended=True) for name, limit in kills]
    assert [repeats.accept(item, 0) for item in (*notices, notices[0])] == [True, True, True, False]
    assert notices[0].title == "the kernel killed shop/app at its memory limit"


def test_title_is_one_line_about_the_most_urgent_notice():
    title, _, severity = compose([notice("Restored"), notice(subject="a\r\nBcc: b")], omitted=3)
    assert (title, severity) == ("evictd on edge-7: a Bcc: b was stopped (and 4 more)", "warning")


@pytest.mark.looptime
async def test_a_storm_is_rate_limited_without_losing_notices():
    async with running_outbox() as (outbox, bodies):
        for index in range(100):
            outbox.add(notice(event_id=str(index)))
            await asyncio.sleep(6)
        await asyncio.sleep(120)
    assert len(bodies) <= 3 + 10
    assert "\n".join(bodies).splitlines() == [f"edge-7: event {index}" for index in range(100)]


@pytest.mark.looptime
async def test_notices_wait_for_an_unreachable_service_and_stay_bounded():
    async with running_outbox(failures=6) as (outbox, bodies):
        for index in range(500):
            outbox.add(notice(event_id=str(index)))
            await asyncio.sleep(0.5)
        await asyncio.sleep(3600)
    [body] = bodies
    assert body.splitlines()[NOTICES_MAX - 1 :] == [
        "edge-7: event 499",
        "480 more; see `evictd get events`",
    ]


def test_loop_notifies_once_a_day_and_when_it_gets_worse():
    loops, repeats = LoopFilter(), RepeatFilter(3_600)

    def notify(seconds, restore="auto", reasons=("Evicted", "EvictionLoop", "Restored"), **fields):
        fields = {"signal": "memory.available"} | fields
        events = [event(reason, str(seconds), restore=restore, **fields) for reason in reasons]
        return [
            item.data["reason"]
            for item in events
            if loops.accept("edge-7", item, seconds)
            and repeats.accept(notice_for_event("edge-7", item), seconds)
        ]

    assert notify(0) == ["Evicted", "EvictionLoop", "Restored"]
    assert not any(notify(seconds) for seconds in range(30, 3_601, 30))
    assert notify(3_605, signal=None) == ["Evicted", "Restored"]
    assert notify(3_610, reasons=["Evicted"], subject="shop/db") == ["Evicted"]
    assert notify(3_620, "backOff") == ["Evicted", "Restored"]
    assert notify(3_640, "backOff") == []
    assert notify(3_700, "manual") == ["Evicted", "Restored"]
    assert notify(3_800, reasons=["Evicted"]) == []
    assert notify(3_900, reasons=["StillStopped", "Restored"]) == ["StillStopped", "Restored"]
    other_cause = {"workload": "shop/db", "excess": "memory"}
    assert notify(4_000, offender=other_cause) == ["Evicted", "Restored"]
    job = {"excess": "memory", "image": "etl:2"}
    assert notify(5_000, offender=job | {"workload": "_/sad_pike"}) == ["Evicted", "Restored"]
    assert notify(6_000, offender=job | {"workload": "_/happy_bose"}) == []
    assert notify(86_000, offender=other_cause) == []
    assert notify(86_400) == ["Evicted", "EvictionLoop", "Restored"]


@pytest.mark.parametrize(("proxies", "is_repeated"), [([], True), (["shop/proxy"], False)])
def test_address_change_in_a_loop_is_repeated_if_it_needs_an_operator(proxies, is_repeated):
    loops, repeats = LoopFilter(), RepeatFilter(3600)
    stop = event("Evicted", signal="memory.available")
    assert loops.accept("edge-7", stop, 0, is_repeat=True)
    assert not loops.accept("edge-7", stop, 1, is_repeat=True)
    assert loops.accept("edge-7", event("AddressChanged"), 2)
    assert repeats.accept(notice("AddressChanged", "1", proxies=proxies), 2)
    assert repeats.accept(notice("AddressChanged", "2", proxies=proxies), 3) is is_repeated


def test_loop_of_single_processes_stays_quiet_but_hides_no_stop():
    loops = LoopFilter()
    ended = event("ProcessEvicted", subject="shop/web-2", service="shop/web", signal="memory")
    assert notice_for_event("edge-7", ended).title == "a runaway process in shop/web-2 was ended"
    assert loops.accept("edge-7", ended, 0)
    assert loops.accept("edge-7", event("EvictionLoop", service="shop/web"), 0)
    assert loops.accept("edge-7", event("Evicted", signal="memory"), 1)
    assert not any(loops.accept("edge-7", ended, seconds) for seconds in range(2, 9_000, 1_000))
    assert loops.accept("edge-7", ended, 86_400)


@pytest.mark.parametrize(
    ("data", "kind"),
    [
        ({"outcome": "NotReplaced"}, None),
        ({"outcome": "NotReplaced", "needsOperator": True}, "unrelieved"),
        ({"outcome": "WorkloadExited"}, "evicted"),
    ],
)
def test_failed_process_eviction_notifies_unless_an_eviction_follows(data, kind):
    assert getattr(notice("ProcessEvictionFailed", **data), "kind", None) == kind
