"""Table rows and status summaries for Evictions and eviction requests.

A request asks for a workload's eviction. The controller merges all requests for one workload into
an *Eviction*, whose conditions record the result.
"""

from collections.abc import Iterable, Iterator
from datetime import datetime
from typing import Any

import msgspec

from evictd.client import Cache, CacheEntry
from evictd.core.text.plain_words import describe_failure, describe_reason
from evictd.core.workload_rules.processes import find_process_workload
from evictd.interfaces.views.text.formatting import (
    EMPTY_CELL,
    Item,
    ResourceTable,
    format_age,
    format_deadline,
    format_list,
)
from evictd.rules.eviction_requests.conditions import (
    failure_reason,
    find_condition,
    is_condition_true,
)
from evictd.rules.eviction_requests.outcomes import is_restarting
from evictd.rules.eviction_requests.responders import active_responder_status
from evictd_schemas import (
    Condition,
    Eviction,
    EvictionRequest,
    EvictionStatus,
    RequestStatus,
    topics,
)
from evictd_schemas.values.eviction import (
    ConditionReason,
    Intent,
    RequestConditionType,
    RequestType,
)

NO_STATUS = "no status yet"

RESTARTED = "Restarted"


def build_message_document(cached: CacheEntry[Any], **extra: Any) -> dict[str, Any]:
    """Convert a bus message to a dictionary, adding its node, topic and `extra` fields."""
    fields = msgspec.to_builtins(cached.message)
    return {"node": cached.parsed_topic.node, "topic": cached.topic, **fields, **extra}


def target_of(cached: CacheEntry[Eviction] | CacheEntry[EvictionRequest]) -> str:
    """Return the `namespace/name` of the workload that a cached Eviction or request targets."""
    return format_target(cached.parsed_topic.names["namespace"], cached.message)


def format_target(namespace: str, message: Eviction | EvictionRequest) -> str:
    """Format the target workload as `namespace/name`, or `-` if there is none."""
    pod = message.spec.target.pod
    return f"{namespace}/{pod.name}" if pod is not None else EMPTY_CELL


def target_name(eviction: Eviction) -> str:
    """Return the target workload's name, or the Eviction's name if it has no target."""
    pod = eviction.spec.target.pod
    return eviction.metadata.name if pod is None else pod.name


def format_state(conditions: Iterable[Condition], *, dry_run: bool = False) -> str:
    """Summarize an eviction's conditions for the STATE column."""
    known = tuple(conditions)
    cause = failure_reason(known)
    if is_condition_true(known, RequestConditionType.TARGET_EVICTED):
        return "Evicted"
    if cause == ConditionReason.CANCELED:
        return "Canceled"
    if cause == ConditionReason.DRY_RUN:
        return "DryRunFinished"
    if cause is not None:
        return _format_failure(cause)
    return "DryRun" if dry_run else "Running"


def _format_failure(cause: str) -> str:
    return f"Failed: {cause}"


def describe_state(conditions: Iterable[Condition], *, dry_run: bool = False) -> str:
    """Like `format_state`, in plain words instead of the protocol's."""
    known = tuple(conditions)
    state, cause = format_state(known, dry_run=dry_run), failure_reason(known)
    if cause is not None and state == _format_failure(cause):
        return f"Failed: {describe_failure(cause)}"
    return {"DryRunFinished": "Dry run finished", "DryRun": "Dry run"}.get(state, state)


def describe_outcome(eviction: Eviction) -> str:
    """Like `describe_state`, but name a restart and the end of one process."""
    state = describe_state(eviction.status.conditions, dry_run=eviction.status.dry_run)
    if state == "Evicted" and is_restarting(eviction.status):
        return RESTARTED
    return "Process ended" if state == "Evicted" and find_process_workload(eviction) else state


def end_time(status: EvictionStatus) -> datetime | None:
    """Return when an Eviction succeeded or failed, or None while it is running."""
    for kind in RequestConditionType:
        if is_condition_true(status.conditions, kind):
            condition = find_condition(status.conditions, kind)
            return None if condition is None else condition.last_transition_time
    return None


def format_type(status: EvictionStatus) -> str:
    """Format an Eviction's request type, marking dry runs."""
    return f"{status.type} (dry run)" if status.dry_run else status.type


