"""Advance an Eviction through its responders, the handlers that prepare and then stop the pod.

`sync_eviction` does the work of upstream's Eviction queue: it merges the requesters, lists the
responders if that has not been done, activates the next one when due, and derives the Failed and
TargetEvicted conditions. `sync_metadata` is upstream's metadata refresh.

Extension: a request has *terms*, which are its type, deadline, grace period, reason and expiration.
Each sync applies the strictest terms of the target's requests.

An Eviction's *chain* is its ordered list of responders, of which the built-in one is the last. A
request is *active* unless it is withdrawn, expired or being deleted, whereas an *Active* responder
is the one whose turn it is. `state.over` means that the target no longer runs: it is `gone`, or
still listed in a terminal phase. `state.run` is the controller's bookkeeping for the chain.
"""

from collections.abc import Sequence
from datetime import datetime, timedelta
from functools import partial

from msgspec import Struct

from evictd.core import structs
from evictd.core.compiled_config import ControllerRules
from evictd.core.protocol.constants import FINAL_STATES, HEARTBEAT_SECONDS
from evictd.core.protocol.grace import effective_grace_seconds
from evictd.core.time import Now, add_seconds
from evictd.rules.eviction_requests import conditions, request_sync, responders, targets
from evictd.rules.eviction_requests.conditions import (
    DesiredConditions,
    apply_conditions,
    failure,
    is_eviction_finished,
    merge_requesters,
)
from evictd.rules.eviction_requests.heartbeat_deadlines import (
    CONFIRMATION_TIMEOUT_SECONDS,
    RECONNECT_TIMEOUT_SECONDS,
    effective_deadline,
    is_lost,
    responder_deadlines,
    stale_time,
    target_termination_time,
)
from evictd.rules.eviction_requests.metadata import (
    compute_labels,
    merge_labels,
    merge_owner_references,
)
from evictd.rules.eviction_requests.progress_report_merging import (
    flush_report,
    last_heartbeat,
    next_flush_time,
    publish_report,
)
from evictd.rules.eviction_requests.request_expiry import has_eviction_expired
from evictd.rules.eviction_requests.request_sync import (
    is_real_eviction_due,
    select_relevant_eviction,
)
from evictd.rules.eviction_requests.responders import (
    DEFAULT_DEADLINE_SECONDS,
    ChainStep,
    ResponderDeadlines,
    TargetPhase,
    activation_deadline,
    progress_chain,
    skip_to_builtin,
)
from evictd.rules.eviction_requests.state import (
    ChainCompletion,
    ChainState,
    ReceivedRequest,
    TargetState,
    evictions_of_kind,
    get_eviction,
    participating_requests,
    protocol_time,
    with_eviction,
    with_eviction_intent,
)
from evictd_schemas import (
    DeclaredResponder,
    Eviction,
    EvictionRequest,
    EvictionStatus,
    Forced,
    Reason,
    Registration,
    ResponderStatus,
    TargetResponder,
)
from evictd_schemas.values.decision import Mode
from evictd_schemas.values.eviction import (
    DEFAULT_RESPONDER,
    ConditionReason,
    Intent,
    InterruptionReason,
    RequestType,
    ResponderState,
)
from evictd_schemas.values.worker_status import PresenceStatus

SUPERSEDED = "the dry run was superseded by a real eviction request"
TARGET_TERMINATED = "the target terminated during the dry run"


class RequestTerms(Struct, frozen=True, kw_only=True):
    """The strictest type, deadline and grace period among a pod's active EvictionRequests.

    `forced_by` is the requester that made the Eviction Hard, or None if it is not Hard.
    """

    type: RequestType = RequestType.SOFT
    forced_by: str | None = None
    deadline_time: datetime | None = None
    grace_period_seconds: int | None = None
    reason: Reason | None = None
    expiration_time: datetime | None = None
    restart: bool = False

    @property
    def is_hard(self) -> bool:
        """Whether the Eviction skips its custom responders."""
        return self.forced_by is not None


