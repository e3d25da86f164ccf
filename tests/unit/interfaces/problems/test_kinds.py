"""Which states are problems, and how urgent they are."""

from pathlib import Path

import pytest
from tests.unit.interfaces.problems.examples import (
    EARLIER,
    HOLD,
    REFUSAL,
    STATES,
    concern,
    node,
    stopped,
)
from tests.unit.interfaces.views.bus import NODE, NOW, FakeBus
from tests.unit.workers.evictor.harnesses.restore import restore_harness

from evictd.core import structs
from evictd.core.signals.data_disks import name_disk
from evictd.core.workload_rules.restore_waits import PROJECT_STOPPED
from evictd.interfaces.doctor.checks.running_workers import StackFacts, check_stack
from evictd.interfaces.gateway.notifications.alarm_rules import RULES
from evictd.interfaces.problems import Code, find_problems
from evictd.interfaces.simulation.clock import START
from evictd.interfaces.views.health.problems import list_problems
from evictd.interfaces.views.resources.workloads import describe_restore
from evictd_schemas import WorkerStatus, topics
from evictd_schemas.orders import DrainRecord, RestoreWait

PROBLEMS = tuple(problem for state in STATES.values() for problem in find_problems(state))


@pytest.mark.parametrize("name", STATES)
def test_example_is_one_urgent_problem_except_on_a_demo_node(name):
    (problem,) = find_problems(STATES[name])
    assert problem.is_urgent
    assert not find_problems(structs.replace(STATES[name], is_demo=True))


def test_every_code_is_documented_and_each_urgent_one_has_an_example():
    page = (Path(__file__).parents[4] / "docs/operating/open-problems.md").read_text()
    assert [code for code in Code if f"`{code}`" not in page] == []
    assert RULES.keys() - {problem.code for problem in PROBLEMS} == {Code.STARTING, Code.PRESSURE}


@pytest.mark.parametrize(
    "state",
    [
        node(stopped=stopped()),
        node(stopped=stopped(START.replace(year=2025), wait_end_time=EARLIER)),
        node(stopped=stopped(START.replace(year=2025), signal=None), holds=(HOLD,)),
        node(stopped=stopped(signal=None, drain=DrainRecord()), uptime_seconds=900),
    ],
)
def test_brief_or_requested_stop_is_routine(state):
    assert [problem.severity for problem in find_problems(state)] == ["routine"]


@pytest.mark.parametrize("holds", [(), (HOLD,)])
@pytest.mark.parametrize("wait", [PROJECT_STOPPED, RestoreWait(code="OtherRelease", message="v2")])
def test_wait_that_the_operator_caused_stays_a_routine_problem(wait, holds):
    records = stopped(START.replace(year=2025), wait=wait)
    (problem,) = find_problems(node(stopped=records, holds=holds))
    assert (problem.code, problem.is_urgent, problem.detail) == (Code.STOPPED, False, wait.message)
    assert wait.message in describe_restore(*records.values(), None, START)


def test_full_data_disk_is_not_also_low():
    full, low = (f"{name_disk(path)}.available" for path in ("/mnt/a", "/mnt/b"))
    state = structs.replace(concern("DiskFull", full), low_data_disks=(full, low))
    assert [(problem.code, problem.subject) for problem in find_problems(state)] == [
        (Code.DISK_FULL, "disk space at /mnt/a"),
        (Code.DATA_DISK_LOW, "disk space at /mnt/b"),
    ]


def test_brief_failure_of_a_delivery_is_no_problem():
    assert not find_problems(node(delivery_failures=(structs.replace(REFUSAL, since=START),)))


@pytest.mark.parametrize(("time", "is_open"), [(EARLIER, False), (START, True)])
def test_lack_of_candidates_is_explained_only_by_an_outage_before_it(time, is_open):
    outages = tuple(structs.replace(item, time=time) for item in STATES["kernel kill"].outages)
    problems = find_problems(structs.replace(STATES["no candidates"], outages=outages))
    assert any(problem.code is Code.NO_CANDIDATES for problem in problems) is is_open


def test_silent_node_is_only_unknown():
    state = structs.replace(STATES["kernel kill"], silence="it is disconnected")
    assert [problem.code for problem in find_problems(state)] == [Code.SILENT]


def change_outage(name, **fields):
    (outage,) = STATES[name].outages
    (problem,) = find_problems(node(outages=(structs.replace(outage, **fields),)))
    return problem


@pytest.mark.parametrize("name", ["kernel kill", "crash after a start"])
@pytest.mark.parametrize("failure", ["Exited", "Unhealthy"])
def test_workload_that_runs_again_is_routine_and_has_no_remedy(name, failure):
    problem = change_outage(name, failure=failure, recovering=True)
    assert (problem.code, problem.is_urgent, problem.remedy) == (Code.STARTING, False, "")
    assert problem.message == "shop/api is running again"


@pytest.mark.parametrize(
    ("fields", "predicate"),
    [
        ({"failure": "Unhealthy"}, "fails its health check"),
        ({"failure": "Crashing", "recovering": True}, "keeps crashing"),
    ],
)
def test_killed_workload_that_was_started_is_not_said_to_be_down(fields, predicate):
    problem = change_outage("kernel kill", **fields)
    assert problem.is_urgent
    assert problem.message == f"shop/api {predicate} since the kernel killed it"
    assert problem.remedy.startswith("check its log")


def test_host_with_only_a_gateway_is_not_silent():
    bus = FakeBus()
    bus.publish(topics.WORKER, {"worker": "gateway", "status": "ready"}, worker="gateway")
    assert not list(list_problems(bus.cache, NOW))


@pytest.mark.parametrize("problem", PROBLEMS, ids=STATES)
def test_doctor_shows_each_problem_but_fails_only_for_the_setup(problem):
    workers = (WorkerStatus(worker="all", status="ready"),)
    *_, finding = check_stack(StackFacts(node=NODE, workers=workers, problems=(problem,)))
    is_setup = problem.code in (
        *("NoCandidates", "DataStoreExposed", "NotificationsFailing"),
        *("NodeUnknown", "WorkerOffline", "GatewayDegraded"),
    )
    assert problem.message in finding.text
    assert finding.state == ("problem" if is_setup else "note")


@pytest.mark.parametrize(("time", "is_urgent"), [(START, False), (START.replace(year=2025), True)])
def test_cgroup_is_left_to_its_supervisor_for_an_hour(time, is_urgent):
    (problem,) = find_problems(node(stopped=stopped(time, restore="never", runtime="cgroup")))
    assert problem.is_urgent is is_urgent
    assert problem.remedy.startswith("start it without evictd")


def test_second_shortage_and_its_recovery_have_their_own_start():
    host = restore_harness()
    starts = []
    for available in ("100Mi", "8Gi", "100Mi", "8Gi"):
        host.observe(available)
        (problem,) = find_problems(node(pressure=host.pressure))
        starts.append((problem.code, problem.since, host.pressure.time))
    first, second = starts[0][2], starts[2][2]
    assert first < second
    assert [item[:2] for item in starts] == [
        (code, time) for time in (first, second) for code in (Code.PRESSURE, Code.RECOVERING)
    ]
