"""Track eviction requests from publication to completion.

In each pass, `note_gone_targets` and `reconcile_requests` compare the requests with the sample. The
`handle_*` functions apply the controller's updates. The kubelet needs none of this, because it
kills the pod itself and waits for the result.

A *pass* is the evictor's handling of one evaluated sample. An *orphan* is a running eviction whose
request the evictor lost in a crash. A *hold* is an operator's command that pauses a workload's
eviction and restore. A signal is *clear* while it meets no threshold.
"""

from collections.abc import Callable

from evictd.core import structs
from evictd.core.bounded import keep_newest
from evictd.core.compiled_config import Rules
from evictd.core.effects import BusEffect, Retract
from evictd.core.protocol.constants import NODE_PRESSURE
from evictd.core.signals.names import RESTART_SIGNAL, condition_of, resource_of
from evictd.core.time import Now, elapsed_seconds, has_rebooted, observation_moment
from evictd.core.workloads.host_processes import process_uids
from evictd.core.workloads.names import qualified_name
from evictd.rules.eviction_manager.inputs import (
    EvictionUpdate,
    PassContext,
    PressureUpdate,
    RequestStatusUpdate,
)
from evictd.rules.eviction_manager.policy import (
    EvictionFailed,
    PassPolicy,
    TargetEvicted,
    TargetGone,
)
from evictd.rules.eviction_manager.reclaim import follow_attempts
from evictd.rules.eviction_manager.requests.builder import (
    RequestOutcome,
    mark_withdrawn,
    publish_request,
    request_outcome,
)
from evictd.rules.eviction_manager.requests.waiting import (
    HARD_WAIT_SECONDS,
    hard_wait_seconds,
    is_stuck,
)
from evictd.rules.eviction_manager.state import ENTRIES_MAX, ManagerState, Step
from evictd.rules.eviction_manager.state.evictions import Instant, Orphan, TrackedRequest
from evictd.rules.eviction_manager.state.failures import (
    SKIP_SECONDS,
    Failure,
    prune_failures,
    record_failure,
)
from evictd.rules.eviction_manager.storage_limits import find_violations
from evictd.rules.eviction_requests.conditions import is_condition_true, is_eviction_finished
from evictd_schemas import Eviction, Layout, Moment, PodTarget, Pressure
from evictd_schemas.values.decision import Mode
from evictd_schemas.values.eviction import (
    DEFAULT_RESPONDER,
    ConditionStatus,
    RequestConditionType,
    RequestType,
    RetryCause,
)

BLOCKING_CAUSES: dict[str, str] = {
    RetryCause.DISRUPTION_BUDGET: "a PodDisruptionBudget blocked its eviction",
    RetryCause.ADMISSION: "admission control denied its eviction",
}


def note_gone_targets[State: ManagerState](
    policy: PassPolicy[State], context: PassContext, state: State
) -> State:
    """Stop waiting for the evictions whose target has exited."""
    state = _mark_gone_targets(policy, context.rules, state, context.update, context.now)
    return _follow_orphans(state, context.now)


def reconcile_requests[State: ManagerState](context: PassContext, state: State) -> Step[State]:
    """Fail the evictions that are overdue, and take back the requests that are no longer needed."""
    rules = context.rules
    update = context.update
    observed = state.last_pass.observed or observation_moment(update.observation)

    state = _discount_outage(rules, state, update)
    state = _fail_stuck_evictions(rules, state, context.now)

    state = _track_cleared_signals(state, update.pressure, observed)
    state, retractions = retract_matching(
        state, lambda request: _is_obsolete(rules, state, update, context.layout, request)
    )
    state, withdrawals = _withdraw_unneeded(rules, state, observed, context.now)
    return state, (*retractions, *withdrawals)


def retract_matching[State: ManagerState](
    state: State, unwanted: Callable[[TrackedRequest], bool]
) -> Step[State]:
    """Clear the retained requests that match the predicate, and stop tracking them."""
    retracted = [request for request in state.evictions.requests if unwanted(request)]
    kept = tuple(request for request in state.evictions.requests if request not in retracted)
    retractions = tuple(Retract(topic=request.topic) for request in retracted)
    return state.with_evictions(requests=kept), retractions


def is_from_other_mode(rules: Rules, request: TrackedRequest) -> bool:
    """Return whether an eviction request contradicts the current mode: observe, dry-run or act."""
    return rules.mode is Mode.OBSERVE or request.dry_run is not (rules.mode is Mode.DRY_RUN)


