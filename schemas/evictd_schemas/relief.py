"""The expected and actual benefit of memory and PID evictions. Amounts are bytes or PIDs."""

from typing import Annotated

from msgspec import Struct

from evictd_schemas.common import Moment, Number, OneOf, PodReference, Timestamp
from evictd_schemas.pressure import ThresholdStatus
from evictd_schemas.processes import WorkloadProcess


class Cause(Struct, frozen=True, kw_only=True, rename="camel"):
    """Growth that explains pressure. Amounts are bytes or PIDs."""

    pod: PodReference | None
    """A workload, or a host process as `host/NAME-PID`. None if the growth is outside all
    workloads, and no single process explains it.
    """
    before: int
    """Its baseline usage."""
    usage: int
    """Its usage after the growth."""
    seconds: float
    """The time that the growth took."""
    replicas: int = 0
    """How many replicas of its service have grown; 0 if it grew alone."""
    service_growth: int = 0
    """The total growth of those replicas; 0 if it grew alone."""


class SuspectedLeak(Struct, frozen=True, kw_only=True, rename="camel"):
    """A workload or host process that has kept growing. Amounts are bytes or PIDs."""

    pod: PodReference
    """The workload, or the host process as `host/NAME-PID`."""
    signal: str
    """The signal that the growth lowers."""
    before: int
    """Its usage when the growth began."""
    usage: int
    """Its usage now."""
    seconds: float
    """How long it has been growing."""
    expected_time: Timestamp
    """When it reaches `limit` at this rate, or else when `signal` meets its hard threshold."""
    limit: int | None = None
    """Its own limit, if it reaches that first."""


class StuckWorkload(Struct, frozen=True, kw_only=True, rename="camel"):
    """A workload that its own limit of memory or PIDs keeps from working."""

    pod: PodReference
    """The instance that hangs."""
    signal: str
    """Tells whether the limit is one of memory or of PIDs."""
    limit: int
    """The limit in bytes or PIDs."""
    message: str
    """What was observed, in words."""


class Shortfall(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """What evictions must free to end one threshold breach, and how the victim is selected."""

    deficit: int
    """The distance to the threshold in bytes or PIDs; an estimate for a stall threshold."""
    evictable: int
    """What all measured candidates together would free."""
    growth_per_second: float = 0
    """The steady growth of all causes."""
    exempt_growth_per_second: float = 0
    """The part of that growth which no eviction can stop."""
    growing: tuple[str, ...] = ()
    """The UIDs of the candidates whose growth causes the pressure, in eviction order. If there are
    none, up to 20 that are above their median usage, which lead their priority.
    """
    restriction: str = ""
    """Why the rule spares other candidates that free less than `minimum_relief`."""
    minimum_relief: int = 0
    """What a candidate must free for the restriction not to spare it."""
    priority_limit: int | None = None
    """If set, the restriction also spares candidates of this priority or higher."""
    skips_unmeasured: bool = False
    """Candidates without statistics are not worth trying."""
    consumer: str = ""
    """The main consumer that cannot be evicted, and what the operator can do about it."""
    starved: str = ""
    """`starved_pod` and what it suffers, in words."""
    rule: Annotated[str, OneOf("Rule")] = ""
    cause: Cause | None = None
    """The growth behind the pressure, if any is known."""
    is_delayed: bool = False
    """The restriction ends by itself, and causes no `NothingLeftToEvict` event."""
    starved_pod: PodReference | None = None
    """For `psi.workload.starved`, the workload that suffers."""
    process: WorkloadProcess | None = None
    """The process of the cause that is ended, in which case no workload is stopped."""
    larger_cause: Cause | None = None
    """Growth that exceeds that of `cause`, but that no eviction can stop."""


class Relief(Struct, frozen=True, kw_only=True, rename="camel"):
    """What one eviction was expected to free, and what it did free. Amounts are bytes or PIDs."""

    pod: PodReference
    """The victim's instance."""
    signal: str
    """The signal that the eviction should raise."""
    state: Annotated[str, OneOf("ReliefState")]
    observed: Moment
    """The last sample that listed the workload or, while it is stopping, the baseline sample."""
    expected: int | None = None
    """What its stop should free. None for a workload without statistics."""
    actual: int | None = None
    """What its stop has freed. None until it has stopped."""
    free_before: int = 0
    """The free amount in the baseline sample, including swap."""
    outside_before: int = 0
    """The usage outside all workloads in the baseline sample."""
    outside_growth_per_second: float = 0
    """How fast that usage was growing."""
    rule: Annotated[str, OneOf("Rule")] = ""
    """The rule that selected the victim. Empty for the rest of its group."""
    oom_killed: bool = False
    """The kernel ended the victim before evictd could."""


class Beneficiary(Struct, frozen=True, kw_only=True, rename="camel"):
    """A workload for whose sake others were stopped, and whether that has helped."""

    pod: PodReference
    """The workload that the stops were meant to help."""
    signal: str
    """The signal for which the victims were stopped."""
    victims: tuple[PodReference, ...]
    """The workloads that were stopped for it."""
    time: Timestamp
    """When the victims were stopped."""
    until: Timestamp
    """When this entry expires. Unless it is pending, nothing is stopped for it until then."""
    outcome: Annotated[str, OneOf("Fate")] = "Pending"
    cause: Cause | None = None
    """Its growth, if the victims yielded to it. None if it was starved."""
    starved_percent: float = 0
    """The share of time in which it was starved, at `time`."""
    usage: Number = 0
    """Its memory with file cache at `time`, in bytes."""
    is_short: bool = False
    """A hard threshold was met in the latest sample since."""


class ProcessEviction(Struct, frozen=True, kw_only=True, rename="camel"):
    """An attempt to relieve pressure by ending one process of a workload."""

    pod: PodReference
    """The workload, which keeps running."""
    service: str
    """Its service, which gets no further attempt for a while after a failure."""
    process: WorkloadProcess
    cause: Cause
    threshold: ThresholdStatus
    """The threshold that the attempt should relieve."""
    requested: Moment
    """The sample before the request."""
    timeout_seconds: float
    """The process must exit within this time."""
    free_floor: int
    """The process must exit before free memory and swap fall below this many bytes."""
    fallback_grace_seconds: int | None = None
    """How long the workload would have had to exit without the attempt."""
    ended: Moment | None = None
    """The sample after the process's exit, or None while it runs."""
    outcome: Annotated[str, OneOf("ProcessOutcome")] = "Pending"
