"""The built-in responder's state machine: once Active, look up the target, stop it and report.

Every step returns all effects of its current phase, including a stop already in progress, so
replaying the last journaled step resumes the work after a crash. Repetition is safe: the worker
skips duplicate tasks and the runtime checks the UID.

Every workload that evictd stops must get a `Stopped` record. A stop is therefore tracked to its end
even if its Eviction is deleted or replaced.

A hold is an operator's pause on evictions. A stop is tentative until the controller has confirmed
that it can no longer be withdrawn. An unconfirmed stop has failed, but may have delivered its
signal. A target is `gone` if the lookup shows that it has already exited.
"""

from typing import assert_never

from evictd.core import structs
from evictd.core.compiled_config import Rules
from evictd.core.effects import (
    Assigned,
    Publish,
    StartOutcome,
    Stop,
    StopOutcome,
    StopResult,
    Tick,
    WakeAt,
)
from evictd.core.protocol.constants import PRESSURE_REQUESTERS
from evictd.core.text.restore_outlook import explain_unrestartable
from evictd.core.time import Now, truncate_to_second
from evictd.core.workload_rules.classification import is_protected_from
from evictd.core.workload_rules.processes import is_process, is_workload_process
from evictd.core.workloads.host_processes import is_host_process
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import is_critical, is_never_evicted, known_grace_seconds
from evictd.core.workloads.policy import has_restart_policy
from evictd.rules.eviction_requests.conditions import awaits_final_report
from evictd.workers.responder.policy import (
    commitment,
    disruption_budgets,
    eviction_actions,
    native_wait,
    network_reattach,
    pod_eviction,
    progress_reports,
    replacements,
    unconfirmed_stops,
)
from evictd.workers.responder.policy.state import (
    HoldEnded,
    LookupResult,
    LookUpWorkload,
    NativeProgress,
    OomKilled,
    Phase,
    ReattachNetwork,
    ResponderEffect,
    ResponderInput,
    Start,
    StartEnded,
    StopEnded,
    StopState,
)
from evictd.workers.responder.policy.unconfirmed_stops import Liveness
from evictd_schemas import Eviction, Pod
from evictd_schemas.values.decision import Mode
from evictd_schemas.values.eviction import RetryCause

Step = tuple[StopState, tuple[ResponderEffect, ...]]

CHECKS_VALID_SECONDS = 5.0
"""A stop that has waited longer for the controller checks its workload and budgets again."""
EXPIRED_RECHECK_SECONDS = 5.0
"""The controller normally cancels an expired Eviction sooner. This covers a corrected clock."""


def _replace_eviction(state: StopState, eviction: Eviction, now: Now) -> StopState:
    """Return the state for a new Eviction, which may replace one with the same name.

    If both target the same instance, a stop or start in progress carries over, as does a failed
    stop that may have sent a signal. Results for a different instance are ignored by UID.
    """
    new = StopState(eviction=eviction)
    if state.pod is None or state.target != new.target or commitment.awaits_controller(state):
        return new
    if state.phase in (Phase.STOPPING, Phase.STARTING):
        return _transfer_progress(state, eviction, now)
    if not state.signalled:
        return new
    return structs.replace(
        new,
        pod=state.pod,
        signalled=True,
        grace_seconds=state.grace_seconds,
        began_boot_seconds=state.began_boot_seconds,
    )


def _transfer_progress(state: StopState, eviction: Eviction, now: Now) -> StopState:
    """Hand a workload's ongoing stop or restart over to a new Eviction of the same workload."""
    report = state.report
    time = truncate_to_second(now.utc)
    if report is not None:
        report = structs.replace(
            report,
            eviction_uid=eviction.metadata.uid,
            heartbeat_time=time,
            completion_time=None if report.completion_time is None else time,
        )
    return structs.replace(
        state,
        eviction=eviction,
        eviction_deleted=False,
        report=report,
        heartbeat_boot_seconds=now.boot_seconds,
    )


