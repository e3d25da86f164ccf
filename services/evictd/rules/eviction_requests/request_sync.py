"""Sync one EvictionRequest, as upstream's request queue does.

A request asks for a pod, its *target*, to be evicted. All requests for one target share an
*Eviction*, which runs the target's responders. A sync checks whether the request can be served
(upstream's early validation), creates an Eviction if one is due, and copies that Eviction's
conditions to the request's status.

A request is *standing* while it asks for the eviction: it is not withdrawn, expired or refused. It
is *settled* once its status is final. `tracked` is a request as the controller stores it.
`state.over` means that the target no longer runs: it is `gone`, or still listed in a terminal
phase.

Unlike upstream, which retries at once and forever, evictd waits for an exponential backoff after
all responders have ended without evicting the target.
"""

import re
from collections.abc import Sequence
from datetime import datetime, timedelta
from enum import StrEnum
from uuid import NAMESPACE_URL, uuid5

from msgspec import Struct

from evictd.core import structs
from evictd.core.backoff import doubled_seconds
from evictd.core.compiled_config import ControllerRules
from evictd.core.protocol.constants import (
    NODE_PRESSURE,
    PRESSURE_REQUESTERS,
    ParticipantRole,
    Policy,
)
from evictd.core.text.restore_outlook import explain_unrestartable
from evictd.core.time import Now, format_time
from evictd.core.workload_rules.classification import describe_protection, is_protected_from
from evictd.core.workload_rules.processes import is_process
from evictd.core.workloads import pods
from evictd.core.workloads.host_processes import is_host_process
from evictd.core.workloads.names import qualified_name
from evictd.rules.eviction_requests import targets
from evictd.rules.eviction_requests.conditions import (
    NEVER,
    PENDING,
    Conditions,
    DesiredConditions,
    apply_conditions,
    copy_condition,
    failure,
    failure_reason,
    is_condition_true,
    is_eviction_finished,
    is_request_finished,
    transition_time,
)
from evictd.rules.eviction_requests.metadata import eviction_name, next_number, owner_reference
from evictd.rules.eviction_requests.responders import (
    is_active_responder_committed,
    is_past_point_of_no_return,
)
from evictd.rules.eviction_requests.state import (
    ReceivedRequest,
    RequestChange,
    TargetState,
    evictions_of_kind,
    find_own_eviction,
    find_running,
    is_dry_run,
    protocol_time,
    standing_requests,
    with_eviction,
    with_eviction_intent,
    with_request,
)
from evictd.rules.eviction_requests.unlisted_targets import describe_listed_pods, describe_wait
from evictd_schemas import (
    Eviction,
    EvictionRequestSpec,
    EvictionSpec,
    EvictionStatus,
    Metadata,
    ObjectReference,
    Pod,
    Target,
    topics,
)
from evictd_schemas.values.eviction import ConditionReason, RequestConditionType

type NaturalSortKey = tuple[tuple[str, int], ...]

_EVICTED = RequestConditionType.TARGET_EVICTED
_NUMBERS = re.compile(r"([0-9]+)")

UNSUPPORTED = "Unsupported target type."
NOT_FOUND = "Target pod not found."
DUPLICATE = "Active Eviction already exists for the same target."
SCHEDULING_GROUP_UNSUPPORTED = (
    "Target pod references a SchedulingGroup. Eviction is currently not supported."
)
REAL_EVICTION_RUNNING = "a real Eviction is running"
UNCONFIRMED = (
    "After a crash, evictd cannot tell whether the request was withdrawn."
    " Publish it again to renew it."
)


