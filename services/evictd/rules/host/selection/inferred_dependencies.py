"""Remove the dependencies that are inferred from Compose's `depends_on`, where they do not apply.

`depends_on` only orders a start, so such a dependent is not stopped together with its dependency
(`detach_inferred`). But if the dependent cannot be evicted, it *shields* the dependency from
eviction, unless the dependency is a *cause*, whose growth explains the pressure (`detach_causes`).
"""

from collections.abc import Collection, Sequence

from evictd.core import structs
from evictd.core.workloads.names import qualified_name
from evictd.rules.host.selection.relations import Relations
from evictd_schemas import Pod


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
    explicit = _find_explicit_relations(pods)

    def detach(pod: Pod) -> Pod:
        dropped = {name for name in pod.inferred_dependencies if not explicit.stops_with(name, pod)}
        return _without_dependencies(pod, dropped)

    return list(map(detach, pods))


def _find_explicit_relations(pods: Sequence[Pod]) -> Relations:
    return Relations([_without_dependencies(pod, {*pod.inferred_dependencies}) for pod in pods])


def _without_dependencies(pod: Pod, names: Collection[str]) -> Pod:
    if not names:
        return pod
    kept = tuple(name for name in pod.depends_on if name not in names)
    return pod if len(kept) == len(pod.depends_on) else structs.replace(pod, depends_on=kept)
