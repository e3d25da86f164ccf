"""Swap and PSI statistics on cgroup v2, which need full root privileges."""

import asyncio
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from tests.lab.conftest import until
from tests.lab.workloads import MIB, MemoryLoad, workloads

from evictd.core.workload_rules.restart_level import measure_memory_use
from evictd.runtimes import Workload, WorkloadPaths
from evictd.runtimes.cgroup.mounts import locate
from evictd.system.concurrency import in_thread
from evictd.workers.collector import schedule
from evictd.workers.collector.schedule import KernelPsiTrigger
from evictd.workers.collector.sources import memory
from evictd.workers.collector.sources.workloads import measure, read_memory_statistics
from evictd_schemas import Pod

PROC = Path("/proc")
CGROUPS = Path("/sys/fs/cgroup")
SWAP_MIB = 256
LIMIT_MIB = 64
TAKEN_MIB = 160
TIMEOUT_SECONDS = 60


@pytest.fixture
def swap(tmp_path: Path) -> Iterator[None]:
    """Enable a swap file for the duration of the test."""
    file = tmp_path / "swap"
    file.write_bytes(bytes(SWAP_MIB * MIB))
    file.chmod(0o600)
    subprocess.run(["mkswap", file], check=True, stdout=subprocess.DEVNULL)
    subprocess.run(["swapon", file], check=True)
    yield
    subprocess.run(["swapoff", file], check=True)


def test_swap_signal_is_absent_without_swap() -> None:
    assert "swap.available" not in memory.read(PROC, locate(CGROUPS), None)


def test_swapped_memory_is_counted_for_host_and_cgroup(
    swap: None, capped_cgroup: Any, tmp_path: Path
) -> None:
    load = {"web": MemoryLoad(peak_mib=TAKEN_MIB)}
    with workloads(capped_cgroup, tmp_path, load) as running:
        web = running["web"]
        (web.cgroup.memory / "memory.max").write_text(str(LIMIT_MIB * MIB))
        before = memory.read(PROC, locate(CGROUPS), None)["swap.available"]
        assert SWAP_MIB * MIB - before.capacity < MIB
        web.begin()
        until(lambda: _held_bytes(web.cgroup.memory) >= TAKEN_MIB * MIB)
        where = WorkloadPaths(memory_cgroup=str(web.cgroup.memory))
        stats = read_memory_statistics(where, PROC)
        after = memory.read(PROC, locate(CGROUPS), None)["swap.available"]
        assert stats is not None
        assert stats.swap_bytes is not None
        assert stats.swap_bytes >= (TAKEN_MIB - LIMIT_MIB) * MIB
        assert before.available - after.available >= (TAKEN_MIB - LIMIT_MIB) * MIB
        (web.cgroup.memory / "memory.swap.max").write_text(str(SWAP_MIB // 2 * MIB))
        signals = memory.read(PROC, locate(CGROUPS), f"{capped_cgroup.name}/web")
        assert signals["memory.available"].capacity == LIMIT_MIB * MIB
        assert signals["swap.available"].capacity == SWAP_MIB // 2 * MIB
        assert signals["swap.available"].available <= (SWAP_MIB // 2 - TAKEN_MIB + LIMIT_MIB) * MIB


def test_workload_beyond_its_memory_limit_has_its_remaining_swap_as_headroom(
    swap: None, capped_cgroup: Any, tmp_path: Path
) -> None:
    with workloads(capped_cgroup, tmp_path, {"web": MemoryLoad(peak_mib=TAKEN_MIB)}) as running:
        cgroup = running["web"].cgroup.memory
        _write(cgroup / "memory.max", LIMIT_MIB * MIB)
        _write(cgroup / "memory.swap.max", 3 * LIMIT_MIB * MIB)
        running["web"].begin()
        until(lambda: _held_bytes(cgroup) >= TAKEN_MIB * MIB)
        limits = {"memory": LIMIT_MIB * MIB}
        pod = Pod(namespace="shop", name="web", uid="1", restart_above="80%", limits=limits)
        paths = WorkloadPaths(memory_cgroup=str(cgroup))
        (measured,) = measure([Workload(pod=pod, paths=paths)], PROC)
        use = measure_memory_use(measured.pod)
        assert measured.kill_count == 0
        assert use.usage + use.kill_headroom == pytest.approx(4 * LIMIT_MIB * MIB, abs=MIB)


async def test_psi_trigger_fires_with_a_one_second_window(
    capped_cgroup: Any, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(schedule, "WINDOWS_MICROSECONDS", (1_000_000,))
    woken = asyncio.Event()
    watch = KernelPsiTrigger(in_thread)
    started = workloads(capped_cgroup, tmp_path, {"web": MemoryLoad(peak_mib=TAKEN_MIB)})
    running = await in_thread(started.__enter__)
    try:
        web = running["web"]
        await in_thread(lambda: _write(web.cgroup.memory / "memory.high", LIMIT_MIB * MIB))
        await watch.arm(web.cgroup.memory / "memory.pressure", woken.set)
        assert watch.armed
        await in_thread(web.begin)
        await asyncio.wait_for(woken.wait(), TIMEOUT_SECONDS)
    finally:
        watch.disarm()
        await in_thread(lambda: started.__exit__(None, None, None))


def _held_bytes(group: Path) -> int:
    """Return the cgroup's anonymous memory, counting pages in both memory and swap once."""
    swapped = int((group / "memory.swap.current").read_text())
    counters = dict(map(str.split, (group / "memory.stat").read_text().splitlines()))
    return int(counters["anon"]) + swapped - int(counters["swapcached"])


def _write(file: Path, amount: int) -> None:
    file.write_text(str(amount))
