"""Compare the growth that `growth` has measured, and find the causes of memory or PID pressure.

A *consumer* is a workload, a host process, or the *remainder* of the usage outside both. Growth is
*settled* if it came quickly and then fitted for long, and counts less toward a consumer's *weight*.
The heaviest consumers are the *causes*. The *reserve* is the headroom that an eviction should leave
above the threshold. A consumer is *exempt* if it may not be stopped.

This step knows how each workload is classified, but nothing about operators' holds or dependents.
"""

from collections import defaultdict
from collections.abc import Hashable, Iterable, Sequence
from enum import IntEnum
from operator import attrgetter

from msgspec import Struct

from evictd.core import structs
from evictd.core.usage.history import OUTSIDE
from evictd.core.workloads.identity import service_key
from evictd.core.workloads.pods import pod_reference
from evictd.rules.host.attribution.growth import Growth
from evictd_schemas import Pod
from evictd_schemas.relief import Cause

RESERVE_FRACTION_MAX = 0.05
"""Caps the reserve, so that a threshold far above the default does not hide a cause."""
SETTLED_WEIGHT = 0.2
"""The weight of settled growth in a consumer that can be stopped.

A leak that has paused must outweigh a neighbor's noise, but a step that fitted must not outweigh a
smaller leak.
"""
RIVAL_FRACTION = 0.5
"""A consumer with this fraction of the largest weight is a cause too.

Weights this close do not show which consumer is at fault, so priority decides.
"""
NOTABLE_FRACTION = 0.25
"""A weight is notable from this fraction of the reserve, or of the largest weight.

Less of the reserve is noise. Less of an exempt cause's weight does not justify stopping a candidate
in its place, or raising the OOM score of a process beside a protected cause.
"""
TOGETHER_COUNT = 4
"""If this many services have a notable weight and none dominates, there is no cause.

Two or three services can leak at once. More suggest a common start or load.
"""


class Exemption(IntEnum):
    """How far a consumer is out of evictd's reach."""

    NONE = 0
    """A candidate, or anything else that is stopped if it is the cause."""
    UNLISTED = 1
    """A workload that has not opted in, a host process, or the remainder."""
    PROTECTED = 2
    TRAFFIC_CARRIER = 3
    """A proxy, DNS server or VPN, in whose place nothing is stopped."""


class GrowingConsumer(Struct, frozen=True):
    """A growing service, group or host process, or (without `pod`) the remainder outside them.

    For a service or group, the first three fields are those of its heaviest member, and the next
    three are totals. `replicas` has each growing replica of that member's service, heaviest first,
    if there are several.
    """

    pod: Pod | None
    growth: Growth
    exemption: Exemption
    amount: float
    unsettled: float
    per_second: float
    replicas: tuple[GrowingConsumer, ...] = ()

    @classmethod
    def of(cls, pod: Pod | None, growth: Growth, exemption: Exemption) -> GrowingConsumer:
        return cls(pod, growth, exemption, growth.amount, growth.unsettled, growth.per_second)

    @property
    def uid(self) -> str:
        return OUTSIDE if self.pod is None else self.pod.uid

    @property
    def weight(self) -> float:
        """The amount by which consumers are compared.

        Settled growth counts only if an eviction or `lastResort` could take it back. Otherwise it
        would hide a smaller leak, and other workloads would be stopped for a rise that has ended.
        """
        is_stoppable = self.pod is not None and self.exemption < Exemption.PROTECTED
        settled = self.amount - self.unsettled if is_stoppable else 0
        return self.unsettled + settled * SETTLED_WEIGHT

    def list_stand_ins(self) -> list[GrowingConsumer]:
        """Return this consumer once for each replica that shares its growth, heaviest first."""
        return [
            structs.replace(self, pod=item.pod, growth=item.growth, exemption=item.exemption)
            for item in _list_rivals(self.replicas)
        ] or [self]


def reserve_of(amount: int, capacity: int) -> int:
    """Return the headroom that an eviction should leave above a threshold of this amount."""
    return min(amount, int(capacity * RESERVE_FRACTION_MAX))


