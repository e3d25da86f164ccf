"""Find the consumers whose growth explains memory or PID pressure, and put it into words."""

import math
from bisect import bisect_left
from collections.abc import Iterable, Iterator, Sequence

from msgspec import Struct, structs

from evictd.core.formatting import qualified_name
from evictd.core.host_processes import is_host_process
from evictd.core.pods import pod_reference
from evictd.core.signals.names import ALLOCATABLE_MEMORY_AVAILABLE, MEMORY_AVAILABLE
from evictd.evictor.relief.growth import (
    ENDED_WEIGHT,
    Growth,
    Shape,
    estimate_growth_limit,
    measure_growth,
)
from evictd.evictor.relief.usage_history import (
    HOST_PROCESSES,
    OUTSIDE,
    UsageHistories,
    UsageHistory,
)
from evictd_schemas import Pod
from evictd_schemas.relief import Cause

RIVAL_FRACTION = 0.5
"""Consumers with at least this fraction of the largest growth are causes too."""


class Grower(Struct, frozen=True, kw_only=True):
    """A workload, group, host process or (without `pod`) all usage outside the workloads.

    For a group, `pod` and `growth` are those of the member that grew most, and the rest are totals.
    """

    pod: Pod | None
    growth: Growth
    amount: float
    weight: float
    per_second: float

    @property
    def uid(self) -> str:
        return OUTSIDE if self.pod is None else self.pod.uid

    @property
    def is_steady(self) -> bool:
        return self.growth.shape is Shape.STEADY

    @property
    def has_ended(self) -> bool:
        return self.growth.shape is Shape.ENDED

    def to_cause(self) -> Cause:
        return Cause(
            pod=None if self.pod is None else pod_reference(self.pod),
            before=round(self.growth.before),
            usage=round(self.growth.usage),
            seconds=round(self.growth.seconds, 1),
        )


class SteeringState(Struct, frozen=True, kw_only=True):
    """The causes found while memory has been near a threshold.

    - `steered`: the latest causes that `lastResort` may touch.
    - `steady`: the latest causes that grew steadily, as last seen at `steady_boot_seconds`.
    - `near_boot_seconds`: when memory was last near a threshold.
    - `checked_free`: the most memory that has been free since the causes were last looked for.
    """

    steered: tuple[Grower, ...] = ()
    steady: tuple[Grower, ...] = ()
    steady_boot_seconds: float = -math.inf
    near_boot_seconds: float = -math.inf
    checked_boot_seconds: float = -math.inf
    checked_free: int = 0


def find_growers(
    histories: UsageHistories,
    gauge: str,
    pods: Iterable[Pod],
    breach_seconds: float,
    significant: float,
    *,
    with_outside: bool = True,
) -> tuple[Grower, ...]:
    """Return the consumer with the largest growth under way, its rivals, and larger ended rises.

    They are sorted by weight, which is at least a tenth of the `significant` amount.
    `breach_seconds` is how long the pressure has lasted.
    """
    is_allocatable = gauge == ALLOCATABLE_MEMORY_AVAILABLE
    history = histories.get(MEMORY_AVAILABLE if is_allocatable else gauge)
    if history is None:
        return ()
    consumers = list(_group_consumers(history, pods))
    if with_outside and not is_allocatable:  # it does not count toward the workloads' own limit
        consumers.append({OUTSIDE: None})
    least = max(1.0, significant * ENDED_WEIGHT)
    limits = [
        sum(estimate_growth_limit(history, name, least) for name in names) for names in consumers
    ]
    growers: list[Grower] = []
    for limit, members in sorted(zip(limits, consumers, strict=True), key=lambda item: -item[0]):
        if limit < least:
            break
        if (grower := _measure(history, members, breach_seconds, significant)) is None:
            continue
        growers.append(grower)
        if not grower.has_ended:
            least = max(least, grower.weight * RIVAL_FRACTION)
    rivals = (grower for grower in growers if grower.weight >= least)
    return tuple(sorted(rivals, key=lambda grower: -grower.weight))


