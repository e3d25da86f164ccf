"""What an operator receives for a series of events."""

from datetime import timedelta

import msgspec
import pytest
from tests.evictor.default_host import DAY, HOUR, MIB

from evictd.core.advice import Excess, Offender, advise
from evictd.simulation.clock import START
from evictd_schemas import Event, Pod
from lab.incidents.notifications import deliver_events

pytestmark = pytest.mark.looptime
BACK = "shop/app was stopped; it is running again"


def offender(name="shop/app", **fields):
    return Offender(workload=name, excess=Excess.MEMORY, normal=60 * MIB, peak=900 * MIB, **fields)


def event(seconds, reason, subject="shop/app", cause=None, **data):
    return Event(
        id=f"{reason} {subject} {seconds}",
        source="test",
        type=f"evictd.{reason}.v1",
        time=START + timedelta(seconds=seconds),
        subject=subject,
        data={
            "reason": reason,
            "message": f"{reason} {subject}",
            "offender": msgspec.to_builtins(cause),
            **data,
        },
    )


def outage(seconds, duration=10, subject="shop/app"):
    stop = event(seconds, "Evicted", subject, offender(), restore="auto", signal="memory.available")
    return [stop, event(seconds + duration, "Restored", subject)]


async def receive(*events, pods=()):
    return await deliver_events(sorted(events, key=lambda item: item.time), START, pods)


@pytest.mark.parametrize(
    ("events", "expected"),
    [
        (outage(0), [(12, BACK)]),
        (outage(0, 90), [(47, "shop/app was stopped"), (92, "shop/app is running again")]),
        ([event(0, "Evicted", restore="manual")], [(2, "shop/app was stopped")]),
        (
            [outage(0)[0], event(3, "DiskFull", None)],
            [(5, "the disk is full; shop/app was stopped")],
        ),
        ([*outage(0, 1), event(2, "DiskFull", None)], [(3, "the disk is full (and 2 more)")]),
        (
            [*outage(0), event(1, "Evicted", "shop/web", restore="manual")],
            [(12, f"{BACK}; shop/web was stopped")],
        ),
        ([*outage(0), event(11, "Evicted", restore="backOff")], [(12, "shop/app was stopped")]),
    ],
)
async def test_stop_waits_briefly_for_its_restore(events, expected):
    assert [(round(item.seconds), item.title) for item in await receive(*events)] == expected


@pytest.mark.parametrize("victim", ["shop/app", "shop/bystander"])
async def test_repeated_problem_gets_the_advice_of_the_report(victim):
    stops = [item for time in (0, 600, 1_200, 9 * DAY) for item in outage(time, subject=victim)]
    messages = await receive(*stops, event(1_200, "EvictionLoop", victim))
    advice = f"To fix shop/app: {advise(offender())}"
    assert [item.body.count(advice) for item in messages] == [0, 1, 0]


async def test_loop_without_a_known_cause_is_reported_once():
    fields = {"restore": "auto", "signal": "memory.available"}
    times = range(0, 5 * 3_600, 600)
    messages = await receive(
        *(event(time, "Evicted", **fields) for time in times),
        *(event(time, "EvictionLoop") for time in times[2:]),
        *(event(time + 5, "Restored") for time in times),
    )
    assert [item.title for item in messages] == [BACK, BACK, "shop/app keeps being evicted"]
    assert messages[2].body.endswith("`evictd history`")


async def test_slow_loop_is_reported_daily_and_when_a_stop_lasts():
    stops = [item for hour in (0, 2, 4, 6, 27) for item in outage(hour * HOUR)]
    messages = await receive(*stops, *outage(8 * HOUR, 2 * HOUR), event(9 * HOUR, "StillStopped"))
    assert [item.seconds // HOUR for item in messages] == [0, 2, 9, 10, 27]
    assert "further such evictions appear only in `evictd history`" in messages[1].body


async def test_slow_loop_is_reported_again_when_its_stops_become_unclean():
    stops = [
        event(
            hour * HOUR,
            "Evicted",
            cause=offender(),
            restore="auto",
            signal="memory.available",
            warnings=["killed"] * (hour > 2),
        )
        for hour in range(6)
    ]
    assert [item.seconds // HOUR for item in await receive(*stops)] == [0, 1, 3]


async def test_leak_is_not_announced_again_after_its_eviction():
    leaks = [event(hours * HOUR, "LeakSuspected") for hours in (0, 20)]
    messages = await receive(*leaks, *outage(10 * HOUR), *outage(30 * HOUR))
    assert [item.title for item in messages] == ["shop/app may be leaking", BACK, BACK]


@pytest.mark.parametrize("is_job", [True, False])
async def test_unnamed_jobs_are_grouped_by_image(is_job):
    names = ["stoic_curie", "happy_bose", "sad_pike", "shop-job-run-0123456789ab"]
    fields = {"namespace": "_", "image": "etl:2", "lacks_restart_policy": is_job}
    pods = [Pod(name=name, uid=name, runtime_name=name, **fields) for name in names]
    stops = [event(600 * i, "Evicted", f"_/{n}", offender(f"_/{n}")) for i, n in enumerate(names)]
    messages = await receive(*stops, pods=pods)
    expected = ["a container of etl:2"] * 2 if is_job else [f"_/{name}" for name in names]
    assert [item.title.removesuffix(" was stopped") for item in messages] == expected
    assert ("To fix a container of etl:2: " in messages[1].body) is is_job


async def test_process_is_not_said_to_be_stopped_in_observe_mode():
    cause = offender(program="php")
    events = [event(pid, "WouldEvict", f"shop/app.php-{pid}", cause) for pid in (12, 400)]
    (message,) = await receive(*events)
    assert message.title == "a runaway process in shop/app would have been ended"


async def test_cleanups_after_each_deployment_are_reported_once_an_hour():
    cleanups = [
        event(600 * i, reason, None, steps=[{"step": "unusedImages", "taken": [f"app:{i}"]}])
        for i, reason in enumerate(["ImageGCFinished", "ReclaimFinished"] * 4)
    ]
    messages = await receive(*cleanups)
    assert [item.seconds // HOUR for item in messages] == [0, 1]
    assert messages[0].body.endswith("60 min, further such cleanups appear only in evictd's log")
