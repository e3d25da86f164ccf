"""Read the holds that the local evictor has stored, for code that cannot rely on the broker.

A hold is an operator's command that pauses evictions. The evictor keeps the accepted ones in a
file.
"""

from datetime import datetime
from pathlib import Path

import msgspec

from evictd.core.protocol.holds import is_hold_active
from evictd.system.concurrency import DECODE_ERRORS
from evictd.system.storage import locate_worker_state
from evictd.system.storage.state_file import read_limited
from evictd_schemas import AcceptedHolds, OperatorCommand, topics
from evictd_schemas.topics import Role

FILE_NAME = "accepted-holds.json"
FILE_BYTES_MAX = 64 << 20


def read_stored_holds(
    state_directory: Path, node: str, now: datetime
) -> dict[str, OperatorCommand]:
    """Return a node's unexpired holds by `domain/key/name`, or none if the file is unusable."""
    path = locate_worker_state(state_directory, Role.EVICTOR) / FILE_NAME
    try:
        stored = decode_holds(read_limited(path, FILE_BYTES_MAX))
    except (OSError, ValueError, *DECODE_ERRORS):
        return {}
    holds = stored.get(node, AcceptedHolds()).holds
    return {name: hold for name, hold in holds.items() if is_hold_active(hold, now)}


def decode_holds(content: bytes) -> dict[str, AcceptedHolds]:
    """Decode the file, and raise `ValueError` if a name in it makes no valid topic."""
    stored = msgspec.json.decode(content, type=dict[str, AcceptedHolds])
    for node, accepted in stored.items():
        topics.HOLDS.at(node)  # Building a topic validates its names.
        for name in accepted.holds:
            domain, key, last = name.split("/")
            topics.OPERATOR_COMMAND.at(node, domain=domain, key=key, name=last)
    return stored