def sync_request(
    rules: ControllerRules, state: TargetState, tracked: ReceivedRequest, now: Now
) -> TargetState:
    """Create an Eviction for a request if one is due, and update the request's status."""
    # 1. A final status stands until the spec changes. Unlike upstream, a success stands even then.
    if is_settled(tracked):
        return state
    if rules.policy.keeps_success and is_condition_true(tracked.status.conditions, _EVICTED):
        return _acknowledge_generation(state, tracked)
    if tracked.expired:
        return _sync_expired_request(state, tracked, now)

    # 2. Check the target.
    acceptance = check_acceptance(rules, state, tracked)
    if acceptance.outcome is not AcceptanceOutcome.ACCEPTED:
        return _with_conditions(state, tracked, _unaccepted_conditions(acceptance), None, now)

    # 3. Extension: a dry run never runs beside a real Eviction. It fails, or waits if that Eviction
    # is about to be canceled.
    is_dry = is_dry_run(rules, tracked.request)
    real = find_running(evictions_of_kind(state, is_dry=False))
    if is_dry and real is not None:
        real_requests = standing_requests(rules, state, is_dry=False)
        desired = PENDING
        if real_requests or is_past_point_of_no_return(real.status):
            desired = failure(ConditionReason.DRY_RUN, REAL_EVICTION_RUNNING)
        return _with_conditions(state, tracked, desired, None, now)

    # 4. Create an Eviction, unless one is running or has succeeded.
    relevant, may_create = select_relevant_eviction(evictions_of_kind(state, is_dry=is_dry))
    if may_create and _is_eviction_due(rules, state, tracked, relevant, now):
        state = with_eviction(state, _create_eviction(rules, state, tracked, relevant, now))
        relevant, _ = select_relevant_eviction(evictions_of_kind(state, is_dry=is_dry))

    # 5. Show its conditions on the request.
    return _copy_eviction_conditions(state, tracked, relevant, now)


def list_unsynced(state: TargetState, synced: TargetState) -> Sequence[ReceivedRequest]:
    """Return the requests that a sync could change.

    `synced` is an earlier state in which every request was up to date. A request whose status
    refers to the running Eviction changes only if the pod or that Eviction's conditions change.
    Skipping such requests keeps the cost of one message from growing with their number.
    """
    running = find_running(evictions_of_kind(state, is_dry=False))
    earlier = find_running(evictions_of_kind(synced, is_dry=False))
    if running is None or earlier is None:
        return state.requests

    has_same_pod = (state.pod, state.gone) == (synced.pod, synced.gone)
    has_same_conditions = running.status.conditions == earlier.status.conditions
    if not (has_same_pod and has_same_conditions and running.metadata.uid == earlier.metadata.uid):
        return state.requests

    uid = running.metadata.uid
    return [tracked for tracked in state.requests if not _shows_eviction(tracked, uid)]


def count_shared_changes(state: TargetState, changes: Sequence[RequestChange]) -> int:
    """Return how many of the first `changes` can be applied before one sync; at least one.

    Changes can be batched while some other request, which none of them touches, keeps the Eviction
    running. Once no such request is left, a change might cancel the Eviction.
    """
    running = find_running(evictions_of_kind(state, is_dry=False))
    if running is None:
        return 1

    untouched_requests = {
        tracked.topic_levels
        for tracked in with_eviction_intent(state.requests)
        if _shows_eviction(tracked, running.metadata.uid)
    }
    for count, change in enumerate(changes):
        untouched_requests.discard((change.requester, change.namespace, change.name))
        if not untouched_requests:
            return max(count, 1)
    return len(changes)


def _shows_eviction(tracked: ReceivedRequest, uid: str) -> bool:
    """Return whether the request's status is up to date and refers to the Eviction `uid`."""
    status = tracked.status
    is_current = status.observed_generation == status.generation and not tracked.expired
    return is_current and status.eviction is not None and status.eviction.uid == uid


def fail_unconfirmed(state: TargetState, levels: tuple[str, str, str], now: Now) -> TargetState:
    """Fail a standing request whose withdrawal may have been lost in a crash.

    `levels` is its requester, namespace and name. Nothing changes if it is too late to cancel the
    eviction: the target has ended, or a responder has begun irreversible work.
    """
    running = find_running(evictions_of_kind(state, is_dry=False))
    if state.over or (running is not None and is_past_point_of_no_return(running.status)):
        return state

    for tracked in with_eviction_intent(state.requests):
        if tracked.topic_levels == levels and not is_settled(tracked):
            desired = failure(ConditionReason.UNCONFIRMED, UNCONFIRMED)
            state = _with_conditions(
                state, structs.replace(tracked, deadline_time=None), desired, None, now
            )
    return state