def _is_obsolete(
    rules: Rules,
    state: ManagerState,
    update: PressureUpdate,
    layout: Layout,
    request: TrackedRequest,
) -> bool:
    if is_from_other_mode(rules, request):
        return True

    # A finished dry run is kept while its cause lasts, so that it is not repeated.
    dry_run_ended = request.finished or (request.dry_run and request.gone)
    if not dry_run_ended or request.signal == RESTART_SIGNAL:
        return False
    if request.resource is not None:
        return _has_stayed_clear(rules, state, request, state.last_pass.observed)

    pods = update.observation.pods or ()
    violations = find_violations(pods, layout, lambda pod: pod.uid == request.pod.uid)
    return not violations


def _mark_gone_targets[State: ManagerState](
    policy: PassPolicy[State], rules: Rules, state: State, update: PressureUpdate, now: Now
) -> State:
    """Stop waiting for eviction targets that are missing from a complete pod list."""
    if update.observation.pods is None or not update.observation.pods_complete:
        return state

    listed = {pod.uid for pod in update.observation.pods} | process_uids(update.observation)
    for request in state.evictions.requests:
        if not request.gone and request.pod.uid not in listed:
            state = state.with_request(structs.replace(request, gone=True))
            gone = Instant(moment=state.last_pass.observed, boot_seconds=now.boot_seconds)
            state = state.with_evictions(last_victim_exit=gone)
            if not request.dry_run and not request.withdrawn:
                state, _ = policy.record(rules, state, TargetGone(request), now)
    return state


def _discount_outage[State: ManagerState](
    rules: Rules, state: State, update: PressureUpdate
) -> State:
    """Restart the timeout of requests that were made before a controller or responder outage.

    No worker could carry them out meanwhile, so that time must not make them overdue.
    """
    outage = update.outage_boot_seconds
    if outage is not None and rules.profile.failed_victim_moves_on:
        for request in state.evictions.requests:
            if request.asked_boot_seconds < outage:
                state = state.with_request(structs.replace(request, asked_boot_seconds=outage))
    return state


def _fail_stuck_evictions[State: ManagerState](rules: Rules, state: State, now: Now) -> State:
    """Treat overdue hard evictions as failed, if the profile then moves on to another victim."""
    failed = prune_failures(state.evictions.failures, now)
    if rules.profile.failed_victim_moves_on:
        for request in state.evictions.requests:
            if qualified_name(request.pod) not in failed and is_stuck(request, now):
                failed |= record_failure(request.pod, now, retry_delay_seconds=HARD_WAIT_SECONDS)
    return state.with_evictions(failures=failed)


def _build_failure_entry(request: TrackedRequest, now: Now) -> dict[str, Failure]:
    """Record a failed eviction, so that victim selection temporarily skips the surviving pod.

    If the request was only just escalated, the failure may belong to the earlier soft request. It
    then counts as soft, so that the hard eviction can be retried immediately.
    """
    soft = not request.hard or (request.tightened and not is_stuck(request, now))
    retry_delay_seconds = 0.0 if soft else HARD_WAIT_SECONDS
    return record_failure(request.pod, now, soft=soft, retry_delay_seconds=retry_delay_seconds)


def _track_cleared_signals[State: ManagerState](
    state: State, pressure: Pressure, observed: Moment
) -> State:
    """Record since when each signal has met no threshold, and reset state for ended conditions.

    A condition with status Unknown has not ended.
    """
    conditions = {condition.type: condition.status for condition in pressure.conditions}
    met = {threshold.signal for threshold in pressure.thresholds if threshold.met}
    since = {
        request.signal: _clear_start_time(state.breaches.clear_since.get(request.signal), observed)
        for request in state.evictions.requests
        if request.signal not in met and _is_condition_known(conditions, request.signal)
    }

    breaches = state.breaches
    state = state.with_breaches(
        clear_since=since,
        no_victim_boot_seconds=keep_unresolved(breaches.no_victim_boot_seconds, pressure),
        announced=keep_unresolved(breaches.announced, pressure),
    )

    reclaims = state.reclaims
    return state.with_reclaims(
        outcomes=keep_unresolved(reclaims.outcomes, pressure),
        removal_boot_seconds=keep_unresolved(reclaims.removal_boot_seconds, pressure),
        attempts=follow_attempts(reclaims.attempts, pressure),
    )