class SyncContext(Struct, frozen=True, kw_only=True):
    """The inputs for advancing a running Eviction.

    - `is_last_activation`: the Active responder must finish, but no other may follow it.
    - `superseded`: this is a dry run, and a real request replaces it.
    """

    terms: RequestTerms
    target: TargetPhase
    is_last_activation: bool = False
    superseded: bool = False


class SyncOutcome(Struct, frozen=True, kw_only=True):
    """An Eviction's new responder states, computed but not yet written to its status.

    If set, `desired` dictates the Failed and TargetEvicted conditions, which are otherwise derived.
    """

    context: SyncContext
    step: ChainStep
    desired: DesiredConditions | None = None


def sync_eviction(
    rules: ControllerRules, state: TargetState, eviction: Eviction, now: Now
) -> TargetState:
    """Update a running Eviction's status once, activating the next responder or finishing if due.

    A finished Eviction is left unchanged. A responder's entry may change only while it is Active,
    so its pending report is published first, and the next sync ends its activation.
    """
    if is_eviction_finished(eviction.status.conditions):
        return state

    state = flush_report(rules.policy, state, eviction, now)
    eviction = get_eviction(state, eviction.metadata.uid)
    synced = _sync_running_eviction(rules, state, eviction, now)
    if next_flush_time(rules.policy, state, eviction) is None:
        return synced

    # A rate-limited report is pending. If this sync would end its responder's activation, discard
    # the result and publish the report instead.
    synced_eviction = get_eviction(synced, eviction.metadata.uid)
    active_before = responders.active_responder(eviction.status.target_responders)
    active_after = responders.active_responder(synced_eviction.status.target_responders)
    return synced if active_before == active_after else publish_report(state, eviction, now)


def _sync_running_eviction(
    rules: ControllerRules, state: TargetState, eviction: Eviction, now: Now
) -> TargetState:
    # 1. Fail an Eviction that is a duplicate, or whose target is not supported.
    problem = request_sync.check_eviction_target(
        eviction.spec.target, state.pod, duplicate=_is_duplicate(state, eviction)
    )
    if problem is not None:
        return _fail(rules, state, eviction, failure(ConditionReason.INVALID, problem), now)

    # 2. Merge the requests.
    participating = participating_requests(rules, state, is_dry=eviction.status.dry_run)
    active_requests = with_eviction_intent(participating)
    if active_requests and _has_canceled_responder(eviction) and not state.over:
        # A canceled Eviction never resumes. This one was only waiting for its target to exit, so
        # fail it, and let the new request get a new Eviction.
        return _fail(rules, state, eviction, conditions.CANCELED, now)

    terms = _merge_terms(active_requests, now.utc)
    eviction = _with_requesters(rules, eviction, participating, terms, now)

    # 3. List the responders. They are unknown until the pod has been observed.
    state, eviction = _ensure_chain(rules, state, eviction, now)
    if active_requests and not eviction.status.target_responders and not state.over:
        return state

    # 4. Find out whether the target has ended, or else whether its eviction is still requested.
    context = _build_context(rules, state, eviction, terms, now, wanted=bool(active_requests))
    state = _record_termination(rules, state, eviction, now)

    # 5. Advance the chain by one step.
    step = _force_if_hard(eviction.status, context)
    if step is None:
        step = _advance_responders(rules, state, eviction, context, now)

    # 6. Write the responders and the conditions together, as the API requires of a cancellation.
    return _write_status(rules, state, eviction, SyncOutcome(context=context, step=step), now)


