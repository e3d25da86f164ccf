"""Events about the course of an eviction, from its request through its responders to its end.

An *Eviction* runs the responders of one workload, its *target*, in order. A class with a `title` is
one event, and its other class variables select where that is shown (see `definition`). An `IfSet`
field is omitted while it has its default.
"""

from enum import StrEnum
from typing import Annotated, ClassVar

from evictd_schemas import PodReference
from evictd_schemas.common import OneOf, Timestamp
from evictd_schemas.events.cause_growth import CauseGrowth
from evictd_schemas.events.definition import EventData, IfSet, Level, ReportRole, SignalEvent
from evictd_schemas.events.offender import Offender
from evictd_schemas.eviction import Forced
from evictd_schemas.integrations import NotificationKind
from evictd_schemas.values.decision import ProcessOutcome
from evictd_schemas.values.eviction import DEFAULT_RESPONDER, ConditionReason


class Outlook(StrEnum):
    """Whether and how an evicted workload runs again."""

    AUTOMATIC = "auto"
    """evictd starts it as soon as it can."""
    BACK_OFF = "backOff"
    """evictd starts it after a wait, which the event's `back_off` explains."""
    MANUAL = "manual"
    """The workload stays stopped until an operator acts."""
    EXTERNAL = "external"
    """Its next instance is up to an orchestrator, or to whatever ended it before evictd could."""


class EvictionRequested(SignalEvent, frozen=True, kw_only=True):
    """The controller has accepted a request. Only a dry run for pressure is notified."""

    title = "Eviction requested"
    notification = "wouldEvict"
    report_role = ReportRole.ACTION

    node: str = ""
    """The same as in the topic."""
    requester: str = ""
    """Its `{domain}/{key}`, such as `evictd.io/node-pressure`."""
    request: str = ""
    """The last level of the request's topic."""
    type: Annotated[str, OneOf("RequestType")] = ""
    dry_run: bool = False
    """The request stops nothing."""
    offender: IfSet[Offender | None] = None
    growth: IfSet[CauseGrowth | None] = None

    @property
    def notification_kind(self) -> NotificationKind | None:
        return self.notification if self.dry_run and self.signal is not None else None


class RequesterWithdrew(EventData, frozen=True, kw_only=True):
    """One requester no longer wants an eviction, which continues for others.

    The last withdrawal causes `EvictionCanceled` instead.
    """

    title = "Requester withdrew"

    node: str = ""
    eviction: str = ""
    dry_run: bool = False
    drain: IfSet[str | None] = None
    requester: str = ""
    """The `{domain}/{key}` of the one that has withdrawn."""
    requesters: tuple[str, ...] = ()
    """Those that still want the eviction."""


class RespondersOmitted(EventData, frozen=True, kw_only=True):
    """Some responders select the target, but do not fit in the chain of its new Eviction."""

    title = "Responders omitted"
    severity = Level.WARNING

    node: str = ""
    eviction: str = ""
    dry_run: bool = False
    drain: IfSet[str | None] = None
    responders: tuple[str, ...] = ()
    """The first few that are left out."""


class ResponderEvent(EventData, frozen=True, kw_only=True):
    """An event about one responder of an Eviction."""

    node: str = ""
    eviction: str = ""
    dry_run: bool = False
    drain: IfSet[str | None] = None
    responder: str = ""
    """Its `{domain}/{key}`, such as `acme.io/drain`."""


class ResponderTransition(ResponderEvent, frozen=True, kw_only=True):
    """A responder has changed its state. The fields are those of its status."""

    interrupted_reason: str | None = None
    deadline_time: Timestamp | None = None
    report: str = ""
    """The `message` of the responder's last report."""
    failed: bool = False

    @property
    def log_level(self) -> Level:
        return Level.WARNING if self.failed else self.severity

    @property
    def is_routine(self) -> bool:
        return self.responder == DEFAULT_RESPONDER and self.log_level is Level.INFO


