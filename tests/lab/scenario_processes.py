"""Scores and signals on real processes: identity, exemptions and inheritance."""

import asyncio
import os
import signal
import subprocess
import sys
import time
from contextlib import ExitStack
from pathlib import Path

import pytest
from tests.lab.pid_namespace import host, score_of

from evictd.core.effects import StopResult
from evictd.core.workloads.host_processes import process_pod
from evictd.core.workloads.pods import pod_reference
from evictd.runtimes import oom_scores
from evictd.runtimes.process_runtime import ProcessRuntime
from evictd.runtimes.processes import OWN_PROC, open_process
from evictd.system.kernel_values import read_boot_id
from evictd_schemas import Pod

__all__ = ["host"]

PROGRAM = """
import os, signal, sys
with open("/proc/self/comm", "w") as name:
    name.write(sys.argv[1])
if sys.argv[1] == "stubborn":
    signal.signal(signal.SIGTERM, signal.SIG_IGN)
print(flush=True)
for line in sys.stdin:
    if not os.fork():
        if not (orphan := os.fork()):
            signal.pause()
        print(orphan, flush=True)
        os._exit(0)
"""
"""Takes a name, and leaves an orphaned grandchild for each line of input."""


@pytest.fixture
def start(host):
    with ExitStack() as stack:

        def start(name="leaky", cgroup=None, **options):
            pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
            command = [sys.executable, "-c", PROGRAM, name]
            process = stack.enter_context(subprocess.Popen(command, **pipes, **options))
            stack.callback(process.kill)
            (cgroup or default).add(process.pid)
            process.stdout.readline()
            return process

        default = host.child("default")
        yield start


def pod_of(process):
    with open_process(OWN_PROC, process.pid) as handle:
        return process_pod(handle.describe(read_boot_id(OWN_PROC)))


def steer(pod, excluded=()):
    planned = oom_scores.plan_scores(OWN_PROC, pod, excluded, ())
    oom_scores.raise_scores(OWN_PROC, pod, excluded, planned)
    return planned


def stop(pod, excluded=(), grace_seconds=0):
    return asyncio.run(ProcessRuntime(lambda: excluded).stop(pod_reference(pod), grace_seconds))


def set_score(process, score):
    Path(f"/proc/{process.pid}/oom_score_adj").write_text(str(score))


def test_restore_reaches_an_orphan_that_inherited_the_score(start):
    process, bystander = start(), start()
    set_score(process, 200)
    set_score(bystander, oom_scores.RAISED_SCORES[0])
    raised = steer(pod_of(process))
    print(file=process.stdin, flush=True)
    orphan = int(process.stdout.readline())
    assert score_of(orphan) == score_of(process.pid) > 950
    process.kill()
    process.wait()
    oom_scores.restore_scores(OWN_PROC, raised)
    assert (score_of(orphan), score_of(bystander.pid)) == (200, oom_scores.RAISED_SCORES[0])


def test_each_process_of_a_workload_gets_its_own_score_back(host, start):
    cgroup = host.child("web")
    members = [start("a", cgroup), start("b", cgroup), start("spared", cgroup)]
    neighbor = start("c", host.child("web2"))
    set_score(members[1], 300)
    pod = Pod(namespace="n", name="web", uid="u", runtime="cgroup", runtime_id=cgroup.name)
    raised = steer(pod, ["spare*"])
    assert [score_of(item.pid) > 950 for item in (*members, neighbor)] == [True, True, False, False]
    assert oom_scores.restore_scores(OWN_PROC, raised) == 2
    assert [score_of(item.pid) for item in members] == [0, 300, 0]


def test_reused_pid_is_never_hit(start):
    first = start()
    pod = pod_of(first)
    second = replace_process(start, first)
    assert second.pid == first.pid
    assert not steer(pod)
    outcome = stop(pod)
    assert (outcome.result, second.poll()) == (StopResult.NOT_FOUND, None)


def replace_process(start, process):
    process.kill()
    process.wait()
    time.sleep(0.02)  # start times count in hundredths of a second
    Path("/proc/sys/kernel/ns_last_pid").write_text(str(process.pid - 1))
    return start()


@pytest.mark.parametrize(
    "name", ["sshd", "sshd-session", "dockerd", "containerd-shim", "mosquitto", "evictd", "keep-me"]
)
def test_exempt_process_is_left_alone(start, name):
    process = start(name)
    pod = pod_of(process)
    assert not steer(pod, ["keep-*"])
    outcome = stop(pod, ["keep-*"])
    assert (outcome.result, process.poll()) == (StopResult.REFUSED, None)


def test_process_in_a_container_is_not_a_host_process(host, start):
    cgroup = host.child(f"docker-{'a' * 64}.scope")
    pod = pod_of(start("postgres", cgroup))
    assert not steer(pod)
    assert stop(pod).why == "it is in a container or a virtual machine"


@pytest.mark.parametrize(
    ("name", "grace_seconds", "ended_by"), [("leaky", 30, "SIGTERM"), ("stubborn", 1, "SIGKILL")]
)
def test_stop_escalates_after_the_grace_period(start, name, grace_seconds, ended_by):
    process = start(name)
    pod = pod_of(process)
    outcome = stop(pod, grace_seconds=grace_seconds)
    assert (outcome.result, outcome.why) == (StopResult.GONE, ended_by)
    assert process.poll() == -signal.Signals[ended_by]


def test_missing_permission_is_an_error(start):
    pod = pod_of(start())
    os.seteuid(65534)
    try:
        with pytest.raises(PermissionError):
            steer(pod)
    finally:
        os.seteuid(0)


def test_exit_just_before_sigkill_is_attributed_to_sigterm(start, monkeypatch):
    process = start()
    send_signal = ProcessRuntime.send_signal

    async def send_and_stall(runtime, pod, number):
        outcome = await send_signal(runtime, pod, number)
        await asyncio.to_thread(process.wait)
        return outcome

    monkeypatch.setattr(ProcessRuntime, "send_signal", send_and_stall)
    assert stop(pod_of(process), grace_seconds=0).why == "SIGTERM"
