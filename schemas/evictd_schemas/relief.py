"""The expected and actual benefit of memory and PID evictions. Amounts are bytes or PIDs."""

from msgspec import Struct

from evictd_schemas.common import Moment, Number, PodReference, Timestamp
from evictd_schemas.pressure import ThresholdStatus
from evictd_schemas.processes import WorkloadProcess


class Cause(Struct, frozen=True, kw_only=True, rename="camel"):
    """Growth that explains pressure: from the baseline (`before`) to `usage` in `seconds`.

    `pod` names a workload, or a host process as `host/NAME-PID`. It is None if the growth is
    outside all workloads, and no single process explains it.

    If several `replicas` of its service have grown, `service_growth` is their total. Otherwise both
    are 0.
    """

    pod: PodReference | None
    before: int
    usage: int
    seconds: float
    replicas: int = 0
    service_growth: int = 0


class SuspectedLeak(Struct, frozen=True, kw_only=True, rename="camel"):
    """A workload or host process that has kept growing, from `before` to `usage` in `seconds`.

    At that rate, `signal` meets its hard threshold at `expected_time`. If `limit` is set, the
    workload reaches that limit of its own first, and the time refers to it.
    """

    pod: PodReference
    signal: str
    before: int
    usage: int
    seconds: float
    expected_time: Timestamp
    limit: int | None = None


class StuckWorkload(Struct, frozen=True, kw_only=True, rename="camel"):
    """A workload that its own `limit` of memory or PIDs, as `signal` says, keeps from working."""

    pod: PodReference
    signal: str
    limit: int
    message: str


class Shortfall(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """What evictions must free to end one threshold breach, and the rule that selects the victim.

    - `rule`: `Cause`, `HeldCause`, `ExemptCause`, `Settled`, `Full`, `Starved` or `Covering`.
    - `cause`: the growth behind the pressure, if any is known.
    - `deficit`: the distance to the threshold; an estimate for a stall threshold.
    - `growth_per_second`: the steady growth of all causes. `exempt_growth_per_second` is the part
      that no eviction can stop.
    - `evictable`: what all measured candidates together would free.
    - `growing`: the UIDs of the candidates whose growth causes the pressure, in eviction order. If
      there are none, up to 20 that are above their median usage, which lead their priority.
    - `restriction`: why the rule spares other candidates that free less than `minimum_relief`.
    - `is_delayed`: the restriction ends by itself, and causes no `NothingLeftToEvict` event.
    - `priority_limit`: if set, it also spares candidates of this priority or higher.
    - `skips_unmeasured`: candidates without statistics are not worth trying.
    - `consumer`: the main consumer that cannot be evicted, and what the operator can do about it.
    - `starved`: for `psi.workload.starved`, the workload that suffers (`starved_pod`), in words.
    - `process`: the process of the cause that is ended, in which case no workload is stopped.
    - `larger_cause`: growth that exceeds that of `cause`, but that no eviction can stop.
    """

    deficit: int
    evictable: int
    growth_per_second: float = 0
    exempt_growth_per_second: float = 0
    growing: tuple[str, ...] = ()
    restriction: str = ""
    minimum_relief: int = 0
    priority_limit: int | None = None
    skips_unmeasured: bool = False
    consumer: str = ""
    starved: str = ""
    rule: str = ""
    cause: Cause | None = None
    is_delayed: bool = False
    starved_pod: PodReference | None = None
    process: WorkloadProcess | None = None
    larger_cause: Cause | None = None


class Relief(Struct, frozen=True, kw_only=True, rename="camel"):
    """What one eviction was expected to free, and what it did free.

    `state` is `Stopping`, `Releasing`, `Effective` or `Ineffective`. `expected` is None for a
    workload without statistics, and `actual` is None until it has stopped. `observed` is the last
    sample that listed the workload or, while it is stopping, the baseline sample.

    The baseline consists of the free amount (including swap), the usage outside all workloads and
    the growth of that usage. `rule` selected the victim; it is empty for the rest of its group.
    `oom_killed` means that the kernel ended the victim before evictd could.
    """

    pod: PodReference
    signal: str
    state: str
    observed: Moment
    expected: int | None = None
    actual: int | None = None
    free_before: int = 0
    outside_before: int = 0
    outside_growth_per_second: float = 0
    rule: str = ""
    oom_killed: bool = False


class Beneficiary(Struct, frozen=True, kw_only=True, rename="camel"):
    """A workload for whose sake the `victims` were stopped at `time`, and whether that has helped.

    - `outcome`: `Pending`, or why the stop did not help: `Killed`, `Ended` or `Starved`.
    - `until`: when this entry expires. Unless it is pending, nothing is stopped for it until then.
    - `cause`: its growth, if the victims yielded to it. None if it was starved.
    - `starved_percent`, `usage`: its starvation, and its memory with file cache, at `time`.
    - `is_short`: a hard threshold was met in the latest sample since.
    """

    pod: PodReference
    signal: str
    victims: tuple[PodReference, ...]
    time: Timestamp
    until: Timestamp
    outcome: str = "Pending"
    cause: Cause | None = None
    starved_percent: float = 0
    usage: Number = 0
    is_short: bool = False


class ProcessEviction(Struct, frozen=True, kw_only=True, rename="camel"):
    """An attempt to relieve a `threshold` by ending one process of the workload `pod`.

    - `outcome`: `Pending`, or why it failed: `Refused`, `StillRunning`, `StillGrowing`,
      `NotReplaced` or `WorkloadExited`. After a failure, the `service` gets no attempt for a while.
    - `requested`, `ended`: the samples before the request and after the process's exit.
    - `timeout_seconds`, `free_floor`: the process must exit within this time, and before free
      memory and swap fall below this amount.
    - `fallback_grace_seconds`: how long the workload would have had to exit without the attempt.
    """

    pod: PodReference
    service: str
    process: WorkloadProcess
    cause: Cause
    threshold: ThresholdStatus
    requested: Moment
    timeout_seconds: float
    free_floor: int
    fallback_grace_seconds: int | None = None
    ended: Moment | None = None
    outcome: str = "Pending"
