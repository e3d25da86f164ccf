"""The built-in responder lists the workloads that should run, but are down."""

import asyncio
import json
from pathlib import Path
from unittest.mock import AsyncMock

import pytest
from tests.unit.workers.responder.fake_node import (
    NODE,
    START,
    WEB,
    FakeNode,
    evict_web,
    eviction,
    topic,
)
from tests.unit.workers.responder.outages import list_events, list_failures, list_running, sample

from evictd.config import load_text, rules_of
from evictd.core import structs
from evictd.core.workload_rules.outages import ExitKind, ExitStatus
from evictd.core.workload_rules.restore_waits import Surroundings
from evictd.interfaces.problems.node_state import NodeState
from evictd.interfaces.problems.workloads import find_killed_services, find_removed_victims
from evictd.system.clock import LoopClock
from evictd.workers.collector.oom_kills.reports import KillReporter
from evictd.workers.responder.service import DefaultResponder
from evictd_schemas import OomKill, Order, Pod, PodReference, topics
from evictd_schemas.events.restarts import RestartFailure

pytestmark = pytest.mark.looptime

CHECKED = structs.replace(WEB, has_health_check=True)


@pytest.fixture
def forbid_blocking_calls() -> None:
    """Allow them: on virtual time, the state file is accessed without a thread."""


async def restart(node: FakeNode, pod: PodReference, name: str = "web-1") -> None:
    message = eviction(pod, name=name)
    status = structs.replace(message.status, restart=True, reason=None)
    node.publish(structs.replace(message, status=status), topic(name))
    await asyncio.sleep(1)


async def test_slow_starter_is_listed_without_an_alarm() -> None:
    node = FakeNode()
    async with node.run_responder() as responder:
        await restart(node, node.runtime.begin(CHECKED))
        await sample(node, 90, ready=False)
        assert list_failures(responder) == [""]
        await sample(node)
        assert list_failures(responder) == []
        await sample(node, 2)
        await sample(node, ready=False, unhealthy=True)  # no longer the restart's fault
        assert (list_failures(responder), list_events(node)) == ([], [])


async def test_unhealthy_workload_is_reported_once_and_listed_until_it_is_ready() -> None:
    node = FakeNode()
    async with node.run_responder() as responder:
        web = node.runtime.begin(CHECKED)
        await restart(node, web)
        await sample(node, 5, ready=False, unhealthy=True)
        (event,) = list_events(node)
        assert (event.pod, event.failure, event.requested) == (web, RestartFailure.UNHEALTHY, True)
        await sample(node)
        assert [item.recovering for item in responder.list_outages()] == [True]
        await sample(node, 2)
        assert (list_failures(responder), len(list_events(node))) == ([], 1)


@pytest.mark.parametrize(("crashes", "failures"), [(1, []), (6, ["Crashing"])])
@pytest.mark.parametrize("samples_per_run", [1, 3])
async def test_only_repeated_crashes_are_reported(
    crashes: int, failures: list[str], samples_per_run: int
) -> None:
    node = FakeNode()
    async with node.run_responder() as responder:
        await restart(node, node.runtime.begin(WEB))
        for _ in range(crashes):
            await sample(node, samples_per_run)
            node.runtime.begin(structs.replace(WEB, follows_crash=True))
        await sample(node)
        assert list_failures(responder) == failures
        await sample(node, 7)
        assert list_failures(responder) == []
        assert [event.failure for event in list_events(node)] == failures


@pytest.mark.parametrize("ending", ["removed", "replaced", "started"])
async def test_exit_outlasts_a_restart_of_evictd(tmp_path: Path, ending: str) -> None:
    node = FakeNode()
    node.restarts_file = tmp_path / "restarts.json"
    async with node.run_responder() as responder:
        await restart(node, node.runtime.begin(WEB))
        node.publish(None)
        node.runtime.end("shop", "web")
        node.runtime.complete = False
        await sample(node, 3, complete=False)
        node.runtime.complete = True
        assert list_failures(responder) == []
        await sample(node, 2)
    async with node.run_responder() as responder:
        assert list_failures(responder) == ["Exited"]
        await sample(node, 3)
        assert list_failures(responder) == ["Exited"]
        if ending == "removed":
            node.runtime.remove("shop", "web")
        else:
            node.runtime.begin(WEB)
        await (sample(node, runtime_id="new") if ending == "replaced" else sample(node, 5))
        assert list_failures(responder) == []
    async with node.run_responder() as responder:
        assert (list_failures(responder), len(list_events(node))) == ([], 1)


