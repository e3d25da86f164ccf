"""Walks of directory trees, and their schedule in the background."""

import os
import subprocess
from datetime import UTC, datetime
from pathlib import Path

import pytest

from evictd.runtimes import Workload, WorkloadPaths
from evictd.system.mounts import Mount
from evictd.workers.collector import tree_sizes
from evictd.workers.collector.disk_usage import DiskScanner
from evictd.workers.collector.sources import disk, tree_walk
from evictd.workers.collector.sources.tree_walk import TreeWalk
from evictd.workers.collector.tree_sizes import NoSize, RepeatTimer, TreeSize, TreeSizes
from evictd_schemas import Pod

TIME = datetime(2026, 1, 1, tzinfo=UTC)


class Clock:
    """Advances by `step` whenever it is read."""

    def __init__(self, step: float = 0.0) -> None:
        self.seconds, self.step = 0.0, step

    def __call__(self) -> float:
        self.seconds += self.step
        return self.seconds


def fill(directory: Path, count: int) -> Path:
    directory.mkdir(parents=True, exist_ok=True)
    for number in range(count):
        (directory / str(number)).write_bytes(b"x")
    return directory


def count_inodes(size: TreeSize | NoSize) -> int | NoSize:
    return size if isinstance(size, NoSize) else size.inodes_used


def test_paused_walk_agrees_with_du_and_holds_few_descriptors(tmp_path: Path) -> None:
    deep = fill(tmp_path.joinpath(*"d" * 100), 3)
    (deep / "data").write_bytes(os.urandom(100_000))
    (tmp_path / "again").hardlink_to(deep / "data")
    (tmp_path / "out").symlink_to("/")
    walk, descriptors = TreeWalk(tmp_path), [len(os.listdir("/proc/self/fd"))]  # noqa: PTH208
    while not walk.advance(lambda: True):
        descriptors.append(len(os.listdir("/proc/self/fd")))  # noqa: PTH208
    du = subprocess.run(["du", "-sB1", tmp_path], capture_output=True, check=True)
    assert walk.used_bytes == int(du.stdout.split()[0]) - tmp_path.stat().st_blocks * 512
    assert walk.inodes_used == 105
    assert max(descriptors) - descriptors[0] == tree_walk.OPEN_DIRECTORIES_MAX


def test_links_beyond_the_remembered_ones_still_count_once(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(tree_walk, "LINKS_MAX", 2)
    for file in list(fill(tmp_path, 10).iterdir()):
        for copy in "ab":
            file.with_suffix(f".{copy}").hardlink_to(file)
    walk = TreeWalk(tmp_path)
    assert walk.advance(lambda: False)
    assert (walk.inodes_used, walk.used_bytes) == (10, 10 * (tmp_path / "0").stat().st_blocks * 512)


def test_large_layer_gets_an_infrequent_size(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(tree_sizes, "ENTRIES_MAX", 2)
    pod = Pod(namespace="shop", name="big", uid="big")
    big = Workload(pod=pod, paths=WorkloadPaths(writable_layer=str(fill(tmp_path, 5))))
    scanner = DiskScanner(10)
    assert "entries" in (disk.with_storage(pod, scanner.scan([big], TIME)).disk_usage_error or "")
    assert scanner.trees.advance(TIME, 10, lambda: False)
    usage = scanner.scan([big], TIME)
    measured = disk.with_storage(pod, usage)
    assert measured.stats is not None
    assert [(one.name, one.inodes_used, one.infrequent) for one in measured.stats.volume] == [
        ("/", 5, True)
    ]
    assert (measured.disk_usage_error, list(disk.describe_failures([pod], usage))) == (None, [])


def test_small_trees_do_not_wait_for_a_large_one(tmp_path: Path) -> None:
    trees = TreeSizes(Clock(0.001))
    paths = [fill(tmp_path / "large", 500), *(fill(tmp_path / name, 1) for name in "abcdef")]
    assert {trees.request(path) for path in paths} == {NoSize.PENDING}
    for _ in range(3):
        trees.advance(TIME, 0.05, lambda: False)
    assert [count_inodes(trees.request(path)) for path in paths] == [NoSize.PENDING, *[1] * 6]
    while not trees.find_delay_seconds():
        trees.advance(TIME, 0.05, lambda: False)
    assert count_inodes(trees.request(paths[0])) == 500


def test_walk_yields_at_once(tmp_path: Path) -> None:
    trees = TreeSizes(Clock())
    trees.request(fill(tmp_path, 1))
    assert not trees.advance(TIME, 10, lambda: True)
    assert trees.request(tmp_path) == NoSize.PENDING


def test_scan_gives_way_without_using_up_its_time(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    clock = Clock()
    monkeypatch.setattr(
        tree_sizes, "sleep", lambda seconds: setattr(clock, "seconds", clock.seconds + seconds)
    )
    trees = TreeSizes(clock)
    trees.give_way()
    assert count_inodes(trees.measure(fill(tmp_path, 3), TIME, seconds_max=0.1)) == 3
    assert clock.seconds == tree_sizes.GIVE_WAY_SECONDS


def test_walk_is_repeated_early_only_after_a_change(tmp_path: Path) -> None:
    clock = Clock()
    trees = TreeSizes(clock)
    trees.request(tmp_path / "volume")
    trees.advance(TIME, 1, lambda: False)
    assert (trees.request(tmp_path / "volume"), trees.find_delay_seconds()) == (
        NoSize.UNREADABLE,
        600,
    )
    fill(tmp_path / "volume", 2)
    trees.mark_outdated()
    clock.seconds += trees.find_delay_seconds()
    assert (clock.seconds, trees.advance(TIME, 1, lambda: False)) == (10, True)
    assert count_inodes(trees.request(tmp_path / "volume")) == 2
    clock.seconds += 901
    trees.drop_unused()
    assert trees.find_delay_seconds() == float("inf")


def test_other_disks_and_small_changes_cause_few_walks(tmp_path: Path) -> None:
    clock, mounts = Clock(), {"/": Mount(device="8:1", read_only=False)}
    trees, pauses = TreeSizes(clock, lambda: mounts), []
    trees.begin_scan(mounts, ())
    trees.request(tmp_path)
    for count in (1, 2, 3, 500):
        fill(tmp_path, count)
        assert trees.advance(TIME, 1, lambda: False)
        trees.mark_outdated(unchanged_devices={"8:1"})
        assert trees.find_delay_seconds() == 600
        trees.mark_outdated(unchanged_devices={"8:2"})
        pauses.append(trees.find_delay_seconds())
        clock.seconds += pauses[-1]
    assert pauses == [10, 20, 40, 10]


def test_pauses_grow_with_the_cost_and_with_useless_repeats() -> None:
    timer, pauses = RepeatTimer(), []
    timer.record(0, 6, has_changed=True)
    assert timer.due_seconds == 12_000
    timer.is_outdated = True
    for has_changed in (True, *[False] * 5, True):
        timer.record(0, 6, has_changed=has_changed)
        pauses.append(timer.due_seconds)
    assert pauses == [120, 240, 480, 960, 1_920, 1_920, 120]
