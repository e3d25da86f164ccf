"""A limit on the workloads' parent cgroup causes an eviction while the host has memory to spare."""

from pathlib import Path
from typing import Any

from tests.lab.memory_pressure import allocate_until_eviction, settings
from tests.lab.workloads import MemoryLoad, workloads

from lab.cgroups import CAP_BYTES
from lab.node import Node

SIGNAL = "allocatableMemory.available"


def test_growing_workload_is_evicted_at_the_parent_limit(
    capped_cgroup: Any, tmp_path: Path
) -> None:
    configured = settings("host", capped_cgroup) | {"evictionHard": {SIGNAL: "500Mi"}}
    del configured["sources"]["memory"]
    node = Node(directory=tmp_path, settings=configured)
    loads = {"modest": MemoryLoad(), "greedy": MemoryLoad(peak_mib=700, mib_per_second=150)}
    with node.run_single_process(), workloads(capped_cgroup, tmp_path, loads) as running:
        allocate_until_eviction(node, running)
        node.until("the pressure ends", lambda: node.subscriber.events("NodeHasSufficientMemory"))
        (evicted,) = node.subscriber.events("Evicted")
        assert (evicted["data"]["pod"]["name"], evicted["data"]["signal"]) == ("greedy", SIGNAL)
        assert running["modest"].is_running
        signals = node.subscriber.newest("observation")["signals"]
        assert signals[SIGNAL]["capacity"] == CAP_BYTES < signals["memory.available"]["capacity"]
