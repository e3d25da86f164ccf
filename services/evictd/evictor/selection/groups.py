"""Find the workloads that are evicted together, and order dependents before their dependencies.

A workload, the other members of its group and everything that depends on them form an eviction
unit. If one member cannot be evicted, the unit is not selected. `requests.followers` evicts the
members after the first.

A dependency that is inferred from Compose's `depends_on` only orders a start, so it adds nothing to
a unit. If the dependent cannot be evicted, it still shields a dependency that is not a cause.

A declared dependency on several replicas of a service holds until the last ready one stops.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from heapq import heappop, heappush
from itertools import chain
from typing import TypeAlias

from evictd.core import structs
from evictd.core.workloads.identity import service_key
from evictd.core.workloads.names import qualified_name
from evictd.evictor.eligibility import ELIGIBLE_VERDICTS, Verdict, VerdictCode, eligible_uids
from evictd_schemas import Pod, RankedPod

SMALL_UNIT_MAX = 20
"""The ranking counts the members of a larger unit instead of naming them."""
COMPARED_MEMBERS_MAX = 10_000
"""Total size of the large units that one pass compares. Further overlapping ones wait for a later
pass, because a dependency chain of n pods forms units with n * n / 2 members in all."""

ONLY_AS_CAUSE = "evicted only if it causes the pressure"
"""Starts the ranking's reason for a pod that only inferred dependencies shield."""

EvictionUnit: TypeAlias = tuple[Pod, ...]
"""A workload and all workloads that must be evicted with it, in eviction order."""


