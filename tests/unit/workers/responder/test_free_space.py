"""Tests for measuring free space with `statvfs`."""

import os
import threading
from pathlib import Path
from types import SimpleNamespace

import pytest
from tests.waiting import until

from evictd.workers.responder import disk_reclaim
from evictd.workers.responder.disk_reclaim import Disks, FreeSpace, measure_free_space
from evictd_schemas import Layout
from evictd_schemas.sources import FileSystemSources, Sources


async def test_signal_selects_filesystem(tmp_path: Path) -> None:
    paths = FileSystemSources(nodefs=str(tmp_path), imagefs=str(tmp_path / "nowhere"))
    disks = Disks(Sources(file_systems=paths))
    free = await disks.free_space("nodefs.inodesFree")
    assert free is not None
    assert free.bytes > 0
    assert free.inodes >= 0
    assert await disks.free_space("imagefs.available") is None, "the directory does not exist"
    assert await disks.free_space("memory.available") is None


async def test_hung_filesystem_blocks_only_one_thread(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    release, calls = threading.Event(), []

    def hang(path: str) -> None:
        calls.append(path)
        release.wait(30)

    monkeypatch.setattr(disk_reclaim, "measure_free_space", hang)
    monkeypatch.setattr(disk_reclaim, "MEASURE_SECONDS", 0.1)
    disks = Disks(Sources(file_systems=FileSystemSources(nodefs="/hung")))
    assert await disks.free_space("nodefs.available") is None
    await until(lambda: calls)  # The filesystem counts as busy only once the thread runs.
    assert [await disks.free_space("nodefs.available") for _ in range(2)] == [None, None]
    assert calls == ["/hung"]
    release.set()


def test_free_space_uses_unit_of_signal(tmp_path: Path) -> None:
    free = measure_free_space(str(tmp_path))
    assert free is not None
    assert free.available("nodefs.available") == free.bytes
    assert free.available("nodefs.inodesFree") == free.inodes
    assert free.meets_target("nodefs.available", free.bytes)
    assert not free.meets_target("nodefs.available", free.bytes + 1)
    assert not free.meets_target("nodefs.available", None)


def test_impossibly_large_filesystem_is_unknown(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    stats = SimpleNamespace(f_blocks=2**63, f_frsize=4096, f_bavail=5, f_ffree=5, f_files=9)
    monkeypatch.setattr(os, "statvfs", lambda _: stats)
    assert measure_free_space("/") is None
    stats.f_blocks = 7
    assert measure_free_space("/") == FreeSpace(bytes=5 * 4096, inodes=5, capacity=7 * 4096)


async def test_imagefs_follows_the_data_root_that_the_collector_found(tmp_path: Path) -> None:
    disks = Disks(Sources(file_systems=FileSystemSources(nodefs="/nowhere")))
    assert await disks.free_space("imagefs.available") is None
    disks.layout = Layout(imagefs_mount_point=str(tmp_path))
    assert await disks.free_space("imagefs.available") is not None
