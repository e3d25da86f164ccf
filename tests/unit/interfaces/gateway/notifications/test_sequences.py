"""What an operator receives for a series of events."""

import asyncio

import pytest
from tests.unit.interfaces.gateway.notifications.events import (
    API,
    DAY,
    DISK,
    HOUR,
    KILLED,
    MEMORY,
    event,
    kill,
    manual,
    offender,
    outage,
    receive,
    restore,
    stop,
    summarize,
)

from evictd.core.text.advice import advise
from evictd_schemas import Pod
from evictd_schemas.events.evictions import EvictionLoop, Outlook
from evictd_schemas.events.pressure import WouldEvict
from evictd_schemas.events.restores import Forgotten
from evictd_schemas.events.warnings import DiskFull, LeakSuspected
from evictd_schemas.integrations import Notifications
from lab.incidents.notifications import FixedSituation

pytestmark = pytest.mark.looptime
BACK = "shop/api restarted"
LASTING = "shop/api stays stopped"


async def test_plain_leak_is_one_short_message():
    (message,) = await receive(*outage(0))
    assert str(message) == (
        "shop/api restarted (vps)\n"
        "It grew from 165Mi to 1Gi in 22 s, and memory ran low. Stopped for 1 s."
    )
    assert not message.is_urgent


@pytest.mark.parametrize(
    ("events", "expected"),
    [
        (outage(0, 10), [(12, BACK)]),
        (outage(0, 90), [(45, "shop/api stopped"), (92, "shop/api is running again")]),
        ([stop(0, **manual())], [(2, LASTING)]),
        (
            [*outage(0, 10), event(3, DiskFull(), None)],
            [(5, "Disk full"), (12, BACK)],
        ),
        (
            [*outage(0, 10), stop(1, "shop/web", **manual())],
            [(3, "shop/web stays stopped"), (12, BACK)],
        ),
        (
            [*outage(0, 10), stop(11, restore=Outlook.BACK_OFF)],
            [(45, f"shop/api stopped + {BACK}")],
        ),
        (
            [restore(0), stop(1, outlook=None, restore=None)],
            [(2, "shop/api stopped + shop/api is running again")],
        ),
        ([event(0, LeakSuspected()), *outage(1)], [(4, BACK)]),
        (outage(0, warnings=KILLED), [(3, f"{BACK}; work may be lost")]),
    ],
)
async def test_stop_waits_briefly_for_its_restore_and_delays_nothing_urgent(events, expected):
    assert summarize(await receive(*events)) == expected


async def test_short_back_off_is_one_message_with_its_reason():
    (message,) = await receive(*outage(0, 10, restore=Outlook.BACK_OFF, back_off="it ran for 8 s"))
    assert message.body.endswith("Stopped for 10 s. Its start had to wait, because it ran for 8 s.")


async def test_start_without_an_event_also_ends_the_wait():
    situation = FixedSituation(running={API: "1"})
    asyncio.get_running_loop().call_later(4.5, situation.running.update, {API: "2"})
    (message,) = await receive(stop(0, restarting=True), situation=situation)
    assert summarize([message]) == [(7, BACK)]
    assert message.body.endswith("memory ran low. It is running again.")


async def test_workloads_that_stop_together_share_an_urgent_message():
    leader = stop(0, signal=DISK, followers=("shop/web",))
    together = [leader, stop(9, "shop/web", API, signal=DISK)]
    assert summarize(await receive(*together)) == [(11, f"{LASTING} + shop/web stays stopped")]
    assert summarize(await receive(leader)) == [(12, LASTING)]
    assert [seconds for seconds, _ in summarize(await receive(*together, kill(3)))] == [5, 11]


@pytest.mark.parametrize(
    ("kinds", "expected"),
    [
        (("evicted",), [BACK, "shop/api stopped"]),
        (("restored",), ["shop/api is running again"] * 2),
        (("oomKill",), ["The kernel killed shop/db"]),
    ],
)
async def test_operator_chooses_the_kinds(kinds, expected):
    events = [*outage(0), kill(500), *outage(9 * DAY, 90)]
    messages = await receive(*events, settings=Notifications(events=kinds))
    assert [title for _, title in summarize(messages)] == expected


@pytest.mark.parametrize(
    ("end", "title", "state"),
    [
        (restore(1), "shop/api was stopped and restored", "Stopped for 1 s."),
        (event(1, Forgotten()), LASTING, "evictd does not start it again."),
    ],
)
async def test_command_to_restore_is_left_out_once_it_is_useless(end, title, state):
    (message,) = await receive(stop(0, **manual()), end)
    assert (message.title, message.body.endswith(state)) == (f"{title} (vps)", True)
    assert "evictd restore" not in message.body


