"""Define, build and parse evictd's MQTT topics.

Each topic has one publisher. At most one worker reports an invalid message with a `MessageRejected`
event; other subscribers only count it.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from enum import StrEnum
from functools import cached_property, lru_cache
from typing import Any

from evictd_schemas.cloud_event import Event
from evictd_schemas.decision import Decision
from evictd_schemas.eviction import Eviction, EvictionRequest, Registration, Report, RequestStatus
from evictd_schemas.inventory import DiskInventory
from evictd_schemas.observation import Observation
from evictd_schemas.orders import AcceptedHolds, OperatorCommand, Order, OrderStatus, Stopped
from evictd_schemas.pressure import Pressure
from evictd_schemas.reload import ReloadRequest
from evictd_schemas.worker_status import WorkerStatus

OWN = "evictd"
"""The first level of every evictd topic, in all protocol versions."""
ROOT = f"{OWN}/v1"
SEGMENT_BYTES_MAX = 253
PAYLOAD_BYTES_MAX = 1 << 20
"""Larger payloads get a `MessageRejected` event. The broker allows 4 MiB so that evictd
sees them.
"""


class Role(StrEnum):
    """The kind of client that publishes or validates a topic.

    `REQUESTER`, `ANY_RESPONDER` and `PERSON` (an operator) can be external clients or parts of
    evictd. The topic identifies them by a `domain/key` name.
    """

    COLLECTOR = "collector"
    EVALUATOR = "evaluator"
    EVICTOR = "evictor"
    CONTROLLER = "controller"
    RESPONDER = "responder"
    GATEWAY = "gateway"
    REQUESTER = "requester"
    ANY_RESPONDER = "any responder"
    PERSON = "person"
    ANY_WORKER = "any worker"


WORKERS = (
    Role.COLLECTOR,
    Role.EVALUATOR,
    Role.EVICTOR,
    Role.CONTROLLER,
    Role.RESPONDER,
    Role.GATEWAY,
)
ALL = "all"
"""The `{worker}` topic level of a process that runs all workers on one connection."""


@dataclass(frozen=True, kw_only=True)
class Topic[M]:
    """The topic pattern of one message type.

    `writer` publishes the messages. `validator` is the worker that reports invalid ones, if any.
    """

    path: str  # relative to evictd/v1/{node}/; placeholders in braces identify the object
    message: type[M]
    writer: Role
    validator: Role | None
    retained: bool = True

    @cached_property
    def levels(self) -> tuple[str, ...]:
        """The levels of the topic pattern, without the root and the node."""
        return tuple(self.path.split("/"))

    def at(self, node: str, **names: str) -> str:
        """Build a topic from placeholder values. Raise `ValueError` for an invalid topic level."""
        filled = [names.pop(level[1:-1]) if level[0] == "{" else level for level in self.levels]
        if names:
            raise TypeError(f"topic pattern {self.path} has no level named {', '.join(names)}")
        for segment in (node, *filled):
            if (problem := segment_problem(segment)) is not None:
                raise ValueError(f"{segment!r} is not a valid topic level: {problem}")
        return "/".join((ROOT, node, *filled))

    def everywhere(self, node: str = "+", **names: str) -> str:
        """Build a subscription filter, with `+` for the node and any placeholder not given."""
        filled = (
            names.get(level[1:-1], "+") if level[0] == "{" else level for level in self.levels
        )
        return "/".join((ROOT, node, *filled))


@dataclass(frozen=True, kw_only=True)
class ParsedTopic[M]:
    """A parsed topic: its pattern (`kind`), its node and its placeholder values (`names`)."""

    kind: Topic[M]
    node: str
    names: Mapping[str, str]

    @property
    def participant(self) -> str:
        """The requester, responder or operator in the topic, such as `acme.io/drain`."""
        return f"{self.names['domain']}/{self.names['key']}"

    @property
    def namespaced_name(self) -> str:
        """The workload or Eviction in the topic, such as `shop/web`."""
        return f"{self.names['namespace']}/{self.names['name']}"


OBSERVATION = Topic(
    path="observation", message=Observation, writer=Role.COLLECTOR, validator=Role.EVALUATOR
)
DISK = Topic(path="disk", message=DiskInventory, writer=Role.COLLECTOR, validator=None)
PRESSURE = Topic(path="pressure", message=Pressure, writer=Role.EVALUATOR, validator=Role.EVICTOR)
DECISION = Topic(path="decision", message=Decision, writer=Role.EVICTOR, validator=None)
REQUEST = Topic(
    path="evictionrequests/{domain}/{key}/{namespace}/{name}",
    message=EvictionRequest,
    writer=Role.REQUESTER,
    validator=Role.CONTROLLER,
)
REQUEST_STATUS = Topic(
    path="evictionrequests/{domain}/{key}/{namespace}/{name}/status",
    message=RequestStatus,
    writer=Role.CONTROLLER,
    validator=None,
)
EVICTION = Topic(
    path="evictions/{namespace}/{name}",
    message=Eviction,
    writer=Role.CONTROLLER,
    validator=Role.RESPONDER,
)
REPORT = Topic(
    path="evictions/{namespace}/{name}/responders/{domain}/{key}",
    message=Report,
    writer=Role.ANY_RESPONDER,
    validator=Role.CONTROLLER,
)
REGISTRATION = Topic(
    path="responders/{domain}/{key}",
    message=Registration,
    writer=Role.ANY_RESPONDER,
    validator=Role.CONTROLLER,
)
ORDER = Topic(path="orders/{name}", message=Order, writer=Role.EVICTOR, validator=Role.RESPONDER)
ORDER_STATUS = Topic(
    path="orders/{name}/status", message=OrderStatus, writer=Role.RESPONDER, validator=Role.EVICTOR
)
STOPPED = Topic(
    path="stopped/{namespace}/{name}",
    message=Stopped,
    writer=Role.RESPONDER,
    validator=Role.EVICTOR,
)
OPERATOR_COMMAND = Topic(
    path="wishes/{domain}/{key}/{name}",
    message=OperatorCommand,
    writer=Role.PERSON,
    validator=Role.EVICTOR,
)
HOLDS = Topic(path="holds", message=AcceptedHolds, writer=Role.EVICTOR, validator=None)
RELOAD = Topic(
    path="reload", message=ReloadRequest, writer=Role.PERSON, validator=None, retained=False
)
EVENT = Topic(
    path="events/{worker}/{reason}",
    message=Event,
    writer=Role.ANY_WORKER,
    validator=None,
    retained=False,
)
WORKER = Topic(
    path="workers/{worker}", message=WorkerStatus, writer=Role.ANY_WORKER, validator=None
)

TOPICS: tuple[Topic[Any], ...] = (
    OBSERVATION,
    PRESSURE,
    DECISION,
    REQUEST,
    REQUEST_STATUS,
    EVICTION,
    REPORT,
    REGISTRATION,
    ORDER,
    ORDER_STATUS,
    STOPPED,
    OPERATOR_COMMAND,
    HOLDS,
    EVENT,
    WORKER,
    RELOAD,
    DISK,
)


def segment_problem(segment: str) -> str | None:
    """Return why a name is not a valid MQTT topic level, or None if it is valid."""
    if not segment:
        return "the name is empty"
    if len(segment.encode(errors="surrogatepass")) > SEGMENT_BYTES_MAX:
        return f"the name is longer than {SEGMENT_BYTES_MAX} bytes"
    if segment.startswith("$"):
        return "the name begins with $"
    if "/" in segment or "+" in segment or "#" in segment:
        return "the name contains /, + or #"
    if " " in segment or not segment.isprintable():  # No other whitespace is printable.
        return "the name contains whitespace or a control character"
    return None


def is_external(topic: str) -> bool:
    """Return whether a topic is outside both `evictd/` and the broker's `$` topics."""
    first = topic.partition("/")[0]
    return first != OWN and not first.startswith("$")


