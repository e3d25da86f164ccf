"""Decide whether an eviction in progress keeps the pass from selecting another victim.

The kubelet blocks in `waitForPodsCleanup`. evictd keeps running passes, and waits in each of them.

A *pass* is the evictor's handling of one evaluated sample. An *orphan* is a running eviction whose
request the evictor lost in a crash.
"""

from collections.abc import Iterable
from math import ceil

from evictd.core.signals.names import resource_of
from evictd.core.time import Now, elapsed_seconds, has_rebooted
from evictd.core.workloads.names import qualified_name
from evictd.rules.eviction_manager.inputs import PassContext, is_hard_threshold
from evictd.rules.eviction_manager.state import ManagerState
from evictd.rules.eviction_manager.state.evictions import TrackedRequest
from evictd_schemas import ThresholdStatus

CLEANUP_POLL_SECONDS = 1
"""The kubelet polls for pod cleanup at this interval, starting after one interval."""
CLEANUP_TIMEOUT_SECONDS = 30
"""The kubelet stops waiting after this time, and may then select the same pod again."""
HARD_WAIT_SECONDS = 30.0
"""How long a hard eviction blocks the next one; matches the kubelet's pod cleanup timeout."""
AFTER_GRACE_SECONDS = 20.0
"""A hard eviction with a longer grace period blocks the next one until this long after its end."""


def wait_reason(
    context: PassContext, state: ManagerState, threshold: ThresholdStatus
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

    # The kubelet has no such pause, because it has waited for the pod's cleanup.
    last_exit = state.evictions.last_victim_exit
    settle_seconds = context.rules.profile.settle_seconds
    if last_exit is None or not settle_seconds:
        return None

    waited = context.now.boot_seconds - last_exit.boot_seconds
    if last_exit.moment is not None and state.last_pass.observed is not None:
        if has_rebooted(last_exit.moment, state.last_pass.observed):
            return None  # nothing is still being freed after a reboot
        waited = min(waited, elapsed_seconds(last_exit.moment, state.last_pass.observed))
    if waited < settle_seconds:
        return "waiting for the last eviction to free its resources"
    return None


def _is_blocking(request: TrackedRequest, threshold: ThresholdStatus, now: Now) -> bool:
    if request.withdrawn or request.resource is not resource_of(threshold.signal):
        return False
    # A dry run frees nothing, so without this wait every pass would name another victim.
    if request.dry_run or request.finished:
        return True
    if request.gone or is_stuck(request, now):
        return False
    # A hard threshold does not wait for a soft eviction.
    return request.hard or not is_hard_threshold(threshold)


def is_stuck(request: TrackedRequest, now: Now) -> bool:
    """Return whether a real hard eviction is overdue. Using the grace period is no failure."""
    grace_seconds = request.grace_end_boot_seconds - request.asked_boot_seconds
    waited = now.boot_seconds - request.asked_boot_seconds >= hard_wait_seconds(grace_seconds)
    return request.hard and waited and not (request.dry_run or request.finished or request.gone)


def hard_wait_seconds(grace_seconds: float) -> float:
    """Return how long a hard eviction with this grace period may take."""
    return max(HARD_WAIT_SECONDS, grace_seconds + AFTER_GRACE_SECONDS)


def cleanup_wait_seconds(cleaned_up_at_seconds: Iterable[float | None]) -> int:
    """Return how long the kubelet's `waitForPodsCleanup` would wait after an eviction.

    Each input is one pod's cleanup time in seconds after the eviction, or None if it never ends.
    """
    last_seconds = 0.0
    for seconds in cleaned_up_at_seconds:
        if seconds is None:
            return CLEANUP_TIMEOUT_SECONDS
        last_seconds = max(last_seconds, seconds)
    polls = max(1, ceil(last_seconds / CLEANUP_POLL_SECONDS))
    return min(polls * CLEANUP_POLL_SECONDS, CLEANUP_TIMEOUT_SECONDS)
