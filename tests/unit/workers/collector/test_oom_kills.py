"""The collector names the victim of each kernel kill, and the limit that was hit."""

import asyncio
import shutil
from datetime import timedelta
from itertools import chain, repeat
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
from msgspec import structs
from tests.unit.workers.collector.conftest import MIB, NODE, StubRuntime

from evictd.core.errors import PeerError
from evictd.core.workload_rules.outages import ExitKind, ExitStatus
from evictd.core.workloads.host_processes import process_pod
from evictd.core.workloads.pods import pod_reference
from evictd.runtimes import Workload, WorkloadPaths
from evictd.runtimes.processes import open_process
from evictd.system.clock import SystemClock
from evictd.system.kernel_values import read_boot_id
from evictd.workers.collector.oom_kills.limits import AncestorCounts, HostMemory, find_limit
from evictd.workers.collector.oom_kills.missed import MissedKills
from evictd.workers.collector.oom_kills.victims import SLOW_RUNTIME_SECONDS
from evictd.workers.collector.sources.host_processes import ProcessTracker
from evictd_schemas import Cause, Decision, topics

pytestmark = pytest.mark.looptime
AT_OWN_LIMIT = "shop/app reached its 400Mi limit and was killed"
HOST = "the host ran out of memory, and the kernel killed"
UNIDENTIFIED = "a process that evictd could not identify"


class Engine(StubRuntime):
    """A runtime that says which instances were killed."""

    def __init__(self):
        super().__init__()
        self.killed, self.is_hung = set(), False

    async def was_oom_killed(self, pod):
        if self.is_hung:
            raise PeerError("the engine did not respond")
        return pod.uid in self.killed


class Kernel:
    """Keeps the OOM counters of a fake host, as cgroup v1 or v2 would."""

    def __init__(self, host, engine, make_workload, version):
        self.host, self.engine, self.version = host, engine, version
        self._make_workload, self._counts, self._starts = make_workload, {}, 0
        self._count("slice", 0, 0)

    def start(self, name, usage_mib, limit_mib=None, **fields):
        self._starts += 1
        workload = self._make_workload(name, self.host.group(f"slice/{name}", usage_mib=usage_mib))
        pod = structs.replace(
            workload.pod,
            uid=f"{self._starts:08x}{workload.pod.uid[8:]}",
            limits={"memory": limit_mib * MIB} if limit_mib else {},
            **fields,
        )
        self._counts.pop(f"slice/{name}", None)
        self._count(f"slice/{name}", 0, 0)
        self.end(name)
        self.engine.workloads += (structs.replace(workload, pod=pod),)
        return pod

    def end(self, name):
        self.engine.workloads = tuple(w for w in self.engine.workloads if w.pod.name != name)

    def kill(self, name=None, *, at_own_limit=False):
        self.host.kills(self._count("", 0, 1))
        for group in () if name is None else ("slice", f"slice/{name}"):
            self._count(group, at_own_limit, 1)

    def _count(self, group, breaches, kills):
        old_breaches, old_kills = self._counts.get(group, (0, 0))
        breaches, kills = self._counts[group] = (old_breaches + breaches, old_kills + kills)
        if group and self.version == 2:
            self.host.write(f"cgroup/{group}/memory.events", f"oom {breaches}\noom_kill {kills}\n")
            self.host.write(f"cgroup/{group}/memory.events.local", "oom 0\noom_kill 0\n")
        elif "/" in group:
            self.host.write(f"cgroup/{group}/memory.oom_control", f"oom_kill {kills}\n")
            (self.host.cgroups / group / "memory.events").unlink(missing_ok=True)
        return kills


@pytest.fixture
def forbid_blocking_calls():
    """Allow them, because the tests change the host's files."""


@pytest.fixture
def runtime():
    return Engine()


@pytest.fixture(params=[1, 2], ids=["v1", "v2"])
def kernel(request, host, runtime, workload):
    return Kernel(host, runtime, workload, request.param)


def messages(watcher, reason="SystemOOM"):
    return [event.data["message"] for event in watcher.events if event.data["reason"] == reason]


def steer(harness, pod):
    cause = Cause(pod=pod_reference(pod), before=0, usage=1, seconds=1)
    decision = Decision(
        node=NODE,
        time=harness.context.clock.now().utc,
        sequence=1,
        mode="act",
        candidates="all",
        action="Wait",
        reason="",
        steered=(cause,),
    )
    harness.publish(topics.DECISION.at(NODE), decision)


