"""Warn about container names in the settings that expect the name of a workload.

A workload is named `namespace/service`, such as `shop/db`, whereas its container may be
`shop-db-1`. Coolify and Kamal also put the deployment into a container's name.
"""

from collections.abc import Iterator, Sequence

import msgspec

from evictd.config.errors import Note
from evictd.config.workload_entries import is_protection, matches_entry
from evictd.core.workloads.identity import (
    NO_PROJECT,
    is_container_name,
    is_deployment_name,
    matches_workload,
    name_entry,
)
from evictd_schemas import Pod
from evictd_schemas.configuration import Configuration, Workload


def find_meant_workload(text: str, pods: Sequence[Pod]) -> Pod | None:
    """Return the workload whose container the text names, unless the text matches a workload.

    A namespace or a slash before the container's name is ignored.
    """
    meant = next((pod for pod in pods if is_container_name(text.rpartition("/")[2], pod)), None)
    return None if meant is None or any(matches_workload(text, pod) for pod in pods) else meant


def container_name_warnings(configuration: Configuration, pods: Sequence[Pod]) -> Iterator[Note]:
    """Yield the right name for each setting that a container name leaves without effect.

    A protection that matches nothing is left to `patterns.protection_warnings`.
    """
    for key, workload in configuration.workloads.items():
        path = ("workloads", key)
        others = sorted(msgspec.to_builtins(workload).keys() - {"protect", "enable"})
        if (pod := find_meant_workload(key, pods)) is not None:
            if not is_protection(workload):
                yield path, _describe("it has no effect", pod)
            elif others and is_container_name(key, pod):
                yield path, _describe(f"it protects, but does not set {', '.join(others)}", pod)
        elif (pod := next((p for p in pods if is_deployment_name(key, p)), None)) is not None:
            kept = "only its protection" if is_protection(workload) else "none of its settings"
            if others or not is_protection(workload):
                yield path, f"names one deployment, and others get {kept}; write {name_entry(pod)}"
        elif name := _find_missed_application(key, workload, pods):
            is_kamal = name.startswith(f"{NO_PROJECT}/")
            missing = "Kamal service's full name" if is_kamal else "Coolify application's UUID"
            yield path, f"has no effect without the {missing}; write {name}"
        for index, text in _check_list(workload.depends_on or (), pods):
            yield (*path, "dependsOn", index), text
    for index, text in _check_list(configuration.last_resort_exclude or (), pods):
        yield ("lastResortExclude", index), text


def _find_missed_application(key: str, entry: Workload, pods: Sequence[Pod]) -> str | None:
    """Return the application whose shortened name fits an entry that matches nothing."""
    if any(matches_entry(key, entry, pod) for pod in pods):
        return None
    return next((name_entry(pod) for pod in pods if matches_workload(key, pod)), None)


def _check_list(names: Sequence[str], pods: Sequence[Pod]) -> Iterator[tuple[int, str]]:
    for index, name in enumerate(names):
        if (pod := find_meant_workload(name, pods)) is not None:
            yield index, f"{name!r} {_describe('it has no effect', pod)}"


def _describe(effect: str, pod: Pod) -> str:
    return f"names a container, not a workload, so {effect}; write {name_entry(pod)}"
