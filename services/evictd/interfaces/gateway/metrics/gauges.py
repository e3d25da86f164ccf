"""Read a node's current state as Prometheus gauges."""

from collections.abc import Iterator

from evictd.core.protocol.constants import ONLINE_STATUSES
from evictd.core.protocol.workers import has_role
from evictd.core.signals.names import Unit, find_signal, unit_of
from evictd.core.text.formatting import threshold_kind
from evictd.core.workloads.names import qualified_name
from evictd.interfaces.gateway.state import GatewayState
from evictd.interfaces.problems import Health
from evictd.interfaces.views.health.node_health import REQUIRED_ROLES
from evictd_schemas import Pressure, topics
from evictd_schemas.values.eviction import ConditionStatus

GAUGES = {
    "node_info": "The node's mode, and whether it is a demo node.",
    "node_status": "1 for the node's current status: Healthy, Pressure, Degraded or Unknown.",
    "problem": "1 for each open problem.",
    "observation_age_seconds": "Time since the node's latest observation.",
    "worker_up": "Whether the worker is connected to the broker.",
    "bridge_connected": "Whether the node's bridge reaches the central broker. Absent without one.",
    "workloads": "Workloads that are running, being evicted, or stopped by evictd.",
    "signal_available_bytes": "Available memory, swap or disk space.",
    "signal_available_objects": "Free inodes or PIDs.",
    "signal_available_ratio": "Available share of the capacity. For PSI, the time without stalls.",
    "signal_capacity_bytes": "Total memory, swap or disk space.",
    "signal_capacity_objects": "Total inodes or PIDs.",
    "threshold_bytes": "Eviction threshold for memory, swap or disk space.",
    "threshold_objects": "Eviction threshold for inodes or PIDs.",
    "threshold_ratio": "Eviction threshold for a PSI signal.",
    "threshold_met": "Whether the threshold is met, including its other conditions.",
    "condition_active": "Whether the node has the pressure condition. Absent if unknown.",
    "leak_exhaustion_timestamp_seconds": "When a suspected leak will use up its headroom.",
}
UNIT_SUFFIXES: dict[Unit | None, str] = {Unit.BYTES: "bytes", Unit.PERCENT: "ratio"}

Sample = tuple[str, dict[str, str], float]
"""A metric's name without the prefix, its labels other than `node`, and its value."""


def read_gauges(state: GatewayState, node: str) -> Iterator[Sample]:
    """Yield a node's gauges. An Unknown node has no readings, since its last ones are outdated."""
    summary = state.summarize(node)
    yield "node_info", {"mode": summary.mode or "", "demo": str(summary.demo).lower()}, 1
    for health in Health:
        yield "node_status", {"status": health.value}, health is summary.health
    for code, subject, severity in sorted(
        {(p.code, p.subject, p.severity) for p in summary.problems}
    ):
        yield "problem", {"code": code, "subject": subject, "severity": severity}, 1
    if summary.age_seconds is not None:
        yield "observation_age_seconds", {}, summary.age_seconds

    # If a node is cut off or its broker has crashed, its retained statuses still say "up". For an
    # Unknown node, report only the connections that are down.
    is_known = summary.health is not Health.UNKNOWN
    for name, labels, is_up in _read_connections(state, node, is_demo=summary.demo):
        if is_known or not is_up:
            yield name, labels, is_up

    pressure = state.cache.get(topics.PRESSURE, node)
    if pressure is None or not is_known:
        return
    yield "workloads", {"state": "running"}, summary.workloads
    yield "workloads", {"state": "evicting"}, summary.evictions
    yield "workloads", {"state": "stopped"}, summary.stopped
    yield from _read_signals(state, node)
    yield from _read_pressure(pressure)
    yield from _read_leaks(state, node)


def _read_leaks(state: GatewayState, node: str) -> Iterator[Sample]:
    decision = state.cache.get(topics.DECISION, node)
    leaks = () if decision is None else decision.leaks
    distinct = {(qualified_name(leak.pod), leak.signal): leak for leak in leaks}
    for (name, signal), leak in distinct.items():
        labels = {"workload": name, "signal": signal}
        yield "leak_exhaustion_timestamp_seconds", labels, leak.expected_time.timestamp()


def _read_connections(state: GatewayState, node: str, *, is_demo: bool) -> Iterator[Sample]:
    if (is_connected := state.cache.is_bridge_connected(node)) is not None:
        yield "bridge_connected", {}, is_connected

    statuses = [entry.message for entry in state.cache.objects(topics.WORKER, node)]
    for role in () if is_demo else REQUIRED_ROLES:
        matching = [status for status in statuses if has_role(status, role)]
        if matching:
            is_up = any(status.status in ONLINE_STATUSES for status in matching)
            yield "worker_up", {"worker": role.value}, is_up


def _read_signals(state: GatewayState, node: str) -> Iterator[Sample]:
    for reading in state.list_signals(node):
        if find_signal(reading.signal) is None:
            continue
        labels = {"signal": reading.signal}
        if reading.capacity > 0:
            yield "signal_available_ratio", labels, reading.available / reading.capacity
        if (unit := _get_unit(reading.signal)) != "ratio":
            yield f"signal_available_{unit}", labels, reading.available
            yield f"signal_capacity_{unit}", labels, reading.capacity


def _read_pressure(pressure: Pressure) -> Iterator[Sample]:
    for name, status in {item.type: item.status for item in pressure.conditions}.items():
        if status != ConditionStatus.UNKNOWN:
            yield "condition_active", {"condition": name}, status == ConditionStatus.TRUE
    # Prometheus rejects repeated label sets. Of two thresholds with the same labels, keep the
    # higher one, which is met first.
    thresholds = {
        (item.signal, threshold_kind(item), item.name or ""): item
        for item in sorted(pressure.thresholds, key=lambda item: item.quantity or 0)
    }
    for (signal, kind, name), threshold in thresholds.items():
        if threshold.quantity is None:
            continue
        labels = {"signal": signal, "kind": kind, "name": name}
        yield "threshold_met", labels, threshold.met
        unit = _get_unit(signal)
        amount = threshold.quantity / 100 if unit == "ratio" else threshold.quantity
        yield f"threshold_{unit}", labels, amount


def _get_unit(signal: str) -> str:
    return UNIT_SUFFIXES.get(unit_of(signal), "objects")