def sync_metadata(rules: ControllerRules, state: TargetState, eviction: Eviction) -> TargetState:
    """Update an Eviction's labels and owner references, even after it has finished."""
    participating = participating_requests(rules, state, is_dry=eviction.status.dry_run)
    requests = [tracked.request for tracked in participating]

    # Once the target is gone, its responders are unknown, and their labels stay as they are.
    responder_names = None
    if not state.gone and not targets.is_gone(eviction.spec.target, state.pod):
        declared = targets.declared_responders(eviction.spec.target, state.pod)
        in_chain = [item.name for item in eviction.status.target_responders]
        responder_names = [*(item.name for item in declared), *in_chain]

    metadata = eviction.metadata
    computed = compute_labels(metadata.labels, responder_names, requests)
    metadata = structs.replace(
        metadata,
        labels=merge_labels(metadata.labels, computed),
        owner_references=merge_owner_references(
            metadata.owner_references, requests, keep=rules.policy.keeps_deleted_owners
        ),
    )
    return with_eviction(state, structs.replace(eviction, metadata=metadata))


def mark_stale_responder(
    rules: ControllerRules, state: TargetState, eviction: Eviction, now: Now
) -> TargetState:
    """Mark the Active responder stale if its heartbeats are overdue, once per gap in heartbeats.

    Extension: this only causes an event, which warns long before the heartbeat deadline.
    """
    entry = responders.active_responder_status(eviction.status)
    if entry is None or state.over or rules.silence_from_boot_seconds is None:
        return state

    overdue_time = stale_time(state, entry)
    heartbeat = last_heartbeat(state, entry)
    if overdue_time is None or heartbeat is None or now.utc < overdue_time:
        return state

    stale = (entry.name, heartbeat)
    if state.run.stale == stale:
        return state
    return structs.replace(state, run=structs.replace(state.run, stale=stale))


def _has_canceled_responder(eviction: Eviction) -> bool:
    return any(item.state == ResponderState.CANCELED for item in eviction.status.target_responders)


def _fail(
    rules: ControllerRules,
    state: TargetState,
    eviction: Eviction,
    desired: DesiredConditions,
    now: Now,
) -> TargetState:
    """Fail an Eviction and cancel its Active responder in the same status write."""
    status = eviction.status
    states = responders.sort_chain(status.target_responders)
    step = progress_chain(states, status.responders, TargetPhase.UNWANTED, now.utc)
    outcome = SyncOutcome(
        context=SyncContext(terms=RequestTerms(), target=TargetPhase.UNWANTED),
        step=step,
        desired=desired,
    )
    return _write_status(rules, state, eviction, outcome, now)


def _is_duplicate(state: TargetState, eviction: Eviction) -> bool:
    """Return whether the target's relevant Eviction is another one that is still running."""
    other, may_create = select_relevant_eviction(
        evictions_of_kind(state, is_dry=eviction.status.dry_run)
    )
    return not may_create and other is not None and _is_other_running(other, eviction)


def _is_other_running(other: Eviction, eviction: Eviction) -> bool:
    same = other.metadata.uid == eviction.metadata.uid
    return not same and not is_eviction_finished(other.status.conditions)


def _merge_terms(active_requests: Sequence[ReceivedRequest], now: datetime) -> RequestTerms:
    """Pick the strictest type, earliest deadline and shortest grace period of a pod's requests.

    Ties go to the earlier request. If any request asks for a plain stop, the requests for a restart
    are overruled, and the stop's reason decides whether and when the pod starts again.
    """
    if not active_requests:
        return RequestTerms()

    by_strictness = sorted(
        active_requests, key=lambda tracked: -_effective_type(tracked, now).strictness
    )
    strictest = by_strictness[0]
    request_type = _effective_type(strictest, now)
    forced_by = strictest.request.spec.requester if request_type is RequestType.HARD else None

    specs = [tracked.request.spec for tracked in by_strictness]
    stops = [spec for spec in specs if not spec.restart]
    reasons = [spec.reason for spec in stops or specs if spec.reason is not None]

    deadlines = [tracked.deadline_time for tracked in active_requests]
    grace_periods = [
        seconds for seconds in map(effective_grace_seconds, specs) if seconds is not None
    ]

    # The Eviction expires with its last request, and never if one of them does not expire.
    expirations = [tracked.request.spec.expiration_time for tracked in active_requests]
    expiration_time = max(filter(None, expirations)) if all(expirations) else None

    return RequestTerms(
        type=request_type,
        forced_by=forced_by,
        deadline_time=min(filter(None, deadlines), default=None),
        grace_period_seconds=min(grace_periods, default=None),
        reason=reasons[0] if reasons else None,
        expiration_time=expiration_time,
        restart=not stops,
    )


