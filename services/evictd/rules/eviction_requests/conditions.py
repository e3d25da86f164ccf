"""Read and write the conditions and the requester list in an Eviction's status.

The controller owns two conditions, Failed and TargetEvicted, and copies both to each request.
Their reasons and messages are upstream's.
"""

from collections.abc import Sequence
from datetime import UTC, datetime

from msgspec import Struct

from evictd.core import structs
from evictd.core.protocol.constants import PRESSURE_REQUESTERS
from evictd_schemas import Condition, EvictionRequest, EvictionRequestSpec, RequesterStatus
from evictd_schemas.values.eviction import (
    ConditionReason,
    ConditionStatus,
    Intent,
    RequestConditionType,
)

NEVER = datetime.min.replace(tzinfo=UTC)
"""A placeholder for an unset timestamp; it sorts before every real one."""
WAITING = "waiting for an Eviction to report on progress"

Conditions = tuple[Condition, ...]
REFUSALS = frozenset({ConditionReason.INVALID, ConditionReason.UNCONFIRMED})
"""The reasons for which a request fails without taking part in an Eviction."""

REQUESTERS_MAX = 100
"""The most requesters listed in an Eviction's status. Withdrawn ones are dropped first."""
RequestSortKey = tuple[bool, bool, bool, datetime, str, str]


class DesiredConditions(Struct, frozen=True, kw_only=True):
    """The desired status, reason and message of the Failed and TargetEvicted conditions."""

    failed: ConditionStatus
    failed_cause: ConditionReason
    evicted: ConditionStatus
    evicted_cause: ConditionReason
    failed_message: str = ""
    evicted_message: str = ""


PENDING = DesiredConditions(
    failed=ConditionStatus.FALSE,
    failed_cause=ConditionReason.AWAITING,
    evicted=ConditionStatus.FALSE,
    evicted_cause=ConditionReason.AWAITING,
)
FINAL_REPORT_PENDING = structs.replace(
    PENDING, evicted_message="Target is evicted, but waiting for the last active responder update."
)


def failure(cause: ConditionReason, message: str) -> DesiredConditions:
    """Return the conditions Failed=True and TargetEvicted=False."""
    return DesiredConditions(
        failed=ConditionStatus.TRUE,
        failed_cause=cause,
        failed_message=message,
        evicted=ConditionStatus.FALSE,
        evicted_cause=ConditionReason.EVICTION_FAILED,
    )


def success(cause: ConditionReason, message: str) -> DesiredConditions:
    """Return the conditions TargetEvicted=True and Failed=False."""
    return DesiredConditions(
        failed=ConditionStatus.FALSE,
        failed_cause=ConditionReason.SUCCEEDED,
        evicted=ConditionStatus.TRUE,
        evicted_cause=cause,
        evicted_message=message,
    )


CANCELED = failure(ConditionReason.CANCELED, "No active requesters with eviction intent.")
EXHAUSTED = failure(
    ConditionReason.NO_FURTHER_RESPONDER,
    "All responders have completed without evicting the target.",
)
GONE = success(ConditionReason.POD_DELETED, "Target pod has been deleted.")
TERMINAL = success(ConditionReason.POD_TERMINAL, "Pod has reached terminal state.")


def find_condition(conditions: Sequence[Condition], kind: str) -> Condition | None:
    for condition in conditions:
        if condition.type == kind:
            return condition
    return None


def is_condition_true(conditions: Sequence[Condition], kind: str) -> bool:
    condition = find_condition(conditions, kind)
    return condition is not None and condition.status == ConditionStatus.TRUE


def failure_reason(conditions: Sequence[Condition]) -> str | None:
    """Return the reason of the Failed condition, or None unless its status is True."""
    condition = find_condition(conditions, RequestConditionType.FAILED)
    if condition is None or condition.status != ConditionStatus.TRUE:
        return None
    return condition.reason


def transition_time(conditions: Sequence[Condition], kind: str) -> datetime:
    """Return when a condition last changed status, or `NEVER` if that is unknown."""
    condition = find_condition(conditions, kind)
    if condition is None or condition.last_transition_time is None:
        return NEVER
    return condition.last_transition_time


def is_eviction_finished(conditions: Sequence[Condition]) -> bool:
    """Return whether Failed or TargetEvicted is True. Either is final for an Eviction."""
    has_failed = is_condition_true(conditions, RequestConditionType.FAILED)
    return has_failed or is_condition_true(conditions, RequestConditionType.TARGET_EVICTED)


def is_request_finished(conditions: Sequence[Condition]) -> bool:
    """Return whether a request succeeded, was refused, has expired or has finished its dry run.

    A canceled Eviction or an exhausted responder chain is not final, because it can be retried.
    Extension: expiration and dry runs.
    """
    final = {*REFUSALS, ConditionReason.DRY_RUN, ConditionReason.EXPIRED}
    return (
        is_condition_true(conditions, RequestConditionType.TARGET_EVICTED)
        or failure_reason(conditions) in final
    )


def set_condition(
    conditions: Conditions, desired: Condition, now: datetime
) -> tuple[Conditions, bool]:
    """Set one condition, and return whether its status, reason or message changed.

    The transition time changes only with the status.
    """
    existing = find_condition(conditions, desired.type)
    if existing is None:
        return (*conditions, structs.replace(desired, last_transition_time=now)), True

    has_same_status = existing.status == desired.status
    kept_time = existing.last_transition_time if has_same_status else None
    updated = structs.replace(desired, last_transition_time=kept_time or now)
    merged = tuple(updated if item.type == desired.type else item for item in conditions)

    has_same_text = existing.reason == desired.reason and existing.message == desired.message
    return merged, not (has_same_status and has_same_text)


