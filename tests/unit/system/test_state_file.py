"""A state file that is damaged, unreadable, or on a slow or read-only disk."""

import asyncio
import errno
import os
import threading
from pathlib import Path

import msgspec
import pytest
from tests.unit.system.failing_disk import fail_reads

from evictd.system import files, storage
from evictd.system.concurrency import in_thread
from evictd.system.storage.state_file import StateFile


@pytest.fixture
def forbid_blocking_calls():
    """Allow them, because these tests inspect the files directly."""


@pytest.fixture
def path(tmp_path, monkeypatch):
    monkeypatch.setenv("RUNTIME_DIRECTORY", str(tmp_path / "run"))
    (tmp_path / "state").mkdir()
    return tmp_path / "state/file.json"


def read_copies(path):
    return [copy.read_bytes() for copy in files.find_quarantined(path.parent)]


def refuse_writes(monkeypatch, directory):
    """Make a directory behave as on a read-only disk."""

    def guard(function):
        def call(path, *arguments, **options):
            if path.parent == directory:
                raise OSError(errno.EROFS, os.strerror(errno.EROFS))
            return function(path, *arguments, **options)

        return call

    monkeypatch.setattr(files, "write_atomically", guard(files.write_atomically))
    monkeypatch.setattr(Path, "rename", guard(Path.rename))


@pytest.mark.parametrize("durable", [False, True])
@pytest.mark.parametrize("content", [b"", b'{"a": ', b"\xff", b"[1]".ljust(11)])
async def test_damaged_or_oversized_file_is_set_aside(path, content, durable):
    path.write_bytes(content)
    file = StateFile(path, in_thread, bytes_max=10, durable=durable)
    assert (await file.read(msgspec.json.decode), file.read_problem) == (None, "")
    assert read_copies(path) == [content]
    assert not path.exists()


@pytest.mark.parametrize(("reads", "copies"), [(1, [b"[1]"]), (2, [])])
async def test_write_sets_the_file_aside_unless_a_later_read_succeeded(
    path, monkeypatch, reads, copies
):
    path.write_bytes(b"[1]")
    fail_reads(monkeypatch, path, 1)
    file = StateFile(path, in_thread)
    assert [await file.read(msgspec.json.decode) for _ in range(reads)] == [None, [1]][:reads]
    await file.write(lambda: b"[2]")
    await file.write(lambda: b"[3]")
    assert (path.read_bytes(), read_copies(path)) == (b"[3]", copies)


async def test_damaged_file_on_a_read_only_disk_is_kept_once_it_recovers(path, monkeypatch):
    path.write_bytes(b"damaged")
    file = StateFile(path, in_thread)
    with monkeypatch.context() as patch:
        refuse_writes(patch, path.parent)
        assert await file.read(msgspec.json.decode) is None
        await file.write(lambda: b"[2]")
        assert await StateFile(path, in_thread).read(msgspec.json.decode) == [2]
    assert storage.flush(path.parent) == ""
    assert (path.read_bytes(), read_copies(path)) == (b"[2]", [b"damaged"])


async def test_unreadable_file_that_cannot_be_set_aside_is_not_replaced(path, monkeypatch):
    path.write_bytes(b"[1]")
    fail_reads(monkeypatch, path, 1)
    file = StateFile(path, in_thread)
    with monkeypatch.context() as patch:
        refuse_writes(patch, path.parent)
        await file.read(msgspec.json.decode)
        await file.write(lambda: b"[2]")
    storage.flush(path.parent)
    assert (file.write_problem, path.read_bytes()) == ("the disk is read-only", b"[1]")


async def test_file_is_found_while_it_is_moved_to_its_disk(path, monkeypatch):
    with monkeypatch.context() as patch:
        refuse_writes(patch, path.parent)
        storage.save(path, b"[1]")
    locate = storage.locate

    def locate_then_flush(wanted):
        found = locate(wanted)
        storage.flush(path.parent)
        return found

    monkeypatch.setattr(storage, "locate", locate_then_flush)
    assert await StateFile(path, in_thread).read(msgspec.json.decode) == [1]


async def test_read_that_timed_out_does_not_set_a_later_write_aside(path):
    path.write_bytes(b"damaged")
    file, started, released = StateFile(path, in_thread), threading.Event(), threading.Event()

    def decode_slowly(content):
        started.set()
        released.wait(30)
        return msgspec.json.decode(content)

    while not started.is_set():
        assert await file.read(decode_slowly, 0.05) is None
    assert "did not respond" in file.read_problem
    write = asyncio.create_task(file.write(lambda: b"[2]"))
    finished, _ = await asyncio.wait([write], timeout=0.1)
    released.set()
    await write
    assert not finished
    assert (path.read_bytes(), read_copies(path)) == (b"[2]", [b"damaged"])