def _effective_type(tracked: ReceivedRequest, now: datetime) -> RequestType:
    """Return the request's type, which is Hard once its deadline has passed."""
    if tracked.deadline_time is not None and now >= tracked.deadline_time:
        return RequestType.HARD
    return RequestType(tracked.request.spec.type)


def _with_requesters(
    rules: ControllerRules,
    eviction: Eviction,
    participating: tuple[ReceivedRequest, ...],
    terms: RequestTerms,
    now: Now,
) -> Eviction:
    """Update an Eviction's requesters, type, deadline and grace period from its EvictionRequests.

    If all requests are withdrawn, the last type, deadline and grace period remain.
    """
    requesters, _ = merge_requesters(
        eviction.status.requesters, [_effective_request(tracked) for tracked in participating]
    )
    status = structs.replace(eviction.status, requesters=requesters, node=rules.node)
    if with_eviction_intent(participating):
        status = _with_terms(status, terms, protocol_time(now))
    return structs.replace(eviction, status=status)


def _with_terms(status: EvictionStatus, terms: RequestTerms, now: datetime) -> EvictionStatus:
    """Copy the requested type, deadline, grace period and reason to an Eviction's status.

    `forced` records the first requester that made the Eviction Hard, and never changes afterwards.
    """
    forced = status.forced
    if forced is None and terms.forced_by is not None:
        forced = Forced(by=terms.forced_by, time=now)

    # The reason for a restart does not explain a stop, nor the reverse.
    previous_reason = status.reason if terms.restart == status.restart else None
    return structs.replace(
        status,
        type=str(terms.type),
        deadline_time=terms.deadline_time,
        grace_period_seconds=terms.grace_period_seconds,
        reason=terms.reason or previous_reason,
        restart=terms.restart,
        forced=forced,
        expiration_time=terms.expiration_time,
    )


def _effective_request(tracked: ReceivedRequest) -> EvictionRequest:
    """Return the request, as withdrawn if it has expired."""
    request = tracked.request
    if not tracked.expired:
        return request
    return structs.replace(request, spec=structs.replace(request.spec, intent=Intent.WITHDRAWN))


def _ensure_chain(
    rules: ControllerRules, state: TargetState, eviction: Eviction, now: Now
) -> tuple[TargetState, Eviction]:
    """Give a new Eviction its ordered list of responders, and store each responder's deadlines.

    The deadlines are recomputed if the journal was lost and the Eviction came from the broker.
    """
    rules = _with_restarting_responders(rules, state, now)
    chain, _ = responders.build_chain(
        eviction.status.target_responders,
        eviction.spec.target,
        state.pod,
        rules.registrations,
    )
    status = structs.replace(eviction.status, target_responders=responders.sort_chain(chain))
    eviction = structs.replace(eviction, status=status)
    if not chain or state.run.eviction_uid == eviction.metadata.uid:
        return state, eviction

    names = [item.name for item in chain]
    chain_state = _new_chain_state(rules, state, eviction, names, now)
    return structs.replace(state, run=chain_state), eviction


def _with_restarting_responders(
    rules: ControllerRules, state: TargetState, now: Now
) -> ControllerRules:
    """Treat responders that have only just shut down as lost, since they may be restarting.

    A new chain includes a lost responder, and gives it time to reconnect. A responder that the pod
    declares needs no such treatment: it is awaited in any case, until its start deadline.
    """
    declared = {item.name for item in state.pod.eviction_responders} if state.pod else ()
    restarting = {
        name: structs.replace(rules.registrations[name], status=PresenceStatus.LOST)
        for name, since in rules.lost_boot_seconds.items()
        if now.boot_seconds - since < RECONNECT_TIMEOUT_SECONDS
        and name in rules.registrations
        and name not in declared
    }
    return structs.replace(rules, registrations=rules.registrations | restarting)


