"""Decide how long a workload that has exited counts against disruption budgets.

Most workloads count through their `Stopped` record. A Swarm task has none, because Swarm
replaces it. Its journaled state is kept instead, even after its Eviction has been deleted.
"""

from evictd.core import structs
from evictd.core.compiled_config import Rules
from evictd.core.time import Now, add_seconds, truncate_to_second
from evictd.workers.responder.policy.progress_reports import began_boot_seconds
from evictd.workers.responder.policy.state import Phase, StopState
from evictd_schemas import Pod
from evictd_schemas.values.observation import Kind

REPLACEMENT_SECONDS = 600.0
"""The longest wait for a replacement. None comes if the service was scaled down or removed, or if
it starts on another node, and this node cannot tell those cases from a slow start.
"""


def find_unavailable(state: StopState, now: Now) -> Pod | None:
    """Return the workload if budgets count it as unavailable, with the time its stop began."""
    if state.pod is None or not state.is_unavailable:
        return None
    if state.ended and state.phase is Phase.DONE and not remaining_seconds(state, now):
        return None
    began = add_seconds(now.utc, began_boot_seconds(state, now) - now.boot_seconds)
    return structs.replace(state.pod, deletion_time=truncate_to_second(began))


def outlives_eviction(rules: Rules, state: StopState, now: Now) -> bool:
    """Whether the state is the only record of a stop that a budget must still count."""
    pod = state.pod
    return (
        pod is not None
        and pod.kind == Kind.SWARM_TASK
        and any(budget.covers(pod) for budget in rules.budgets)
        and remaining_seconds(state, now) > 0
    )


def remaining_seconds(state: StopState, now: Now) -> float:
    """Return how much longer an exited workload's replacement is awaited; 0 if it is not.

    This uses the wall clock, which survives a reboot. A large jump in either direction ends the
    wait.
    """
    if not state.ended or state.report is None or state.report.completion_time is None:
        return 0.0
    elapsed = (now.utc - state.report.completion_time).total_seconds()
    return REPLACEMENT_SECONDS - elapsed if abs(elapsed) < REPLACEMENT_SECONDS else 0.0
