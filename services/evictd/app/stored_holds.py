"""Read the holds that the local evictor has stored, for code that cannot rely on the broker."""

from datetime import datetime
from pathlib import Path

from evictd.core.protocol.holds import is_hold_active
from evictd.evictor import hold_store
from evictd.infra.concurrency import DECODE_ERRORS
from evictd.infra.storage import locate_worker_state
from evictd_schemas import AcceptedHolds, OperatorCommand
from evictd_schemas.topics import Role


def read_stored_holds(
    state_directory: Path, node: str, now: datetime
) -> dict[str, OperatorCommand]:
    """Return a node's unexpired holds by `domain/key/name`, or none if the file is unusable."""
    path = locate_worker_state(state_directory, Role.EVICTOR) / hold_store.FILE_NAME
    try:
        stored = hold_store.read_file(path)
    except (OSError, ValueError, *DECODE_ERRORS):
        return {}
    holds = stored.get(node, AcceptedHolds()).holds
    return {name: hold for name, hold in holds.items() if is_hold_active(hold, now)}