def _new_chain_state(
    rules: ControllerRules, state: TargetState, eviction: Eviction, names: Sequence[str], now: Now
) -> ChainState:
    pod = targets.resolve_pod(eviction.spec.target, state.pod)
    declared = {item.name: item for item in pod.eviction_responders} if pod is not None else {}
    registered = {name: rules.registrations[name] for name in names if name in rules.registrations}

    return ChainState(
        eviction_uid=eviction.metadata.uid,
        terms={name: resolve_deadlines(declared.get(name), registered.get(name)) for name in names},
        heartbeat_seconds={
            name: float(item.heartbeat_seconds or HEARTBEAT_SECONDS)
            for name, item in registered.items()
        },
        lost_times={
            name: _lost_time(rules, name, now)
            for name, item in registered.items()
            if item.status == PresenceStatus.LOST
        },
        restore_seconds=max(
            (item.restore_deadline_seconds or 0.0 for item in registered.values()), default=0.0
        ),
        dry_able=(
            DEFAULT_RESPONDER,
            *(name for name, item in registered.items() if item.supports_dry_run),
        ),
    )


def _lost_time(rules: ControllerRules, name: str, now: Now) -> datetime:
    """Return when the responder was reported lost, or the current time if that is unknown."""
    since = rules.lost_boot_seconds.get(name, now.boot_seconds)
    return add_seconds(protocol_time(now), since - now.boot_seconds)


def resolve_deadlines(
    declared: DeclaredResponder | None, registered: Registration | None
) -> ResponderDeadlines:
    """Return a responder's start and heartbeat deadlines.

    Values declared on the pod take precedence over the responder's registration.
    """
    sources = [item for item in (declared, registered) if item is not None]
    start_deadlines = [
        item.start_deadline_seconds for item in sources if item.start_deadline_seconds
    ]
    heartbeat_deadlines = [
        item.heartbeat_deadline_seconds for item in sources if item.heartbeat_deadline_seconds
    ]
    return ResponderDeadlines(
        start_seconds=float(next(iter(start_deadlines), DEFAULT_DEADLINE_SECONDS)),
        heartbeat_seconds=float(next(iter(heartbeat_deadlines), DEFAULT_DEADLINE_SECONDS)),
    )


def _build_context(
    rules: ControllerRules,
    state: TargetState,
    eviction: Eviction,
    terms: RequestTerms,
    now: Now,
    *,
    wanted: bool,
) -> SyncContext:
    """Decide whether the chain continues, ends with its target or is canceled.

    `wanted` means that a request has the intent Eviction. Without one, the Eviction is canceled,
    and never resumes.
    """
    if state.over:
        return SyncContext(terms=terms, target=TargetPhase.ENDED)
    if eviction.status.dry_run and is_real_eviction_due(rules, state, now):
        return SyncContext(terms=terms, target=TargetPhase.UNWANTED, superseded=True)
    if wanted:
        return SyncContext(terms=terms, target=TargetPhase.WANTED)

    # Extension: after a point of no return, a withdrawal does not cancel the work.
    if _must_finish(rules, eviction, now):
        return SyncContext(terms=terms, target=TargetPhase.WANTED)
    if responders.is_active_responder_committed(eviction.status):
        return SyncContext(terms=terms, target=TargetPhase.WANTED, is_last_activation=True)

    return SyncContext(terms=terms, target=TargetPhase.UNWANTED)


def _must_finish(rules: ControllerRules, eviction: Eviction, now: Now) -> bool:
    """Return whether a withdrawn Eviction runs to its end, because it is past a point of no return.

    That never overrides the node's mode or the requester's `expirationTime`.
    """
    return (
        responders.is_chain_committed(eviction.status)
        and rules.mode is Mode.ACT
        and not has_eviction_expired(rules, eviction, now)
    )


