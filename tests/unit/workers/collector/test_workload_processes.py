"""Which process of a workload the collector reports for `evictProcesses`."""

import os
import signal
import subprocess
import sys
from pathlib import Path
from unittest.mock import Mock

import pytest
from msgspec import structs
from tests.unit.workers.collector import process_trees

from evictd.core.workload_rules.processes import Scope
from evictd.runtimes import WorkloadPaths
from evictd.runtimes.processes import TICKS_PER_SECOND
from evictd.workers.collector.workload_processes.growth import (
    SCANS_MAX,
    Member,
    Scan,
    ScanHistory,
    measure_growth,
)
from evictd.workers.collector.workload_processes.procfs import ProcessFiles
from evictd.workers.collector.workload_processes.roles import Position, find_position
from evictd.workers.collector.workload_processes.slots import (
    STARTUP_SECONDS,
    build_slot,
    find_long_lived,
)
from evictd.workers.collector.workload_processes.tracker import WorkloadSample, WorkloadTracker
from evictd_schemas.values.observation import ProcessRole


@pytest.mark.parametrize(
    ("shape", "top_level", "own"),
    [
        ("alone", None, None),
        ("server", "Worker", "Worker"),
        ("unix-server", "Worker", "Worker"),
        ("spawning-server", "Worker", "Worker"),
        ("helper", "Helper", "Helper"),
        ("helper-under-shell", "Helper", "Helper"),
        ("shared-memory", None, None),
        ("cluster", None, "Worker"),
        ("launcher", None, None),
        ("supervisor-with-control-socket", None, None),
        ("supervisor-with-control-port", None, None),
        ("supervisord-sharing-a-socket", None, None),
        ("forking-supervisor", None, None),
        ("supervised-server", "Worker", "Worker"),
        ("subshell", None, None),
        ("queue-worker", None, "Worker"),
        *((f"{method}-pool", None, "Worker") for method in process_trees.START_METHODS),
        *((f"{method}-pool-with-port", None, "Worker") for method in process_trees.START_METHODS),
        *((f"{method}-pool-in-server", None, "Helper") for method in process_trees.START_METHODS),
        ("executor-with-metrics-port", None, "Worker"),
    ],
)
def test_role_of_a_real_process(shape, top_level, own):
    tracker = WorkloadTracker(Path("/proc"), "boot", "workload")
    command = [sys.executable, "-I", "-S", process_trees.__file__, shape]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "bufsize": 0}
    with subprocess.Popen(command, start_new_session=True, **pipes) as main:

        def scan(usage, scope):
            paths = WorkloadPaths(main_process_id=main.pid)
            tracker.scan(
                WorkloadSample(paths=paths, scope=scope, usage=usage, per_second=0, seconds=0)
            )
            return {item.pid: item.role for item in tracker.processes if item.pool_growth_bytes}

        try:
            pid = int(main.stdout.readline())
            assert not scan(0, Scope.SERVERS)
            main.stdin.write(b"\n")
            main.stdout.readline()
            assert scan(1, Scope.SERVERS).get(pid) == top_level
            assert scan(1, Scope.WORKERS).get(pid) == own
        finally:
            os.killpg(main.pid, signal.SIGTERM)


def scan_of(sizes, start_ticks=0):
    """Build a scan of the process 1 and its forks."""
    members = {
        pid: Member(
            pid=pid,
            parent_pid=int(pid > 1),
            start_ticks=start_ticks * (pid > 1),
            name="app",
            is_fork=pid > 1,
            memory_bytes=size,
        )
        for pid, size in sizes.items()
    }
    return Scan(usage=sum(sizes.values()), members=members)


@pytest.mark.parametrize("scope", [Scope.SERVERS, Scope.WORKERS])
@pytest.mark.parametrize(
    ("executable", "title", "is_ended"),
    [
        ("postgres", "postgres: app shop 172.18.0.3(51234) SELECT", True),
        ("postgres (deleted)", "postgres: 15/main: app shop [local] idle", True),
        ("postgres", "postgres: app shop ::1(51234)\0\0", True),
        ("postgres", "postgres: walsender copy 10.0.0.2(4000) streaming 0/3000148", False),
        ("postgres", "postgres: autovacuum worker shop", False),
        ("postgres", "postgres: parallel worker for PID 71 ", False),
        ("postgres", "postgres: checkpointer ", False),
        (".postgres-wrapped", "postgres: app shop [local] SELECT", True),
        (".postgres-wrapped (deleted)", "postgres: checkpointer ", False),
        ("..postgres-wrapped-wrapped", "postgres: walwriter ", False),
        (".redis-server-wrapped_", "redis-rdb-bgsave *:6379", False),
        ("redis-check-rdb", "redis-rdb-bgsave *:6379", False),
        ("valkey-server", "valkey-aof-rewrite *:6379", False),
    ],
)
def test_children_of_data_stores(tmp_path, scope, executable, title, is_ended):
    for pid in "12":
        (tmp_path / pid).mkdir()
        (tmp_path / pid / "exe").symlink_to(f"/usr/bin/{executable}")
    (tmp_path / "2/cmdline").write_text(title)
    scan = scan_of({1: 10, 2: 500})
    position = find_position(ProcessFiles(tmp_path), scan, scan.members[2], scope)
    assert (position and position.role) == ("Backend" if is_ended else None)