async def test_each_restart_at_the_limit_is_explained_and_counted(harness, kernel):
    kernel.start("db", 900)
    pod = kernel.start("app", 200, 400)
    async with harness.running() as watcher:
        for _ in range(5):
            await asyncio.sleep(25)
            kernel.kill("app", at_own_limit=True)
            kernel.engine.killed.add(pod.uid)
            killed, pod = pod, kernel.start("app", 200, 400)
        await asyncio.sleep(25)
    assert messages(watcher) == [AT_OWN_LIMIT] * 5
    assert len(messages(watcher, "OOMKillLoop")) == 1
    assert len({event.id for event in watcher.events}) == 6
    data = watcher.events[-1].data
    assert (data["limit"], data["limitBytes"]) == ("workload", 400 * MIB)
    assert data["victims"] == [{"namespace": "shop", "name": "app", "uid": killed.uid}]

    async with harness.running() as watcher:
        await asyncio.sleep(15)
        assert [(kill.message, kill.times) for kill in watcher.last.oom_kills] == [
            (AT_OWN_LIMIT, 5)
        ]
        reporter = harness.collector._scans.oom_kills.reporter
    assert reporter.list_recent(watcher.last.time + timedelta(days=1)) == ()


@pytest.mark.parametrize(
    ("available_mib", "is_confirmed", "expected"),
    [
        (3000, False, "shop/app probably reached its 400Mi limit and was killed"),
        (20, True, f"{HOST} shop/app"),
        (20, False, f"{HOST} a process, probably shop/app"),
    ],
)
async def test_container_whose_cgroup_has_vanished(
    harness, kernel, available_mib, is_confirmed, expected
):
    kernel.host.memory(available_mib)
    kernel.start("cron", 5)
    pod = kernel.start("app", 250, 400)
    async with harness.running() as watcher:
        await asyncio.sleep(15)
        kernel.kill("app", at_own_limit=available_mib > 400)
        kernel.engine.killed = {pod.uid} if is_confirmed else set()
        kernel.end("app")
        kernel.end("cron")
        kernel.host.memory(3000)
        await asyncio.sleep(25)
    assert messages(watcher) == [expected]
    assert watcher.events[0].subject == "shop/app"
    assert bool(watcher.events[0].data["victims"]) is is_confirmed


@pytest.mark.parametrize(
    ("is_restarted", "fact", "victim"),
    [
        (False, "exited_normally", UNIDENTIFIED),
        (True, "follows_normal_exit", UNIDENTIFIED),
        (False, "follows_normal_exit", "a process, probably shop/app"),
        (True, "exited_normally", "a process, probably shop/app"),
    ],
)
async def test_instance_that_exited_normally_is_no_likely_victim(
    harness, kernel, is_restarted, fact, victim
):
    kernel.host.memory(20)
    latest = kernel.start("app", 250, 400)
    async with harness.running() as watcher:
        await asyncio.sleep(15)
        kernel.end("app")
        if is_restarted:
            latest = kernel.start("app", 10, 400)
        kind = ExitKind.STOPPED if fact == "exited_normally" else ExitKind.RUNNING
        status = ExitStatus(kind=kind, uid=latest.uid, **{fact: True})
        kernel.engine.read_exit = AsyncMock(return_value=status)

        if kernel.version == 2:
            kernel.host.write("cgroup/slice/memory.events", "oom 0\noom_kill 1\n")
        kernel.host.kills(1)
        await asyncio.sleep(25)
    assert messages(watcher) == [f"{HOST} {victim}"]


STOPPED_UNIT = ExitStatus(kind=ExitKind.ENDED, exited_normally=True)
RESTARTED_UNIT = ExitStatus(kind=ExitKind.RUNNING, follows_normal_exit=True)