def _record_termination(
    rules: ControllerRules, state: TargetState, eviction: Eviction, now: Now
) -> TargetState:
    """Record when the target was first seen terminated, in case the pod has no timestamp for it."""
    terminated = state.gone or (
        rules.policy.tracks_terminal_phase_time and targets.is_terminal(state.pod)
    )
    if not terminated or state.ended.get(eviction.metadata.uid) is not None:
        return state
    return structs.replace(state, ended=state.ended.put(eviction.metadata.uid, protocol_time(now)))


def _force_if_hard(status: EvictionStatus, context: SyncContext) -> ChainStep | None:
    """Skip to the built-in responder if the Eviction is Hard. Return None if nothing is skipped."""
    if not context.terms.is_hard or context.target is not TargetPhase.WANTED:
        return None
    return skip_to_builtin(responders.sort_chain(status.target_responders), status.responders)


def _advance_responders(
    rules: ControllerRules, state: TargetState, eviction: Eviction, context: SyncContext, now: Now
) -> ChainStep:
    status = eviction.status
    return progress_chain(
        responders.sort_chain(status.target_responders),
        status.responders,
        context.target,
        now.utc,
        termination_time=target_termination_time(state, eviction),
        deadline_of=partial(effective_deadline, rules, state, eviction, now),
        is_eligible=lambda item: not status.dry_run or item.name in state.run.dry_able,
        is_lost=partial(is_lost, rules, state, now),
        activates_next=not context.is_last_activation,
    )


def _write_status(
    rules: ControllerRules, state: TargetState, eviction: Eviction, outcome: SyncOutcome, now: Now
) -> TargetState:
    """Write responder states, responder statuses and conditions as one update of the Eviction."""
    status = eviction.status
    step = outcome.step

    entries = {}
    for item in step.chain:
        entry = _update_responder_status(state, eviction, item, now)
        if _enters_state(item, status, ResponderState.INTERRUPTED):
            was_skipped = item.name in step.skipped
            cause = InterruptionReason.RESPONDER_LOST if was_skipped else step.interruption
            entry = structs.replace(entry, interrupted_reason=cause)
        entries[item.name] = entry

    # The handover is found by comparison with the old status, and the conditions depend on it.
    state = _record_handover(state, eviction, outcome, now)
    status = structs.replace(
        status, target_responders=step.chain, responders=tuple(entries.values())
    )
    eviction = structs.replace(eviction, status=status)

    desired = outcome.desired or _derive_conditions(rules, state, eviction, outcome, now)
    return with_eviction(state, _with_conditions(eviction, desired, now))


def _enters_state(item: TargetResponder, status: EvictionStatus, state: ResponderState) -> bool:
    """Return whether the responder is now in `state` but was not in the previous `status`."""
    return item.state == state and item not in status.target_responders


def _update_responder_status(
    state: TargetState, eviction: Eviction, item: TargetResponder, now: Now
) -> ResponderStatus:
    """Give an Active responder a start time and a deadline; clear the deadline of any other."""
    entry = responders.responder_status(eviction.status.responders, item.name)
    entry = entry or ResponderStatus(name=item.name)
    if item.state != ResponderState.ACTIVE:
        return structs.replace(entry, deadline_time=None)

    # The controller sets `startTime`, in the same write that activates the responder.
    if entry.start_time is None:
        entry = structs.replace(entry, start_time=protocol_time(now))
    if entry.deadline_time is None:
        deadlines = responder_deadlines(state, item.name)
        deadline = activation_deadline(entry, deadlines, is_dry=eviction.status.dry_run)
        entry = structs.replace(entry, deadline_time=deadline.time)
    return entry


