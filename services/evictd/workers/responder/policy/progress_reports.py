"""Build the built-in responder's reports and `Stopped` records; schedule retries and heartbeats.

Timers count seconds since boot and are journaled. A timer further in the future than its longest
possible delay was set before a reboot, and is treated as expired.

A report tells the controller how the stop of one Eviction is going. A `Stopped` record is the
retained message from which the workload is later restored.
"""

from datetime import datetime, timedelta

from evictd.core import structs
from evictd.core.backoff import doubled_seconds
from evictd.core.compiled_config import Rules
from evictd.core.effects import Publish, Retract, StartOutcome, StartResult, StopOutcome, StopResult
from evictd.core.protocol.annotations import read_annotations
from evictd.core.protocol.constants import (
    CAUSE_DETAIL_LENGTH_MAX,
    HEARTBEAT_SECONDS,
    MESSAGE_LENGTH_MAX,
)
from evictd.core.protocol.drains import record_drain
from evictd.core.text.formatting import sanitize_text
from evictd.core.time import Now, add_seconds, truncate_to_second
from evictd.core.workload_rules.processes import is_process
from evictd.core.workload_rules.restore_waits import FOREGROUND_RUN
from evictd.core.workloads.kinds import is_replaced
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import restore_memory_bytes, restore_process_count
from evictd.core.workloads.policy import allows_restore
from evictd.rules.eviction_requests.kubernetes_default_responder import (
    PAUSE_BASE_SECONDS,
    PAUSE_MAX_SECONDS,
)
from evictd.rules.eviction_requests.metadata import report_topic
from evictd.workers.responder.policy.state import Phase, ResponderEffect, StopState
from evictd_schemas import (
    Eviction,
    Pod,
    PodReference,
    Reason,
    Report,
    RetryableFailure,
    Stopped,
    topics,
)
from evictd_schemas.values.eviction import DEFAULT_RESPONDER, RetryCause
from evictd_schemas.values.observation import RestorePolicy

OVERDUE_SECONDS = 120.0
"""Heartbeats end when a stop runs this long past its grace period, so that the controller's
heartbeat deadline can expire.
"""
ROUNDING_SECONDS = 1.0
"""Tolerance for floating-point error when a timer is compared with its longest delay."""


def is_due(boot_seconds: float, longest_seconds: float, now: Now) -> bool:
    """Whether a timer has expired, or is over `longest_seconds` away and so predates a reboot."""
    remaining_seconds = boot_seconds - now.boot_seconds
    return not 0 < remaining_seconds <= longest_seconds + ROUNDING_SECONDS


def is_retry_due(state: StopState, now: Now) -> bool:
    """Whether the backoff after the last attempt has elapsed."""
    return is_due(state.next_boot_seconds, PAUSE_MAX_SECONDS, now)


def began_boot_seconds(state: StopState, now: Now) -> float:
    """Return when the last stop began, or now if a reboot put that time in the future."""
    return min(state.began_boot_seconds, now.boot_seconds)


def adjust_for_reboot(state: StopState, now: Now) -> StopState:
    """Restart the grace period of a stop whose start time predates a reboot."""
    if state.phase is not Phase.STOPPING:
        return state
    return structs.replace(state, began_boot_seconds=began_boot_seconds(state, now))


def renew_heartbeat(state: StopState, now: Now) -> StopState:
    """Renew the report's heartbeat every three minutes, unless the stop is finished or overdue."""
    if state.phase not in (Phase.STOPPING, Phase.PAUSING, Phase.LOOKING) or state.report is None:
        return state
    is_heartbeat_due = is_due(_next_heartbeat_seconds(state), HEARTBEAT_SECONDS, now)
    if not is_heartbeat_due or _is_overdue(state, now):
        return state

    report = structs.replace(state.report, heartbeat_time=truncate_to_second(now.utc))
    return structs.replace(state, report=report, heartbeat_boot_seconds=now.boot_seconds)


def wake_boot_seconds(state: StopState, now: Now) -> float | None:
    """Return the time of the next retry or heartbeat, or None if no timer is needed."""
    if state.has_unconfirmed_stop and state.phase is Phase.PAUSING:
        return state.next_boot_seconds
    if not state.active:
        return None
    if state.phase is Phase.STOPPING:
        return None if _is_overdue(state, now) else _next_heartbeat_seconds(state)
    if state.phase is not Phase.PAUSING:
        return None
    if state.report is None:
        return state.next_boot_seconds
    return min(state.next_boot_seconds, _next_heartbeat_seconds(state))


