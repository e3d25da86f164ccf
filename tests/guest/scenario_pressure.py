"""End-to-end memory and PID evictions on cgroup v2.

Unlike in `tests/lab`, workloads stop growing after the breach, because an emulated guest could lose
the race against the OOM killer.
"""

import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
from tests.lab.memory_pressure import assert_only_greedy_is_evicted
from tests.lab.workloads import MIB, MemoryLoad

from evictd.workers.collector.sources import memory as sources_memory
from lab.cgroups import CAP_BYTES
from lab.node import Node

THRESHOLD_MIB = 400
BELOW_MIB = 80
"""Depth of the breach. Memory stays above half the threshold, where grace periods are cut."""
OTHERS_MIB = {"critical": 300, "modest": 60}
PIDS_MAX = 60
PIDS_THRESHOLD = 20
PIDS_TAKEN = {"many": 30, "critical": 11, "few": 3}
SPAWN = """
import signal, subprocess, sys, threading
wanted = int(sys.argv[1])
signal.signal(signal.SIGTERM, lambda number, frame: sys.exit(0))
print("ready", flush=True)
sys.stdin.readline()
children = [subprocess.Popen(["sleep", "1000"]) for _ in range(wanted)]
threading.Event().wait()
"""


def settings(parent: Any, hard: dict[str, str], **sources: Any) -> dict[str, Any]:
    """Return settings with the cgroup's children as workloads and host-wide default sources."""
    return {
        "mode": "act",
        "evictionHard": hard,
        "evictionPressureTransitionPeriod": "1s",
        "workloads": {"critical": {"priority": 1000}, "*": {"priority": 100}},
        "sources": {
            "intervalSeconds": 1,
            "runtimes": {"docker": {"enabled": False}, "cgroup": {"parent": f"/{parent.name}"}},
            **sources,
        },
    }


@pytest.mark.parametrize("scope", ["group", "machine"])
def test_memory_pressure_evicts_the_greedy_workload(
    scope: str, capped_cgroup: Any, tmp_path: Path
) -> None:
    hard = {"memory.available": f"{THRESHOLD_MIB}Mi"}
    capacity = CAP_BYTES
    memory = {"cgroup": f"/{capped_cgroup.name}"}
    if scope == "machine":
        (capped_cgroup.memory / "memory.max").write_text("max")
        capacity = sources_memory.read_host_memory(Path("/proc")).total_bytes
        memory = {}
    node = Node(directory=tmp_path, settings=settings(capped_cgroup, hard, memory=memory))
    with node.run_single_process():
        observed = node.subscriber.newest("observation")["signals"]["memory.available"]
        assert observed["capacity"] == capacity
        left_mib = int(observed["views"]["mem_available"]) // MIB - sum(OTHERS_MIB.values())
        loads = {name: MemoryLoad(peak_mib=peak_mib) for name, peak_mib in OTHERS_MIB.items()}
        loads["greedy"] = MemoryLoad(peak_mib=left_mib - THRESHOLD_MIB + BELOW_MIB)
        assert_only_greedy_is_evicted(node, capped_cgroup, tmp_path, loads, THRESHOLD_MIB)


def test_pid_pressure_evicts_the_largest_low_priority_workload(
    capped_cgroup: Any, tmp_path: Path
) -> None:
    """A protected workload causes the breach, so that a candidate has to yield."""
    (capped_cgroup.pids / "pids.max").write_text(str(PIDS_MAX))
    hard = {"pid.available": str(PIDS_THRESHOLD)}
    pids = {"cgroup": f"/{capped_cgroup.name}"}
    configuration = settings(capped_cgroup, hard, pids=pids)
    configuration["workloads"]["critical"]["protect"] = True
    node = Node(directory=tmp_path, settings=configuration)
    with node.run_single_process(), spawners(capped_cgroup, PIDS_TAKEN) as running:
        for name in ("few", "many"):
            release(running[name])
            node.until(
                "the workload is observed",
                lambda name=name: process_count(node, name) == 1 + PIDS_TAKEN[name],
            )
        release(running["critical"])
        node.until("a workload is evicted", lambda: node.subscriber.events("Evicted"))
        node.until("PIDs recover", lambda: available_pids(node) > PIDS_THRESHOLD)
        node.wait_for_observations()
        (evicted,) = node.subscriber.events("Evicted")
        assert evicted["data"]["pod"]["name"] == "many"
        assert evicted["data"]["signal"] == "pid.available"
        codes = {name: process.poll() for name, process in running.items()}
        assert codes == {"critical": None, "many": 0, "few": None}
        signal = node.subscriber.newest("observation")["signals"]["pid.available"]
        assert signal["capacity"] == PIDS_MAX


def available_pids(node: Node) -> int:
    return int(node.subscriber.newest("observation")["signals"]["pid.available"]["available"])


def process_count(node: Node, name: str) -> int:
    statistics = (node.pod(name) or {}).get("stats", {})
    return int(statistics.get("process_stats", {}).get("process_count", 0))


@contextmanager
def spawners(parent: Any, wanted: dict[str, int]) -> Iterator[dict[str, subprocess.Popen[str]]]:
    """Start one process per cgroup that forks the wanted number of children on `release`."""
    running: dict[str, subprocess.Popen[str]] = {}
    try:
        for name, number in wanted.items():
            group = parent.child(name)
            running[name] = subprocess.Popen(
                [sys.executable, "-c", SPAWN, str(number)],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                text=True,
            )
            group.add(running[name].pid)
            assert running[name].stdout is not None
            assert running[name].stdout.readline() == "ready\n"
        yield running
    finally:
        parent.kill_processes()
        for process in running.values():
            with process:
                process.kill()


def release(process: subprocess.Popen[str]) -> None:
    """Unblock a program that is waiting on stdin."""
    assert process.stdin is not None
    process.stdin.write("\n")
    process.stdin.flush()
