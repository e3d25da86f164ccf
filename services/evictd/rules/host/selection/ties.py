"""Find the explicit relations through which an exempt workload exempts a candidate too.

Such a candidate is not evicted even if it causes the pressure, which is rarely intended.

A *candidate* is a workload that may be evicted. Any other is *exempt*. A group, a declared
dependency or a shared Linux namespace makes workloads stop together, so one exempt member keeps
them all running. Such a relation is a *tie*.
"""

from collections.abc import Iterator, Sequence

from msgspec import Struct

from evictd.core.compiled_config import Rules
from evictd.core.workload_rules.classification import classify
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import is_active
from evictd.rules.eviction_manager.eligibility import is_evictable
from evictd.rules.host.selection.inferred_dependencies import detach_inferred
from evictd.rules.host.selection.relations import Relations, list_alternatives
from evictd_schemas import Pod


class Tie(Struct, frozen=True, kw_only=True):
    """A `relation` of the exempt workload `holder`, and the candidates that it exempts.

    `remedy` is the change of settings that removes it.
    """

    holder: Pod
    relation: str
    remedy: str
    exempted: tuple[Pod, ...]


def find_ties(rules: Rules, pods: Sequence[Pod]) -> Iterator[Tie]:
    """Yield each group, explicit dependency and shared namespace that exempts a candidate."""
    if not rules.profile.evicts_groups:
        return

    active = detach_inferred([pod for pod in pods if is_active(pod)])
    candidates = [pod for pod in active if is_evictable(rules, pod)]
    relations = Relations(candidates)

    # Both of these are bit sets of candidates, as in `Relations.members`.
    units = [relations.members.get(pod.uid, 1 << index) for index, pod in enumerate(candidates)]
    bits = {qualified_name(pod): 1 << index for index, pod in enumerate(candidates)}

    by_name = {qualified_name(pod): pod for pod in active}

    for holder in (pod for pod in active if not is_evictable(rules, pod)):
        # Only a dependency that no other replica can replace is a tie.
        needed = {names[0] for names in list_alternatives(holder, by_name) if len(names) == 1}
        for names, relation, remedy in _list_relations(rules, holder, needed, candidates):
            if tied_bits := sum(bits.get(name, 0) for name in names):
                pairs = zip(candidates, units, strict=True)
                exempted = tuple(pod for pod, unit in pairs if unit & tied_bits)
                yield Tie(holder=holder, relation=relation, remedy=remedy, exempted=exempted)


def _list_relations(
    rules: Rules, holder: Pod, needed: set[str], candidates: Sequence[Pod]
) -> Iterator[tuple[set[str], str, str]]:
    """Yield the names to which a workload is tied, how it is tied, and how to undo that."""
    name = qualified_name(holder)
    attached = set(holder.attached_to)
    if not classify(rules, holder).is_only_cause:  # Otherwise it restarts with the cause.
        yield (
            attached,
            "shares a network, PID or IPC namespace",
            f"remove `network_mode`, `pid` or `ipc` from the container of {name}",
        )
    yield (
        needed - attached - set(holder.inferred_dependencies),
        "has an explicit dependency",
        f"set `dependsOn: []` for {name}",
    )
    if holder.group:
        key = (holder.namespace, holder.group)
        yield (
            {qualified_name(pod) for pod in candidates if (pod.namespace, pod.group) == key},
            f"is in the group {holder.group}",
            f"remove `group` or the label evictd.group from {name}",
        )