async def test_workload_that_is_removed_at_once_causes_no_alarm() -> None:
    node = FakeNode()
    async with node.run_responder() as responder:
        await restart(node, node.runtime.begin(WEB))
        node.runtime.end("shop", "web")
        await sample(node)
        node.runtime.remove("shop", "web")
        await sample(node)
        assert (list_failures(responder), list_events(node)) == ([], [])


async def test_evictions_of_the_new_instances_are_not_crashes() -> None:
    node = FakeNode()
    async with node.run_responder() as responder:
        node.runtime.begin(WEB)
        for number in range(4):
            (workload,) = (await node.runtime.list()).workloads
            await restart(node, workload.reference, f"web-{number}")
            await sample(node)
        (workload,) = (await node.runtime.list()).workloads
        node.publish(eviction(workload.reference, name="last"), topic("last"))
        await asyncio.sleep(1)
        await sample(node, 3)
        assert node.stopped() is not None
        assert (list_failures(responder), list_events(node)) == ([], [])


async def test_refused_start_is_left_to_the_stopped_record() -> None:
    node = FakeNode()
    node.runtime.start_failure = "port is already allocated"
    async with node.run_responder() as responder:
        await restart(node, node.runtime.begin(WEB))
        await sample(node, 3)
        assert node.stopped() is not None
        assert (list_failures(responder), list_events(node)) == ([], [])


async def test_restart_for_pressure_is_followed_too() -> None:
    node = FakeNode()
    async with node.run_responder():
        node.publish(eviction(node.runtime.begin(structs.replace(CHECKED, action="restart"))))
        await asyncio.sleep(1)
        await sample(node, ready=False, unhealthy=True)
        assert [event.requested for event in list_events(node)] == [False]


DB = Pod(namespace="shop", name="db", uid="", protected=True)
AFTER_CRASH = structs.replace(WEB, follows_crash=True)


@pytest.fixture
async def node(tmp_path: Path) -> FakeNode:
    node = FakeNode()
    node.restarts_file = tmp_path / "restarts.json"
    return node


async def order(node: FakeNode, kind: str, target: PodReference) -> None:
    where = topics.ORDER.at(NODE, name=kind.lower())
    node.publish(Order(uid=target.uid, kind=kind, target=target), where)
    await asyncio.sleep(1)
    node.publish(None, where)


async def stop_web(node: FakeNode) -> PodReference:
    web = await evict_web(node)
    node.publish(None)
    await sample(node)
    return web


async def kill(node: FakeNode, pod: Pod, ending=ExitKind.FAILED, **fields) -> tuple[OomKill, ...]:
    rules = rules_of(load_text("{}", "test").configuration, NODE)
    reference, reporter = node.runtime.begin(pod), KillReporter(NODE, lambda: rules)
    (running,), time = await list_running(node), LoopClock(START).now().utc
    node.runtime.end(pod.namespace, pod.name, ending=ending)
    reporter.report(OomKill(pod=reference, time=time, **{"ended": True} | fields), running)
    return reporter.list_recent(time)


def list_outages(responder: DefaultResponder) -> list[str]:
    return [f"{item.pod.name} {item.cause} {item.failure}" for item in responder.list_outages()]


@pytest.mark.parametrize("samples", [0, 1, 55, 65])
@pytest.mark.parametrize("ending", [ExitKind.FAILED, ExitKind.STOPPED, ExitKind.ENDED])
async def test_only_a_crash_within_ten_minutes_of_a_restore_is_an_outage(node, samples, ending):
    async with node.run_responder() as responder:
        await order(node, "Restore", await stop_web(node))
        await sample(node, samples)
        node.runtime.end("shop", "web", ending=ending)
        await sample(node, 100)
        count = int(ending is ExitKind.FAILED and samples < 60)
        assert list_outages(responder) == ["web Start Exited"] * count
        assert len(list_events(node)) == len(list_failures(responder)) == count


async def test_wait_for_the_restart_policy_is_an_outage_until_an_operator_stops_it(node):
    async with node.run_responder() as responder:
        await order(node, "Restore", await stop_web(node))
        await sample(node, 2, ready=False, restarting=True)
        assert list_outages(responder) == ["web Start Crashing"]
        node.runtime.end("shop", "web", ending=ExitKind.STOPPED)
        await sample(node, 2)
        assert list_outages(responder) == []


async def test_slow_crash_loop_is_one_outage(node):
    async with node.run_responder() as responder:
        await order(node, "Restore", await stop_web(node))
        starts = []
        for _ in range(20):
            node.runtime.begin(AFTER_CRASH)
            await sample(node, 5)
            starts += [item.since for item in responder.list_outages()]
        assert starts == [starts[0]] * 19


