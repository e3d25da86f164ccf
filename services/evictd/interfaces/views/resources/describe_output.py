"""The `evictd describe` output for Evictions, requests, responders and workloads."""

from collections.abc import Iterable, Iterator, Sequence
from datetime import datetime

from evictd.client import Cache, CacheEntry
from evictd.core.signals.names import MEMORY_AVAILABLE
from evictd.core.text.formatting import sanitize_text
from evictd.core.text.plain_words import describe_reason
from evictd.core.time import format_time
from evictd.core.workload_rules.classification import is_restarted_as_cause
from evictd.core.workloads.names import qualified_name
from evictd.interfaces.views.disk.usage import format_disk_usage, format_write_rates
from evictd.interfaces.views.resources.evictions import (
    NO_STATUS,
    describe_state,
    format_request_state,
    format_type,
    get_request_status,
    next_deadline,
    target_of,
)
from evictd.interfaces.views.resources.responders import format_chain
from evictd.interfaces.views.resources.workloads import (
    describe_workload_state,
    find_evicting_uids,
    format_verdict,
    memory_used,
)
from evictd.interfaces.views.text.formatting import (
    EMPTY_CELL,
    Item,
    format_age,
    format_deadline,
    format_list,
    format_optional_reading,
    format_table,
)
from evictd.rules.eviction_requests.responders import active_responder
from evictd_schemas import (
    Condition,
    DiskDecline,
    Event,
    Eviction,
    EvictionRequest,
    EvictionStatus,
    Pod,
    topics,
)
from evictd_schemas.events import read_data
from evictd_schemas.events.definition import event_title

LABEL_WIDTH = 15
RESPONDER_LABELS = (
    "Node",
    "Responder",
    "Status",
    "Priority",
    "Workloads",
    "Active in",
    "Start timeout",
    "Idle timeout",
    "Dry runs",
)
"""Labels for the columns of `get responders -o wide`, in the same order."""
CONDITION_COLUMNS = ("  CONDITION", "STATUS", "REASON", "SINCE", "MESSAGE")
EVICTION_EVENT_COLUMNS = ("  AGE", "EVENT", "MESSAGE")


def format_field(label: str, value: object) -> str:
    """Format a `Label: value` line with the value aligned and made safe for a terminal."""
    return f"{label + ':':<{LABEL_WIDTH}}{sanitize_text(str(value))}"


def describe_eviction(eviction: CacheEntry[Eviction], now: datetime) -> Iterator[str]:
    """Yield an Eviction's target, requesters, conditions and responder chain."""
    status, metadata = eviction.message.status, eviction.message.metadata
    pod = eviction.message.spec.target.pod
    yield format_field("Eviction", eviction.parsed_topic.namespaced_name)
    yield format_field("Node", eviction.parsed_topic.node)
    target = target_of(eviction)
    yield format_field("Target", f"{target} ({pod.uid})" if pod is not None else target)
    yield format_field("State", describe_state(status.conditions, dry_run=status.dry_run))
    yield format_field("Type", format_type(status))
    grace = status.grace_period_seconds
    yield format_field("Grace", "workload default" if grace is None else f"{grace} s")
    yield from _format_requesters(status, now)
    yield format_field("Created", _format_time(metadata.creation_timestamp, now))
    if (deadline := next_deadline(status)) is not None:
        yield format_field(
            "Deadline", f"{deadline:%Y-%m-%d %H:%M:%S} UTC ({format_deadline(deadline, now)})"
        )
    if status.round:
        yield format_field(
            "Round", f"{status.round + 1} (the previous responder chain did not evict it)"
        )
    yield ""
    yield from _format_conditions(status.conditions, now)
    yield ""
    yield from format_chain(status.target_responders, status.responders, now)


def describe_responder(cache: Cache, item: Item, now: datetime) -> Iterator[str]:
    """Yield a responder's settings and each Eviction in which it is Active."""
    yield from map(format_field, RESPONDER_LABELS, (*item.cells, *item.wide), strict=False)
    node = item.cells[0]
    for eviction in cache.objects(topics.EVICTION, node):
        active = active_responder(eviction.message.status.target_responders)
        if active is not None and active.name == item.name:
            yield ""
            yield from describe_eviction(eviction, now)


def _format_requesters(status: EvictionStatus, now: datetime) -> Iterator[str]:
    """Yield an Eviction's requesters, its reason and, if it was forced, what forced it."""
    requesters = [f"{item.name} ({item.intent})" for item in status.requesters]
    yield format_field("Requesters", format_list(requesters))
    if status.reason is not None:
        yield format_field("Reason", describe_reason(status.reason) or EMPTY_CELL)
        if status.reason.signal:
            yield format_field("Signal", status.reason.signal)
    if status.forced is not None:
        yield format_field(
            "Forced", f"by {status.forced.by} {format_age(status.forced.time, now)} ago"
        )


def _format_conditions(conditions: Iterable[Condition], now: datetime) -> Iterator[str]:
    yield "Conditions:"
    yield from format_table(
        CONDITION_COLUMNS,
        [
            (
                f"  {item.type}",
                item.status,
                item.reason,
                format_age(item.last_transition_time, now),
                item.message or EMPTY_CELL,
            )
            for item in conditions
        ],
    )


