"""Apply a workload's configured eviction action: stop, restart, or delegate to a webhook.

A hard eviction never waits for a webhook, because a host under pressure cannot afford the delay.
"""

from evictd.core import structs
from evictd.core.effects import StartOutcome, StartResult, StopOutcome, StopResult
from evictd.core.time import Now
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.policy import is_restarted
from evictd.workers.responder.policy import progress_reports
from evictd.workers.responder.policy.state import StopState
from evictd_schemas import Eviction, Pod
from evictd_schemas.values.eviction import RequestType
from evictd_schemas.values.observation import EvictionAction

WEBHOOK_EXIT_SECONDS = 30.0
"""How long to wait for a workload to exit after its webhook ran. Engines stop one within 10 s."""
WEBHOOK_POLL_SECONDS = 5.0
"""Interval between checks for the workload's exit."""
START_RETRY_SECONDS = 5.0
START_RETRIES_MAX = 60
"""A requested restart waits about five minutes for a runtime that does not respond."""


def is_hard(eviction: Eviction | None) -> bool:
    """Whether the Eviction is currently Hard, regardless of any earlier Hard request."""
    return eviction is not None and eviction.status.type == RequestType.HARD


def is_delegated_to_webhook(state: StopState, pod: Pod) -> bool:
    """Whether a webhook, instead of evictd, is responsible for stopping the workload."""
    return pod.action == EvictionAction.WEBHOOK and not is_hard(state.eviction)


def wait_for_webhook_stop(state: StopState, pod: Pod, now: Now) -> StopState:
    """Wait up to `WEBHOOK_EXIT_SECONDS` for a webhook to stop the workload, then complete.

    A hard eviction during the wait can still stop it. Completing lets the evictor move on to the
    next workload.
    """
    if (since := state.webhook_wait_boot_seconds) is None:
        since = now.boot_seconds
    state = structs.replace(state, webhook_wait_boot_seconds=since)

    name = qualified_name(pod)
    end = since + WEBHOOK_EXIT_SECONDS
    if progress_reports.is_due(end, WEBHOOK_EXIT_SECONDS, now):
        message = f"{name} was not stopped by its webhook; evictd stops it only in a hard eviction"
        return progress_reports.report_completion(state, message, now, gone=False)

    message = f"waiting for a webhook to stop {name}; evictd stops it only in a hard eviction"
    pause_seconds = min(WEBHOOK_POLL_SECONDS, end - now.boot_seconds)
    return progress_reports.report_waiting(state, message, now, pause_seconds=pause_seconds)


def is_restart_requested(state: StopState) -> bool:
    return state.eviction is not None and state.eviction.status.restart


def should_restart(state: StopState, outcome: StopOutcome) -> bool:
    """Whether the workload that was just stopped must be restarted immediately.

    Normally the runtime must have confirmed the stop, but a crash can lose that result. The
    confirmation is not needed if the restart was requested, since no automatic restore would
    follow. Nor is it needed with `protect: unless-cause`, because such a workload must not wait for
    a restore.
    """
    pod, eviction = state.pod, state.eviction
    if pod is None or eviction is None:
        return False
    if eviction.status.restart:
        return True
    is_confirmed = outcome.result is StopResult.GONE
    return (is_confirmed or pod.restarts_as_cause) and is_restarted(pod, eviction.status.reason)


def should_retry_start(state: StopState, outcome: StartOutcome) -> bool:
    """Whether a requested restart goes on waiting for its runtime to respond."""
    is_unanswered = outcome.result is StartResult.UNASKED
    return is_unanswered and is_restart_requested(state) and state.attempts < START_RETRIES_MAX


def describe_dry_run(state: StopState, pod: Pod) -> str:
    """Describe the action that would have been taken if this were not a dry run."""
    name = qualified_name(pod)
    if is_delegated_to_webhook(state, pod):
        return f"would have waited for a webhook to stop {name}"
    restart = should_restart(structs.replace(state, pod=pod), StopOutcome(result=StopResult.GONE))
    return f"would have {'restarted' if restart else 'stopped'} {name}"
