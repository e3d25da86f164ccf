"""Table rows for nodes and their signals, conditions and workers."""

from collections.abc import Iterator, Sequence
from datetime import datetime
from typing import Any

import msgspec

from evictd.client import Cache, CacheEntry
from evictd.core.signals.names import SIGNALS as KNOWN_SIGNALS
from evictd.core.signals.names import condition_of
from evictd.core.text.formatting import format_limit
from evictd.interfaces.views.health.node_health import get_bridge_state, get_current_pressure
from evictd.interfaces.views.resources.demo_nodes import (
    get_current_observation,
    list_simulated_stops,
)
from evictd.interfaces.views.resources.evictions import build_message_document, end_time
from evictd.interfaces.views.resources.workloads import find_evicting_uids
from evictd.interfaces.views.text.formatting import (
    EMPTY_CELL,
    Item,
    ResourceTable,
    format_age,
    format_list,
    format_optional_reading,
)
from evictd.messages.observations import active_conditions, all_conditions_unknown
from evictd_schemas import (
    Observation,
    Pressure,
    SignalReading,
    ThresholdStatus,
    WorkerStatus,
    topics,
)
from evictd_schemas.topics import Role, Topic
from evictd_schemas.values.eviction import ConditionStatus


def list_signals(cache: Cache, now: datetime) -> Iterator[Item]:
    """Yield a row for each observed signal, with built-in signals before custom ones."""
    for cached in cache.objects(topics.OBSERVATION):
        pressure = cache.get(topics.PRESSURE, cached.parsed_topic.node)
        known = [name for name in KNOWN_SIGNALS if name in cached.message.signals]
        others = sorted(cached.message.signals.keys() - KNOWN_SIGNALS.keys())
        for name in (*known, *others):
            yield _build_signal_item(cached, pressure, name, now)


def _build_signal_item(
    cached: CacheEntry[Observation], pressure: Pressure | None, name: str, now: datetime
) -> Item:
    reading = cached.message.signals[name]
    thresholds = [] if pressure is None else [*_describe_thresholds(pressure, name)]
    return Item(
        name=name,
        cells=(
            cached.parsed_topic.node,
            name,
            format_optional_reading(name, reading.available),
            format_optional_reading(name, reading.capacity),
            _format_percentage(reading),
            format_list(thresholds),
        ),
        wide=(
            format_age(reading.time or cached.message.time, now),
            format_list(
                f"{view}={format_optional_reading(name, amount)}"
                for view, amount in reading.views.items()
            ),
        ),
        document={"node": cached.parsed_topic.node, "signal": name, **msgspec.to_builtins(reading)},
    )


def _format_percentage(reading: SignalReading) -> str:
    return f"{100 * reading.available / reading.capacity:.0f}%" if reading.capacity else EMPTY_CELL


def _describe_thresholds(pressure: Pressure, signal: str) -> Iterator[str]:
    """Describe the eviction thresholds on a signal such as `memory.available`, for a table cell.

    Thresholds that combine several conditions are only counted.
    """
    combined = []
    for threshold in pressure.thresholds:
        terms = (*(threshold.all_of or ()), *(threshold.any_of or ()))
        if not terms and threshold.signal == signal:
            yield format_threshold(threshold)
        elif signal in (threshold.signal, *(term.signal for term in terms)):
            combined.append(threshold)
    if combined:
        noun = "threshold" if len(combined) == 1 else "thresholds"
        met = sum(threshold.met for threshold in combined)
        state = f" ({met} met)" if met else ""
        yield f"used in {len(combined)} combined {noun}{state}; see `evictd config check`"


def format_threshold(threshold: ThresholdStatus) -> str:
    """Format a single-signal threshold, with `!` if it is met."""
    grace = threshold.grace_period_seconds
    kind = f"soft {grace:g}s" if grace else "hard"
    return f"{kind} <{format_limit(threshold)}{'!' if threshold.met else ''}"


def list_conditions(cache: Cache, now: datetime) -> Iterator[Item]:
    """Yield a row for each pressure condition of each evaluated node."""
    for cached in cache.objects(topics.PRESSURE):
        pressure = get_current_pressure(cache, cached.parsed_topic.node, now) or cached.message
        for condition in pressure.conditions:
            yield Item(
                name=condition.type,
                cells=(
                    cached.parsed_topic.node,
                    condition.type,
                    condition.status,
                    condition.reason,
                    format_age(condition.last_transition_time, now),
                ),
                wide=(condition.message or EMPTY_CELL,),
                document={"node": cached.parsed_topic.node, **msgspec.to_builtins(condition)},
            )


def list_nodes(cache: Cache, now: datetime) -> Iterator[Item]:
    """Yield a row for each node on the bus."""
    for node in list_node_names(cache):
        yield _build_node_item(cache, node, now)


