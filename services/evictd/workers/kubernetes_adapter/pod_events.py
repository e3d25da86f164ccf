"""Derive the Kubernetes Events of a pod from its Eviction.

Events follow from the current state and have deterministic names, so an outage delays them and a
restart does not duplicate them.
"""

from collections.abc import Iterator
from datetime import datetime, timedelta
from typing import NamedTuple
from uuid import NAMESPACE_URL, uuid5

from evictd.workers.kubernetes_adapter.resources import Resource
from evictd_schemas import Eviction, topics
from evictd_schemas.events.evictions import (
    Evicted,
    EvictionFailed,
    EvictionRequested,
    ResponderActive,
    ResponderInterrupted,
    find_failure_event,
)
from evictd_schemas.values.eviction import DEFAULT_RESPONDER, ConditionStatus, RequestConditionType

AGE_MAX = timedelta(hours=1)
"""The API server's default retention. Older Events would be recreated after they have expired."""
MESSAGE_BYTES_MAX = 1024
BLOCKED = "EvictionBlocked"
RESPONDER_FAILED = "ResponderFailed"
REPORT_REJECTED = "ReportRejected"
"""Reasons that only Kubernetes Events have. The others are those of evictd's events."""
WARNINGS = frozenset(
    {BLOCKED, RESPONDER_FAILED, REPORT_REJECTED, EvictionFailed.reason, ResponderInterrupted.reason}
)


class _Milestone(NamedTuple):
    reason: str
    message: str
    time: datetime | None
    subject: str = ""
    """What tells this milestone from others with the same reason, such as its responder."""


def build_events(eviction: Eviction, now: datetime, rejection: str | None) -> Iterator[Resource]:
    """Yield a core/v1 Event for each recent milestone of the Eviction.

    `rejection` says why the Active responder's current report is invalid, if it is.
    """
    milestones = list(_list_milestones(eviction))
    if rejection is not None:
        milestones.append(_Milestone(REPORT_REJECTED, rejection, now, subject=rejection))

    pod = eviction.spec.target.pod
    namespace = eviction.metadata.namespace
    for reason, message, time, subject in milestones:
        if pod is None or time is None or now - time > AGE_MAX:
            continue
        key = uuid5(NAMESPACE_URL, f"{eviction.metadata.uid}|{reason}|{subject}")
        yield {
            "metadata": {"namespace": namespace, "name": f"evictd.{key.hex}"},
            "involvedObject": {
                "apiVersion": "v1",
                "kind": "Pod",
                "namespace": namespace,
                "name": pod.name,
                "uid": pod.uid,
            },
            "type": "Warning" if reason in WARNINGS else "Normal",
            "reason": reason,
            "message": topics.truncate(message, MESSAGE_BYTES_MAX),
            "source": {"component": "evictd", "host": eviction.status.node},
            "firstTimestamp": time,
            "lastTimestamp": time,
            "count": 1,
        }


def _list_milestones(eviction: Eviction) -> Iterator[_Milestone]:
    status = eviction.status
    kind = "Dry run" if status.dry_run else "Eviction"
    requesters = ", ".join(item.name for item in status.requesters)
    cause = "" if status.reason is None else status.reason.message
    message = f"{kind} requested by {requesters}. {cause}".strip()
    yield _Milestone(EvictionRequested.reason, message, eviction.metadata.creation_timestamp)

    for entry in status.responders:
        name = entry.name
        time = entry.heartbeat_time or entry.start_time
        if name != DEFAULT_RESPONDER:
            yield _Milestone(ResponderActive.reason, f"Waiting for {name}", entry.start_time, name)
            if entry.interrupted_reason is not None:
                yield _Milestone(
                    ResponderInterrupted.reason, f"{name}: {entry.interrupted_reason}", time, name
                )
        if entry.failed:
            ended = entry.completion_time or time
            yield _Milestone(RESPONDER_FAILED, f"{name}: {entry.message}", ended, name)
        if entry.retryable_failure is not None:
            yield _Milestone(BLOCKED, entry.message, time, name)

    for condition in status.conditions:
        if condition.status == ConditionStatus.TRUE:
            is_evicted = condition.type == RequestConditionType.TARGET_EVICTED
            definition = Evicted if is_evicted else find_failure_event(condition.reason)
            yield _Milestone(definition.reason, condition.message, condition.last_transition_time)
