"""Extract a node's memory or PID usage from an observation.

A *gauge* is the memory or PID signal that rises by a workload's usage when the workload stops.
"""

from collections.abc import Sequence

from msgspec import Struct

from evictd.core.compiled_config import Rules
from evictd.core.signals.names import (
    ALLOCATABLE_MEMORY_AVAILABLE,
    MEMORY_AVAILABLE,
    PID_AVAILABLE,
    STALL_SIGNALS,
    SWAP_AVAILABLE,
    WITH_SWAP_CACHE,
    resource_of,
)
from evictd.core.workloads import pods
from evictd.rules.eviction_manager.inputs import effective_amount
from evictd_schemas import Moment, Observation, Pod
from evictd_schemas.values.pressure import Resource

GAUGES = (MEMORY_AVAILABLE, ALLOCATABLE_MEMORY_AVAILABLE, PID_AVAILABLE)
"""The signals that rise by a workload's usage when it stops."""
SIMILAR_FRACTION = 0.9
"""Usage is similar to a level from this fraction of it.

Growth below a tenth of the usage gets no leak warning, and usage within a tenth of a limit may end
in an OOM kill.
"""


class UsageSample(Struct, frozen=True, kw_only=True):
    """A node's memory or PID usage at one time, with each workload's by UID (None if unmeasured).

    `free` and `used` include swap, as workload usage does, so that paging is not taken for growth.
    `unattributed_swap` is the swap in use if a workload's share of it is unknown, and otherwise 0.
    `processes` has the memory of the tracked host processes by UID, which is part of `outside`.
    `members` has that of the listed processes inside workloads, which is part of `usage`.
    `endangered` has the UIDs of the workloads that, if they end next, have probably been killed or
    evicted. `take_sample` finds only those that are close to their own memory limit.
    """

    moment: Moment
    capacity: int
    free: int
    used: int
    usage: dict[str, int | None]
    unattributed_swap: int = 0
    processes: dict[str, int] = {}
    members: dict[str, int] = {}
    endangered: frozenset[str] = frozenset()

    def has(self, uid: str) -> bool:
        """Return whether this workload or process was running."""
        return uid in self.usage or uid in self.processes or uid in self.members

    def usage_by(self, uid: str) -> int | None:
        """Return the usage of a workload or process; None if it is unknown."""
        return self.usage.get(uid, self.processes.get(uid, self.members.get(uid)))

    @property
    def outside(self) -> int:
        """The memory or PIDs used outside all measured workloads, as by host processes."""
        return self.used - sum(filter(None, self.usage.values()))


def gauge_of(signal: str) -> str:
    """Return the signal that shows how much an eviction for `signal` has freed.

    That is `memory.available` for swap and memory PSI signals, and otherwise `signal` itself.
    """
    is_indirect = signal not in GAUGES and resource_of(signal) is Resource.MEMORY
    return MEMORY_AVAILABLE if is_indirect else signal


def expected_relief(unit: Sequence[Pod], signal: str) -> int | None:
    """Return the memory or PIDs that stopping these pods would free; None if one is unmeasured.

    For PSI signals the whole working set counts, because a workload can thrash the file cache.
    """
    total = 0
    for pod in unit:
        usage = pods.usage_of(pod, gauge_of(signal))
        if usage is None or pod.stats is None:
            return None
        total += max(usage, pods.memory_bytes(pod.stats)) if signal in STALL_SIGNALS else usage
    return total


def take_sample(
    rules: Rules, observation: Observation, gauge: str, moment: Moment
) -> UsageSample | None:
    """Extract node and per-pod usage for the memory or PID signal `gauge`; None if not reported."""
    reading = observation.signals.get(gauge)
    if reading is None or gauge not in GAUGES:
        return None

    free = effective_amount(rules, reading)
    total = reading.capacity
    active = tuple(filter(pods.is_active, observation.pods or ()))
    usage = {pod.uid: pods.usage_of(pod, gauge) for pod in active}
    is_memory = gauge != PID_AVAILABLE

    unattributed_swap = 0
    if is_memory and (swap := observation.signals.get(SWAP_AVAILABLE)):
        free_swap = swap.views.get(WITH_SWAP_CACHE, swap.available)
        free += free_swap
        total += swap.capacity
        statistics = (pod.stats.memory for pod in active if pod.stats is not None)
        if any(memory is not None and memory.swap_bytes is None for memory in statistics):
            unattributed_swap = int(swap.capacity - free_swap)

    # Single processes and a workload's own limit are followed only for memory.
    tracked = (observation.tracked_processes or ()) if is_memory else ()
    members = (observation.workload_processes or ()) if is_memory else ()
    limits = {pod.uid: pod.limits.get(pods.MEMORY) for pod in active} if is_memory else {}

    return UsageSample(
        moment=moment,
        capacity=int(reading.capacity),
        free=int(free),
        used=int(total - free),
        usage=usage,
        unattributed_swap=unattributed_swap,
        processes={process.uid: process.memory_bytes for process in tracked},
        members={process.uid: process.memory_bytes for process in members},
        endangered=frozenset(
            uid
            for uid, limit in limits.items()
            if limit and (usage[uid] or 0) >= limit * SIMILAR_FRACTION
        ),
    )
