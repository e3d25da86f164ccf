"""Recognize a configuration file that the running workers do not read. All functions block."""

import os
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path

from evictd.app.config_files import select_file

INIT_FILE = Path("evictd.yaml")
"""The file that `evictd init` writes by default, in the working directory."""


def is_read_in_place_of(file: Path, service_file: Path) -> bool:
    """Return whether a reload reads `file`, which may be a link or the local alternative."""
    with suppress(OSError):
        return file.samefile(select_file(service_file))
    return False


def find_unread_file(explicit: Path | None, in_use: Collection[str]) -> Path | None:
    """Return a command's file, or else `INIT_FILE`, if it exists but no worker reads it.

    `in_use` has the workers' files. If one of those is not visible here, as in a container, it
    could be the same file under another path, so the result is None.
    """
    files = [Path(name) for name in in_use]
    if not files or not all(map(os.path.isfile, files)):
        return None
    for candidate in filter(None, (explicit, INIT_FILE)):
        is_read = any(is_read_in_place_of(candidate, file) for file in files)
        if os.path.isfile(candidate) and not is_read:  # noqa: PTH113 - never raises
            return candidate.absolute()
    return None
