"""Decide whether an automatic restore is still wanted, given what has happened since the eviction.

While a victim is stopped, an operator may deploy another release of it, or stop the rest of its
Compose project. Starting it would then undo their work, so it waits. A runtime reports these facts
as `Surroundings`, and leaves out whatever it cannot establish, so that the workload is started.

A *release* is one deployed version of a service, and a *record* is the `Stopped` message about the
victim. Its `cause` is the workload whose growth led to the eviction.
"""

from dataclasses import dataclass
from datetime import datetime, timedelta

from msgspec import Struct

from evictd_schemas import Stopped
from evictd_schemas.orders import RestoreWait
from evictd_schemas.values.observation import RestorePolicy
from evictd_schemas.values.orders import WaitCode

DEPLOYMENT_TIME = timedelta(minutes=10)
"""A release that is ready after running for this long in a victim's place has replaced it."""


FOREGROUND_RUN = RestoreWait(
    code=WaitCode.FOREGROUND_RUN,
    message="it was a foreground or one-off run, and another start would repeat its work",
)
PROJECT_STOPPED = RestoreWait(
    code=WaitCode.PROJECT_STOPPED,
    message="the rest of its project was stopped, and it waits until one of those services runs",
)


class Release(Struct, frozen=True, kw_only=True):
    """Another release of the same service, by the name of its container."""

    name: str
    start_time: datetime
    is_ready: bool


@dataclass(frozen=True, eq=False)
class SurroundingsQuery:
    """One round of checks, during which a runtime may reuse the state that it has read.

    Queries are compared by identity, so that each round reads the state again.
    """

    evicted: frozenset[str]
    """The runtime IDs of all workloads that evictd keeps stopped."""


class Surroundings(Struct, frozen=True, kw_only=True):
    """What a runtime knows about the neighbors of a stopped workload."""

    releases: tuple[Release, ...] = ()
    """The other releases of its service that run, or that evictd is restarting."""
    project_stop_time: datetime | None = None
    """When something other than evictd stopped the last running service of its project."""
    stopped_peers: dict[str, str] = {}
    """The service of each workload of that project that was stopped in this way, by name."""
    is_removed: bool = False
    """The stopped workload's own container no longer exists."""


def find_wait(record: Stopped, surroundings: Surroundings) -> RestoreWait | None:
    """Return why the workload must not be started now, or None if it is still wanted."""
    if record.wait and record.wait.code == WaitCode.FOREGROUND_RUN:
        return record.wait

    # Another release blocks the restore even if it is the older one. A deployment would have
    # stopped the victim next, and leaves no trace on a victim that is stopped already.
    if surroundings.releases:
        message = f"another release, {surroundings.releases[0].name}, runs in its place"
        return RestoreWait(code=WaitCode.OTHER_RELEASE, message=message)

    stop_time = surroundings.project_stop_time
    is_project_stopped = stop_time is not None and stop_time >= get_eviction_time(record)
    if record.restore != RestorePolicy.AUTO or not is_project_stopped:
        return None

    # An operator who stops only the cause is freeing memory, and not shutting the project down.
    needs_stopped_peer = not surroundings.stopped_peers.keys().isdisjoint(record.depends_on)
    if _is_only_cause_stopped(record, surroundings) and not needs_stopped_peer:
        return None
    return PROJECT_STOPPED


def is_superseded(record: Stopped, surroundings: Surroundings, utc: datetime) -> bool:
    """Return whether another release has replaced the stopped workload permanently.

    Its record is then deleted. Otherwise, a later stop of the new release would revive the old one.
    """
    if surroundings.is_removed:
        return bool(surroundings.releases)

    eviction_time = get_eviction_time(record)
    return any(
        release.is_ready and utc - max(release.start_time, eviction_time) >= DEPLOYMENT_TIME
        for release in surroundings.releases
    )


def is_left_by_operator(record: Stopped) -> bool:
    """Return whether an operator's deployment or stop delays the restore. That needs no alarm."""
    urgent_codes = (WaitCode.FOREGROUND_RUN, WaitCode.ADDRESS)
    return record.wait is not None and record.wait.code not in urgent_codes


def get_eviction_time(record: Stopped) -> datetime:
    return record.stop_time or record.time


def _is_only_cause_stopped(record: Stopped, surroundings: Surroundings) -> bool:
    """Return whether all stopped peers belong to the service that caused the victim's eviction."""
    services = surroundings.stopped_peers
    return record.cause in services and set(services.values()) == {services[record.cause]}
