"""`restartAbove` for a workload whose memory is summed over its processes."""

import pytest

from evictd.core.workload_rules.restart_level import describe_ignored_level, measure_memory_use
from evictd.runtimes import Workload, WorkloadPaths
from evictd.workers.collector.sources import workloads
from evictd_schemas import Pod


@pytest.mark.parametrize(
    ("sizes", "is_ignored"), [([90], False), ([90, 0], False), ([90] * 5, True)]
)
def test_only_an_estimate_over_several_processes_is_ignored(tmp_path, sizes, is_ignored):
    """The workload always has 30 threads. A process of size 0 is a zombie."""
    pids = range(100, 100 + len(sizes))
    for pid, size in zip(pids, sizes, strict=True):
        (tmp_path / str(pid)).mkdir()
        (tmp_path / f"{pid}/status").write_text(f"RssAnon:\t{size * 1024} kB\n" if size else "")
    (tmp_path / "cgroup.procs").write_text("\n".join(map(str, pids)))
    (tmp_path / "pids.current").write_text("30")
    pod = Pod(namespace="shop", name="web", uid="1", restart_above="300Mi")
    workload = Workload(pod=pod, paths=WorkloadPaths(pids_cgroup=str(tmp_path)))
    (measured,) = workloads.measure([workload], tmp_path)
    assert (measure_memory_use(measured.pod) is None) is is_ignored
    assert ("several processes" in (describe_ignored_level(measured.pod) or "")) is is_ignored
