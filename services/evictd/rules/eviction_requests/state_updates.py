"""Record a request, pod observation or responder message in the controller's per-workload state.

This module only stores what arrived. It assigns UIDs and generations, which upstream is the work of
the API server. `reconcile` then creates and advances the Evictions.

A pod list is *live* if it was not retained or cached, and *complete* if it has every pod of the
node. A request has `evidence` once such a list has shown whether its target pod exists.
"""

from datetime import datetime
from typing import assert_never

from evictd.core import structs
from evictd.core.compiled_config import ControllerRules
from evictd.core.effects import Tick
from evictd.core.time import Now, add_seconds, is_later_in_boot
from evictd.rules.eviction_requests import progress_report_merging, targets
from evictd.rules.eviction_requests.conditions import failure_reason, has_eviction_intent
from evictd.rules.eviction_requests.request_sync import fail_unconfirmed, generate_uid
from evictd.rules.eviction_requests.responders import is_further_along
from evictd.rules.eviction_requests.state import (
    ChainState,
    ControllerInput,
    EvictionsRecovered,
    NodeExpired,
    PodObserved,
    ReceivedRequest,
    RegistrationUpdate,
    ReportUpdate,
    RequestDeleted,
    RequestUnconfirmed,
    RequestUpdate,
    TargetState,
    evictions_of_kind,
    find_running,
    is_dry_run,
    protocol_time,
    with_eviction,
    with_request,
)
from evictd_schemas import EvictionRequest, Metadata, Moment, RequestStatus, Target, topics
from evictd_schemas.values.eviction import ConditionReason, RequestType
from evictd_schemas.values.worker_status import PresenceStatus


def apply_input(
    rules: ControllerRules, state: TargetState, update: ControllerInput, now: Now
) -> TargetState:
    """Record a request, pod observation or responder message in a workload's eviction state."""
    match update:
        case RequestUpdate():
            state = with_request(state, _track_request(rules, state, update, now))
            return _apply_observation(rules, state, update.observed)
        case RequestDeleted(requester=requester, namespace=namespace, name=name):
            return _remove_request(state, (requester, namespace, name))
        case RequestUnconfirmed(requester=requester, namespace=namespace, name=name):
            return fail_unconfirmed(state, (requester, namespace, name), now)
        case PodObserved():
            return _apply_observation(rules, state, update)
        case ReportUpdate():
            return progress_report_merging.apply_report(rules.policy, state, update, now)
        case RegistrationUpdate():
            return _apply_registration(state, update, now)
        case EvictionsRecovered():
            return _apply_snapshot(rules, state, update, now)
        case NodeExpired():
            return TargetState()
        case Tick():
            return state
        case _:
            assert_never(update)


def target_of(state: TargetState) -> Target:
    """Return the pod (name and UID) that the stored EvictionRequests and Evictions aim to evict."""
    # All of them have the same target, so any one will do.
    if state.requests:
        return state.requests[0].request.spec.target
    if state.evictions:
        return state.evictions[0].spec.target
    return Target()


def adopt_recovered(
    rules: ControllerRules, state: TargetState, update: EvictionsRecovered, now: Now
) -> TargetState:
    """Add the Evictions, their progress and the requests that only the broker has."""
    known = {item.metadata.uid: item for item in state.evictions}
    for eviction in update.evictions:
        stored = known.get(eviction.metadata.uid)
        if stored is None or is_further_along(eviction, stored):
            state = with_eviction(state, eviction)

    for request in update.requests:
        state = apply_input(rules, state, request, now)
    return state


def _apply_snapshot(
    rules: ControllerRules, state: TargetState, update: EvictionsRecovered, now: Now
) -> TargetState:
    state = adopt_recovered(rules, state, update, now)
    for change in update.changes:
        state = apply_input(rules, state, change, now)
    return _apply_observation(rules, state, update.observed)


def _track_request(
    rules: ControllerRules, state: TargetState, update: RequestUpdate, now: Now
) -> ReceivedRequest:
    """Return the stored form of a published request. A changed spec is a new generation."""
    levels = (update.requester, update.namespace, update.name)
    previous = next((tracked for tracked in state.requests if tracked.topic_levels == levels), None)
    if previous is None:
        return _track_new_request(rules, state, update, now)

    request = _with_controller_metadata(update, previous.status)
    # A request that failed as unconfirmed after a crash is renewed by publishing it again
    # unchanged.
    was_unconfirmed = failure_reason(previous.status.conditions) == ConditionReason.UNCONFIRMED
    is_renewal = was_unconfirmed and not update.is_retained
    if request.spec == previous.request.spec and not is_renewal:
        return structs.replace(previous, request=request, unconfirmed=False)

    status = structs.replace(previous.status, generation=previous.status.generation + 1)
    return ReceivedRequest(
        request=_with_controller_metadata(update, status),
        status=status,
        received_boot_seconds=now.boot_seconds,
        deadline_time=_request_deadline(request, previous.deadline_time, protocol_time(now)),
        evidence=previous.evidence and not has_eviction_intent(request),
    )


