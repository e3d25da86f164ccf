"""Find the workloads that stop together, and order dependents before their dependencies.

A workload, the other members of its group and everything that depends on them form its *eviction
unit*. For example, if `web` depends on `db` and is in a group with `worker`, the unit of `db` has
all three, while `web` and `worker` form a unit without it.

A declared dependency on several replicas of a service holds until the last ready one stops.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import cached_property
from heapq import heappop, heappush
from itertools import chain

from evictd.core.workloads.identity import service_key
from evictd.core.workloads.names import qualified_name
from evictd_schemas import Pod

type EvictionUnit = tuple[Pod, ...]
"""A workload and all workloads that must be evicted with it, in eviction order."""


class Relations:
    """Group and dependency relations between `pods`, which must be in ranking order.

    `members` maps a UID to its eviction unit as a bit set, in which bit i stands for `pods[i]`. It
    omits pods that are evicted alone. Plain sets would be too slow for a long dependency chain,
    whose n units have n * n / 2 members.
    """

    def __init__(self, pods: Sequence[Pod] = ()) -> None:
        self.pods = pods
        self.members = _find_members(pods)
        self._units: dict[int, EvictionUnit] = {}

    def unit(self, pod: Pod) -> EvictionUnit:
        """Return the pod and all pods that must be evicted with it, dependents first."""
        if (members := self.members.get(pod.uid)) is None:
            return (pod,)
        if members not in self._units:
            self._units[members] = sort_dependents_first(self.select(members))
        return self._units[members]

    def count_members(self, uid: str) -> int:
        """Return the size of a pod's unit, including the pod."""
        return self.members[uid].bit_count() if uid in self.members else 1

    def stops_with(self, name: str, pod: Pod) -> bool:
        """Return whether `pod` must stop with the other workload of this `namespace/name`."""
        return bool(self._members_by_name.get(name, 0) & self.collect([pod]))

    def collect(self, pods: Iterable[Pod]) -> int:
        """Return the bit set of some distinct pods."""
        return sum(1 << self._indexes[pod.uid] for pod in pods)

    def select(self, members: int) -> Iterator[Pod]:
        """Yield the pods of a bit set in ranking order."""
        while members:
            lowest = members & -members
            yield self.pods[lowest.bit_length() - 1]
            members ^= lowest

    @cached_property
    def _indexes(self) -> dict[str, int]:
        return {pod.uid: index for index, pod in enumerate(self.pods)}

    @cached_property
    def _members_by_name(self) -> dict[str, int]:
        return {qualified_name(pod): self.members.get(pod.uid, 0) for pod in self.pods}


def find_relations(pods: Sequence[Pod]) -> Relations:
    """Work out which pods must be evicted together. `pods` must be in ranking order."""
    return Relations(pods if any(pod.group or pod.depends_on for pod in pods) else ())


def list_leaders(unit: EvictionUnit) -> list[Pod]:
    """Return the members whose eviction stops the whole unit, unlike that of their dependents."""
    relations = Relations(unit)
    return [pod for pod in unit if relations.count_members(pod.uid) == len(unit)]


def group_key(pod: Pod) -> tuple[str, str]:
    """Return the pod's namespace and group name; groups are scoped to a namespace."""
    return pod.namespace, pod.group or ""


def list_alternatives(pod: Pod, pods: Mapping[str, Pod]) -> list[list[str]]:
    """Group a pod's running dependencies, so that it needs any one of each group.

    `pods` is keyed by name. No replica can replace one whose namespaces the pod shares.
    """
    services: dict[tuple[str, str], list[str]] = {}
    for name in filter(pods.__contains__, pod.depends_on):
        is_single = name in pod.attached_to or name in pod.inferred_dependencies
        services.setdefault((service_key(pods[name]), name if is_single else ""), []).append(name)
    return [[name for name in names if pods[name].ready] or names for names in services.values()]


def sort_dependents_first(members: Iterable[Pod]) -> EvictionUnit:
    """Sort dependents before their dependencies, breaking cycles in ranking order."""
    remaining = {qualified_name(pod): pod for pod in members}
    ranks = {name: rank for rank, name in enumerate(remaining)}
    needs = Counter(*({*pod.depends_on} - {name}) for name, pod in remaining.items())
    heap = sorted((needs[name] > 0, rank, name) for name, rank in ranks.items())

    # The heap yields the best-ranked pod that nothing else needs, or failing that, any other.
    order: list[Pod] = []
    while remaining:
        *_, name = heappop(heap)
        if (pod := remaining.pop(name, None)) is None:
            continue
        order.append(pod)
        for need in remaining.keys() & pod.depends_on:
            needs[need] -= 1
            if not needs[need]:
                heappush(heap, (False, ranks[need], need))
    return tuple(order)


def _find_members(pods: Sequence[Pod]) -> dict[str, int]:
    """Return, by UID, the bit set of a pod and, transitively, its dependents and group members."""
    # Each group is one vertex of the dependency graph, numbered like its first pod.
    groups: dict[tuple[str, str], int] = {}
    vertices = [
        groups.setdefault(group_key(pod), index) if pod.group else index
        for index, pod in enumerate(pods)
    ]
    by_name = {qualified_name(pod): pod for pod in pods}
    indexes = {qualified_name(pod): index for index, pod in enumerate(pods)}

    members = [0] * len(pods)
    dependents: list[list[int]] = [[] for _ in pods]
    # By the bit set of several replicas, the vertices that stop once all of them do.
    joint: dict[int, list[int]] = {}

    for index, (pod, vertex) in enumerate(zip(pods, vertices, strict=True)):
        members[vertex] |= 1 << index
        for names in list_alternatives(pod, by_name):
            if len(needed := {vertices[indexes[name]] for name in names}) == 1:
                dependents[needed.pop()].append(vertex)
            else:
                joint.setdefault(sum(1 << other for other in needed), []).append(vertex)

    _add_dependents(members, dependents, joint)
    return {
        pod.uid: members[vertex]
        for pod, vertex in zip(pods, vertices, strict=True)
        if members[vertex].bit_count() > 1
    }


def _add_dependents(
    members: list[int], dependents: Sequence[Sequence[int]], joint: Mapping[int, Sequence[int]]
) -> None:
    """Extend each vertex's `members` with those of its dependents, until nothing changes."""
    # One sweep is enough without cycles. Alternating its direction resolves those quickly.
    order = list(_walk_postorder(dependents))
    previous: list[int] = []
    while members != previous:
        previous = members.copy()
        for vertex in order:
            lost = (others for bits, others in joint.items() if members[vertex] & bits == bits)
            for dependent in chain(dependents[vertex], *lost):
                members[vertex] |= members[dependent]
        order.reverse()


def _walk_postorder(successors: Sequence[Sequence[int]]) -> Iterator[int]:
    """Yield each connected vertex of a graph after its successors, as far as cycles allow."""
    entered: set[int] = set()
    stack = [(vertex, False) for vertex, others in enumerate(successors) if others]
    while stack:
        vertex, is_finished = stack.pop()
        if is_finished:
            yield vertex
        elif vertex not in entered:
            entered.add(vertex)
            stack += [(vertex, True), *((other, False) for other in successors[vertex])]