def respond(rules: Rules, state: StopState, update: ResponderInput | Tick, now: Now) -> Step:
    """Decide the next actions in evicting a workload: look it up, stop it, restart it or report.

    `state` is the progress so far, and `update` a changed Eviction, a runtime's result or a timer.
    Return the new state and the actions for the caller to perform.
    """
    if state.is_reattaching:
        return network_reattach.advance_reattach(state, update, now)
    match update:
        case ReattachNetwork(pod=pod):
            return _on_reattach(rules, state, pod, now)
        case Assigned(eviction=eviction):
            return _on_eviction(rules, state, eviction, now)
        case LookupResult():
            return _on_lookup(rules, state, update, now)
        case StopEnded():
            return _on_stop_result(rules, state, update, now)
        case OomKilled(uid=uid):
            return _on_oom_kill(rules, state, uid, now)
        case StartEnded(uid=uid, outcome=outcome):
            return _on_start_result(rules, state, uid, outcome, now)
        case HoldEnded() | NativeProgress():
            return _reconcile(rules, _update_wait(state, update), now)
        case Tick():
            return _reconcile(rules, state, now)
        case _:
            assert_never(update)


def check_mode(rules: Rules) -> str | None:
    """Return why the node's mode forbids stopping workloads, or None in `act` mode.

    Checked before every stop, because the journal may hold one from before a mode change.
    """
    return None if rules.mode is Mode.ACT else f"mode is {rules.mode}"


def _on_reattach(rules: Rules, state: StopState, pod: Pod, now: Now) -> Step:
    if state.eviction is not None:
        return _reconcile(rules, state, now)
    return network_reattach.begin_reattach(pod, now)


def _on_eviction(rules: Rules, state: StopState, eviction: Eviction | None, now: Now) -> Step:
    """React to an Eviction update by looking up its workload, hurrying its stop or going idle."""
    if eviction is None:
        return _on_eviction_deleted(rules, state, now)

    # 1. Store the Eviction, unless it is for another node or names no pod.
    was_unconfirmed = state.has_unconfirmed_stop
    if state.eviction is None or state.eviction.metadata.uid != eviction.metadata.uid:
        state = _replace_eviction(state, eviction, now)
    is_extended = _has_expired(state.eviction, now) and not _has_expired(eviction, now)
    has_just_ended = _has_target_ended(eviction) and not _has_target_ended(state.eviction)
    state = structs.replace(state, eviction=eviction, eviction_deleted=False)
    if eviction.status.node not in ("", rules.node) or state.target is None:
        return StopState(), ()

    # 2. A stop or a start that has begun continues, even if the responder is no longer Active.
    if state.phase is Phase.STOPPING and state.is_tentative and state.active:
        state = _follow_agreement(state, now)
    if state.phase is Phase.STOPPING and (state.active or not commitment.awaits_controller(state)):
        return _reconcile(rules, _shorten_grace_period(rules, state, now), now)
    if state.phase is Phase.STARTING:
        return _reconcile(rules, state, now)

    # 3. Otherwise an inactive responder only follows a failed stop that may still take effect.
    if not state.active and (state.phase is not Phase.DONE or state.has_unconfirmed_stop):
        idle = structs.replace(state, phase=Phase.IDLE)
        if idle.has_unconfirmed_stop:
            return _track_unconfirmed_stop(rules, idle, now)
        return idle, ()

    # 4. Look the workload up if the responder has just become Active, or may retry early.
    ends_pause = state.phase is Phase.PAUSING and (
        is_extended or has_just_ended or _should_retry_now(rules, state, eviction)
    )
    if was_unconfirmed or state.phase is Phase.IDLE or ends_pause:
        state = structs.replace(state, phase=Phase.LOOKING)
    return _reconcile(rules, state, now)


