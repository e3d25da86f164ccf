"""Ask the collector for the samples that restores and evictions of single processes need.

A workload is restored only on a fresh sample, and a host without pressure is otherwise sampled
every ten seconds.
"""

from evictd.core.time import Now
from evictd.core.workloads.policy import is_restored_automatically
from evictd.rules.host.state import EvictorState
from evictd_schemas.values.decision import ProcessOutcome

INTERVAL_SECONDS = 0.25
URGENT_SECONDS = 15.0
"""How long a due restore is checked that often. It covers a stop, or the start of a dependency."""


def next_observation_seconds(state: EvictorState, now: Now) -> float | None:
    """Return the longest acceptable delay before the next sample, or None if any will do."""
    if any(item.outcome == ProcessOutcome.PENDING for item in state.victims.processes):
        return INTERVAL_SECONDS

    # List the times that need a sample, each with the interval that applies from then on. A
    # workload that is evicted for its own growth (a cause) starts again after a very short wait, so
    # its exit must be seen before that wait ends.
    restores = state.restores
    intervals = {
        plan.pod.uid: min(INTERVAL_SECONDS, plan.wait_seconds or INTERVAL_SECONDS)
        for plan in restores.plans.values()
        if plan.is_cause
    }
    times = [
        (request.asked_boot_seconds, intervals[request.pod.uid])
        for request in state.evictions.requests
        if request.pod.uid in intervals
    ]
    times += (
        (workload.due_boot_seconds, INTERVAL_SECONDS)
        for workload in restores.stopped.values()
        if is_restored_automatically(workload.stopped)
    )

    delays = []
    for time, interval in times:
        remaining_seconds = round(time - now.boot_seconds, 3)
        if remaining_seconds > 0:
            delays.append(remaining_seconds)
        elif now.boot_seconds < time + URGENT_SECONDS:
            delays.append(interval)
    return min(delays, default=None)
