"""File helpers: parsing of procfs and cgroup text, atomic writes and quarantine of damaged files.

The parsers do no I/O; callers name the `source` for error messages. The other functions block. A
quarantined state file is kept under another name until an operator deletes it.
"""

import errno
import os
from collections.abc import Iterable
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path

import structlog

from evictd.core.errors import HostError
from evictd.core.time import add_seconds

READ_BYTES = 16 * 1024
COUNTER_MAX = 2**64 - 1
"""The largest kernel counter value. Some limit files use it to mean "unlimited"."""
PROCESS_ID_MAX = 2**31 - 1
"""System calls take PIDs as signed 32-bit integers."""
DIGITS_MAX = 20
"""Length of `COUNTER_MAX` in digits. Python parses very long numbers slowly or not at all."""
QUOTED_CHARACTERS_MAX = 40
"""How much of an invalid number an error message quotes."""

QUARANTINE_MARKER = ".damaged-"
TEMPORARY_SUFFIX = ".new"

UNIX_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)

log = structlog.get_logger(__name__)


def read_kernel_file(path: Path | str, *, is_single_record: bool = False) -> str:
    """Read a procfs or cgroup file as UTF-8, and replace invalid bytes. Raises `OSError`.

    Python's file objects would cost several times as much as the kernel's work. Unlike a list of
    processes or mounts, a single record has ended after a short read, which saves another call.
    """
    descriptor = os.open(path, os.O_RDONLY)
    try:
        chunks = []
        while chunk := os.read(descriptor, READ_BYTES):
            chunks.append(chunk)
            if is_single_record and len(chunk) < READ_BYTES:
                break
        return b"".join(chunks).decode(errors="replace")
    finally:
        os.close(descriptor)


def split_lines(text: str) -> list[str]:
    """Split text at newlines only.

    `str.splitlines` also splits at other characters, which file and process names may contain.
    """
    return text.removesuffix("\n").split("\n")


def printable_path(path: object) -> str:
    """Convert a path to valid UTF-8, so that it can be included in a published message."""
    return str(path).encode(errors="replace").decode()


def try_parse_number(word: str, maximum: int = COUNTER_MAX) -> int | None:
    """Parse an integer between 0 and `maximum`, or return None if the text is not one."""
    if len(word) > DIGITS_MAX or not _is_number(word):
        return None
    return number if (number := int(word)) <= maximum else None


def parse_number(word: str, source: object, maximum: int = COUNTER_MAX) -> int:
    """Parse an integer between 0 and `maximum`, or raise a `HostError` that names `source`."""
    number = try_parse_number(word, maximum)
    if number is None:
        excerpt = word[:QUOTED_CHARACTERS_MAX]
        reason = f"{excerpt} is too large" if _is_number(word) else f"{excerpt!r} is not a number"
        raise HostError(f"{printable_path(source)}: {reason}")
    return number


def parse_pid(word: str, source: object) -> int:
    """Parse a PID, or raise a `HostError` that names `source`.

    The kernel reports 0 for a process outside the reader's PID namespace.
    """
    return parse_number(word, source, PROCESS_ID_MAX)


def _is_number(word: str) -> bool:
    """Accept ASCII digits only; `str.isdigit` also accepts characters that `int` rejects."""
    return word.isascii() and word.isdigit()


def quarantine_path(path: Path) -> Path:
    """Return the timestamped name under which to keep a damaged file."""
    return path.with_name(f"{path.name}{QUARANTINE_MARKER}{datetime.now(UTC):%Y%m%dT%H%M%S.%fZ}")


def quarantine(path: Path, reason: object, sidecars: Iterable[str] = ()) -> Path:
    """Rename a damaged file, log an error and return the new path. Raises `OSError`.

    `sidecars` are name suffixes of optional files that must move with it.
    """
    target = path.rename(quarantine_path(path))
    for suffix in sidecars:
        with suppress(FileNotFoundError):
            Path(f"{path}{suffix}").rename(f"{target}{suffix}")
    log.error("damaged state file set aside", kept_as=str(target), reason=str(reason))
    return target


def find_quarantined(directory: Path, name: str = "*") -> list[Path]:
    """List quarantined copies of `name` without their sidecars, oldest first for each name."""
    try:
        return sorted(directory.glob(f"{name}{QUARANTINE_MARKER}*Z"))
    except OSError:
        return []


def write_atomically(
    path: Path, content: bytes, mode: int = 0o600, *, durable: bool = False
) -> None:
    """Replace a file so that neither a reader nor a process crash can observe a partial write.

    With `durable`, the new content also survives a power failure. That waits for the disk, so it
    must not be used on the way to a stop. `mode` applies regardless of the umask. Raises `OSError`.
    """
    temporary = path.with_name(f"{path.name}{TEMPORARY_SUFFIX}")
    temporary.unlink(missing_ok=True)
    descriptor = os.open(temporary, os.O_CREAT | os.O_EXCL | os.O_WRONLY, mode)
    try:
        with os.fdopen(descriptor, "wb") as file:
            os.fchmod(descriptor, mode)
            file.write(content)
            if durable:
                file.flush()
                os.fsync(descriptor)
        temporary.replace(path)
    except OSError:
        with suppress(OSError):
            temporary.unlink()  # It would occupy the last space on a full disk.
        raise
    if durable:
        sync_directory(path.parent)


def sync_directory(directory: Path) -> None:
    """Make the renames and deletions in a directory survive a power failure. Raises `OSError`.

    Does nothing if the directory cannot be listed or its file system cannot sync directories.
    """
    try:
        descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
        try:
            os.fsync(descriptor)
        finally:
            os.close(descriptor)
    except OSError as error:
        if error.errno not in (errno.EACCES, errno.EINVAL):
            raise


def modification_time(path: Path) -> datetime:
    """Return a file's modification time, clamped to the range of `datetime`. Raises `OSError`."""
    return add_seconds(UNIX_EPOCH, path.stat().st_mtime)
