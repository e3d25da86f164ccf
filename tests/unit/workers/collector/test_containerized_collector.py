"""The collector measures the host from inside a container, or reports why it cannot."""

import asyncio
import errno
import os
from collections.abc import Callable
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, patch

import pytest
from msgspec import structs

from evictd.core.errors import PeerError
from evictd.runtimes import Workload
from evictd.workers.collector import schedule
from evictd.workers.collector.disk_usage import CORE_SHARE, SCAN_SECONDS_MAX
from evictd_schemas import PodReference

pytestmark = pytest.mark.looptime


async def test_layer_and_log_are_read_below_the_root_path(
    harness: Any, host: Any, runtime: Any, workload: Callable[..., Workload]
) -> None:
    host.write("data/upper/file", "x")
    host.write("data/web.log", "x")
    harness.sources = structs.replace(harness.sources, root_path=str(host.root))
    runtime.workloads = (workload("web", writable_layer="/data/upper", log_file="/data/web.log"),)
    runtime.measure_layer = AsyncMock()
    async with harness.running() as watcher:
        await asyncio.sleep(11)
    (pod,) = watcher.last.pods
    assert pod.stats.ephemeral_storage.inodes_used == 2
    assert pod.disk_usage_error is None
    runtime.measure_layer.assert_not_called()


@pytest.mark.parametrize("layer", ["/not/mounted", None])
async def test_engine_measures_an_unreadable_layer(
    harness: Any, runtime: Any, workload: Callable[..., Workload], layer: str | None
) -> None:
    runtime.workloads = (workload("web", writable_layer=layer),)
    runtime.measure_layer = AsyncMock(return_value=100)
    async with harness.running() as watcher:
        await asyncio.sleep(11)
        runtime.measure_layer.return_value = 900
        await asyncio.sleep(80)
    (pod,) = watcher.last.pods
    assert pod.stats.containers[0].rootfs.used_bytes == 900
    assert pod.stats.ephemeral_storage.inodes_used is None
    assert pod.disk_usage_error.startswith("inode count unknown")
    assert watcher.reasons == []


async def test_failing_query_is_reported_once_and_backs_off(
    harness: Any, runtime: Any, workload: Callable[..., Workload]
) -> None:
    runtime.workloads = (workload("web", writable_layer="/not/mounted"),)
    runtime.measure_layer = AsyncMock(side_effect=PeerError("engine timeout"))
    async with harness.running() as watcher:
        await asyncio.sleep(600)
    (pod,) = watcher.last.pods
    assert pod.stats is None
    assert "engine timeout" in pod.disk_usage_error
    assert watcher.reasons == ["ProtectionDegraded"]
    assert runtime.measure_layer.call_count == 4


async def test_slow_queries_stay_within_budget_and_reach_every_layer(
    harness: Any, runtime: Any, workload: Callable[..., Workload]
) -> None:
    queried: list[str] = []

    async def measure(pod: PodReference) -> int:
        queried.append(pod.name)
        await asyncio.sleep(1)
        return 1

    runtime.workloads = tuple(map(workload, "abcdefgh"))
    runtime.measure_layer = measure
    async with harness.running():
        await asyncio.sleep(300)
    assert set(queried) == set("abcdefgh")
    assert len(queried) <= 300 * CORE_SHARE + SCAN_SECONDS_MAX


@pytest.mark.parametrize(
    ("release", "ids", "warns"),
    [("6.14.0-1", "812\t1", True), ("7.3.0", "812", False), ("6.8.0", "812\t1", False)],
)
async def test_hidden_pid_limit_is_reported(
    harness: Any, host: Any, release: str, ids: str, *, warns: bool
) -> None:
    host.write("proc/sys/kernel/osrelease", f"{release}\n")
    host.write("proc/self/status", f"Name:\tevictd\nNSpid:\t{ids}\n")
    async with harness.running() as watcher:
        await asyncio.sleep(1)
    assert any("pid: host" in event.data["message"] for event in watcher.events) is warns


def test_read_only_procfs_falls_back_to_the_own_pressure_file(tmp_path: Path) -> None:
    own = tmp_path / "memory"
    read_only = OSError(errno.EROFS, "read-only")
    with own.open("w") as file, patch.object(os, "open") as opened:
        opened.side_effect = [read_only, read_only, file.fileno()]
        assert schedule.register_trigger(Path("/host/cgroup/shop/memory.pressure")) is None
        assert schedule.register_trigger(Path("/host/proc/pressure/memory")) == file.fileno()
    assert opened.call_args.args[0] == schedule.SYSTEM_PRESSURE
    assert own.read_text().startswith("some ")
