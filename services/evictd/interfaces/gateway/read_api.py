"""The endpoints that read node state, and the health checks.

A `view` is a copy of one node's retained messages. Unlike the gateway's shared cache, it has the
node's workloads decoded. Each handler's docstring is published in the OpenAPI document.
"""

from datetime import UTC, datetime
from http import HTTPStatus
from itertools import pairwise

from evictd.bus.broker.acl import GATEWAY
from evictd.client import Cache
from evictd.core import structs
from evictd.core.protocol.holds import is_covered
from evictd.core.signals.names import PID_AVAILABLE, SIGNALS, resource_of
from evictd.core.text.plain_words import INTERRUPTIONS, describe_reason, name_participants
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import OWN_COMPONENTS
from evictd.interfaces.gateway.models import (
    EventList,
    EvictionList,
    History,
    LimitQuery,
    NodeDetail,
    NodeList,
    Probe,
    Ranking,
    RankingQuery,
    RankingRow,
    SeriesQuery,
    SignalDescription,
    SignalList,
    SignalSeries,
    WorkloadHold,
)
from evictd.interfaces.gateway.routing import NODE_PATH, Access, ApiError, Call, Route, field_errors
from evictd.interfaces.gateway.state import GatewayState
from evictd.interfaces.views.disk.incident import (
    NodeDisks,
    choose_leading_signal,
    find_disk_incident,
    is_disk_signal,
)
from evictd.interfaces.views.operator_actions.actions import (
    list_accepted_requests,
    list_forecast_actions,
)
from evictd.interfaces.views.predictions.eligibility import describe_eligibility, describe_restart
from evictd.interfaces.views.predictions.next_eviction import Eligibility, find_next_eviction
from evictd.interfaces.views.predictions.node_snapshot import (
    SIGNAL_ALIASES,
    parse_signal,
    recover_snapshot,
    with_published_candidates,
)
from evictd.interfaces.views.predictions.ranking import (
    explain_order,
    format_rank_status,
    list_candidates,
    number_candidates,
)
from evictd.interfaces.views.reports.history import list_requesters
from evictd.interfaces.views.resources.demo_nodes import get_current_observation
from evictd.interfaces.views.resources.holds import list_all_holds, list_holds
from evictd.interfaces.views.status import NodeStatus, build_status, find_next_victim
from evictd.interfaces.views.status import get_ranking as get_published_ranking
from evictd.rules.eviction_manager.inputs import PressureUpdate
from evictd.rules.host.selection.explanation import explain_ranking
from evictd.system.clock import SystemClock
from evictd_schemas import DiskInventory, Pod, RankedPod, topics
from evictd_schemas.values.pressure import ConditionType


async def check_liveness(_call: Call) -> Probe:
    """Succeed while the gateway is running."""
    return Probe()


async def check_readiness(call: Call) -> Probe:
    """Succeed while the gateway is connected to the broker, and fail with 503 otherwise."""
    if not call.state.is_ready:
        raise ApiError(HTTPStatus.SERVICE_UNAVAILABLE, "the gateway is not connected to the broker")
    return Probe()


async def list_signals(_call: Call) -> SignalList:
    """List the known signals with their labels and units."""
    items = (
        SignalDescription(
            signal=name,
            label=signal.label,
            unit=signal.unit,
            resource=signal.resource,
            prominent=signal.prominent,
            chart_order=signal.chart_order,
        )
        for name, signal in SIGNALS.items()
    )
    return SignalList(items=tuple(items))


async def list_nodes(call: Call) -> NodeList:
    """List the nodes and their health."""
    return await call.state.list_nodes()