def truncate(name: str, bytes_max: int = SEGMENT_BYTES_MAX) -> str:
    """Truncate a name to `bytes_max` bytes of UTF-8 without splitting a character."""
    return name.encode()[:bytes_max].decode(errors="ignore")


def levels(participant: str) -> dict[str, str]:
    """Split a name such as `acme.io/drain` into its `domain` and `key` topic levels."""
    domain, _, key = participant.partition("/")
    return {"domain": domain, "key": key}


def parse(topic: str) -> ParsedTopic[Any] | None:
    """Parse a topic. Return None if it matches no pattern or its node name is invalid.

    An invalid node has no event topic on which a rejection could be published.
    """
    return _parse(topic)


@lru_cache(maxsize=16)  # Every listener parses the topic of each message.
def _parse(topic: str) -> ParsedTopic[Any] | None:
    parts = topic.split("/")
    if parts[:2] != ROOT.split("/") or len(parts) < 4:
        return None
    node, rest = parts[2], tuple(parts[3:])
    if segment_problem(node) is not None:
        return None
    for kind in TOPICS:
        if kind.levels[0] == rest[0] and (names := _match(kind.levels, rest)) is not None:
            return ParsedTopic(kind=kind, node=node, names=names)
    return None


def _match(pattern: tuple[str, ...], levels: tuple[str, ...]) -> dict[str, str] | None:
    if len(pattern) != len(levels):
        return None
    names = {}
    for expected, level in zip(pattern, levels, strict=True):
        if expected[0] == "{":
            names[expected[1:-1]] = level
        elif expected != level:
            return None
    return names


def matches(topic_filter: str, topic: str) -> bool:
    """Return whether a topic matches an MQTT subscription filter with `+` and `#` wildcards."""
    return _levels_match(iter(topic_filter.split("/")), iter(topic.split("/")))


def _levels_match(wanted: Iterator[str], levels: Iterator[str]) -> bool:
    for expected in wanted:
        if expected == "#":
            return True
        level = next(levels, None)
        if level is None or expected not in ("+", level):
            return False
    return next(levels, None) is None
