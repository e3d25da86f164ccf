"""Apply `kubernetes_default_responder` to the built-in responder's state, for Kubernetes pods.

The Eviction API is called only after the controller has recorded the point of no return, so a
withdrawal either prevents the call or waits for its response. Unlike a signal, the call can be
refused; the withdrawal then takes effect. The cluster replaces the pod, so there is no `Stopped`
record or restart.

`kubernetes_default_responder` is the port of upstream's default responder, and decides what to
report. The point of no return is the report after which a withdrawal no longer cancels an eviction.
"""

from datetime import timedelta

from evictd.core import structs
from evictd.core.effects import PodEvictionOutcome, StopOutcome, StopResult
from evictd.core.time import Now, truncate_to_second
from evictd.rules.eviction_requests.kubernetes_default_responder import (
    PAUSE_BASE_SECONDS,
    PAUSE_MAX_SECONDS,
    EvictionResponse,
    SyncResult,
    handle_response,
    sync_eviction,
)
from evictd.rules.eviction_requests.responders import responder_status
from evictd.workers.responder.policy.state import Phase, StopState
from evictd_schemas import Eviction, Report, ResponderStatus, RetryableFailure
from evictd_schemas.values.eviction import DEFAULT_RESPONDER

EXPECTED_SECONDS_MAX = 365 * 86_400
"""A pod's grace period has no limit, but a report's expected completion time does."""


def begin(state: StopState, now: Now) -> StopState:
    """Report that the Eviction API is being called, or that the pod is terminating or terminal."""
    result = sync_eviction(_with_latest_message(state), state.pod, None, now.utc)
    if not result.call or state.eviction is None:
        return _apply(state, result, now)

    # A retry keeps the last refusal, whose message holds the attempt count.
    report = state.report or Report(
        eviction_uid=state.eviction.metadata.uid, message="calling the Eviction API"
    )
    report = structs.replace(
        report, heartbeat_time=truncate_to_second(now.utc), point_of_no_return=True
    )
    return structs.replace(state, report=report, heartbeat_boot_seconds=now.boot_seconds)


def awaits_controller(state: StopState) -> bool:
    """Return whether the next call waits for the controller to record its point of no return."""
    if not state.is_kubernetes_pod or state.phase is not Phase.STOPPING or state.terminating:
        return False
    if state.eviction is None or state.report is None:
        return False

    entry = responder_status(state.eviction.status.responders, DEFAULT_RESPONDER)
    if entry is None or not entry.point_of_no_return:
        return True
    # The cached Eviction may still show a point of no return that a refused call has retracted.
    return _count_attempts(entry.retryable_failure) < _count_attempts(
        state.report.retryable_failure
    )


def _count_attempts(failure: RetryableFailure | None) -> int:
    return 0 if failure is None else failure.attempts


def handle_outcome(state: StopState, outcome: StopOutcome, now: Now) -> StopState:
    """Report that the pod is terminating or gone, or schedule a retry of a refused call."""
    if not isinstance(outcome, PodEvictionOutcome):
        outcome = PodEvictionOutcome(result=outcome.result, why=outcome.why)
    if not state.active:
        return structs.replace(state, phase=Phase.IDLE)

    eviction = _with_latest_message(state)
    if outcome.ended:
        done = structs.replace(state, phase=Phase.DONE)
        done = _apply(done, sync_eviction(eviction, outcome.pod, None, now.utc), now)
        report = done.report and structs.replace(done.report, killed=outcome.killed)
        return structs.replace(done, report=report)

    response = EvictionResponse(
        accepted=outcome.result is StopResult.TERMINATING,
        error=outcome.why,
        retry_after_seconds=min(outcome.retry_after_seconds, PAUSE_MAX_SECONDS),
    )
    result = handle_response(eviction, response, now.utc)
    if not response.accepted:
        return _schedule_retry(state, result, outcome, now)

    # The repeated `Stop` effect waits for the pod to terminate.
    stopping = structs.replace(state, phase=Phase.STOPPING)
    return _expect_termination(_apply(stopping, result, now), now)


def _schedule_retry(
    state: StopState, result: SyncResult, outcome: PodEvictionOutcome, now: Now
) -> StopState:
    pause = result.retry_seconds or PAUSE_BASE_SECONDS
    state = structs.replace(
        state,
        phase=Phase.PAUSING,
        attempts=state.attempts + 1,
        next_boot_seconds=now.boot_seconds + pause,
    )

    retry_time = truncate_to_second(now.utc + timedelta(seconds=pause))
    failure = RetryableFailure(
        cause=outcome.cause, attempts=state.attempts, next_try_time=retry_time
    )
    return _apply(state, result, now, failure)


def _expect_termination(state: StopState, now: Now) -> StopState:
    """Report the end of the grace period that has just begun as the expected completion time."""
    own = None if state.pod is None else state.pod.termination_grace_period_seconds
    grace = own if state.grace_seconds is None else state.grace_seconds
    if state.report is None or grace is None:
        return state
    expected = truncate_to_second(now.utc) + timedelta(seconds=min(grace, EXPECTED_SECONDS_MAX))
    return structs.replace(
        state, report=structs.replace(state.report, expected_completion_time=expected)
    )


def _with_latest_message(state: StopState) -> Eviction:
    """Return the Eviction with the last reported message, which may not be recorded in it yet."""
    assert state.eviction is not None  # noqa: S101 - the responder is Active
    message = "" if state.report is None else state.report.message
    entry = ResponderStatus(name=DEFAULT_RESPONDER, message=message)
    status = structs.replace(state.eviction.status, responders=(entry,))
    return structs.replace(state.eviction, status=status)


def _apply(
    state: StopState, result: SyncResult, now: Now, failure: RetryableFailure | None = None
) -> StopState:
    """Turn the status entry that Kubernetes' default responder would write into a report."""
    if (entry := result.write) is None or state.eviction is None:
        return state

    time = truncate_to_second(now.utc)
    expected = entry.expected_completion_time
    is_gone = entry.completion_time is not None
    # Without a failure, the API server has accepted the call, or the pod was already ending.
    terminating = state.terminating or failure is None
    report = Report(
        eviction_uid=state.eviction.metadata.uid,
        heartbeat_time=time,
        expected_completion_time=expected and truncate_to_second(expected),
        completion_time=time if is_gone else None,
        message=entry.message,
        point_of_no_return=terminating,
        target_gone=is_gone,
        retryable_failure=failure,
    )

    phase = Phase.DONE if is_gone else state.phase
    return structs.replace(
        state,
        phase=phase,
        terminating=terminating,
        report=report,
        heartbeat_boot_seconds=now.boot_seconds,
    )