def select_relevant_eviction(evictions: Sequence[Eviction]) -> tuple[Eviction | None, bool]:
    """Return the Eviction that a request's status reflects, and whether a new one may be created.

    Prefer the newest success, then the oldest running Eviction, then the newest failure. Timestamps
    have whole seconds, so ties occur: the lowest name wins among running Evictions, otherwise the
    highest.
    """
    succeeded = [item for item in evictions if is_condition_true(item.status.conditions, _EVICTED)]
    if succeeded:
        return max(succeeded, key=lambda item: _transition_sort_key(item, _EVICTED)), False

    running = [item for item in evictions if not is_eviction_finished(item.status.conditions)]
    if running:
        return min(running, key=_creation_sort_key), False

    failed = max(
        evictions,
        key=lambda item: _transition_sort_key(item, RequestConditionType.FAILED),
        default=None,
    )
    return failed, True


def natural_sort_key(name: str) -> NaturalSortKey:
    """Return a key that sorts embedded numbers by value: `pod-2-web` before `pod-10-web`."""
    parts = _NUMBERS.split(name)
    return tuple(zip(parts[::2], [int(number) for number in parts[1::2]] + [0], strict=True))


def _creation_sort_key(eviction: Eviction) -> tuple[datetime, NaturalSortKey]:
    created = eviction.metadata.creation_timestamp
    return NEVER if created is None else created, natural_sort_key(eviction.metadata.name)


def _transition_sort_key(eviction: Eviction, kind: str) -> tuple[datetime, NaturalSortKey]:
    changed = transition_time(eviction.status.conditions, kind)
    return changed, natural_sort_key(eviction.metadata.name)


def check_request_target(target: Target, pod: Pod | None, *, has_evictions: bool) -> str | None:
    """Return why a request's target is invalid, or None if it is valid.

    Once an Eviction exists, a missing pod means success and is not an error.
    """
    if target.pod is None:
        return UNSUPPORTED
    if not has_evictions and pod is None:
        return NOT_FOUND
    if not has_evictions and pod is not None and pod.uid != target.pod.uid:
        return f"Target pod UID mismatch: expected {target.pod.uid}, got {pod.uid}."
    if targets.in_scheduling_group(target, pod):
        return SCHEDULING_GROUP_UNSUPPORTED
    return None


def check_eviction_target(target: Target, pod: Pod | None, *, duplicate: bool) -> str | None:
    """Return why an Eviction cannot run, or None if it can."""
    if target.pod is None:
        return UNSUPPORTED
    if duplicate:
        return DUPLICATE
    if targets.in_scheduling_group(target, pod):
        return SCHEDULING_GROUP_UNSUPPORTED
    return None


def _check_protection(
    policy: Policy, pod: Pod | None, spec: EvictionRequestSpec, hard_requesters: tuple[str, ...]
) -> str | None:
    """Return why the pod may not be evicted, or not with so short a grace period; else None.

    Upstream, the right to create a request is the right to delete any pod of the namespace. evictd
    also checks each target.
    """
    if not policy.refuses_protected_targets or pod is None:
        return None

    name = qualified_name(pod)
    if is_process(pod) and spec.requester != NODE_PRESSURE:
        kind = "host" if is_host_process(pod) else "single"
        return f"{name} is a {kind} process, which only {NODE_PRESSURE} may evict."
    if pods.is_never_evicted(pod):
        return f"{name} is critical and is never evicted."
    if pods.is_critical(pod) and spec.requester in PRESSURE_REQUESTERS:
        return f"{name} is critical and is not evicted for resource pressure."
    if pod.protected and pod.protected_reason:
        return f"{name} is exempt from eviction: {pod.protected_reason}."
    if is_protected_from(pod, (spec.requester,), spec.reason):
        return f"{name} is {describe_protection(pod)} and is never evicted."

    # Only a requester that may send Hard requests may also shorten the grace period.
    pod_grace = pod.termination_grace_period_seconds
    requested_grace = spec.grace_period_seconds
    if pod_grace is None or requested_grace is None:
        return None
    if requested_grace >= pod_grace or spec.requester in hard_requesters:
        return None
    return (
        f"{name} has a grace period of {pod_grace} s; "
        f"{spec.requester} may not shorten it to {requested_grace} s."
    )