def _follow_agreement(state: StopState, now: Now) -> StopState:
    """Let a tentative stop begin once it can no longer be canceled, or repeat outdated checks."""
    if commitment.needs_agreement(state):
        return state

    waited_seconds = now.boot_seconds - state.began_boot_seconds
    if not 0 <= waited_seconds <= CHECKS_VALID_SECONDS or _has_expired(state.eviction, now):
        return structs.replace(state, phase=Phase.LOOKING, is_tentative=False)
    return structs.replace(state, is_tentative=False, began_boot_seconds=now.boot_seconds)


def _on_eviction_deleted(rules: Rules, state: StopState, now: Now) -> Step:
    """Clear a deleted Eviction's report and state, once any stop or start has finished."""
    if state.eviction is None:
        return StopState(), ()
    if state.phase in (Phase.STOPPING, Phase.STARTING) and not commitment.awaits_controller(state):
        return _reconcile(rules, structs.replace(state, eviction_deleted=True), now)
    deleted = structs.replace(state, eviction_deleted=True)
    if deleted.has_unconfirmed_stop:
        return _track_unconfirmed_stop(rules, deleted, now)
    return _release(rules, deleted, now)


def _release(rules: Rules, state: StopState, now: Now) -> Step:
    """Clear the report of a deleted Eviction, and its state once no budget needs that."""
    retracted = progress_reports.retract_report(rules, state)
    if not replacements.outlives_eviction(rules, state, now):
        return StopState(), retracted
    wake = WakeAt(boot_seconds=now.boot_seconds + replacements.remaining_seconds(state, now))
    return state, (*retracted, wake)


def _on_lookup(rules: Rules, state: StopState, lookup: LookupResult, now: Now) -> Step:
    """Go on to stop the workload once a runtime has found it.

    If no local runtime has ever listed its UID, retry the lookup later without publishing a report.
    """
    uid = lookup.uid
    target = state.target
    if state.phase is not Phase.LOOKING or target is None or target.uid != uid:
        return _reconcile(rules, state, now)
    if state.has_unconfirmed_stop:
        return _resolve_unconfirmed_stop(rules, state, lookup, now)
    if not state.active:
        return _reconcile(rules, state, now)

    # If the instance was listed earlier, go on to stop it so that the runtime confirms its exit.
    pod = state.pod if lookup.pod is None else lookup.pod
    if pod is None or pod.uid != uid:
        return _reconcile(rules, progress_reports.back_off(state, now), now)

    state = _try_stop(rules, structs.replace(state, pod=pod), pod, lookup, now)
    return _reconcile(rules, state, now)


def _try_stop(
    rules: Rules, state: StopState, pod: Pod, lookup: LookupResult, now: Now
) -> StopState:
    """Begin the stop unless a dry run, expiry, protection, budget, webhook or hold prevents it."""
    eviction = state.eviction
    assert eviction is not None  # noqa: S101 - the responder is Active
    name = qualified_name(pod)
    gone = lookup.pod is None

    refusal = _protection_reason(eviction, pod)
    budget_reason = disruption_budgets.blocking_reason(
        rules, eviction, pod, lookup.workloads, gone=gone
    )
    hold_reason = None if gone else lookup.hold_reason

    # 1. A dry run only reports what would happen.
    if (dry_run_reason := _dry_run_reason(rules, eviction)) is not None:
        blocker = _name_reason(name, refusal) or budget_reason or _name_reason(name, hold_reason)
        if blocker is None:
            message = f"{eviction_actions.describe_dry_run(state, pod)}; {dry_run_reason}"
        else:
            message = f"would not stop {blocker}; {dry_run_reason}"
        return progress_reports.report_completion(state, message, now, gone=False)

    # 2. An expired request begins no stop. The controller is about to cancel it.
    if _has_expired(eviction, now) and not (state.signalled or gone):
        message = f"not stopping {name}: the request has expired"
        return progress_reports.report_waiting(
            structs.replace(state, native=None), message, now, pause_seconds=EXPIRED_RECHECK_SECONDS
        )

    # 3. Report the first obstacle. `_should_retry_now` notices when it no longer applies.
    state = structs.replace(
        state,
        blocked_by_budget=refusal is None and budget_reason is not None,
        blocked_by_hold=hold_reason is not None and not eviction_actions.is_hard(eviction),
        native=None if refusal or budget_reason or hold_reason else state.native,
    )
    if refusal is not None:
        return progress_reports.report_failure(state, RetryCause.REFUSED, name, refusal, now)
    if budget_reason is not None:
        return progress_reports.report_budget_refusal(state, budget_reason, now)
    if eviction_actions.is_delegated_to_webhook(state, pod):
        return eviction_actions.wait_for_webhook_stop(state, pod, now)
    if hold_reason is not None:
        state = structs.replace(state, grace_seconds=_choose_grace_seconds(state, pod))
        return progress_reports.report_failure(state, RetryCause.REFUSED, name, hold_reason, now)

    # 4. Nothing prevents the stop, but a Kubernetes pod's native responders come first.
    if not gone and native_wait.must_wait(state, pod):
        state = structs.replace(state, grace_seconds=_requested_grace_seconds(state))
        return native_wait.wait(state, now)
    return _begin_stop(rules, state, pod, now, gone=gone)


