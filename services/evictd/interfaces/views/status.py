"""The model behind `evictd status`, built from the retained messages on the bus.

The field names of these structs are the keys of `evictd status -o json` and must not change.

A *hold* is an operator's pause of evictions and restores. The *cause* of pressure is the workload
whose growth led to it. A *demo node* exists only as messages on the bus.
"""

from collections.abc import Iterable, Iterator
from datetime import datetime

from msgspec import Struct, field

from evictd.client import Cache
from evictd.core.compiled_config import Rules
from evictd.core.protocol.holds import is_covered
from evictd.core.signals.data_disks import signals_of
from evictd.core.signals.names import (
    IMAGEFS_AVAILABLE,
    MEMORY_AVAILABLE,
    NODEFS_AVAILABLE,
    SWAP_AVAILABLE,
)
from evictd.core.time import Now
from evictd.core.workloads.identity import identify_stopped
from evictd.core.workloads.names import qualified_name
from evictd.interfaces.problems import (
    Health,
    NodeState,
    Problem,
    assess_health,
    find_all_problems,
    find_problems,
)
from evictd.interfaces.problems.coverage import (
    COVER_SERVICES,
    describe_unlisted,
    list_unlisted_services,
)
from evictd.interfaces.views.disk.inventory import DiskExcerpt, list_excerpts
from evictd.interfaces.views.health.gateway_health import is_gateway_working
from evictd.interfaces.views.health.node_health import (
    REQUIRED_ROLES,
    BridgeState,
    explain_unreachable,
    get_bridge_state,
    get_current_pressure,
    is_self_sufficient,
    list_protecting_workers,
    list_worker_names,
)
from evictd.interfaces.views.health.problems import read_node_state
from evictd.interfaces.views.predictions.eligibility import list_ignored_settings
from evictd.interfaces.views.predictions.forecasts import DescribedForecast
from evictd.interfaces.views.predictions.node_snapshot import recover_snapshot
from evictd.interfaces.views.predictions.ranking import explain_only_as_cause
from evictd.interfaces.views.reports.eviction_counts import EvictionCounts, EvictionKind
from evictd.interfaces.views.resources import workloads
from evictd.interfaces.views.resources.demo_nodes import (
    classify_node,
    get_current_observation,
    list_simulated_stops,
)
from evictd.interfaces.views.resources.evictions import end_time, next_deadline, target_name
from evictd.interfaces.views.resources.holds import list_all_holds, summarize_holds
from evictd.interfaces.views.resources.nodes import list_clearing_conditions, list_node_names
from evictd.messages.demo_detection import NodeKind
from evictd.messages.observations import all_conditions_unknown
from evictd.rules.eviction_manager.evaluation.reading_plausibility import effective_readings
from evictd.rules.eviction_manager.inputs import PressureUpdate
from evictd.rules.eviction_requests.responders import active_responder, active_responder_status
from evictd.rules.host.disk.selection import stops_only_writer
from evictd.rules.host.selection.explanation import NodeSnapshot, explain_ranking
from evictd.rules.host.state import EvictorState
from evictd_schemas import (
    Cause,
    Eviction,
    Layout,
    Observation,
    OomKill,
    Pressure,
    RankedPod,
    Relief,
    Shortfall,
    SuspectedLeak,
    WorkerStatus,
    topics,
)
from evictd_schemas.topics import Role
from evictd_schemas.values.decision import Verdict
from evictd_schemas.values.eviction import ConditionStatus
from evictd_schemas.values.worker_status import PresenceStatus

LAG_WARNING_SECONDS = 1.0
"""Delays of the event loop, broker or a data source are reported above this duration."""
WAITING_SUFFIX = " waiting"
"""Marks the `WorkerStatus.lag` keys that measure how long a data source has been pending."""
EVICTABLE_VERDICTS = frozenset({Verdict.VICTIM, Verdict.CANDIDATE})