def _check_restart(pod: Pod | None, spec: EvictionRequestSpec) -> str | None:
    """Return why a requested restart would leave the pod stopped, or None."""
    if pod is None or not spec.restart:
        return None
    obstacle = explain_unrestartable(pod)
    if obstacle is None:
        return None
    return f"{qualified_name(pod)} cannot be restarted, because {obstacle}."


def check_request_terms(
    policy: Policy, pod: Pod | None, spec: EvictionRequestSpec, hard_requesters: tuple[str, ...]
) -> str | None:
    """Return why a running pod may not be stopped or restarted as requested, or None if it may."""
    return _check_protection(policy, pod, spec, hard_requesters) or _check_restart(pod, spec)


class AcceptanceOutcome(StrEnum):
    """Whether an EvictionRequest is accepted, refused or waiting for the node's next pod list."""

    ACCEPTED = "accepted"
    AWAITING = "awaiting"
    REFUSED = "refused"


class Acceptance(Struct, frozen=True, kw_only=True):
    """The result of checking a request, with the message for its status conditions."""

    outcome: AcceptanceOutcome
    message: str = ""


def check_acceptance(
    rules: ControllerRules, state: TargetState, tracked: ReceivedRequest
) -> Acceptance:
    """Decide whether to accept an EvictionRequest, refuse it or wait for the node's next pod list.

    A request can arrive before the sample that lists a new pod. So, unlike upstream, it is refused
    for a missing pod only once a later pod list lacks the pod too, or no later list is expected.
    """
    target = tracked.request.spec.target
    evictions = evictions_of_kind(state, is_dry=is_dry_run(rules, tracked.request))
    has_evictions = bool(evictions)

    is_known = has_evictions or _is_presence_known(rules, state, tracked)
    must_wait = not is_known or _needs_first_observation(rules, state, evictions)
    if target.pod is not None and must_wait:
        return Acceptance(outcome=AcceptanceOutcome.AWAITING, message=describe_wait(rules))

    # Upstream's checks come first. evictd's own apply only while the target exists.
    pod = state.pod
    problem = check_request_target(target, pod, has_evictions=has_evictions)
    is_pod_missing = problem == NOT_FOUND
    if is_pod_missing:  # Help the requester to spot a wrong name.
        listed = describe_listed_pods(rules, tracked.request.metadata.namespace)
        problem = f"{problem} {listed}".rstrip()
    elif problem is None and not targets.is_gone(target, pod):
        spec = tracked.request.spec
        problem = check_request_terms(rules.policy, pod, spec, rules.hard_requesters)

    if problem is not None:
        return Acceptance(outcome=AcceptanceOutcome.REFUSED, message=problem)
    return Acceptance(outcome=AcceptanceOutcome.ACCEPTED)


def is_settled(tracked: ReceivedRequest) -> bool:
    """Return whether a request has a final status. Only a change to its spec reopens it."""
    status = tracked.status
    is_current = status.observed_generation == status.generation
    return is_current and is_request_finished(status.conditions)


def awaits_observation(state: TargetState) -> bool:
    """Return whether the controller needs a fresh pod list to confirm that a pod exists or is gone.

    This is the case for a new EvictionRequest, and after an Eviction's last responder has finished.
    """
    completion = state.run.finish
    if completion is not None and not completion.seen:
        return True
    # `evidence` is set once a pod list has shown whether the request's target exists.
    return not state.evictions and any(
        not tracked.evidence and not is_settled(tracked) for tracked in state.requests
    )


