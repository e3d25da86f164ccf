"""Store state files, also while their disk is full or read-only. All functions block.

A file that its disk refuses is kept below the runtime directory, which is normally in memory, until
`flush` can move it into place. Other processes, and this one after a restart, find it with
`locate`. A reboot loses it.
"""

import errno
import fcntl
import os
import stat
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import structlog

from evictd.system import files
from evictd.system.runtime_directory import runtime_directory

UNSAVED_DIRECTORY = "unsaved"
"""Below the runtime directory, this mirrors the absolute paths of the files that await a disk."""
DIRECTORY_MODE = 0o711
"""Other users may traverse evictd's directories, because Mosquitto runs as its own user."""
DISK_ERRORS = {
    errno.ENOSPC: "the disk is full",
    errno.EDQUOT: "the disk quota is used up",
    errno.EROFS: "the disk is read-only",
    errno.EIO: "the disk reports an I/O error",
}
"""Errors that come from the condition of the disk, and not from evictd's setup."""
FULL_BYTES = 64 << 10
"""With less free space, a failed write is attributed to a full disk."""

log = structlog.get_logger(__name__)


def is_disk_error(error: BaseException) -> bool:
    """Return whether a write failed because its disk is full, read-only or failing."""
    return isinstance(error, OSError) and error.errno in DISK_ERRORS


def describe_disk(path: Path) -> str:
    """Return why the disk of a path, which need not exist, refuses writes; empty if unknown."""
    for candidate in (path, *path.absolute().parents):
        with suppress(OSError):
            disk = os.statvfs(candidate)
            if disk.f_flag & os.ST_RDONLY:
                return DISK_ERRORS[errno.EROFS]
            if disk.f_files and not disk.f_favail:
                return "the disk has no free inodes"
            is_full = disk.f_blocks and disk.f_bavail * disk.f_frsize < FULL_BYTES
            return DISK_ERRORS[errno.ENOSPC] if is_full else ""
    return ""


def explain_error(path: Path, error: BaseException) -> str:
    """Return why a write failed. The kernel reports a lack of inodes as a lack of space."""
    if not isinstance(error, OSError):
        return str(error)
    if is_disk_error(error):
        return describe_disk(path) or DISK_ERRORS[error.errno or 0]
    return error.strerror or str(error)


def describe_failure(path: Path, error: OSError) -> str:
    """Describe a failed write and its remedy, for the output of a command."""
    remedy = ""
    if error.errno in (errno.ENOSPC, errno.EDQUOT):
        remedy = "; delete some files on it and try again"
    elif error.errno == errno.EROFS:
        remedy = "; remount it for writing and try again"
    elif isinstance(error, PermissionError) and os.geteuid() != 0:
        remedy = "; try again with sudo"
    return f"cannot write {path}: {explain_error(path, error)}{remedy}"


def make_directory(directory: Path) -> None:
    """Create a directory and its parents. Raises `OSError`, unless the disk is the cause."""
    try:
        _make_directories(directory)
    except OSError as error:
        if not is_disk_error(error):
            raise


def _make_directories(directory: Path) -> None:
    if not directory.is_dir():
        directory.parent.mkdir(parents=True, exist_ok=True)
        directory.mkdir(mode=DIRECTORY_MODE, exist_ok=True)


def _get_unsaved_directory(directory: Path) -> Path:
    return runtime_directory().joinpath(UNSAVED_DIRECTORY, os.path.realpath(directory).lstrip("/"))


def locate(path: Path) -> Path:
    """Return the file that has the latest content of `path`."""
    unsaved = _get_unsaved_directory(path.parent) / path.name
    return unsaved if os.access(unsaved, os.F_OK) else path


def locate_all(directory: Path, pattern: str) -> list[Path]:
    """Return the files that have the latest content of those whose names match a glob pattern."""
    files_by_name = {path.name: path for path in directory.glob(pattern)}
    with suppress(PermissionError):  # The runtime directory belongs to another user.
        files_by_name |= {
            path.name: path for path in _get_unsaved_directory(directory).glob(pattern)
        }
    return [*files_by_name.values()]


def save(path: Path, content: bytes, mode: int = 0o600, *, durable: bool = False) -> None:
    """Replace a file atomically unless it is up to date, or keep the content until `flush`.

    Raises `OSError` if the disk is not the cause of a failure, or the content cannot be kept.
    """
    unsaved = _get_unsaved_directory(path.parent) / path.name
    was_unsaved = os.access(unsaved, os.F_OK)
    try:
        if was_unsaved:
            with _lock(unsaved.parent):
                _write(path, content, mode, durable=durable)
                unsaved.unlink(missing_ok=True)
        else:
            _write(path, content, mode, durable=durable)
    except OSError as error:
        if not is_disk_error(error):
            raise
        unsaved.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        with _lock(unsaved.parent):
            files.write_atomically(unsaved, content, mode)
        if not was_unsaved:
            reason = explain_error(path, error)
            log.warning("keeping a file in memory", path=str(path), reason=reason)


def flush(directory: Path) -> str:
    """Move a directory's unsaved files into place. Describe those that remain; empty if none."""
    source = _get_unsaved_directory(directory)
    remaining: list[str] = []
    reason = ""
    with suppress(OSError), _lock(source):
        for unsaved in sorted(source.iterdir()):
            if not unsaved.is_file() or unsaved.name.endswith(files.TEMPORARY_SUFFIX):
                continue
            path, mode = directory / unsaved.name, stat.S_IMODE(unsaved.stat().st_mode)
            try:
                _write(path, unsaved.read_bytes(), mode, durable=True)
            except OSError as error:
                remaining.append(unsaved.name)
                reason = explain_error(path, error)
            else:
                unsaved.unlink()
                log.info("stored a file that was kept in memory", path=str(path))
    return f"cannot store {', '.join(remaining)} in {directory}: {reason}" if remaining else ""


def write_if_changed(path: Path, content: bytes, mode: int, *, durable: bool) -> None:
    """Replace a file atomically, unless it has this content and mode. Raises `OSError`."""
    with suppress(OSError):
        status = path.stat()
        is_similar = (stat.S_IMODE(status.st_mode), status.st_size) == (mode, len(content))
        if is_similar and path.read_bytes() == content:
            return
    files.write_atomically(path, content, mode, durable=durable)


def _write(path: Path, content: bytes, mode: int, *, durable: bool) -> None:
    _make_directories(path.parent)  # The disk may have refused it at startup.
    write_if_changed(path, content, mode, durable=durable)


@contextmanager
def _lock(directory: Path) -> Iterator[None]:
    """Keep `flush` from overwriting what another thread or process has just saved."""
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        yield
    finally:
        os.close(descriptor)


def locate_worker_state(state_directory: Path, worker: str) -> Path:
    """Return the directory of a worker's files.

    Under Compose each worker has its own volume, mounted at `$EVICTD_WORKER_STATE/WORKER`.
    """
    volumes = os.environ.get("EVICTD_WORKER_STATE")
    return Path(volumes, worker) if volumes else state_directory
