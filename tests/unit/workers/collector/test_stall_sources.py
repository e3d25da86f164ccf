"""Stall counters, per-workload stalls, and damaged files that must not disable other signals."""

from typing import Any

import pytest

from evictd.runtimes import WorkloadPaths
from evictd.runtimes.cgroup.mounts import locate
from evictd.workers.collector.sources import memory, psi, workloads

STALLED = "full avg10=40.00 avg60=0.00 avg300=0.00 total=2500000\n"


def test_memory_stall_counter_is_read_despite_damaged_io_file(host: Any) -> None:
    host.write("proc/pressure/memory", STALLED)
    host.write("proc/pressure/io", "damaged\n")
    signals = psi.read(host.proc, locate(host.cgroups), None)
    assert signals == {"psi.memory.full.avg10": psi.build_reading(40, stall_seconds=2.5)}


def test_memory_is_read_despite_damaged_root_cgroup(host: Any) -> None:
    host.memory(available_mib=100)
    host.write("cgroup/memory.stat", "anon damaged\n")
    signals = memory.read(host.proc, locate(host.cgroups), None)
    assert signals["memory.available"].views["mem_available"] == 100 << 20


@pytest.mark.parametrize(("content", "percent"), [(STALLED, 40), ("damaged\n", None)])
def test_workload_reports_its_own_stalls(host: Any, content: str, percent: int | None) -> None:
    cgroup = host.group("web", usage_mib=10)
    (cgroup / "memory.pressure").write_text(content)
    statistics = workloads.read_memory_statistics(
        WorkloadPaths(memory_cgroup=str(cgroup)), host.proc
    )
    assert statistics is not None
    assert (statistics.usage_bytes, statistics.stall_percent) == (10 << 20, percent)
