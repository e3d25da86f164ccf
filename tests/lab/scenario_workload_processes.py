"""What the responder does with a process that an observation names, rightly or wrongly."""

import asyncio
import subprocess
import sys
import time
from datetime import UTC, datetime
from pathlib import Path

import pytest
from msgspec import structs
from tests.lab.conftest import until
from tests.lab.pid_namespace import host

from evictd.core.effects import StopResult
from evictd.core.workload_rules.processes import build_target
from evictd.core.workloads.pods import pod_reference
from evictd.runtimes.processes import OWN_PROC, TICKS_PER_SECOND, open_process
from evictd.runtimes.workload_process_runtime import WorkloadProcessRuntime
from evictd.system.kernel_values import read_boot_id
from evictd_schemas import Observation, Pod
from evictd_schemas.processes import WorkloadProcess

__all__ = ["host"]

MASTER = """
import os, signal, sys
signal.signal(signal.SIGCHLD, signal.SIG_IGN)
signal.signal(signal.SIGTERM, signal.SIG_IGN)
for line in sys.stdin:
    if not os.fork():
        with open("/proc/self/comm", "w") as name:
            name.write(line.strip())
        print(os.getpid(), flush=True)
        signal.alarm(60)
        signal.pause()
"""
"""Forks a worker that ignores SIGTERM for each name that it reads."""


class Service:
    def __init__(self, master, cgroup):
        self.master = master
        self.pod = Pod(namespace="n", name="web", uid="u", runtime="cgroup", runtime_id=cgroup.name)

    def fork(self, name="worker", role="Worker"):
        print(name, file=self.master.stdin, flush=True)
        return self.describe(int(self.master.stdout.readline()), role)

    def describe(self, pid, role="Worker"):
        with open_process(OWN_PROC, pid) as handle:
            uid, name = handle.identify(read_boot_id(OWN_PROC))
        return WorkloadProcess(
            workload_uid="u", name=name, pid=pid, uid=uid, parent_pid=self.master.pid, role=role
        )

    def stop(self, process, *, is_covered=True, **actual):
        """`actual` has the fields in which the runtime's workload differs from the observed one."""

        async def find_workload(_reference):
            return structs.replace(self.pod, **actual) if is_covered else None

        runtime = WorkloadProcessRuntime(find_workload)
        listed = {"pods": (self.pod,), "workload_processes": (process,)}
        runtime.observe(Observation(node="n", time=datetime.now(UTC), signals={}, **listed))
        return asyncio.run(runtime.stop(pod_reference(build_target(self.pod, process)), 0))

    def runs(self, process):
        return self.describe(process.pid).uid == process.uid


@pytest.fixture
def service(host):
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    with subprocess.Popen([sys.executable, "-c", MASTER], **pipes) as master:
        cgroup = host.child("web")
        cgroup.add(master.pid)
        yield Service(master, cgroup)
        master.kill()


def test_worker_is_killed_and_a_successor_with_its_pid_is_not(service):
    worker, sibling = service.fork(), service.fork()
    next_tick = time.monotonic() + 1 / TICKS_PER_SECOND
    until(lambda: time.monotonic() > next_tick, seconds=30)  # the unit of start times
    outcome = service.stop(worker)
    assert (outcome.result, outcome.why) == (StopResult.GONE, "SIGKILL")
    until(lambda: not (OWN_PROC / str(worker.pid)).exists(), seconds=30)
    Path("/proc/sys/kernel/ns_last_pid").write_text(str(worker.pid - 1))
    successor = service.fork()
    assert successor.pid == worker.pid
    assert service.stop(worker).result is StopResult.NOT_FOUND
    assert all(map(service.runs, (successor, sibling)))


@pytest.mark.parametrize(
    ("name", "role", "protected"), [("worker", "Worker", True), ("postgres", "Backend", False)]
)
def test_sigkill_is_withheld(service, name, role, protected):
    process = service.fork(name, role)
    outcome = service.stop(process, protected=protected)
    assert outcome.why == "still running 5 s after SIGTERM"
    assert service.runs(process)


def test_observation_cannot_widen_what_is_signalled(host, service):
    outsider = service.fork()
    host.child("other").add(outsider.pid)
    for process, options in (
        (service.describe(service.master.pid), {}),
        (service.fork("redis-server"), {}),
        (service.fork("postgres"), {}),
        (service.fork(), {"is_covered": False}),
        (service.fork(), {"runtime_id": "elsewhere"}),
        (outsider, {}),
    ):
        assert service.stop(process, **options).result is StopResult.REFUSED
        assert service.runs(process)