def is_real_eviction_due(rules: ControllerRules, state: TargetState, now: Now) -> bool:
    """Return whether a request that is not a dry run is ready to start an Eviction."""
    real = [
        tracked
        for tracked in standing_requests(rules, state, is_dry=False)
        if not is_settled(tracked)
        and check_acceptance(rules, state, tracked).outcome is AcceptanceOutcome.ACCEPTED
    ]
    last, _ = select_relevant_eviction(evictions_of_kind(state, is_dry=False))
    return bool(real) and not _is_in_backoff(rules, state, real, last, now)


def _is_in_backoff(
    rules: ControllerRules,
    state: TargetState,
    requests: Sequence[ReceivedRequest],
    last: Eviction | None,
    now: Now,
) -> bool:
    """Return whether these requests must wait for the backoff after a failed Eviction.

    A request that was not part of that Eviction does not wait. Neither does a target that has since
    terminated, because the next Eviction only records the success.
    """
    if last is None or state.over or now.utc >= backoff_end(rules.policy, last):
        return False
    return all(_was_served_by(tracked, last) for tracked in requests)


def _was_served_by(tracked: ReceivedRequest, last: Eviction | None) -> bool:
    """Return whether the Eviction `last` already handled this generation of the EvictionRequest."""
    status = tracked.status
    if last is None or status.eviction is None or status.eviction.uid != last.metadata.uid:
        return False
    return status.observed_generation == status.generation


def backoff_end(policy: Policy, failed: Eviction) -> datetime:
    """Return when a failed Eviction may be retried. Only `NoFurtherResponder` causes a delay."""
    conditions = failed.status.conditions
    ended = transition_time(conditions, RequestConditionType.FAILED)
    if failure_reason(conditions) != ConditionReason.NO_FURTHER_RESPONDER:
        return ended

    seconds = doubled_seconds(
        policy.round_pause_seconds, policy.round_pause_seconds_max, failed.status.round
    )
    return ended + timedelta(seconds=seconds)


def _needs_first_observation(
    rules: ControllerRules, state: TargetState, evictions: tuple[Eviction, ...]
) -> bool:
    """Return whether a new Eviction must wait because the pod has never been observed.

    This happens after a journal loss, until the node's next observation arrives.
    """
    if not rules.policy.requires_newer_observation or state.pod is not None or state.gone:
        return False
    _, may_create = select_relevant_eviction(evictions)
    return may_create


def _is_presence_known(
    rules: ControllerRules, state: TargetState, tracked: ReceivedRequest
) -> bool:
    """Return whether the pod is listed, or a conclusive pod list has shown that it is not."""
    if not rules.policy.requires_newer_observation:
        return True
    present = not targets.is_gone(tracked.request.spec.target, state.pod)
    return present or (tracked.evidence and state.absent)


def _sync_expired_request(state: TargetState, tracked: ReceivedRequest, now: Now) -> TargetState:
    """Give an expired request its final status, unless its eviction can no longer be canceled."""
    eviction = find_own_eviction(state, tracked)
    if eviction is not None:
        is_running = not is_eviction_finished(eviction.status.conditions)
        is_irrevocable = is_running and (
            state.over or is_active_responder_committed(eviction.status)
        )
        if is_irrevocable or is_condition_true(eviction.status.conditions, _EVICTED):
            return _copy_eviction_conditions(state, tracked, eviction, now)

    time = format_time(tracked.request.spec.expiration_time or now.utc)
    message = f"The request expired at {time} on the node's clock, before the workload was stopped."
    return _with_conditions(
        state, tracked, failure(ConditionReason.EXPIRED, message), eviction, now
    )


def _unaccepted_conditions(result: Acceptance) -> DesiredConditions:
    if result.outcome is AcceptanceOutcome.REFUSED:
        return failure(ConditionReason.INVALID, result.message)
    return structs.replace(PENDING, failed_message=result.message, evicted_message=result.message)


