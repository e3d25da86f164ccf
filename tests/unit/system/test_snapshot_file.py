"""Saving data within a daily budget of writes."""

import anyio
import pytest
from tests.unit.system.failing_disk import fail_reads

from evictd.core.errors import HostError
from evictd.system.concurrency import inline
from evictd.system.files import find_quarantined
from evictd.system.storage.snapshot_file import UNREADABLE_SECONDS, SnapshotFile

pytestmark = pytest.mark.looptime


@pytest.fixture(autouse=True)
def forbid_blocking_calls():
    """Allow blocking calls, since a thread cannot run on a virtual clock."""


async def keep_for(seconds, path, content, run_blocking=inline):
    """Keep `content` in the file, and return what was restored and how often it was encoded."""
    restored, encoded = [], []
    file = SnapshotFile(path, lambda data: encoded.append(data) or data, bytes, run_blocking)
    with anyio.move_on_after(seconds):
        await file.keep(restored.append, lambda: content)
    return restored, len(encoded)


@pytest.mark.parametrize(("size", "saves"), [(1_000, 288), (2_000_000, 16)])
async def test_large_data_is_saved_less_often(tmp_path, size, saves):
    assert await keep_for(86_399, tmp_path / "data", bytes(size)) == ([], saves)


async def test_data_is_saved_on_exit_and_restored(tmp_path):
    await keep_for(1, tmp_path / "data", b"first")
    assert await keep_for(1, tmp_path / "data", None) == ([b"first"], 0)


@pytest.fixture
def saved(tmp_path):
    (tmp_path / "data").write_bytes(b"saved")
    return tmp_path / "data"


async def test_failed_read_is_tried_again(saved, monkeypatch):
    fail_reads(monkeypatch, saved, 3)
    assert await keep_for(60, saved, None) == ([b"saved"], 0)


async def test_exit_after_a_failed_read_leaves_the_file(saved, monkeypatch):
    fail_reads(monkeypatch, saved, 1)
    assert await keep_for(1, saved, b"new") == ([], 0)
    assert await keep_for(1, saved, None) == ([b"saved"], 0)


async def test_file_that_stays_unreadable_is_kept_and_saving_resumes(saved, monkeypatch):
    with monkeypatch.context() as patch:
        fail_reads(patch, saved, 1_000)
        await keep_for(UNREADABLE_SECONDS + 60, saved, b"new")
    assert [copy.read_bytes() for copy in find_quarantined(saved.parent)] == [b"saved"]
    assert saved.read_bytes() == b"new"


async def test_file_is_not_given_up_for_a_lack_of_threads(saved):
    end = anyio.current_time() + 2 * UNREADABLE_SECONDS

    async def run_blocking(function):
        if anyio.current_time() < end:
            raise HostError("cannot start a thread")
        return function()

    restored, _ = await keep_for(3 * UNREADABLE_SECONDS, saved, b"new", run_blocking)
    assert restored == [b"saved"]


async def test_failed_save_is_tried_again(tmp_path):
    assert await keep_for(700, tmp_path / "missing/data", b"data") == ([], 3)
