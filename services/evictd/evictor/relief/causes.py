"""Find the consumers whose growth explains memory or PID pressure, and put it into words."""

from collections.abc import Iterable, Iterator

from msgspec import Struct

from evictd.core.name_and_threshold_formatting import qualified_name
from evictd.core.pods import pod_reference
from evictd.core.signals.names import ALLOCATABLE_MEMORY_AVAILABLE, MEMORY_AVAILABLE
from evictd.evictor.relief.growth import (
    ENDED_WEIGHT,
    Growth,
    Shape,
    estimate_growth_limit,
    measure_growth,
)
from evictd.evictor.relief.usage_history import OUTSIDE, UsageHistories, UsageHistory
from evictd_schemas import Pod
from evictd_schemas.relief import Cause

RIVAL_FRACTION = 0.5
"""Consumers with at least this fraction of the largest growth are causes too."""


class Grower(Struct, frozen=True, kw_only=True):
    """A workload, a group or (if `pod` is None) all usage outside the workloads, with its growth.

    `pod` and `growth` are those of the member that grew most. The other fields are totals.
    """

    pod: Pod | None
    growth: Growth
    amount: float
    weight: float
    per_second: float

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
    `breach_seconds` is how long the threshold has been met.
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