async def test_forgetting_a_workload_is_no_news():
    assert await receive(event(0, Forgotten())) == []


async def test_pressure_that_has_ended_asks_for_nothing():
    situation = FixedSituation(relieved={MEMORY})
    data = {"reason": "EvictionFailed", "signal": MEMORY}
    (message,) = await receive(event(0, data, None), situation=situation)
    assert message.body == "Memory ran low. The pressure has ended since."


@pytest.mark.parametrize("victim", [API, "shop/bystander"])
async def test_repeated_problem_gets_the_advice_of_the_report(victim):
    times = (0, 600, 1_200, 9 * DAY)
    stops = [item for time in times for item in outage(time, name=victim, cause=API)]
    messages = await receive(*stops, event(1_200, EvictionLoop(), victim))
    advice = f"To fix shop/api: {advise(offender())}"
    assert [item.body.count(advice) for item in messages] == [0, 1, 0]


async def test_loop_without_a_known_cause_is_reported_once():
    times = range(0, 5 * HOUR, 600)
    messages = await receive(
        *(item for time in times for item in outage(time, 5, offender=None, growth=None)),
        *(event(time, EvictionLoop(evictions=3, seconds=1_200)) for time in times[2:]),
    )
    titles = [title for _, title in summarize(messages)]
    assert titles == [BACK, BACK, "shop/api keeps being evicted"]
    assert messages[2].body.endswith("`evictd history`.")


async def test_slow_loop_is_reported_daily():
    stops = [item for hour in (0, 2, 4, 6, 27) for item in outage(hour * HOUR)]
    messages = await receive(*stops)
    assert [item.seconds // HOUR for item in messages] == [0, 2, 27]
    assert "further such evictions appear only in `evictd history`" in messages[1].body


async def test_slow_loop_is_reported_again_when_its_stops_become_unclean():
    stops = [stop(hour * HOUR, warnings=KILLED * (hour > 2)) for hour in range(6)]
    assert [item.seconds // HOUR for item in await receive(*stops)] == [0, 1, 3]


async def test_leak_is_not_announced_again_after_its_eviction():
    leaks = [event(hours * HOUR, LeakSuspected()) for hours in (0, 20)]
    messages = await receive(*leaks, *outage(10 * HOUR), *outage(30 * HOUR))
    assert [title for _, title in summarize(messages)] == [
        "shop/api may be leaking memory",
        BACK,
        BACK,
    ]


@pytest.mark.parametrize("is_job", [True, False])
async def test_unnamed_jobs_are_grouped_by_image(is_job):
    names = ["stoic_curie", "happy_bose", "sad_pike", "shop-job-run-0123456789ab"]
    fields = {"namespace": "_", "image": "etl:2", "lacks_restart_policy": is_job}
    pods = [Pod(name=name, uid=name, runtime_name=name, **fields) for name in names]
    messages = await receive(*(stop(600 * i, f"_/{n}") for i, n in enumerate(names)), pods=pods)
    expected = ["A container of etl:2"] * 2 if is_job else [f"_/{name}" for name in names]
    assert [item.title.removesuffix(" stopped (vps)") for item in messages] == expected
    assert ("Its name is _/stoic_curie." in messages[0].body) is is_job
    assert ("To fix a container of etl:2: " in messages[1].body) is is_job


async def test_process_is_not_said_to_be_stopped_in_observe_mode():
    data = WouldEvict(offender=offender(program="php"))
    (message,) = await receive(*(event(pid, data, f"{API}.php-{pid}") for pid in (12, 400)))
    assert message.title == "A runaway process in shop/api would have been ended (vps)"


async def test_pool_that_adds_workers_is_no_runaway_process():
    (message,) = await receive(event(0, WouldEvict(offender=offender(program="php", is_pool=True))))
    assert message.title == "shop/api would have been stopped (vps)"


async def test_cleanups_after_each_deployment_are_reported_once_an_hour():
    cleanups = [
        event(600 * i, {"reason": reason, "steps": [{"step": "x", "taken": [f"app:{i}"]}]}, None)
        for i, reason in enumerate(["ImageGCFinished", "ReclaimFinished"] * 4)
    ]
    messages = await receive(*cleanups)
    assert [item.seconds // HOUR for item in messages] == [0, 1]
    assert messages[0].body.endswith("60 min, further such cleanups appear only in evictd's log.")


@pytest.mark.parametrize("running", [{}, {"shop/api": "its successor"}])
async def test_stop_promises_no_restore_that_has_become_unwanted(running):
    situation = FixedSituation(running=running, waits={"shop/api": "another release runs"})
    (message,) = await receive(stop(0), situation=situation)
    assert message.title == "shop/api stopped (vps)"
    assert message.body.endswith("ran low. It stays stopped, because another release runs.")