def describe_request(
    cache: Cache, request: CacheEntry[EvictionRequest], now: datetime
) -> Iterator[str]:
    """Yield an eviction request's spec, its status and the resulting Eviction."""
    spec, status = request.message.spec, get_request_status(cache, request)
    pod = spec.target.pod
    yield format_field("Request", request.parsed_topic.namespaced_name)
    yield format_field("Node", request.parsed_topic.node)
    yield format_field("Requester", request.parsed_topic.participant)
    target = target_of(request)
    yield format_field("Target", f"{target} ({pod.uid})" if pod is not None else target)
    yield format_field("Intent", spec.intent or EMPTY_CELL)
    yield format_field("Type", f"{spec.type} (dry run)" if spec.dry_run else spec.type)
    if spec.deadline_seconds is not None:
        yield format_field("Deadline", f"{spec.deadline_seconds:g} s after it was received")
    if spec.expiration_time is not None:
        yield format_field("Expires", format_time(spec.expiration_time))
    grace = spec.grace_period_seconds
    yield format_field("Grace", "workload default" if grace is None else f"{grace} s")
    if spec.reason is not None:
        yield format_field("Reason", describe_reason(spec.reason) or EMPTY_CELL)
    yield format_field("State", format_request_state(spec.intent, status))
    yield format_field("Topic", request.topic)
    if status is None:
        yield format_field("Status", NO_STATUS)
        return
    yield format_field("Received", _format_time(status.creation_timestamp, now))
    yield ""
    yield from _format_conditions(status.conditions, now)
    yield from _describe_resulting_eviction(cache, request, now)


def _describe_resulting_eviction(
    cache: Cache, request: CacheEntry[EvictionRequest], now: datetime
) -> Iterator[str]:
    status = get_request_status(cache, request)
    if status is None or status.eviction is None:
        return
    for eviction in cache.objects(topics.EVICTION, request.parsed_topic.node):
        if eviction.message.metadata.uid == status.eviction.uid:
            yield ""
            yield from describe_eviction(eviction, now)


def describe_workload(cache: Cache, node: str, pod: Pod, now: datetime) -> Iterator[str]:
    """Yield a workload's settings, resource usage, latest rank and Evictions."""
    observation = cache.get(topics.OBSERVATION, node)
    decision = cache.get(topics.DECISION, node)
    ranking = () if decision is None else decision.ranking
    rank = next((index for index, row in enumerate(ranking) if row.pod.uid == pod.uid), None)
    yield format_field("Workload", qualified_name(pod))
    yield format_field("Node", node)
    yield format_field("UID", pod.uid)
    yield format_field("Runtime", f"{pod.runtime or EMPTY_CELL} {pod.runtime_id}".rstrip())
    yield format_field("State", describe_workload_state(pod, find_evicting_uids(cache, node)))
    yield format_field("Started", _format_time(pod.start_time, now))
    yield format_field("Priority", pod.priority or 0)
    yield format_field("Protection", format_protection(pod))
    yield from _format_usage(pod, () if decision is None else decision.losses)
    yield format_field("Responders", format_list(item.name for item in pod.eviction_responders))
    yield format_field("Action", pod.action)
    yield format_field("Group", pod.group or EMPTY_CELL)
    yield format_field("Depends on", format_list(pod.depends_on))
    yield format_field("Restore", pod.restore)
    yield from (format_field("Warning", text) for text in pod.label_problems)
    yield format_field(
        "Observed", _format_time(None if observation is None else observation.time, now)
    )
    if rank is not None and decision is not None:
        row = ranking[rank]
        position = f"number {rank + 1} of {decision.ranking_total} for {decision.signal}"
        yield format_field("Last decision", f"{format_verdict(pod, row)}, {position}: {row.why}")
    for eviction in cache.objects(topics.EVICTION, node):
        target = eviction.message.spec.target.pod
        if target is not None and target.uid == pod.uid:
            yield ""
            yield from describe_eviction(eviction, now)


def format_protection(pod: Pod) -> str:
    """Describe whether and why a workload is protected from eviction."""
    if pod.protected and pod.protected_reason:
        return f"protected: {pod.protected_reason}"
    if is_restarted_as_cause(pod):
        return "protected, unless it causes the pressure"
    if pod.managed_by is not None and pod.protected:
        return f"protected, managed by {pod.managed_by}"
    flags = {"critical": pod.critical, "protected": pod.protected}
    words = [word for word, is_set in flags.items() if is_set]
    through = "" if pod.managed_by is None else f", stopped through {pod.managed_by}"
    return (" and ".join(words) or "no") + through


def _format_usage(pod: Pod, losses: Sequence[DiskDecline]) -> Iterator[str]:
    request = format_optional_reading(MEMORY_AVAILABLE, pod.requests.get("memory"))
    limit = format_optional_reading(MEMORY_AVAILABLE, pod.limits.get("memory"))
    usage = format_optional_reading(MEMORY_AVAILABLE, memory_used(pod))
    restart = f", restartAbove {pod.restart_above}" if pod.restart_above else ""
    yield format_field("Memory", f"usage {usage}, request {request}, limit {limit}{restart}")
    yield format_field(
        "Disk", f"{format_disk_usage(pod)}; writes {format_write_rates(losses, pod.uid)}"
    )


def format_events(events: Sequence[Event], now: datetime) -> Iterator[str]:
    """Yield an `Events:` table, or nothing if there are no events."""
    if events:
        yield ""
        yield "Events:"
        yield from format_table(
            EVICTION_EVENT_COLUMNS,
            [
                (
                    f"  {format_age(event.time, now)}",
                    event_title(data.reason, is_restart=data.is_restart),
                    data.message,
                )
                for event, data in zip(events, map(read_data, events), strict=True)
            ],
        )


def _format_time(time: datetime | None, now: datetime) -> str:
    """Format a UTC time followed by its age, or `-` for None."""
    return f"{time:%Y-%m-%d %H:%M:%S} UTC ({format_age(time, now)} ago)" if time else EMPTY_CELL
