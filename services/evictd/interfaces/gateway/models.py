"""The bodies and query parameters of the HTTP API, from which `/openapi.json` is generated."""

from typing import Annotated, Literal

from msgspec import UNSET, Meta, Struct, UnsetType, field

from evictd.core.signals.names import MEMORY_AVAILABLE, Unit
from evictd.interfaces.operations.operator_commands import HOLD_SECONDS_MAX
from evictd.interfaces.problems import Health, Problem
from evictd.interfaces.views.disk.incident import DiskIncident
from evictd.interfaces.views.operator_actions.actions import Action, ForecastActions
from evictd.interfaces.views.predictions.next_eviction import NextEviction, NextEvictionBasis
from evictd.interfaces.views.reports.eviction_counts import EvictionKind
from evictd.interfaces.views.resources.usage_trend import UsageTrend
from evictd.interfaces.views.status import NodeStatus
from evictd_schemas import (
    Event,
    Eviction,
    Number,
    RankedPod,
    Relief,
    RequestStatus,
    SuspectedLeak,
    ThresholdStatus,
)
from evictd_schemas.common import Timestamp
from evictd_schemas.values.pressure import Resource

DAY_SECONDS = 86_400
USAGE_SECONDS_MAX = 14 * DAY_SECONDS

WorkloadName = Annotated[
    str,
    Meta(
        min_length=1,
        max_length=512,
        description="`namespace/name`, the name alone, or a container name or ID.",
        examples=["shop/web"],
    ),
]


class Output(Struct, frozen=True, kw_only=True, rename="camel"):
    """A response body."""


class Input(Struct, frozen=True, kw_only=True, rename="camel", forbid_unknown_fields=True):
    """A request body or query. Unknown fields are rejected."""


class Error(Output, frozen=True, kw_only=True):
    """A failed request. `field` names the body field, parameter or header at fault, if any."""

    message: str
    field: str | None = None
    code: str | UnsetType = UNSET
    """`WrongToken` if the configured token is missing or wrong; otherwise absent."""


class Probe(Output, frozen=True, kw_only=True):
    """A passed health check."""

    status: Literal["ok"] = "ok"


class LastEviction(Output, frozen=True, kw_only=True):
    """The workload that a node evicted most recently, and when."""

    workload: str
    time: Timestamp


class NodeSummary(Output, frozen=True, kw_only=True):
    """A node's health, with the reason in `message` if it is Unknown or a problem is urgent.

    `conditions` lists the active pressure conditions. `evictions` counts the running ones.
    `mode` is `observe` while no workload is opted in; requests follow `configuredMode` even then.
    `problems` are the open problems, the urgent ones first, and `displayedHealth` sums them up.
    `outage` names the workloads that are stopped or down, and is empty if none is.
    """

    node: str
    health: Health
    message: str
    conditions: tuple[str, ...]
    mode: str | None
    configured_mode: str | None
    demo: bool
    observed: Timestamp | None
    age_seconds: float | None
    workloads: int
    stopped: int
    evictions: int
    last_eviction: LastEviction | None = None
    displayed_health: str = Health.UNKNOWN
    outage: str = ""
    problems: tuple[Problem, ...] = ()


class NodeList(Output, frozen=True, kw_only=True):
    """Nodes by name. `connected` is false while the gateway has no connection to the broker.

    In the stream, `items` has the nodes that changed and `removed` those that no longer exist.
    """

    time: Timestamp
    local_node: str
    connected: bool
    items: tuple[NodeSummary, ...]
    removed: tuple[str, ...] = ()


class Signal(Output, frozen=True, kw_only=True):
    """A signal's latest value, as compared with its thresholds."""

    signal: str
    available: Number
    capacity: Number


class SignalDescription(Output, frozen=True, kw_only=True):
    """How to display a signal. `resource` is null if it never triggers an eviction.

    The unit `percent` is the time without stalls. The dashboard sorts its charts by `chartOrder`,
    and shows a `prominent` signal even while none of its thresholds is met.
    """

    signal: str
    label: str
    unit: Unit
    resource: Resource | None
    prominent: bool
    chart_order: int


class SignalList(Output, frozen=True, kw_only=True):
    """The known signals. The first one of each resource is its main signal."""

    items: tuple[SignalDescription, ...]


class WorkloadHold(Output, frozen=True, kw_only=True):
    """A hold that covers a workload. `target` is null if it covers the whole node.

    `isOwn` means that it was set through this API, which can therefore end it.
    """

    target: str | None
    until: Timestamp | None
    is_own: bool