async def get_node(call: Call) -> NodeDetail:
    """Return a node's status, signals, thresholds, ranking and Evictions."""
    state, node = call.state, call.node
    evictions = (await list_evictions(call)).items
    view, summary = state.cache.select(node), state.summarize(node)
    observation, pressure = view.get(topics.OBSERVATION, node), view.get(topics.PRESSURE, node)
    thresholds = () if pressure is None else pressure.thresholds
    status, ranking = _build_status(state, view, node), _build_ranking(state, view, node, None)
    disks = NodeDisks(
        readings={} if observation is None else observation.signals,
        thresholds=thresholds,
        inventory=view.get(topics.DISK, node),
    )
    incident = find_disk_incident(
        disks,
        forecast_signals=[entry.forecast.signal for entry in status.forecasts],
        stop_signals=[entry.signal for entry in status.stopped_workloads],
        has_disk_pressure=ConditionType.DISK in summary.conditions,
    )
    evicts_cause_first = state.get_rules(node).profile.attributes_growth
    rows = [
        Eligibility(qualified_name(row.pod), row.evictable, row.reason) for row in ranking.items
    ]
    return NodeDetail(
        summary=summary,
        status=status,
        signals=state.list_signals(node),
        thresholds=thresholds,
        ranking=ranking,
        evictions=evictions,
        interruption_reasons=INTERRUPTIONS,
        eviction_reasons={
            item.metadata.uid: describe_reason(item.status.reason) for item in evictions
        },
        eviction_requesters={
            item.metadata.uid: name_participants(list_requesters(item)) for item in evictions
        },
        evicts_cause_first=evicts_cause_first,
        next_eviction=find_next_eviction(
            status, ranking.signal, rows, incident, evicts_cause_first=evicts_cause_first
        ),
        disk_incident=incident,
        disk_aliases={
            name: disks.list_aliases(name) for name in filter(is_disk_signal, disks.readings)
        },
        low_data_disks=disks.list_low_data_disks(),
        leading_signal=choose_leading_signal(disks, incident, ranking.signal),
        forecast_actions=tuple(list_forecast_actions(view, node, datetime.now(UTC))),
        last_day_counts=state.nodes[node].describe_last_day(datetime.now(UTC)),
        has_own_hold=any(x.sender == GATEWAY for x in list_holds(view, node, datetime.now(UTC))),
    )


async def get_ranking(call: Call) -> Ranking:
    """List a node's workloads in the order in which they would be evicted now."""
    with field_errors("signal"):
        signal = parse_signal(call.query.signal or None)
    return _build_ranking(call.state, call.state.cache.select(call.node), call.node, signal)


async def get_disk(call: Call) -> DiskInventory:
    """List what uses a node's disks, largest first. Without a disk usage scan, it is empty."""
    inventory = call.state.cache.select(call.node).get(topics.DISK, call.node)
    return inventory or DiskInventory(time=datetime.now(UTC))


async def list_evictions(call: Call) -> EvictionList:
    """List a node's running and recently finished Evictions."""
    cached = call.state.cache.objects(topics.EVICTION, call.node)
    return EvictionList(items=tuple(entry.message for entry in cached))


async def get_signals(call: Call) -> SignalSeries:
    """Return a node's signals over time, in steps of 10 s for up to an hour and 2 min beyond."""
    signals = call.state.nodes[call.node].signals
    return signals.read(datetime.now(UTC).timestamp(), call.query.seconds)


async def get_history(call: Call) -> History:
    """List a node's finished evictions."""
    return History(items=call.state.nodes[call.node].list_evictions(call.query.limit))


async def list_events(call: Call) -> EventList:
    """List a node's recent events."""
    return EventList(items=call.state.nodes[call.node].list_events(call.query.limit))


def _get_evicted_uids(state: GatewayState, node: str) -> set[str]:
    """Return the workloads that have been evicted, but that the latest observation still lists.

    It is empty for a demo node, whose simulated stops are filtered out elsewhere.
    """
    return set() if state.get_rules(node).simulated else state.nodes[node].evicted_uids


