"""Build the collector's `SourceFailed` and `ProtectionDegraded` events.

Each event is published when the state changes, not for every sample. A problem's message
becomes a notification, so it begins with what is affected and what still works.
"""

from collections.abc import Collection, Iterable, Mapping
from datetime import datetime

from evictd.core.effects import Emit
from evictd.core.text.host_features import NO_MEMORY_ACCOUNTING
from evictd.core.workloads.names import qualified_name
from evictd.messages.events import emit
from evictd.workers.collector.sources.workloads import MeasuredWorkload
from evictd_schemas import Pod
from evictd_schemas.events.workers import ProtectionDegraded, SourceFailed
from evictd_schemas.topics import Role

PROBLEMS_MAX = 100
"""Maximum number of problems reported as `ProtectionDegraded` at one time."""
PROBLEM_LENGTH_MAX = 1_000
"""Maximum length of a problem message, which may quote an arbitrarily long label."""

NO_CGROUPS = (
    "Each workload's memory is only estimated, because its cgroup was not found. Evictions still "
    "work. sources.cgroupPath must show the host's cgroups, and a rootless engine needs cgroup v2 "
    "with the memory controller delegated"
)


def build_failure_events(
    before: Mapping[str, str], failures: Mapping[str, str], node: str, time: datetime
) -> tuple[Emit, ...]:
    """Return a `SourceFailed` event for each data source that has just started failing."""
    return tuple(
        emit(
            SourceFailed(message=f"{name} cannot be read: {reason}", source=name, cause=reason),
            node=node,
            worker=Role.COLLECTOR,
            time=time,
            about=name,
            transition=time.isoformat(),
        )
        for name, reason in failures.items()
        if name not in before
    )


def build_degraded_events(
    before: Collection[str],
    problems: Collection[str],
    limitations: Collection[str],
    node: str,
    time: datetime,
) -> tuple[Emit, ...]:
    """Return a `ProtectionDegraded` event for each problem that is new in this sample.

    `limitations` are the problems that last until the host is changed.
    """
    return tuple(
        emit(
            ProtectionDegraded(
                message=problem[:PROBLEM_LENGTH_MAX],
                permanent=problem in (*limitations, NO_MEMORY_ACCOUNTING),
            ),
            node=node,
            worker=Role.COLLECTOR,
            time=time,
            about=problem,
            transition=time.isoformat(),
        )
        for problem in problems
        if problem not in before
    )


def describe_missing_psi(remedy: str) -> str:
    return (
        "evictd cannot see when workloads stall for memory (no PSI). It still acts when memory, "
        f"disk space or process IDs run low. To see stalls: {remedy}"
    )


def describe_estimates(measured: Collection[MeasuredWorkload], *, accounted: bool) -> str | None:
    """Return a warning if no workload's memory comes from its cgroup.

    `accounted` is true if the memory cgroup controller is available.
    """
    statistics = [item.pod.stats.memory for item in measured if item.pod.stats is not None]
    if statistics and all(memory is not None and memory.estimated for memory in statistics):
        return NO_CGROUPS if accounted else NO_MEMORY_ACCOUNTING
    return None


def explain_label_problems(problems: Iterable[str], pods: Iterable[Pod]) -> tuple[str, ...]:
    """Return the distinct problems, rewording those about a label to say what still works."""
    explained = {
        f"{qualified_name(pod)}: {text}": (
            f"{qualified_name(pod)} is still watched, but one of its settings does not work as "
            f"written: {text}"
        )
        for pod in pods
        for text in pod.label_problems
    }
    return tuple(dict.fromkeys(explained.get(problem, problem) for problem in problems))
