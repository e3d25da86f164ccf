"""The Decision message: the evictor's response to resource pressure, with its workload ranking."""

from msgspec import Struct, field

from evictd_schemas.common import Moment, Number, PodReference, Timestamp
from evictd_schemas.concerns import Concern
from evictd_schemas.disk import DiskDecline, ReclaimOutcome
from evictd_schemas.forecast import GrowthForecast
from evictd_schemas.relief import (
    Beneficiary,
    Cause,
    ProcessEviction,
    Relief,
    Shortfall,
    StuckWorkload,
    SuspectedLeak,
)


class RankedPod(Struct, frozen=True, kw_only=True, rename="camel"):
    """One workload in the eviction ranking, which lists the first to be evicted first.

    Amounts are in the signal's unit. `expected_relief` is the memory or PIDs that evicting it would
    free, including its group. `unhelpful` says why this candidate is skipped, if it is.

    `obstacle` is the clause of `why` that explains a verdict other than `Candidate`. `code` refines
    such a verdict: `NotOptedIn`, `OnlyAsCause` or empty.
    """

    pod: PodReference
    verdict: str
    why: str
    exceeds_request: bool | None = None
    priority: int = 0
    usage: Number | None = None
    request: Number | None = None
    over_request: Number | None = None
    expected_relief: int | None = None
    unhelpful: str | None = None
    code: str = ""
    obstacle: str = ""


class PendingRestore(Struct, frozen=True, kw_only=True, rename="camel"):
    """A workload that evictd stopped and has not restored yet.

    `why` explains what blocks the restore, and is empty if the workload is next. `next_try_time` is
    the earliest restore attempt. `falls` counts recent stops of workloads with this name.

    `obstacle` is `why` without the time that is left. Its `code` is `Operator`, `Runtime`,
    `Stopping`, `Pressure`, `Headroom`, `Memory`, `Wait`, `Recovery`, `Dependency`, `Readiness`,
    `Pacing`, `Address` or `Unwanted`. `shortage` says why the node has no room for the workload,
    even if another obstacle comes first; it is empty if there is room.
    """

    pod: PodReference
    why: str = ""
    next_try_time: Timestamp | None = None
    stop_count: int = field(name="falls", default=1)
    code: str = ""
    obstacle: str = ""
    resource_obstacle: str = field(name="shortage", default="")


class YieldedTo(Struct, frozen=True, kw_only=True, rename="camel"):
    """The cause of pressure for which a workload of lower priority was stopped.

    `changed` is when the workload was selected. `has_ended` means that the cause has exited, or
    has released what it had gained.
    """

    cause: Cause
    changed: Moment
    has_ended: bool = False


class CauseRate(Struct, frozen=True, kw_only=True, rename="camel"):
    """How fast a `cause` grew, in bytes or PIDs, just before a workload yielded to it."""

    cause: Cause
    per_second: float


class RestorePlan(Struct, frozen=True, kw_only=True, rename="camel"):
    """When an evicted workload starts again, published so that this survives a restart.

    - `leader`: the workload for whose sake `pod` is evicted, usually itself. With `is_cause`, the
      leader caused the pressure or exceeded its `restartAbove`.
    - `yielded_to`: the cause in whose place the leader is evicted, if any.
    - `starved`: the workload that the leader has starved. The restore waits for it to recover.
    - `usage_before`, `median_usage`: a cause's level before its growth, and the median of any other
      victim, in bytes or PIDs. None if unknown.
    - `median_memory`: its median memory usage, if it is evicted for another resource.
    - `wait_seconds`: a cause's back-off (see `why`), or how long another victim must fit.
    - `previous_wait_seconds`: the leader's last wait. None if this is its first eviction since it
      last ran for ten minutes.
    - `last_down_time`: when the workload was last seen stopping or stopped.
    - `optional_dependencies`: Compose dependencies that were not stopped with it. A cause does not
      wait for them.
    - `unready_dependencies`: those that failed their health check while it was still running.
    - `was_starting`: the instance had run for less than ten minutes.
    - `left_files`: it was stopped for a disk, and that did not free enough. Free space must then be
      steady for `wait_seconds`.
    - `cause_rate`: set for a leader that yields, until `GrowthAccelerated` has reported its cause.
    """

    pod: PodReference
    leader: PodReference
    is_cause: bool = False
    usage_before: int | None = None
    yielded_to: YieldedTo | None = None
    median_usage: int | None = None
    wait_seconds: float = 0
    previous_wait_seconds: float | None = None
    why: str = ""
    last_down_time: Timestamp | None = None
    optional_dependencies: tuple[str, ...] = ()
    was_starting: bool = False
    left_files: bool = False
    median_memory: int | None = None
    unready_dependencies: tuple[str, ...] = ()
    starved: PodReference | None = None
    cause_rate: CauseRate | None = None


class StopHistory(Struct, frozen=True, kw_only=True, rename="camel"):
    """How often evictd recently stopped a workload, published so its backoff survives a restart.

    `pod` is the instance stopped last. `returned` means that evictd has since restored it.
    `forgotten` means that an operator asked never to restore this instance. `normal_usage` is the
    headroom that its restore needs, in bytes or PIDs according to the signal; None if unknown.
    `reported` means that this instance has had its `StillStopped` event. `requested` is the part
    of `count` that was not for pressure, such as drains.
    """

    pod: PodReference
    count: int
    first_time: Timestamp
    time: Timestamp
    is_restored: bool = field(name="returned", default=False)
    forgotten: bool = False
    normal_usage: Number | None = None
    reported: bool = False
    requested: int = 0