class RankingRow(RankedPod, frozen=True, kw_only=True, rename="camel"):
    """A ranked workload. `position` starts at 1, and is null for an exempt workload.

    `beforeNext` explains why it is evicted before the next candidate. `limit` is its own limit of
    the ranked resource; for PIDs, only once it is reached.
    `evictable` is `Yes`, `No` or `Only as the cause`, with any `reason`.
    `restart` describes its `restartAbove`. `startTime` is when this instance started, if known.
    `actions` has those of `Restart` and `Evict` that the node would accept.
    """

    status: str
    position: int | None
    before_next: str | None
    limit: Number | None = None
    evictable: str = ""
    reason: str = ""
    restart: str = ""
    part_of_evictd: bool = False
    start_time: Timestamp | None = None
    label_problems: tuple[str, ...] = ()
    holds: tuple[WorkloadHold, ...] = ()
    actions: tuple[Action, ...] = ()


class Ranking(Output, frozen=True, kw_only=True):
    """The candidates in eviction order, followed by the exempt workloads."""

    signal: str
    items: tuple[RankingRow, ...]


class NodeDetail(Output, frozen=True, kw_only=True):
    """A node's current state. `status` is the output of `evictd status -o json`.

    `evictions` has the running and recently finished Evictions. If `causeGoesFirst`, a workload
    whose growth causes memory pressure is evicted before those that rank ahead of it.
    `evictionReasons` says in words why each of `evictions` was requested, by its UID, and
    `evictionRequesters` by whom. `interruptionReasons` says what each `interruptedReason` of a
    responder means.

    - `nextEviction`: unlike `status.next`, it considers running evictions, forecasts and disks.
    - `diskIncident`: the disk that needs attention, or null.
    - `diskAliases`: for each disk signal, those of the same quantity on the same disk. The main
      one is first.
    - `lowDataDisks`: the signals of the data disks that are low, but have no threshold.
    - `leadingSignal`: the signal by which the dashboard lists the workloads at first.
    - `forecastActions`: the actions to offer beside each forecast that is about a workload.
    - `lastDayCounts`: each count of `status.lastDay` in words, starting with automatic evictions.
    - `hasOwnHold`: a hold that was set through this API is active.
    """

    summary: NodeSummary
    status: NodeStatus
    signals: tuple[Signal, ...]
    thresholds: tuple[ThresholdStatus, ...]
    ranking: Ranking
    evictions: tuple[Eviction, ...]
    evicts_cause_first: bool = field(name="causeGoesFirst")
    eviction_reasons: dict[str, str]
    interruption_reasons: dict[str, str]
    eviction_requesters: dict[str, str] = {}
    next_eviction: NextEviction = NextEviction(basis=NextEvictionBasis.RANKING)
    disk_incident: DiskIncident | None = None
    disk_aliases: dict[str, tuple[str, ...]] = {}
    low_data_disks: tuple[str, ...] = ()
    leading_signal: str = MEMORY_AVAILABLE
    forecast_actions: tuple[ForecastActions, ...] = ()
    last_day_counts: tuple[str, ...] = ()
    has_own_hold: bool = False


class EvictionList(Output, frozen=True, kw_only=True):
    """The running and recently finished Evictions."""

    items: tuple[Eviction, ...]


class SignalSeries(Output, frozen=True, kw_only=True):
    """Each signal's lowest value per step, from the Unix time `start`. Null means no sample."""

    start: int
    step_seconds: int
    signals: dict[str, list[float | None]]


class WorkloadUsage(Output, frozen=True, kw_only=True):
    """A workload's highest memory usage per step, in bytes.

    A value is 0 while the workload was not running, and null if nothing was recorded. `latest`
    is the usage in the last few seconds on record. `partOfEvictd` marks evictd's running services.
    `trend` covers the time since `startTime`, when its latest instance started, if that is known.
    """

    workload: str
    values: list[int | None]
    latest: int
    leak: SuspectedLeak | None
    part_of_evictd: bool
    trend: UsageTrend = UsageTrend.STEADY
    start_time: Timestamp | None = None


class Usage(Output, frozen=True, kw_only=True):
    """Memory by workload from the Unix time `start`, highest peak first.

    `since` is the Unix time of the oldest record, or null without one. `source` is `evictor` if the
    evictor's saved history could be read, and `gateway` if there are only the observations that
    this gateway has received. `omitted` counts the smallest workloads, which did not fit.
    """

    start: int
    step_seconds: int
    since: int | None
    source: Literal["evictor", "gateway"]
    items: tuple[WorkloadUsage, ...]
    omitted: int


class ResponderResult(Output, frozen=True, kw_only=True):
    """A responder's last state and message in a finished eviction."""

    name: str
    state: str
    failed: bool
    message: str


