"""Locate the workers' liveness files. Imports stay minimal so that `evictd health` is fast."""

import fcntl
import os
from pathlib import Path

SYSTEM_RUNTIME_DIRECTORY = Path("/run/evictd")


def runtime_directory() -> Path:
    """Return `$RUNTIME_DIRECTORY` (set by systemd and the image), or this user's default."""
    if configured := os.environ.get("RUNTIME_DIRECTORY"):
        return Path(configured.split(":")[0])  # systemd passes a colon-separated list
    if os.geteuid() == 0:
        return SYSTEM_RUNTIME_DIRECTORY
    user = os.environ.get("XDG_RUNTIME_DIR")
    return Path(user) / "evictd" if user else Path.home() / ".local" / "state" / "evictd" / "run"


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
            return os.fstat(lock.fileno()).st_nlink > 0  # A live worker replaces the file.
    except OSError:
        return False
