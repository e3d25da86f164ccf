"""Build a node's `NodeState` from the bus, and list its open problems as a table.

The package `interfaces.problems` derives the problems from that state. A *role* is one worker's
job, such as evaluator. A node is *silent* if its retained messages no longer describe it.
"""

from collections.abc import Iterable, Iterator
from datetime import datetime

import msgspec

from evictd.client import Cache
from evictd.core.protocol.constants import CENTRAL_NODE, ONLINE_STATUSES
from evictd.framework.reload_requests import describe_file_error
from evictd.interfaces.problems import NodeState, find_problems
from evictd.interfaces.views.configuration.running_configuration import list_file_errors
from evictd.interfaces.views.disk.inventory import list_unenforced_low_signals
from evictd.interfaces.views.health.gateway_health import explain_gateway_failure
from evictd.interfaces.views.health.node_health import (
    REQUIRED_ROLES,
    explain_unreachable,
    find_offline_roles,
    list_protecting_workers,
    list_workers_by_role,
)
from evictd.interfaces.views.health.outages import find_responder
from evictd.interfaces.views.predictions.forecasts import describe_forecasts
from evictd.interfaces.views.resources.holds import list_active_holds
from evictd.interfaces.views.resources.nodes import list_host_names
from evictd.interfaces.views.text.formatting import EMPTY_CELL, Item, ResourceTable, format_age
from evictd.messages.demo_detection import NodeKind, classify_by_workers
from evictd.messages.observations import all_conditions_unknown
from evictd_schemas import WorkerStatus, topics
from evictd_schemas.configuration import Configuration
from evictd_schemas.topics import Role


def read_node_state(
    cache: Cache, node: str, now: datetime, local: Configuration | None = None
) -> NodeState:
    """Gather a node's retained messages. The observation need not include its workloads.

    `local` is the configuration if the node is this host. It is checked, with blocking I/O, for the
    reason why a gateway cannot start.
    """
    observation, pressure = cache.get(topics.OBSERVATION, node), cache.get(topics.PRESSURE, node)
    workers = [entry.message for entry in cache.objects(topics.WORKER, node)]
    gateways = [item.gateway for item in _filter_online(workers) if item.gateway]
    responder, inventory = find_responder(cache, node), cache.get(topics.DISK, node)
    low_disks = list_unenforced_low_signals(inventory, pressure.thresholds) if pressure else ()
    stopped = cache.objects(topics.STOPPED, node)
    protecting = _filter_online(list_protecting_workers(cache, node))
    silence = _explain_silence(cache, node, now)
    faults = [explain_gateway_failure(workers, local)]

    # If no other worker reports a file error, any such error is in a file that only the gateway
    # reads, and so counts as the gateway's fault.
    if not silence and not any(describe_file_error(item.configuration) for item in protecting):
        faults += list_file_errors(cache, node)

    return NodeState(
        node=node,
        time=observation.time if observation else now,
        uptime_seconds=observation.uptime_seconds if observation else None,
        is_demo=classify_by_workers(node, workers) is not NodeKind.HOST,
        silence=silence,
        pressure=pressure,
        decision=cache.get(topics.DECISION, node),
        forecasts=tuple(describe_forecasts(cache, node, now)),
        low_data_disks=tuple(low_disks),
        stopped={entry.parsed_topic.namespaced_name: entry.message for entry in stopped},
        holds=tuple(list_active_holds(cache, node, now)) if stopped else (),
        outages=responder.outages if responder else (),
        unready_restarts=responder.unready_restarts if responder else (),
        stale_proxies=responder.stale_proxies if responder else (),
        workers=protecting,
        offline_roles=(*find_offline_roles(cache, node), *_list_missing_roles(cache, node)),
        is_bridge_down=cache.is_bridge_connected(node) is False,
        gateway_faults=tuple(filter(None, faults)),
        delivery_failures=tuple(item for gateway in gateways for item in gateway.delivery_failures),
    )


def _filter_online(workers: Iterable[WorkerStatus]) -> tuple[WorkerStatus, ...]:
    return tuple(item for item in workers if item.status in ONLINE_STATUSES)


def _list_missing_roles(cache: Cache, node: str) -> list[Role]:
    """Return the roles that a node needs, but that have never connected.

    If this broker knows no evaluator for a node, its decisions are made elsewhere, and it needs
    only a responder.
    """
    own = list_protecting_workers(cache, node)
    names = {status.worker for status in own}
    is_demo = classify_by_workers(node, own) is NodeKind.DEMO
    if is_demo or names.isdisjoint((topics.ALL, Role.COLLECTOR, Role.EVALUATOR)):
        return []

    workers = list_workers_by_role(cache, node)
    decides = topics.ALL in names or workers[Role.EVALUATOR]
    needed = REQUIRED_ROLES if decides else (Role.RESPONDER,)
    return [role for role in needed if not workers[role]]


def _explain_silence(cache: Cache, node: str, now: datetime) -> str:
    """Say why a node's state is unknown. Empty if it is known, or the host runs only a gateway."""
    pressure, reason = cache.get(topics.PRESSURE, node), explain_unreachable(cache, node, now)
    if not reason and pressure and pressure.conditions:
        is_unknown = all_conditions_unknown(pressure)
        return (pressure.conditions[0].message or "no signal is known") if is_unknown else ""

    workers = [entry.message for entry in cache.objects(topics.WORKER, node)]
    faults = sorted({item.message for item in _filter_online(workers)} - {""})
    has_reported = (
        pressure or cache.get(topics.OBSERVATION, node) or list_protecting_workers(cache, node)
    )
    is_only_gateway = not has_reported and (workers or node == CENTRAL_NODE)
    if is_only_gateway and not faults:
        return ""

    # A worker that still runs may know why the others cannot start.
    return "; ".join((reason or "no observation has been evaluated", *faults))


def list_problems(cache: Cache, now: datetime) -> Iterator[Item]:
    """Yield a row for each open problem of each node, and of each host with only a gateway."""
    for node in list_host_names(cache):
        for problem in find_problems(read_node_state(cache, node, now)):
            age = format_age(problem.since, now)
            yield Item(
                name=problem.subject,
                cells=(node, problem.subject, problem.code, problem.severity, age, problem.message),
                wide=(problem.detail or EMPTY_CELL, problem.remedy or EMPTY_CELL),
                document={"node": node, **msgspec.to_builtins(problem)},
            )


PROBLEMS = ResourceTable(
    columns=("NODE", "SUBJECT", "CODE", "SEVERITY", "SINCE", "MESSAGE"),
    wide_columns=("DETAIL", "REMEDY"),
    items=list_problems,
)
