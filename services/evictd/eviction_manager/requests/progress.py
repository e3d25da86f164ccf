"""Track eviction requests from publication to completion.

In each pass, `reconcile_requests` notes vanished targets and stuck evictions, withdraws
requests that are no longer needed and cuts grace periods. The `handle_*` functions apply the
controller's updates. `wait_reason` tells the pass whether to wait for an eviction in progress.
"""

from collections.abc import Callable
from typing import TypeVar

from evictd.core import structs
from evictd.core.backoff import back_off_seconds
from evictd.core.bounded import keep_newest
from evictd.core.compiled_config import Mode, Rules
from evictd.core.effects import BusEffect, Retract
from evictd.core.protocol.annotations import (
    read_annotations,
)
from evictd.core.protocol.constants import (
    DEFAULT_RESPONDER,
    NODE_PRESSURE,
    ConditionStatus,
    RequestConditionType,
    RequestType,
    RetryCause,
)
from evictd.core.signals.names import DISK_RESOURCES, condition_of, resource_of
from evictd.core.time import Now, elapsed_seconds, has_rebooted, observation_moment
from evictd.core.workloads.host_processes import process_uids
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.policy import allows_restart
from evictd.core.workloads.restart_level import RESTART_SIGNAL
from evictd.eviction_manager.inputs import (
    EvictionUpdate,
    PassContext,
    PressureUpdate,
    RequestStatusUpdate,
    is_hard_threshold,
)
from evictd.eviction_manager.reclaim import follow_attempts
from evictd.eviction_manager.requests.builder import (
    RequestOutcome,
    mark_withdrawn,
    publish_request,
    request_outcome,
)
from evictd.eviction_manager.state.evictions import Instant, Orphan, TrackedRequest
from evictd.eviction_manager.state.failures import (
    SKIP_SECONDS,
    Failure,
    Victim,
    add_victim,
    delay_retry,
    detect_external_restarts,
    prune_failures,
    record_failure,
)
from evictd.eviction_manager.storage_limits import find_violations
from evictd.eviction_requests.conditions import is_condition_true, is_eviction_finished
from evictd.host.requests import evicted_instances, followers, loops
from evictd.host.requests.grace_cutoff import cut_grace_periods
from evictd.host.state import ENTRIES_MAX, EvictorState, Step, apply_restore_step
from evictd.host.state.records import EvictionTime, WorkloadEvictions, record_key
from evictd_schemas import Eviction, Layout, Moment, PodTarget, Pressure, ThresholdStatus

V = TypeVar("V")

HARD_WAIT_SECONDS = 30.0
"""How long a hard eviction blocks the next one; matches the kubelet's pod cleanup timeout."""
BLOCKING_CAUSES: dict[str, str] = {
    RetryCause.DISRUPTION_BUDGET: "a PodDisruptionBudget blocked its eviction",
    RetryCause.ADMISSION: "admission control denied its eviction",
}


def reconcile_requests(context: PassContext, state: EvictorState) -> Step:
    """Update the published eviction requests and related state from the latest observation."""
    rules, update, layout, now = context.rules, context.update, context.layout, context.now
    observed = state.last_pass.observed or observation_moment(update.observation)
    state = _follow_orphans(_mark_gone_targets(rules, state, update, now), now)
    state = _skip_restarted_victims(state, update, now)
    state = _fail_stuck_evictions(rules, _discount_outage(rules, state, update), now)
    state = _track_cleared_signals(state, update.pressure, observed)
    state, unwanted = retract_matching(
        state, lambda request: _is_obsolete(rules, state, update, layout, request)
    )
    state, withdrawals = _withdraw_unneeded(rules, state, observed, now)
    state, cutoffs = cut_grace_periods(rules, state, update)
    return state, (*unwanted, *withdrawals, *cutoffs)


def retract_matching(state: EvictorState, unwanted: Callable[[TrackedRequest], bool]) -> Step:
    """Clear the retained requests that match the predicate, and stop tracking them."""
    gone = [request for request in state.evictions.requests if unwanted(request)]
    kept = tuple(request for request in state.evictions.requests if request not in gone)
    return state.with_evictions(requests=kept), tuple(
        Retract(topic=request.topic) for request in gone
    )


def is_from_other_mode(rules: Rules, request: TrackedRequest) -> bool:
    """Return whether an eviction request contradicts the current mode: observe, dry-run or act."""
    return rules.mode is Mode.OBSERVE or request.dry_run is not (rules.mode is Mode.DRY_RUN)