def _begin_stop(rules: Rules, state: StopState, pod: Pod, now: Now, *, gone: bool) -> StopState:
    """Enter the stopping phase, and report it. The runtime confirms a workload that is `gone`."""
    grace = _choose_grace_seconds(state, pod)
    stopping = structs.replace(
        state,
        phase=Phase.STOPPING,
        grace_seconds=grace,
        began_boot_seconds=now.boot_seconds,
        found_gone=gone and not state.signalled,
        webhook_wait_boot_seconds=None,
        is_tentative=not (gone or state.is_kubernetes_pod) and commitment.needs_agreement(state),
    )
    if state.is_kubernetes_pod:  # The API server applies the pod's own grace period.
        stopping = structs.replace(stopping, grace_seconds=_requested_grace_seconds(state))
        return pod_eviction.begin(stopping, now)

    grace_text = "its own grace period" if grace is None else f"a grace period of {grace} s"
    ignored = disruption_budgets.describe_ignored(rules, stopping.eviction, pod)
    message = f"stopping {qualified_name(pod)} with {grace_text}{ignored}"
    return progress_reports.report_stopping(stopping, message, now)


def _choose_grace_seconds(state: StopState, pod: Pod) -> int | None:
    """Return the requested grace period, or else the workload's own; None if that is unknown."""
    requested = _requested_grace_seconds(state)
    return known_grace_seconds(pod) if requested is None else requested


def _has_expired(eviction: Eviction | None, now: Now) -> bool:
    """Whether it is too late to begin a stop. Checked here because the controller may be down."""
    time = None if eviction is None else eviction.status.expiration_time
    return time is not None and now.utc >= time


def _has_target_ended(eviction: Eviction | None) -> bool:
    """Whether the controller has seen the workload end, and waits for the responder's report."""
    return eviction is not None and awaits_final_report(eviction.status.conditions)


def _on_oom_kill(rules: Rules, state: StopState, uid: str, now: Now) -> Step:
    """Report that the kernel ended the workload, even while another responder is Active."""
    target = state.target
    if not state.awaits_stop or target is None or target.uid != uid:
        return _reconcile(rules, state, now)
    message = progress_reports.describe_oom_kill(target)
    state = progress_reports.report_completion(
        state, message, now, gone=True, oom_killed=True, skips_restore=True
    )
    assert state.report is not None  # noqa: S101 - set on the previous line
    topic = progress_reports.report_topic_of(rules, state)
    return state, (Publish(topic=topic, message=state.report),)


