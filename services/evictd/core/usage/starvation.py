"""Define when a workload is starved of memory, and the signal that reports the worst case.

A workload is *starved* if it keeps waiting for pages that were pushed out of memory. The kernel
counts file cache as available, and takes it from a database for any workload that grows. The
database then spends its time reading the same pages again. No figure of the whole host shows that.
benchmarks/thrashing-benchmark.md has the measurements behind these constants.
"""

from collections.abc import Iterable

from evictd.core.signals.names import PSI_STARVED
from evictd.core.signals.quantities import MIB
from evictd.core.workloads.pods import MEMORY, is_active
from evictd_schemas import Pod, SignalReading, ThresholdStatus

REFAULT_BYTES_PER_SECOND_MIN = 8 * MIB
"""With fewer rereads, a workload waits because the disk is busy, as during a backup."""
MEMORY_STALL_PERCENT_MIN = 5.0
"""The kernel counts a memory stall only for a page that was in use, so not in a sequential read."""
CACHE_LOST_FRACTION = 0.1
"""A workload lacks needed pages if its cache is this much smaller than when it last sufficed."""
WAITING_PERCENT = 25.0
"""A workload that waits for I/O for this share of the time may lack cache, even without rereads."""
SQUEEZED_FRACTION = 0.25
"""A workload at its limit is short of cache if less than this fraction of the limit is cache."""
AT_LIMIT_FRACTION = 0.95
"""Reclaim keeps a full cgroup's usage slightly below its limit."""


def is_at_own_limit(pod: Pod) -> bool:
    """Return whether a workload is at its memory limit, which then explains its stalls.

    Any workload that reads files fills its limit with cache. If its stalls are not measured, only
    its working set is therefore compared with the limit.
    """
    if pod.stats is None or (memory := pod.stats.memory) is None:
        return False
    is_measured = memory.stall_percent is not None or memory.starved_percent is not None
    used = (is_measured and memory.usage_bytes) or memory.working_set_bytes or 0
    limit = pod.limits.get(MEMORY, 0)
    return limit > 0 and used >= limit * AT_LIMIT_FRACTION


def measure_starvation(pod: Pod) -> float:
    """Return the percentage of time for which a workload is starved, unless by its own limit."""
    memory = pod.stats.memory if pod.stats else None
    if memory is None or not memory.starved_percent or not is_active(pod):
        return 0.0
    return 0.0 if is_at_own_limit(pod) else min(100.0, max(0.0, memory.starved_percent))


def starvation_limit(thresholds: Iterable[ThresholdStatus]) -> float:
    """Return the percentage of time above which a workload meets one of these thresholds."""
    levels = (item.quantity or 0 for item in thresholds if item.signal == PSI_STARVED)
    return 100 - max(levels, default=0)


def build_reading(pods: Iterable[Pod]) -> SignalReading:
    """Return the value of `psi.workload.starved`."""
    worst = max(map(measure_starvation, pods), default=0.0)
    return SignalReading(available=round(100 - worst, 2), capacity=100)