def _build_status(state: GatewayState, view: Cache, node: str) -> NodeStatus:
    rules, now = state.get_rules(node), datetime.now(UTC)
    status = build_status(view, rules, state.read_node(node), now)
    status = structs.replace(status, last_day=state.nodes[node].count_last_day(now))

    evicted = _get_evicted_uids(state, node)
    if not evicted:
        return status
    order = (
        row for row in get_published_ranking(view, rules, node, now) if row.pod.uid not in evicted
    )
    return structs.replace(status, next=find_next_victim(order, status.running_evictions))


def _build_ranking(state: GatewayState, view: Cache, node: str, signal: str | None) -> Ranking:
    observation = get_current_observation(view, node)
    pressure = state.cache.get(topics.PRESSURE, node)
    if observation is None or pressure is None:
        return Ranking(signal=signal or SIGNAL_ALIASES["memory"], items=())
    evicted = _get_evicted_uids(state, node)
    running = tuple(pod for pod in observation.pods or () if pod.uid not in evicted)
    observation = structs.replace(observation, pods=running)
    update = PressureUpdate(pressure=pressure, observation=observation)
    rules = with_published_candidates(state.cache, state.get_rules(node))
    snapshot = recover_snapshot(state.cache, rules, update, SystemClock().now())
    explanation = explain_ranking(snapshot, signal)
    candidates, positions = list_candidates(explanation), number_candidates(explanation)
    reasons = {
        row.pod.uid: explain_order(snapshot, explanation, row, following)
        for row, following in pairwise(candidates)
    }
    pods = {entry.pod.uid: entry.pod for entry in explanation.entries}
    exempt = (row for row in explanation.ranking if row.pod.uid not in positions)

    now = snapshot.now.utc
    own = [hold.message for hold in list_holds(view, node, now) if hold.sender == GATEWAY]
    holds = {
        WorkloadHold(target=hold.target, until=hold.until, is_own=hold in own): hold
        for hold in list_all_holds(view, node, now)
    }

    actions = list_accepted_requests(view, node, pods.values(), now)

    def build_row(row: RankedPod) -> RankingRow:
        pod = pods[row.pod.uid]
        evictable, reason = describe_eligibility(rules, pod, row, explanation.signal)
        return RankingRow(
            **structs.asdict(row),
            status=format_rank_status(explanation, pod, row),
            position=positions.get(pod.uid),
            before_next=reasons.get(pod.uid),
            limit=_find_limit(pod, explanation.signal),
            evictable=evictable,
            reason=reason,
            restart=describe_restart(pod, snapshot.state.decision),
            part_of_evictd=pod.managed_by in OWN_COMPONENTS,
            start_time=pod.start_time,
            label_problems=pod.label_problems,
            holds=tuple(shown for shown, hold in holds.items() if is_covered(hold, pod)),
            actions=actions[pod.uid],
        )

    return Ranking(signal=explanation.signal, items=tuple(map(build_row, (*candidates, *exempt))))


def _find_limit(pod: Pod, signal: str) -> float | None:
    if signal == PID_AVAILABLE and pod.stats and pod.stats.process_stats:
        return pod.stats.process_stats.reached_limit
    return pod.limits.get(resource_of(signal) or "") or None


ROUTES = (
    Route("GET", "/healthz", check_liveness, Probe, access=Access.PUBLIC),
    Route("GET", "/readyz", check_readiness, Probe, access=Access.PUBLIC),
    Route("GET", "/api/v1/signals", list_signals, SignalList),
    Route("GET", "/api/v1/nodes", list_nodes, NodeList),
    Route("GET", NODE_PATH, get_node, NodeDetail),
    Route("GET", f"{NODE_PATH}/ranking", get_ranking, Ranking, query=RankingQuery),
    Route("GET", f"{NODE_PATH}/disk", get_disk, DiskInventory),
    Route("GET", f"{NODE_PATH}/evictions", list_evictions, EvictionList),
    Route("GET", f"{NODE_PATH}/signals", get_signals, SignalSeries, query=SeriesQuery),
    Route("GET", f"{NODE_PATH}/history", get_history, History, query=LimitQuery),
    Route("GET", f"{NODE_PATH}/events", list_events, EventList, query=LimitQuery),
)