def _track_new_request(
    rules: ControllerRules, state: TargetState, update: RequestUpdate, now: Now
) -> ReceivedRequest:
    """Assign a UID and creation time to a new request, unless its recovered status has them."""
    topic = topics.REQUEST.path.format(
        **topics.levels(update.requester), namespace=update.namespace, name=update.name
    )
    status = update.status or RequestStatus(
        uid=generate_uid(f"{rules.node}/{topic}", now),
        generation=1,
        creation_timestamp=protocol_time(now),
    )
    request = _with_controller_metadata(update, status)

    deadline_time = _request_deadline(request, None, status.creation_timestamp)
    current = find_running(evictions_of_kind(state, is_dry=is_dry_run(rules, request)))
    published_deadline = None if current is None else current.status.deadline_time
    if deadline_time is not None and published_deadline is not None and update.status is not None:
        # The deadline may have been added after the request was created. After a journal loss, only
        # the published Eviction records that.
        deadline_time = max(deadline_time, published_deadline)

    return ReceivedRequest(
        request=request,
        status=status,
        received_boot_seconds=now.boot_seconds,
        deadline_time=deadline_time,
    )


def _with_controller_metadata(update: RequestUpdate, status: RequestStatus) -> EvictionRequest:
    """Replace the requester's metadata with the UID, generation and creation time in `status`."""
    metadata = Metadata(
        name=update.name,
        namespace=update.namespace,
        uid=status.uid,
        generation=status.generation,
        creation_timestamp=status.creation_timestamp,
        deletion_timestamp=update.request.metadata.deletion_timestamp,
    )
    spec = structs.replace(update.request.spec, requester=update.requester)
    return EvictionRequest(metadata=metadata, spec=spec)


def _request_deadline(
    request: EvictionRequest, previous: datetime | None, since: datetime
) -> datetime | None:
    """Return when a SoftWithDeadline request becomes Hard; None for other or withdrawn requests.

    An update can bring the deadline forward but never postpone it.
    """
    spec = request.spec
    if spec.type != RequestType.SOFT_WITH_DEADLINE or spec.deadline_seconds is None:
        return None
    if not has_eviction_intent(request):
        return None
    requested = add_seconds(since, spec.deadline_seconds)
    return requested if previous is None else min(previous, requested)


def _remove_request(state: TargetState, levels: tuple[str, str, str]) -> TargetState:
    rest = tuple(tracked for tracked in state.requests if tracked.topic_levels != levels)
    return structs.replace(state, requests=rest)


def _apply_observation(
    rules: ControllerRules, state: TargetState, update: PodObserved | None
) -> TargetState:
    """Record whether the target pod exists.

    Any observation proves that it does. Only a live observation with a complete pod list proves
    that it is gone.
    """
    if update is None:
        return state

    conclusive = update.live and update.complete
    if targets.is_gone(target_of(state), update.pod):
        if not conclusive:
            return state
        # `departed` keeps the target as it was last seen, so only the first absence sets it.
        departed = state.departed if state.absent else state.pod
        state = structs.replace(state, pod=update.pod, departed=departed, absent=True)
    else:
        state = structs.replace(state, pod=update.pod, absent=False)
    return _mark_observed(rules, state, update.moment) if conclusive else state


def _mark_observed(rules: ControllerRules, state: TargetState, observed_at: Moment) -> TargetState:
    """Record that pods were listed after a request arrived or the last responder finished.

    Only such a newer list proves that a requested pod does not exist, or that the responders failed
    to evict it.
    """
    requests = tuple(
        structs.replace(tracked, evidence=True)
        if _is_observed_after(rules, observed_at, tracked.received_boot_seconds)
        else tracked
        for tracked in state.requests
    )

    run = state.run
    if run.finish is not None and _is_observed_after(rules, observed_at, run.finish.boot_seconds):
        run = structs.replace(run, finish=structs.replace(run.finish, seen=True))
    return structs.replace(state, requests=requests, run=run)


def _is_observed_after(rules: ControllerRules, observed_at: Moment, boot_seconds: float) -> bool:
    """Return whether the observation was taken after `boot_seconds`.

    An observation from another boot clock cannot be compared. It counts as later because it arrived
    later.
    """
    since = Moment(time=observed_at.time, boot_id=rules.boot_id, uptime_seconds=boot_seconds)
    return is_later_in_boot(since, observed_at) is not False


def _apply_registration(state: TargetState, update: RegistrationUpdate, now: Now) -> TargetState:
    """Record when a responder was first reported lost, and clear that once it is ready again."""
    status = None if update.registration is None else update.registration.status
    times = dict(state.run.lost_times)
    if status == PresenceStatus.LOST:
        times.setdefault(update.responder, protocol_time(now))
    elif status == PresenceStatus.READY:
        times.pop(update.responder, None)

    run: ChainState = structs.replace(state.run, lost_times=times)
    return structs.replace(state, run=run)
