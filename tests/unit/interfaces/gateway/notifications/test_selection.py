"""Which events become notices, and which are dropped as repeats."""

import pytest
from tests.corruption import JUNK
from tests.unit.interfaces.gateway.notifications.events import API, DISK, MEMORY, event

from evictd.interfaces.gateway.notifications.messages import compose, group_notices
from evictd.interfaces.gateway.notifications.selection import NoticeSelector
from evictd_schemas.events import definition
from evictd_schemas.integrations import Notifications
from lab.incidents.notifications import FixedSituation

pytestmark = pytest.mark.looptime


@pytest.fixture
async def select():
    """Return a function that gives the notice for a hand-written event, unless it is silent."""
    selector = NoticeSelector(Notifications(), FixedSituation())

    def select_event(reason, seconds=0, subject=API, /, **data):
        item = event(seconds, {"reason": reason, "message": "the message", **data}, subject)
        notice = selector.select("vps", item, seconds)
        return None if notice is None or notice.is_silent else notice

    return select_event


def send(*notices):
    situation = FixedSituation()
    situation.origin_seconds -= (notices[0].time - situation.now).total_seconds()
    return compose(group_notices(notices), situation)


@pytest.mark.parametrize(
    ("reason", "data", "kind"),
    [
        ("Evicted", {}, "evicted"),
        ("EvictionLoop", {}, "evicted"),
        ("EvictionDidNotHelp", {}, "unrelieved"),
        ("StillStopped", {}, None),
        ("Restored", {}, "restored"),
        ("AddressChanged", {}, "address"),
        ("AddressChanged", {"isHarmless": True}, None),
        ("ProcessEvictionFailed", {"outcome": "NotReplaced"}, None),
        ("ProcessEvictionFailed", {"outcome": "NotReplaced", "needsOperator": True}, "unrelieved"),
        ("ProcessEvictionFailed", {"outcome": "WorkloadExited"}, "evicted"),
        ("ProxyReloadFailed", {}, None),
        ("ProxyReloaded", {"recovered": True}, None),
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
        ("DiskFull", {"signal": ["not", "text"]}, "unrelieved"),
        ("ResponderActive", {}, None),
    ],
)
async def test_event_maps_to_a_kind(select, reason, data, kind):
    assert getattr(select(reason, **data), "kind", None) == kind


async def test_each_eviction_is_reported_once(select):
    assert [bool(select("Evicted", seconds)) for seconds in (0, 0, 1)] == [True, False, True]


async def test_a_problem_is_repeated_only_after_the_interval(select):
    times = [seconds for seconds in range(0, 8000, 100) if select("NothingLeftToEvict", seconds)]
    assert times == [0, 3600, 7200]


async def test_repeat_interval_never_hides_worse_news_about_a_disk(select):
    notices = [
        select("DiskFilling", 1, signal=DISK),
        select("NothingLeftToEvict", 2, signal=DISK),
        select("NothingLeftToEvict", 3, signal=DISK, writer=API),
        select("DiskFilling", 4, signal=DISK, urgent=True),
        select("DiskFull", 5, signal=DISK),
    ]
    assert [item.wording.is_urgent for item in notices] == [False, True, True, True, True]


async def test_cleanup_is_a_repeat_unless_it_deletes_another_kind_of_data_or_another_log(select):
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
    for seconds, removed, is_news in cleanups:
        steps = [{"step": step, "taken": names} for step, names in removed.items()]
        assert bool(select("ReclaimFinished", seconds, steps=steps)) is is_news, seconds


async def test_repeated_truncation_suggests_rotation_once(select):
    steps = [{"step": "truncateLogs", "taken": [API]}]
    for seconds in (0, 4_000):
        assert send(select("ReclaimFinished", seconds, steps=steps)).body.count("json-file") == 1


async def test_long_list_of_deleted_images_does_not_displace_the_effects_of_a_truncation(select):
    steps = [
        {"step": "unusedImages", "taken": ["x" * 500] * 10},
        {"step": "truncateLogs", "taken": [API]},
    ]
    message = send(select("ReclaimFinished", steps=steps))
    assert message.title == "Log of shop/api truncated (vps)"
    assert "The logged lines are lost." in message.body[:160]
    assert "can make `docker logs --tail` and `--follow` hang" in message.body


@pytest.mark.parametrize(
    "reason",
    [
        "Evicted",
        "ProcessEvicted",
        "EvictionLoop",
        "LeakSuspected",
        "NothingLeftToEvict",
        "DiskFilling",
        "DiskFull",
        "OOMKillLoop",
        "RestartAboveIgnored",
    ],
)
async def test_event_without_the_fields_for_its_wording_shows_its_whole_message(select, reason):
    assert "the message." in send(select(reason, signal=MEMORY)).body