@pytest.mark.parametrize("samples_per_run", [1, 5])
@pytest.mark.parametrize("successor", [WEB, AFTER_CRASH], ids=["by hand", "after exit 0"])
async def test_intended_restarts_are_no_crash_loop(node, successor, samples_per_run):
    async def read_exit(*_names):
        return ExitStatus(kind=ExitKind.RUNNING, follows_clean_exit=successor.follows_crash)

    node.runtime.read_exit = read_exit
    async with node.run_responder():
        await order(node, "Restore", await stop_web(node))
        for _ in range(5):
            await sample(node, samples_per_run)
            node.runtime.begin(successor)
        assert list_events(node) == []


@pytest.mark.parametrize("restarting", [False, True])
async def test_clean_exit_ends_a_crash_loop(node, restarting):
    async with node.run_responder() as responder:
        await order(node, "Restore", await stop_web(node))
        for is_clean in (False, True):
            status = ExitStatus(kind=ExitKind.RUNNING, follows_clean_exit=is_clean)
            node.runtime.read_exit = AsyncMock(return_value=status)
            for _ in range(3):
                node.runtime.begin(AFTER_CRASH)
                await sample(node, 2, restarting=restarting, ready=not restarting)
            assert list_failures(responder) == ([] if is_clean else ["Crashing"])


BRIEF_CLEAN_EXIT = ExitStatus(
    kind=ExitKind.RUNNING, follows_clean_exit=True, follows_brief_run=True
)


@pytest.mark.parametrize("incident", ["restore", "kill"])
@pytest.mark.parametrize("ending", ["stays up", "works and exits"])
async def test_loop_of_clean_exits_is_one_outage_once_the_policy_backs_off(node, incident, ending):
    async with node.run_responder() as responder:
        if incident == "restore":
            await order(node, "Restore", await stop_web(node))
        else:
            await sample(node, kills=await kill(node, structs.replace(WEB, protected=True)))
        node.runtime.read_exit = AsyncMock(return_value=BRIEF_CLEAN_EXIT)

        # Short delays are harmless, as for a worker that is busy with a burst of jobs.
        for restarting in (False, True, False, False):
            node.runtime.begin(AFTER_CRASH)
            await sample(node, restarting=restarting, ready=not restarting)
            assert list_outages(responder) == []

        outages = []
        for _ in range(15):
            await sample(node, 6, restarting=True, ready=False)
            node.runtime.begin(AFTER_CRASH)
            await sample(node)
            outages += [(item.failure, item.since) for item in responder.list_outages()]
        assert outages == [("Crashing", outages[0][1])] * 15

        if ending == "works and exits":
            status = structs.replace(BRIEF_CLEAN_EXIT, follows_brief_run=False)
            node.runtime.read_exit = AsyncMock(return_value=status)
            node.runtime.begin(AFTER_CRASH)
        await sample(node, 7 if ending == "stays up" else 1)
        assert list_outages(responder) == []


FAILING = {"has_health_check": True, "ready": False, "unhealthy": True}


@pytest.mark.parametrize("has_passed", [False, True])
@pytest.mark.parametrize("incident", ["restart", "restore", "kill"])
async def test_health_check_counts_only_if_it_passed_before(node, incident, has_passed):
    pod = node.runtime.begin(structs.replace(WEB, protected=incident == "kill"))
    async with node.run_responder():
        await sample(node, **FAILING)
        await sample(node, int(has_passed))

    async with node.run_responder() as responder:
        kills = ()
        if incident == "restart":
            await restart(node, pod)
        elif incident == "restore":
            await order(node, "Restore", await stop_web(node))
        else:
            kills = await kill(node, structs.replace(WEB, protected=True))
            node.runtime.begin(AFTER_CRASH)
        await sample(node, 5, kills=kills, **FAILING)
        assert [item.failure for item in responder.list_outages()] == ["Unhealthy"] * has_passed


async def test_another_restart_does_not_excuse_a_check_that_the_first_one_broke(node):
    node.runtime.begin(CHECKED)
    async with node.run_responder() as responder:
        for number in range(2):
            (workload,) = (await node.runtime.list()).workloads
            await restart(node, workload.reference, f"web-{number}")
            await sample(node, 5, **FAILING)
            assert list_failures(responder) == ["Unhealthy"]


