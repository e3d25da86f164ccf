"""Find the restarts in a node's history that failed. An Eviction records only the stop."""

from collections.abc import Iterable, Sequence
from datetime import datetime
from typing import NamedTuple

from evictd.core.events.envelope import read_data
from evictd.core.events.restarts import RestartFailed, RestartFailure
from evictd.core.events.restores import StillStopped
from evictd_schemas import Event

OUTCOMES: dict[RestartFailure | None, str] = {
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


class FailureReport(NamedTuple):
    """An event which shows that a start has failed.

    Unless it `follows_start`, it does so only if the workload's last stop was for a restart.
    """

    workload: str
    time: datetime
    text: str
    follows_start: bool


def read_failure(event: Event) -> FailureReport | None:
    """Return what an event says about a restart, or None if it says nothing."""
    match data := read_data(event):
        case RestartFailed(failure=failure):
            text = OUTCOMES.get(failure, "it did not become ready")
        case StillStopped():
            text = "it did not start"
        case _:
            return None
    follows_start = isinstance(data, RestartFailed)
    return FailureReport(event.subject, event.time, text, follows_start) if event.subject else None


def attribute_failures(
    stops: Sequence[PastStop], reports: Iterable[FailureReport]
) -> dict[str, str]:
    """Say by Eviction UID how each failed restart has failed."""
    failures: dict[str, str] = {}
    for report in reports:
        earlier = (item for item in stops if item.workload == report.workload)
        latest = max(
            (item for item in earlier if item.time <= report.time),
            key=lambda item: item.time,
            default=None,
        )
        if latest is not None and (latest.is_restart or report.follows_start):
            failures.setdefault(latest.uid, report.text)
    return failures
