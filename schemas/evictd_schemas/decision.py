"""The Decision message: the evictor's response to resource pressure, with its workload ranking."""

from typing import Annotated

from msgspec import Struct, field

from evictd_schemas.common import Epoch, Moment, Number, OneOf, PodReference, Revision, Timestamp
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
    """One workload in the eviction ranking. Amounts are in the signal's unit."""

    pod: PodReference
    """The running instance that was ranked."""
    verdict: Annotated[str, OneOf("Verdict")]
    why: str
    """The verdict and the place in the ranking, in words."""
    exceeds_request: bool | None = None
    """Whether `usage` is above `request`, which ranks it earlier. None if that does not apply."""
    priority: int = 0
    """A lower one is evicted earlier."""
    usage: Number | None = None
    """What it uses of the resource under pressure, or None if that is not measured."""
    request: Number | None = None
    """What it has requested of that resource, or None if that does not apply."""
    over_request: Number | None = None
    """`usage` minus `request`, which decides between equal priorities."""
    expected_relief: int | None = None
    """The memory or PIDs that evicting it would free, including its group."""
    unhelpful: str | None = None
    """Why this candidate is skipped, or None if it is not."""
    code: Annotated[str, OneOf("VerdictCode")] = ""
    obstacle: str = ""
    """The clause of `why` that explains a verdict other than `Candidate`."""


class PendingRestore(Struct, frozen=True, kw_only=True, rename="camel"):
    """A workload that evictd stopped and has not restored yet."""

    pod: PodReference
    """The instance that was stopped."""
    why: str = ""
    """What blocks the restore, in words. Empty if the workload is next."""
    next_try_time: Timestamp | None = None
    """The earliest restore attempt, if only time has to pass."""
    stop_count: int = field(name="falls", default=1)
    """The number of recent stops of workloads with this name."""
    code: Annotated[str, OneOf("BlockerKind")] = ""
    obstacle: str = ""
    """`why` without the time that is left."""
    resource_obstacle: str = field(name="shortage", default="")
    """Why the node has no room for it, even if another obstacle comes first. Empty if there is
    room.
    """


class YieldedTo(Struct, frozen=True, kw_only=True, rename="camel"):
    """The cause of pressure for which a workload of lower priority was stopped."""

    cause: Cause
    """The growth that could not be stopped at its source."""
    changed: Moment
    """When the workload was selected."""
    has_ended: bool = False
    """The cause has exited, or has released what it had gained."""


class CauseRate(Struct, frozen=True, kw_only=True, rename="camel"):
    """How fast a cause grew just before a workload yielded to it."""

    cause: Cause
    per_second: float
    """Its growth in bytes or PIDs."""


class RestorePlan(Struct, frozen=True, kw_only=True, rename="camel"):
    """When an evicted workload starts again, published so that this survives a restart."""

    pod: PodReference
    """The instance that is or was evicted."""
    leader: PodReference
    """The workload for whose sake `pod` is evicted, usually itself."""
    is_cause: bool = False
    """The leader caused the pressure or exceeded its `restartAbove`."""
    usage_before: int | None = None
    """A cause's level before its growth, in bytes or PIDs. None if unknown."""
    yielded_to: YieldedTo | None = None
    """The cause in whose place the leader is evicted, if any."""
    median_usage: int | None = None
    """The median of a victim that is no cause, in bytes or PIDs. None if unknown."""
    wait_seconds: float = 0
    """A cause's back-off, or how long another victim must fit."""
    previous_wait_seconds: float | None = None
    """The leader's last wait. None if this is its first eviction since it last ran for ten minutes.
    """
    why: str = ""
    """The reason for the back-off, in words."""
    last_down_time: Timestamp | None = None
    """When the workload was last seen stopping or stopped."""
    optional_dependencies: tuple[str, ...] = ()
    """Compose dependencies that were not stopped with it. A cause does not wait for them."""
    was_starting: bool = False
    """The instance had run for less than ten minutes."""
    left_files: bool = False
    """It was stopped for a disk, and that did not free enough. Free space must then be steady for
    `wait_seconds`.
    """
    median_memory: int | None = None
    """Its median memory usage in bytes, if it is evicted for another resource."""
    unready_dependencies: tuple[str, ...] = ()
    """The dependencies that failed their health check while it was still running."""
    starved: PodReference | None = None
    """The workload that the leader has starved. The restore waits for it to recover."""
    cause_rate: CauseRate | None = None
    """Set for a leader that yields, until `GrowthAccelerated` has reported its cause."""


class StopHistory(Struct, frozen=True, kw_only=True, rename="camel"):
    """How often evictd recently stopped a workload, published so its backoff survives a restart."""

    pod: PodReference
    """The instance that was stopped last."""
    count: int
    """The number of recent stops of workloads with this name."""
    first_time: Timestamp
    """When the first of those stops happened."""
    time: Timestamp
    """When the last of those stops happened."""
    is_restored: bool = field(name="returned", default=False)
    """evictd has since restored it."""
    forgotten: bool = False
    """An operator has asked never to restore this instance."""
    normal_usage: Number | None = None
    """The headroom that its restore needs, in bytes or PIDs according to the signal. None if
    unknown.
    """
    reported: bool = False
    """This instance has had its `StillStopped` event."""
    requested: int = 0
    """The part of `count` that was not for pressure, such as drains."""