def next_deadline(status: EvictionStatus) -> datetime | None:
    """Return an Eviction's next deadline: its overall one or its running responder's, if earlier.

    Returns None if the Eviction has finished or has no deadline.
    """
    entry = active_responder_status(status)
    if end_time(status) is not None:
        return None
    overall = None if status.type == RequestType.HARD else status.deadline_time
    times = (overall, None if entry is None else entry.deadline_time)
    return min((time for time in times if time is not None), default=None)


def get_request_status(cache: Cache, cached: CacheEntry[EvictionRequest]) -> RequestStatus | None:
    """Return a request's status, or None if the controller has not published one yet."""
    return cache.get(topics.REQUEST_STATUS, cached.parsed_topic.node, **cached.parsed_topic.names)


def format_request_state(intent: str, status: RequestStatus | None) -> str:
    """Summarize an eviction request for the STATE column."""
    if status is None:
        return NO_STATUS
    state = describe_state(status.conditions)
    if state != "Running":
        return state
    if intent == Intent.WITHDRAWN:
        return "Withdrawn"
    return "Awaiting" if status.eviction is None else state


def list_evictions(cache: Cache, now: datetime) -> Iterator[Item]:
    """Yield a table row for each Eviction on the bus."""
    for cached in cache.objects(topics.EVICTION):
        yield build_eviction_item(cached, now)


def build_eviction_item(cached: CacheEntry[Eviction], now: datetime) -> Item:
    """Build the table row for an Eviction."""
    status, metadata = cached.message.status, cached.message.metadata
    entry = active_responder_status(status)
    return Item(
        name=cached.parsed_topic.namespaced_name,
        cells=(
            cached.parsed_topic.node,
            cached.parsed_topic.namespaced_name,
            target_of(cached),
            format_type(status),
            describe_outcome(cached.message),
            EMPTY_CELL if entry is None else entry.name,
            EMPTY_CELL if entry is None else format_age(entry.heartbeat_time, now),
            format_deadline(next_deadline(status), now),
            format_age(metadata.creation_timestamp, now),
        ),
        wide=(
            format_list(item.name for item in status.requesters if item.intent == Intent.EVICTION),
            describe_reason(status.reason) or EMPTY_CELL,
            EMPTY_CELL if entry is None else entry.message or EMPTY_CELL,
            metadata.uid,
        ),
        document=build_message_document(cached),
    )


def list_requests(cache: Cache, now: datetime) -> Iterator[Item]:
    """Yield a table row for each eviction request on the bus."""
    for cached in cache.objects(topics.REQUEST):
        yield build_request_item(cached, get_request_status(cache, cached), now)


def build_request_item(
    cached: CacheEntry[EvictionRequest], status: RequestStatus | None, now: datetime
) -> Item:
    """Build the table row for an eviction request and its status."""
    spec = cached.message.spec
    eviction = None if status is None else status.eviction
    extra = {} if status is None else {"status": msgspec.to_builtins(status)}
    grace = spec.grace_period_seconds
    return Item(
        name=cached.parsed_topic.namespaced_name,
        cells=(
            cached.parsed_topic.node,
            cached.parsed_topic.namespaced_name,
            cached.parsed_topic.participant,
            target_of(cached),
            f"{spec.type} (dry run)" if spec.dry_run else spec.type,
            format_request_state(spec.intent, status),
            EMPTY_CELL if eviction is None else eviction.name,
            EMPTY_CELL if status is None else format_age(status.creation_timestamp, now),
        ),
        wide=(
            f"{spec.deadline_seconds:g}s"
            if spec.type == RequestType.SOFT_WITH_DEADLINE and spec.deadline_seconds is not None
            else EMPTY_CELL,
            "default" if grace is None else f"{grace}s",
            describe_reason(spec.reason) or EMPTY_CELL,
            EMPTY_CELL if status is None else status.uid,
        ),
        document=build_message_document(cached, **extra),
    )


EVICTIONS = ResourceTable(
    columns=(
        "NODE",
        "EVICTION",
        "TARGET",
        "TYPE",
        "STATE",
        "RESPONDER",
        "HEARTBEAT",
        "DEADLINE",
        "AGE",
    ),
    wide_columns=("REQUESTERS", "REASON", "REPORT", "UID"),
    items=list_evictions,
)
REQUESTS = ResourceTable(
    columns=("NODE", "REQUEST", "REQUESTER", "TARGET", "TYPE", "STATE", "EVICTION", "AGE"),
    wide_columns=("DEADLINE", "GRACE", "REASON", "UID"),
    items=list_requests,
)