def _is_obsolete(
    rules: Rules,
    state: EvictorState,
    update: PressureUpdate,
    layout: Layout,
    request: TrackedRequest,
) -> bool:
    if is_from_other_mode(rules, request):
        return True
    dry_run_ended = request.finished or (request.dry_run and request.gone)
    if not dry_run_ended or request.signal == RESTART_SIGNAL:
        return False
    if request.resource is not None:
        return _has_stayed_clear(rules, state, request, state.last_pass.observed)
    pods = update.observation.pods or ()
    violations = find_violations(pods, layout, lambda pod: pod.uid == request.pod.uid)
    return not violations


def _mark_gone_targets(
    rules: Rules, state: EvictorState, update: PressureUpdate, now: Now
) -> EvictorState:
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
                state = _watch_for_restart(rules, state, request, now)
    return state


def _watch_for_restart(
    rules: Rules, state: EvictorState, request: TrackedRequest, now: Now
) -> EvictorState:
    """Remember an evicted pod, if the profile skips workloads that are restarted externally.

    Skipping makes way for another victim, which cannot help if this one alone was at fault.
    """
    is_irreplaceable = request.signal == RESTART_SIGNAL or request.resource in DISK_RESOURCES
    if not rules.profile.failed_victim_moves_on or is_irreplaceable:
        return state
    name = qualified_name(request.pod)
    reason = request.request.spec.reason
    victim = Victim(
        pod=request.pod,
        boot_seconds=now.boot_seconds,
        for_good=not allows_restart(reason),
        was_cause=read_annotations(reason).cause == name,
    )
    victims = add_victim(state.evictions.recent_victims, name, victim)
    return state.with_evictions(recent_victims=victims)


def _skip_restarted_victims(state: EvictorState, update: PressureUpdate, now: Now) -> EvictorState:
    """Spare them for twice as long after each eviction, to avoid fighting their supervisor."""
    pods = update.observation.pods or ()
    victims, restarted = detect_external_restarts(
        state.evictions.recent_victims, state.restores, pods, now
    )
    restarted = {
        name: delay_retry(
            failure, now, back_off_seconds(len(state.restores.record_of(name).list_evictions(now)))
        )
        for name, failure in restarted.items()
    }
    return state.with_evictions(
        recent_victims=victims, failures={**state.evictions.failures, **restarted}
    )


def _discount_outage(rules: Rules, state: EvictorState, update: PressureUpdate) -> EvictorState:
    """Restart the wait for evictions that no worker could carry out."""
    outage = update.outage_boot_seconds
    if outage is not None and rules.profile.failed_victim_moves_on:
        for request in state.evictions.requests:
            if request.asked_boot_seconds < outage:
                state = state.with_request(structs.replace(request, asked_boot_seconds=outage))
    return state


def _fail_stuck_evictions(rules: Rules, state: EvictorState, now: Now) -> EvictorState:
    """Treat overdue hard evictions as failed, if the profile then moves on to another victim."""
    failed = prune_failures(state.evictions.failures, now)
    if rules.profile.failed_victim_moves_on:
        for request in state.evictions.requests:
            if qualified_name(request.pod) not in failed and _is_stuck(request, now):
                failed |= record_failure(request.pod, now, retry_delay_seconds=HARD_WAIT_SECONDS)
    return state.with_evictions(failures=failed)


def _build_failure_entry(request: TrackedRequest, now: Now) -> dict[str, Failure]:
    """Record a failed eviction, so that victim selection temporarily skips the surviving pod.

    If the request was only just escalated, the failure may belong to the earlier soft request. It
    then counts as soft, so that the hard eviction can be retried immediately.
    """
    soft = not request.hard or (request.tightened and not _is_stuck(request, now))
    retry_delay_seconds = 0.0 if soft else HARD_WAIT_SECONDS
    return record_failure(request.pod, now, soft=soft, retry_delay_seconds=retry_delay_seconds)


def _is_stuck(request: TrackedRequest, now: Now) -> bool:
    """Return whether a real hard eviction has been running for `HARD_WAIT_SECONDS` or longer."""
    waited = now.boot_seconds - request.asked_boot_seconds >= HARD_WAIT_SECONDS
    return request.hard and waited and not (request.dry_run or request.finished or request.gone)


def _track_cleared_signals(
    state: EvictorState, pressure: Pressure, observed: Moment
) -> EvictorState:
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
    resolved = {kind for kind, status in conditions.items() if status == ConditionStatus.FALSE}

    def keep_unresolved(entries: dict[str, V]) -> dict[str, V]:
        """Filter a map whose keys are, or start with, a signal."""
        return {
            key: value
            for key, value in entries.items()
            if not _is_resolved(key.partition("/")[0], resolved)
        }

    return state.with_breaches(
        clear_since=since,
        no_victim_boot_seconds=keep_unresolved(state.breaches.no_victim_boot_seconds),
        announced=keep_unresolved(state.breaches.announced),
    ).with_disk(
        stopped_writers=keep_unresolved(state.disk.stopped_writers),
        reclaim_outcomes=keep_unresolved(state.disk.reclaim_outcomes),
        removal_boot_seconds=keep_unresolved(state.disk.removal_boot_seconds),
        reclaim_attempts=follow_attempts(state.disk.reclaim_attempts, pressure),
    )