class FinishedEviction(Output, frozen=True, kw_only=True):
    """A row of `evictd history`. `time` is when the eviction ended.

    - `result`, `why`, `requestedBy`: the outcome, the reason and the requesters in words.
    - `growthSeconds`: how long the cause had been growing, if that is known.
    - `restarted`: the workload was stopped in order to start it again at once.
    - `oomKilled`: the kernel killed it first.
    - `cause`: the workload whose growth caused the pressure, if one is known.
    - `responders`: those that had a turn or were skipped.
    - `warnings`: each responder that did not finish, and a stop that needed SIGKILL.
    - `relief`: what the stop freed. It is measured only under memory or PID pressure.
    - `is_process`: the target was one process of the `cause`, which kept running.
    - `kind`: what it counts as, or null unless it has succeeded.
    - `restartFailure`: in words, how the workload failed after its restart; else empty.
    """

    uid: str
    time: Timestamp
    workload: str
    outcome: str
    signal: str | None
    why: str
    requesters: tuple[str, ...]
    responder: str | None
    duration_seconds: float | None
    workload_uid: str | None
    restarted: bool
    oom_killed: bool
    cause: str | None
    responders: tuple[ResponderResult, ...]
    result: str
    requested_by: str
    growth_seconds: float | None
    warnings: tuple[str, ...] = ()
    relief: Relief | None = None
    is_process: bool = False
    kind: EvictionKind | None = None
    restart_failure: str = ""


class History(Output, frozen=True, kw_only=True):
    """Finished evictions, oldest first."""

    items: tuple[FinishedEviction, ...]


class NodeEvent(Output, frozen=True, kw_only=True):
    """An event and the MQTT topic on which it was published. `title` is its reason in words.

    `showsPressure` marks an event that reports resource pressure, and `endsStop` one that says
    that its subject runs again or will not be restored.
    """

    node: str
    topic: str
    event: Event
    title: str
    shows_pressure: bool = False
    ends_stop: bool = False


class EventList(Output, frozen=True, kw_only=True):
    """Recent events, oldest first."""

    items: tuple[NodeEvent, ...]


class RankingQuery(Input, frozen=True, kw_only=True):
    signal: Annotated[
        str,
        Meta(
            max_length=100,
            description="Default: the signal under pressure, else memory.",
            examples=["memory.available"],
        ),
    ] = ""


class SeriesQuery(Input, frozen=True, kw_only=True):
    seconds: Annotated[int, Meta(ge=1, le=DAY_SECONDS, description="The period to cover.")] = 3600


class UsageQuery(Input, frozen=True, kw_only=True):
    seconds: Annotated[
        int, Meta(ge=1, le=USAGE_SECONDS_MAX, description="The period to cover.")
    ] = 3600
    workload: Annotated[
        str, Meta(max_length=512, description="Only this workload. Default: all.")
    ] = ""


class Session(Output, frozen=True, kw_only=True):
    """Whether the client has a session, and whether it may write to real nodes."""

    signed_in: bool
    allow_writes: bool


class NewSession(Output, frozen=True, kw_only=True):
    """The value of the header `X-CSRF-Token`, which writes need besides the session's cookie."""

    csrf_token: str


class LimitQuery(Input, frozen=True, kw_only=True):
    limit: Annotated[int, Meta(ge=1, le=500, description="How many of the newest items.")] = 100


class HoldQuery(Input, frozen=True, kw_only=True):
    workload: WorkloadName | None = None


class PreviewQuery(Input, frozen=True, kw_only=True):
    action: Literal["Restart", "Evict", "Hold", "Restore", "EndHolds"]
    workload: WorkloadName | None = None


class NewRequest(Input, frozen=True, kw_only=True):
    """The options of `evictd request`.

    `type` defaults to Soft or, with a deadline, SoftWithDeadline. No stop begins after
    `expirationTime`. With `restart`, the node starts this one instance again after the stop.
    """

    workload: WorkloadName
    uid: Annotated[str, Meta(max_length=36)] | None = None
    type: Literal["Soft", "SoftWithDeadline", "Hard"] | None = None
    deadline_seconds: Annotated[float, Meta(gt=0, le=DAY_SECONDS)] | None = None
    grace_period_seconds: Annotated[int, Meta(ge=0, le=DAY_SECONDS)] | None = None
    expiration_time: Timestamp | None = None
    reason: Annotated[str, Meta(max_length=1000)] | None = None
    dry_run: bool = False
    restart: bool = False


class AcceptedRequest(Output, frozen=True, kw_only=True):
    """A published eviction request. `status` is null until the controller has answered."""

    namespace: str
    name: str
    topic: str
    message: str
    status: RequestStatus | None


class NewHold(Input, frozen=True, kw_only=True):
    """The options of `evictd hold`. Without `workload`, the hold covers the node."""

    seconds: Annotated[float, Meta(ge=1, le=HOLD_SECONDS_MAX)]
    workload: WorkloadName | None = None
    include_hard: bool = False


class NewRestore(Input, frozen=True, kw_only=True):
    """The options of `evictd restore`."""

    workload: WorkloadName
    force: bool = False


class CommandResult(Output, frozen=True, kw_only=True):
    """The node's reply to a hold or restore. Unless `done`, the command is still pending.

    `warning` is set if a hold is in force but not stored.
    """

    node: str
    target: str | None
    done: bool
    message: str
    warning: str = ""


class Removed(Output, frozen=True, kw_only=True):
    """The MQTT topics that were cleared."""

    removed: tuple[str, ...]
