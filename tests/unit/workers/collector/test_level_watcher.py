"""Between samples, only the workloads with `restartAbove` are read."""

import pytest

from evictd.runtimes import Workload, WorkloadPaths
from evictd.workers.collector.level_watcher import LevelWatcher
from evictd.workers.collector.sources import workloads
from evictd_schemas import Pod, PodStatistics

MIB = 1 << 20


def poll(root, usages, *, cache=lambda _usage: 0, restart_above="80%", watcher=None):
    """Sample the first usage, in Mi of a 400Mi limit, and poll the others a second apart."""

    def write(usage):
        (root / "memory.stat").write_text(f"anon {usage * MIB}\n")
        (root / "memory.current").write_text(str((usage + cache(usage)) * MIB))

    limits = {"memory": 400 * MIB}
    pod = Pod(namespace="shop", name="db", uid="1", restart_above=restart_above, limits=limits)
    paths = WorkloadPaths(memory_cgroup=str(root), unified_cgroup=str(root))
    listed, watcher = [Workload(pod=pod, paths=paths)], watcher or LevelWatcher(root)
    write(usages[0])
    watcher.on_sample([item.pod for item in workloads.measure(listed, root)], listed, 0)
    results = []
    for seconds, usage in enumerate(usages[1:], 1):
        write(usage)
        results.append(watcher.poll(seconds))
    return results


@pytest.mark.parametrize(
    ("usages", "expected"),
    [
        pytest.param([200, 200, 202, 199, 201], [False] * 4, id="steady"),
        pytest.param([200, 200, 225, 250], [False, True, True], id="fast leak"),
        pytest.param([318, 319, 320, 321], [False, False, True], id="slow leak"),
    ],
)
def test_sample_is_requested_only_near_the_level_or_limit(tmp_path, usages, expected):
    assert poll(tmp_path, usages) == expected


def test_leak_that_replaces_file_cache_is_noticed(tmp_path):
    assert poll(tmp_path, [200, 200, 260], cache=lambda usage: 400 - usage) == [False, True]


def test_workload_without_the_setting_is_not_watched(tmp_path):
    assert poll(tmp_path, [200, 390], restart_above="") == [False]


def test_next_sample_has_the_last_polls_before_the_growth(tmp_path):
    watcher = LevelWatcher(tmp_path)
    poll(tmp_path, [200, 200, 200, 201, 201, 230], watcher=watcher)
    (pod,) = watcher.add_polls((Pod(namespace="shop", name="db", uid="1", stats=PodStatistics()),))
    assert pod.stats.polls == ((2, 200 * MIB), (3, 201 * MIB), (4, 201 * MIB))