@pytest.mark.parametrize(
    ("first", "later", "victim"),
    [
        (STOPPED_UNIT, STOPPED_UNIT, UNIDENTIFIED),
        (STOPPED_UNIT, None, UNIDENTIFIED),
        (RESTARTED_UNIT, RESTARTED_UNIT, UNIDENTIFIED),
        (ExitStatus(kind=ExitKind.RUNNING), STOPPED_UNIT, UNIDENTIFIED),
        (RESTARTED_UNIT, ExitStatus(kind=ExitKind.FAILED), "a process, probably shop/app"),
        (RESTARTED_UNIT, ExitStatus(kind=ExitKind.RUNNING), "a process, probably shop/app"),
    ],
)
async def test_latest_answer_about_a_unit_decides_whether_it_is_a_likely_victim(
    harness, kernel, first, later, victim
):
    kernel.host.memory(20)
    kernel.start("app", 250, 400)
    kernel.engine.read_exit = AsyncMock(side_effect=chain([first], repeat(later)))
    async with harness.running() as watcher:
        await asyncio.sleep(15)
        kernel.end("app")

        if kernel.version == 2:
            kernel.host.write("cgroup/slice/memory.events", "oom 0\noom_kill 1\n")
        kernel.host.kills(1)
        await asyncio.sleep(25)
    assert messages(watcher) == [f"{HOST} {victim}"]


async def test_simultaneous_kills_are_reported_per_workload(harness, kernel):
    kernel.start("web", 90, 100)
    pod = kernel.start("app", 390, 400)
    async with harness.running() as watcher:
        await asyncio.sleep(15)
        for name in ("web", "web", "app"):
            kernel.kill(name, at_own_limit=True)
        kernel.engine.killed.add(pod.uid)
        kernel.end("app")
        await asyncio.sleep(25)
    survived = "shop/web reached its 100Mi limit, and the kernel killed 2 processes in it"
    assert sorted(messages(watcher)) == [AT_OWN_LIMIT, survived]


async def test_kills_that_a_vanished_container_cannot_explain_are_reported_apart(harness, kernel):
    pod = kernel.start("app", 390, 400)
    async with harness.running() as watcher:
        await asyncio.sleep(15)
        for name in ("app", "app", None):
            kernel.kill(name, at_own_limit=True)
        kernel.engine.killed.add(pod.uid)
        kernel.end("app")
        await asyncio.sleep(25)
    counted = 2 if kernel.version == 2 else 1
    kills = [(event.subject, event.data["killed"]) for event in watcher.events]
    assert kills == [("shop/app", counted), (None, 3 - counted)]


async def test_kill_during_a_steered_build_names_the_build(harness, host, runtime, workload):
    host.memory(20)
    pod = structs.replace(workload("buildkit").pod, namespace="build", kind="Build")
    step = workload("step", host.group("step", usage_mib=100)).paths
    runtime.workloads = (Workload(pod=pod, paths=WorkloadPaths(parts=(step,))),)
    async with harness.running() as watcher:
        await asyncio.sleep(15)
        steer(harness, pod)
        host.kills(2)
        await asyncio.sleep(25)
    assert messages(watcher) == [f"{HOST} 2 processes, probably in build/buildkit"]


async def test_container_that_is_listed_without_processes_has_ended(harness, kernel):
    kernel.start("app", 390, 400)
    async with harness.running() as watcher:
        await asyncio.sleep(15)
        kernel.kill("app", at_own_limit=True)
        kernel.host.write("cgroup/slice/app/pids.current", "0\n")
        await asyncio.sleep(60)
        kernel.kill()
        await asyncio.sleep(25)
    assert messages(watcher)[0] == AT_OWN_LIMIT
    assert [event.subject for event in watcher.events] == ["shop/app", None]


async def test_slow_engine_delays_the_explanation(harness, kernel):
    pod = kernel.start("app", 10, 400)
    async with harness.running() as watcher:
        await asyncio.sleep(15)
        kernel.kill("app", at_own_limit=True)
        kernel.end("app")
        kernel.engine.killed, kernel.engine.is_hung = {pod.uid}, True
        await asyncio.sleep(SLOW_RUNTIME_SECONDS - 10)
        kernel.engine.is_hung = False
        await asyncio.sleep(10)
    assert messages(watcher) == [AT_OWN_LIMIT]


async def test_kills_from_before_the_start_and_earlier_exits_are_ignored(harness, kernel):
    kernel.start("app", 390, 400)
    kernel.kill("app", at_own_limit=True)
    async with harness.running() as watcher:
        await asyncio.sleep(15)
        kernel.end("app")
        await asyncio.sleep(30)
        kernel.kill()
        await asyncio.sleep(25)
    unknown = "it is unknown which memory limit was reached"
    assert messages(watcher) == [f"the kernel killed {UNIDENTIFIED}; {unknown}"]
    assert watcher.events[0].subject is None


