"""Build the pods of a simulation from their short descriptions."""

from typing import Any
from uuid import UUID, uuid5

import msgspec

from evictd.core import structs
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.policy import qualify_names
from evictd.interfaces.simulation.scenario import PodEntry, PodForm
from evictd.runtimes.settings import SettingsFor, apply_settings, find_settings
from evictd_schemas import Pod, PodReference

UID_NAMESPACE = UUID("3f6f5f0a-6c1f-5d1e-8f0b-b5a2a3c0d917")
"""Namespace for deterministic pod UIDs, so that a scenario gives the same output on every run."""
SHORT_FORMS = ("uses", "asks", "stopSeconds", "stopFails")
MERGED_KEYS = ("uses", "asks", "requests", "limits", "labels", "annotations")
"""Pod keys whose mappings are merged on update instead of replaced."""

Name = tuple[str, str]


class PodRegistry:
    """The running pods of a scenario, in order of creation."""

    def __init__(self, settings_for: SettingsFor) -> None:
        self.entries: dict[Name, PodEntry] = {}
        self._settings_for = settings_for
        self._instances: dict[Name, int] = {}
        self._stopped: dict[Name, PodEntry] = {}
        """The last entry of each stopped pod, kept for restoring it."""

    def upsert(self, entry: PodEntry) -> None:
        """Add a pod, or merge the entry's fields into the existing pod with that name.

        A stopped pod starts again as a new instance with its previous settings.
        """
        name = _name(entry)
        existing = self.entries.get(name)
        if existing is None:
            self._instances[name] = self._instances.get(name, 0) + 1
            existing = self._stopped.pop(name, {})
            existing.pop("uid", None)
        changed = {
            key: {**existing.get(key, {}), **value} if key in MERGED_KEYS and value else value
            for key, value in entry.items()
        }
        self.entries[name] = {**existing, **changed}

    def replace(self, entries: tuple[PodEntry, ...]) -> None:
        """Add or update the listed pods and remove all others."""
        listed = {_name(entry) for entry in entries}
        self.entries = {name: existing for name, existing in self.entries.items() if name in listed}
        for entry in entries:
            self.upsert(entry)

    def find(self, text: str) -> Name | None:
        """Find a pod by `namespace/name` or `name`."""
        for name in self.entries:
            if text in ("/".join(name), name[1]):
                return name
        return None

    def stop(self, pod: PodReference) -> bool:
        """Stop the pod instance. Return False if it was no longer running."""
        name = (pod.namespace, pod.name)
        if name not in self.entries or self.pod(name).uid != pod.uid:
            return False
        self._stopped[name] = self.entries.pop(name)
        return True

    def restore(self, pod: PodReference) -> bool:
        """Restart a stopped pod with a new UID. Return False if it is not currently stopped."""
        name = (pod.namespace, pod.name)
        if name not in self._stopped or name in self.entries:
            return False
        self.upsert({"namespace": pod.namespace, "name": pod.name})
        return True

    def find_pod(self, pod: PodReference) -> Pod | None:
        """Return the running pod with this name and UID, or None."""
        name = (pod.namespace, pod.name)
        current = self.pod(name) if name in self.entries else None
        return None if current is None or current.uid != pod.uid else current

    def form(self, pod: PodReference) -> PodForm | None:
        """Return the pod's scenario definition, including shorthand fields; None if not running."""
        entry = self.entries.get((pod.namespace, pod.name))
        return None if entry is None else msgspec.convert(entry, PodForm)

    def pods(self) -> tuple[Pod, ...]:
        """Return all running pods in Observation format."""
        return tuple(self.pod(name) for name in self.entries)

    def pod(self, name: Name) -> Pod:
        """Return a running pod with its configured workload settings applied."""
        pod = build_pod(self.entries[name], self._instances[name])
        pod = structs.replace(pod, aliases=qualify_names(pod.namespace, pod.aliases))
        pod = apply_settings(pod, find_settings(self._settings_for, pod))
        return structs.replace(
            pod,
            depends_on=self._resolve(pod.namespace, pod.depends_on),
            inferred_dependencies=self._resolve(pod.namespace, pod.inferred_dependencies),
            attached_to=qualify_names(pod.namespace, pod.attached_to),
        )

    def _resolve(self, namespace: str, dependencies: tuple[str, ...]) -> tuple[str, ...]:
        """Qualify the names, and replace a service with its replicas, as on Docker."""
        names: list[str] = []
        for dependency in qualify_names(namespace, dependencies):
            names += [
                "/".join(name)
                for name, entry in (self._stopped | self.entries).items()
                if dependency == f"{name[0]}/{entry.get('service', '')}"
            ] or [dependency]
        return tuple(names)


def _name(entry: PodEntry) -> Name:
    return entry.get("namespace", "default"), entry["name"]


def build_pod(entry: PodEntry, instance: int = 1) -> Pod:
    """Convert a scenario entry to a Pod, deriving a missing UID from its name and instance."""
    values: dict[str, Any] = {key: value for key, value in entry.items() if key not in SHORT_FORMS}
    values.setdefault("namespace", "default")
    if not values.get("uid"):
        values["uid"] = str(
            uuid5(UID_NAMESPACE, f"{values['namespace']}/{values['name']}/{instance}")
        )
    if (uses := entry.get("uses")) is not None:
        values["stats"] = _build_statistics(values["name"], uses) if uses else None
    if (asks := entry.get("asks")) is not None:
        values["requests"] = {**asks, **values.get("requests", {})}
    return msgspec.convert(values, Pod)


def display_name(pod: Pod | PodReference) -> str:
    """Return `namespace/name`, or only the name in the default namespace."""
    return pod.name if pod.namespace == "default" else qualified_name(pod)


def _build_statistics(name: str, uses: dict[str, Any]) -> dict[str, Any]:
    """Convert the `uses` shorthand to kubelet Summary API statistics."""
    layer, logs, inodes = (uses.get(key) for key in ("layer", "logs", "inodes"))
    statistics: dict[str, Any] = {
        "memory": _omit_none(
            workingSetBytes=uses.get("memory"),
            rssBytes=uses.get("anonymous"),
            shmemBytes=uses.get("shared"),
            swapBytes=uses.get("swap"),
            starvedPercent=uses.get("starved"),
        )
    }
    if "processes" in uses:
        statistics["process_stats"] = {"process_count": uses["processes"]}
    if layer is not None or logs is not None or inodes is not None:
        root = _omit_none(usedBytes=layer, inodesUsed=inodes)
        statistics["containers"] = [
            {"name": name, "rootfs": root, "logs": _omit_none(usedBytes=logs)}
        ]
        total = (layer or 0) + (logs or 0)
        statistics["ephemeral-storage"] = _omit_none(usedBytes=total, inodesUsed=inodes)
    return statistics


def _omit_none(**fields: Any) -> dict[str, Any]:
    return {key: value for key, value in fields.items() if value is not None}
