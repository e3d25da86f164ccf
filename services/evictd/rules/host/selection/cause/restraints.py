"""The reasons for which no workload is stopped, although a threshold is met.

A *cause* is a workload or host process whose growth explains the pressure. A workload *yields* to a
cause if it is stopped in the cause's place. A workload is *starved* if it spends much of its time
waiting for pages that were pushed out of memory. A *hold* is an operator's command that pauses a
workload's eviction and restore.
"""

from datetime import datetime

from msgspec import Struct

from evictd_schemas import Cause, PodReference


class GrowthEnded(Struct, frozen=True):
    """Usage has been stable since `victim` was evicted."""

    victim: PodReference


class CauseIsHeld(Struct, frozen=True):
    """An operator's hold covers the cause until a hard threshold is met."""

    cause: Cause


class CauseIsStopping(Struct, frozen=True):
    """The eviction of the cause is under way."""


class ListIsLate(Struct, frozen=True):
    """The cause may be a workload that the runtime has not listed yet."""


class YieldingDidNotHelp(Struct, frozen=True):
    """An earlier stop did not save the cause, so nothing yields to it `until` then."""

    cause: Cause
    until: datetime


class EnoughHaveYielded(Struct, frozen=True):
    """`count` workloads are already stopped for the cause."""

    cause: Cause
    count: int


class CauseCarriesTraffic(Struct, frozen=True):
    """Nothing yields to a proxy, DNS server or VPN, and this one cannot be restarted."""

    cause: Cause


class ProtectionIsImplicit(Struct, frozen=True):
    """Only its image or `--rm` protects the cause, and neither may cost another workload."""

    cause: Cause


class StarvationPersisted(Struct, frozen=True):
    """An earlier stop did not help the starved workload, so none follows `until` then."""

    until: datetime


class StarvedIsRefilling(Struct, frozen=True):
    """The memory of `victim` is still free for the starved workload."""

    victim: PodReference


class NoCandidateStarves(Struct, frozen=True):
    """The `cause` of the starvation is no candidate, or there is none."""

    cause: Cause | None


type Restraint = (
    GrowthEnded
    | CauseIsHeld
    | CauseIsStopping
    | ListIsLate
    | YieldingDidNotHelp
    | EnoughHaveYielded
    | CauseCarriesTraffic
    | ProtectionIsImplicit
    | StarvationPersisted
    | StarvedIsRefilling
    | NoCandidateStarves
)
