"""Huge pages count toward a workload's own limit if its cgroup is charged for them."""

import pytest

from evictd.core.signals.names import MEMORY_AVAILABLE
from evictd.core.workload_rules.restart_level import measure_memory_use
from evictd.core.workloads.pods import restore_memory_bytes, usage_of
from evictd.runtimes.interface import WorkloadPaths
from evictd.workers.collector.sources.workloads import read_memory_statistics
from evictd_schemas import Pod, PodStatistics

MI = 1 << 20


@pytest.mark.parametrize(("charged", "usage", "headroom"), [(True, 4088, 8), (False, 2040, 2056)])
def test_huge_pages_use_up_the_limit_but_not_the_host(tmp_path, charged, usage, headroom):
    huge_pages = f"hugetlb {2048 * MI}\n" if charged else ""
    (tmp_path / "memory.stat").write_text(f"anon {2040 * MI}\nfile 0\nshmem 0\n{huge_pages}")
    (tmp_path / "memory.current").write_text(f"{usage * MI}\n")
    memory = read_memory_statistics(WorkloadPaths(memory_cgroup=str(tmp_path)), tmp_path)
    pod = Pod(
        namespace="shop",
        name="db",
        uid="1",
        limits={"memory": 4096 * MI},
        restart_above="80%",
        stats=PodStatistics(memory=memory),
    )

    use = measure_memory_use(pod)

    assert (use.usage, use.headroom) == (usage * MI, headroom * MI)
    assert usage_of(pod, MEMORY_AVAILABLE) == restore_memory_bytes(pod.stats) == 2040 * MI
