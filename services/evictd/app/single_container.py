"""Recognize the single container, in which evictd is started and reached differently."""

import os


def is_single_container() -> bool:
    """Return whether this process runs in the container of `deploy/compose.single.yml`."""
    return os.environ.get("EVICTD_SINGLE_CONTAINER") == "true"
