"""Classify the entries under `workloads`, and find those that match a workload.

The first entry whose pattern matches a workload applies. An *auxiliary* entry does not allow an
eviction, so it can *hide* a later entry that would. A *release* is one deployed version of a
service, and its *shortened name* is its container's name without the version.
"""

from collections.abc import Iterator

from evictd.core.workloads.identity import (
    NO_PROJECT,
    find_shortened_name,
    is_pattern,
    matches_workload,
)
from evictd.core.workloads.policy import Protect
from evictd_schemas import Pod
from evictd_schemas.configuration import Configuration, Workload


def is_auxiliary(workload: Workload) -> bool:
    """Whether the entry has only `restartAbove` or the keys of a proxy, which opt nothing in."""
    auxiliary_only = Workload(
        restart_above=workload.restart_above,
        reload_command=workload.reload_command,
        resolves_names=workload.resolves_names,
    )
    is_empty = workload == Workload()
    return workload == auxiliary_only and not is_empty


def is_protection(workload: Workload) -> bool:
    return bool(workload.protect) or workload.enable is False


def protects_container(configuration: Configuration, name: str) -> Protect:
    """Return how an entry, at any position, protects the container with exactly this name."""
    entry = configuration.workloads.get(name)
    is_name = bool(name) and "/" not in name and not is_pattern(name)
    if entry is None or not is_name:
        return False
    return entry.enable is False or entry.protect or False


def list_related_protections(configuration: Configuration, container: str) -> tuple[str, ...]:
    """Return the protecting keys that may name a release of this container. Its labels decide."""
    prefix = f"{container.partition('-')[0]}-"
    return tuple(
        key
        for key, entry in configuration.workloads.items()
        if is_protection(entry) and key.rpartition("/")[2].startswith(prefix)
    )


def names_namespace(key: str, namespace: str) -> bool:
    """Whether a key is specific to a namespace. All containers without a project share theirs."""
    if namespace == NO_PROJECT:
        return key.startswith(f"{NO_PROJECT}/") and not is_pattern(key)
    return namespace in key


def covers_shortened_name(key: str, entry: Workload, namespace: str) -> bool:
    """Whether an entry may match a release by its name without the version.

    A key such as `api` or `*-api` may have been written for other workloads. It therefore counts
    only if it has the namespace, or if the entry protects.
    """
    return names_namespace(key, namespace) or is_protection(entry)


def matches_entry(key: str, entry: Workload, pod: Pod) -> bool:
    """Whether an entry matches the workload, even if an earlier entry takes precedence."""
    is_covered = covers_shortened_name(key, entry, pod.namespace)
    return matches_workload(key, pod, ignored=None if is_covered else find_shortened_name(pod))


def list_entries(configuration: Configuration, pod: Pod) -> Iterator[str]:
    """Yield the `workloads` patterns that match the workload. Only the first applies."""
    return (key for key, entry in configuration.workloads.items() if matches_entry(key, entry, pod))


def find_entry(configuration: Configuration, pod: Pod) -> str | None:
    """Return the first `workloads` pattern that matches the workload, if any does."""
    return next(list_entries(configuration, pod), None)


def find_hidden_entry(configuration: Configuration, pod: Pod) -> str | None:
    """Return the pattern that would apply, if earlier ones were not auxiliary."""
    patterns, entries = list_entries(configuration, pod), configuration.workloads
    if (first := next(patterns, None)) is None or not is_auxiliary(entries[first]):
        return None
    return next((item for item in patterns if not is_auxiliary(entries[item])), None)