@pytest.mark.parametrize("is_inside", [False, True])
async def test_system_container_reports_only_its_own_kills(harness, host, kernel, is_inside):
    host.write("cgroup/cgroup.events", "populated 1\n")
    host.write("cgroup/slice/cgroup.procs", "")
    host.memory(20)
    kernel.start("app", 900)
    kernel._count(".", 0, 0)
    async with harness.running() as watcher:
        await asyncio.sleep(25)
        kernel.kill()
        kernel._count("." if kernel.version == 2 else "slice/cron", 0, is_inside)
        if not is_inside:
            kernel.end("app")
        await asyncio.sleep(25)
    assert messages(watcher) == [f"{HOST} {UNIDENTIFIED}"] * is_inside


@pytest.mark.parametrize("first", ["host", "cgroup"])
async def test_counters_that_are_read_at_different_times_count_one_kill(harness, kernel, first):
    kernel.start("app", 390, 400)
    steps = {"host": kernel.kill, "cgroup": lambda: kernel._count("slice/app", 1, 1)}
    async with harness.running() as watcher:
        await asyncio.sleep(15)
        steps.pop(first)()
        await asyncio.sleep(5.5)
        steps.popitem()[1]()
        await asyncio.sleep(25)
    assert [event.data["killed"] for event in watcher.events] == [1]
    assert watcher.events[0].subject == "shop/app"


@pytest.mark.parametrize(
    ("fields", "remedy"),
    [
        ({}, "`lastResort: evict`"),
        ({"labelled": True}, "why it"),
        ({"protected": True}, "protected"),
    ],
)
async def test_repeated_kills_of_children_give_the_remedy_once(harness, kernel, fields, remedy):
    kernel.host.memory(20)
    kernel.start("app", 900, **fields)
    async with harness.running() as watcher:
        for _ in range(40):
            await asyncio.sleep(3)
            kernel.kill("app")
        await asyncio.sleep(25)
    kills = [event.data for event in watcher.events if event.data["reason"] == "SystemOOM"]
    assert sum(data["killed"] for data in kills) == 40
    assert [data["repeated"] for data in kills] == [False] * 2 + [True] * (len(kills) - 2)
    (message,) = messages(watcher, "OOMKillLoop")
    assert "in shop/app" in message
    assert remedy in message


@pytest.mark.parametrize(
    ("restarts", "pause"),
    [(False, 12), (True, 12), pytest.param(True, 150, marks=pytest.mark.slow)],
)
async def test_loop_at_the_own_limit_is_reported_once(harness, kernel, restarts, pause):
    kernel.start("app", 390, 400)
    async with harness.running() as watcher:
        for _ in range(5):
            await asyncio.sleep(pause)
            kernel.kill("app", at_own_limit=True)
            await asyncio.sleep(11)
            if restarts:
                kernel.start("app", 390, 400)
    (message,) = messages(watcher, "OOMKillLoop")
    assert message.startswith("the kernel has killed 3 processes in shop/app in ")
    assert "at its limit of 400Mi; set `mem_limit: 800m`" in message


@pytest.mark.parametrize(
    ("available_mib", "remedy"), [(300, "set `mem_limit: 690m`"), (30, "add memory, because")]
)
async def test_advice_for_a_loop_fits_the_host(harness, kernel, available_mib, remedy):
    kernel.host.memory(available_mib, total_mib=500 + available_mib)
    kernel.start("app", 390, 400)
    async with harness.running() as watcher:
        for _ in range(3):
            await asyncio.sleep(12)
            kernel.kill("app", at_own_limit=True)
            await asyncio.sleep(11)
    (message,) = messages(watcher, "OOMKillLoop")
    assert remedy in message


def start_process(host, name, pid, usage_mib):
    host.write(f"proc/{pid}/stat", f"{pid} ({name}) S{' 1' * 30}\n")
    host.write(f"proc/{pid}/status", f"Name:\t{name}\nRssAnon:\t{usage_mib * 1024} kB\n")
    host.write(f"proc/{pid}/cgroup", "0::/\n")
    host.write(f"proc/{pid}/oom_score_adj", "0\n")
    with open_process(host.proc, pid) as handle:
        return process_pod(handle.describe(read_boot_id(host.proc)))


