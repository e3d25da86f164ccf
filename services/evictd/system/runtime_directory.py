"""Locate the runtime directory. Imports stay minimal so that `evictd health` is fast."""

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
