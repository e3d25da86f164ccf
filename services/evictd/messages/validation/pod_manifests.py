"""Read the `metadata`, `spec` and `status` of a hand-written pod as the Kubernetes runtime does.

The decoder first checks these sections against `PodObject`, so that errors name the sender's paths.
"""

from collections.abc import Iterator, Mapping
from typing import Any

import msgspec

from evictd.core import structs
from evictd.core.workloads.kubernetes_pods import convert_pod
from evictd.core.workloads.pods import PRIORITY_SYSTEM_CRITICAL
from evictd_schemas.pod_manifest import PodObject

SECTIONS = ("metadata", "spec", "status")
IDENTITY_FIELDS = ("namespace", "name", "uid")
MERGED_FIELDS = ("labels", "annotations")


def find_sections(pod: Mapping[str, Any]) -> dict[str, dict[str, Any]]:
    """Return the parts of a pod's JSON object that are written as in Kubernetes."""
    return {name: pod[name] for name in SECTIONS if isinstance(pod.get(name), dict)}


def complete_manifest(sections: Mapping[str, dict[str, Any]]) -> dict[str, Any]:
    """Add what the API server and the kubelet would, for a pod that is running and ready."""
    defaults: dict[str, dict[str, Any]] = {
        "metadata": {"name": "", "uid": ""},
        "spec": {},
        "status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]},
    }
    return {name: defaults[name] | without_nulls(sections.get(name, {})) for name in SECTIONS}


def merge_manifest(manifest: Mapping[str, Any], pod: Mapping[str, Any]) -> dict[str, Any]:
    """Return a pod's JSON object with the fields of its checked manifest in place of the sections.

    The pod's own fields win. An invalid volume raises `ValueError` or `msgspec.ValidationError`.
    """
    merged = _convert_manifest(manifest)
    if pod.get("critical") is False and merged.get("priority", 0) >= PRIORITY_SYSTEM_CRITICAL:
        del merged["priority"]
    sections = find_sections(pod)
    for name, value in pod.items():
        if name in MERGED_FIELDS and isinstance(value, dict):
            merged[name] = merged.get(name, {}) | value
        elif name not in sections and (value is not None or name not in merged):
            merged[name] = value
    return merged


def describe_replaced_fields(manifest: Mapping[str, Any], pod: Mapping[str, Any]) -> Iterator[str]:
    """Describe the values in a checked manifest that the pod's own fields replace."""
    defaults = _convert_manifest(complete_manifest({}))
    for name, value in _convert_manifest(manifest).items():
        is_replaced = name not in MERGED_FIELDS and pod.get(name) not in (None, value)
        if is_replaced and value != defaults.get(name):
            yield (
                f"{name} replaces the value from the pod's metadata, spec or status, which is"
                " ignored; set it in one place"
            )


def _convert_manifest(manifest: Mapping[str, Any]) -> dict[str, Any]:
    converted = convert_pod(msgspec.convert(manifest, PodObject))
    # No API server has this pod, so it must not be treated as one of the Kubernetes runtime.
    fields = msgspec.to_builtins(structs.replace(converted, runtime="", runtime_id=""))
    return {name: value for name, value in fields.items() if value != ""}


def without_nulls(fields: Mapping[str, Any]) -> dict[str, Any]:
    """Drop the null fields, which Kubernetes treats as omitted."""
    return {name: value for name, value in fields.items() if value is not None}
