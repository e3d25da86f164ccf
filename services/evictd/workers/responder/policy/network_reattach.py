"""Restart a container that shares the network namespace of another, which has been restarted.

The other container then has a new namespace, so this one has lost its network until it restarts
too. No Eviction is involved. The container is started again even if its stop fails. Every step
returns all effects of the current phase, so the restart resumes after a worker crash.
"""

from evictd.core import structs
from evictd.core.backoff import BACK_OFF_SECONDS_MAX, back_off_seconds
from evictd.core.effects import StartResult, Stop, Tick, WakeAt
from evictd.core.time import Now
from evictd.core.workloads.pods import known_grace_seconds, pod_reference
from evictd.workers.responder.policy import progress_reports
from evictd.workers.responder.policy.state import (
    Phase,
    ReattachNetwork,
    ResponderEffect,
    ResponderInput,
    Start,
    StartEnded,
    StopEnded,
    StopState,
)
from evictd_schemas import Pod

START_ATTEMPTS_MAX = 30
"""Failed starts before giving up. With backoff, these take about a day."""

type Step = tuple[StopState, tuple[ResponderEffect, ...]]


def begin_reattach(pod: Pod, now: Now) -> Step:
    """Begin restarting a container that lost its shared network namespace, by stopping it."""
    grace = known_grace_seconds(pod)
    state = StopState(
        phase=Phase.STOPPING, pod=pod, grace_seconds=grace, began_boot_seconds=now.boot_seconds
    )
    return state, _pending_effects(state, now)


def advance_reattach(state: StopState, update: ResponderInput | Tick, now: Now) -> Step:
    """Choose the next stop, start or retry for a container that has lost its shared network.

    The restart ends when the container runs, is removed or exhausts its retries.
    """
    uid = None if state.pod is None else state.pod.uid
    match update:
        case ReattachNetwork(pod=pod) if pod.uid != uid:
            return begin_reattach(pod, now)
        case StopEnded(uid=ended, outcome=stopped) if ended == uid:
            if state.phase is Phase.STOPPING:
                state = _enter_starting(state) if stopped.ended else _back_off(state, now)
        case StartEnded(uid=ended, outcome=started) if ended == uid:
            if started.runs or started.result is StartResult.NOT_FOUND:
                return StopState(), ()
            if state.attempts >= START_ATTEMPTS_MAX:
                return StopState(), ()
            if state.phase is Phase.STARTING:
                state = _back_off(state, now)
        case _ if state.phase is Phase.PAUSING and _is_retry_due(state, now):
            state = _enter_starting(state)
    return state, _pending_effects(state, now)


def _is_retry_due(state: StopState, now: Now) -> bool:
    return progress_reports.is_due(state.next_boot_seconds, BACK_OFF_SECONDS_MAX, now)


def _enter_starting(state: StopState) -> StopState:
    return structs.replace(state, phase=Phase.STARTING)


def _back_off(state: StopState, now: Now) -> StopState:
    """Schedule a delayed attempt to start the container after its stop or start failed.

    A failed stop needs a start too, because it may still take effect.
    """
    attempts = state.attempts + 1
    pause_seconds = back_off_seconds(attempts)
    return structs.replace(
        state,
        phase=Phase.PAUSING,
        attempts=attempts,
        next_boot_seconds=now.boot_seconds + pause_seconds,
    )


def _pending_effects(state: StopState, now: Now) -> tuple[ResponderEffect, ...]:
    """Return the next action in a container's restart: stop it, start it or set a retry timer."""
    assert state.pod is not None  # noqa: S101 - set by `begin_reattach`
    target = pod_reference(state.pod)
    match state.phase:
        case Phase.STOPPING:
            grace_seconds = state.remaining_grace_seconds(now.boot_seconds)
            return (Stop(pod=target, grace_seconds=grace_seconds),)
        case Phase.STARTING:
            return (Start(pod=target, runtime_id=state.pod.runtime_id),)
        case _:
            return (WakeAt(boot_seconds=state.next_boot_seconds),)
