"""Name the main consumer of memory or PIDs that evictd cannot stop, and suggest a remedy.

A workload is *exempt* if it may not be evicted, and *held* if an operator has paused its eviction.
"""

from collections.abc import Collection, Sequence

from evictd.core.compiled_config import Rules
from evictd.core.signals.names import PID_AVAILABLE
from evictd.core.text.causes import format_amount
from evictd.core.text.formatting import sanitize_text
from evictd.core.workload_rules.classification import classify
from evictd.core.workload_rules.roles import guess_role, keeps_addresses, needs_protection
from evictd.core.workloads.host_processes import is_host_process
from evictd.core.workloads.kinds import BUILD_ENTRY, is_build
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import is_critical
from evictd.rules.host.attribution.samples import UsageSample
from evictd_schemas import HostProcess, Pod, RankedPod
from evictd_schemas.values.decision import VerdictCode

PROCESS_NAMES_MAX = 3
NAME_LENGTH_MAX = 64


def find_largest(sample: UsageSample, pods: Sequence[Pod], eligible: Collection[str]) -> Pod | None:
    """Return the largest exempt workload, or None if the usage outside all workloads is larger."""
    exempt = (pod for pod in pods if pod.uid not in eligible)
    largest = max(exempt, key=lambda pod: sample.usage.get(pod.uid) or 0, default=None)
    is_larger = largest is not None and (sample.usage.get(largest.uid) or 0) >= sample.outside
    return largest if is_larger else None


def describe_workload(
    rules: Rules, signal: str, latest: UsageSample, pod: Pod, row: RankedPod | None
) -> str:
    """Say why the workload or host process behind the pressure is not evicted, and what to do."""
    usage = format_amount(signal, latest.usage_by(pod.uid))
    classification = classify(rules, pod)
    if row and row.obstacle and (classification.is_candidate or row.code == VerdictCode.BLOCKED):
        first = "make sure that its upstreams run, then " if keeps_addresses(pod) else ""
        return (
            f"{qualified_name(pod)} uses {usage} and cannot be evicted, because "
            f"{row.obstacle}: {first}limit or restart it"
        )
    if classification.is_only_cause:
        return (
            f"{qualified_name(pod)} uses {usage}, and is evicted only as the cause at a hard "
            "threshold, unless it is held"
        )
    if is_build(pod) and not (pod.protected or pod.labelled):
        return (
            f"{qualified_name(pod)} uses {usage} and cannot be evicted: cancel the build, or let "
            f"evictd fail builds with `lastResort: evict` or {BUILD_ENTRY}"
        )
    return (
        f"{qualified_name(pod)} uses {usage} and cannot be evicted: "
        f"limit or restart it{_suggest_setting(pod)}"
    )


def _suggest_setting(pod: Pod) -> str:
    if is_critical(pod) or pod.protected_reason:
        return ""
    if is_host_process(pod):
        return ", or set `lastResort: evict`"
    guess = guess_role(pod)
    if guess is not None and guess.carries_traffic and not pod.restarts_as_cause:
        return ", or let evictd restart it with `protect: unless-cause`"
    if pod.protected:
        return ", or remove its protection"
    if not pod.labelled and needs_protection(pod):
        return ", or protect it with `evictd init --update`, so that others make room for it"
    if not pod.labelled:
        return ", or opt it in with `evictd init --update`"
    return ", or see `evictd explain` for what blocks its eviction"


def describe_host(signal: str, outside: int, processes: Sequence[HostProcess]) -> str:
    """Name the host processes behind the usage outside all workloads, and suggest a fix."""

    def usage(process: HostProcess) -> int:
        return process.threads if signal == PID_AVAILABLE else process.memory_bytes

    text = f"usage outside all measured workloads is {format_amount(signal, outside)}"
    largest = sorted(processes, key=usage, reverse=True)[:PROCESS_NAMES_MAX]
    if not largest:
        return f"{text}: find the host process with `top`, then limit or restart it"

    names = ", ".join(
        f"{sanitize_text(process.name[:NAME_LENGTH_MAX])} (PID {process.pid}"
        f"{f' and {process.count - 1} more' if process.count > 1 else ''}, "
        f"{format_amount(signal, usage(process))})"
        for process in largest
    )

    remedy = "limit or restart the one at fault"
    if signal != PID_AVAILABLE and sum(map(usage, processes)) < outside / 2:
        remedy += ", and check tmpfs and kernel usage in /proc/meminfo"
    return f"{text}; the largest host processes are {names}: {remedy}"
