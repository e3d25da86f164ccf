"""Decide what an unknown field means for a message, and what its author should use instead.

A *safety field*, such as `dryRun`, changes what a message does.
"""

import re
from collections.abc import Iterator, Mapping
from itertools import islice

from msgspec import Struct, inspect

from evictd.messages.validation.misspelled_fields import KEY_LENGTH_MAX
from evictd.messages.validation.misspelled_safety_fields import check_near_miss, normalize_key
from evictd.messages.validation.problem import Problem
from evictd_schemas import (
    EvictionRequest,
    EvictionRequestSpec,
    Observation,
    OperatorCommand,
    Pod,
    Report,
)
from evictd_schemas.common import PodTarget, Target
from evictd_schemas.observation import MemoryStatistics, PodStatistics
from evictd_schemas.pod_manifest import ContainerSpec, PodSpec, PodStatus
from evictd_schemas.values.eviction import Intent

LISTED_FIELDS_MAX = 15
"""The fields of a larger object are not listed."""
NESTED_KEYS_MAX = 20
"""Keys of an unknown object that are compared with the safety fields."""

_REQUEST = {
    r"(is)?(cancel|withdraw|abort|revoke|delete$|deleted).*": "to withdraw the request, set"
    " spec.intent to Withdrawn",
    r"force.*|hard|immediate.*|now": "to skip the responders, set spec.type to Hard",
    r"timeout.*": "for a deadline, set spec.type to SoftWithDeadline and spec.deadlineSeconds",
    r"namespace|node(name)?": "the topic names the node and the namespace",
}
_MEMORY = {r"mem.+|mem|ram.*|rss|workingset.*": "use stats.memory.workingSetBytes"}
_STATISTICS = {r"stats|statistics|usage": "put stats beside the pod's spec"}
_REMEDIES: Mapping[type, Mapping[str, str]] = {
    EvictionRequest: _REQUEST,
    EvictionRequestSpec: _REQUEST,
    Target: _REQUEST,
    PodTarget: _REQUEST,
    Report: {
        r"stat(e|us)|phase|result|succe.*|conditions|fail.*|error|done|finish.*|complete.*": (
            "to finish, set completionTime, and also failed if the work failed"
        )
    },
    OperatorCommand: {r"expir.*|duration.*|for|seconds|ttl.*|end.*": "for its end, set until"},
    Observation: {
        r"(node)?conditions?|.*pressure": "evictd derives conditions from signals, such as"
        " memory.available"
    },
    Pod: _MEMORY,
    PodSpec: _STATISTICS | {r"template": "list the pod itself, not its controller"},
    PodStatus: _STATISTICS,
    ContainerSpec: _STATISTICS,
    PodStatistics: _MEMORY,
    MemoryStatistics: {r"bytes|used.*|current|value": "use workingSetBytes"},
}
"""What to do instead, by type of object and a pattern of the normalized key."""


class UnknownField(Struct, frozen=True, kw_only=True):
    """A key that is not in the message's schema. `is_near_miss` means that it resembles one."""

    path: str
    advice: str
    is_near_miss: bool = False

    @property
    def notice(self) -> str:
        return f"unknown field {self.path} is ignored; {self.advice}"

    @property
    def problem(self) -> Problem:
        return Problem(field=self.path, reason=f"unknown field; {self.advice}")


def tolerates_unknown_fields(message: object) -> bool:
    """Return whether a hand-written message applies despite an unknown field.

    A message that could stop or start a workload is rejected, since the field may have been meant
    to prevent that. Other messages protect a workload, so rejecting them would be the greater risk.
    """
    match message:
        case EvictionRequest():
            return message.spec.intent == Intent.WITHDRAWN
        case OperatorCommand():
            return message.verb == "Hold"
    return not isinstance(message, Observation)


def suggest_remedy(message_type: type, struct: inspect.StructType, key: str, value: object) -> str:
    """Return the advice for an unknown field of `struct` that resembles no known one."""
    names = [field.encode_name for field in struct.fields]
    fallback = "docs/reference/mqtt-protocol.md describes the fields"
    if len(names) <= LISTED_FIELDS_MAX:
        listed = (name for name in names if name not in ("epoch", "rev"))
        fallback = f"the fields here are {', '.join(listed)}"
    return next(_list_remedies(message_type, struct.cls, key, value), fallback)


def _list_remedies(message_type: type, struct: type, key: str, value: object) -> Iterator[str]:
    for inner in islice(value, NESTED_KEYS_MAX) if isinstance(value, dict) else ():
        if problem := check_near_miss(message_type, inner[:KEY_LENGTH_MAX]):
            yield f"its {inner[:KEY_LENGTH_MAX]} is a {problem.reason}"
    word = normalize_key(key[:KEY_LENGTH_MAX])
    for pattern, remedy in _REMEDIES.get(struct, {}).items():
        if re.fullmatch(pattern, word):
            yield remedy