def _update_wait(state: StopState, update: HoldEnded | NativeProgress) -> StopState:
    """Apply a change in what a stop waits for: native responders, or a hold."""
    if isinstance(update, NativeProgress):
        return native_wait.record_progress(state, update)

    # Retry at once, since the back-off grows to ten minutes during a long hold.
    failure = state.report and state.report.retryable_failure
    if state.phase is Phase.PAUSING and failure and failure.cause == RetryCause.REFUSED:
        return structs.replace(state, phase=Phase.LOOKING)
    return state


def _on_stop_result(rules: Rules, state: StopState, result: StopEnded, now: Now) -> Step:
    """Record a successful stop, or schedule a retry of a failed one.

    Success counts even after a failure or once the responder is no longer Active, because one of
    two overlapping stops may fail while the other continues.
    """
    target = state.target
    outcome = result.outcome
    if state.ended or state.pod is None or target is None or target.uid != result.uid:
        return _reconcile(rules, state, now)
    if state.is_kubernetes_pod:
        return _on_pod_eviction_result(rules, state, outcome, now)
    if not outcome.ended:
        return _on_stop_failure(rules, state, state.pod, outcome, now)

    message = (
        progress_reports.describe_oom_kill(target)
        if result.oom_killed
        else progress_reports.describe_exit(target, outcome)
    )
    is_own = _was_stopped_by_evictd(state, state.pod, result)
    restarting = (
        is_own and check_mode(rules) is None and eviction_actions.should_restart(state, outcome)
    )
    state = progress_reports.report_completion(
        state,
        f"{message}; restarting it immediately" if restarting else message,
        now,
        gone=True,
        restarting=restarting,
        oom_killed=result.oom_killed,
        killed=outcome.killed,
        skips_restore=not is_own,
    )

    if restarting:
        return _reconcile(rules, structs.replace(state, phase=Phase.STARTING, attempts=0), now)
    record = progress_reports.record_stopped(rules, state, now) if is_own else ()
    state, effects = _reconcile(rules, state, now)
    return state, (*effects, *record)


def _on_stop_failure(
    rules: Rules, state: StopState, pod: Pod, outcome: StopOutcome, now: Now
) -> Step:
    if state.phase is not Phase.STOPPING:
        return _reconcile(rules, state, now)

    was_tried = outcome.result is StopResult.FAILED
    name = qualified_name(state.target or pod)
    if was_tried and is_workload_process(pod):  # No retry: the evictor stops the whole workload.
        state = progress_reports.report_completion(state, f"{name}: {outcome.why}", now, gone=False)
        return _reconcile(rules, state, now)

    cause = RetryCause.FAILED if was_tried else RetryCause.REFUSED
    state = structs.replace(state, signalled=state.signalled or was_tried)
    if not state.signalled:
        state = commitment.without_agreement(state)
    state = progress_reports.report_failure(state, cause, name, outcome.why, now)

    if state.has_unconfirmed_stop:
        return _track_unconfirmed_stop(rules, state, now)
    if state.eviction_deleted:
        return StopState(), progress_reports.retract_report(rules, state)
    return _reconcile(rules, state, now)


def _on_pod_eviction_result(rules: Rules, state: StopState, outcome: StopOutcome, now: Now) -> Step:
    if state.eviction_deleted:
        return StopState(), progress_reports.retract_report(rules, state)
    return _reconcile(rules, pod_eviction.handle_outcome(state, outcome, now), now)


def _was_stopped_by_evictd(state: StopState, pod: Pod, result: StopEnded) -> bool:
    """Whether the exited workload needs a `Stopped` record. One that is running again does not.

    "Not found" counts as stopped, because that is the result after a worker crash during a stop.
    The exception is a workload that had exited before the stop began, such as during a hold,
    and one that the kernel has killed and that its restart policy starts again.
    """
    if result.outcome.result is StopResult.NOT_FOUND:
        return not (state.found_gone or (result.oom_killed and has_restart_policy(pod)))
    return result.outcome.result is not StopResult.OTHER_UID


