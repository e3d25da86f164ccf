"""The inputs of the evictor's step function, beside those that the eviction manager defines.

Each input carries the complete state of its subject, so delivering it twice is harmless.
"""

from msgspec import Struct

from evictd.core.usage.history import UsageHistories
from evictd.rules.eviction_manager.inputs import (
    EvictionUpdate,
    OrderStatusUpdate,
    PressureUpdate,
    RequestStatusUpdate,
    RetainedRequest,
)
from evictd_schemas import Decision, OperatorCommand, Registration, Stopped


class CommandUpdate(Struct, frozen=True, kw_only=True):
    """An operator command (Hold, Restore or Forget), identified by its topic.

    `command` is None once the command has been cleared.
    """

    topic: str
    command: OperatorCommand | None


class StoppedUpdate(Struct, frozen=True, kw_only=True):
    """The record of a workload stopped by evictd; None once it runs again or was removed."""

    namespace: str
    name: str
    stopped: Stopped | None


class FileHoldsUpdate(Struct, frozen=True, kw_only=True):
    """The holds (an operator's pauses of evictions) that the responder has read from a file."""

    holds: tuple[OperatorCommand, ...]


class ReportedUpdate(Struct, frozen=True, kw_only=True):
    """The workloads for which the responder reports a problem: their UIDs by `namespace/name`.

    Such a workload should run but is down, or is a proxy that may use outdated addresses.
    """

    uids: dict[str, str]


class RegistrationUpdate(Struct, frozen=True, kw_only=True):
    """The registration of the responder `name`; None once cleared."""

    name: str
    registration: Registration | None


class SavedUsage(Struct, frozen=True, kw_only=True):
    """The usage history that a previous evictor process saved."""

    histories: UsageHistories


class RecoveredState(Struct, frozen=True, kw_only=True):
    """The retained Decision and requests read at startup."""

    decision: Decision | None
    requests: tuple[RetainedRequest, ...] = ()


class NodeRemoved(Struct, frozen=True, kw_only=True):
    """A remote node has stopped reporting, so the evictor must clear its messages for that node."""


type EvictorInput = (
    PressureUpdate
    | EvictionUpdate
    | RequestStatusUpdate
    | OrderStatusUpdate
    | CommandUpdate
    | FileHoldsUpdate
    | StoppedUpdate
    | RegistrationUpdate
    | ReportedUpdate
    | SavedUsage
    | RecoveredState
    | NodeRemoved
)