class PastEvictions(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """Recent eviction times of one workload name, published so that they survive a restart.

    `pod` is the instance evicted last. `times` has the latest 20, oldest first. With an `owner`,
    they are the evictions of all pods of that controller.
    """

    pod: PodReference
    times: tuple[Timestamp, ...]
    owner: str = ""


class SkippedWorkload(Struct, frozen=True, kw_only=True, rename="camel"):
    """A workload that the evictor temporarily skips, published so that this survives a restart.

    `pod` is the instance whose eviction failed. With `every_life`, it was evicted but replaced, and
    all instances with its name are skipped. `soft` means that the eviction was soft. From
    `last_resort_time`, a hard eviction may still select it if there is no other candidate.
    """

    pod: PodReference
    why: str
    until: Timestamp
    last_resort_time: Timestamp
    all_instances: bool = field(name="everyLife", default=False)
    soft: bool = False


class OperatorCommandStatus(Struct, frozen=True, kw_only=True, rename="camel"):
    """The status of one operator command.

    `wish` is the end of the command's topic, `{domain}/{key}/{name}`. `state` is `InForce`,
    `Waiting`, `Done`, `Refused` or `Expired`. `warning` is set while a hold covers no workload.
    """

    command: str = field(name="wish")
    verb: str
    state: str
    message: str = ""
    target: str | None = None
    until: Timestamp | None = None
    warning: str | None = None


class Decision(Struct, frozen=True, kw_only=True, rename="camel"):
    """The result of one eviction pass on a node.

    - `judged`: for each signal, the time of the last observation that the evictor has used.
    - `absent`, `falls`, `evictions`, `passed_over`, `wishes`: stopped workloads, stop counts,
      eviction times, skipped workloads and operator commands; the latest 100 of each.
    - `losses`: how fast each file system is filling, if that affects the decision.
    - `shortfall`, `reliefs`: what memory or PID evictions must free, and what recent ones freed.
    - `leaks`: the workloads that are on course to exhaust the host or their limit.
    - `stuck`: the workloads that hang at their own memory or PID limit.
    - `concerns`: up to 100 lasting states, for the open problems. None before release 0.8.0.
    - `forecasts`: what the present growth will lead to, soonest first; at most 10.
    - `raised_restart_levels`: by UID, the level that replaces a `restartAbove` which is too low.
    - `steered`: the causes whose OOM score is raised. Empty unless `mode` is set to `act`.
    - `restore_plans`: when evicted workloads start again; kept for ten minutes after that.
    - `beneficiaries`: the workloads that others were just stopped for, or were stopped for in vain.
    - `process_evictions`: the evictions of single processes that are being checked or have failed.
    - `next_observation_seconds`: how soon a restore or such a check needs another sample, if any.
    - `reclaims`: what was or would be reclaimed for each signal under pressure.
    - `relieved`: for each disk signal, the latest workload stopped during the current threshold
      breach.
    - `candidates`, `evict_processes`: the node's settings, for clients without its configuration.
    - `configured_mode`: the node's `mode` setting. `mode` is `observe` instead of `act` while no
      workload has opted in. None from releases before 0.4.0.
    """

    node: str
    time: Timestamp
    sequence: int
    mode: str
    action: str
    reason: str
    evaluated: dict[str, Timestamp] = field(name="judged", default_factory=dict)
    signal: str | None = None
    hard: bool | None = None
    ranking: tuple[RankedPod, ...] = ()
    ranking_total: int = 0
    eviction_requests: tuple[str, ...] = ()
    order: str | None = None
    pending_restores: tuple[PendingRestore, ...] = field(name="absent", default=())
    stop_histories: tuple[StopHistory, ...] = field(name="falls", default=())
    evictions: tuple[PastEvictions, ...] = ()
    skipped_workloads: tuple[SkippedWorkload, ...] = field(name="passedOver", default=())
    commands: tuple[OperatorCommandStatus, ...] = field(name="wishes", default=())
    losses: tuple[DiskDecline, ...] = ()
    reclaims: tuple[ReclaimOutcome, ...] = ()
    relieved: dict[str, PodReference] = {}
    shortfall: Shortfall | None = None
    reliefs: tuple[Relief, ...] = ()
    candidates: str | None = None
    leaks: tuple[SuspectedLeak, ...] = ()
    restore_plans: tuple[RestorePlan, ...] = ()
    steered: tuple[Cause, ...] = ()
    forecasts: tuple[GrowthForecast, ...] = ()
    raised_restart_levels: dict[str, int] = {}
    next_observation_seconds: float | None = None
    configured_mode: str | None = None
    beneficiaries: dict[str, Beneficiary] = {}
    process_evictions: tuple[ProcessEviction, ...] = ()
    evict_processes: bool = False
    stuck: tuple[StuckWorkload, ...] = ()
    concerns: tuple[Concern, ...] | None = None
    epoch: int = 0
    rev: int = 0

    @property
    def mode_setting(self) -> str:
        """The node's `mode` setting, for which `mode` stands if `configured_mode` is omitted."""
        return self.configured_mode or self.mode