def _next_heartbeat_seconds(state: StopState) -> float:
    return state.heartbeat_boot_seconds + HEARTBEAT_SECONDS


def _is_overdue(state: StopState, now: Now) -> bool:
    if state.phase is not Phase.STOPPING or state.grace_seconds is None:
        return False
    timeout_seconds = state.grace_seconds + OVERDUE_SECONDS
    return is_due(state.began_boot_seconds + timeout_seconds, timeout_seconds, now)


def report_stopping(state: StopState, message: str, now: Now) -> StopState:
    """Report that the workload is about to be signalled, so its eviction cannot be withdrawn."""
    expected = None
    if state.grace_seconds is not None:
        expected = truncate_to_second(now.utc) + timedelta(seconds=state.grace_seconds)
    return _set_report(state, message, now, expected=expected)


def report_failure(state: StopState, cause: RetryCause, name: str, why: str, now: Now) -> StopState:
    """Report the failed stop of `name` with its attempt count, and schedule a retry."""
    state = back_off(state, now)
    message = f"stop failed (attempts={state.attempts}): {name}: {why}"
    detail = topics.truncate(why, CAUSE_DETAIL_LENGTH_MAX)
    failure = structs.replace(_retry_details(state, cause, now), cause_detail=detail)
    return _set_report(state, message, now, expected=None, failure=failure)


def report_budget_refusal(state: StopState, reason: str, now: Now) -> StopState:
    """Report that a disruption budget blocks the stop, like HTTP 429 from the Eviction API.

    Retries continue indefinitely. No signal was sent, so the request can still be withdrawn.
    """
    state = back_off(state, now)
    message = f"stop refused (attempts={state.attempts}) cause=budget: {reason}"
    failure = _retry_details(state, RetryCause.BUDGET, now)
    return _set_report(state, message, now, expected=None, failure=failure)


def _retry_details(state: StopState, cause: RetryCause, now: Now) -> RetryableFailure:
    """Build the machine-readable cause, attempt count and retry time for a report."""
    pause = timedelta(seconds=state.next_boot_seconds - now.boot_seconds)
    return RetryableFailure(
        cause=cause, attempts=state.attempts, next_try_time=truncate_to_second(now.utc + pause)
    )


def back_off(state: StopState, now: Now) -> StopState:
    """Count a failed attempt to stop a workload, and retry in 5, 10, 20, ... up to 600 s."""
    pause = doubled_seconds(PAUSE_BASE_SECONDS, PAUSE_MAX_SECONDS, state.attempts)
    return structs.replace(
        state,
        phase=Phase.PAUSING if state.active else Phase.IDLE,
        attempts=state.attempts + 1,
        next_boot_seconds=now.boot_seconds + pause,
    )


def report_completion(
    state: StopState,
    message: str,
    now: Now,
    *,
    gone: bool,
    restarting: bool = False,
    oom_killed: bool = False,
    killed: bool = False,
    skips_restore: bool = False,
) -> StopState:
    """Report that the built-in responder has finished handling an Eviction.

    `gone` means that the runtime confirmed the workload's exit.
    """
    state = _set_report(state, message, now, expected=truncate_to_second(now.utc))
    assert state.report is not None  # noqa: S101 - set on the previous line
    report = structs.replace(
        state.report,
        completion_time=truncate_to_second(now.utc),
        target_gone=gone,
        restarting=restarting,
        oom_killed=oom_killed,
        killed=killed and not oom_killed,
        skips_restore=skips_restore,
    )
    return structs.replace(state, phase=Phase.DONE, report=report)


def _set_report(
    state: StopState,
    message: str,
    now: Now,
    *,
    expected: datetime | None,
    failure: RetryableFailure | None = None,
) -> StopState:
    assert state.eviction is not None  # noqa: S101 - every report has an Eviction
    report = Report(
        eviction_uid=state.eviction.metadata.uid,
        heartbeat_time=truncate_to_second(now.utc),
        expected_completion_time=expected,
        message=topics.truncate(message, MESSAGE_LENGTH_MAX),
        point_of_no_return=state.signalled or state.phase is Phase.STOPPING,
        retryable_failure=failure,
    )
    return structs.replace(state, report=report, heartbeat_boot_seconds=now.boot_seconds)


