"""Keep the last valid content of the files that the configuration refers to. Blocking.

Such files hold passwords, certificates or single settings. If one is unusable at a later start, its
saved copy is used instead.
"""

import os
import stat
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

import msgspec
import structlog

from evictd.app.config_files import locate_state_directory
from evictd.core.errors import EvictdError
from evictd.system import storage
from evictd.system.concurrency import DECODE_ERRORS

SUFFIX = ".last-valid-references.json"

log = structlog.get_logger(__name__)


def save_references(directory: Path, worker: str, contents: Mapping[str, str]) -> None:
    """Replace a worker's copies with `contents`, by absolute path. A failure is only logged."""
    path = directory / f"{worker}{SUFFIX}"
    kept = {name: text for name, text in contents.items() if not _is_restricted_to_group(name)}
    try:
        if kept or storage.locate(path).exists():
            storage.save(path, msgspec.json.encode(kept), durable=True)
    except (OSError, UnicodeError) as error:
        log.warning("failed to save the referenced files", path=str(path), problem=str(error))
    if _read(path) != kept:
        # The disk has refused the new copies. After a reboot, the old ones could let evictd stop
        # workloads that the new content protects.
        with suppress(OSError):
            path.unlink()


def read_references(text: str) -> dict[str, str]:
    """Return the latest copies in the state directory of the configuration file with this text."""
    contents: dict[str, str] = {}
    with suppress(EvictdError, OSError):
        paths = storage.locate_all(locate_state_directory(text), f"*{SUFFIX}")
        for path in sorted(paths, key=os.path.getmtime):
            contents |= _read(path)
    return contents


def _read(path: Path) -> dict[str, str]:
    with suppress(OSError, *DECODE_ERRORS):
        return msgspec.json.decode(path.read_bytes(), type=dict[str, str])
    return {}


def _is_restricted_to_group(name: str) -> bool:
    """Return whether a copy would disclose the file to this user's other processes.

    Under Compose, the workers share a user, and only groups keep their passwords apart.
    """
    try:
        status = Path(name).stat()
    except OSError:
        return False
    is_own = os.geteuid() in (0, status.st_uid) or os.getegid() == status.st_gid
    return not is_own and status.st_mode & (stat.S_IRGRP | stat.S_IROTH) == stat.S_IRGRP
