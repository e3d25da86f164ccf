"""Detect misspelled and misplaced safety fields.

A *safety field*, such as `dryRun`, changes what a message does, and a *near miss* is an unknown key
within one edit of its name. Many messages apply despite an unknown field: withdrawals, holds,
reports, registrations and those of workers. A near miss gets even these rejected, because ignoring
it could stop a workload that the sender meant to spare.
"""

import re
from collections.abc import Iterable, Mapping

from evictd.messages.validation.problem import Problem
from evictd_schemas import (
    Eviction,
    EvictionRequest,
    Observation,
    OperatorCommand,
    Order,
    Registration,
    Report,
)

SAFETY_FIELDS: Mapping[type, Mapping[str, str | None]] = {
    EvictionRequest: {
        "dryRun": "spec.",
        "gracePeriodSeconds": "spec.",
        "expirationTime": "spec.",
        "restart": "spec.",
    },
    Eviction: {"dryRun": "status."},
    Observation: {
        "dryRun": None,
        "podsComplete": "",
        "protected": "pods[].",
        "critical": "pods[].",
        "evictionResponders": "pods[].",
        "terminationGracePeriodSeconds": "pods[].",
    },
    Order: {"dryRun": ""},
    Registration: {"namespaces": "", "selector": "", "matchLabels": "selector."},
    Report: {"pointOfNoReturn": ""},
    OperatorCommand: {"dryRun": None, "includeHard": "", "target": ""},
}
"""The path prefix of each safety field, by message type. None: the message does not support it."""

_UNRELATED = frozenset({"projected"})
"""Kubernetes fields that happen to be one letter away from a safety field."""

_MISTYPED_TARGET = "MistypedTarget"
_WORKLOAD_NAME = re.compile(r"[^/\s.:]+/[^/\s]+")
"""A namespace has no dot, unlike the domain of a requester or an API group."""
_DESCRIPTIVE = frozenset({"apiversion", "comment", "description", "message", "note", "reason"})


def check_near_miss(message_type: type, key: str) -> Problem | None:
    """Return a problem if the unknown field `key` is a misspelled or misplaced safety field."""
    word = normalize_key(key).removeprefix("is")
    if word in _UNRELATED:
        return None
    for name, prefix in SAFETY_FIELDS.get(message_type, {}).items():
        if is_within_one_edit(word, name.lower()):
            if prefix is None:
                reason = f"{message_type.__name__} messages do not support {name}; remove the field"
                return Problem(field=key, reason=reason)
            fault = "misplaced" if key == name else "misspelled"
            code = _MISTYPED_TARGET if name == "target" else ""
            return Problem(field=key, reason=f"{fault} safety field; use {prefix}{name}", code=code)
    return None


def check_other_target(key: str, value: object) -> Problem | None:
    """Return why an unknown field of a command without a `target` must be rejected, or None.

    Such a command covers every workload, which is not meant if the field names one.
    """
    word = normalize_key(key)
    values = value if isinstance(value, list) else [value]
    is_name = any(isinstance(item, str) and _WORKLOAD_NAME.fullmatch(item) for item in values)
    if is_name and word not in _DESCRIPTIVE:
        reason = "unknown field, so the command would cover every workload; use target"
        return Problem(field=key, reason=reason, code=_MISTYPED_TARGET)
    return None


def is_target_mistyped(problems: Iterable[Problem]) -> bool:
    """Return whether a command's problems show that it was meant to have a `target`."""
    return any(problem.code == _MISTYPED_TARGET for problem in problems)


def normalize_key(key: str) -> str:
    """Return a field name in lower case, without separators."""
    return re.sub(r"[\W_]", "", key.lower())


def is_within_one_edit(left: str, right: str) -> bool:
    """Return whether two words differ by at most one added, lost, changed or transposed letter."""
    while left and right and left[0] == right[0]:
        left, right = left[1:], right[1:]

    # The common prefix is gone, so the edit must be at the first letter.
    is_changed = left[1:] == right[1:]
    is_lost = right == left[1:]
    is_added = right == right[:1] + left
    is_transposed = right == left[1::-1] + left[2:]
    return is_changed or is_lost or is_added or is_transposed
