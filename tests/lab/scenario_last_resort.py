"""`lastResort` with all workers, real leaks and the kernel's OOM killer."""

import signal
from contextlib import contextmanager
from pathlib import Path

import pytest
from tests.lab.pid_namespace import host, score_of
from tests.lab.workloads import MIB, MemoryLoad, workloads

from evictd.workers.responder import steering
from lab.node import Node, condition, request

__all__ = ["host"]

HEALTHY = {"db": MemoryLoad(peak_mib=560), "web": MemoryLoad(peak_mib=40)}
"""The protected database stays larger than any leak."""
LEAK = MemoryLoad(peak_mib=900, mib_per_second=60)
FITTING = MemoryLoad(peak_mib=240, mib_per_second=60)
"""Ends between the hard threshold of 102Mi and twice that."""


@contextmanager
def incident(host, directory, where, load, *, separate=False, **extra):
    """Start evictd beside healthy workloads. Yield it, them and a leaker that has not begun."""
    jobs = host.child("jobs")
    if (jobs.memory / "cgroup.subtree_control").exists():
        (jobs.memory / "cgroup.subtree_control").write_text("+memory +pids")
    settings = {
        "mode": "act",
        "lastResort": "steer",
        "workloads": {"db": {"protect": True}, "web": {}},
        "sources": {
            "memory": {"cgroup": f"/{host.name}"},
            "intervalSeconds": 1,
            "runtimes": {"docker": {"enabled": False}, "cgroup": {"parent": f"/{jobs.name}"}},
        },
    }
    node = Node(directory=directory, settings=settings | extra)
    parent = host if where == "host" else jobs
    with (
        workloads(jobs, directory, HEALTHY) as healthy,
        workloads(parent, directory, {"x": load}) as x,
    ):
        for workload in healthy.values():
            workload.begin()
        node.until("the host has filled", lambda: used_mib(host) > 600)
        with node.run_separate_workers() if separate else node.run_single_process():
            yield node, healthy, x["x"]


def used_mib(cgroup):
    files = (cgroup.memory / name for name in ("memory.usage_in_bytes", "memory.current"))
    return int(next(filter(Path.exists, files)).read_text()) / MIB


def expected_name(where, leaker):
    name = Path(f"/proc/{leaker.process.pid}/comm").read_text().strip()
    return f"host/{name}-{leaker.process.pid}" if where == "host" else "jobs/x"


def assert_healthy(node, healthy):
    node.wait_for_observations(3)
    assert all(item.is_running and score_of(item.process.pid) == 0 for item in healthy.values())


@pytest.mark.parametrize("where", ["host", "unlisted"])
def test_kernel_kills_the_steered_cause_instead_of_the_largest(host, tmp_path, where):
    with incident(host, tmp_path, where, LEAK) as (node, healthy, leaker):
        name = expected_name(where, leaker)
        leaker.begin()
        node.until("the leaker ends", lambda: not leaker.is_running)
        assert leaker.process.returncode == -signal.SIGKILL
        assert_healthy(node, healthy)
        (raised,) = node.subscriber.events("OOMScoreRaised")
        assert raised["subject"] == name
        assert f"{name} grew from" in raised["data"]["message"]
        assert not node.subscriber.events("EvictionRequested")
        # The kernel counts the kills of the whole machine, so other tests may cause events too.
        node.until("the kill names it", lambda: name in str(node.subscriber.events("SystemOOM")))


@pytest.mark.parametrize(("where", "separate"), [("host", True), ("unlisted", False)])
def test_cause_is_evicted_before_the_kernel_acts(host, tmp_path, where, separate):
    options = {"lastResort": "evict", "separate": separate}
    with incident(host, tmp_path, where, LEAK, **options) as (node, healthy, leaker):
        name = expected_name(where, leaker)
        leaker.begin()
        node.until("it is evicted", lambda: node.subscriber.events("Evicted"))
        assert_healthy(node, healthy)
        assert leaker.process.poll() == 0  # its SIGTERM handler ran
        (evicted,) = node.subscriber.events("Evicted")
        assert evicted["subject"] == name
        assert name in node.call("history").stdout
        assert bool(node.subscriber.all("stopped/")) is (where == "unlisted")


def test_score_is_restored_when_the_pressure_ends(host, tmp_path):
    with incident(host, tmp_path, "host", FITTING) as (node, healthy, leaker):
        pid = leaker.process.pid
        leaker.begin()
        node.until("the score is raised", lambda: score_of(pid) > 0)
        status = ("status", "--timeout", "30s")
        node.until("status says so", lambda: "steered: " in node.call(*status).stdout)
        healthy.pop("db").end()
        node.until("the score is restored", lambda: node.subscriber.events("OOMScoreRestored"))
        assert score_of(pid) == 0
        assert leaker.is_running
        node.until("it is reported", lambda: "OOM score raised" in node.call("report").stdout)
        assert_healthy(node, healthy)


@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGTERM])
def test_score_does_not_outlast_the_responder(host, tmp_path, number):
    with incident(host, tmp_path, "unlisted", FITTING, separate=True) as (node, _, leaker):
        pid = leaker.process.pid
        leaker.begin()
        node.until("the score is raised", lambda: score_of(pid) > 0)
        if number == signal.SIGKILL:  # the responder raises a score without waiting for a slow disk
            node.until("the raise is recorded", (tmp_path / "state" / steering.FILE_NAME).exists)
        node.processes["responder"].send_signal(number)
        node.processes["responder"].wait()
        assert (score_of(pid) > 0) is (number == signal.SIGKILL)
        epoch = responder_status(node)["epoch"]
        node.start("responder", EVICTD_LASTRESORT="none")
        node.until("it has restarted", lambda: responder_status(node)["epoch"] > epoch)
        node.until("the score is restored", lambda: score_of(pid) == 0)


def responder_status(node):
    return node.subscriber.newest("workers/responder")


def test_outside_requester_cannot_target_a_host_process(host, tmp_path):
    options = {"lastResort": "evict", "hardRequesters": ["acme.io/mover"]}
    with incident(host, tmp_path, "host", FITTING, **options) as (node, _, leaker):
        node.until("it is tracked", lambda: tracked(node))
        (process,) = tracked(node)
        pod = {"namespace": "host", "name": f"{process['name']}-{process['pid']}"}
        topic, content = request(pod | {"uid": process["uid"]}, type="Hard")
        node.publish(topic, content)
        node.until("it is answered", lambda: node.subscriber.newest(f"{topic}/status"))
        status = node.subscriber.newest(f"{topic}/status")
        assert condition({"status": status}, "Failed") == ("True", "EvictionInvalid")
        assert "is a host process" in status["conditions"][0]["message"]
        assert leaker.is_running


def test_process_outside_the_monitored_cgroup_is_not_tracked(host, tmp_path):
    """evictd and this test are larger than the leaker, but outside the cgroup."""
    with incident(host, tmp_path, "host", FITTING) as (node, _, leaker):
        node.until("it is tracked", lambda: tracked(node))
        assert [process["pid"] for process in tracked(node)] == [leaker.process.pid]


def tracked(node):
    return node.subscriber.newest("observation").get("trackedProcesses")
