"""Apply the eviction units of `relations` to a ranking.

`apply_relations` rules out each unit with a member that cannot be evicted, and `rank_units` orders
the others. `requests.followers` evicts the members after the first.

A *unit* is a victim together with the dependents and group members that must stop with it. A
*verdict* says whether a pod may be evicted. A dependent that is only inferred from Compose is no
member of the unit, but if it cannot be evicted, it *shields* the pod from eviction. Sets of pods
are bit sets, in which bit i stands for row i of the ranking.
"""

from collections.abc import Iterable, Mapping, Sequence

from evictd.core import structs
from evictd.core.workloads.names import qualified_name
from evictd.rules.eviction_manager.eligibility import ELIGIBLE_VERDICTS, eligible_uids
from evictd.rules.host.selection.relations import EvictionUnit, Relations, group_key
from evictd_schemas import Pod, RankedPod
from evictd_schemas.values.decision import Verdict, VerdictCode

SMALL_UNIT_MAX = 20
"""The ranking counts the members of a larger unit instead of naming them."""
COMPARED_MEMBERS_MAX = 10_000
"""Total size of the large units that one pass compares. Further overlapping ones wait for a later
pass, because a dependency chain of n pods forms units with n * n / 2 members in all."""

ONLY_AS_CAUSE = "evicted only if it causes the pressure"
"""Starts the ranking's reason for a pod that only inferred dependencies shield."""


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
    blocking = shields.collect(pod for pod in shields.pods if rows[pod.uid].verdict not in allowed)

    def find_blocker(among: Relations, pod: Pod) -> Pod | None:
        return next(shields.select(among.members.get(pod.uid, 0) & blocking), None)

    def apply(row: RankedPod) -> RankedPod:
        pod = pods[row.pod.uid]
        if pod.uid not in shields.members or row.verdict not in ELIGIBLE_VERDICTS:
            return row

        if (shield := find_blocker(shields, pod)) is None:
            why = "; ".join((row.why, *_describe_members(relations, pod)))
            return structs.replace(row, why=why)
        # A member of the unit always blocks the pod. A mere shield does not if the pod is the
        # cause.
        if (member := find_blocker(relations, pod)) is not None:
            return _block(row, pod, member, rows[member.uid].verdict)
        row = _block(row, pod, shield, rows[shield.uid].verdict)
        return structs.replace(
            row, why=f"{ONLY_AS_CAUSE}: {row.why}", code=VerdictCode.ONLY_AS_CAUSE
        )

    return tuple(map(apply, order))


def _block(row: RankedPod, pod: Pod, blocker: Pod, verdict: str) -> RankedPod:
    """Give a pod the verdict of the one that keeps it from being evicted."""
    obstacle = f"{describe_relation(pod, blocker)} and cannot be evicted ({verdict})"
    return structs.replace(row, verdict=verdict, why=f"{obstacle}; {row.why}", obstacle=obstacle)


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
        most_important = members.bit_length()  # The highest bit is the member that ranks last.
        return most_important, relations.count_members(uid), positions[uid]

    eligible = {row.pod.uid for row in order if row.verdict in ELIGIBLE_VERDICTS}
    units: dict[str, EvictionUnit] = {}
    compared = 0  # the bit set of all members of the large units so far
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
    if (size := relations.count_members(pod.uid)) > SMALL_UNIT_MAX:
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


def describe_relation(pod: Pod, other: Pod) -> str:
    """Say what ties `other` to `pod`, whose unit it is in."""
    name = qualified_name(other)
    if qualified_name(pod) in other.attached_to:
        return f"{name} shares its network, PID or IPC namespace"
    if qualified_name(pod) in other.depends_on:
        return f"{name} depends on it"
    if pod.group and group_key(pod) == group_key(other):
        return f"{name} is in its group {pod.group}"
    if other.group:
        return f"{name} is tied to it through a dependency or its group {other.group}"
    return f"{name} depends on it through {' or '.join(other.depends_on[:SMALL_UNIT_MAX])}"
