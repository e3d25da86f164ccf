"""Doctor's report on what `evictProcesses` covers, from real processes."""

import os
import signal
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

import pytest
from tests.unit.workers.collector import process_trees
from tests.unit.workers.evictor.harnesses.evictor import NODE, pod_of

from evictd.config import load_text, rules_of
from evictd.interfaces.doctor.checks.findings import Severity
from evictd.interfaces.doctor.checks.process_coverage import check_coverage
from evictd.interfaces.doctor.probes.process_coverage import probe_coverage
from evictd.runtimes import WorkloadPaths
from evictd.workers.collector.workload_processes.procfs import ProcessFiles

PUMA, UNICORN = "puma: cluster worker 0: 1 [app]", "unicorn_rails worker[3] -c unicorn.rb"
JOB = "solid-queue-worker(1.1.0): waiting for jobs"


@contextmanager
def run_tree(shape):
    """Yield a workload's paths, and the PID of the process that could grow."""
    command = [sys.executable, "-I", "-S", process_trees.__file__, shape]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen(command, start_new_session=True, **pipes) as main:
        try:
            yield WorkloadPaths(main_process_id=main.pid), int(main.stdout.readline())
        finally:
            os.killpg(main.pid, signal.SIGTERM)


def diagnose(paths, entries="{}", **fields):
    text = f"evictProcesses: true\ncandidates: all\nworkloads: {entries}"
    configuration = load_text(text, "f").configuration
    pods = (pod_of("web", **fields), pod_of("db", protected=True))
    rules = rules_of(configuration, NODE)
    return list(check_coverage([*probe_coverage(configuration, rules, pods, {pods[0].uid: paths})]))


@pytest.fixture
def diagnose_server(monkeypatch):
    """Give a tree's worker the title of a server's, and its other processes that of a job's."""

    def run(shape, title, *entries, **fields):
        with run_tree(shape) as (paths, worker):
            titles = {worker: title}
            monkeypatch.setattr(ProcessFiles, "read_title", lambda _, pid: titles.get(pid, JOB))
            (finding,) = diagnose(paths, *entries, **fields)
        return finding

    return run


@pytest.mark.parametrize(
    ("shape", "is_own", "expected"),
    [
        ("server", None, "can end one process of shop/web (python"),
        ("idle-php-fpm", None, "can end one process of shop/web (php-fpm8.4)"),
        ("cluster", True, "can end one process of shop/web (python"),
        ("cluster", None, "does not cover shop/web, because the top-level setting leaves out"),
        ("fork-pool-with-port", None, "does not cover shop/web, because the top-level setting"),
        ("alone", None, "does not cover shop/web, because no replaceable worker"),
        ("supervisor-with-control-socket", True, "does not cover shop/web, because no replaceable"),
    ],
)
def test_coverage_follows_the_running_processes(shape, is_own, expected):
    with run_tree(shape) as (paths, _):
        (finding,) = diagnose(paths, evict_processes=is_own)
    assert (finding.state, finding.remedy) == (Severity.OK, "")
    assert expected in finding.text


@pytest.mark.parametrize(
    ("title", "entries", "remedy"),
    [
        (PUMA, "{shop/web: {}}", "add `evictProcesses: true` to the entry `shop/web` under"),
        (UNICORN, "{shop/w*: {}}", "add `evictProcesses: true` to the entry `shop/w*` under"),
        (PUMA, "{}", "add an entry `shop/web` with `evictProcesses: true`"),
        (PUMA, "{shop/*: {}}", "`shop/*` also applies to other services, so put a copy of it"),
    ],
)
def test_ruby_server_gets_the_key_for_its_entry(diagnose_server, title, entries, remedy):
    finding = diagnose_server("server-with-control-pipe", title, entries)
    assert finding.state is Severity.NOTE
    assert f"{'Puma' if title == PUMA else 'Unicorn'} workers of shop/web" in finding.text
    assert remedy in finding.remedy


def test_ruby_server_with_its_own_setting_is_covered(diagnose_server):
    finding = diagnose_server("server-with-control-pipe", PUMA, evict_processes=True)
    assert "can end one process of shop/web" in finding.text


def test_key_is_not_suggested_for_a_server_that_also_forks_a_job_worker(diagnose_server):
    finding = diagnose_server("server-with-job-worker", PUMA, "{shop/web: {}}")
    assert "also has forks that may run jobs" in finding.text
    assert "evictProcesses" not in finding.remedy


def test_processes_that_cannot_be_read_are_not_reported_as_uncovered(monkeypatch):
    def refuse(_path):
        raise PermissionError

    with run_tree("server") as (paths, _):
        monkeypatch.setattr(Path, "readlink", refuse)
        findings = [*diagnose(paths), *diagnose(WorkloadPaths())]
    assert [item.text for item in findings] == [
        "this command cannot read the processes of shop/web"
    ] * 2