def _record_handover(
    state: TargetState, eviction: Eviction, outcome: SyncOutcome, now: Now
) -> TargetState:
    """Record when a responder stopped being Active, and when the last responder completed."""
    previous = responders.active_responder(eviction.status.target_responders)
    states = outcome.step.chain
    deactivated = next((item for item in states if previous and item.name == previous.name), None)
    if deactivated is None or deactivated.state not in FINAL_STATES:
        return state

    run = state.run
    run = structs.replace(run, left_times={**run.left_times, deactivated.name: protocol_time(now)})

    chain_completed = (
        deactivated.state == ResponderState.COMPLETED
        and responders.active_responder(states) is None
    )
    if chain_completed and outcome.context.target is TargetPhase.WANTED:
        finish = ChainCompletion(time=protocol_time(now), boot_seconds=now.boot_seconds)
        run = structs.replace(run, finish=finish)
    return structs.replace(state, run=run)


def _derive_conditions(
    rules: ControllerRules, state: TargetState, eviction: Eviction, outcome: SyncOutcome, now: Now
) -> DesiredConditions:
    context = outcome.context
    has_active_responder = responders.active_responder(outcome.step.chain) is not None
    if eviction.status.dry_run:
        return _derive_dry_run_conditions(rules, eviction, context, waiting=has_active_responder)

    # Unlike upstream, a failure is held back while the target may still turn out to be evicted.
    has_ended = context.target is TargetPhase.ENDED
    may_still_end = not has_ended and (
        _awaits_confirmation(rules, state, now) or _is_withdrawn_too_late(rules, state, context)
    )
    return conditions.derive_conditions(
        gone=has_ended and state.gone,
        terminal=has_ended and not state.gone,
        canceled=context.target is TargetPhase.UNWANTED and not may_still_end,
        done=outcome.step.done and not may_still_end,
        waiting=has_ended and has_active_responder,
    )


def _is_withdrawn_too_late(
    rules: ControllerRules, state: TargetState, context: SyncContext
) -> bool:
    """Return whether the withdrawn target is already terminating, which cannot be canceled."""
    is_terminating = state.pod is not None and state.pod.deletion_time is not None
    is_withdrawn = context.target is TargetPhase.UNWANTED
    return rules.policy.waits_for_termination and is_withdrawn and is_terminating


def _awaits_confirmation(rules: ControllerRules, state: TargetState, now: Now) -> bool:
    """Return whether to wait for an observation that shows if the pod was evicted."""
    finish = state.run.finish
    if not rules.policy.waits_for_termination or finish is None or finish.seen:
        return False
    return now.utc < finish.time + timedelta(seconds=CONFIRMATION_TIMEOUT_SECONDS)


def _derive_dry_run_conditions(
    rules: ControllerRules, eviction: Eviction, context: SyncContext, *, waiting: bool
) -> DesiredConditions:
    """Derive the conditions of a dry run, which ends as Failed with what would have happened."""
    if context.superseded:
        return failure(ConditionReason.DRY_RUN, SUPERSEDED)
    if context.target is TargetPhase.UNWANTED:
        return conditions.CANCELED
    if context.target is TargetPhase.ENDED and not waiting:
        return failure(ConditionReason.DRY_RUN, TARGET_TERMINATED)

    # The built-in responder's final report says what it would have done.
    default = next(
        (item for item in eviction.status.target_responders if item.name == DEFAULT_RESPONDER),
        None,
    )
    if default is None or default.state not in FINAL_STATES:
        return conditions.PENDING
    entry = responders.responder_status(eviction.status.responders, DEFAULT_RESPONDER)
    report_message = entry.message if entry is not None else ""
    if not (report_message or rules.has_responder):
        report_message = "the dry run ended, because no responder worker is connected to check it"
    return failure(
        ConditionReason.DRY_RUN, report_message or f"the dry run finished; mode is {rules.mode}"
    )


def _with_conditions(eviction: Eviction, desired: DesiredConditions, now: Now) -> Eviction:
    merged, _ = apply_conditions(eviction.status.conditions, desired, protocol_time(now))
    status = structs.replace(
        eviction.status, conditions=merged, observed_generation=eviction.metadata.generation
    )
    return structs.replace(eviction, status=status)
