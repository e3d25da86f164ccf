"""What an operator receives as problems open, get worse and end."""

from datetime import timedelta

import pytest
from tests.unit.interfaces.gateway.notifications.events import (
    API,
    HOUR,
    event,
    manual,
    outage,
    receive,
    reference,
    restore,
    stop,
    summarize,
)

from evictd.core import structs
from evictd.interfaces.gateway.notifications.alarm_rules import RULES
from evictd.interfaces.gateway.notifications.alarms import CAUSES_MAX, NodeAlarms
from evictd.interfaces.gateway.notifications.messages import compose, group_notices
from evictd.interfaces.problems import Code, Problem, Severity
from evictd.interfaces.simulation.clock import START
from evictd_schemas.events.kernel import SystemOOM
from evictd_schemas.events.warnings import DiskFull
from evictd_schemas.integrations import Notifications
from lab.incidents.notifications import NODE, FixedSituation, ProblemList

pytestmark = pytest.mark.looptime
BACK = "shop/api is running again"


def problem(code, message, subject=API, **fields):
    return Problem(
        code=code, subject=subject, since=START, message=message, remedy="fix it", **fields
    )


def shortage(cause):
    return problem(Code.UNRELIEVED, f"Short of memory {cause}".strip(), "memory", cause=cause)


CRASH = problem(Code.START_FAILED, "shop/api keeps crashing")
HELD = problem(Code.STOPPED, "shop/api stays stopped", cause="NeedsOperator")
SILENCE = problem(Code.SILENT, "Silent", NODE)


async def follow(timeline, *events, uid="1", **settings):
    """`timeline` has the open problems from each time on. `uid` is the running instance."""
    lists = [ProblemList(START + timedelta(seconds=at), items) for at, items in timeline.items()]
    situation = FixedSituation(running={API: uid} if uid else {})
    return await receive(
        *events, lists=lists, situation=situation, settings=Notifications(**settings)
    )


@pytest.mark.parametrize(
    ("uid", "ending"), [("2", BACK), ("", "shop/api is no longer expected to run")]
)
async def test_lasting_problem_has_one_alarm_and_a_routine_all_clear(uid, ending):
    messages = await follow({0: [CRASH], 3 * HOUR: []}, uid=uid)
    assert summarize(messages) == [(2, CRASH.message), (3 * HOUR + 32, ending)]
    assert [item.is_urgent for item in messages] == [True, False]


async def test_another_cause_is_news_but_a_known_or_unknown_one_is_not():
    causes = {0: "a", 100: "b", 200: "a", 300: "", 2 * HOUR: ""}
    messages = await follow({at: [shortage(cause)] for at, cause in causes.items()})
    assert summarize(messages) == [(2, "Short of memory a"), (102, "Short of memory b")]


async def test_waiting_message_names_the_cause_that_has_returned():
    situation = FixedSituation()
    alarms = NodeAlarms(NODE, situation)
    situation.find_alarm = lambda _node, topic: alarms.find(topic)

    waiting = [n for cause in "aba" for n in alarms.review([shortage(cause)], Notifications())]
    assert compose(group_notices(waiting), situation).title == "Short of memory a (vps)"


async def test_cause_beyond_the_limit_is_sent_at_the_end_of_the_interval():
    timeline = {100 * n: [shortage(str(n))] for n in range(20)} | {HOUR: [shortage("19")]}
    *first, last = await follow(timeline)
    assert (len(first), last.title) == (CAUSES_MAX, "Short of memory 19 (vps)")


async def test_flapping_is_bounded_and_never_leaves_an_all_clear_as_the_last_word():
    timeline = {100 * n: [] if n % 2 else [shortage("")] for n in range(71)}
    messages = await follow(timeline)
    assert [at for at, _ in summarize(messages)] == [2, 132, 202, 3_932, 4_002]
    assert [item.is_urgent for item in messages] == [True, False, True, False, True]


