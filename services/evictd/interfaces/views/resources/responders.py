"""Table rows for responders and responder chains, and warnings about missing responders.

An Eviction's *chain* lists the responders that run one after another before the stop. A responder
joins it through a *registration*, a retained message that selects workloads, or because the
workload *declares* it.
"""

import shlex
from collections.abc import Iterable, Iterator, Sequence
from datetime import datetime

from evictd.client import Cache, CacheEntry
from evictd.core.protocol.constants import DEFAULT_PRIORITY, ONLINE_STATUSES
from evictd.core.protocol.workers import has_role
from evictd.core.text.diagnosis import Diagnosis
from evictd.core.text.plain_words import describe_interruption
from evictd.core.workloads.names import qualified_name
from evictd.interfaces.views.resources.evictions import build_message_document
from evictd.interfaces.views.text.formatting import (
    EMPTY_CELL,
    Item,
    ResourceTable,
    format_age,
    format_deadline,
    format_duration,
    format_list,
    format_table,
)
from evictd.rules.eviction_requests.responders import (
    DEFAULT_DEADLINE_SECONDS,
    REGISTERED_PRIORITY,
    responder_status,
    sort_chain,
)
from evictd_schemas import Pod, Registration, ResponderStatus, TargetResponder, topics
from evictd_schemas.configuration import Configuration
from evictd_schemas.topics import ALL, Role
from evictd_schemas.values.eviction import DEFAULT_RESPONDER, ResponderState
from evictd_schemas.values.worker_status import PresenceStatus

CHAIN_COLUMNS = (
    "  RESPONDER",
    "PRIORITY",
    "STATE",
    "STARTED",
    "HEARTBEAT",
    "DEADLINE",
    "COMPLETED",
    "REPORT",
)

DEFAULT_DEADLINE = format_duration(DEFAULT_DEADLINE_SECONDS)
"""The deadline shown for a responder that does not set its own."""


def format_chain(
    chain: Iterable[TargetResponder], entries: Sequence[ResponderStatus], now: datetime
) -> Iterator[str]:
    """Yield a table of an Eviction's responders in execution order."""
    yield "Chain:"
    rows = [
        _build_chain_row(item, responder_status(entries, item.name), now)
        for item in sort_chain(chain)
    ]
    yield from format_table(CHAIN_COLUMNS, rows)
    if not rows:
        yield "  the target workload has not been observed yet"


def _build_chain_row(
    item: TargetResponder, entry: ResponderStatus | None, now: datetime
) -> tuple[str, ...]:
    entry = entry or ResponderStatus(name=item.name)
    reason = (
        f" ({describe_interruption(entry.interrupted_reason)})" if entry.interrupted_reason else ""
    )
    if entry.failed:
        reason = " (failed)"
    return (
        f"  {item.name}",
        str(item.priority),
        f"{item.state}{reason}",
        format_age(entry.start_time, now),
        format_age(entry.heartbeat_time, now),
        format_deadline(entry.deadline_time, now),
        format_age(entry.completion_time, now),
        _format_report(entry, now),
    )


def _format_report(entry: ResponderStatus, now: datetime) -> str:
    """Format a responder's latest message, its point-of-no-return flag and its next retry."""
    parts = [entry.message] if entry.message else []
    if entry.point_of_no_return:
        parts.append("[point of no return]")
    failure = entry.retryable_failure
    if failure is not None and failure.next_try_time is not None:
        parts.append(f"[retry {format_deadline(failure.next_try_time, now)}]")
    return " ".join(parts) or EMPTY_CELL


def responder_warnings(
    cache: Cache, configuration: Configuration, node: str
) -> tuple[Diagnosis, ...]:
    """Return a warning for each absent responder that evictions skip or wait for."""
    warnings = {
        entry.name: Diagnosis(
            f"configured responder {entry.name} is not running, so evictions skip it",
            "restart evictd if the configuration changed, or check the responder log and the "
            "broker's access list",
        )
        for entry in configuration.responders
        if not _is_running(cache, node, entry.name)
    }
    for entry in cache.objects(topics.REGISTRATION, node):
        name, status = entry.parsed_topic.participant, entry.message.status
        evictions = format_active_evictions(cache, node, name)
        is_awaited = evictions != EMPTY_CELL
        if status == PresenceStatus.DISCONNECTED and is_awaited:
            warnings[name] = Diagnosis(
                f"responder {name} has shut down, and the eviction {evictions} waits for it until "
                "its deadline",
                "start it, or withdraw the request",
            )
        elif status == PresenceStatus.LOST and name not in warnings:
            warnings[name] = Diagnosis(
                f"responder {name} has lost its connection, so evictions skip it",
                "start it, or "
                f"unregister it with `mosquitto_pub -r -n -t {shlex.quote(entry.topic)}`",
            )
    return tuple(warnings.values())


