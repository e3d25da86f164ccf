"""Saving data within a daily budget of writes."""

import anyio
import pytest

from evictd.infra.concurrency import inline
from evictd.infra.snapshot_file import SnapshotFile

pytestmark = pytest.mark.looptime


@pytest.fixture(autouse=True)
def forbid_blocking_calls():
    """Allow blocking calls, since a thread cannot run on a virtual clock."""


async def keep_for(seconds, path, content):
    """Keep `content` in the file, and return what was restored and how often it was encoded."""
    restored, encoded = [], []
    file = SnapshotFile(path, lambda data: encoded.append(data) or data, bytes, inline)
    with anyio.move_on_after(seconds):
        await file.keep(restored.append, lambda: content)
    return restored, len(encoded)


@pytest.mark.parametrize(("size", "saves"), [(1_000, 288), (2_000_000, 16)])
async def test_large_data_is_saved_less_often(tmp_path, size, saves):
    assert await keep_for(86_399, tmp_path / "data", bytes(size)) == ([], saves)


async def test_data_is_saved_on_exit_and_restored(tmp_path):
    await keep_for(1, tmp_path / "data", b"first")
    assert await keep_for(1, tmp_path / "data", None) == ([b"first"], 0)


async def test_failed_save_is_tried_again(tmp_path):
    assert await keep_for(700, tmp_path / "missing/data", b"data") == ([], 3)