class Relations:
    """Group and dependency relations between `pods`, which must be in ranking order.

    `members` maps a UID to its eviction unit as a bit set, in which bit i stands for `pods[i]`. It
    omits pods that are evicted alone.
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

    def select(self, members: int) -> Iterator[Pod]:
        """Yield the pods of a bit set in ranking order."""
        while members:
            lowest = members & -members
            yield self.pods[lowest.bit_length() - 1]
            members ^= lowest


def find_relations(pods: Sequence[Pod]) -> Relations:
    """Work out which pods must be evicted together. `pods` must be in ranking order."""
    return Relations(pods if any(pod.group or pod.depends_on for pod in pods) else ())


def list_leaders(unit: EvictionUnit) -> list[Pod]:
    """Return the members whose eviction stops the whole unit, unlike that of their dependents."""
    members = Relations(unit).members
    return [pod for pod in unit if members.get(pod.uid, 1).bit_count() == len(unit)]


def detach_causes(pods: Sequence[Pod], cause_uids: Collection[str]) -> Sequence[Pod]:
    """Drop the inferred dependencies on the causes of pressure, and on what must stop with them.

    Compose's `depends_on` only orders a start, so it must not shield a leak.
    """
    if not cause_uids or not any(pod.inferred_dependencies for pod in pods):
        return pods
    explicit = _find_explicit_relations(pods)
    units: dict[str, set[str]] = {}
    for cause in (pod for pod in explicit.pods if pod.uid in cause_uids):
        names = set(map(qualified_name, explicit.unit(cause)))
        units |= dict.fromkeys(names, names)

    def detach(pod: Pod) -> Pod:
        inferred = units.keys() & pod.inferred_dependencies
        own_name = qualified_name(pod)
        dropped = [name for name in inferred if own_name not in units[name]]
        return _without_dependencies(pod, dropped)

    return list(map(detach, pods))


def detach_inferred(pods: Sequence[Pod]) -> Sequence[Pod]:
    """Drop the inferred dependencies, except those that only order pods which stop together."""
    if not any(pod.inferred_dependencies for pod in pods):
        return pods
    members = _find_explicit_relations(pods).members
    units = {qualified_name(pod): members.get(pod.uid, 0) for pod in pods}
    return [
        _without_dependencies(
            pod, {name for name in pod.inferred_dependencies if not units.get(name, 0) >> index & 1}
        )
        for index, pod in enumerate(pods)
    ]


def _find_explicit_relations(pods: Sequence[Pod]) -> Relations:
    return Relations([_without_dependencies(pod, {*pod.inferred_dependencies}) for pod in pods])


def _without_dependencies(pod: Pod, names: Collection[str]) -> Pod:
    if not names:
        return pod
    kept = tuple(name for name in pod.depends_on if name not in names)
    return pod if len(kept) == len(pod.depends_on) else structs.replace(pod, depends_on=kept)


def apply_relations(
    relations: Relations,
    pods: Mapping[str, Pod],
    order: Sequence[RankedPod],
    *,
    shields: Relations | None = None,
    non_blocking: frozenset[Verdict] = frozenset(),
) -> tuple[RankedPod, ...]:
    """Update the ranking so that a pod is ineligible if one that must be evicted with it is.

    `shields` adds the inferred dependents, which also make it ineligible. Pods with a verdict in
    `non_blocking` stay running without blocking the others.
    """
    shields = shields or relations
    if not shields.members:
        return tuple(order)
    rows = {row.pod.uid: row for row in order}
    allowed = {*ELIGIBLE_VERDICTS, *non_blocking}
    blocking = sum(
        1 << index for index, pod in enumerate(shields.pods) if rows[pod.uid].verdict not in allowed
    )

    def apply(row: RankedPod) -> RankedPod:
        pod = pods[row.pod.uid]
        members = shields.members.get(row.pod.uid)
        if members is None or row.verdict not in ELIGIBLE_VERDICTS:
            return row
        if not members & blocking:
            return structs.replace(
                row, why="; ".join((row.why, *_describe_members(relations, pod)))
            )
        tied = relations.members.get(pod.uid, 0) & blocking
        blocker = next(shields.select(tied or members & blocking))
        verdict = rows[blocker.uid].verdict
        obstacle = f"{_describe_relation(pod, blocker)} and cannot be evicted ({verdict})"
        prefix, code = ("", "") if tied else (f"{ONLY_AS_CAUSE}: ", VerdictCode.ONLY_AS_CAUSE)
        why = f"{prefix}{obstacle}; {row.why}"
        return structs.replace(row, verdict=verdict, why=why, obstacle=obstacle, code=code)

    return tuple(map(apply, order))


def rank_units(
    relations: Relations, pods: Mapping[str, Pod], order: Sequence[RankedPod]
) -> dict[str, EvictionUnit]:
    """Map each candidate's UID to the pods that must be evicted together, in eviction order.

    Each set is placed by its most important member, so a low-priority pod cannot get a more
    important one evicted early.
    """
    if not relations.members:
        return {uid: (pods[uid],) for uid in eligible_uids(order)}
    positions = {row.pod.uid: index for index, row in enumerate(order)}

    def sort_key(uid: str) -> tuple[int, int, int]:
        members = relations.members.get(uid, 1 << positions[uid])
        return members.bit_length(), members.bit_count(), positions[uid]

    eligible = {row.pod.uid for row in order if row.verdict in ELIGIBLE_VERDICTS}
    units: dict[str, EvictionUnit] = {}
    compared = 0
    compared_count = 0
    for uid in sorted(eligible, key=sort_key):
        members = relations.members.get(uid, 0)
        if members.bit_count() > SMALL_UNIT_MAX:
            if compared_count >= COMPARED_MEMBERS_MAX and members & compared:
                continue
            compared |= members
            compared_count += members.bit_count()
        units[uid] = tuple(pod for pod in relations.unit(pods[uid]) if pod.uid in eligible)
    return units


def _describe_members(relations: Relations, pod: Pod) -> Iterable[str]:
    """Name the dependents and group members that would be evicted with the pod."""
    if (size := relations.members.get(pod.uid, 0).bit_count()) > SMALL_UNIT_MAX:
        yield f"together with {size - 1} other workloads"
        return
    others = [other for other in relations.unit(pod) if other.uid != pod.uid]
    dependents = {other.uid for other in others if qualified_name(pod) in other.depends_on}
    before = [qualified_name(other) for other in others if other.uid in dependents]
    peers = [qualified_name(other) for other in others if other.uid not in dependents]
    if before:
        yield f"after its dependents {', '.join(before)}"
    if peers:
        yield f"together with {', '.join(peers)}" + (f" (group {pod.group})" if pod.group else "")


def _describe_relation(pod: Pod, other: Pod) -> str:
    name = qualified_name(other)
    if qualified_name(pod) in other.attached_to:
        return f"{name} shares its network, PID or IPC namespace"
    if qualified_name(pod) in other.depends_on:
        return f"{name} depends on it"
    if pod.group and _group_key(pod) == _group_key(other):
        return f"{name} is in its group {pod.group}"
    return f"{name} would have to stop with it"


def _group_key(pod: Pod) -> tuple[str, str]:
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


def _find_members(pods: Sequence[Pod]) -> dict[str, int]:
    """Return, by UID, the bit set of a pod and, transitively, its dependents and group members."""
    # Each group is one vertex of the dependency graph, numbered like its first pod.
    groups: dict[tuple[str, str], int] = {}
    vertices = [
        groups.setdefault(_group_key(pod), index) if pod.group else index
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
    return {
        pod.uid: members[vertex]
        for pod, vertex in zip(pods, vertices, strict=True)
        if members[vertex].bit_count() > 1
    }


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


def sort_dependents_first(members: Iterable[Pod]) -> EvictionUnit:
    """Sort dependents before their dependencies, breaking cycles in ranking order."""
    remaining = {qualified_name(pod): pod for pod in members}
    ranks = {name: rank for rank, name in enumerate(remaining)}
    needs = Counter(need for name, pod in remaining.items() for need in {*pod.depends_on} - {name})
    heap = sorted((needs[name] > 0, rank, name) for name, rank in ranks.items())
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
