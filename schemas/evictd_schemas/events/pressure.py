"""Events about node conditions, met thresholds, and pressure that evictions do not relieve.

A class with a `title` is one event, and its other class variables select where that is shown (see
`definition`). An `IfSet` field is omitted while it has its default. An *offender* describes the
workload at fault, so that a notification can advise on it. A workload *yields* to a cause if it is
stopped in the cause's place. A *hold* is an operator's command that pauses a workload's eviction
and restore.
"""

from typing import Annotated

from msgspec import Struct

from evictd_schemas import Number, PodReference
from evictd_schemas.common import OneOf, Timestamp
from evictd_schemas.events.cause_growth import CauseGrowth
from evictd_schemas.events.definition import EventData, IfSet, Level, SignalEvent
from evictd_schemas.events.offender import Offender
from evictd_schemas.observation import HostProcess
from evictd_schemas.orders import Kept
from evictd_schemas.relief import Cause, Shortfall


class ThresholdReading(Struct, frozen=True, kw_only=True):
    """A threshold, and the reading of its signal."""

    signal: str
    value: str
    available: Number | None
    met: bool


class ConditionEvent(EventData, frozen=True, kw_only=True):
    """A node condition has become True or False. The condition has the same reason."""

    condition: Annotated[str, OneOf("ConditionType")] = ""
    thresholds: tuple[ThresholdReading, ...] = ()
    """The thresholds that belong to this condition."""


class NodeHasInsufficientMemory(ConditionEvent, frozen=True):
    """A memory threshold is met, so MemoryPressure has become True."""

    title = "Memory pressure"
    severity = Level.WARNING
    shows_pressure = True


class NodeHasSufficientMemory(ConditionEvent, frozen=True):
    """No memory threshold is met, so MemoryPressure has become False."""

    title = "Memory pressure ended"


class NodeHasDiskPressure(ConditionEvent, frozen=True):
    """A disk threshold is met, so DiskPressure has become True."""

    title = "Disk pressure"
    severity = Level.WARNING
    shows_pressure = True


class NodeHasNoDiskPressure(ConditionEvent, frozen=True):
    """No disk threshold is met, so DiskPressure has become False."""

    title = "Disk pressure ended"


class NodeHasInsufficientPID(ConditionEvent, frozen=True):
    """A PID threshold is met, so PIDPressure has become True."""

    title = "PID pressure"
    severity = Level.WARNING
    shows_pressure = True


class NodeHasSufficientPID(ConditionEvent, frozen=True):
    """No PID threshold is met, so PIDPressure has become False."""

    title = "PID pressure ended"


class ThresholdEvent(SignalEvent, frozen=True, kw_only=True):
    """An event about a met threshold. Amounts are in the unit of `signal`."""

    resource: Annotated[str, OneOf("Resource")] = ""
    available: Number | None = None
    """The reading of the signal, in its unit."""
    threshold: int | None = None
    """The absolute amount of `value`, in the signal's unit."""
    value: str = ""
    """The threshold as configured, such as `10%`."""
    hard: bool | None = None
    """The threshold has no grace period."""


class EvictionThresholdMet(ThresholdEvent, frozen=True):
    """A threshold is due, so the evictor begins to reclaim its resource."""

    title = "Threshold met"
    severity = Level.WARNING
    shows_pressure = True


class WouldEvict(ThresholdEvent, frozen=True, kw_only=True):
    """`observe` mode leaves `pod` running, although a threshold or its `restartAbove` is met."""

    title = "Would evict"
    severity = Level.WARNING
    notification = "wouldEvict"
    incident_nouns = ("would-be eviction", "would-be evictions")
    in_home_assistant = True
    shows_pressure = True

    restart_above: IfSet[str | None] = None
    """Set if it would be restarted, in which case the event describes no threshold."""
    pod: PodReference | None = None
    """The workload that `act` mode would stop or restart."""
    offender: IfSet[Offender | None] = None
    growth: IfSet[CauseGrowth | None] = None

    @property
    def inapplicable_keys(self) -> tuple[str, ...]:
        is_restart = self.restart_above is not None
        return ("resource", "available", "threshold", "value", "hard") if is_restart else ()


