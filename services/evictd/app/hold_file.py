"""Read and update the local file in which `evictd hold` records paused evictions.

The built-in responder reads this file before each stop, so holds work without a broker.
"""

import os
from collections.abc import Callable, Iterable
from datetime import datetime
from pathlib import Path

import msgspec

from evictd.core.errors import HostError
from evictd.core.protocol.holds import is_hold_active
from evictd.messages.validation.operator_commands import parse_hold_file
from evictd.system import files, storage
from evictd.workers.responder.hold_file import FILE_BYTES_MAX, HOLD_FILE_NAME
from evictd_schemas import OperatorCommand
from evictd_schemas.topics import Role

FILE_MODE = 0o644
"""World-readable: holds are not secret, and the responder may run as another user."""


def locate(state_directory: Path) -> Path | None:
    """Return the path of the file that records holds (pauses on evictions).

    Returns None if the directory has no responder journal, since no responder would read the file.
    """
    has_responder = os.access(state_directory / f"{Role.RESPONDER}.journal", os.F_OK)
    return state_directory / HOLD_FILE_NAME if has_responder else None


def read_holds(path: Path, now: datetime) -> tuple[OperatorCommand, ...]:
    """Read the unexpired holds (pauses on evictions) from the hold file.

    A missing file has none. Raises `HostError` if the file is unreadable.
    """
    try:
        modified = files.modification_time(path)
        with path.open(encoding="utf-8", errors="replace") as file:
            text = file.read(FILE_BYTES_MAX)
    except FileNotFoundError:
        return ()
    except OSError as error:
        remedy = "; try again with sudo" if isinstance(error, PermissionError) else ""
        raise HostError(f"cannot read {path}: {error.strerror}{remedy}") from error
    return tuple(hold for hold in parse_hold_file(text, modified) if is_hold_active(hold, now))


def add_hold(path: Path, hold: OperatorCommand, now: datetime) -> None:
    """Save a hold (a pause on evictions) to the file, replacing any on the same target.

    Raises `HostError`.
    """
    _write(
        path,
        (*_without(read_holds(path, now), lambda existing: existing.target == hold.target), hold),
    )


def remove_holds(path: Path, target: str | None, now: datetime) -> tuple[OperatorCommand, ...]:
    """Delete and return the file's holds (pauses on evictions) for the workload `target`.

    If `target` is None, deletes all holds. Raises `HostError`.
    """
    active = read_holds(path, now)
    removed = tuple(hold for hold in active if target is None or matches_target(hold, target))
    if removed or path.exists():
        _write(path, _without(active, lambda existing: existing in removed))
    return removed


def matches_target(hold: OperatorCommand, target: str) -> bool:
    """Return whether a hold is for the workload `target` (`namespace/name` or `name`)."""
    qualified_name = hold.target or ""
    return target in (qualified_name, qualified_name.partition("/")[2])


def _without(
    holds: Iterable[OperatorCommand], should_remove: Callable[[OperatorCommand], bool]
) -> tuple[OperatorCommand, ...]:
    return tuple(hold for hold in holds if not should_remove(hold))


def _write(path: Path, holds: tuple[OperatorCommand, ...]) -> None:
    """Atomically write the holds to the hold file, or delete it if none remain."""
    try:
        if not holds:
            path.unlink(missing_ok=True)
            files.sync_directory(path.parent)
            return
        files.write_atomically(path, msgspec.json.encode(holds), FILE_MODE, durable=True)
    except OSError as error:
        raise HostError(storage.describe_failure(path, error)) from error
