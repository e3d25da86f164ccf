"""Turn a node's present state into its open problems. Does no I/O, and remembers nothing.

The workers publish what they know as retained messages, which `NodeState` gathers. Each kind of
problem is one function of that state, so a problem is open for exactly as long as the state shows
it. Every client computes the same list for itself, and no worker waits for it.

`status`, `doctor`, the dashboard, the metrics and the notifications only present this list, and
what `assess_health` makes of it.
"""

from evictd.interfaces.problems import coverage, resources, workers, workloads
from evictd.interfaces.problems.health import Health, assess_health
from evictd.interfaces.problems.model import Code, Problem, Severity
from evictd.interfaces.problems.node_state import NodeState

__all__ = [
    "Code",
    "Health",
    "NodeState",
    "Problem",
    "Severity",
    "assess_health",
    "find_all_problems",
    "find_problems",
]

NODE_CHECKS = (
    resources.find_full_disks,
    resources.find_unrelieved_pressure,
    workloads.find_failed_starts,
    workloads.find_killed_services,
    workloads.find_removed_victims,
    workloads.find_crash_loops,
    workloads.find_stuck_workloads,
    workloads.find_stale_proxies,
    workloads.find_drain,
    workloads.find_stopped_workloads,
    workloads.find_starting_workloads,
    workloads.find_workloads_running_again,
    resources.find_filling_disks,
    resources.find_pressure,
    resources.find_low_data_disks,
    resources.find_growth,
    resources.find_recovery,
    workers.find_offline_workers,
    workers.find_worker_faults,
    workers.find_broken_bridge,
    coverage.find_lack_of_candidates,
    coverage.find_exposed_stores,
)
GATEWAY_CHECKS = (workers.find_gateway_faults, workers.find_failing_notifications)
"""A gateway can outlive its node's other workers, or run on a host without any."""


def find_problems(state: NodeState) -> tuple[Problem, ...]:
    """Return a node's open problems, the urgent ones first. A demo node has none."""
    return () if state.is_demo else find_all_problems(state)


def find_all_problems(state: NodeState) -> tuple[Problem, ...]:
    """Return what `find_problems` would for a real node. A silent node's messages are outdated."""
    checks = () if state.silence else NODE_CHECKS
    problems: dict[tuple[Code, str, str], Problem] = {}
    for check in (workers.find_silence, *checks, *GATEWAY_CHECKS):
        for problem in check(state):
            problems.setdefault((problem.code, problem.subject, problem.cause), problem)
    return tuple(sorted(problems.values(), key=lambda problem: not problem.is_urgent))
