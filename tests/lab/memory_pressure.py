"""Put a capped cgroup under memory pressure, and check the victim."""

from pathlib import Path
from typing import Any

from tests.lab.workloads import LOADS, MIB, MemoryLoad, Workload, workloads

from lab.node import Node

THRESHOLD_MIB = 200
PRIORITIES = {
    "kubelet": {"critical": 1000, "cachey": 100, "greedy": 100, "modest": 0},
    "host": {"critical": 1000, "cachey": 100, "greedy": 100, "modest": 100},
}
"""Priorities per profile. `kubelet` ranks by usage above request first, so it spares `modest` even
at the lowest priority. `host` ranks by priority first and would not.
"""
REQUESTS = {"critical": "100Mi", "cachey": "50Mi", "greedy": "50Mi", "modest": "200Mi"}


def settings(profile: str, cgroup: Any) -> dict[str, Any]:
    """Return settings that treat the cgroup as the node and its children as workloads."""
    return {
        "mode": "act",
        "profile": profile,
        "evictionHard": {"memory.available": f"{THRESHOLD_MIB}Mi"},
        "evictionPressureTransitionPeriod": "1s",
        "workloads": {
            name: {"priority": priority, "request": {"memory": REQUESTS[name]}}
            for name, priority in PRIORITIES[profile].items()
        },
        "sources": {
            "memory": {"cgroup": f"/{cgroup.name}"},
            "intervalSeconds": 1,
            "runtimes": {
                "docker": {"enabled": False},
                "cgroup": {"parent": f"/{cgroup.name}"},
            },
        },
    }


def allocate_until_eviction(node: Node, running: dict[str, Workload]) -> None:
    """Once all workloads are observed, let them allocate and wait for an eviction."""
    node.until("all are observed", lambda: all(node.pod(name) for name in running))
    for workload in running.values():
        workload.begin()
    node.until("a workload is evicted", lambda: node.subscriber.events("Evicted"))


def assert_only_greedy_is_evicted(
    node: Node,
    cgroup: Any,
    directory: Path,
    loads: dict[str, MemoryLoad] = LOADS,
    threshold_mib: int = THRESHOLD_MIB,
) -> None:
    """Assert that only `greedy` receives SIGTERM, once, and that the pressure clears."""
    with workloads(cgroup, directory, loads) as running:
        allocate_until_eviction(node, running)
        node.until("greedy has exited", lambda: not running["greedy"].is_running)
        node.until("memory recovers", lambda: node.available() >= threshold_mib * MIB)
        node.until(
            "the condition clears", lambda: node.subscriber.events("NodeHasSufficientMemory")
        )
        node.wait_for_observations()
        (evicted,) = node.subscriber.events("Evicted")
        assert evicted["data"]["pod"]["name"] == "greedy"
        assert evicted["data"]["signal"] == "memory.available"
        assert [name for name, workload in running.items() if not workload.is_running] == ["greedy"]
        assert not node.subscriber.oom_victims()
        assert not any(running[name].end() for name in loads if name != "greedy")
        assert len(running["greedy"].end()) == 1
