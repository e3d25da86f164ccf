"""Name the workload that a node will evict next, for display.

`NodeStatus.next` is simply the first workload in the ranking. Three things overrule the ranking
here: an eviction that is already running, a forecast that a growing workload will cause one, and a
workload that is filling a low disk (the *writer*).
"""

from collections.abc import Sequence
from enum import StrEnum
from typing import NamedTuple

from msgspec import Struct

from evictd.core.signals.names import resource_of
from evictd.core.workloads.names import qualified_name
from evictd.interfaces.views.disk.incident import DiskIncident, is_disk_signal
from evictd.interfaces.views.predictions.eligibility import NO
from evictd.interfaces.views.status import NodeStatus
from evictd_schemas import GrowthForecast, PodReference
from evictd_schemas.values.decision import Boundary

PRESSURE_BOUNDARIES = (Boundary.THRESHOLD, Boundary.FULL)
"""The boundaries of a forecast at which the node runs short, and not only the workload."""


class NextEvictionBasis(StrEnum):
    """What determines the next eviction. The first that applies counts."""

    RUNNING = "Running"
    FORECAST = "Forecast"
    DISK_WRITER = "DiskWriter"
    RANKING = "Ranking"


class NextEviction(Struct, frozen=True, kw_only=True, rename="camel"):
    """The `workload` to be evicted next as `namespace/name`, or null if there is none.

    With the basis `Forecast`, `forecast` is the one that decides. With `DiskWriter`, `exemptWriter`
    is a workload that fills the disk but may not be evicted, and `exemption` says why.
    """

    basis: NextEvictionBasis
    workload: str | None = None
    forecast: GrowthForecast | None = None
    exempt_writer: str | None = None
    exemption: str = ""


class Eligibility(NamedTuple):
    """A ranked workload's `namespace/name`, and the result of `describe_eligibility` for it."""

    workload: str
    evictable: str
    reason: str


def find_next_eviction(
    status: NodeStatus,
    signal: str,
    ranking: Sequence[Eligibility],
    incident: DiskIncident | None,
    *,
    evicts_cause_first: bool,
) -> NextEviction:
    """Return the next eviction of a node whose workloads are ranked for `signal`."""
    if running := next((entry for entry in status.running_evictions if not entry.dry_run), None):
        workload = f"{running.namespace}/{running.name}"
        return NextEviction(basis=NextEvictionBasis.RUNNING, workload=workload)
    ranked_first = None if status.next is None else f"{status.next.namespace}/{status.next.name}"
    forecasts = [entry.forecast for entry in status.forecasts]
    if forecast := _find_decisive_forecast(forecasts, signal, ranked_first):
        victim = _find_victim(forecast)
        return NextEviction(
            basis=NextEvictionBasis.FORECAST,
            workload=None if victim is None else qualified_name(victim),
            forecast=forecast,
        )
    awaits_writer = evicts_cause_first and is_disk_signal(signal) and ranked_first is None
    if awaits_writer and incident is not None and incident.is_low:
        return _find_disk_writer(incident, ranking)
    return NextEviction(basis=NextEvictionBasis.RANKING, workload=ranked_first)


def _find_decisive_forecast(
    forecasts: Sequence[GrowthForecast], signal: str, ranked_first: str | None
) -> GrowthForecast | None:
    """Return the soonest forecast with victims, or else one that overrules the ranking.

    A forecast without victims predicts that nothing will be evicted. It overrules the ranking only
    if it is about the same pressure or the same workload, or if no workload is ranked first.
    """

    def concerns_ranking(forecast: GrowthForecast) -> bool:
        is_same_resource = resource_of(forecast.signal) is resource_of(signal)
        is_same_pressure = is_same_resource and forecast.boundary in PRESSURE_BOUNDARIES
        return is_same_pressure or ranked_first in (None, qualified_name(forecast.pod))

    with_victims = next((forecast for forecast in forecasts if forecast.victims), None)
    return with_victims or next(filter(concerns_ranking, forecasts), None)


def _find_victim(forecast: GrowthForecast) -> PodReference | None:
    """Return the growing workload if it is among the victims, and else the first of them."""
    if any(victim.uid == forecast.pod.uid for victim in forecast.victims):
        return forecast.pod
    return next(iter(forecast.victims), None)


def _find_disk_writer(incident: DiskIncident, ranking: Sequence[Eligibility]) -> NextEviction:
    """Name the writer that the evictor has yet to confirm, or the reason why it is exempt."""
    basis, cause = NextEvictionBasis.DISK_WRITER, incident.cause
    names = cause.item.workloads if cause is not None and cause.is_fast else ()
    writers = [row for row in ranking if row.workload in names]
    if candidate := next((row for row in writers if row.evictable != NO), None):
        return NextEviction(basis=basis, workload=candidate.workload)
    if not writers:
        return NextEviction(basis=basis)
    return NextEviction(basis=basis, exempt_writer=writers[0].workload, exemption=writers[0].reason)
