"""Find how the restarts in a node's history have ended. An Eviction records only the stop.

The result of the start comes from later events, which this module matches to the Evictions.
"""

from collections.abc import Iterable, Sequence
from datetime import datetime
from typing import NamedTuple

from evictd_schemas import Event
from evictd_schemas.events import read_data
from evictd_schemas.events.restarts import RestartFailed, RestartFailure
from evictd_schemas.events.restores import Restored, StillStopped

FAILURES: dict[RestartFailure | None, str] = {
    RestartFailure.CRASHING: "it kept crashing",
    RestartFailure.EXITED: "it exited",
    RestartFailure.UNHEALTHY: "it was unhealthy",
}


class PastStop(NamedTuple):
    """A successful Eviction with this `uid`, which ended at `time`."""

    uid: str
    workload: str
    time: datetime
    is_restart: bool


class StartReport(NamedTuple):
    """An event which shows how a start has ended. `failure` is empty if it has succeeded.

    `follows_start` is false for an event which only says that the workload is still stopped. Such
    an event counts as a failure only if the workload's last stop was part of a restart.
    """

    workload: str
    time: datetime
    failure: str
    follows_start: bool


def read_start(event: Event) -> StartReport | None:
    """Return what an event says about a restart, or None if it says nothing."""
    match data := read_data(event):
        case RestartFailed(failure=failure):
            text = FAILURES.get(failure, "it did not become ready")
        case StillStopped():
            text = "it did not start"
        case Restored(is_restart=True):
            text = ""
        case _:
            return None
    follows_start = not isinstance(data, StillStopped)
    return StartReport(event.subject, event.time, text, follows_start) if event.subject else None


def attribute_starts(stops: Sequence[PastStop], reports: Iterable[StartReport]) -> dict[str, str]:
    """Assign each report to the latest stop of its workload before it.

    Returns the first failure for each Eviction UID, or "" if all of its reports are successes. An
    Eviction without a report is omitted.
    """
    failures: dict[str, str] = {}
    for report in reports:
        earlier = (item for item in stops if item.workload == report.workload)
        latest = max(
            (item for item in earlier if item.time <= report.time),
            key=lambda item: item.time,
            default=None,
        )
        if latest is not None and (latest.is_restart or report.follows_start):
            failures[latest.uid] = failures.get(latest.uid) or report.failure
    return failures