class RankedConsumer(Struct, frozen=True, kw_only=True):
    """One of the largest workloads in the ranking."""

    pod: str
    """Its `namespace/name`."""
    usage: Number | None
    """What it uses, in the signal's unit. None if that is not measured."""
    verdict: Annotated[str, OneOf("Verdict")]


class GrowingWorkload(Struct, frozen=True, kw_only=True, rename="camel"):
    """A workload that is filling a disk. Amounts are bytes or inodes."""

    pod: str
    """Its `namespace/name`."""
    grown: Number
    seconds: float
    per_second: float


class NothingLeftToEvict(ThresholdEvent, frozen=True, kw_only=True):
    """A threshold is met, and no workload can be evicted for it."""

    title = "Nothing to evict"
    severity = Level.ERROR
    notification = "unrelieved"
    incident_nouns = ("unrelieved shortage", "unrelieved shortages")
    in_home_assistant = True

    consumers: tuple[RankedConsumer, ...] = ()
    """The largest workloads."""
    shortfall: IfSet[Shortfall | None] = None
    processes: IfSet[tuple[HostProcess, ...] | None] = None
    """With a `shortfall` of memory or PIDs, the largest host processes."""
    lost: IfSet[Number | None] = None
    """What a disk has lost in `lost_seconds`, in bytes or inodes."""
    lost_seconds: IfSet[float | None] = None
    """The time between the two scans that measured `lost`."""
    lost_unattributed: IfSet[Number | None] = None
    """The part of `lost` that no workload in `growing` took."""
    growing: IfSet[tuple[GrowingWorkload, ...] | None] = None
    """The workloads that fill the disk, fastest first."""
    used: IfSet[Number | None] = None
    """The usage of a disk, in bytes or inodes."""
    unattributed: IfSet[Number | None] = None
    """The part of `used` that belongs to no workload."""
    kept: IfSet[tuple[Kept, ...]] = ()
    """What the cleanup has kept because of a setting."""
    writer: IfSet[str] = ""
    """The workload that is confirmed to fill the disk."""
    offender: IfSet[Offender | None] = None
    why: str = ""
    """Why nothing is evicted, with any remedy. Empty in earlier releases."""
    held: IfSet[tuple[str, ...]] = ()
    """The first few workloads that a hold covers."""

    @property
    def mirrors_problem(self) -> bool:
        return True

    @property
    def culprit(self) -> str:
        """The workload or host process that causes the pressure; empty if none is known."""
        cause = self.shortfall.cause if self.shortfall else None
        return self.writer or (
            f"{cause.pod.namespace}/{cause.pod.name}" if cause and cause.pod else ""
        )


class EvictionDidNotHelp(SignalEvent, frozen=True, kw_only=True):
    """Workloads were stopped in vain for the sake of another."""

    title = "Stop did not help"
    severity = Level.WARNING
    notification = "unrelieved"
    is_always_news = True

    pod: PodReference | None = None
    victims: tuple[PodReference, ...] = ()
    time: Timestamp | None = None
    until: Timestamp | None = None
    outcome: str = ""
    cause: Cause | None = None
    starved_percent: float = 0
    usage: Number = 0
    is_short: bool = False


class GrowthAccelerated(SignalEvent, frozen=True, kw_only=True):
    """A cause of pressure grows clearly faster since other workloads yielded to it."""

    title = "Faster growth after a stop"
    severity = Level.WARNING
    notification = "unrelieved"

    pod: PodReference | None = None
    """The cause, which evictd cannot stop."""
    victims: tuple[PodReference, ...] = ()
    """The workloads that were stopped in its place."""
    before_per_second: float = 0
    """Its growth in bytes or PIDs before those stops."""
    after_per_second: float = 0
    """Its growth in bytes or PIDs since those stops."""
