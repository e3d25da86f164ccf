"""Events about the workers themselves: their faults, and their answers to messages.

A class with a `title` is one event, and its other class variables select where that is shown (see
`definition`). An `IfSet` field is omitted while it has its default. "Wish" is the wire name of an
operator command.
"""

from typing import Annotated

from msgspec import Struct, field

from evictd_schemas import OperatorCommandStatus, PodReference
from evictd_schemas.common import OneOf
from evictd_schemas.events.definition import EventData, IfSet, Level, SignalEvent


class SourceFailed(EventData, frozen=True, kw_only=True):
    """The collector cannot read one of its sources. If that lasts, it is an open problem."""

    title = "Reading failed"
    severity = Level.ERROR

    source: str = ""
    """What it tried to read, such as a runtime or a signal's file."""
    cause: str = ""
    """The error, in words."""


class ObservationStale(EventData, frozen=True, kw_only=True):
    """No sample has arrived for several intervals."""

    title = "Samples stopped"
    severity = Level.WARNING

    sequence: int = 0
    """That of the last observation."""
    interval_seconds: float | None = None
    """The sampling interval that the last observation announced."""


class ProtectionDegraded(SignalEvent, frozen=True, kw_only=True):
    """The collector has found a problem, or the responder cannot set a workload's OOM score."""

    title = "Protection degraded"
    severity = Level.WARNING
    notification = "degraded"

    signal: IfSet[str | None] = None
    pod: IfSet[PodReference | None] = None
    """The workload whose OOM score cannot be set."""
    permanent: IfSet[bool | None] = None
    """Whether the collector's problem is a limitation of the host, which is notified only once."""


class WishAnswered(EventData, frozen=True, kw_only=True):
    """An operator command has changed its state."""

    title = "Operator command"

    command: OperatorCommandStatus | None = field(name="wish", default=None)
    warning: IfSet[str] = ""
    """Set while a hold covers no workload."""


class FieldProblem(Struct, frozen=True, kw_only=True):
    """One invalid field of a message."""

    field: str
    """Its path, such as `spec.intent`, or `$` for the whole payload."""
    reason: str
    """Why it is invalid, with any remedy."""


class MessageRejected(EventData, frozen=True, kw_only=True):
    """A message is invalid, and has changed nothing."""

    title = "Message rejected"
    severity = Level.WARNING

    topic: str = ""
    """Where the message was published."""
    field: str = ""
    """That of the first problem."""
    problems: tuple[FieldProblem, ...] = ()
    """Up to 100 errors in the message."""
    suppressed: IfSet[int] = 0
    """The number of earlier rejections that were not reported."""


class MessageIgnored(EventData, frozen=True, kw_only=True):
    """A message, or a part of it, had no effect."""

    title = "Message ignored"
    severity = Level.WARNING

    topic: str = ""
    """Where the message was published."""
    cause: Annotated[str, OneOf("IgnoreCause")] = ""
