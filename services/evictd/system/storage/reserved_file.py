"""Replace a small JSON file atomically, using only disk space and inodes reserved in advance.

The file and a spare copy are padded with spaces. A write overwrites the spare, and the two then
change places. This does not help on a copy-on-write file system such as Btrfs or ZFS. All functions
block and raise `OSError`.

The purpose is a write that succeeds on a full disk.
"""

import os
from contextlib import suppress
from pathlib import Path

from evictd.system import files

RESERVED_BYTES = 32 << 10


def reserve(path: Path, empty: bytes) -> None:
    """Create the spare and, with the content `empty`, the file, if they are missing."""
    for file in (path, _get_spare(path)):
        if not file.exists():
            files.write_atomically(file, empty.ljust(RESERVED_BYTES), durable=True)


def write(path: Path, content: bytes) -> None:
    """Replace the file, so that the new content survives a power failure."""
    spare, previous = _get_spare(path), path.with_name(f"{path.name}.previous")
    descriptor = os.open(spare, os.O_CREAT | os.O_WRONLY | os.O_NOFOLLOW, 0o600)
    with os.fdopen(descriptor, "wb") as file:
        # Padding beyond the spare's size would need space that the disk may not have.
        file.write(content.ljust(min(RESERVED_BYTES, os.fstat(descriptor).st_size)))
        file.truncate()
        os.fsync(descriptor)
    previous.unlink(missing_ok=True)
    with suppress(OSError):  # The second name keeps the old file's space from being released.
        os.link(path, previous)
    spare.replace(path)
    with suppress(OSError):
        previous.replace(spare)
    files.sync_directory(path.parent)
    with suppress(OSError):
        _pad(spare)


def _pad(spare: Path) -> None:
    """Restore the reserve if the old file was missing, or from a release without padding."""
    with os.fdopen(os.open(spare, os.O_CREAT | os.O_APPEND | os.O_WRONLY, 0o600), "ab") as file:
        file.write(b" " * (RESERVED_BYTES - file.tell()))


def _get_spare(path: Path) -> Path:
    return path.with_name(f"{path.name}.spare")