def keep_unresolved[V](entries: dict[str, V], pressure: Pressure) -> dict[str, V]:
    """Drop the entries whose node condition has ended. Each key is, or starts with, a signal."""
    if not entries:
        return entries
    resolved = {item.type for item in pressure.conditions if item.status == ConditionStatus.FALSE}
    return {
        key: value
        for key, value in entries.items()
        if not _is_resolved(key.partition("/")[0], resolved)
    }


def _clear_start_time(earlier: Moment | None, observed: Moment) -> Moment:
    """Return since when a signal has been free of pressure, restarting the timer after a reboot.

    A reboot may set the node's clock back.
    """
    return observed if earlier is None or has_rebooted(earlier, observed) else earlier


def _withdraw_unneeded[State: ManagerState](
    rules: Rules, state: State, observed: Moment, now: Now
) -> Step[State]:
    """Withdraw eviction requests that an operator has paused or whose pressure has ended.

    The pressure must have been absent for the whole transition period.
    """
    effects: list[BusEffect] = []
    for request in state.evictions.requests:
        if request.withdrawn or request.resource is None or request.gone:
            continue

        held = state.hold(request.pod, hard=request.hard, now=now) is not None
        if held or _has_stayed_clear(rules, state, request, observed):
            withdrawal = mark_withdrawn(request)
            state = state.with_request(withdrawal)
            effects.append(publish_request(withdrawal))
    return state, tuple(effects)


def _has_stayed_clear(
    rules: Rules, state: ManagerState, request: TrackedRequest, observed: Moment | None
) -> bool:
    since = state.breaches.clear_since.get(request.signal)
    if since is None or observed is None:
        return False
    return elapsed_seconds(since, observed) >= rules.transition_seconds


def _is_condition_known(conditions: dict[str, str], signal: str) -> bool:
    condition = condition_of(signal)
    return (
        condition is not None
        and conditions.get(condition, ConditionStatus.UNKNOWN) != ConditionStatus.UNKNOWN
    )


def _is_resolved(signal: str, resolved: set[str]) -> bool:
    condition = condition_of(signal)
    return condition is None or condition in resolved


def handle_request_status[State: ManagerState](
    policy: PassPolicy[State], rules: Rules, state: State, update: RequestStatusUpdate, now: Now
) -> Step[State]:
    """Apply the controller's status of an eviction request, and clear the request once final."""
    request = state.request(update.topic)
    status = update.status
    if status is None:
        finished = {
            topic: uid
            for topic, uid in state.evictions.finished_request_uids.items()
            if topic != update.topic
        }
        return state.with_evictions(finished_request_uids=finished), ()

    outcome = request_outcome(status)
    if outcome is None or state.evictions.finished_request_uids.get(update.topic) == status.uid:
        return state, ()
    if request is None:  # untracked after broker data loss; only its requester may clear it
        return state, (Retract(topic=update.topic),)
    if outcome is RequestOutcome.DRY_RUN:
        return state.with_request(structs.replace(request, finished=True)), ()

    # The retained status can be delivered again, and must then not end a newer request.
    finished = keep_newest(
        {**state.evictions.finished_request_uids, request.topic: status.uid}, ENTRIES_MAX
    )
    state = state.without_request(request.topic).with_evictions(finished_request_uids=finished)
    ended = now if status.final_time is None else structs.replace(now, utc=status.final_time)
    state, events = _record_outcome(policy, rules, state, request, outcome, now=ended)
    return state, (Retract(topic=request.topic), *events)


def handle_eviction[State: ManagerState](state: State, update: EvictionUpdate) -> State:
    """Track which pods are being evicted or have been evicted, by any requester."""
    name = f"{update.namespace}/{update.name}"
    targets = {key: uid for key, uid in state.evictions.target_uids.items() if key != name}
    eviction = update.eviction
    pod = None if eviction is None else eviction.spec.target.pod
    if eviction is None or pod is None or eviction.status.dry_run:
        return state.with_evictions(target_uids=targets)

    conditions = eviction.status.conditions
    if is_condition_true(conditions, RequestConditionType.TARGET_EVICTED):
        state = state.with_evicted(pod.uid)
    elif not is_eviction_finished(conditions):
        targets[name] = pod.uid
        is_new = name not in state.evictions.target_uids
        if is_new and (orphan := _find_orphan(state, eviction, pod)):
            state = state.with_evictions(orphans={**state.evictions.orphans, name: orphan})
    return state.with_evictions(target_uids=targets)


