"""The evictor's warnings about workloads and disks. A warning stops nothing.

A class with a `title` is one event, and its other class variables select where that is shown (see
`definition`). An `IfSet` field is omitted while it has its default. An *offender* describes the
workload at fault, so that a notification can advise on it. A *writer* is a workload that fills a
disk.
"""

from evictd_schemas import Number, PodReference
from evictd_schemas.common import Timestamp
from evictd_schemas.events.cause_growth import CauseGrowth
from evictd_schemas.events.definition import IfSet, Level, SignalEvent
from evictd_schemas.events.offender import Offender


class StuckAtLimit(SignalEvent, frozen=True, kw_only=True):
    """A workload's own limit keeps it from working."""

    title = "Stuck at its limit"
    severity = Level.ERROR
    incident_nouns = ("hang", "hangs")

    pod: PodReference | None = None
    limit: int | None = None
    offender: IfSet[Offender | None] = None


class LeakSuspected(SignalEvent, frozen=True, kw_only=True):
    """A workload or host process keeps growing."""

    title = "Leak suspected"
    severity = Level.WARNING
    notification = "leak"
    is_always_news = True
    in_home_assistant = True

    pod: PodReference | None = None
    before: int = 0
    usage: int = 0
    seconds: float = 0
    expected_time: Timestamp | None = None
    limit: int | None = None
    remedy: IfSet[str] = ""
    """What the operator can do, in words."""


class RestartAboveIgnored(SignalEvent, frozen=True, kw_only=True):
    """A workload is not restarted, although it is above its `restartAbove`."""

    title = "Restart level ignored"
    severity = Level.WARNING
    notification = "degraded"

    restart_above: str = ""
    """The level as configured, such as `500Mi`."""
    pod: PodReference | None = None
    """The instance that keeps running."""
    why: str = ""
    """What prevents the restart, in words."""


class DiskFilling(SignalEvent, frozen=True, kw_only=True):
    """A disk is expected to fill. The event's subject is the writer, if a workload is to blame."""

    title = "Disk filling"
    severity = Level.WARNING
    notification = "disk"
    has_advice = True
    incident_nouns = ("warning of a filling disk", "warnings of a filling disk")
    is_always_news = True
    in_home_assistant = True

    pod: PodReference | None = None
    usage: int = 0
    per_second: float = 0
    boundary: str = ""
    level: int = 0
    expected_time: Timestamp | None = None
    outcome: str = ""
    victims: IfSet[tuple[PodReference, ...]] = ()
    exemption: IfSet[str] = ""
    hard: IfSet[bool] = False
    dry_run: IfSet[bool] = False
    steered: IfSet[bool] = False
    reclaims_first: IfSet[bool] = False
    full_time: IfSet[Timestamp | None] = None
    process: IfSet[str] = ""
    service: IfSet[str] = ""
    step_seconds: IfSet[float] = 0
    logging: IfSet[bool] = False
    returns_soon: IfSet[bool] = False
    urgent: bool = False
    """Only hours are left."""
    rate: str = ""
    """The growth in words, such as `8Mi per second`."""
    outlook: str = ""
    """A clause that says what will happen, and when."""
    remedy: str = ""
    """What the operator can do, in words."""
    offender: IfSet[Offender | None] = None


class DiskFull(SignalEvent, frozen=True, kw_only=True):
    """Writes to a disk fail. The event's subject is the writer, if a workload is to blame."""

    title = "Disk full"
    severity = Level.ERROR
    notification = "unrelieved"
    is_always_news = True
    in_home_assistant = True
    shows_pressure = True
    has_advice = True
    incident_nouns = ("full disk", "full disks")

    available: Number | None = None
    """What is left, in bytes or inodes as `signal` says."""
    capacity: Number | None = None
    """The size of the disk, in the same unit."""
    growth: IfSet[CauseGrowth | None] = None
    remedy: str = ""
    """What the operator can do, in words."""
    offender: IfSet[Offender | None] = None

    @property
    def mirrors_problem(self) -> bool:
        return True
