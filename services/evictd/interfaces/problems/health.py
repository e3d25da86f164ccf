"""Sum up a node's open problems as one health state and one headline, which all views share.

A problem is *urgent* if it needs an operator. A node is *silent* if its retained messages no longer
describe it.
"""

from collections.abc import Collection
from enum import StrEnum

from msgspec import Struct

from evictd.core.errors import HostError, PeerError
from evictd.interfaces.problems.model import Code, Problem


class Health(StrEnum):
    """A node's state in one word."""

    UNKNOWN = "Unknown"
    PRESSURE = "Pressure"
    DEGRADED = "Degraded"
    HEALTHY = "Healthy"


HEADLINES = {
    Code.SILENT: "Unknown",
    Code.PRESSURE: "Pressure",
    Code.WORKER_OFFLINE: "Degraded",
    Code.WORKER_FAULT: "Degraded",
    Code.BRIDGE_DOWN: "Degraded",
    Code.STUCK: "Workload stuck",
    Code.START_FAILED: "Restart failed",
    Code.KILLED: "Workload down",
    Code.REMOVED: "Workload down",
    Code.CRASH_LOOP: "Workload down",
    Code.DRAINED: "Drained",
    Code.STOPPED: "Workload stopped",
    Code.DATA_DISK_LOW: "Data disk low",
    Code.UNRELIEVED: "Needs attention",
    Code.DISK_FULL: "Needs attention",
    Code.STALE_PROXY: "Needs attention",
    Code.RELOAD_FAILED: "Needs attention",
    Code.NO_CANDIDATES: "Needs attention",
    Code.EXPOSED_STORE: "Needs attention",
    Code.GATEWAY_FAULT: "Needs attention",
    Code.NOTIFICATIONS_FAILING: "Needs attention",
    Code.DISK_FILLING: "At risk",
    Code.GROWTH: "At risk",
    Code.STARTING: "Workload starting",
    Code.RECOVERING: "Recovering",
}
"""The headline of every code, starting with the most important."""


class Assessment(Struct, frozen=True, kw_only=True):
    """What a list of open problems amounts to.

    `reason` says why the node is Unknown, or else what is urgent. `exit_code` is that of
    `evictd status --check`.
    """

    health: Health
    headline: str
    reason: str = ""
    exit_code: int = 0


def assess_health(problems: Collection[Problem]) -> Assessment:
    """Return the verdict on a node. Silence and pressure come first, then what is urgent."""
    if silences := [item.detail for item in problems if item.code is Code.SILENT]:
        return Assessment(
            health=Health.UNKNOWN,
            headline=HEADLINES[Code.SILENT],
            reason="; ".join(silences),
            exit_code=PeerError.exit_code,
        )

    urgent = [item for item in problems if item.is_urgent]
    codes = {item.code for item in problems}
    # `leading` has the codes from which the headline is chosen.
    if Code.PRESSURE in codes:
        health, leading = Health.PRESSURE, codes
    elif urgent:
        health, leading = Health.DEGRADED, {item.code for item in urgent}
    else:
        # A recovering node still has its pressure condition.
        health = Health.PRESSURE if Code.RECOVERING in codes else Health.HEALTHY
        leading = codes

    headlines = (headline for code, headline in HEADLINES.items() if code in leading)
    return Assessment(
        health=health,
        headline=next(headlines, Health.HEALTHY.value),
        reason=str(urgent[0]) if urgent else "",
        exit_code=HostError.exit_code if urgent else 0,
    )
