"""Summarize the growth of a cause of pressure for requests and events."""

from evictd.core.workloads.names import qualified_name
from evictd_schemas import Cause, Shortfall
from evictd_schemas.events.cause_growth import CauseGrowth


def summarize_cause(cause: Cause, shortfall: Shortfall | None = None) -> CauseGrowth:
    """Return the amounts of a cause of memory or PID pressure."""
    starved = None if shortfall is None else shortfall.starved_pod
    return CauseGrowth(
        workload="" if cause.pod is None else qualified_name(cause.pod),
        before=max(0, cause.before),
        amount=max(0, cause.usage),
        seconds=round(cause.seconds),
        replicas=cause.replicas,
        service_growth=max(0, cause.service_growth),
        starved="" if starved is None else qualified_name(starved),
    )
