"""Events about the workers themselves: their faults, and their answers to messages.

A class with a `title` is one event, and its other class variables select where that is shown (see
`definition`). An `IfSet` field is omitted while it has its default. "Wish" is the wire name of an
operator command.
"""

from msgspec import Struct, field

from evictd_schemas import OperatorCommandStatus, PodReference
from evictd_schemas.events.definition import EventData, IfSet, Level, SignalEvent


class SourceFailed(EventData, frozen=True, kw_only=True):
    """The collector cannot read a `source`. If that lasts, it is an open problem."""

    title = "Reading failed"
    severity = Level.ERROR

    source: str = ""
    cause: str = ""


class ObservationStale(EventData, frozen=True, kw_only=True):
    """No sample has arrived for several intervals after the one with this `sequence`."""

    title = "Samples stopped"
    severity = Level.WARNING

    sequence: int = 0
    interval_seconds: float | None = None


class ProtectionDegraded(SignalEvent, frozen=True, kw_only=True):
    """The collector has found a problem, or the responder cannot set the OOM score of `pod`."""

    title = "Protection degraded"
    severity = Level.WARNING
    notification = "degraded"

    signal: IfSet[str | None] = None
    pod: IfSet[PodReference | None] = None
    permanent: IfSet[bool | None] = None
    """Whether the collector's problem is a limitation of the host, which is notified only once."""


class WishAnswered(EventData, frozen=True, kw_only=True):
    """An operator command has changed its state."""

    title = "Operator command"

    command: OperatorCommandStatus | None = field(name="wish", default=None)
    warning: IfSet[str] = ""


class FieldProblem(Struct, frozen=True, kw_only=True):
    """The path of a field in a message, and why it is invalid."""

    field: str
    reason: str


class MessageRejected(EventData, frozen=True, kw_only=True):
    """The message on `topic` is invalid. `field` is that of the first problem."""

    title = "Message rejected"
    severity = Level.WARNING

    topic: str = ""
    field: str = ""
    problems: tuple[FieldProblem, ...] = ()
    suppressed: IfSet[int] = 0
    """The number of earlier rejections that were not reported."""


class MessageIgnored(EventData, frozen=True, kw_only=True):
    """The message on `topic`, or a part of it, had no effect."""

    title = "Message ignored"
    severity = Level.WARNING

    topic: str = ""
    cause: str = ""