def report_waiting(state: StopState, message: str, now: Now, *, pause_seconds: float) -> StopState:
    """Report why the workload is not being stopped yet, and check again after `pause_seconds`.

    This does not count as a failed attempt.
    """
    pausing = structs.replace(
        state, phase=Phase.PAUSING, next_boot_seconds=now.boot_seconds + pause_seconds
    )
    return _set_report(pausing, message, now, expected=None)


def record_stopped(
    rules: Rules, state: StopState, now: Now, *, failure: StartOutcome | None = None
) -> tuple[Publish, ...]:
    """Publish the workload's `Stopped` record. `failure` is the result of a failed restart."""
    pod = state.pod
    if state.eviction is None or pod is None or is_process(pod) or is_replaced(pod):
        return ()

    stopped = build_record(state, state.eviction, pod, now)
    if failure is not None and failure.wait is not None:
        stopped = structs.replace(stopped, wait=failure.wait)
    elif failure is not None and failure.result is StartResult.DEFERRED:
        stopped = structs.replace(stopped, restart_pending=True)
    elif failure is not None:
        stopped = structs.replace(stopped, attempts=1, start_error=describe_start_error(failure))

    topic = topics.STOPPED.at(rules.node, namespace=pod.namespace, name=pod.name)
    return (Publish(topic=topic, message=stopped),)


def build_record(state: StopState, eviction: Eviction, pod: Pod, now: Now) -> Stopped:
    """Describe the stop that has just ended."""
    return Stopped(
        uid=pod.uid,
        runtime=pod.runtime,
        runtime_id=pod.runtime_id,
        runtime_name=pod.runtime_name,
        time=truncate_to_second(now.utc),
        signal=signal_of(state),
        eviction=eviction.metadata.name,
        restore=_restore_policy(pod.restore, eviction.status.reason),
        last_usage=restore_memory_bytes(pod.stats),
        last_processes=restore_process_count(pod.stats),
        depends_on=pod.depends_on,
        group=pod.group,
        labels=pod.labels,
        service=pod.service,
        replica_name=pod.replica_name,
        aliases=pod.aliases,
        addresses=pod.addresses,
        attached_to=pod.attached_to,
        drain=record_drain(eviction.status.reason),
        stop_time=add_seconds(now.utc, began_boot_seconds(state, now) - now.boot_seconds),
        wait=FOREGROUND_RUN if pod.is_foreground_run else None,
        cause=read_annotations(eviction.status.reason).cause[:MESSAGE_LENGTH_MAX],
    )


def _restore_policy(configured: str, reason: Reason | None) -> str:
    """Return whether an evicted workload is restarted automatically, manually or never.

    A configured `auto` becomes `manual` unless the eviction was for pressure that evictd can see
    pass. After an external request, for example, the operator decides.
    """
    return (
        RestorePolicy.MANUAL
        if configured == RestorePolicy.AUTO and not allows_restore(reason)
        else configured
    )


def retract_report(rules: Rules, state: StopState) -> tuple[ResponderEffect, ...]:
    """Clear the retained report of a deleted Eviction, if there is one."""
    return () if state.report is None else (Retract(topic=report_topic_of(rules, state)),)


def report_topic_of(rules: Rules, state: StopState) -> str:
    """Return the topic of the built-in responder's report for this Eviction."""
    assert state.eviction is not None  # noqa: S101 - every report has an Eviction
    return report_topic(rules.node, state.eviction, DEFAULT_RESPONDER)


def signal_of(state: StopState) -> str | None:
    """Return the pressure signal that caused the eviction, or None if there is none."""
    if state.eviction is None or state.eviction.status.reason is None:
        return None
    return state.eviction.status.reason.signal


def describe_start_error(outcome: StartOutcome) -> str:
    return sanitize_text(outcome.why or outcome.result)[:MESSAGE_LENGTH_MAX]


def describe_oom_kill(target: PodReference) -> str:
    """Return the report message for a workload that the kernel ended."""
    return f"the kernel OOM killer killed {qualified_name(target)} first"


def describe_exit(target: PodReference, outcome: StopOutcome) -> str:
    """Return the report message for a workload that has exited."""
    name = qualified_name(target)
    if outcome.result is StopResult.OTHER_UID:
        return f"{name} had already exited; a new instance has the same name"
    if outcome.result is StopResult.NOT_FOUND:
        return f"{name} is gone"
    return f"{name} was stopped" + (f": {outcome.why}" if outcome.why else "")
