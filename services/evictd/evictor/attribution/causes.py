"""Step 2: compare the consumers' growth, and find those that cause memory or PID pressure.

This step knows which workloads are candidates, but nothing about holds or `lastResort`.
"""

from collections import defaultdict
from collections.abc import Hashable, Iterable, Sequence
from enum import IntEnum
from operator import attrgetter

from msgspec import Struct, structs

from evictd.core.pods import COMPOSE_SERVICE_LABEL, pod_reference
from evictd.core.usage_history import OUTSIDE
from evictd.core.workload_kinds import SWARM_SERVICE_LABEL
from evictd.evictor.attribution.growth import Growth
from evictd_schemas import Pod
from evictd_schemas.relief import Cause

RESERVE_FRACTION_MAX = 0.05
"""Caps the reserve, so that a threshold far above the default does not hide a cause."""
SETTLED_WEIGHT = 0.2
"""The weight of settled growth in a consumer that can be stopped."""
RIVAL_FRACTION = 0.5
"""A consumer with this fraction of the largest weight is a cause too."""
NOTABLE_FRACTION = 0.25
"""A weight is notable from this fraction of the reserve, or of the largest weight."""
TOGETHER_COUNT = 4
"""If this many services have a notable weight and none dominates, there is no cause."""


class Exemption(IntEnum):
    """How far a consumer is out of evictd's reach."""

    NONE = 0
    UNLISTED = 1
    """A workload that has not opted in, a host process, or the remainder."""
    PROTECTED = 2


class Consumer(Struct, frozen=True):
    """A growing workload, group or host process, or (without `pod`) the remainder outside them.

    For a group, the first three fields are those of its heaviest member, and the rest are totals.
    """

    pod: Pod | None
    growth: Growth
    exemption: Exemption
    amount: float
    unsettled: float
    per_second: float

    @classmethod
    def of(cls, pod: Pod | None, growth: Growth, exemption: Exemption) -> "Consumer":
        return cls(pod, growth, exemption, growth.amount, growth.unsettled, growth.per_second)

    @property
    def uid(self) -> str:
        return OUTSIDE if self.pod is None else self.pod.uid

    @property
    def weight(self) -> float:
        """The amount by which consumers are compared.

        Settled growth counts only if an eviction or `lastResort` could take it back. Otherwise it
        would shield a smaller leak, and others would yield to a rise that has ended.
        """
        is_stoppable = self.pod is not None and self.exemption is not Exemption.PROTECTED
        settled = self.amount - self.unsettled if is_stoppable else 0
        return self.unsettled + settled * SETTLED_WEIGHT


def reserve_of(amount: int, capacity: int) -> int:
    """Return the headroom that an eviction should leave above a threshold of this amount."""
    return min(amount, int(capacity * RESERVE_FRACTION_MAX))


def find_causes(
    workloads: Iterable[Consumer],
    processes: Sequence[Consumer],
    outside: Growth | None,
    reserve: float,
    unreleased: float = 0,
) -> list[Consumer]:
    """Return the consumers whose weight is notable and near the largest one, heaviest first.

    `outside` is the growth outside all workloads. It includes the host `processes`, which are
    weighed together, and what the latest victims have left `unreleased`, which is not growth.
    """
    pool = _combine(processes) if processes else None
    consumers = [*_combine_groups(workloads), *([pool] if pool else [])]
    if outside is not None and not is_single_step(outside, unreleased):
        unsettled = max(0, outside.unsettled - unreleased - (pool.unsettled if pool else 0))
        remainder = Consumer.of(None, outside, Exemption.UNLISTED)
        consumers.append(structs.replace(remainder, unsettled=unsettled))
    if not consumers or _is_growing_together(consumers):
        return []
    causes = _list_rivals(consumers, max(1, reserve * NOTABLE_FRACTION))
    return [
        item for cause in causes for item in (_list_rivals(processes) if cause is pool else [cause])
    ]


def is_single_step(growth: Growth, unreleased: float = 0) -> bool:
    """Return whether growth is little more than one step."""
    rest = growth.amount - unreleased - growth.largest_step
    return rest < max(1, (growth.unsettled - unreleased) * NOTABLE_FRACTION)


def _combine(members: Sequence[Consumer]) -> Consumer:
    return structs.replace(
        max(members, key=attrgetter("weight")),
        amount=sum(member.amount for member in members),
        unsettled=sum(member.unsettled for member in members),
        per_second=sum(member.per_second for member in members),
    )


def _combine_groups(workloads: Iterable[Consumer]) -> Iterable[Consumer]:
    groups: defaultdict[Hashable, list[Consumer]] = defaultdict(list)
    for item in workloads:
        groups[
            (item.pod.namespace, item.pod.group) if item.pod and item.pod.group else item.uid
        ].append(item)
    return map(_combine, groups.values())


def _list_rivals(consumers: Iterable[Consumer], least: float = 0) -> list[Consumer]:
    """Return those near the largest weight. A less exempt consumer need not come as near."""
    ordered = sorted(consumers, key=attrgetter("weight"), reverse=True)

    def is_rival(item: Consumer) -> bool:
        fraction = NOTABLE_FRACTION if item.exemption < ordered[0].exemption else RIVAL_FRACTION
        return item.weight >= max(least, ordered[0].weight * fraction)

    return list(filter(is_rival, ordered))


def _is_growing_together(consumers: Iterable[Consumer]) -> bool:
    """Return whether many services share the growth. Replicas share a leak, so they count once."""
    weights: defaultdict[Hashable, float] = defaultdict(float)
    for item in consumers:
        labels = item.pod.labels if item.pod else {}
        service = labels.get(SWARM_SERVICE_LABEL) or labels.get(COMPOSE_SERVICE_LABEL)
        weights[(item.pod.namespace, service) if item.pod and service else item.uid] += item.weight
    largest = max(weights.values())
    notable = sum(weight >= largest * NOTABLE_FRACTION for weight in weights.values())
    return notable >= TOGETHER_COUNT and largest < sum(weights.values()) * RIVAL_FRACTION


def build_cause(pod: Pod | None, growth: Growth) -> Cause:
    """Return growth in its published form."""
    return Cause(
        pod=None if pod is None else pod_reference(pod),
        before=round(growth.levels[0]),
        usage=round(growth.levels[-1]),
        seconds=round(growth.seconds, 1),
    )