@pytest.mark.parametrize("is_presumed", [False, True])
async def test_presumed_stop_does_not_end_the_outage_of_a_kill(node, is_presumed):
    async with node.run_responder() as responder:
        kills = await kill(node, DB)
        status = ExitStatus(kind=ExitKind.STOPPED, uid=kills[0].pod.uid, is_presumed=is_presumed)
        node.runtime.read_exit = AsyncMock(return_value=status)
        await sample(node, 3, kills=kills)
        assert list_outages(responder) == ["db OomKill Exited"] * is_presumed


@pytest.mark.parametrize("evidence", [ExitKind.FAILED, ExitKind.ENDED])
@pytest.mark.parametrize("ending", ["started", "removed", "forgotten"])
async def test_killed_service_is_listed_across_restarts_until_it_is_dealt_with(
    node, evidence, ending
):
    async with node.run_responder() as responder:
        kills = await kill(node, DB, evidence)
        await sample(node, 2, kills=kills)
        before = responder.list_outages()
        assert list_outages(responder) == ["db OomKill Exited"]
    async with node.run_responder() as responder:
        await sample(node, 100)
        assert responder.list_outages() == before
        if ending == "started":
            node.runtime.begin(DB)
        elif ending == "removed":
            node.runtime.remove("shop", "db")
        else:
            await order(node, "Forget", kills[0].pod)
        await sample(node, 5, kills=kills)
    async with node.run_responder() as responder:
        await sample(node, 3, kills=kills)
        assert (list_outages(responder), list_events(node)) == ([], [])


@pytest.mark.parametrize(
    ("pod", "fields"),
    [
        (WEB, {}),
        (DB, {"ended": False}),
        (DB, {"likely": True, "ending": ExitKind.ENDED}),
        (structs.replace(DB, kind="SwarmTask"), {}),
        (structs.replace(DB, runtime_name="eager_bell", lacks_restart_policy=True), {}),
    ],
)
async def test_other_kills_are_no_outage(node, pod, fields):
    async with node.run_responder() as responder:
        await sample(node, 3, kills=await kill(node, pod, **fields))
        assert list_outages(responder) == []


@pytest.mark.parametrize("has_project", [True, False])
@pytest.mark.parametrize("ending", ["deployed", "renamed", "forgotten"])
async def test_pruned_victim_is_listed_until_it_has_a_successor(node, has_project, ending):
    if has_project:
        node.runtime.begin(DB)
    async with node.run_responder():
        web = await stop_web(node)
    node.runtime.remove("shop", "web")
    async with node.run_responder() as responder:
        await sample(node, 3)
        assert list_outages(responder) == []
        await sample(node, 3)
    async with node.run_responder() as responder:
        await sample(node, 100)
        assert list_outages(responder) == ["web Stop Removed"]
        if ending == "forgotten":
            await order(node, "Forget", web)
        else:
            name = "web" if ending == "deployed" else "web-2"
            node.runtime.begin(structs.replace(WEB, name=name, service="web"))
        await sample(node)
        assert list_outages(responder) == []


@pytest.mark.parametrize("case", ["forgotten", "no promise", "started by hand"])
async def test_other_removals_are_no_outage(node, case):
    node.runtime.begin(DB)
    async with node.run_responder() as responder:
        web = node.runtime.begin(
            structs.replace(WEB, restore="never") if case == "no promise" else WEB
        )
        node.publish(eviction(web))
        await sample(node, 2)
        if case == "forgotten":
            await order(node, "Forget", web)
        elif case == "started by hand":
            node.runtime.begin(WEB)
            await sample(node)
            node.runtime.end("shop", "web", ending=ExitKind.STOPPED)
        node.runtime.remove("shop", "web")
        for _ in range(10):
            await sample(node)
            assert list_outages(responder) == []


def list_removals(responder: DefaultResponder) -> list[str]:
    state = NodeState(node=NODE, time=START, outages=responder.list_outages())
    return [f"{item.subject} {item.severity.lower()}" for item in find_removed_victims(state)]