@pytest.mark.parametrize("has_exited", [True, False])
async def test_steered_process_is_named_only_if_it_has_gone(harness, host, monkeypatch, has_exited):
    host.memory(20)
    start_process(host, "dockerd", 5, 900)
    start_process(host, "shim", 6, 60)
    script = start_process(host, "script", 7, 40)
    async with harness.running() as watcher:
        await asyncio.sleep(25)
        steer(harness, script)
        host.kills(1)
        for pid in (6, 7) if has_exited else (6,):
            shutil.rmtree(host.proc / str(pid))
        monkeypatch.setattr(ProcessTracker, "measure", lambda *_: ())
        await asyncio.sleep(25)
    victim = "a process, probably host/script-7" if has_exited else UNIDENTIFIED
    assert messages(watcher) == [f"{HOST} {victim}"]


@pytest.mark.parametrize(
    ("breached", "limit"), [("/c/lab", "host"), ("/c", "host"), ("/c/lab/slice", "unknown")]
)
async def test_limit_of_an_ancestor_is_the_hosts_only_from_the_monitored_cgroup_up(breached, limit):
    rises = {Path(path): AncestorCounts(kills=1) for path in ("/c", "/c/lab", "/c/lab/slice")}
    rises[Path(breached)] = AncestorCounts(own_breaches=1, kills=1)
    host = HostMemory(available=500, capacity=1000, cgroup=Path("/c/lab"), rises=rises)
    assert find_limit(host, "/c/lab/slice/app", headroom=1) == limit


@pytest.mark.parametrize("has_rebooted", [False, True])
async def test_kill_between_two_collectors_is_reported_once(harness, kernel, has_rebooted):
    for name in ("db", "job", "web"):
        kernel.start(name, 100, protected=True)
    async with harness.running() as watcher:
        await asyncio.sleep(15)
    time = watcher.last.time
    kernel.kill("db")
    kernel.end("db")
    kernel.end("job")
    exits = {
        "db": ExitStatus(kind=ExitKind.FAILED, was_oom_killed=True, exit_time=time),
        "job": ExitStatus(kind=ExitKind.FAILED),
    }
    kernel.engine.read_exit = AsyncMock(side_effect=lambda _, name, _id: exits[name])
    if has_rebooted:
        kernel.host.write("proc/sys/kernel/random/boot_id", "another")

    expected = [] if has_rebooted else [("db", time, True, 1)]
    for _ in range(2):
        async with harness.running() as watcher:
            await asyncio.sleep(15)
        kills = watcher.last.oom_kills
        assert [(k.pod.name, k.time, k.ended and k.listed, k.times) for k in kills] == expected
        assert len(messages(watcher)) == len(expected)


async def test_missed_kills_of_replicas_survive_failed_and_hung_queries(harness, kernel):
    for number in range(1, 5):
        kernel.start(f"web-{number}", 100, protected=True, service="web")
    async with harness.running():
        await asyncio.sleep(15)
    for name in ("web-1", "web-2", "web-3"):
        kernel.end(name)
    asked = []

    async def read_exit(_namespace, name, _id):
        asked.append(name)
        if name == "web-1":
            await asyncio.Event().wait()
        if asked.count(name) == 1:
            return None
        return ExitStatus(
            kind=ExitKind.FAILED, was_oom_killed=True, is_oom_uncertain=name == "web-3"
        )

    kernel.engine.read_exit = read_exit
    async with harness.running() as watcher:
        await asyncio.sleep(400)
        assert "web-4" not in asked
        asked.clear()
        await asyncio.sleep(60)
    assert not asked
    kills = [(k.pod.name, k.times, "probably" in k.message) for k in watcher.last.oom_kills]
    assert kills == [("web-2", 1, False), ("web-3", 1, True)]


async def test_missed_kill_is_found_by_an_engine_that_learns_its_name_late(harness, kernel):
    kernel.start("db", 100, runtime="podman")
    async with harness.running() as watcher:
        await asyncio.sleep(15)
    status = ExitStatus(kind=ExitKind.FAILED, was_oom_killed=True)
    engine = SimpleNamespace(name="docker", read_exit=AsyncMock(return_value=status))
    missed = MissedKills([engine])
    missed.recover(watcher.last)
    engine.name = "podman"
    assert [pod.name for _, pod in await missed.find((), SystemClock().now())] == ["db"]
