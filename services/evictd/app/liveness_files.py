"""Locate the workers' liveness files. Imports stay minimal so that `evictd health` is fast.

A worker regularly rewrites `WORKER.alive`, and keeps `WORKER.lock` locked while it runs.
`WORKER.unready` and `WORKER.unhealthy` hold the reason for such a state.
"""

import fcntl
import os
from contextlib import suppress
from pathlib import Path

from evictd.core.errors import HostError
from evictd.system.runtime_directory import runtime_directory


def liveness_files(worker: str = "*") -> list[Path]:
    """List the liveness files of one worker or all workers; empty if permission is denied."""
    try:
        return sorted(runtime_directory().glob(f"{worker}.alive"))
    except PermissionError:
        return []


def has_exited(liveness_file: Path) -> bool:
    """Return whether a worker has left its lock file unlocked, as it does when it is killed."""
    try:
        with liveness_file.with_suffix(".lock").open("rb") as lock:
            fcntl.flock(lock, fcntl.LOCK_SH | fcntl.LOCK_NB)
            # A running worker also unlocks a file that it has replaced, which then has no name.
            return os.fstat(lock.fileno()).st_nlink > 0
    except OSError:
        return False


def forget_exit(worker: str) -> None:
    """Delete the liveness file that a killed worker has left, since it is not coming back."""
    for file in filter(has_exited, liveness_files(worker)):
        with suppress(OSError):
            file.unlink()


def read_reason(liveness_file: Path, state: str) -> str | None:
    """Return why a worker is `unready` or `unhealthy`, or None if it is not."""
    file = liveness_file.with_suffix(f".{state}")
    try:
        return file.read_text(encoding="utf-8", errors="replace")
    except FileNotFoundError:
        return None
    except OSError as error:
        raise HostError(f"{file}: cannot be read: {error}") from error