def include_processes(growers: Sequence[Grower], processes: Sequence[Grower]) -> tuple[Grower, ...]:
    """Raise the growth outside all workloads to that of the host `processes`, if it is less.

    The earlier peaks of that usage would otherwise hide a leaking process that has been restarted.
    """
    weight = sum(process.weight for process in processes)
    if not processes or any(item.pod is None and item.weight >= weight for item in growers):
        return tuple(growers)
    outside = Grower(
        pod=None,
        growth=processes[0].growth,
        amount=sum(process.amount for process in processes),
        weight=weight,
        per_second=sum(process.per_second for process in processes),
    )
    merged = (outside, *(item for item in growers if item.pod is not None))
    least = max(item.weight for item in merged if not item.has_ended) * RIVAL_FRACTION
    return tuple(sorted((item for item in merged if item.weight >= least), key=lambda i: -i.weight))


def attribute_to_processes(
    history: UsageHistory, outside: Grower, processes: Sequence[Grower]
) -> tuple[Grower, ...]:
    """Replace growth outside all workloads with the growing host `processes`, if they explain it.

    They must account for half of its rise during their own growth and, if they only jumped, for
    half of all its growth. Otherwise something else is behind it, such as the kernel or a tmpfs.
    """
    explained = _measure_rise(history, OUTSIDE, processes[0].growth.seconds)
    if not any(process.is_steady for process in processes):
        explained = max(explained, outside.weight)
    if sum(process.weight for process in processes) < explained * RIVAL_FRACTION:
        return (outside,)
    if not outside.is_steady:
        return tuple(processes)
    # A process that was tracked late has too few samples to show a shape of its own.
    return tuple(
        structs.replace(grower, growth=structs.replace(grower.growth, shape=Shape.STEADY))
        for grower in processes
    )


def _measure_rise(history: UsageHistory, name: str, seconds: float) -> float:
    """Return how much more a consumer uses than `seconds` ago, regardless of its peaks."""
    usage = history.series[name].usage
    intervals = len(history.times) - bisect_left(history.times, history.times[-1] - seconds)
    return float(usage[-1] - usage[-min(intervals, len(usage))])


def has_kept_growth(histories: UsageHistories, grower: Grower) -> bool:
    """Return whether a consumer of memory still runs, and has kept half of its growth."""
    is_process = grower.pod is not None and is_host_process(grower.pod)
    history = histories.get(HOST_PROCESSES if is_process else MEMORY_AVAILABLE, UsageHistory())
    series = history.series.get(OUTSIDE if grower.pod is None else qualified_name(grower.pod))
    halfway = (grower.growth.before + grower.growth.usage) / 2
    return series is not None and series.uid == grower.uid and series.usage[-1] >= halfway


def _group_consumers(history: UsageHistory, pods: Iterable[Pod]) -> Iterator[dict[str, Pod | None]]:
    """Yield each group, and each workload without one, as its measured members by name."""
    groups: dict[tuple[str, str], dict[str, Pod | None]] = {}
    for pod in pods:
        name = qualified_name(pod)
        if (series := history.series.get(name)) is None or series.uid != pod.uid:
            continue
        if pod.group:
            groups.setdefault((pod.namespace, pod.group), {})[name] = pod
        else:
            yield {name: pod}
    yield from groups.values()


def _measure(
    history: UsageHistory, members: dict[str, Pod | None], breach_seconds: float, significant: float
) -> Grower | None:
    growths = {
        name: growth
        for name in members
        if (growth := measure_growth(history, name, breach_seconds, significant / len(members)))
        is not None
    }
    if not growths:
        return None
    leader = max(growths, key=lambda name: growths[name].weight)
    return Grower(
        pod=members[leader],
        growth=growths[leader],
        amount=sum(growth.amount for growth in growths.values()),
        weight=sum(growth.weight for growth in growths.values()),
        per_second=sum(growth.per_second for growth in growths.values()),
    )