def _find_orphan(state: ManagerState, eviction: Eviction, pod: PodTarget) -> Orphan | None:
    """Describe a running pressure eviction whose request an earlier evictor process has lost."""
    status = eviction.status
    is_from_evictor = any(requester.name == NODE_PRESSURE for requester in status.requesters)
    if not is_from_evictor or any(
        request.pod.uid == pod.uid for request in state.evictions.requests
    ):
        return None
    is_hard = status.type == RequestType.HARD
    return Orphan(
        target=f"{eviction.metadata.namespace}/{pod.name}",
        resource=None if status.reason is None else resource_of(status.reason.signal or ""),
        hard=is_hard,
        grace_seconds=(status.grace_period_seconds or 0) if is_hard else 0,
    )


def _follow_orphans[State: ManagerState](state: State, now: Now) -> State:
    """Start the wait for each orphaned eviction, and drop those that have ended or are overdue."""
    targets = state.evictions.target_uids
    if not state.evictions.orphans:
        return state
    if state.evictions.orphans.keys() - targets.keys():
        gone = Instant(moment=state.last_pass.observed, boot_seconds=now.boot_seconds)
        state = state.with_evictions(last_victim_exit=gone)

    # An eviction that has a request again is no orphan any more.
    requested = {request.pod.uid for request in state.evictions.requests}
    orphans = {}
    for name, orphan in state.evictions.orphans.items():
        since = min(orphan.since_boot_seconds, now.boot_seconds)
        is_running = name in targets and targets[name] not in requested
        if is_running and now.boot_seconds - since < hard_wait_seconds(orphan.grace_seconds):
            orphans[name] = structs.replace(orphan, since_boot_seconds=since)
    return state.with_evictions(orphans=orphans)


def skip_blocked_victim[State: ManagerState](
    policy: PassPolicy[State], rules: Rules, state: State, update: EvictionUpdate, now: Now
) -> Step[State]:
    """Make way for the next candidate if the Eviction API refuses to evict a pressure victim.

    The request is withdrawn, or else both pods would be evicted once the budget allows it.
    """
    eviction = update.eviction
    if eviction is None or is_eviction_finished(eviction.status.conditions):
        return state, ()

    target = eviction.spec.target.pod
    causes = (
        entry.retryable_failure.cause
        for entry in eviction.status.responders
        if entry.name == DEFAULT_RESPONDER
        and entry.retryable_failure
        and not entry.point_of_no_return
    )
    if target is None or (why := BLOCKING_CAUSES.get(next(causes, ""))) is None:
        return state, ()

    effects = []
    for request in state.evictions.requests:
        if request.pod.uid == target.uid and request.resource is not None and not request.withdrawn:
            withdrawal = mark_withdrawn(request)
            failed = record_failure(
                request.pod, now, retry_delay_seconds=HARD_WAIT_SECONDS, why=why
            )
            state = _add_failure(state.with_request(withdrawal), failed)
            state, _ = policy.record(rules, state, EvictionFailed(request), now)
            effects.append(publish_request(withdrawal))
    return state, tuple(effects)


def _record_outcome[State: ManagerState](
    policy: PassPolicy[State],
    rules: Rules,
    state: State,
    request: TrackedRequest,
    outcome: RequestOutcome,
    *,
    now: Now,
) -> Step[State]:
    if outcome is RequestOutcome.EVICTED:
        state, events = policy.record(rules, state, TargetEvicted(request), now)
        if not request.gone:  # Otherwise this was recorded when it left the list of pods.
            gone = Instant(moment=state.last_pass.observed, boot_seconds=now.boot_seconds)
            state = state.with_evictions(last_victim_exit=gone).with_evicted(request.pod.uid)
            state, _ = policy.record(rules, state, TargetGone(request), now)
        return state, events

    # The kubelet would select the same pod again in its next pass.
    if outcome is RequestOutcome.REFUSED:
        failure = record_failure(request.pod, now, retry_delay_seconds=SKIP_SECONDS)
    elif outcome is RequestOutcome.FAILED and rules.profile.failed_victim_moves_on:
        failure = _build_failure_entry(request, now)
    else:
        return state, ()
    return policy.record(rules, _add_failure(state, failure), EvictionFailed(request), now)


def _add_failure[State: ManagerState](state: State, failure: dict[str, Failure]) -> State:
    return state.with_evictions(failures={**state.evictions.failures, **failure})
