"""Side effects that pure step functions return, and the outcomes of stops and starts.

The worker journals effects with its state and may execute them again after a crash, so each is
idempotent: a publish carries the complete latest value, an event keeps its ID, and a stop rechecks
the UID. Every runtime reports the same outcome types.
"""

from enum import StrEnum

from msgspec import Struct

from evictd.core import structs
from evictd_schemas import (
    Decision,
    DiskInventory,
    Event,
    Eviction,
    EvictionRequest,
    Observation,
    Order,
    OrderStatus,
    Pod,
    PodReference,
    Pressure,
    Report,
    RequestStatus,
    Stopped,
    WorkerStatus,
)
from evictd_schemas.orders import RestoreWait
from evictd_schemas.values.eviction import RetryCause


class StopResult(StrEnum):
    """The result of a stop attempt. The first three mean that the workload instance has ended."""

    GONE = "gone"
    """The workload was stopped, and the runtime confirmed its exit."""
    NOT_FOUND = "not found"
    """No workload with that name exists any more."""
    OTHER_UID = "other uid"
    """The targeted instance has ended, and a new instance has taken its name."""
    REFUSED = "refused"
    """The workload is protected, managed by another system, or part of evictd."""
    FAILED = "failed"
    """The stop failed or the runtime was unreachable. The workload may still be running."""
    TERMINATING = "terminating"
    """Kubernetes accepted the pod's eviction. Repeating the stop waits for the pod to terminate."""


class StopOutcome(Struct, frozen=True, kw_only=True):
    """The result of a stop, with details in `why`: refusal reason, signal sent or exit code."""

    result: StopResult
    why: str = ""
    killed: bool = False
    """The workload was ended by SIGKILL, and so may have lost work."""

    @property
    def ended(self) -> bool:
        """Whether the workload instance has terminated, even if evictd did not stop it."""
        return self.result in {StopResult.GONE, StopResult.NOT_FOUND, StopResult.OTHER_UID}


class PodEvictionOutcome(StopOutcome, frozen=True, kw_only=True):
    """The result of stopping a Kubernetes pod. `pod` is set if its name still exists afterwards."""

    pod: Pod | None = None
    cause: RetryCause = RetryCause.REFUSED
    retry_after_seconds: float = 0.0


class StartResult(StrEnum):
    """The result of an attempt to restore a workload. The first two mean that it is running."""

    STARTED = "started"
    """The workload was started, and the runtime confirmed that it is running."""
    RUNNING = "running already"
    """The workload, or a replacement with the same name, was already running."""
    NOT_FOUND = "not found"
    """The workload has been removed, so there is nothing to start."""
    REFUSED = "refused"
    """The runtime does not support starting this workload."""
    UNASKED = "unasked"
    """The runtime did not respond. No start was attempted, so this is not a workload failure."""
    FAILED = "failed"
    """The runtime attempted the start, and it failed."""
    DEFERRED = "deferred"
    """A restart would have taken a stopped workload's address, and is left to the evictor."""


class StartOutcome(Struct, frozen=True, kw_only=True):
    """The result of a start attempt, with a human-readable explanation in `why`."""

    result: StartResult
    why: str = ""
    addresses: dict[str, str] = {}
    """As in the new instance's pod, if the runtime knows them already."""
    replacement_id: str = ""
    """The runtime ID, if the workload was recreated while it was stopped."""
    wait: RestoreWait | None = None
    """Set if no start was attempted because it is not wanted, which is no failure."""

    @property
    def runs(self) -> bool:
        """Whether the workload is running, even if evictd did not start it."""
        return self.result in {StartResult.STARTED, StartResult.RUNNING}


type OwnedMessage = (
    Observation
    | DiskInventory
    | Pressure
    | Decision
    | EvictionRequest
    | RequestStatus
    | Eviction
    | Report
    | Order
    | OrderStatus
    | Stopped
    | WorkerStatus
)
"""The message types that evictd workers publish as state."""


class Publish(Struct, frozen=True, kw_only=True, tag="Publish"):
    """Publish the complete latest value of an object that this worker owns.

    `topic` comes from `evictd_schemas.topics`. The publisher sets `epoch` and `rev` and skips
    unchanged messages.
    """

    topic: str
    message: OwnedMessage


class Retract(Struct, frozen=True, kw_only=True, tag="Retract"):
    """Delete a retained message by publishing an empty payload."""

    topic: str


class Emit(Struct, frozen=True, kw_only=True, tag="Emit"):
    """Publish an event. Delivery is at least once, and duplicates have the same ID."""

    topic: str
    event: Event


class WakeAt(Struct, frozen=True, kw_only=True, tag="WakeAt"):
    """Ask for the worker's step function to be called with a `Tick` at this boot-clock time.

    Each node or eviction target has one timer, so this replaces its previous one.
    """

    boot_seconds: float


class Stop(Struct, frozen=True, kw_only=True, tag="Stop"):
    """Stop a workload after rechecking its UID. The outcome becomes an input to a later step.

    `grace_seconds` is the time between SIGTERM and SIGKILL. None uses the workload's own grace
    period.
    """

    pod: PodReference
    grace_seconds: int | None
    signal: str | None = None
    """The eviction signal that caused the stop, saved in the `Stopped` record."""


class SaveToHistory(Struct, frozen=True, kw_only=True, tag="Keep"):
    """Save a finished Eviction to the history.

    The journal writes it in the step's transaction. Saving the same UID again adds no duplicate.
    """

    eviction: Eviction


class Tick(Struct, frozen=True, kw_only=True, tag="Tick"):
    """The step input delivered when a `WakeAt` timer fires. Every step function accepts it."""


BusEffect = Publish | Retract | Emit | WakeAt
type BusEffects = tuple[BusEffect, ...]
ControllerEffect = BusEffect | SaveToHistory


def has_revision(message: OwnedMessage) -> bool:
    """Return whether the message's type has the fields `epoch` and `rev`."""
    return "rev" in type(message).__struct_fields__


def with_revision[M: OwnedMessage](message: M, epoch: int, rev: int) -> M:
    """Return a copy of a message for which `has_revision` holds, which mypy cannot express."""
    return structs.replace(message, epoch=epoch, rev=rev)  # type: ignore[arg-type]


def without_revision[M: OwnedMessage](message: M) -> M:
    """Zero `epoch` and `rev` so that messages with the same content compare equal."""
    return with_revision(message, 0, 0) if has_revision(message) else message


class Assigned(Struct, frozen=True, kw_only=True, tag="Assigned"):
    """Notifies the responder logic of a pod's latest Eviction object; None if it was deleted."""

    eviction: Eviction | None