def _is_eviction_due(
    rules: ControllerRules,
    state: TargetState,
    tracked: ReceivedRequest,
    last: Eviction | None,
    now: Now,
) -> bool:
    """Return whether a standing request needs a new Eviction and no backoff delays it.

    A dry run does not start while a real Eviction is due.
    """
    is_dry = is_dry_run(rules, tracked.request)
    requests = standing_requests(rules, state, is_dry=is_dry)

    # A dry run leaves its target running, so each generation of a request gets only one.
    if is_dry:
        requests = tuple(item for item in requests if not is_settled(item))
        if last is not None and failure_reason(last.status.conditions) == ConditionReason.DRY_RUN:
            requests = tuple(item for item in requests if not _was_served_by(item, last))

    if not requests or (is_dry and is_real_eviction_due(rules, state, now)):
        return False
    return not _is_in_backoff(rules, state, requests, last, now)


def _create_eviction(
    rules: ControllerRules,
    state: TargetState,
    tracked: ReceivedRequest,
    last: Eviction | None,
    now: Now,
) -> Eviction:
    """Create an Eviction owned by this request."""
    request = tracked.request
    pod = request.spec.target.pod
    pod_name = pod.name if pod is not None else ""

    # Eviction names are numbered per pod name. `state` has only this instance's Evictions, and
    # `rules.next_number` accounts for those of other instances with the same name.
    number = next_number(pod_name, [item.metadata.name for item in state.evictions])
    name = eviction_name(pod_name, max(rules.next_number, number))

    namespace = request.metadata.namespace
    topic = topics.EVICTION.at(rules.node, namespace=namespace, name=name)
    metadata = Metadata(
        name=name,
        namespace=namespace,
        uid=generate_uid(topic, now),
        generation=1,
        creation_timestamp=protocol_time(now),
        labels={request.spec.requester: str(ParticipantRole.REQUESTER)},
        owner_references=(owner_reference(request),),
    )
    status = EvictionStatus(
        node=rules.node, dry_run=is_dry_run(rules, request), round=_next_round(last)
    )
    return Eviction(metadata=metadata, spec=EvictionSpec(target=request.spec.target), status=status)


def generate_uid(topic: str, now: Now) -> str:
    """Derive a deterministic UID from an object's topic and creation time."""
    return str(uuid5(NAMESPACE_URL, f"{topic}|{now.utc.isoformat()}"))


def _next_round(last: Eviction | None) -> int:
    """Count the Evictions whose responders all ended without success. This sets the backoff."""
    if last is None:
        return 0
    exhausted = failure_reason(last.status.conditions) == ConditionReason.NO_FURTHER_RESPONDER
    return last.status.round + (1 if exhausted else 0)


def _copy_eviction_conditions(
    state: TargetState, tracked: ReceivedRequest, last: Eviction | None, now: Now
) -> TargetState:
    """Copy the Eviction's Failed and TargetEvicted conditions to the request's status."""
    source = () if last is None else last.status.conditions
    conditions: Conditions = tracked.status.conditions
    for kind in RequestConditionType:
        conditions, _ = copy_condition(conditions, source, kind, protocol_time(now))
    return _with_status(state, tracked, conditions, last, now)


def _with_conditions(
    state: TargetState,
    tracked: ReceivedRequest,
    desired: DesiredConditions,
    last: Eviction | None,
    now: Now,
) -> TargetState:
    conditions, _ = apply_conditions(tracked.status.conditions, desired, protocol_time(now))
    return _with_status(state, tracked, conditions, last, now)


def _acknowledge_generation(state: TargetState, tracked: ReceivedRequest) -> TargetState:
    """Update the request's `observedGeneration` without changing its conditions."""
    status = structs.replace(tracked.status, observed_generation=tracked.status.generation)
    return with_request(state, structs.replace(tracked, status=status))


def _with_status(
    state: TargetState,
    tracked: ReceivedRequest,
    conditions: Conditions,
    last: Eviction | None,
    now: Now,
) -> TargetState:
    reference = None
    if last is not None:
        metadata = last.metadata
        reference = ObjectReference(
            namespace=metadata.namespace, name=metadata.name, uid=metadata.uid
        )

    status = structs.replace(
        tracked.status,
        conditions=conditions,
        observed_generation=tracked.status.generation,
        eviction=reference,
        final_time=protocol_time(now) if is_request_finished(conditions) else None,
    )
    if status == tracked.status:
        return state
    return with_request(state, structs.replace(tracked, status=status))