class ResponderActive(ResponderTransition, frozen=True):
    """It is a responder's turn to work on an Eviction."""

    title = "Responder started"


class ResponderInterrupted(ResponderTransition, frozen=True):
    """A responder has lost its turn before it completed."""

    title = "Responder interrupted"
    severity = Level.WARNING


class ResponderCompleted(ResponderTransition, frozen=True):
    """A responder has handed over to the next one, with or without success."""

    title = "Responder finished"


class ResponderStale(ResponderEvent, frozen=True, kw_only=True):
    """The active responder's heartbeats are overdue, but its deadline has not passed."""

    title = "Responder silent"
    severity = Level.WARNING

    last_sign_time: Timestamp | None = None
    """The time of its last heartbeat, or else of its activation."""


class EvictionResult(SignalEvent, frozen=True, kw_only=True):
    """An Eviction has ended. `signal` is None without pressure."""

    report_role: ClassVar[ReportRole | None] = ReportRole.OUTCOME

    node: str = ""
    """The same as in the topic."""
    eviction: str = ""
    """The Eviction's `metadata.name`, such as `pod-1-web`."""
    dry_run: bool = False
    """The Eviction is a dry run, which stops nothing."""
    drain: IfSet[str | None] = None
    """The reason of the drain that the eviction is part of."""


class Evicted(EvictionResult, frozen=True, kw_only=True):
    """The target of an Eviction has terminated."""

    title = "Evicted"
    restart_title = "Restarting"
    notification = "evicted"
    is_always_news = True
    incident_nouns = ("eviction", "evictions")
    in_home_assistant = True
    metric_outcome = "evicted"

    pod: PodReference | None = None
    """The instance that has terminated."""
    service: IfSet[str] = ""
    """Its service, if that has another name, as it does for a replica."""
    cause: IfSet[str] = ""
    """The workload or host process whose growth has caused the pressure."""
    offender: IfSet[Offender | None] = None
    growth: IfSet[CauseGrowth | None] = None
    note: IfSet[str] = ""
    """A clause about the choice, such as why the victim is not the cause itself."""
    process_failure: IfSet[str] = ""
    """How an attempt to end only one of its processes has failed."""
    request_reason: IfSet[str] = ""
    """The text of a requester other than the evictor."""
    followers: IfSet[tuple[str, ...]] = ()
    """The first few workloads that are evicted after it, because they stop together."""
    requesters: tuple[str, ...] = ()
    """The `{domain}/{key}` of each requester that wanted the eviction at its end."""
    responder: str | None = None
    """The last responder that started, or None if none did or the kernel ended the target."""
    failed_responders: tuple[str, ...] = ()
    """The responders that completed with an error."""
    interrupted_responders: tuple[str, ...] = ()
    """The responders that lost their turn while they were working."""
    skipped_responders: tuple[str, ...] = ()
    """The responders that did not get to do their work."""
    force_killed: bool = False
    """The stop ended with SIGKILL."""
    warnings: tuple[str, ...] = ()
    """Why work may have been lost; empty after a clean stop."""
    restarting: bool = False
    """It is started again at once, and `RunningAgain` follows."""
    returns_soon: IfSet[bool] = False
    """The evictor plans to restore it at once, and `Restored` follows."""
    restore: IfSet[Outlook | None] = None
    outlook: str | None = None
    """A clause that says when or how it runs again, or empty. None in earlier releases."""
    back_off: IfSet[str] = ""
    """Why its restore waits."""
    frees_space: IfSet[bool] = False
    """Under disk pressure, the stop has closed deleted files."""
    oom_killed: IfSet[bool] = False
    """The kernel's OOM killer ended it before evictd could."""
    forced: Forced | None = None
    took_seconds: float = 0
    """The time from the creation of the Eviction to its end, in whole seconds."""
    simulated: IfSet[bool] = False
    """It is on a demo node, so nothing was really stopped."""

    @property
    def is_restart(self) -> bool:
        return self.restarting or self.returns_soon