def find_causes(
    workloads: Iterable[GrowingConsumer],
    processes: Sequence[GrowingConsumer],
    outside: Growth | None,
    reserve: float,
    unreleased: float = 0,
) -> list[GrowingConsumer]:
    """Return the consumers whose weight is notable and near the largest one, heaviest first.

    `outside` is the growth outside all workloads. It includes the host `processes`, which are
    weighed together, and what the latest victims have left `unreleased`, which is not growth.
    """
    pool = _combine(processes) if processes else None
    consumers = list(_combine_groups(workloads))
    if pool is not None:
        consumers.append(pool)

    if outside is not None and not is_single_step(outside, unreleased):
        unsettled = max(0, outside.unsettled - unreleased - (pool.unsettled if pool else 0))
        remainder = GrowingConsumer.of(None, outside, Exemption.UNLISTED)
        consumers.append(structs.replace(remainder, unsettled=unsettled))

    if not consumers or _is_growing_together(consumers):
        return []

    # The pool stands for its heaviest processes.
    causes = _list_rivals(consumers, max(1, reserve * NOTABLE_FRACTION))
    return [*(_list_rivals(processes) if cause is pool else [cause]) for cause in causes]


def is_single_step(growth: Growth, unreleased: float = 0) -> bool:
    """Return whether growth is little more than one step."""
    rest = growth.amount - unreleased - growth.largest_step
    return rest < max(1, (growth.unsettled - unreleased) * NOTABLE_FRACTION)


def is_released(before: float, peak: float, usage: float | None) -> bool:
    """Return whether nothing notable is left of a rise. `usage` is None if it is unknown."""
    return usage is not None and usage - before <= (peak - before) * NOTABLE_FRACTION


def _combine(members: Sequence[GrowingConsumer]) -> GrowingConsumer:
    return structs.replace(
        max(members, key=attrgetter("weight")),
        amount=sum(member.amount for member in members),
        unsettled=sum(member.unsettled for member in members),
        per_second=sum(member.per_second for member in members),
    )


def _combine_groups(workloads: Iterable[GrowingConsumer]) -> Iterable[GrowingConsumer]:
    """Combine the replicas of each service, and then the services of each group."""
    services: defaultdict[Hashable, list[GrowingConsumer]] = defaultdict(list)
    for item in workloads:
        services[item.pod and (service_key(item.pod), item.pod.group)].append(item)

    groups: defaultdict[Hashable, list[GrowingConsumer]] = defaultdict(list)
    for key, replicas in services.items():
        item = _combine(replicas)
        if len(replicas) > 1:
            heaviest_first = sorted(replicas, key=attrgetter("weight"), reverse=True)
            item = structs.replace(item, replicas=tuple(heaviest_first))

        group = (item.pod.namespace, item.pod.group) if item.pod and item.pod.group else key
        groups[group].append(item)
    return map(_combine, groups.values())


def _list_rivals(consumers: Iterable[GrowingConsumer], least: float = 0) -> list[GrowingConsumer]:
    """Return the consumers whose weight is at least `least` and near the largest, heaviest first.

    A less exempt consumer need not come as near, unless that would stop it for a traffic carrier.
    """
    ordered = sorted(consumers, key=attrgetter("weight"), reverse=True)

    def is_rival(item: GrowingConsumer) -> bool:
        is_easier_to_stop = item.exemption < ordered[0].exemption < Exemption.TRAFFIC_CARRIER
        fraction = NOTABLE_FRACTION if is_easier_to_stop else RIVAL_FRACTION
        return item.weight >= max(least, ordered[0].weight * fraction)

    return list(filter(is_rival, ordered))


def _is_growing_together(consumers: Iterable[GrowingConsumer]) -> bool:
    """Return whether many services share the growth."""
    weights = [item.weight for item in consumers]
    largest = max(weights)
    notable = sum(weight >= largest * NOTABLE_FRACTION for weight in weights)
    return notable >= TOGETHER_COUNT and largest < sum(weights) * RIVAL_FRACTION


def publish_cause(consumer: GrowingConsumer) -> Cause:
    """Return a consumer's growth in its published form, with that of the replicas that share it."""
    least = consumer.growth.amount * NOTABLE_FRACTION
    amounts = [item.amount for item in consumer.replicas if item.amount >= least]
    shared = amounts if len(amounts) > 1 else []
    return structs.replace(
        build_cause(consumer.pod, consumer.growth),
        replicas=len(shared),
        service_growth=round(sum(shared)),
    )


def build_cause(pod: Pod | None, growth: Growth) -> Cause:
    """Return growth in its published form."""
    return Cause(
        pod=None if pod is None else pod_reference(pod),
        before=round(growth.levels[0]),
        usage=round(growth.levels[-1]),
        seconds=round(growth.main_seconds, 1),
    )