def _track_unconfirmed_stop(rules: Rules, state: StopState, now: Now) -> Step:
    """Poll whether a workload exits after all, following a failed stop that is not retried."""
    retracted = progress_reports.retract_report(rules, state) if state.eviction_deleted else ()
    report = None if state.eviction_deleted else state.report
    looking = structs.replace(state, phase=Phase.LOOKING, report=report)
    state, effects = _reconcile(rules, looking, now)
    return state, (*retracted, *effects)


def _resolve_unconfirmed_stop(
    rules: Rules, state: StopState, lookup: LookupResult, now: Now
) -> Step:
    """Publish a `Stopped` record if the workload has exited; otherwise poll until the timeout."""
    if not unconfirmed_stops.is_polling_finished(state, lookup, now):
        return _reconcile(rules, unconfirmed_stops.schedule_poll(state, now), now)

    has_exited = unconfirmed_stops.find_liveness(lookup) is Liveness.EXITED
    is_stopped = has_exited and unconfirmed_stops.is_name_unused(state, lookup)
    if is_stopped and eviction_actions.is_restart_requested(state):
        result = StopEnded(uid=lookup.uid, outcome=StopOutcome(result=StopResult.GONE))
        return _on_stop_result(rules, state, result, now)

    record = progress_reports.record_stopped(rules, state, now) if is_stopped else ()
    if state.eviction_deleted:
        return StopState(), record
    return structs.replace(state, phase=Phase.IDLE, signalled=False), record


def _on_start_result(
    rules: Rules, state: StopState, uid: str, outcome: StartOutcome, now: Now
) -> Step:
    """Finish a restart, recording the workload as `Stopped` if it failed to start."""
    target = state.target
    if state.phase is not Phase.STARTING or target is None or target.uid != uid:
        return _reconcile(rules, state, now)
    if eviction_actions.should_retry_start(state, outcome):
        retry = WakeAt(boot_seconds=now.boot_seconds + eviction_actions.START_RETRY_SECONDS)
        return structs.replace(state, attempts=state.attempts + 1), (retry,)
    record = (
        () if outcome.runs else progress_reports.record_stopped(rules, state, now, failure=outcome)
    )
    state, effects = _reconcile(rules, structs.replace(state, phase=Phase.DONE), now)
    return state, (*effects, *record)


def _reconcile(rules: Rules, state: StopState, now: Now) -> Step:
    """Return the actions that an eviction needs now: look up, stop or start its workload, or wait.

    Retries and heartbeats that are due are applied first. The progress report is published only
    while the responder is Active.
    """
    if state.eviction_deleted and state.phase is Phase.DONE:
        return _release(rules, state, now)

    waits = state.active or state.has_unconfirmed_stop
    if state.phase is Phase.PAUSING and waits and progress_reports.is_retry_due(state, now):
        state = structs.replace(state, phase=Phase.LOOKING)
    state = progress_reports.renew_heartbeat(progress_reports.adjust_for_reboot(state, now), now)

    effects: list[ResponderEffect] = []
    if state.active and state.report is not None:
        topic = progress_reports.report_topic_of(rules, state)
        effects.append(Publish(topic=topic, message=state.report))
    if (call := _choose_runtime_call(rules, state, now)) is not None:
        effects.append(call)
    if (wake := progress_reports.wake_boot_seconds(state, now)) is not None:
        effects.append(WakeAt(boot_seconds=wake))
    return state, tuple(effects)


def _choose_runtime_call(
    rules: Rules, state: StopState, now: Now
) -> LookUpWorkload | Stop | Start | None:
    """Return the call that the current phase waits for, if it has one."""
    if (target := state.target) is None:
        return None

    match state.phase:
        case Phase.LOOKING:
            checks_budgets = disruption_budgets.are_enforced(rules, state.eviction)
            return LookUpWorkload(pod=target, list_all=state.has_unconfirmed_stop or checks_budgets)
        case Phase.STOPPING if not commitment.awaits_controller(state):
            return Stop(
                pod=target,
                grace_seconds=state.remaining_grace_seconds(now.boot_seconds),
                signal=progress_reports.signal_of(state),
            )
        case Phase.STARTING if state.pod is not None:
            return Start(pod=target, runtime_id=state.pod.runtime_id)
        case _:
            return None


