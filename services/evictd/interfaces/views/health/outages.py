"""Read and describe a node's outages: workloads that should run, but are down.

The responder records an outage after a stop or a start by evictd, or after a kill by the kernel.
"""

from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

import msgspec

from evictd.client import Cache
from evictd.core.protocol.workers import has_role
from evictd.interfaces.problems import Code, Problem
from evictd.interfaces.views.reports.history import find_journal
from evictd.system.storage.state_file import FILE_BYTES_MAX, read_limited
from evictd.workers.responder.policy import outages
from evictd_schemas import WorkerStatus, topics
from evictd_schemas.topics import Role

NAMES_MAX = 3
OUTAGE_CODES = (
    Code.START_FAILED,
    Code.KILLED,
    Code.REMOVED,
    Code.CRASH_LOOP,
    Code.DRAINED,
    Code.STOPPED,
    Code.STARTING,
)


def find_responder(cache: Cache, node: str) -> WorkerStatus | None:
    """Return the status of the node's newest responder."""
    statuses = (entry.message for entry in cache.objects(topics.WORKER, node))
    responders = [item for item in statuses if has_role(item, Role.RESPONDER)]
    return max(responders, key=lambda status: status.epoch, default=None)


def read_outage_state(state_directory: Path) -> outages.OutageState:
    """Return the outages that the local responder last stored; none if the file is unreadable."""
    path = find_journal(state_directory, Role.RESPONDER).with_name(outages.FILE_NAME)
    with suppress(OSError, ValueError, msgspec.DecodeError):
        return outages.decode_state(read_limited(path, FILE_BYTES_MAX))
    return outages.OutageState()


def describe_outage(problems: Iterable[Problem]) -> str:
    """Name what is down in a few short sentences; empty if nothing is."""
    sentences = [
        f"{item.detail if item.code is Code.DRAINED else item.message}."
        for item in problems
        if item.code in OUTAGE_CODES
    ]
    further = len(sentences) - NAMES_MAX
    return " ".join(sentences[:NAMES_MAX]) + (f" And {further} more." if further > 0 else "")
