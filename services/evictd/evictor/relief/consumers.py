"""Name the main consumer of memory or PIDs that evictd cannot stop, and suggest a remedy."""

from collections.abc import Sequence

from evictd.core.name_and_threshold_formatting import qualified_name, sanitize_text
from evictd.core.pods import is_critical
from evictd.core.signals.names import PID_AVAILABLE
from evictd.evictor.relief.usage_history import UsageSample, growth_by_workload, sustained_growth
from evictd.evictor.relief.verification import format_amount
from evictd_schemas import HostProcess, Pod

PROCESS_NAMES_MAX = 3
NAME_LENGTH_MAX = 64
GROWTH_FRACTION = 0.05
"""Growth identifies the consumer if it exceeds this fraction of what is free. Else size does."""


def find_consumer(samples: Sequence[UsageSample], exempt: Sequence[Pod]) -> Pod | None:
    """Return the exempt workload behind the pressure, or None for usage outside all workloads."""
    first, latest = samples[0], samples[-1]
    grown = growth_by_workload(first, latest)
    weights = [*(grown.get(pod.uid, 0) for pod in exempt), latest.outside - first.outside]
    if max(weights) <= max(0, latest.free * GROWTH_FRACTION) and not sustained_growth(samples):
        weights = [*(latest.usage.get(pod.uid) or 0 for pod in exempt), latest.outside]
    index = weights.index(max(weights))
    return exempt[index] if index < len(exempt) else None


def describe_consumer(
    signal: str, latest: UsageSample, pod: Pod | None, processes: Sequence[HostProcess]
) -> str:
    """Name the unevictable workload or host processes behind the pressure, and suggest a fix."""
    if pod is None:
        return _describe_host(signal, max(0, latest.outside), processes)
    usage = format_amount(signal, latest.usage.get(pod.uid))
    return (
        f"{qualified_name(pod)} uses {usage} and cannot be evicted: "
        f"limit or restart it{_suggest_setting(pod)}"
    )


def _suggest_setting(pod: Pod) -> str:
    if is_critical(pod) or pod.protected_reason:
        return ""
    if pod.protected:
        return ", or remove its protection"
    if not pod.labelled:
        return ", or opt it in with the label evictd.enable=true or an entry under `workloads:`"
    return ", or see `evictd explain` for what blocks its eviction"


def _describe_host(signal: str, outside: int, processes: Sequence[HostProcess]) -> str:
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