def list_node_names(cache: Cache) -> Sequence[str]:
    """Return the sorted nodes that have an observation, pressure state, worker or Eviction.

    A host that runs only a gateway is not a node, unless its configuration is invalid. Finished
    Evictions do not count, because they outlast a node that was removed.
    """
    kinds: tuple[Topic[Any], ...] = (
        topics.OBSERVATION,
        topics.PRESSURE,
        topics.WORKER,
        topics.EVICTION,
    )
    return sorted(
        {
            cached.parsed_topic.node
            for kind in kinds
            for cached in cache.objects(kind)
            if kind is not topics.EVICTION or end_time(cached.message.status) is None
            if cached.parsed_topic.names.get("worker") != Role.GATEWAY
            or (cached.message.configuration and cached.message.configuration.error)
        }
    )


def list_host_names(cache: Cache) -> Sequence[str]:
    """Return the sorted names of the nodes, and of the hosts that run only a gateway."""
    with_workers = (entry.parsed_topic.node for entry in cache.objects(topics.WORKER))
    return sorted({*list_node_names(cache), *with_workers})


def summarize_conditions(pressure: Pressure | None) -> tuple[str, ...]:
    """Return the active pressure conditions, or `Unknown` if none has a known status."""
    if pressure is None or all_conditions_unknown(pressure):
        return (ConditionStatus.UNKNOWN.value,)
    return active_conditions(pressure)


def list_clearing_conditions(pressure: Pressure | None) -> tuple[str, ...]:
    """Return the active conditions that only await the end of their transition period."""
    if pressure is None:
        return ()
    met = {condition_of(item.signal) for item in pressure.thresholds if item.met}
    return tuple(kind for kind in active_conditions(pressure) if kind not in met)


def _build_node_item(cache: Cache, node: str, now: datetime) -> Item:
    observation = get_current_observation(cache, node)
    pressure = get_current_pressure(cache, node, now)
    decision = cache.get(topics.DECISION, node)
    pods = () if observation is None else observation.pods or ()
    workers = cache.objects(topics.WORKER, node)
    running = find_evicting_uids(cache, node)
    stopped = [entry.parsed_topic.namespaced_name for entry in cache.objects(topics.STOPPED, node)]
    stopped += list_simulated_stops(cache, node)
    summary: dict[str, Any] = {
        "node": node,
        "mode": None if decision is None else decision.mode,
        "conditions": [] if pressure is None else msgspec.to_builtins(pressure.conditions),
        "workloads": len(pods),
        "stopped": stopped,
        "evictions": len(running),
        "observed": None if observation is None else msgspec.to_builtins(observation.time),
    }
    if bridge := get_bridge_state(cache, node):
        summary["bridge"] = bridge.value
    return Item(
        name=node,
        cells=(
            node,
            EMPTY_CELL if decision is None else decision.mode,
            format_list(summarize_conditions(pressure)),
            EMPTY_CELL if observation is None else str(len(pods)),
            str(len(stopped)),
            str(len(running)),
            EMPTY_CELL if observation is None else format_age(observation.time, now),
        ),
        wide=(
            format_list(f"{entry.message.worker}={entry.message.status}" for entry in workers),
            EMPTY_CELL if decision is None else decision.action,
            EMPTY_CELL if decision is None else decision.reason or EMPTY_CELL,
            bridge or EMPTY_CELL,
        ),
        document=summary,
    )


def list_workers(cache: Cache, now: datetime) -> Iterator[Item]:
    """Yield a row for each worker status on the bus."""
    for cached in cache.objects(topics.WORKER):
        message = cached.message
        statistics = [f"{name}={value:g}" for name, value in message.lag.items() if value]
        yield Item(
            name=message.worker,
            cells=(
                cached.parsed_topic.node,
                message.worker,
                message.status,
                message.version or EMPTY_CELL,
                format_age(message.start_time, now),
                format_loop_lag(message),
                message.message or EMPTY_CELL,
            ),
            wide=(format_list(message.serves), format_list(statistics)),
            document=build_message_document(cached),
        )


def format_loop_lag(status: WorkerStatus) -> str:
    """Format a worker's worst recent event loop lag, or `-` if it reports none."""
    loop_seconds = status.lag.get("loop")
    return EMPTY_CELL if loop_seconds is None else f"{loop_seconds:g}s"


SIGNALS = ResourceTable(
    columns=("NODE", "SIGNAL", "AVAILABLE", "CAPACITY", "LEFT", "THRESHOLDS"),
    wide_columns=("AGE", "VIEWS"),
    items=list_signals,
)
CONDITIONS = ResourceTable(
    columns=("NODE", "CONDITION", "STATUS", "REASON", "SINCE"),
    wide_columns=("MESSAGE",),
    items=list_conditions,
)
NODES = ResourceTable(
    columns=("NODE", "MODE", "CONDITIONS", "WORKLOADS", "STOPPED", "EVICTIONS", "OBSERVED"),
    wide_columns=("WORKERS", "ACTION", "REASON", "BRIDGE"),
    items=list_nodes,
)
WORKERS = ResourceTable(
    columns=("NODE", "WORKER", "STATUS", "VERSION", "UP", "LAG", "MESSAGE"),
    wide_columns=("SERVES", "STATISTICS"),
    items=list_workers,
)
