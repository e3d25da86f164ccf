"""The base classes of event definitions, and the lookup of a definition by its reason.

An event's *reason* is its name, such as `Evicted`. An *offender* is the service that caused it. An
*open problem* is a lasting fault that evictd lists, and notifies, separately from events.
"""

from enum import Enum, IntEnum, auto
from typing import Annotated, ClassVar

from msgspec import Struct

from evictd_schemas.events.offender import Offender
from evictd_schemas.integrations import NotificationKind

type IfSet[T] = Annotated[T, "if set"]  # msgspec cannot decode an alias of a bare parameter
"""Marks a field that is left out of the payload while it has its default."""

DEFINITIONS: dict[str, type[EventData]] = {}
"""Every event's class by its reason."""


class Level(IntEnum):
    """A log level, with the number that `logging` has for it."""

    INFO = 20
    WARNING = 30
    ERROR = 40


class ReportRole(Enum):
    """How `evictd report` lists an event."""

    FINDING = auto()
    """Once per period of pressure, unless it has freed space or concerns a workload's own limit."""
    ACTION = auto()
    """Every time."""
    OUTCOME = auto()
    """Every time, under the period of pressure in which the eviction was requested."""


class EventData(Struct, frozen=True, kw_only=True, rename="camel"):
    """The `data` of an event. A subclass that sets `title` defines the event that it is named for.

    Every field needs a default, which a consumer sees if the field is missing or malformed. The
    log, `evictd get events` and the dashboard's list show every event, and the class variables
    select its other consumers.
    """

    reason: ClassVar[str]
    """The name of the class, which is part of the topic and so can never change."""
    title: ClassVar[str]
    restart_title: ClassVar[str] = ""
    """The title of an occurrence that `is_restart`."""
    severity: ClassVar[Level] = Level.INFO
    """The level at which it is logged."""
    notification: ClassVar[NotificationKind | None] = None
    """The entry of `notifications.events` that enables its notification; None if it has none."""
    is_always_news: ClassVar[bool] = False
    """Each one is notified. Otherwise `repeatInterval` applies to those with the same subject."""
    has_advice: ClassVar[bool] = False
    """Its wording suggests a setting for the offender, so the notice of a repeat adds none."""
    report_role: ClassVar[ReportRole | None] = None
    """How `evictd report` lists it; None if it does not."""
    incident_nouns: ClassVar[tuple[str, str]] = ("warning", "warnings")
    """What `evictd report` says that its offender has caused, in the singular and the plural."""
    in_home_assistant: ClassVar[bool] = False
    metric_outcome: ClassVar[str | None] = None
    """The `outcome` under which the metric `evictd_evictions_total` counts it, if any."""
    shows_pressure: ClassVar[bool] = False
    """The dashboard's summary of the last day can name it as the latest pressure event."""
    ends_stop: ClassVar[bool] = False
    """The dashboard's history shows it as the end of its subject's eviction."""

    message: str = ""
    """A text for people. Its wording can change, so no code may parse it."""

    def __init_subclass__(cls) -> None:
        if "title" in vars(cls):
            cls.reason = cls.__name__
            if DEFINITIONS.setdefault(cls.reason, cls) is not cls:
                raise TypeError(f"the event {cls.reason} is defined twice")

    @property
    def log_level(self) -> Level:
        """The level for this occurrence."""
        return self.severity

    @property
    def notification_kind(self) -> NotificationKind | None:
        """The kind of notification for this occurrence, or None if it deserves none."""
        return self.notification

    @property
    def mirrors_problem(self) -> bool:
        """Whether an open problem says the same, except on a demo node."""
        return False

    @property
    def is_in_report(self) -> bool:
        """Whether `evictd report` lists this occurrence."""
        return self.report_role is not None

    @property
    def is_restart(self) -> bool:
        """Whether this occurrence is the stop or the start of a restart."""
        return False

    @property
    def is_routine(self) -> bool:
        """Whether the text format of the log leaves this occurrence out."""
        return False

    @property
    def offenders(self) -> tuple[Offender, ...]:
        """The services that caused this occurrence: that of the field `offender`, if it has one."""
        offender: Offender | None = getattr(self, "offender", None)
        return () if offender is None else (offender,)

    @property
    def inapplicable_keys(self) -> tuple[str, ...]:
        """The keys that the payload lacks, for an event that has two forms."""
        return ()


class SignalEvent(EventData, frozen=True, kw_only=True):
    """An event that may concern a signal. The report lists it if it names one, or an offender."""

    report_role: ClassVar[ReportRole | None] = ReportRole.FINDING

    signal: str | None = None
    """The signal that it concerns, such as `memory.available`. None if it concerns none."""

    @property
    def is_in_report(self) -> bool:
        return self.report_role is not None and (self.signal is not None or bool(self.offenders))


class UnknownEvent(SignalEvent, frozen=True, kw_only=True):
    """An event from another program or a later release. `reason` is empty if it has none."""

    reason: str = ""  # type: ignore[misc]  # varies, so it is a field here
    offender: IfSet[Offender | None] = None


def find_definition(reason: str) -> type[EventData]:
    """Return the class of the event with this reason, or else `UnknownEvent`."""
    return DEFINITIONS.get(reason, UnknownEvent)


def event_title(reason: str, *, is_restart: bool = False) -> str:
    """Return the title of an event. A reason from another program or release keeps its name."""
    if (definition := DEFINITIONS.get(reason)) is None:
        return reason
    return definition.restart_title if is_restart else definition.title