def _clear_start_time(earlier: Moment | None, observed: Moment) -> Moment:
    """Return since when a signal has been free of pressure, restarting the timer after a reboot.

    A reboot may set the node's clock back.
    """
    return observed if earlier is None or has_rebooted(earlier, observed) else earlier


def _withdraw_unneeded(rules: Rules, state: EvictorState, observed: Moment, now: Now) -> Step:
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
    rules: Rules, state: EvictorState, request: TrackedRequest, observed: Moment | None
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


def handle_request_status(
    rules: Rules, state: EvictorState, update: RequestStatusUpdate, now: Now
) -> Step:
    """Apply the controller's status of an eviction request, and clear the request once final."""
    request = state.request(update.topic)
    status = update.status
    if status is None:
        spent = {
            topic: uid
            for topic, uid in state.evictions.finished_request_uids.items()
            if topic != update.topic
        }
        return state.with_evictions(finished_request_uids=spent), ()
    outcome = request_outcome(status)
    if outcome is None or state.evictions.finished_request_uids.get(update.topic) == status.uid:
        return state, ()
    if request is None:  # untracked after broker data loss; only its requester may clear it
        return state, (Retract(topic=update.topic),)
    if outcome is RequestOutcome.DRY_RUN:
        return state.with_request(structs.replace(request, finished=True)), ()
    spent = keep_newest(
        {**state.evictions.finished_request_uids, request.topic: status.uid}, ENTRIES_MAX
    )
    state = state.without_request(request.topic).with_evictions(finished_request_uids=spent)
    ended = now if status.final_time is None else structs.replace(now, utc=status.final_time)
    state, events = _record_outcome(rules, state, request, outcome, ended)
    retractions = () if followers.has_followers(state, request) else (Retract(topic=request.topic),)
    return state, (*retractions, *events)


def handle_eviction(state: EvictorState, update: EvictionUpdate) -> EvictorState:
    """Track which pods are being evicted or have been evicted, by any requester."""
    name = f"{update.namespace}/{update.name}"
    others = {key: uid for key, uid in state.evictions.target_uids.items() if key != name}
    eviction = update.eviction
    pod = None if eviction is None else eviction.spec.target.pod
    if eviction is not None and pod is not None and not eviction.status.dry_run:
        if is_condition_true(eviction.status.conditions, RequestConditionType.TARGET_EVICTED):
            state = evicted_instances.record(state, pod.uid)
        elif not is_eviction_finished(eviction.status.conditions):
            others[name] = pod.uid
            if name not in state.evictions.target_uids and (
                orphan := _find_orphan(state, eviction, pod)
            ):
                state = state.with_evictions(orphans={**state.evictions.orphans, name: orphan})
    return state.with_evictions(target_uids=others)


def _find_orphan(state: EvictorState, eviction: Eviction, pod: PodTarget) -> Orphan | None:
    """Describe a running pressure eviction whose request an earlier evictor process has lost."""
    status = eviction.status
    is_own = any(requester.name == NODE_PRESSURE for requester in status.requesters)
    if not is_own or any(request.pod.uid == pod.uid for request in state.evictions.requests):
        return None
    return Orphan(
        target=f"{eviction.metadata.namespace}/{pod.name}",
        resource=None if status.reason is None else resource_of(status.reason.signal or ""),
        hard=status.type == RequestType.HARD,
    )


def _follow_orphans(state: EvictorState, now: Now) -> EvictorState:
    """Start the wait for each orphaned eviction, and end it like that for a tracked request."""
    if not state.evictions.orphans:
        return state
    if state.evictions.orphans.keys() - state.evictions.target_uids.keys():
        gone = Instant(moment=state.last_pass.observed, boot_seconds=now.boot_seconds)
        state = state.with_evictions(last_victim_exit=gone)
    requested = {request.pod.uid for request in state.evictions.requests}
    orphans = {
        name: structs.replace(orphan, since_boot_seconds=since)
        for name, orphan in state.evictions.orphans.items()
        if name in state.evictions.target_uids
        and state.evictions.target_uids[name] not in requested
        if now.boot_seconds - (since := min(orphan.since_boot_seconds, now.boot_seconds))
        < HARD_WAIT_SECONDS
    }
    return state.with_evictions(orphans=orphans)


