"""The sync logic of Kubernetes' default responder, which calls a pod's `/eviction` subresource.

Upstream also calls it the imperative eviction responder. The built-in responder uses this logic for
Kubernetes pods, in `workers.responder.policy.pod_eviction`.

The attempt count is stored in the status message, so it survives a restart. The caller keeps the
time of the last rejected call in memory, per pod UID. Messages match upstream exactly.
"""

import re
from datetime import datetime, timedelta

from msgspec import Struct

from evictd.core import structs
from evictd.core.backoff import doubled_seconds
from evictd.core.protocol.constants import HEARTBEAT_SECONDS, MESSAGE_LENGTH_MAX, ParticipantRole
from evictd.core.workloads.pods import is_active
from evictd_schemas import Eviction, Pod, ResponderStatus, topics
from evictd_schemas.values.eviction import DEFAULT_RESPONDER, ResponderState

PAUSE_BASE_SECONDS = 5.0
PAUSE_MAX_SECONDS = 600.0
FRESH_SECONDS = 179.0
"""A heartbeat up to this old is renewed only when the status also changes."""
ATTEMPTS_MAX = (1 << 64) - 1
"""The attempt count is an unsigned 64-bit integer. Larger values are read as 0."""

ATTEMPTS = re.compile(r"\(attempts=([0-9]+)\)")
SUBRESOURCE = "via the /eviction subresource"


class EvictionResponse(Struct, frozen=True, kw_only=True):
    """The response of the `/eviction` subresource, with its suggested retry delay."""

    accepted: bool
    error: str = ""
    retry_after_seconds: float = 0.0


class SyncResult(Struct, frozen=True, kw_only=True):
    """The result of one sync: whether to call the API, a status to write, and a requeue delay."""

    call: bool = False
    write: ResponderStatus | None = None
    requeue_seconds: float | None = None
    retry_seconds: float | None = None
    """The whole pause after a refused call. `requeue_seconds` ends earlier for a heartbeat."""


def is_assigned(eviction: Eviction) -> bool:
    """Whether the Eviction targets a pod and is labelled for the default responder."""
    role = eviction.metadata.labels.get(DEFAULT_RESPONDER)
    is_responder = role in {ParticipantRole.RESPONDER, ParticipantRole.BOTH}
    return is_responder and eviction.spec.target.pod is not None


def parse_attempts(message: str) -> int:
    """Parse the first `(attempts=N)` in a message. Return 0 if it is missing or too large."""
    match = ATTEMPTS.search(message)
    count = int(match.group(1)) if match else 0
    return count if count <= ATTEMPTS_MAX else 0


def sync_eviction(
    eviction: Eviction, pod: Pod | None, last_attempt: datetime | None, now: datetime
) -> SyncResult:
    """Decide the default responder's next action for an Eviction and its pod.

    If `call` is set in the result, call the API and pass its response to `handle_response`.
    """
    entry = _active_entry(eviction)
    if entry is None:
        return SyncResult()

    # The pod has terminated: complete.
    name = _quoted_pod_name(eviction)
    if (detail := _describe_termination(eviction, pod)) is not None:
        done = structs.replace(entry, expected_completion_time=now, completion_time=now)
        return _build_result(entry, done, f"{name} pod {detail}", now, None)
    assert pod is not None  # noqa: S101 - a missing pod was handled above

    # The pod is terminating: only send heartbeats.
    if pod.deletion_time is not None:
        expected = structs.replace(entry, expected_completion_time=max(pod.deletion_time, now))
        by = f" {SUBRESOURCE}" if SUBRESOURCE in entry.message else ""
        detail = f"has been marked for deletion{by} and is being terminated gracefully"
        return _build_result(entry, expected, f"{name} pod {detail}", now, HEARTBEAT_SECONDS)

    # The pod is running: call the API, unless the backoff after a refusal still lasts.
    remaining = _remaining_backoff_seconds(parse_attempts(entry.message), last_attempt, now)
    if remaining > 0:
        return _build_result(entry, entry, entry.message, now, remaining)
    return SyncResult(call=True)


def handle_response(eviction: Eviction, response: EvictionResponse, now: datetime) -> SyncResult:
    """Turn an API response into a status update. The caller records the time of a rejection."""
    entry = _active_entry(eviction)
    if entry is None:
        return SyncResult()

    name = _quoted_pod_name(eviction)
    if response.accepted:
        detail = f"has been marked for deletion {SUBRESOURCE} and will be terminated"
        return _build_result(entry, entry, f"{name} pod {detail} gracefully", now, None)

    # Every refusal is retried, whatever its status code.
    recorded = parse_attempts(entry.message)
    pause = doubled_seconds(PAUSE_BASE_SECONDS, PAUSE_MAX_SECONDS, recorded)
    failed = f"deletion {SUBRESOURCE} failed (attempts={recorded + 1}): {response.error}"
    wait = max(pause, response.retry_after_seconds)
    result = _build_result(entry, entry, f"{name} pod {failed}", now, wait)
    return structs.replace(result, retry_seconds=wait)


def _active_entry(eviction: Eviction) -> ResponderStatus | None:
    """Return the default responder's status entry, or None unless it is Active and incomplete."""
    status = eviction.status
    active = any(
        entry.name == DEFAULT_RESPONDER and entry.state == ResponderState.ACTIVE
        for entry in status.target_responders
    )
    if not active or status.observed_generation is None or not is_assigned(eviction):
        return None
    entry = next((item for item in status.responders if item.name == DEFAULT_RESPONDER), None)
    return None if entry is None or entry.completion_time is not None else entry


def _describe_termination(eviction: Eviction, pod: Pod | None) -> str | None:
    """Describe how the target pod terminated, or return None if it has not."""
    target = eviction.spec.target.pod
    if pod is None or target is None or pod.uid != target.uid:
        return "has been deleted and fully terminated"
    if is_active(pod):
        return None
    deleted = "deleted and " if pod.deletion_time is not None else ""
    return f'has been {deleted}fully terminated (pod phase="{pod.phase}")'


def _remaining_backoff_seconds(
    attempts: int, last_attempt: datetime | None, now: datetime
) -> float:
    if last_attempt is None or attempts == 0:
        return 0.0
    pause = doubled_seconds(PAUSE_BASE_SECONDS, PAUSE_MAX_SECONDS, attempts - 1)
    return (last_attempt + timedelta(seconds=pause) - now).total_seconds()


def _build_result(
    entry: ResponderStatus,
    changed: ResponderStatus,
    message: str,
    now: datetime,
    requeue_seconds: float | None,
) -> SyncResult:
    """Request a status write if `changed` differs from `entry`, or a heartbeat is due.

    Each write is also a heartbeat.
    """
    delay = None if requeue_seconds is None else min(requeue_seconds, HEARTBEAT_SECONDS)
    cut = topics.truncate(message, MESSAGE_LENGTH_MAX)
    changed = structs.replace(changed, message=cut)

    if changed == entry and not _is_heartbeat_stale(entry, now):
        return SyncResult(requeue_seconds=delay)
    return SyncResult(write=structs.replace(changed, heartbeat_time=now), requeue_seconds=delay)


def _is_heartbeat_stale(entry: ResponderStatus, now: datetime) -> bool:
    if entry.heartbeat_time is None:
        return True
    return (now - entry.heartbeat_time).total_seconds() > FRESH_SECONDS


def _quoted_pod_name(eviction: Eviction) -> str:
    target = eviction.spec.target.pod
    return f'"{target.name if target else ""}"'
