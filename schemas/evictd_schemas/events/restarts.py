"""Events about the outcome of a restart.

Each class with a `title` is one event (see `definition`).
"""

from enum import StrEnum

from evictd_schemas import PodReference
from evictd_schemas.events.definition import EventData, Level


class RestartFailure(StrEnum):
    """How a restarted workload has failed to become ready."""

    CRASHING = "Crashing"
    """It exits again and again, and its restart policy starts it each time."""
    EXITED = "Exited"
    """It has exited, and nothing has started it again."""
    UNHEALTHY = "Unhealthy"
    """It runs, but fails its health check."""


FAILURE_PHRASES: dict[str, str] = {
    RestartFailure.CRASHING: "keeps crashing",
    RestartFailure.EXITED: "has exited",
    RestartFailure.UNHEALTHY: "fails its health check",
}
"""What a workload does after its restart, worded to follow its name in a sentence."""


class RestartFailed(EventData, frozen=True, kw_only=True):
    """A workload that evictd restarted has not become ready. There is one event per restart.

    A start that the runtime refuses leaves the workload stopped, and causes `StillStopped` instead.
    """

    title = "Restart failed"
    severity = Level.ERROR

    pod: PodReference | None = None
    """The instance that was stopped, as in the `Evicted` event."""
    failure: RestartFailure | None = None
    requested: bool = False
    """A request asked for the restart. Otherwise `action: restart` or `restartAbove` did."""
    seconds: float = 0
    """The time since the restart."""


class RunningAgain(EventData, frozen=True, kw_only=True):
    """A restart has finished, or a workload that was down after a kill or a start has returned."""

    title = "Running again"

    pod: PodReference | None = None
    """The instance that had ended."""
