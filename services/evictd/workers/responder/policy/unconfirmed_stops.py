"""Track failed stops that may still take effect.

A failed stop can terminate the workload after the responder is no longer Active, and must then be
recorded as `Stopped`. The workload is polled until it exits or a timeout expires. This code never
stops a workload.
"""

from evictd.core import structs
from evictd.core.time import Now
from evictd.core.workloads.pods import DEFAULT_GRACE_SECONDS
from evictd.workers.responder.policy.progress_reports import began_boot_seconds
from evictd.workers.responder.policy.state import LookupResult, Phase, StopState

POLL_SECONDS = 5.0
"""Interval between lookups of a workload whose stop is unconfirmed."""
LATE_EXIT_SECONDS = 120.0
"""A workload still running this long after its grace period has survived the stop. Engines send
SIGKILL within seconds.
"""
UNRESPONSIVE_RUNTIME_SECONDS = 3600.0
"""How long to keep polling an unresponsive runtime after the grace period ends."""


def has_exited(lookup: LookupResult) -> bool | None:
    """Whether the workload instance has exited, or None if the listing is incomplete."""
    if lookup.pod is not None:
        return False
    if lookup.neighbours is None or lookup.neighbours.problem is not None:
        return None
    return True


def is_name_unused(state: StopState, lookup: LookupResult) -> bool:
    """Whether no workload is listed under the target's namespace and name."""
    pod, workloads = state.pod, lookup.neighbours
    if pod is None or workloads is None:
        return False
    return (pod.namespace, pod.name) not in {
        (other.namespace, other.name) for other in workloads.pods
    }


def is_polling_finished(state: StopState, lookup: LookupResult, now: Now) -> bool:
    """Whether the workload has exited or the wait for its exit has timed out."""
    is_gone = has_exited(lookup)
    if is_gone:
        return True
    grace_seconds = DEFAULT_GRACE_SECONDS if state.grace_seconds is None else state.grace_seconds
    timeout_seconds = grace_seconds + (
        UNRESPONSIVE_RUNTIME_SECONDS if is_gone is None else LATE_EXIT_SECONDS
    )
    return now.boot_seconds - began_boot_seconds(state, now) >= timeout_seconds


def schedule_poll(state: StopState, now: Now) -> StopState:
    """Schedule the next lookup of a workload whose stop is unconfirmed."""
    return structs.replace(
        state,
        phase=Phase.PAUSING,
        began_boot_seconds=began_boot_seconds(state, now),
        next_boot_seconds=now.boot_seconds + POLL_SECONDS,
    )