@pytest.mark.parametrize(
    "other",
    [
        SILENCE,
        problem(Code.WORKER_OFFLINE, "Offline", "responder"),
        structs.replace(HELD, severity=Severity.ROUTINE),
    ],
)
async def test_no_all_clear_while_the_workload_may_still_be_down(other):
    messages = await follow({0: [CRASH], 100: [other], 900: [CRASH, other]})
    assert [title for _, title in summarize(messages) if API in title] == [CRASH.message]


async def test_forecast_that_comes_and_goes_is_one_message():
    filling = problem(Code.DISK_FILLING, "Filling", "disk space")
    messages = await follow({0: [filling], 300: [], 900: [filling], 1_200: [], 2 * HOUR: []})
    assert summarize(messages) == [(6, "Filling")]


async def test_restart_of_a_worker_notifies_no_one():
    assert await follow({0: [SILENCE], 15: []}) == []


@pytest.mark.parametrize(
    ("ended", "uid", "count"),
    [(True, "", 1), (True, "2", 2), (False, "", 2)],
    ids=["stays down", "returns and fails", "loses a child first"],
)
async def test_fatal_kill_stands_for_its_alarm_unless_the_workload_has_run_since(ended, uid, count):
    kill = SystemOOM(message="killed", killed=1, pod=reference(), ended=ended)
    down = problem(Code.KILLED, "shop/api is down")
    messages = await follow({0: [], 7: [down], 600: []}, event(1, kill), uid=uid)
    assert [item.is_urgent for item in messages] == [True] * count + [False]


async def test_events_of_an_urgent_stop_stand_for_its_alarm_and_all_clear():
    messages = await follow({0: [HELD], 601: []}, stop(1, **manual()), restore(600))
    assert summarize(messages) == [(3, HELD.message), (602, BACK)]


async def test_held_stop_is_one_urgent_message_with_its_cause():
    (message,) = await follow({0: [HELD]}, stop(0))
    assert (summarize([message]), message.is_urgent) == ([(6, HELD.message)], True)
    assert message.body.endswith("and memory ran low. Fix it.")


async def test_held_stop_is_reported_even_in_a_loop():
    stops = [item for hour in range(3) for item in outage(hour * HOUR)]
    messages = await follow({3 * HOUR: [HELD], 4 * HOUR: []}, *stops, *outage(3 * HOUR, HOUR))
    assert summarize(messages[2:]) == [(3 * HOUR + 6, HELD.message), (4 * HOUR + 32, BACK)]


async def test_restart_is_no_good_news_while_its_workload_has_an_alarm():
    messages = await follow({2: [CRASH]}, *outage(0), *outage(600))
    assert [title for _, title in summarize(messages)] == [CRASH.message] * 2


@pytest.mark.parametrize(
    ("kinds", "count"), [(("unrelieved", "restored"), 2), (("unrelieved",), 1), (("restored",), 0)]
)
async def test_operator_chooses_the_kinds(kinds, count):
    lists = [ProblemList(START, [CRASH]), ProblemList(START + timedelta(hours=1), [])]
    assert len(await receive(lists=lists, settings=Notifications(events=kinds))) == count


async def test_event_that_mirrors_a_problem_is_sent_only_for_an_older_release():
    full = event(0, DiskFull(message="writes fail"), None)
    assert await follow({0: []}, full) == []
    assert [item.is_urgent for item in await receive(full)] == [True]


async def test_record_keeps_a_restarted_gateway_from_repeating_itself():
    situation, settings = FixedSituation(), Notifications()
    first = NodeAlarms(NODE, situation)
    assert len(first.review([CRASH], settings) + first.mention(["a/b", "a/c"], settings)) == 2
    second = NodeAlarms(NODE, situation, first.record)
    assert second.review([], settings) + second.review([CRASH], settings) == []
    (notice,) = second.mention(["a/b", "a/d"], settings)
    assert (notice.wording.title, notice.wording.is_urgent) == ("No entry covers a/d", False)


def test_only_problems_that_are_always_routine_lack_a_rule():
    assert set(Code) - RULES.keys() == {"Recovering", "DataDiskLow", "Growth"}
