"""Decide whether an automatic restore is still wanted, given what has happened since the eviction.

A runtime describes the workload's `Surroundings`, and leaves out whatever it cannot establish. In
doubt, the workload is therefore started.
"""

from dataclasses import dataclass
from datetime import datetime, timedelta
from enum import StrEnum

from msgspec import Struct

from evictd.core.workloads.policy import RestorePolicy
from evictd_schemas import Stopped
from evictd_schemas.orders import RestoreWait

DEPLOYMENT_TIME = timedelta(minutes=10)
"""A release that is ready after running for this long in a victim's place has replaced it."""


class WaitCode(StrEnum):
    """The values of `RestoreWait.code`."""

    OTHER_RELEASE = "OtherRelease"
    PROJECT_STOPPED = "ProjectStopped"
    FOREGROUND_RUN = "ForegroundRun"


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
    """One check of stopped workloads, for all of which a runtime may read its state just once."""

    evicted: frozenset[str]
    """The runtime IDs of all workloads that evictd keeps stopped."""


class Surroundings(Struct, frozen=True, kw_only=True):
    """What a runtime knows about the neighbors of a stopped workload."""

    releases: tuple[Release, ...] = ()
    """Those that run, or that evictd is restarting."""
    project_stop_time: datetime | None = None
    """When something other than evictd stopped the last running service of its project."""
    stopped_peers: dict[str, str] = {}
    """The workloads of that project that were stopped in this way, each with its service."""
    is_removed: bool = False


def find_wait(record: Stopped, surroundings: Surroundings) -> RestoreWait | None:
    """Return why the workload must not be started now, or None if it is still wanted."""
    if record.wait and record.wait.code == WaitCode.FOREGROUND_RUN:
        return record.wait

    # The order of the starts is no guide, since a deployment's stop of a victim leaves no trace.
    if surroundings.releases:
        message = f"another release, {surroundings.releases[0].name}, runs in its place"
        return RestoreWait(code=WaitCode.OTHER_RELEASE, message=message)

    stop_time = surroundings.project_stop_time if record.restore == RestorePolicy.AUTO else None
    is_stopped = stop_time is not None and stop_time >= get_eviction_time(record)
    return PROJECT_STOPPED if is_stopped and not _was_room_made(record, surroundings) else None


def is_superseded(record: Stopped, surroundings: Surroundings, utc: datetime) -> bool:
    """Whether a deployment is over. A later stop of the service must not revive old code."""
    evicted = get_eviction_time(record)
    return any(
        surroundings.is_removed
        or (item.is_ready and utc - max(item.start_time, evicted) >= DEPLOYMENT_TIME)
        for item in surroundings.releases
    )


def is_left_by_operator(record: Stopped) -> bool:
    """Whether the workload waits because of an operator's deployment or stop: never urgent."""
    return record.wait is not None and record.wait.code != WaitCode.FOREGROUND_RUN


def get_eviction_time(record: Stopped) -> datetime:
    return record.stop_time or record.time


def _was_room_made(record: Stopped, surroundings: Surroundings) -> bool:
    """Whether the operator has stopped only the cause's service, and the victim can do without."""
    peers = surroundings.stopped_peers
    is_only_cause = record.cause in peers and set(peers.values()) == {peers[record.cause]}
    return is_only_cause and peers.keys().isdisjoint(record.depends_on)
