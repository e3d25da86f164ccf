"""Name the workloads that are down because of evictd: stopped, or not ready after a restart."""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from contextlib import suppress
from datetime import datetime
from pathlib import Path

import msgspec
from msgspec import Struct

from evictd.client import Cache
from evictd.core.events.restarts import FAILURE_PHRASES
from evictd.core.formatting import qualified_name
from evictd.infra.state_file import FILE_BYTES_MAX, read_limited
from evictd.responder.builtin.policy import outages
from evictd.views.history import find_journal
from evictd_schemas import topics
from evictd_schemas.events import UnreadyRestart
from evictd_schemas.topics import Role

NAMES_MAX = 3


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


def list_unready_restarts(cache: Cache, node: str) -> tuple[RestartSummary, ...]:
    """Return what the node's newest responder reports, starting with the failures."""
    statuses = (entry.message for entry in cache.objects(topics.WORKER, node))
    responders = [item for item in statuses if item.worker in (Role.RESPONDER, topics.ALL)]
    newest = max(responders, key=lambda status: status.epoch, default=None)
    return _summarize(() if newest is None else newest.unready_restarts)


def read_failed_restarts(state_directory: Path) -> tuple[RestartSummary, ...]:
    """Return the failures that the local responder last stored, or none if they are unreadable."""
    path = find_journal(state_directory, Role.RESPONDER).with_name(outages.FILE_NAME)
    with suppress(OSError, ValueError, msgspec.DecodeError):
        state = outages.decode_state(read_limited(path, FILE_BYTES_MAX))
        return _summarize(item for item in outages.list_unready_restarts(state) if item.failure)
    return ()


def describe_outage(stopped: Sequence[str], restarts: Iterable[RestartSummary]) -> str:
    """Name what is down in a few short sentences; empty if nothing is."""
    names: dict[bool, list[str]] = defaultdict(list)
    for item in restarts:
        names[bool(item.failure)].append(f"{item.namespace}/{item.name}")
    groups = (
        (
            names[True],
            "did not become ready after its restart",
            "did not become ready after their restarts",
        ),
        (sorted(stopped), "is stopped", "are stopped"),
        (
            names[False],
            "is not ready yet after its restart",
            "are not ready yet after their restarts",
        ),
    )
    return " ".join(
        f"{join_names(group)} {one if len(group) == 1 else many}."
        for group, one, many in groups
        if group
    )


def join_names(names: Sequence[str], names_max: int = NAMES_MAX) -> str:
    """Join at least one name, as in "a and b" or "a, b and 5 more"."""
    if len(names) > names_max:
        names = [*names[: names_max - 1], f"{len(names) - names_max + 1} more"]
    return " and ".join(filter(None, (", ".join(names[:-1]), names[-1])))


def _summarize(restarts: Iterable[UnreadyRestart]) -> tuple[RestartSummary, ...]:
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
