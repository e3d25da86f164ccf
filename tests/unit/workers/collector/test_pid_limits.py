"""When a workload counts as being at its own PID limit."""

import pytest

from evictd.rules.host.warnings.own_limits import STUCK_SECONDS
from evictd.runtimes import Workload, WorkloadPaths
from evictd.workers.collector.sources.pids import REFUSAL_SECONDS
from evictd.workers.collector.sources.workloads import WorkloadMeter
from evictd_schemas import Pod


def measure(cgroup, limit, samples):
    """Return whether the limit is reached for each count of tasks and of refusals, 10 s apart."""
    (cgroup / "pids.max").write_text(f"{limit}\n")
    (cgroup / "memory.stat").write_text("anon 1\npgfault 1\n")
    (cgroup / "memory.current").write_text("1\n")
    paths = WorkloadPaths(memory_cgroup=str(cgroup), pids_cgroup=str(cgroup))
    workload = Workload(pod=Pod(namespace="shop", name="web", uid="1"), paths=paths)
    reached = []
    meter = WorkloadMeter(cgroup, lambda: 10 * len(reached))
    for count, refused in samples:
        (cgroup / "pids.current").write_text(f"{count}\n")
        (cgroup / "pids.events").write_text(f"max {refused}\n")
        (measured,) = meter.measure([workload])
        reached.append(int(measured.pod.stats.process_stats.reached_limit == limit))
    return reached


@pytest.mark.parametrize(
    ("limit", "samples", "expected"),
    [
        pytest.param(100, [(100, 0), (100, 0), (99, 0)], [1, 1, 0], id="full"),
        pytest.param(100, [(90, 1)] * 3, [0, 0, 0], id="old refusal"),
        pytest.param(100, [(96, 0), *[(96, 1)] * 4], [0, 1, 1, 1, 0], id="one refusal"),
        pytest.param(100, [(96, n // 3) for n in range(2, 9)], [0, *[1] * 6], id="every 30 s"),
        pytest.param(100, [(96, 0), (50, 3), (96, 6)], [0, 0, 0], id="far from the limit"),
        pytest.param("max", [(100, 0), (100, 3)], [0, 0], id="no limit"),
    ],
)
def test_limit_is_reached_when_full_or_while_forks_are_refused(tmp_path, limit, samples, expected):
    assert measure(tmp_path, limit, samples) == expected


def test_one_refusal_is_too_short_for_a_warning():
    assert REFUSAL_SECONDS < STUCK_SECONDS