class PastEvictions(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """Recent eviction times of one workload name, published so that they survive a restart."""

    pod: PodReference
    """The instance that was evicted last."""
    times: tuple[Timestamp, ...]
    """The latest 20, oldest first."""
    owner: str = ""
    """If set, `times` covers all pods of this Kubernetes controller."""


class SkippedWorkload(Struct, frozen=True, kw_only=True, rename="camel"):
    """A workload that the evictor temporarily skips, published so that this survives a restart."""

    pod: PodReference
    """The instance whose eviction failed."""
    why: str
    """What went wrong, in words."""
    until: Timestamp
    """When it becomes a candidate again."""
    last_resort_time: Timestamp
    """From this time, a hard eviction may still select it if there is no other candidate."""
    all_instances: bool = field(name="everyLife", default=False)
    """It was evicted but replaced, so all instances with its name are skipped."""
    soft: bool = False
    """The eviction that failed was a soft one."""


class OperatorCommandStatus(Struct, frozen=True, kw_only=True, rename="camel"):
    """The status of one operator command."""

    command: str = field(name="wish")
    """The end of the command's topic, `{domain}/{key}/{name}`."""
    verb: Annotated[str, OneOf("CommandVerb")]
    state: Annotated[str, OneOf("CommandState")]
    message: str = ""
    """What the command has done or waits for, in words."""
    target: str | None = None
    """The workload that the command names, or None for all."""
    until: Timestamp | None = None
    """When a hold ends, or None if it lasts until it is cleared."""
    warning: str | None = None
    """Set while a hold covers no workload."""


class Decision(Struct, frozen=True, kw_only=True, rename="camel"):
    """The result of one eviction pass on a node."""

    node: str
    """The same as in the topic."""
    time: Timestamp
    """When the evictor decided."""
    sequence: int
    """That of the Pressure, and so of the observation, that was decided on."""
    mode: Annotated[str, OneOf("Mode")]
    """The mode in effect. It is `observe` instead of `act` while no workload has opted in."""
    action: Annotated[str, OneOf("Action")]
    reason: str
    """Why the evictor chose that action, in words."""
    evaluated: dict[str, Timestamp] = field(name="judged", default_factory=dict)
    """For each signal, the time of the last observation that the evictor has used."""
    signal: str | None = None
    """The signal that was acted on, or None if there is none."""
    hard: bool | None = None
    """Whether the threshold of `signal` is a hard one. None without a threshold."""
    ranking: tuple[RankedPod, ...] = ()
    """The first workloads in the order of eviction, each with its verdict."""
    ranking_total: int = 0
    """The number of ranked workloads, including those that `ranking` leaves out."""
    eviction_requests: tuple[str, ...] = ()
    """The names of the evictor's requests that are not withdrawn."""
    order: str | None = None
    """The `uid` of the reclaim order that belongs to this pass, if any."""
    pending_restores: tuple[PendingRestore, ...] = field(name="absent", default=())
    """The latest 100 workloads that evictd has stopped and not restored."""
    stop_histories: tuple[StopHistory, ...] = field(name="falls", default=())
    """The stop counts of the 100 workloads that were stopped last."""
    evictions: tuple[PastEvictions, ...] = ()
    """The eviction times of the 100 workloads that were evicted last."""
    skipped_workloads: tuple[SkippedWorkload, ...] = field(name="passedOver", default=())
    """The latest 100 workloads that are skipped after a failed eviction."""
    commands: tuple[OperatorCommandStatus, ...] = field(name="wishes", default=())
    """The status of the latest 100 operator commands."""
    losses: tuple[DiskDecline, ...] = ()
    """How fast each file system is filling, if that affects the decision."""
    reclaims: tuple[ReclaimOutcome, ...] = ()
    """What was or would be reclaimed for each signal under pressure."""
    relieved: dict[str, PodReference] = {}
    """For each disk signal, the latest workload stopped during the current threshold breach."""
    shortfall: Shortfall | None = None
    """What memory or PID evictions must free. None for other resources, or without pressure."""
    reliefs: tuple[Relief, ...] = ()
    """What recent memory or PID evictions have freed."""
    candidates: Annotated[str | None, OneOf("Candidates")] = None
    """The node's setting, for clients without its configuration."""
    leaks: tuple[SuspectedLeak, ...] = ()
    """The workloads that are on course to exhaust the host or their limit."""
    restore_plans: tuple[RestorePlan, ...] = ()
    """When evicted workloads start again. A plan is kept for ten minutes after that."""
    steered: tuple[Cause, ...] = ()
    """The causes whose OOM score is raised. Empty unless `mode` is set to `act`."""
    forecasts: tuple[GrowthForecast, ...] = ()
    """What the present growth will lead to, soonest first; at most 10."""
    raised_restart_levels: dict[str, int] = {}
    """By UID, the level in bytes that replaces a `restartAbove` which is too low."""
    next_observation_seconds: float | None = None
    """How soon a restore or an ended process needs another sample, if at all."""
    configured_mode: Annotated[str | None, OneOf("Mode")] = None
    """The node's `mode` setting. None from releases before 0.4.0."""
    beneficiaries: dict[str, Beneficiary] = {}
    """The workloads that others were just stopped for, or were stopped for in vain."""
    process_evictions: tuple[ProcessEviction, ...] = ()
    """The evictions of single processes that are being checked or have failed."""
    evict_processes: bool = False
    """The node's setting, for clients without its configuration."""
    stuck: tuple[StuckWorkload, ...] = ()
    """The workloads that hang at their own memory or PID limit."""
    concerns: tuple[Concern, ...] | None = None
    """Up to 100 lasting states, for the open problems. None before release 0.8.0."""
    epoch: Epoch = 0
    rev: Revision = 0

    @property
    def mode_setting(self) -> str:
        """The node's `mode` setting, for which `mode` stands if `configured_mode` is omitted."""
        return self.configured_mode or self.mode
