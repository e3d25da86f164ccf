"""`allocatableMemory.available` is measured in the cgroup that contains the workloads."""

from collections.abc import Callable
from typing import Any

import pytest
from msgspec import structs

from evictd.runtimes import Workload
from evictd.runtimes.cgroup.mounts import locate
from evictd.workers.collector.sources.allocatable import AllocatableMeter

MIB = 1 << 20
SIGNAL = "allocatableMemory.available"
CGROUPS = {
    "docker": (700, None),
    "system.slice": (900, None),
    "apps.slice": (800, 1000),
    "apps.slice/web.slice": (300, None),
    "apps.slice/small.slice": (50, 100),
}
"""Each cgroup's usage and limit in MiB, on a host with 4096 MiB."""
Measure = Callable[..., tuple[float, float] | None]


@pytest.fixture
def measure(host: Any, workload: Callable[..., Workload]) -> Measure:
    """Return the available MiB and the capacity for workloads in the given cgroups.

    A workload named `evictd` is protected.
    """
    for name, (usage, limit) in CGROUPS.items():
        host.group(name, usage_mib=usage)
        host.write(f"cgroup/{name}/memory.max", f"{limit * MIB if limit else 'max'}\n")
    meter = AllocatableMeter(host.proc, None)

    def read(*cgroups: str) -> tuple[float, float] | None:
        listed = [workload(name.rpartition("/")[2], host.cgroups / name) for name in cgroups]
        listed = [
            structs.replace(
                item, pod=structs.replace(item.pod, protected=item.pod.name == "evictd")
            )
            for item in listed
        ]
        signals = meter.read(locate(host.cgroups), listed)
        assert signals["memory.available"].capacity == 4096 * MIB
        reading = signals.get(SIGNAL)
        return None if reading is None else (reading.available / MIB, reading.capacity / MIB)

    return read


@pytest.mark.parametrize(
    ("cgroups", "expected"),
    [
        pytest.param(["docker/a", "docker/b"], (3396, 4096), id="no limit"),
        pytest.param(["apps.slice/a.service"], (200, 1000), id="one workload"),
        pytest.param(["apps.slice/a", "apps.slice/small.slice/b"], (200, 1000), id="nested"),
        pytest.param(["apps.slice/web.slice/a"], (200, 1000), id="limit of an ancestor"),
        pytest.param(["apps.slice/small.slice/a"], (50, 100), id="tighter own limit"),
        pytest.param(["apps.slice/a", "docker/evictd"], (200, 1000), id="protected elsewhere"),
        pytest.param(["docker/evictd"], (3396, 4096), id="only protected"),
        pytest.param(["docker/a", "system.slice/b"], None, id="only the root is shared"),
        pytest.param(["removed/a"], None, id="removed parent"),
        pytest.param([], None, id="no workload"),
    ],
)
def test_parent_is_measured(
    measure: Measure, cgroups: list[str], expected: tuple[int, int] | None
) -> None:
    assert measure(*cgroups) == expected


def test_parent_is_still_measured_after_its_last_workload(measure: Measure, host: Any) -> None:
    measure("apps.slice/a", "docker/evictd")
    host.group("apps.slice", usage_mib=100, inactive_mib=40)
    assert measure("docker/evictd") == (940, 1000)
    assert measure() == (940, 1000)
    assert measure("apps.slice/a", "docker/b") is None


def test_damaged_parent_leaves_the_other_signals(measure: Measure, host: Any) -> None:
    host.write("cgroup/docker/memory.current", "garbage\n")
    assert measure("docker/a") is None