def apply_conditions(
    conditions: Conditions, desired: DesiredConditions, now: datetime
) -> tuple[Conditions, bool]:
    """Set Failed, then TargetEvicted, and return whether either changed."""
    failed = Condition(
        type=RequestConditionType.FAILED,
        status=desired.failed,
        reason=desired.failed_cause,
        message=desired.failed_message,
    )
    evicted = Condition(
        type=RequestConditionType.TARGET_EVICTED,
        status=desired.evicted,
        reason=desired.evicted_cause,
        message=desired.evicted_message,
    )

    conditions, failed_changed = set_condition(conditions, failed, now)
    conditions, evicted_changed = set_condition(conditions, evicted, now)
    return conditions, failed_changed or evicted_changed


def copy_condition(
    conditions: Conditions, source: Sequence[Condition], kind: RequestConditionType, now: datetime
) -> tuple[Conditions, bool]:
    """Copy one condition from an Eviction to a request, which keeps its own transition time."""
    condition = find_condition(source, kind)
    if condition is None:
        condition = Condition(
            type=kind,
            status=ConditionStatus.FALSE,
            reason=ConditionReason.AWAITING,
            message=WAITING,
        )
    return set_condition(conditions, structs.replace(condition, last_transition_time=None), now)


def derive_conditions(
    *, gone: bool, terminal: bool, canceled: bool, done: bool, waiting: bool
) -> DesiredConditions:
    """Choose an Eviction's conditions. The first case that applies wins.

    `gone` means that the pod was deleted, `terminal` that it has exited but is still listed, and
    `done` that no further responder can run. Success is deferred while `waiting` for the Active
    responder's final report.
    """
    if gone and not waiting:
        return GONE
    if terminal and not waiting:
        return TERMINAL
    if canceled:
        return CANCELED
    if done:
        return EXHAUSTED
    return FINAL_REPORT_PENDING if waiting else PENDING


def awaits_final_report(conditions: Sequence[Condition]) -> bool:
    """Whether the target has ended, and the Active responder has a few seconds left to complete.

    Upstream's API shows this state only in the message of TargetEvicted.
    """
    condition = find_condition(conditions, RequestConditionType.TARGET_EVICTED)
    return condition is not None and condition.message == FINAL_REPORT_PENDING.evicted_message


def has_eviction_intent(request: EvictionRequest) -> bool:
    """Return whether a request's intent is Eviction. One being deleted counts as withdrawn."""
    deleting = request.metadata.deletion_timestamp is not None
    return not deleting and request.spec.intent == Intent.EVICTION


def is_pressure_request(request: EvictionRequest) -> bool:
    """Return whether the evictor made this request, for node pressure or a storage limit."""
    return request.spec.requester in PRESSURE_REQUESTERS


def request_sort_key(request: EvictionRequest) -> RequestSortKey:
    """Sort active requests first, then withdrawn, deleting and deleted ones; oldest first.

    A request without a creation time is deleted and known only from an earlier status.
    """
    created = request.metadata.creation_timestamp
    deleting = request.metadata.deletion_timestamp is not None
    live = created is not None and not deleting
    return (
        created is None,
        deleting,
        # False sorts first, so this puts the withdrawn requests after the active ones.
        live and request.spec.intent != Intent.EVICTION,
        NEVER if created is None else created,
        request.spec.requester,
        request.metadata.name,
    )


def merge_requesters(
    known: Sequence[RequesterStatus],
    requests: Sequence[EvictionRequest],
    limit: int = REQUESTERS_MAX,
) -> tuple[tuple[RequesterStatus, ...], bool]:
    """Return an Eviction's `status.requesters`, and whether it gained a name or intent change.

    A requester's intent is Eviction if any of its requests has that intent.

    Extension: the evictor is never dropped to meet `limit`, because its entry is what lets the
    Eviction bypass disruption budgets.
    """
    # A requester stays listed after its request is deleted. A placeholder without a creation time
    # represents it, and sorts last.
    previous = {item.name: item.intent for item in known}
    historical = [
        EvictionRequest(spec=EvictionRequestSpec(requester=name, intent=intent))
        for name, intent in previous.items()
    ]
    candidates = sorted((*requests, *historical), key=request_sort_key)

    # Active requests sort first, so a requester's first request decides its intent.
    intents: dict[str, str] = {}
    for request in _prioritize_pressure(candidates, limit):
        if len(intents) == limit:
            break
        exists = request.metadata.creation_timestamp is not None
        is_live = exists and request.metadata.deletion_timestamp is None
        intent = request.spec.intent if is_live else Intent.WITHDRAWN
        intents.setdefault(request.spec.requester, str(intent))

    merged = tuple(RequesterStatus(name=name, intent=intent) for name, intent in intents.items())
    changed = any(previous.get(name) != intent for name, intent in intents.items())
    return merged, changed


def _prioritize_pressure(
    ordered: Sequence[EvictionRequest], limit: int
) -> Sequence[EvictionRequest]:
    """Move the evictor's requests to the front if there are more requesters than `limit`."""
    if len({request.spec.requester for request in ordered}) <= limit:
        return ordered
    return sorted(ordered, key=lambda request: not is_pressure_request(request))
