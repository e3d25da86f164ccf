"""Make a file fail as it would on a faulty disk."""

import errno
import os
from pathlib import Path

import pytest


def fail_reads(monkeypatch: pytest.MonkeyPatch, path: Path, count: int) -> None:
    """Fail the next `count` attempts to open `path` with EIO."""
    failures, open_file = iter(range(count)), Path.open

    def open_or_fail(opened, *arguments, **options):
        if opened == path and next(failures, None) is not None:
            raise OSError(errno.EIO, os.strerror(errno.EIO))
        return open_file(opened, *arguments, **options)

    monkeypatch.setattr(Path, "open", open_or_fail)
