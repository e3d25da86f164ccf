"""What a run measured, and whether its outcome is right.

Times are seconds from the start of the incident.

A run is right if no write fails and nothing but a listed writer stops. A log flood must also cause
no downtime. In `growing-database`, a notification must instead name Redis before a write fails.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace

from benchmarks.outcomes.docker.outages import Outage


@dataclass(frozen=True)
class Notification:
    time: float
    title: str
    body: str


@dataclass(frozen=True)
class Stop:
    """A container's exit. `started` is None if it stayed stopped for the rest of the run."""

    service: str
    time: float
    started: float | None = None
    is_started_by_operator: bool = False


@dataclass(frozen=True)
class OperatorAction:
    """Something that the benchmark did in the operator's role."""

    description: str
    start: float
    end: float
    service: str | None = None
    """The service that the action starts or replaces."""
    has_failed: bool = False


@dataclass(frozen=True)
class Expectation:
    """The right outcome. Unless `warning_about` is set, it includes that no write fails."""

    victim: str | None = None
    """The only service that may be stopped. Any other is a bystander."""
    allows_downtime: bool = True
    warning_about: str | None = None
    """The workload that a notification must name before the first failed write."""


@dataclass(frozen=True, kw_only=True)
class Result:
    """One run. `warnings` lists why it may not be comparable with others."""

    expectation: Expectation
    seconds: float
    writes: int
    failed_writes: int
    first_failure: float | None
    first_error: str | None = None
    outages: tuple[Outage, ...] = ()
    stops: tuple[Stop, ...] = ()
    least_available_mib: int
    least_available_inodes: int
    notifications: tuple[Notification, ...] = ()
    actions: tuple[OperatorAction, ...] = ()
    warnings: tuple[str, ...] = ()

    @property
    def bystanders(self) -> set[str]:
        return {stop.service for stop in self.stops if stop.service != self.expectation.victim}

    @property
    def notice_seconds(self) -> float | None:
        """How long before the first failed write, or else the run's end, the warning arrived.

        Negative if it was late, and None if none was expected or received.
        """
        name = self.expectation.warning_about
        deadline = self.seconds if self.first_failure is None else self.first_failure
        for item in self.notifications:
            if name is not None and item.time >= 0 and name in f"{item.title}\n{item.body}":
                return deadline - item.time
        return None

    @property
    def is_right(self) -> bool:
        if self.bystanders or (self.outages and not self.expectation.allows_downtime):
            return False
        if self.expectation.warning_about is not None:
            return (self.notice_seconds or 0) > 0
        return self.failed_writes == 0


def find_stops(
    container_log: Iterable[str], began_unix_time: float, actions: Sequence[OperatorAction] = ()
) -> list[Stop]:
    """Pair each exit in the engine's events with the next start. A deployment is not a stop."""
    stops: list[Stop] = []
    for line in container_log:
        nanoseconds, service, event, *_ = line.split()
        time = int(nanoseconds) / 1e9 - began_unix_time
        is_by_operator = any(
            action.service == service and action.start <= time <= action.end for action in actions
        )
        if event == "die" and time >= 0 and not is_by_operator:
            stops.append(Stop(service, time))
        elif event == "start":
            stops = [
                replace(stop, started=time, is_started_by_operator=is_by_operator)
                if stop.service == service and stop.started is None
                else stop
                for stop in stops
            ]
    return stops
