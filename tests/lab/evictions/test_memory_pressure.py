"""End-to-end memory evictions of real processes in a capped cgroup."""

from pathlib import Path
from typing import Any

import pytest
from tests.lab.memory_pressure import (
    PRIORITIES,
    allocate_until_eviction,
    assert_only_greedy_is_evicted,
    settings,
)
from tests.lab.workloads import LOADS, MemoryLoad, workloads

from lab.node import Node


@pytest.mark.parametrize("profile", PRIORITIES)
def test_separate_workers_evict_the_greedy_workload(
    profile: str, capped_cgroup: Any, tmp_path: Path
) -> None:
    node = Node(directory=tmp_path, settings=settings(profile, capped_cgroup))
    with node.run_separate_workers():
        assert_only_greedy_is_evicted(node, capped_cgroup, tmp_path)


@pytest.mark.parametrize("profile", PRIORITIES)
def test_single_process_evicts_the_greedy_workload(
    profile: str, capped_cgroup: Any, tmp_path: Path
) -> None:
    node = Node(directory=tmp_path, settings=settings(profile, capped_cgroup))
    with node.run_single_process():
        assert_only_greedy_is_evicted(node, capped_cgroup, tmp_path)


def test_growing_workload_that_ignores_sigterm_is_killed_before_oom(
    capped_cgroup: Any, tmp_path: Path
) -> None:
    """The ten-second grace period is cut when memory falls below half the threshold."""
    node = Node(directory=tmp_path, settings=settings("host", capped_cgroup))
    deaf = MemoryLoad(peak_mib=900, mib_per_second=150, deaf=True)
    with (
        node.run_single_process(),
        workloads(capped_cgroup, tmp_path, {**LOADS, "greedy": deaf}) as running,
    ):
        allocate_until_eviction(node, running)
        (evicted,) = node.subscriber.events("Evicted")
        assert evicted["data"]["pod"]["name"] == "greedy"
        node.until("greedy has exited", lambda: not running["greedy"].is_running)
        assert not node.subscriber.oom_victims()
        assert [name for name, workload in running.items() if not workload.is_running] == ["greedy"]
