"""What is known about a node at one moment. All of its open problems are derived from this.

A *concern* is a lasting state that the evictor reports in its Decision, such as a full disk. A
*hold* is an operator's pause of evictions and restores. An *outage* is a workload that should run
but is down, and a *stale proxy* may still use the old address of a restarted workload.
"""

from collections.abc import Iterator
from datetime import datetime
from typing import NamedTuple

from msgspec import Struct

from evictd.rules.host.warnings.forecast.descriptions import DescribedForecast
from evictd_schemas import Decision, OperatorCommand, Pressure, Stopped, WorkerStatus
from evictd_schemas.concerns import Concern
from evictd_schemas.outages import Outage, StaleProxy
from evictd_schemas.values.decision import ConcernKind
from evictd_schemas.worker_status import DeliveryFailure, UnreadyRestart


class ActiveHold(NamedTuple):
    """A hold, with a clause that says how to end it."""

    command: OperatorCommand
    release: str


class NodeState(Struct, frozen=True, kw_only=True):
    """A node's retained messages."""

    node: str
    time: datetime
    """The time of its latest sample, so that no duration depends on another host's clock."""
    uptime_seconds: float | None = None
    is_demo: bool = False
    silence: str = ""
    """Why the messages do not describe the node any more; empty while they do."""
    local_faults: tuple[str, ...] = ()
    """Why a command on the host doubts the messages, such as a worker that has stalled since."""

    pressure: Pressure | None = None
    decision: Decision | None = None
    forecasts: tuple[DescribedForecast, ...] = ()
    low_data_disks: tuple[str, ...] = ()
    """The signals that are low, but have no threshold."""

    stopped: dict[str, Stopped] = {}
    holds: tuple[ActiveHold, ...] = ()
    outages: tuple[Outage, ...] = ()
    unready_restarts: tuple[UnreadyRestart, ...] = ()
    stale_proxies: tuple[StaleProxy, ...] = ()

    workers: tuple[WorkerStatus, ...] = ()
    """The connected workers on which evictions depend."""
    offline_roles: tuple[str, ...] = ()
    is_bridge_down: bool = False
    gateway_faults: tuple[str, ...] = ()
    delivery_failures: tuple[DeliveryFailure, ...] = ()

    def measure_seconds(self, since: datetime) -> float:
        return max(0.0, (self.time - since).total_seconds())

    def list_concerns(self, kind: ConcernKind, seconds_min: float = 0) -> Iterator[Concern]:
        """Yield the evictor's concerns of one kind that have lasted for `seconds_min`."""
        for concern in (self.decision and self.decision.concerns) or ():
            if concern.kind == kind and self.measure_seconds(concern.since) >= seconds_min:
                yield concern

    def find_start(self, kind: ConcernKind, subject: str) -> datetime | None:
        """Return since when the evictor has had this concern, or None if it does not have it."""
        starts = (item.since for item in self.list_concerns(kind) if item.subject == subject)
        return next(starts, None)