def _is_running(cache: Cache, node: str, name: str) -> bool:
    registration = cache.get(topics.REGISTRATION, node, **topics.levels(name))
    return registration is not None and registration.status in ONLINE_STATUSES


def list_responders(cache: Cache, now: datetime) -> Iterator[Item]:
    """Yield rows for built-in responders, registered ones and those only declared by workloads."""
    del now
    nodes = sorted({cached.parsed_topic.node for cached in cache.objects(topics.WORKER)})
    for node in nodes:
        yield from _list_builtin(cache, node)
    registered = {}
    for cached in cache.objects(topics.REGISTRATION):
        name = cached.parsed_topic.participant
        registered[cached.parsed_topic.node, name] = cached
        yield _build_registered_item(cache, cached, name)
    for (node, name), pods in sorted(_group_pods_by_responder(cache).items()):
        if (node, name) not in registered:
            yield _build_unregistered_item(cache, node, name, pods)


def format_active_evictions(cache: Cache, node: str, responder: str) -> str:
    """List the names of the Evictions in which a responder is Active."""
    return format_list(
        cached.message.metadata.name
        for cached in cache.objects(topics.EVICTION, node)
        for item in cached.message.status.target_responders
        if item.name == responder and item.state == ResponderState.ACTIVE
    )


def _list_builtin(cache: Cache, node: str) -> Iterator[Item]:
    """Yield the `evictd get responders` row for the built-in responder, which stops workloads.

    It publishes no registration, so the row shows the status of the worker process that runs it.
    """
    for worker in (Role.RESPONDER.value, ALL):
        status = cache.get(topics.WORKER, node, worker=worker)
        if status is not None and has_role(status, Role.RESPONDER):
            yield Item(
                name=DEFAULT_RESPONDER,
                cells=(
                    node,
                    DEFAULT_RESPONDER,
                    status.status,
                    str(DEFAULT_PRIORITY),
                    "all",
                    format_active_evictions(cache, node, DEFAULT_RESPONDER),
                ),
                wide=(DEFAULT_DEADLINE, DEFAULT_DEADLINE, "yes"),
                document={"node": node, "name": DEFAULT_RESPONDER, "status": status.status},
            )
            return


def _build_registered_item(cache: Cache, cached: CacheEntry[Registration], name: str) -> Item:
    message, node = cached.message, cached.parsed_topic.node
    start, heartbeat = message.start_deadline_seconds, message.heartbeat_deadline_seconds
    return Item(
        name=name,
        cells=(
            node,
            name,
            message.status,
            str(message.priority or REGISTERED_PRIORITY),
            _format_selector(message),
            format_active_evictions(cache, node, name),
        ),
        wide=(
            DEFAULT_DEADLINE if start is None else format_duration(start),
            DEFAULT_DEADLINE if heartbeat is None else format_duration(heartbeat),
            "yes" if message.supports_dry_run else "no",
        ),
        document=build_message_document(cached, name=name),
    )


def _format_selector(message: Registration) -> str:
    labels = message.selector.match_labels if message.selector is not None else {}
    namespaces = [f"{namespace}/*" for namespace in message.namespaces]
    texts = [f"{label}={value}" for label, value in sorted(labels.items())]
    return ", ".join((*namespaces, *texts)) or "all"


def _group_pods_by_responder(cache: Cache) -> dict[tuple[str, str], list[Pod]]:
    pods: dict[tuple[str, str], list[Pod]] = {}
    for observed in cache.objects(topics.OBSERVATION):
        for pod in observed.message.pods or ():
            for responder in pod.eviction_responders:
                pods.setdefault((observed.parsed_topic.node, responder.name), []).append(pod)
    return pods


def _build_unregistered_item(cache: Cache, node: str, name: str, pods: list[Pod]) -> Item:
    priorities = {
        str(item.priority) for pod in pods for item in pod.eviction_responders if item.name == name
    }
    names = [qualified_name(pod) for pod in pods]
    is_native = all(name in pod.native_responders for pod in pods)
    return Item(
        name=name,
        cells=(
            node,
            name,
            "native" if is_native else "not registered",
            format_list(sorted(priorities)),
            format_list(names),
            format_active_evictions(cache, node, name),
        ),
        wide=(EMPTY_CELL, EMPTY_CELL, EMPTY_CELL),
        document={"node": node, "name": name, "declaredBy": names},
    )


RESPONDERS = ResourceTable(
    columns=("NODE", "RESPONDER", "STATUS", "PRIORITY", "WORKLOADS", "ACTIVE IN"),
    wide_columns=("START DEADLINE", "HEARTBEAT DEADLINE", "DRY RUN"),
    items=list_responders,
)
