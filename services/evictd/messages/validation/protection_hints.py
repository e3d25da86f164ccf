"""Honor the priority class and the evictd labels of a pod in a hand-written observation.

These *hints* are turned into the pod's `priority` and `protected`. A collector does that itself,
and then applies the operator's settings, which may override them. Its observations must therefore
never pass through here.
"""

from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Any

from evictd.core.workloads.label_values import BOOLEANS, NEAR_PREFIX, unquote
from evictd.core.workloads.pods import PRIORITY_SYSTEM_CRITICAL
from evictd.core.workloads.policy import PRIORITIES, parse_priority
from evictd.messages.validation.misspelled_safety_fields import normalize_key
from evictd.messages.validation.pod_manifests import find_sections

CLASS_FIELD = "priorityClassName"
PROTECT_LABEL = "evictd.protect"
PRIORITY_LABEL = "evictd.priority"
LABEL_MARKER = b'"evictd.pr'
"""Occurs in every payload that has one of the two labels."""
CLASS_PRIORITIES = {
    "system-cluster-critical": PRIORITY_SYSTEM_CRITICAL,
    "system-node-critical": PRIORITY_SYSTEM_CRITICAL + 1000,
}

_PRIORITIES = range(-(2**31), 2**31)
_FIELDS_BY_STEM = {
    "pri": "priority",
    "pro": "protected",
    "enable": "protected",
    "critical": "critical",
    "action": "action",
    "restore": "restore",
    "group": "group",
    "depends": "dependsOn",
    "responder": "evictionResponders",
    "restart": "restartAbove",
    "evictprocesses": "evictProcesses",
    "stopgrace": "terminationGracePeriodSeconds",
}
"""The pod field that replaces each evictd label, by the start of the label's name."""


def apply_hints(pod: Mapping[str, Any]) -> tuple[dict[str, Any], list[str]]:
    """Return the fields to change in a pod's JSON object, and why any hint has no effect.

    An explicit field takes precedence. Hints also count in the `spec` and `metadata` of a Pod.
    """
    labels = _read_map(pod.get("metadata"), "labels") | _read_map(pod, "labels")
    annotations = _read_map(pod.get("metadata"), "annotations") | _read_map(pod, "annotations")
    changes: dict[str, Any] = {}
    notes = [
        *_apply_class(pod, changes),
        *_apply_priority(pod, labels.pop(PRIORITY_LABEL, None), changes),
        *_apply_protection(pod, labels.pop(PROTECT_LABEL, None), changes),
        *_describe_unused(pod, "label", labels),
        *_describe_unused(pod, "annotation", annotations),
    ]
    return changes, notes


def _apply_class(pod: Mapping[str, Any], changes: dict[str, Any]) -> Iterator[str]:
    spec = find_sections(pod).get("spec", {})
    name = pod.get(CLASS_FIELD) or spec.get(CLASS_FIELD)
    priority = CLASS_PRIORITIES.get(str(name))
    explicit = pod.get("priority")

    if priority is None:
        if name and explicit is None and spec.get("priority") is None:
            yield f"{CLASS_FIELD} {str(name)[:80]!r} is ignored; set priority to its value"
    elif "critical" in pod:
        if not pod["critical"]:
            yield f"{CLASS_FIELD} is ignored, because critical is false"
    elif explicit is None:
        changes["priority"] = priority
    elif isinstance(explicit, int) and explicit < PRIORITY_SYSTEM_CRITICAL:
        yield f"{CLASS_FIELD} is ignored, because priority is set"


def _apply_priority(
    pod: Mapping[str, Any], text: str | None, changes: dict[str, Any]
) -> Iterator[str]:
    if text is None or pod.get("priority") is not None or "priority" in changes:
        return
    with suppress(ValueError):
        if (priority := parse_priority(unquote(text))) in _PRIORITIES:
            changes["priority"] = priority
            return
    yield f"label {PRIORITY_LABEL} is ignored; use an integer or one of {', '.join(PRIORITIES)}"


def _apply_protection(
    pod: Mapping[str, Any], text: str | None, changes: dict[str, Any]
) -> Iterator[str]:
    if text is None or (value := BOOLEANS.get(unquote(text).lower())) is False:
        return
    if pod.get("protected") is False:
        # The evaluator republishes the observation without fields that are false. Reset the label,
        # or it would take effect in that copy.
        if isinstance(labels := pod.get("labels") or {}, dict):
            changes["labels"] = labels | {PROTECT_LABEL: "false"}
        yield f"label {PROTECT_LABEL} is ignored, because protected is false"
    elif "protected" not in pod:
        changes["protected"] = True
        if value is None:
            yield f"label {PROTECT_LABEL} counts as true; use true or false"


def _describe_unused(pod: Mapping[str, Any], kind: str, names: Mapping[str, str]) -> Iterator[str]:
    for name, value in names.items():
        if prefix := NEAR_PREFIX.match(name):
            word = normalize_key(name[prefix.end() :][:80])
            field = next((to for stem, to in _FIELDS_BY_STEM.items() if word.startswith(stem)), "")
            is_opt_in = word == "enable" and BOOLEANS.get(unquote(value).lower())
            if field and field not in pod and not is_opt_in:
                yield f"{kind} {name[:80]} is ignored; use the field {field}"


def _read_map(parent: object, key: str) -> dict[str, str]:
    """Return the text entries of a JSON object's member, which may be missing or invalid."""
    entries = parent.get(key) if isinstance(parent, dict) else None
    if not isinstance(entries, dict):
        return {}
    return {name: value for name, value in entries.items() if isinstance(value, str)}