def _shorten_grace_period(rules: Rules, state: StopState, now: Now) -> StopState:
    """Apply a shorter grace period to a stop in progress. A longer one is ignored."""
    # An Eviction that cannot stop the workload cannot hurry the stop either.
    if state.eviction is None or not state.active or _dry_run_reason(rules, state.eviction):
        return state

    target = state.target
    requested = _requested_grace_seconds(state)
    remaining = state.remaining_grace_seconds(now.boot_seconds)
    if requested is None or target is None or (remaining is not None and requested >= remaining):
        return state

    shorter = structs.replace(state, grace_seconds=requested, began_boot_seconds=now.boot_seconds)
    message = f"stopping {qualified_name(target)}; grace period shortened to {requested} s"
    return progress_reports.report_stopping(shorter, message, now)


def _should_retry_now(rules: Rules, state: StopState, eviction: Eviction) -> bool:
    """Whether to skip the back-off, because the grace period shrank or a blocker is gone."""
    is_hard = eviction_actions.is_hard(eviction)
    if _has_shorter_grace_period(state) or (state.blocked_by_hold and is_hard):
        return True

    awaited_webhook = state.webhook_wait_boot_seconds is not None
    was_blocked = state.blocked_by_budget or awaited_webhook
    budget_blocks = state.blocked_by_budget and disruption_budgets.are_enforced(rules, eviction)
    webhook_blocks = awaited_webhook and not is_hard
    return was_blocked and not budget_blocks and not webhook_blocks


def _has_shorter_grace_period(state: StopState) -> bool:
    """Whether the requested grace period is shorter than that of the last attempt."""
    requested = _requested_grace_seconds(state)
    return requested is not None and (
        state.grace_seconds is None or requested < state.grace_seconds
    )


def _requested_grace_seconds(state: StopState) -> int | None:
    """Return the Eviction's grace period, clamped to at least 0, or None if it is unset."""
    requested = None if state.eviction is None else state.eviction.status.grace_period_seconds
    return None if requested is None else max(0, requested)


def _dry_run_reason(rules: Rules, eviction: Eviction) -> str | None:
    """Return why the Eviction must only be simulated, or None if it may stop the workload."""
    dry = "the request is a dry run" if eviction.status.dry_run else None
    return check_mode(rules) or dry


def _name_reason(name: str, reason: str | None) -> str | None:
    return None if reason is None else f"{name}: {reason}"


def _protection_reason(eviction: Eviction, pod: Pod) -> str | None:
    """Return why the workload must never be stopped, or None.

    This repeats the other workers' checks for critical and protected workloads as a safeguard.
    """
    if is_process(pod) and not disruption_budgets.is_for_node_pressure(eviction):
        kind = "host" if is_host_process(pod) else "single"
        return f"a {kind} process is stopped only for node pressure"
    if is_process(pod) and pod.protected:
        return pod.protected_reason or "the process is protected"

    requesters = [item.name for item in eviction.status.requesters]
    is_explicit = any(name not in PRESSURE_REQUESTERS for name in requesters)
    is_untouchable = is_never_evicted(pod) if is_explicit else is_critical(pod)
    if is_untouchable:
        return "the workload is critical"
    if is_protected_from(pod, requesters, eviction.status.reason):
        manager = f", managed by {pod.managed_by}" if pod.managed_by else ""
        return f"the workload is protected{manager}"

    if eviction.status.restart and (why := explain_unrestartable(pod)):
        return f"it cannot be restarted, because {why}"
    return None
