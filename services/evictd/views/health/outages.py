"""Name the workloads that are down after a stop, a start or a kernel kill."""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from contextlib import suppress
from datetime import datetime
from pathlib import Path

import msgspec
from msgspec import Struct

from evictd.client import Cache
from evictd.core.events.restarts import FAILURE_PHRASES
from evictd.core.workloads.names import qualified_name
from evictd.infra.state_file import FILE_BYTES_MAX, read_limited
from evictd.problems import Code, Problem
from evictd.responder.builtin.policy import outages
from evictd.views.reports.history import find_journal
from evictd_schemas import WorkerStatus, topics
from evictd_schemas.events import UnreadyRestart
from evictd_schemas.topics import Role

NAMES_MAX = 3
OUTAGE_PHRASES = {
    Code.START_FAILED: (
        "did not become ready after its restart",
        "did not become ready after their restarts",
    ),
    Code.KILLED: ("is down after a kernel kill", "are down after kernel kills"),
    Code.REMOVED: ("was removed while it was stopped", "were removed while they were stopped"),
    Code.CRASH_LOOP: ("is mostly down", "are mostly down"),
    Code.STOPPED: ("is stopped", "are stopped"),
    Code.STARTING: ("is not ready yet after its restart", "are not ready yet after their restarts"),
}


class RestartSummary(Struct, frozen=True, kw_only=True, rename="camel"):
    """A workload that has not become ready since evictd restarted it at `time`.

    `failure` is `Crashing`, `Exited` or `Unhealthy`, or empty while it may still be starting.
    `message` is a sentence about its present state.
    """

    namespace: str
    name: str
    time: datetime
    failure: str
    message: str


def find_responder(cache: Cache, node: str) -> WorkerStatus | None:
    """Return the status of the node's newest responder."""
    statuses = (entry.message for entry in cache.objects(topics.WORKER, node))
    responders = [item for item in statuses if item.worker in (Role.RESPONDER, topics.ALL)]
    return max(responders, key=lambda status: status.epoch, default=None)


def read_outage_state(state_directory: Path) -> outages.OutageState:
    """Return what the local responder last stored, which is nothing if it is unreadable."""
    path = find_journal(state_directory, Role.RESPONDER).with_name(outages.FILE_NAME)
    with suppress(OSError, ValueError, msgspec.DecodeError):
        return outages.decode_state(read_limited(path, FILE_BYTES_MAX))
    return outages.OutageState()


def describe_outage(problems: Iterable[Problem], stopped: Iterable[str]) -> str:
    """Name what is down in a few short sentences; empty if nothing is."""
    names: dict[Code, set[str]] = defaultdict(set, {Code.STOPPED: set(stopped)})
    for problem in problems:
        names[problem.code].add(problem.subject)
    return " ".join(
        f"{join_names(sorted(names[code]))} {one if len(names[code]) == 1 else many}."
        for code, (one, many) in OUTAGE_PHRASES.items()
        if names[code]
    )


def join_names(names: Sequence[str], names_max: int = NAMES_MAX) -> str:
    """Join at least one name, as in "a and b" or "a, b and 5 more"."""
    if len(names) > names_max:
        names = [*names[: names_max - 1], f"{len(names) - names_max + 1} more"]
    return " and ".join(filter(None, (", ".join(names[:-1]), names[-1])))


def summarize_restarts(restarts: Iterable[UnreadyRestart]) -> tuple[RestartSummary, ...]:
    """Return the failures first."""
    return tuple(
        RestartSummary(
            namespace=item.pod.namespace,
            name=item.pod.name,
            time=item.time,
            failure=item.failure,
            message=f"{qualified_name(item.pod)} {_describe_state(item)}",
        )
        for item in sorted(restarts, key=lambda item: not item.failure)
    )


def _describe_state(restart: UnreadyRestart) -> str:
    if not restart.failure:
        return "is not ready yet"
    if restart.recovering:
        return "is ready again after a failed restart; evictd checks that it stays so"
    return f"{FAILURE_PHRASES.get(restart.failure, 'is not ready')}; see its log"
