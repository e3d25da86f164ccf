"""Events about the kernel's OOM killer, and about the OOM scores that direct it.

A class with a `title` is one event, and its other class variables select where that is shown (see
`definition`). An `IfSet` field is omitted while it has its default. An *offender* describes the
workload at fault, so that a notification can advise on it.
"""

from typing import Annotated

from evictd_schemas import Cause, PodReference
from evictd_schemas.common import OneOf
from evictd_schemas.events.definition import EventData, IfSet, Level, ReportRole, SignalEvent
from evictd_schemas.events.offender import Offender
from evictd_schemas.integrations import NotificationKind


class SystemOOM(EventData, frozen=True, kw_only=True):
    """The kernel's OOM killer has killed processes."""

    title = "Killed by the kernel"
    severity = Level.ERROR
    notification = "oomKill"
    report_role = ReportRole.ACTION
    has_advice = True
    incident_nouns = ("kernel kill", "kernel kills")
    in_home_assistant = True

    killed: int = 0
    victims: tuple[PodReference, ...] = ()
    """`pod`, unless it is only `likely`."""
    pod: PodReference | None = None
    likely: bool = False
    ended: bool = False
    limit: str = "unknown"
    limit_bytes: int | None = None
    repeated: bool = False
    """It belongs to a loop, which `OOMKillLoop` reports."""
    offender: IfSet[Offender | None] = None

    @property
    def is_at_own_limit(self) -> bool:
        return self.limit == "workload"

    @property
    def notification_kind(self) -> NotificationKind | None:
        return None if self.repeated else self.notification


class OOMKillLoop(SignalEvent, frozen=True, kw_only=True):
    """The kernel keeps killing processes of one workload."""

    title = "Repeated kernel kills"
    severity = Level.ERROR
    notification = "oomKill"
    report_role = ReportRole.ACTION

    pod: PodReference | None = None
    """The workload's latest instance that lost a process."""
    processes: int = 0
    """The number of processes killed in `seconds`."""
    seconds: float = 0
    """The length of the period that was counted."""
    limit: Annotated[str, OneOf("Limit")] = "unknown"
    remedy: str = ""
    """What the operator can do, in words."""


class OOMScoreRaised(SignalEvent, frozen=True, kw_only=True):
    """The kernel will kill the cause of memory pressure first."""

    title = "OOM score raised"
    severity = Level.WARNING

    pod: PodReference | None = None
    """The workload, or the host process as `host/NAME-PID`."""
    processes: int = 0
    """The number of processes whose score was raised."""
    cause: Cause | None = None
    unit: IfSet[str] = ""
    """The systemd service of a host process."""


class OOMScoreRestored(SignalEvent, frozen=True, kw_only=True):
    """A former cause of memory pressure has its own OOM score again."""

    title = "OOM score restored"

    pod: PodReference | None = None
    """The workload, or the host process as `host/NAME-PID`."""
    processes: int = 0
    """The number of processes whose score was reset."""
