"""Build the collector's `SourceFailed` and `ProtectionDegraded` events.

Each event is published when the state changes, not for every sample.
"""

from collections.abc import Collection, Mapping
from datetime import datetime

from evictd.collector.sources.workloads import MeasuredWorkload
from evictd.core.effects import Emit
from evictd.core.events.envelope import emit
from evictd.core.events.workers import ProtectionDegraded, SourceFailed
from evictd_schemas import SignalReading
from evictd_schemas.topics import Role

PROBLEMS_MAX = 100
"""Maximum number of problems reported as `ProtectionDegraded` at one time."""
PROBLEM_LENGTH_MAX = 1_000
"""Maximum length of a problem message, which may quote an arbitrarily long label."""

NO_PSI = (
    "memory pressure stall information (PSI) is unavailable for this node, so psi.memory "
    "thresholds are never met; boot with psi=1, or set sources.memory.cgroup to a cgroup "
    "that has PSI"
)
NO_MEMORY_ACCOUNTING = (
    "cgroup memory accounting is disabled, so workload memory is estimated by summing "
    "over processes; boot with cgroup_enable=memory"
)
NO_CGROUPS = (
    "no memory cgroups were found for the workloads, so their memory is estimated by summing "
    "over processes; sources.cgroupPath must show the host's cgroups, and a rootless engine "
    "needs cgroup v2 with the memory controller delegated"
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
    before: Collection[str], problems: Collection[str], node: str, time: datetime
) -> tuple[Emit, ...]:
    """Return a `ProtectionDegraded` event for each problem that is new in this sample."""
    return tuple(
        emit(
            ProtectionDegraded(
                message=problem[:PROBLEM_LENGTH_MAX],
                permanent=problem in (NO_PSI, NO_MEMORY_ACCOUNTING),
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


def describe_missing_features(
    psi: Mapping[str, SignalReading] | None,
    measured: Collection[MeasuredWorkload],
    *,
    accounted: bool,
) -> tuple[str, ...]:
    """Return warnings if the host lacks PSI or per-workload memory accounting.

    `psi` is None if the PSI source has no result. `accounted` is true if the memory cgroup
    controller is available.
    """
    warnings = []
    if psi is not None and not any(name.startswith("psi.memory.") for name in psi):
        warnings.append(NO_PSI)
    statistics = [item.pod.stats.memory for item in measured if item.pod.stats is not None]
    if statistics and all(memory is not None and memory.estimated for memory in statistics):
        warnings.append(NO_CGROUPS if accounted else NO_MEMORY_ACCOUNTING)
    return tuple(warnings)
