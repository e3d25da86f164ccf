"""Events about node conditions, met thresholds, and pressure that evictions do not relieve.

A class with a `title` is one event, and its other class variables select where that is shown (see
`definition`). An `IfSet` field is omitted while it has its default. An *offender* describes the
workload at fault, so that a notification can advise on it. A workload *yields* to a cause if it is
stopped in the cause's place. A *hold* is an operator's command that pauses a workload's eviction
and restore.
"""

from msgspec import Struct

from evictd_schemas import Number, PodReference
from evictd_schemas.common import Timestamp
from evictd_schemas.events.cause_growth import CauseGrowth
from evictd_schemas.events.definition import EventData, IfSet, Level, SignalEvent
from evictd_schemas.events.offender import Offender
from evictd_schemas.observation import HostProcess
from evictd_schemas.orders import Kept
from evictd_schemas.relief import Cause, Shortfall


class ThresholdReading(Struct, frozen=True, kw_only=True):
    """A threshold's configured `value`, and the reading of its signal."""

    signal: str
    value: str
    available: Number | None
    met: bool


class ConditionEvent(EventData, frozen=True, kw_only=True):
    """A node `condition` has become True or False. The condition has the same reason."""

    condition: str = ""
    thresholds: tuple[ThresholdReading, ...] = ()


class NodeHasInsufficientMemory(ConditionEvent, frozen=True):
    title = "Memory pressure"
    severity = Level.WARNING
    shows_pressure = True


class NodeHasSufficientMemory(ConditionEvent, frozen=True):
    title = "Memory pressure ended"


class NodeHasDiskPressure(ConditionEvent, frozen=True):
    title = "Disk pressure"
    severity = Level.WARNING
    shows_pressure = True


class NodeHasNoDiskPressure(ConditionEvent, frozen=True):
    title = "Disk pressure ended"


class NodeHasInsufficientPID(ConditionEvent, frozen=True):
    title = "PID pressure"
    severity = Level.WARNING
    shows_pressure = True


class NodeHasSufficientPID(ConditionEvent, frozen=True):
    title = "PID pressure ended"


class ThresholdEvent(SignalEvent, frozen=True, kw_only=True):
    """An event about a met threshold. Amounts are in the unit of `signal`."""

    resource: str = ""
    available: Number | None = None
    threshold: int | None = None
    value: str = ""
    """The threshold as configured, such as `10%`."""
    hard: bool | None = None


class EvictionThresholdMet(ThresholdEvent, frozen=True):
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
    offender: IfSet[Offender | None] = None
    growth: IfSet[CauseGrowth | None] = None

    @property
    def inapplicable_keys(self) -> tuple[str, ...]:
        is_restart = self.restart_above is not None
        return ("resource", "available", "threshold", "value", "hard") if is_restart else ()


class RankedConsumer(Struct, frozen=True, kw_only=True):
    """A workload's `namespace/name`, its usage, and its verdict in the ranking."""

    pod: str
    usage: Number | None
    verdict: str


class GrowingWorkload(Struct, frozen=True, kw_only=True, rename="camel"):
    """A workload's `namespace/name`, and how much of a disk it has taken in `seconds`."""

    pod: str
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
    """What a disk has lost in `lost_seconds`. No workload in `growing` took `lost_unattributed`."""
    lost_seconds: IfSet[float | None] = None
    lost_unattributed: IfSet[Number | None] = None
    growing: IfSet[tuple[GrowingWorkload, ...] | None] = None
    used: IfSet[Number | None] = None
    """The usage of a disk, of which `unattributed` belongs to no workload."""
    unattributed: IfSet[Number | None] = None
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
    """The `victims` were stopped in vain for `pod`. The fields are those of its `Beneficiary`."""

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
    """`pod` grows clearly faster since the `victims` yielded to it. Rates are in bytes or PIDs."""

    title = "Faster growth after a stop"
    severity = Level.WARNING
    notification = "unrelieved"

    pod: PodReference | None = None
    victims: tuple[PodReference, ...] = ()
    before_per_second: float = 0
    after_per_second: float = 0
