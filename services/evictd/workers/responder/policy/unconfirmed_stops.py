"""Track failed stops that may still take effect.

A failed stop can terminate the workload after the responder is no longer Active, and must then be
recorded as `Stopped`. The workload is polled until it exits or a timeout expires. This code never
stops a workload.
"""

from enum import Enum, auto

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


class Liveness(Enum):
    """What a lookup shows about the workload instance."""

    RUNNING = auto()
    EXITED = auto()
    UNKNOWN = auto()
    """It is not listed, but the listing is incomplete."""


def find_liveness(lookup: LookupResult) -> Liveness:
    if lookup.pod is not None:
        return Liveness.RUNNING
    if lookup.workloads is None or lookup.workloads.problem is not None:
        return Liveness.UNKNOWN
    return Liveness.EXITED


def is_name_unused(state: StopState, lookup: LookupResult) -> bool:
    """Whether no workload is listed under the target's namespace and name."""
    pod = state.pod
    workloads = lookup.workloads
    if pod is None or workloads is None:
        return False
    return (pod.namespace, pod.name) not in {
        (other.namespace, other.name) for other in workloads.pods
    }


def is_polling_finished(state: StopState, lookup: LookupResult, now: Now) -> bool:
    """Whether the workload has exited or the wait for its exit has timed out."""
    liveness = find_liveness(lookup)
    if liveness is Liveness.EXITED:
        return True

    grace_seconds = DEFAULT_GRACE_SECONDS if state.grace_seconds is None else state.grace_seconds
    is_unknown = liveness is Liveness.UNKNOWN
    wait_seconds = UNRESPONSIVE_RUNTIME_SECONDS if is_unknown else LATE_EXIT_SECONDS
    return now.boot_seconds - began_boot_seconds(state, now) >= grace_seconds + wait_seconds


def schedule_poll(state: StopState, now: Now) -> StopState:
    """Schedule the next lookup of a workload whose stop is unconfirmed."""
    return structs.replace(
        state,
        phase=Phase.PAUSING,
        began_boot_seconds=began_boot_seconds(state, now),
        next_boot_seconds=now.boot_seconds + POLL_SECONDS,
    )
