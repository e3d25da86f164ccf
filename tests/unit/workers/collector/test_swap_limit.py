"""How much a workload with `restartAbove` can grow before the kernel kills it."""

import pytest

from evictd.core.workload_rules.restart_level import measure_memory_use
from evictd.runtimes import Workload, WorkloadPaths
from evictd.workers.collector.sources import workloads
from evictd_schemas import Pod

MIB = 1 << 20
UNLIMITED = 9223372036854771712


def measure(root, files, *, free, restart_above="80%"):
    """Measure a workload that has a limit of 400Mi, on a host with `free` Mi of free swap."""
    host = {"meminfo": f"SwapFree: {free * 1024} kB\n", "sys/vm/swappiness": 60}
    for name, content in (host | files).items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(str(content))
    limits = {"memory": 400 * MIB}
    pod = Pod(namespace="shop", name="db", uid="1", restart_above=restart_above, limits=limits)
    paths = WorkloadPaths(memory_cgroup=str(root / "parent/db"))
    (measured,) = workloads.measure([Workload(pod=pod, paths=paths)], root)
    return measured.pod


V2 = {
    "parent/db/memory.stat": f"anon {300 * MIB}\n",
    "parent/db/memory.current": 300 * MIB,
    "parent/db/memory.swap.current": 30 * MIB,
    "parent/db/memory.swap.max": "max",
}
"""300Mi in memory and 30Mi in swap."""


@pytest.mark.parametrize(
    ("files", "free", "headroom"),
    [
        ({}, 0, 100),
        ({}, 1000, 1100),
        ({"parent/db/memory.swap.max": 400 * MIB}, 1000, 470),
        ({"parent/db/memory.swap.max": 400 * MIB}, 50, 150),
        ({"parent/db/memory.swap.max": 30 * MIB}, 1000, 100),
        ({"parent/memory.swap.max": 100 * MIB, "parent/memory.swap.current": 80 * MIB}, 1000, 120),
        ({"sys/vm/swappiness": 0}, 1000, 100),
    ],
)
def test_usable_swap_is_headroom_on_cgroup_v2(tmp_path, files, free, headroom):
    use = measure_memory_use(measure(tmp_path, V2 | files, free=free))
    assert (use.headroom, use.kill_headroom) == (100 * MIB, headroom * MIB)


@pytest.mark.parametrize(
    ("combined", "swappiness", "headroom"),
    [(800 * MIB, 60, 470), (400 * MIB, 60, 70), (UNLIMITED, 60, 1100), (800 * MIB, 0, 100)],
)
def test_memory_and_swap_share_a_limit_on_cgroup_v1(tmp_path, combined, swappiness, headroom):
    counters = {
        "total_rss": 300 * MIB,
        "total_swap": 30 * MIB,
        "hierarchical_memory_limit": 400 * MIB,
        "hierarchical_memsw_limit": combined,
    }
    files = {
        "parent/db/memory.stat": "".join(f"{key} {value}\n" for key, value in counters.items()),
        "parent/db/memory.usage_in_bytes": 300 * MIB,
        "parent/db/memory.swappiness": swappiness,
    }
    assert measure_memory_use(measure(tmp_path, files, free=1000)).kill_headroom == headroom * MIB


def test_swap_limit_is_read_only_for_restart_above(tmp_path):
    assert measure(tmp_path, V2, free=1000, restart_above="").stats.swap_limit_bytes is None