class ConditionSummary(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """A pressure condition that is True or Unknown. `since` is None if its start is unknown.

    `clearing` means that its pressure has ended, and it only awaits its transition period.
    """

    type: str
    status: str
    message: str = ""
    since: datetime | None = None
    clearing: bool = False


class RunningEviction(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """An Eviction in progress.

    `responder` is None if no responder is Active. `message` is that responder's latest report.
    """

    namespace: str
    name: str
    node: str
    responder: str | None = None
    message: str | None = None
    dry_run: bool = False
    deadline_time: datetime | None = None


class StoppedWorkload(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """A workload stopped by evictd. `returns` describes when it will be restored."""

    namespace: str
    name: str
    since: datetime
    returns: str
    signal: str | None = None
    next_try_time: datetime | None = None


class NextVictim(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """The workload that would be evicted next, and why."""

    namespace: str
    name: str
    why: str = ""


class RecentEviction(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """A recently evicted workload, and what its eviction counts as."""

    namespace: str
    name: str
    node: str
    time: datetime | None = None
    why: str = ""
    kind: EvictionKind | None = None


class OtherNode(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """Another node on the bus, its headline, and the codes of its urgent problems."""

    node: str
    displayed_health: str
    urgent: tuple[str, ...] = ()


class Availability(Struct, frozen=True, kw_only=True):
    """The available and total bytes of memory, swap or a file system."""

    signal: str
    available: int
    capacity: int


class NodeStatus(Struct, frozen=True, kw_only=True, rename="camel"):
    """Everything that `evictd status` reports about a node.

    - `problems`: the open problems, the urgent ones first. `health` sums them up.
    - `notes`: what deserves a look, but affects neither the health nor the exit code.
    - `source`: `bus`, or `machine` if the broker is unreachable and the host was sampled.
    - `known`: whether the node's pressure has been evaluated.
    - `unreachable`: why the node counts as silent or disconnected, or empty. If set, the other
      fields describe its last reported state.
    - `leaving`, `down`: running evictions, and workloads stopped by evictd.
    - `simulated_stops`: the pods that a demo node has pretended to stop.
    - `holds`: descriptions of the active operator holds.
    - `workers`: the workers that are ready.
    - `custom_workers`: those of them that a user's own program replaces.
    - `served_by`: the other nodes whose workers manage this one, if it lacks its own.
    - `shortfall`, `reliefs`: what evictions must free for `signal`, and what recent ones freed.
    - `resources`: the available memory, swap and disk space.
    - `leaks`: the suspected leaks.
    - `forecasts`: what the present growth will lead to, soonest first. `next` ignores growth.
    - `runs_gateway`: whether a gateway works, in its own process or beside the other workers.
    - `steered`: the causes whose OOM score is raised.
    - `oom_kills`: the last day's latest kernel kill of each workload.
    - `disk`: during a disk incident, the top of each affected file system's inventory.
    - `bridge`: the state of the bridge to the central broker, or None without one.
    - `journal`: why the journal could not be read, or empty.
    - `configured_mode`: the evictor's setting, if known. `mode` is lower without candidates.
    - `only_as_cause`: the workloads that are evicted only if they cause the pressure.
    - `last_day`: the successful evictions of the last 24 hours, or None without a record of them.
    """

    node: str
    source: str
    mode: str
    health: Health = Health.UNKNOWN
    observed: datetime | None = None
    known: bool = True
    conditions: tuple[ConditionSummary, ...] = ()
    running_evictions: tuple[RunningEviction, ...] = field(name="leaving", default=())
    stopped_workloads: tuple[StoppedWorkload, ...] = field(name="down", default=())
    simulated_stops: tuple[str, ...] = ()
    holds: tuple[str, ...] = ()
    next: NextVictim | None = None
    workers: tuple[str, ...] = ()
    custom_workers: tuple[str, ...] = ()
    served_by: tuple[str, ...] = ()
    evicted: tuple[RecentEviction, ...] = ()
    journal: str = ""
    others: tuple[OtherNode, ...] = ()
    signal: str | None = None
    shortfall: Shortfall | None = None
    reliefs: tuple[Relief, ...] = ()
    unreachable: str = ""
    bridge: BridgeState | None = None
    leaks: tuple[SuspectedLeak, ...] = ()
    resources: tuple[Availability, ...] = ()
    steered: tuple[Cause, ...] = ()
    oom_kills: tuple[OomKill, ...] = ()
    forecasts: tuple[DescribedForecast, ...] = ()
    runs_gateway: bool = False
    disk: tuple[DiskExcerpt, ...] = ()
    configured_mode: str | None = None
    only_as_cause: tuple[str, ...] = ()
    last_day: EvictionCounts | None = None
    problems: tuple[Problem, ...] = ()
    notes: tuple[str, ...] = ()


def build_status(cache: Cache, rules: Rules, present: NodeState, now: datetime) -> NodeStatus:
    """Build a node's status from its present state and its other retained messages."""
    node = present.node
    pressure = get_current_pressure(cache, node, now)
    decision = cache.get(topics.DECISION, node)
    observation = cache.get(topics.OBSERVATION, node)
    statuses = list_protecting_workers(cache, node)
    running = tuple(_list_running_evictions(cache, node))
    ready = [*list_worker_names(item) for item in statuses if item.status == PresenceStatus.READY]
    custom = tuple(role.value for role in REQUIRED_ROLES if cache.find_custom_worker(node, role))
    serving = () if is_self_sufficient(cache, node) else list_serving_nodes(cache, node)
    own_process = cache.get(topics.WORKER, node, worker=Role.GATEWAY)
    gateway = [own_process.worker] if own_process and is_gateway_working(own_process) else []
    ranking = () if Role.EVICTOR in custom else get_ranking(cache, rules, node, now)

    notes = [*list_ignored_settings(observation, decision), *describe_delays(present.workers)]
    if unlisted := list_unlisted_services(present):
        notes.insert(0, f"{describe_unlisted(unlisted)}; {COVER_SERVICES}")

    return NodeStatus(
        node=node,
        problems=find_problems(present),
        health=assess_health(find_all_problems(present)).health,
        notes=tuple(notes),
        source="bus",
        mode=decision.mode if decision is not None else rules.mode,
        configured_mode=None if decision is None else decision.mode_setting,
        observed=None if observation is None else observation.time,
        known=is_pressure_known(pressure),
        conditions=tuple(list_notable_conditions(pressure)),
        running_evictions=running,
        stopped_workloads=tuple(summarize_stops(present, now)),
        simulated_stops=list_simulated_stops(cache, node),
        holds=summarize_holds(cache, node, now),
        next=find_next_victim(ranking, running),
        only_as_cause=list_only_as_cause(
            rules, observation, ranking, None if decision is None else decision.signal
        ),
        resources=list_resources(rules, observation),
        workers=tuple(sorted((*ready, *gateway))),
        custom_workers=custom,
        served_by=tuple(host for host in serving if host != node),
        others=tuple(list_other_nodes(cache, node, now)),
        unreachable=explain_unreachable(cache, node, now),
        bridge=get_bridge_state(cache, node),
        signal=None if decision is None else decision.signal,
        shortfall=None if decision is None else decision.shortfall,
        reliefs=() if decision is None else decision.reliefs,
        leaks=() if decision is None else decision.leaks,
        steered=() if decision is None else decision.steered,
        oom_kills=() if observation is None else observation.oom_kills,
        forecasts=present.forecasts,
        runs_gateway=bool(gateway) or any(map(is_gateway_working, statuses)),
        disk=tuple(list_excerpts(cache.get(topics.DISK, node), pressure, decision)),
    )


def is_pressure_known(pressure: Pressure | None) -> bool:
    """Return whether at least one pressure condition has a known status."""
    return pressure is not None and not all_conditions_unknown(pressure)


def list_notable_conditions(pressure: Pressure | None) -> Iterator[ConditionSummary]:
    """Yield the pressure conditions that are True or Unknown."""
    clearing = list_clearing_conditions(pressure)
    for condition in () if pressure is None else pressure.conditions:
        if condition.status != ConditionStatus.FALSE:
            yield ConditionSummary(
                type=condition.type,
                status=condition.status,
                message=condition.message or condition.reason,
                since=condition.last_transition_time,
                clearing=condition.type in clearing,
            )


def summarize_running_eviction(eviction: Eviction, namespace: str) -> RunningEviction | None:
    """Summarize an Eviction, or return None if it has finished."""
    status = eviction.status
    if end_time(status) is not None:
        return None
    current = active_responder(status.target_responders)
    report = active_responder_status(status)
    return RunningEviction(
        namespace=namespace,
        name=target_name(eviction),
        node=status.node or "",
        responder=None if current is None else current.name,
        message=None if report is None else report.message,
        dry_run=bool(status.dry_run),
        deadline_time=next_deadline(status),
    )


def _list_running_evictions(cache: Cache, node: str) -> Iterator[RunningEviction]:
    for cached in cache.objects(topics.EVICTION, node):
        running = summarize_running_eviction(cached.message, cached.parsed_topic.names["namespace"])
        if running is not None:
            yield running


def summarize_stops(present: NodeState, now: datetime) -> Iterator[StoppedWorkload]:
    """Say of each stopped workload when it will be restored."""
    restores = (
        {item.pod.uid: item for item in present.decision.pending_restores}
        if present.decision
        else {}
    )
    for name, stopped in present.stopped.items():
        pod = identify_stopped(name, stopped)
        returns = workloads.describe_restore(stopped, restores.get(stopped.uid), now)
        is_held = any(is_covered(hold.command, pod) for hold in present.holds)
        if is_held and workloads.is_restored_manually(stopped):
            returns += ", and only after its hold has ended"

        yield StoppedWorkload(
            namespace=pod.namespace,
            name=pod.name,
            since=stopped.time,
            signal=stopped.signal,
            next_try_time=stopped.next_try_time,
            returns=returns,
        )


def find_next_victim(
    order: Iterable[RankedPod], running: Iterable[RunningEviction]
) -> NextVictim | None:
    """Return the first evictable workload that is not already being evicted, if any."""
    evicting = {(entry.namespace, entry.name) for entry in running}
    remaining = (row for row in order if (row.pod.namespace, row.pod.name) not in evicting)
    row = next(
        (row for row in remaining if row.verdict in EVICTABLE_VERDICTS and not row.unhelpful), None
    )
    if row is None:
        return None
    return NextVictim(namespace=row.pod.namespace, name=row.pod.name, why=row.why)


def list_only_as_cause(
    rules: Rules, observation: Observation | None, order: Iterable[RankedPod], signal: str | None
) -> tuple[str, ...]:
    """Return the workloads that are evicted only if they cause the pressure."""
    pods = {pod.uid: pod for pod in (observation and observation.pods) or ()}
    return tuple(
        qualified_name(row.pod)
        for row in order
        if explain_only_as_cause(rules, pods.get(row.pod.uid), row, signal or MEMORY_AVAILABLE)
    )


def list_resources(rules: Rules, observation: Observation | None) -> tuple[Availability, ...]:
    """Return the readings of memory, swap and each distinct file system."""
    if observation is None:
        return ()
    readings, layout = effective_readings(rules, observation), observation.layout or Layout()
    signals = [MEMORY_AVAILABLE, SWAP_AVAILABLE, NODEFS_AVAILABLE]
    signals += [IMAGEFS_AVAILABLE] if layout.dedicated_image_fs else []
    signals += [signals_of(name)[0] for name in layout.data_disks]
    return tuple(
        Availability(
            signal=signal, available=int(reading.available), capacity=int(reading.capacity)
        )
        for signal in signals
        if (reading := readings.get(signal)) and reading.capacity
    )


def get_ranking(cache: Cache, rules: Rules, node: str, now: datetime) -> tuple[RankedPod, ...]:
    """Return a node's workloads in eviction order, as last published or else computed locally.

    A demo node has no sample after a stop, so its published ranking still starts with the victim.
    """
    decision = cache.get(topics.DECISION, node)
    if decision is not None and decision.ranking and not rules.simulated:
        return filter_eligible(
            decision.ranking, spared=stops_only_writer(rules, decision.signal or "")
        )
    observation = get_current_observation(cache, node)
    pressure = cache.get(topics.PRESSURE, node)
    if observation is None or pressure is None:
        return ()
    update = PressureUpdate(pressure=pressure, observation=observation)
    moment = Now(boot_seconds=observation.uptime_seconds or 0.0, utc=now)
    if rules.simulated:
        snapshot = recover_snapshot(cache, rules, update, moment)
    else:
        state = EvictorState().with_holds(list_all_holds(cache, node, now))
        snapshot = NodeSnapshot(rules=rules, state=state, update=update, now=moment)
    explanation = explain_ranking(snapshot)
    return filter_eligible(explanation.ranking, spared=explanation.spared)


def filter_eligible(order: tuple[RankedPod, ...], *, spared: bool) -> tuple[RankedPod, ...]:
    """Return the ranked workloads that could be evicted next.

    `spared` means that a stop frees no disk space, so only the workload filling the disk qualifies.
    """
    return tuple(row for row in order if row.verdict == Verdict.VICTIM or not spared)


def describe_delays(statuses: Iterable[WorkerStatus]) -> Iterator[str]:
    """Yield a note for each delay that a worker reports."""
    for status in statuses:
        for name, seconds in sorted(status.lag.items()):
            text = _describe_lag(name, seconds)
            if seconds > LAG_WARNING_SECONDS and text:
                yield f"{status.worker}: {text}"


def _describe_lag(name: str, seconds: float) -> str:
    """Describe a delay that a worker reported for its event loop, the broker or a data source.

    Returns an empty string for any other `WorkerStatus.lag` entry.
    """
    if name == "loop":
        return f"event loop lagged by {seconds:g} s"
    if name == "broker":
        return f"the broker took {seconds:g} s to answer"
    if name.endswith(WAITING_SUFFIX) and not name.endswith("storage" + WAITING_SUFFIX):
        source = name.removesuffix(WAITING_SUFFIX).partition(" ")[2]
        return f"{source} had not answered for {seconds:g} s"
    return ""


def list_serving_nodes(cache: Cache, node: str) -> list[str]:
    """Return the nodes whose running evictd workers are configured to make decisions for `node`."""
    workers = cache.list_serving_workers(node)
    return sorted({host for host, status in workers if status.status == PresenceStatus.READY})


def list_other_nodes(cache: Cache, node: str, now: datetime) -> Iterator[OtherNode]:
    """Yield every node on the bus except `node` and the demo nodes."""
    for name in list_node_names(cache):
        if name != node and classify_node(cache, name) is NodeKind.HOST:
            problems = find_problems(read_node_state(cache, name, now))
            yield OtherNode(
                node=name,
                urgent=tuple(dict.fromkeys(item.code for item in problems if item.is_urgent)),
                displayed_health=assess_health(problems).headline,
            )
