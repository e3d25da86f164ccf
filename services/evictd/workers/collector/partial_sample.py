"""Update a recent sample at a memory threshold breach, without measuring every workload again.

Only the workloads that were growing are measured again. The result is used only if their growth
matches the decline in available memory. Otherwise the cause may be another workload, and a full
sample is needed. A view is one definition of available memory, such as the kernel's `MemAvailable`.
"""

from collections.abc import Mapping

from evictd.core import structs
from evictd.core.time import Now
from evictd.core.workloads.pods import memory_bytes
from evictd.workers.collector.observation import Readings
from evictd.workers.collector.schedule import DROP_CAPACITY_FRACTION
from evictd.workers.collector.sources.memory import MEMORY
from evictd_schemas import MemoryStatistics, PodStatistics, SignalReading

UNEXPLAINED_FRACTION = 1 / 3
"""The share of a decline that may go unexplained, since files are not read at the same instant."""


def update_readings(
    earlier: Readings,
    now: Now,
    usage: Mapping[str, MemoryStatistics | None],
    signals: Mapping[str, SignalReading],
) -> Readings | None:
    """Replace some signals and, by UID, some workloads' usage. Other signals keep their time.

    Returns None if one of these workloads is exiting, or if their growth does not explain the
    decline in available memory. The pod list is marked incomplete, since no runtime was asked.
    """
    pods = list(earlier.pods)
    growth = 0
    for index, pod in enumerate(pods):
        if pod.uid not in usage:
            continue
        if pod.stats is None or (memory := usage[pod.uid]) is None:
            return None

        statistics = _with_memory(pod.stats, memory)
        before = memory_bytes(pod.stats)
        after = memory_bytes(statistics)
        if after < before / 2:  # The workload is exiting.
            return None
        growth += after - before
        pods[index] = structs.replace(pod, stats=statistics)

    previous = earlier.signals.get(MEMORY)
    if previous is None or not _explains_decline(growth, previous, signals[MEMORY]):
        return None

    carried = {
        name: structs.replace(reading, time=reading.time or earlier.now.utc)
        for name, reading in earlier.signals.items()
    }
    return structs.replace(
        earlier, now=now, signals={**carried, **signals}, pods=tuple(pods), pods_complete=False
    )


def _with_memory(statistics: PodStatistics, memory: MemoryStatistics) -> PodStatistics:
    containers = statistics.containers
    if len(containers) == 1:
        containers = (structs.replace(containers[0], memory=memory),)
    return structs.replace(statistics, memory=memory, containers=containers)


def measure_decline(before: SignalReading, after: SignalReading) -> tuple[float, float]:
    """Return the largest decline in a view of available memory, and how much may go unexplained."""
    decline = max(before.views.get(name, view) - view for name, view in after.views.items())
    return decline, max(after.capacity * DROP_CAPACITY_FRACTION, decline * UNEXPLAINED_FRACTION)


def _explains_decline(growth: int, before: SignalReading, after: SignalReading) -> bool:
    decline, tolerance = measure_decline(before, after)
    return abs(decline - growth) <= tolerance