@pytest.mark.parametrize("has_waited", [False, True])
@pytest.mark.parametrize("ending", ["deployed", "forgotten", "project returns without it"])
async def test_victim_that_is_removed_with_its_project_is_a_routine_problem(
    node, has_waited, ending
):
    node.runtime.begin(DB)
    async with node.run_responder() as responder:
        web = await stop_web(node)
        node.runtime.end("shop", "db", ending=ExitKind.STOPPED)
        if has_waited:
            surroundings = Surroundings(project_stop_time=LoopClock(START).now().utc)
            node.runtime.read_surroundings = AsyncMock(return_value=surroundings)
            await sample(node, 10)
            assert node.stopped().wait.code == "ProjectStopped"
        node.runtime.remove("shop", "web")
        for _ in range(10):
            await sample(node)
            assert "shop/web urgent" not in list_removals(responder)

    async with node.run_responder() as responder:
        await sample(node, 100)
        assert list_removals(responder) == ["shop/web routine"]
        if ending == "forgotten":
            await order(node, "Forget", web)
        else:
            node.runtime.begin(WEB if ending == "deployed" else DB)
        await sample(node, 5)
        assert list_removals(responder) == ["shop/web routine"] * ending.startswith("project")


@pytest.mark.parametrize(("returns", "severity"), [(False, "routine"), (True, "urgent")])
async def test_record_shows_a_stop_of_the_project_that_no_watch_has_seen(node, returns, severity):
    async with node.run_responder() as responder:
        await stop_web(node)
        surroundings = Surroundings(project_stop_time=LoopClock(START).now().utc)
        node.runtime.read_surroundings = AsyncMock(return_value=surroundings)
        await sample(node, 10)
        assert node.stopped().wait.code == "ProjectStopped"

        if returns:
            node.runtime.begin(DB)
            node.runtime.read_surroundings = AsyncMock(return_value=Surroundings())
            await sample(node, 10)
        node.runtime.remove("shop", "web")
        await sample(node, 10)
        assert list_removals(responder) == [f"shop/web {severity}"]


@pytest.mark.parametrize(("samples", "severity"), [(2, "urgent"), (5, "routine")])
async def test_only_a_lasting_stop_of_the_project_ends_the_alarm(node, samples, severity):
    node.runtime.begin(DB)
    async with node.run_responder() as responder:
        await stop_web(node)
        node.runtime.remove("shop", "web")
        await sample(node, 10)
        assert list_removals(responder) == ["shop/web urgent"]

        node.runtime.end("shop", "db", ending=ExitKind.STOPPED)
        await sample(node, samples)
        node.runtime.begin(DB)
        await sample(node, 5)
        assert list_removals(responder) == [f"shop/web {severity}"]


async def test_project_that_evictd_has_stopped_altogether_is_missed_after_a_prune(node):
    async with node.run_responder() as responder:
        api = node.runtime.begin(structs.replace(WEB, name="api"))
        await stop_web(node)
        node.publish(eviction(api, name="api"), topic("api"))
        await sample(node, 2)
        for name in ("web", "api"):
            node.runtime.remove("shop", name)
        await sample(node, 10)
        assert list_outages(responder) == ["web Stop Removed", "api Stop Removed"]


async def test_file_of_the_previous_release_is_read(node):
    node.restarts_file.write_text(
        '[{"pod": {"namespace": "shop", "name": "web", "uid": "1"}, "runtimeId": "shop/web",'
        ' "time": "2026-01-01T00:00:00Z", "requested": true, "failure": "Exited"}]'
    )
    async with node.run_responder() as responder:
        assert list_outages(responder) == ["web Start Exited"]


@pytest.mark.parametrize(("likely", "verb"), [(False, "killed"), (True, "probably killed")])
async def test_problem_is_no_more_certain_than_its_kill(node, likely, verb):
    async with node.run_responder():
        await sample(node, 3, kills=await kill(node, DB, likely=likely))
    async with node.run_responder() as responder:
        await sample(node, 3)
        state = NodeState(node=NODE, time=START, outages=responder.list_outages())
    (problem,) = find_killed_services(state)
    assert problem.message == f"shop/db is down since the kernel {verb} it"


def list_returns(node):
    events = (item.payload for item in node.received if item.topic.endswith("/RunningAgain"))
    return [json.loads(payload)["data"]["message"] for payload in events]


async def test_end_of_a_restart_is_an_event(node):
    async with node.run_responder():
        await restart(node, node.runtime.begin(WEB))
        await sample(node, 5)
    assert list_returns(node) == ["shop/web was restarted"]


@pytest.mark.parametrize("ready", [True, False])
async def test_return_of_a_killed_service_is_one_event(node, ready):
    async with node.run_responder() as responder:
        kills = await kill(node, DB)
        await sample(node, 2, kills=kills)
        assert list_returns(node) == []

        node.runtime.begin(DB)
        await sample(node, 2, kills=kills, ready=ready)
        assert [item.recovering for item in responder.list_outages()] == [True]
        await sample(node, 5, kills=kills)
    assert list_returns(node) == ["shop/db is running again"]
