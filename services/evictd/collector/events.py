"""Build the collector's `SourceFailed`, `ProtectionDegraded` and `SystemOOM` events.

Each event is published when the state changes, not for every sample. Kernel OOM kills are detected
by comparing counters between samples.
"""

from collections.abc import Collection, Mapping, Sequence
from datetime import datetime

from msgspec import Struct, structs

from evictd.collector.observation import format_names
from evictd.collector.sources.workloads import MeasuredWorkload
from evictd.core.effects import Emit, emit
from evictd.core.formatting import qualified_name
from evictd_schemas import Pod, SignalReading
from evictd_schemas.topics import Role

PROBLEMS_MAX = 100
"""Maximum number of problems reported as `ProtectionDegraded` at one time."""
PROBLEM_LENGTH_MAX = 1_000
"""Maximum length of a problem message, which may quote an arbitrarily long label."""
ATTRIBUTION_SECONDS = 5.0
"""How far apart an OOM kill and its victim's exit may be seen.

A killed process first frees its memory, and the counters and processes are not read together.
"""
RECENT_EXITS_MAX = 100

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
    "workloads have no cgroups of their own, so their memory is estimated by summing over "
    "processes; rootless engines need cgroup v2"
)


class OomCounters(Struct, frozen=True, kw_only=True):
    """The OOM kill counters of the host and each workload, as of the host's last OOM kill."""

    host: int | None = None
    groups: dict[str, int] = {}
    pods: tuple[Pod, ...] = ()
    recent_exits: tuple[tuple[float, Pod], ...] = ()
    """Pods that exited recently, each with the boot time of the sample that showed the exit."""
    unexplained_boot_seconds: float | None = None
    """When the host's counter rose without a victim; None if no such kill is waiting."""


class OomKill(Struct, frozen=True, kw_only=True):
    """The kernel OOM kills detected between two samples.

    `victims` are the workloads whose own counter rose. If there are none, `gone` lists the
    workloads and tracked host processes that exited in the meantime and may have been killed.
    """

    count: int
    total: int
    victims: tuple[Pod, ...] = ()
    gone: tuple[Pod, ...] = ()


def detect_oom_kills(
    before: OomCounters, host: int | None, measured: Sequence[MeasuredWorkload], boot_seconds: float
) -> tuple[OomCounters, OomKill | None]:
    """Compare OOM kill counters with the previous sample; return the new counters and any kills.

    The first sample only sets a baseline. A kill that matches no workload is reported after
    `ATTRIBUTION_SECONDS`.
    """
    groups = {item.pod.uid: item.kill_count for item in measured if item.kill_count is not None}
    pods = tuple(item.pod for item in measured)
    present = {pod.uid for pod in pods}
    exited = tuple(pod for pod in before.pods if pod.uid not in present)
    if before.host is None or host is None or host <= before.host:
        known = {uid: before.groups.get(uid, count) for uid, count in groups.items()}
        latest = host if host is not None else before.host
        exits = (
            *(item for item in before.recent_exits if boot_seconds - item[0] < ATTRIBUTION_SECONDS),
            *((boot_seconds, pod) for pod in exited),
        )[-RECENT_EXITS_MAX:]
        return OomCounters(host=latest, groups=known, pods=pods, recent_exits=exits), None
    victims = tuple(pod for pod in pods if groups.get(pod.uid, 0) > before.groups.get(pod.uid, 0))
    since = before.unexplained_boot_seconds
    since = boot_seconds if since is None else since
    if not (victims or exited) and boot_seconds - since < ATTRIBUTION_SECONDS:
        return structs.replace(before, unexplained_boot_seconds=since), None
    gone = () if victims else (*exited, *(pod for _, pod in before.recent_exits))
    kill = OomKill(count=host - before.host, total=host, victims=victims, gone=gone)
    return OomCounters(host=host, groups=groups, pods=pods), kill


def build_failure_events(
    before: Mapping[str, str], failures: Mapping[str, str], node: str, time: datetime
) -> tuple[Emit, ...]:
    """Return a `SourceFailed` event for each data source that has just started failing."""
    return tuple(
        emit(
            node=node,
            worker=Role.COLLECTOR,
            reason="SourceFailed",
            message=f"{name} cannot be read: {reason}",
            time=time,
            about=name,
            transition=time.isoformat(),
            details={"source": name, "cause": reason},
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
            node=node,
            worker=Role.COLLECTOR,
            reason="ProtectionDegraded",
            message=problem[:PROBLEM_LENGTH_MAX],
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


def build_oom_event(kill: OomKill, node: str, boot_id: str | None, time: datetime) -> Emit:
    """Build a `SystemOOM` event with the number of killed processes and any known victims."""
    victim = kill.victims[0] if len(kill.victims) == 1 else None
    return emit(
        node=node,
        worker=Role.COLLECTOR,
        reason="SystemOOM",
        message=(
            f"the kernel OOM killer killed {_format_process_count(kill.count)}"
            f"{_describe_victims(kill)}"
        ),
        time=time,
        about=node,
        transition=f"{boot_id}:{kill.total}",
        subject=None if victim is None else qualified_name(victim),
        details={
            "killed": kill.count,
            "victims": [
                {"namespace": pod.namespace, "name": pod.name, "uid": pod.uid}
                for pod in kill.victims
            ],
        },
    )


def _format_process_count(count: int) -> str:
    return "a process" if count == 1 else f"{count} processes"


def _describe_victims(kill: OomKill) -> str:
    if kill.victims:
        return f" in {format_names(kill.victims)}"
    if kill.gone:
        return f", possibly in {format_names(kill.gone)} (no longer running)"
    return " outside any known workload"
