"""Emulated PSI files that accept a trigger but cannot be polled."""

from pathlib import Path

import pytest

from evictd.system.concurrency import in_thread
from evictd.workers.collector.schedule import KernelPsiTrigger


@pytest.fixture
def plain_file(tmp_path: Path) -> Path:
    path = tmp_path / "memory.pressure"
    path.write_text("some avg10=0.00 avg60=0.00 avg300=0.00 total=0\n")
    return path


async def test_unpollable_file_leaves_trigger_unarmed(plain_file: Path) -> None:
    """epoll rejects regular files, so the collector falls back to periodic sampling."""
    stalls = KernelPsiTrigger(in_thread)
    await stalls.arm(plain_file, lambda: None)
    assert not stalls.armed
    stalls.disarm()
