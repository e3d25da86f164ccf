"""State files on a disk that refuses writes. `tests/lab/disks/test_full_disk.py` uses real ones."""

import errno
import os
from pathlib import Path

import pytest

from evictd.system import files, storage
from evictd.system.storage import reserved_file


@pytest.fixture
def state(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("RUNTIME_DIRECTORY", str(tmp_path / "run"))
    return tmp_path / "state"


@pytest.fixture
def errors(state: Path, monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """While this list has an error number, writes to the state directory fail with it."""
    numbers: list[int] = []
    write = files.write_atomically

    def write_or_fail(path, *arguments, **options):
        if numbers and path.parent == state:
            raise OSError(numbers[0], os.strerror(numbers[0]))
        write(path, *arguments, **options)

    monkeypatch.setattr(files, "write_atomically", write_or_fail)
    return numbers


@pytest.mark.parametrize("number", storage.DISK_ERRORS)
def test_refused_file_is_readable_reported_and_stored_later(state, errors, number):
    path = state / "file"
    storage.save(path, b"old")
    errors.append(number)
    storage.save(path, b"new", 0o640)
    assert (path.read_bytes(), storage.locate(path).read_bytes()) == (b"old", b"new")
    assert storage.flush(state) == f"cannot store file in {state}: {storage.DISK_ERRORS[number]}"
    errors.clear()
    assert storage.flush(state) == ""
    assert storage.locate(path) == path
    assert (path.read_bytes(), path.stat().st_mode & 0o777) == (b"new", 0o640)


@pytest.mark.parametrize("disk_recovers", [True, False])
def test_later_content_replaces_a_refused_file(state, errors, disk_recovers):
    """The file's present content needs no write, so it replaces one even on a full disk."""
    path = state / "file"
    storage.save(path, b"old")
    errors.append(errno.ENOSPC)
    storage.save(path, b"refused")
    if disk_recovers:
        errors.clear()
    latest = b"new" if disk_recovers else b"old"
    storage.save(path, latest)
    assert storage.flush(state) == ""
    assert storage.locate(path).read_bytes() == latest


def test_other_errors_are_raised(state, errors):
    errors.append(errno.EACCES)
    with pytest.raises(PermissionError):
        storage.save(state / "file", b"new")
    assert storage.flush(state) == ""


@pytest.mark.parametrize(
    ("number", "user", "ending"),
    [
        (errno.ENOSPC, 0, "the disk is full; delete some files on it and try again"),
        (errno.ENOSPC, 1000, "the disk is full; delete some files on it and try again"),
        (errno.EROFS, 0, "the disk is read-only; remount it for writing and try again"),
        (errno.EACCES, 1000, "Permission denied; try again with sudo"),
        (errno.EACCES, 0, "Permission denied"),
    ],
)
def test_remedy_fits_the_error(state, monkeypatch, number, user, ending):
    monkeypatch.setattr(os, "geteuid", lambda: user)
    error = OSError(number, os.strerror(number))
    assert storage.describe_failure(state, error) == f"cannot write {state}: {ending}"


def test_failed_write_leaves_no_temporary_file(tmp_path):
    (tmp_path / "file").mkdir()
    with pytest.raises(IsADirectoryError):
        files.write_atomically(tmp_path / "file", b"content")
    assert [path.name for path in tmp_path.iterdir()] == ["file"]


def test_reserved_file_reuses_its_two_inodes(tmp_path):
    path = tmp_path / "file.json"
    reserved_file.reserve(path, b"{}")
    inodes = {file.stat().st_ino for file in tmp_path.iterdir()}
    for content in (b"[1, 2, 3]", b"1" * (reserved_file.RESERVED_BYTES + 1), b"[]", b"[1]"):
        reserved_file.write(path, content)
        assert path.read_bytes() == content.ljust(reserved_file.RESERVED_BYTES)
        assert {file.stat().st_ino for file in tmp_path.iterdir()} == inodes


def test_reserving_keeps_an_existing_file(tmp_path):
    path = tmp_path / "file.json"
    path.write_bytes(b"[1]")
    reserved_file.reserve(path, b"{}")
    assert path.read_bytes() == b"[1]"
    reserved_file.write(path, b"[2]")
    assert {file.stat().st_size for file in tmp_path.iterdir()} == {reserved_file.RESERVED_BYTES}