class ProcessEvicted(SignalEvent, frozen=True, kw_only=True):
    """One process has been ended. The event's subject is its workload, which keeps running."""

    title = "Process ended"
    notification = "evicted"
    is_always_news = True
    report_role = ReportRole.ACTION
    incident_nouns = ("ended process", "ended processes")
    in_home_assistant = True
    metric_outcome = "process_evicted"

    node: str = ""
    eviction: str = ""
    target: str = ""
    """The request's target, `namespace/WORKLOAD.PROGRAM-PID`."""
    service: str | None = None
    """The service of the workload that it ran in."""
    program: str | None = None
    """The name of the process, without arguments."""
    offender: IfSet[Offender | None] = None
    growth: IfSet[CauseGrowth | None] = None


class NotEvicted(EvictionResult, frozen=True, kw_only=True):
    """An Eviction has ended, and its target still runs."""

    cause: Annotated[str, OneOf("ConditionReason")] = ""
    """The reason of the Failed condition."""
    mode: Annotated[str, OneOf("Mode")] = ""
    """The node's mode, which may be why nothing was stopped."""
    round: int = 0
    """How often the whole chain ended without evicting the target before this Eviction."""


class EvictionFailed(NotEvicted, frozen=True, kw_only=True):
    """An Eviction has failed, or a request is invalid or has expired. Only pressure is notified."""

    title = "Eviction failed"
    severity = Level.ERROR
    notification = "unrelieved"
    in_home_assistant = True
    metric_outcome = "failed"

    requester: IfSet[str | None] = None
    """Set for a request, whose event has only `node` and `cause` besides."""

    @property
    def notification_kind(self) -> NotificationKind | None:
        return None if self.signal is None else self.notification

    @property
    def inapplicable_keys(self) -> tuple[str, ...]:
        return () if self.requester is None else ("signal", "eviction", "dryRun", "mode", "round")


class EvictionCanceled(NotEvicted, frozen=True):
    """An Eviction has ended because all of its requests were withdrawn."""

    title = "Eviction canceled"
    metric_outcome = "canceled"


class DryRunFinished(NotEvicted, frozen=True):
    """A dry run has passed through all of its responders, and stopped nothing."""

    title = "Dry run finished"
    report_role = None  # It adds nothing to its request.
    metric_outcome = "dry_run"


class ProcessEvictionFailed(SignalEvent, frozen=True, kw_only=True):
    """Ending one process of a workload has failed. It is not notified if an eviction follows."""

    title = "Ending a process failed"
    severity = Level.WARNING
    notification = "unrelieved"
    is_always_news = True

    pod: PodReference | None = None
    """The workload that the process ran in."""
    program: str = ""
    """The name of the process, without arguments."""
    outcome: Annotated[str, OneOf("ProcessOutcome")] = ""
    needs_operator: bool = False
    """The process was not replaced, and evictd may not restart the workload."""

    @property
    def notification_kind(self) -> NotificationKind | None:
        if self.needs_operator:
            return self.notification
        return Evicted.notification if self.outcome == ProcessOutcome.WORKLOAD_EXITED else None


class EvictionLoop(EventData, frozen=True, kw_only=True):
    """A workload or its processes were evicted a third time in an hour, not counting requests."""

    title = "Repeated evictions"
    severity = Level.WARNING
    notification = "evicted"
    is_always_news = True
    report_role = ReportRole.ACTION

    pod: PodReference | None = None
    """The instance that was evicted last."""
    evictions: int = 0
    """Their number in `seconds`."""
    seconds: float = 0
    """The length of the period that was counted."""
    owner: IfSet[str] = ""
    """On Kubernetes, the owner of the evicted pods."""
    service: IfSet[str | None] = None
    """Set if single processes of this service were ended."""


def find_failure_event(cause: str) -> type[NotEvicted]:
    """Return the event for the reason of an Eviction's Failed condition. Not all are errors."""
    if cause == ConditionReason.CANCELED:
        return EvictionCanceled
    return DryRunFinished if cause == ConditionReason.DRY_RUN else EvictionFailed