@pytest.mark.parametrize("reason", definition.DEFINITIONS)
async def test_any_value_of_any_field_gives_a_bounded_message_or_none(select, reason):
    texts = {"signal": MEMORY, "outlook": "x", "why": "x", "rate": "x", "remedy": "x"}
    keys = definition.DEFINITIONS[reason].__struct_encode_fields__
    cases = [{key: value} for key in keys for value in (*JUNK, 1e308, "a\r\nBcc: b" * 9_000)]
    for day, fields in enumerate(cases):
        if notice := select(reason, day * 86_400, "a\r\nb", **(texts | fields)):
            message = send(notice)
            assert message.title.isprintable()
            assert len(message.title) < 300
            assert 0 < len(message.body) < 8_000


async def test_only_the_warnings_of_a_stop_say_that_work_may_be_lost(select):
    assert "lost" not in send(select("Evicted", message="work may be lost")).title
    message = send(
        select("Restored", 1, "shop/db"), select("Evicted", 2, warnings=["it was killed"])
    )
    assert message.title == "shop/api stopped; work may be lost + shop/db is running again (vps)"


async def test_definition_alone_gives_an_event_its_notice(select, monkeypatch):
    monkeypatch.setattr(definition, "DEFINITIONS", {})

    class SwapHog(definition.EventData, frozen=True):
        title = "Heavy swapping"
        notification = "leak"

    message = send(select("SwapHog", 1))
    assert (message.title, message.body) == ("Heavy swapping: shop/api (vps)", "the message.")
    assert not select("SwapHog", 2)
    assert select("SwapHog", 3, "shop/db")


async def test_kill_is_not_taken_for_a_repeat_of_an_unrelated_one(select):
    kills = [(API, "workload"), ("shop/db", "workload"), (API, "host"), (API, "workload")]
    notices = [select("SystemOOM", 0, name, limit=limit, ended=True) for name, limit in kills]
    assert list(map(bool, notices)) == [True, True, True, False]


async def test_fatal_kill_is_news_after_one_that_the_workload_survived(select):
    notices = [select("SystemOOM", 0, limit="host", ended=ended) for ended in (False, True, True)]
    assert list(map(bool, notices)) == [True, True, False]


async def test_loop_notifies_once_a_day_and_when_it_gets_worse(select):
    def notify(
        seconds,
        restore="auto",
        reasons=("Evicted", "EvictionLoop", "Restored"),
        subject=API,
        **fields,
    ):
        fields = {"signal": MEMORY, "restore": restore} | fields
        return [reason for reason in reasons if select(reason, seconds, subject, **fields)]

    assert notify(0) == ["Evicted", "EvictionLoop", "Restored"]
    assert not any(notify(seconds) for seconds in range(30, 3_601, 30))
    assert notify(3_605, signal=None) == ["Evicted", "Restored"]
    assert notify(3_610, reasons=["Evicted"], subject="shop/db") == ["Evicted"]
    assert notify(3_620, "backOff") == ["Evicted", "Restored"]
    assert notify(3_640, "backOff") == []
    assert notify(3_700, "manual") == ["Evicted", "Restored"]
    assert notify(3_800, reasons=["Evicted"]) == []
    other_cause = {"workload": "shop/db", "excess": "memory"}
    assert notify(4_000, offender=other_cause) == ["Evicted", "Restored"]
    job = {"excess": "memory", "image": "etl:2"}
    assert notify(5_000, offender=job | {"workload": "_/sad_pike"}) == ["Evicted", "Restored"]
    assert notify(6_000, offender=job | {"workload": "_/happy_bose"}) == []
    assert notify(86_000, offender=other_cause) == []
    assert notify(86_400) == ["Evicted", "EvictionLoop", "Restored"]


@pytest.mark.parametrize("signal", [DISK, "imagefs.inodesFree"])
@pytest.mark.parametrize("frees_space", [False, True])
async def test_every_stop_that_leaves_its_files_is_reported(select, signal, frees_space):
    fields = {"signal": signal, "restore": "auto", "freesSpace": frees_space}
    cause = {"workload": API, "excess": "files"}
    notices = [select("Evicted", hour * 3_600, offender=cause, **fields) for hour in (0, 6, 12)]
    expected = [False, False, None] if frees_space else [True, True, True]
    assert [item and item.wording.is_urgent for item in notices] == expected


@pytest.mark.parametrize(("proxies", "is_repeated"), [([], True), (["shop/proxy"], False)])
async def test_address_change_in_a_loop_is_repeated_if_it_needs_an_operator(
    select, proxies, is_repeated
):
    select("EvictionLoop")
    assert [bool(select("Evicted", seconds, signal=MEMORY)) for seconds in (0, 1)] == [True, False]
    assert select("AddressChanged", 2, proxies=proxies).wording.is_urgent is is_repeated
    assert bool(select("AddressChanged", 3, proxies=proxies)) is is_repeated


async def test_loop_of_single_processes_stays_quiet_but_hides_no_stop(select):
    def end_process(seconds):
        return select("ProcessEvicted", seconds, "shop/api-2", service=API, signal=MEMORY)

    assert end_process(0)
    assert select("EvictionLoop", service=API)
    assert select("Evicted", 1, signal=MEMORY)
    assert not any(map(end_process, range(2, 9_000, 1_000)))
    assert end_process(86_400)