@pytest.mark.parametrize(
    ("title", "name"),
    [
        ("app --key=s3cre", "app"),
        ("[celeryd: a) b", "celeryd"),
        (" ", "process"),
        (".postgres-wrapp", "postgres"),
        (".postmaster-wra", "postmaster"),
        (".valkey-server-", "valkey-server"),
        (".redis-check-rd", "redis-check-rd"),
        (".hidden-w", ".hidden-w"),
    ],
)
def test_name_has_no_arguments_or_wrapper(tmp_path, title, name):
    (tmp_path / "7").mkdir()
    (tmp_path / "7/stat").write_text(f"7 ({title}) S" + " 1" * 40)
    (tmp_path / "7/status").write_text(f"Name:\t{title}\nRssAnon:\t4 kB\n")
    assert [item.name for item in ProcessFiles(tmp_path).read_members([7, 8]).values()] == [name]


@pytest.mark.parametrize(("line", "expected"), [("NSpid:\t7\t31\t2\n", 2), ("", 7)])
def test_namespace_pid_is_the_innermost(tmp_path, line, expected):
    (tmp_path / "7").mkdir()
    (tmp_path / "7/stat").write_text("7 (app) S" + " 1" * 40)
    (tmp_path / "7/status").write_text(f"Name:\tapp\n{line}")
    assert ProcessFiles(tmp_path).read_members([7])[7].namespace_pid == expected


def test_new_worker_grows_only_beyond_its_siblings_and_what_it_inherited():
    baseline = scan_of({1: 20, 2: 400, 3: 400})
    assert measure_growth(baseline, scan_of({1: 20, 2: 500, 4: 410})) == {1: 0, 2: 100, 4: 10}
    assert measure_growth(baseline, scan_of({1: 900, 2: 900}, start_ticks=5)) == {1: 880, 2: 0}


def test_baseline_outlasts_a_long_rise_but_not_a_warm_up():
    history = ScanHistory(scan_of({1: 5}), 0)
    history.add(scan_of({1: 400}), 10)
    for step in range(1, 20 * SCANS_MAX):
        history.add(scan_of({1: 400 + step}), 100 + step)
    assert history.baseline.usage == 400
    history.add(scan_of({1: 300}), 300)
    assert history.baseline.usage == 300


@pytest.mark.parametrize(
    ("role", "started", "now", "before", "expected"),
    [
        ("Worker", 1, 30, {}, 2),  # forked at startup
        ("Worker", 900, 930, {}, None),  # forked for one connection
        ("Worker", 900, 930, {9: 10}, 2),  # the successor of another
        ("Helper", 900, 930, {2: 10}, 2),
        ("Helper", 900, 930, {2: 10, 3: 10}, 3),
        ("Helper", 900, 9_000, {2: 10}, 3),
        ("Backend", 1, 9_000, {2: 10}, None),  # a pooled connection
    ],
)
def test_process_that_must_run_afterwards(role, started, now, before, expected):
    ticks = started * TICKS_PER_SECOND
    baseline, latest = scan_of({1: 10, **before}, ticks), scan_of({1: 10, 2: 10, 3: 10}, ticks)
    member = worker = latest.members[2]
    if role == "Helper":
        member = structs.replace(latest.members[3], parent_pid=2, is_fork=False)
    kept = find_long_lived(baseline, latest, member, Position(ProcessRole(role), worker), now)
    assert (kept and kept.pid) == expected


@pytest.mark.parametrize(
    ("listeners", "intact_size"), [({"socket:[1]"}, 1), (set(), 3)], ids=["server", "job pool"]
)
def test_only_a_server_that_forks_on_demand_may_lose_a_worker(listeners, intact_size):
    late = scan_of({4: 10}, start_ticks=2 * STARTUP_SECONDS * TICKS_PER_SECOND)
    scan = Scan(usage=40, members=scan_of({1: 10, 2: 10, 3: 10}).members | late.members)
    files = Mock(read_executable=lambda _pid: "app", list_listeners=lambda _pid: listeners)
    assert build_slot(files, scan, scan, scan.members[2]).intact_pool_size == intact_size