def skip_blocked_victim(state: EvictorState, update: EvictionUpdate, now: Now) -> Step:
    """Make way for the next candidate if the Eviction API refuses to evict a pressure victim.

    The request is withdrawn, or else both pods would be evicted once the budget allows it.
    """
    eviction = update.eviction
    if eviction is None or is_eviction_finished(eviction.status.conditions):
        return state, ()
    target = eviction.spec.target.pod
    causes = (
        entry.setback.cause
        for entry in eviction.status.responders
        if entry.name == DEFAULT_RESPONDER and entry.setback and not entry.point_of_no_return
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
            state, _ = _skip_failed_victim(state.with_request(withdrawal), request, failed)
            effects.append(publish_request(withdrawal))
    return state, tuple(effects)


def _record_outcome(
    rules: Rules, state: EvictorState, request: TrackedRequest, outcome: RequestOutcome, now: Now
) -> Step:
    if outcome is RequestOutcome.EVICTED:
        gone = Instant(moment=state.last_pass.observed, boot_seconds=now.boot_seconds)
        state, events = _count_eviction(rules, state, request, now)
        state = state if request.gone else state.with_evictions(last_victim_exit=gone)
        state = followers.queue_followers(state, request)
        if request.gone:  # already recorded when it left the pod list
            return state, events
        return _watch_for_restart(
            rules, evicted_instances.record(state, request.pod.uid), request, now
        ), events
    moves_on = rules.profile.failed_victim_moves_on
    if outcome is RequestOutcome.REFUSED:
        retry_delay_seconds = SKIP_SECONDS
        return _skip_failed_victim(
            state,
            request,
            record_failure(request.pod, now, retry_delay_seconds=retry_delay_seconds),
        )
    if outcome is RequestOutcome.FAILED and moves_on:
        return _skip_failed_victim(state, request, _build_failure_entry(request, now))
    return state, ()


def _count_eviction(rules: Rules, state: EvictorState, request: TrackedRequest, now: Now) -> Step:
    before = state.restores
    key = record_key(request.pod, request.owner)
    end = EvictionTime(boot_seconds=now.boot_seconds, time=now.utc)
    added = WorkloadEvictions(pod=request.pod, ends=(end,), owner=request.owner)
    restores = before.with_record(key, before.record_of(key).with_evictions(added, now))
    return apply_restore_step(state, loops.detect_loop(rules, before, restores, key, now))


def _skip_failed_victim(
    state: EvictorState, request: TrackedRequest, failed: dict[str, Failure]
) -> Step:
    """Temporarily skip a pod whose eviction failed, and unlist it as stopped for disk pressure."""
    relieved = {
        signal: pod
        for signal, pod in state.disk.stopped_writers.items()
        if pod.uid != request.pod.uid
    }
    return state.with_evictions(failures={**state.evictions.failures, **failed}).with_disk(
        stopped_writers=relieved
    ), ()


def wait_reason(
    context: PassContext, state: EvictorState, threshold: ThresholdStatus
) -> str | None:
    """Return why the evictor must wait before selecting another victim, or None if it need not.

    It waits while an eviction for the same resource is in progress, and briefly afterwards until
    the statistics reflect it.
    """
    for request in state.evictions.requests:
        if _is_blocking(request, threshold, context.now):
            name = qualified_name(request.pod)
            if request.dry_run or request.finished:
                return f"{name} would have been evicted for this threshold breach"
            return f"{name} is being evicted"
    for orphan in state.evictions.orphans.values():
        is_relevant = orphan.resource in (None, resource_of(threshold.signal))
        if is_relevant and (orphan.hard or not is_hard_threshold(threshold)):
            return f"{orphan.target} is being evicted"
    gone = state.evictions.last_victim_exit
    settle_seconds = context.rules.profile.settle_seconds
    if gone is None or not settle_seconds:
        return None
    waited = context.now.boot_seconds - gone.boot_seconds
    if gone.moment is not None and state.last_pass.observed is not None:
        if has_rebooted(gone.moment, state.last_pass.observed):
            return None  # nothing is still being freed after a reboot
        waited = min(waited, elapsed_seconds(gone.moment, state.last_pass.observed))
    if waited < settle_seconds:
        return "waiting for the last eviction to free its resources"
    return None


def _is_blocking(request: TrackedRequest, threshold: ThresholdStatus, now: Now) -> bool:
    if request.withdrawn or request.resource is not resource_of(threshold.signal):
        return False
    if request.dry_run or request.finished:
        return True
    if request.gone or _is_stuck(request, now):
        return False
    return request.hard or not is_hard_threshold(threshold)
