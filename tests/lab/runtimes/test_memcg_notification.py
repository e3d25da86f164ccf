"""The kernel's memory cgroup notifications. The guest runs these tests again on cgroup v2."""

import asyncio
import subprocess
import sys
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest
from tests.lab.cgroup_sampling import cgroup_sources, eventually
from tests.lab.workloads import MIB, MemoryLoad, workloads

from evictd.system.clock import SystemClock
from evictd.system.concurrency import cancel_and_wait, in_thread
from evictd.workers.collector import memory_watcher, schedule
from evictd.workers.collector.sources import memory
from evictd_schemas import Pressure, SignalReading, ThresholdStatus

CAPACITY = 1024 * MIB
THRESHOLD = CAPACITY - 64 * MIB
ARM_ON_READ_ONLY_MOUNT = """
import asyncio, pathlib, subprocess, sys
from evictd.workers.collector.memcg_notifier import MemcgNotifier
from evictd.system.concurrency import in_thread
subprocess.run(["mount", "--bind", "-o", "ro", *sys.argv[1:]], check=True)
notifier = MemcgNotifier(in_thread, lambda: None)
asyncio.run(notifier.arm(pathlib.Path(sys.argv[2]), lambda: 1 << 20))
print(notifier.is_armed)
"""


async def test_kernel_reports_a_breach_without_polling(
    capped_cgroup: Any, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    poll_interval = schedule.memory_poll_interval
    # The kernel counts usage in batches, so polling may have to cover the last few pages.
    monkeypatch.setattr(
        schedule,
        "memory_poll_interval",
        lambda headroom, rate: poll_interval(headroom, rate) if headroom < 8 * MIB else 3600,
    )
    breached = asyncio.Event()
    sources = cgroup_sources(capped_cgroup.name)
    watcher = memory_watcher.MemoryWatcher(
        sources, SystemClock(), in_thread, on_breach=breached.set, on_drop=lambda: None
    )
    status = ThresholdStatus(
        signal=memory.MEMORY,
        operator="LessThan",
        value="960Mi",
        grace_period_seconds=0,
        quantity=THRESHOLD,
    )
    pressure = Pressure(
        node="lab", time=datetime.now(UTC), sequence=1, conditions=(), thresholds=(status,)
    )
    high = capped_cgroup.memory / "memory.high"
    await in_thread(lambda: high.exists() and high.write_text(str(128 * MIB)))
    started = workloads(capped_cgroup, tmp_path, {"web": MemoryLoad(peak_mib=160)})
    running = await in_thread(started.__enter__)
    watcher.on_sample(SignalReading(available=CAPACITY, capacity=CAPACITY), 1)
    task = asyncio.create_task(watcher.run())
    try:
        await eventually(lambda: watcher.on_pressure(pressure) or watcher.notifier.is_armed)
        await asyncio.sleep(2 * memory_watcher.NOTIFICATION_SPACING_SECONDS)
        assert not breached.is_set()
        await in_thread(running["web"].begin)
        await eventually(breached.is_set, 30)
        assert watcher.breached == THRESHOLD
    finally:
        await cancel_and_wait(task)
        await in_thread(lambda: started.__exit__(None, None, None))
    assert not watcher.notifier.is_armed


def test_read_only_mount_allows_only_cgroup_v2_notifications(
    capped_cgroup: Any, tmp_path: Path
) -> None:
    """The Compose file mounts the host's cgroups read-only."""
    command = ["unshare", "--mount", sys.executable, "-c", ARM_ON_READ_ONLY_MOUNT]
    output = subprocess.check_output([*command, capped_cgroup.memory, tmp_path], text=True)
    assert output.strip() == str((capped_cgroup.memory / "memory.events").exists())
