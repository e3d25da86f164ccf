"""Scheduling and time limits of disk usage scans."""

from collections.abc import Callable
from datetime import UTC, datetime
from pathlib import Path
from unittest.mock import Mock

import pytest
from msgspec import structs

from evictd.runtimes import Workload, WorkloadPaths
from evictd.workers.collector import tree_sizes
from evictd.workers.collector.disk_usage import DiskScanner
from evictd.workers.collector.sources.disk import FileSystem
from evictd.workers.collector.sources.tree_walk import TreeWalk
from evictd_schemas import Pod

TIME = datetime(2026, 1, 1, tzinfo=UTC)
LATER = datetime(2026, 1, 2, tzinfo=UTC)
DISK = FileSystem(
    device="8:1", available_bytes=5_000, capacity_bytes=10_000, inodes_free=500, inodes=1_000
)


@pytest.fixture
def writer(tmp_path: Path) -> Callable[[str], Workload]:
    def make(name: str) -> Workload:
        (tmp_path / name).mkdir()
        pod = Pod(namespace="shop", name=name, uid=name)
        return Workload(pod=pod, paths=WorkloadPaths(writable_layer=str(tmp_path / name)))

    return make


def test_idle_host_is_scanned_once_a_minute() -> None:
    scanner = DiskScanner(10)
    assert scanner.start_if_due(0, 0, {"/": DISK})
    assert not scanner.start_if_due(59, 0, {"/": DISK})
    assert scanner.start_if_due(60, 0, {"/": DISK})


@pytest.mark.parametrize(
    "shrunk",
    [structs.replace(DISK, available_bytes=4_989), structs.replace(DISK, inodes_free=498)],
    ids=["bytes", "inodes"],
)
def test_filling_disk_is_scanned_at_the_next_sample(shrunk: FileSystem) -> None:
    """Only a change of over 0.1% of capacity since the last scan counts."""
    scanner = DiskScanner(10)
    assert scanner.start_if_due(0, 0, {"/": DISK})
    assert not scanner.start_if_due(4.9, 0, {"/": shrunk})
    assert scanner.start_if_due(10, 0, {"/": shrunk})
    assert not scanner.start_if_due(20, 0, {"/": shrunk})
    assert scanner.start_if_due(30, 0, {"/": DISK}), "the inventory must show freed space"


def test_large_disk_is_scanned_early_for_a_log_flood() -> None:
    large = structs.replace(DISK, available_bytes=1 << 39, capacity_bytes=1 << 40)
    scanner = DiskScanner(10)
    assert scanner.start_if_due(0, 0, {"/": large})
    for seconds, mebibytes, is_due in ((10, 30, False), (20, 40, True)):
        shrunk = structs.replace(large, available_bytes=(1 << 39) - (mebibytes << 20))
        assert scanner.start_if_due(seconds, 0, {"/": shrunk}) is is_due


def test_first_workload_and_an_exit_bring_the_scan_forward() -> None:
    scanner = DiskScanner(10)
    assert scanner.start_if_due(0, 0, {})
    assert scanner.start_if_due(1, 0, {}, frozenset("a"))
    assert not scanner.start_if_due(11, 0, {}, frozenset("ab"))
    assert scanner.start_if_due(21, 0, {}, frozenset("b"))


def test_scans_use_at_most_five_percent_of_a_core() -> None:
    scanner = DiskScanner(10)
    full = structs.replace(DISK, available_bytes=0)
    assert scanner.start_if_due(0, 0, {"/": DISK})
    assert not scanner.start_if_due(39, 2, {"/": full})
    assert scanner.start_if_due(40, 2, {"/": full})
    assert not scanner.start_if_due(100, 4, {"/": full}), "the limit also applies to routine scans"


def test_scan_stops_at_its_time_limit_and_resumes_with_skipped_workloads(
    writer: Callable[[str], Workload], monkeypatch: pytest.MonkeyPatch
) -> None:
    """Each workload takes 1 s and the limit is 2 s. Skipped workloads keep their last result."""
    workloads = [writer(name) for name in ("a", "b", "c")]
    measure = Mock(wraps=TreeWalk)
    monkeypatch.setattr(tree_sizes, "TreeWalk", measure)
    scanner = DiskScanner(10, lambda: measure.call_count)
    assert scanner.start_if_due(0, 0, {})
    assert set(scanner.scan(workloads, TIME)) == {"a", "b"}
    assert scanner.start_if_due(10, 0, {}), "an incomplete scan resumes early"
    second = scanner.scan(workloads, LATER)
    times = {uid: usage.layer.time for uid, usage in second.items() if usage.layer is not None}
    assert times == {"a": LATER, "b": TIME, "c": LATER}
    third = scanner.scan(workloads[1:], LATER)
    assert {uid: usage.layer and usage.layer.time for uid, usage in third.items()} == {
        "b": LATER,
        "c": LATER,
    }, "removed workloads are dropped"


def test_workload_without_storage_paths_has_no_disk_usage() -> None:
    workload = Workload(pod=Pod(namespace="shop", name="web", uid="web"))
    assert DiskScanner(10).scan([workload], TIME) == {}
