"""Decode a JSON payload and report all of its structural errors.

msgspec stops at the first error and skips unknown fields. Payloads that evictd wrote need nothing
more. Any other payload is also walked field by field to collect every error, to find unknown
fields, and to expand the shorthand that hand-written observations may use.

A *safety field*, such as `dryRun`, changes what a message does, so a *near miss* of its name is an
error. *Hints* are the priority class and the evictd labels of a hand-written pod.
"""

import json
import re
import sys
from collections.abc import Iterable
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any
from uuid import NAMESPACE_URL, uuid5

import msgspec
from msgspec import inspect

from evictd.core.signals import quantities
from evictd.core.signals.quantities import fractional_bytes_problem
from evictd.core.type_info import type_info
from evictd.messages.validation import pod_manifests
from evictd.messages.validation.authorship import is_hand_published
from evictd.messages.validation.fields import EVICTION_UID_LOCATION, too_many
from evictd.messages.validation.json_syntax import explain_other_format
from evictd.messages.validation.kubernetes_fields import is_kubernetes_field, without_unused_fields
from evictd.messages.validation.misspelled_fields import suggest_field
from evictd.messages.validation.misspelled_safety_fields import check_near_miss, check_other_target
from evictd.messages.validation.problem import Problem
from evictd.messages.validation.protection_hints import CLASS_FIELD, LABEL_MARKER, apply_hints
from evictd.messages.validation.unknown_fields import UnknownField, suggest_remedy
from evictd_schemas import (
    Decision,
    Observation,
    OperatorCommand,
    Pod,
    Pressure,
    Registration,
    Report,
)
from evictd_schemas.common import Timestamp
from evictd_schemas.hand_written import NOT_AN_AMOUNT
from evictd_schemas.pod_manifest import KubernetesModel, PodObject
from evictd_schemas.values.worker_status import PresenceStatus

PODS_MAX = 10_000
"""Maximum pods per observation. The payload size limit would not allow many more."""
PROBLEMS_MAX = 100
"""The number of problems reported for one message."""
UNKNOWN_FIELDS_MAX = 100
"""The number of distinct unknown fields per message that are compared with the known ones."""

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_ERRORS = (msgspec.MsgspecError, UnicodeError, RecursionError)
_JSON = msgspec.json.Decoder(float_hook=float)
_SCALARS: dict[type, tuple[Any, object]] = {
    inspect.StrType: (str, ""),
    inspect.BoolType: (bool, False),
    inspect.IntType: (int, 0),
    inspect.FloatType: (float, 0),
    inspect.DateTimeType: (Timestamp, _EPOCH),
    inspect.AnyType: (Any, None),
}
"""The Python type of each scalar, and the placeholder that replaces an invalid value."""
_NUMBER_SHAPES = bytes.maketrans(b"123456789,[-", b"000000000:::")
"""Turns each digit into `0`, and each character that can precede a number's digits into `:`."""
_LONG_NUMBER = b":" + b"0" * len(str(quantities.AMOUNT_MAX))
_EXPONENT = re.compile(rb"e(?<=[0-9]e)\+?[0-9]+[,\]}]")  # A leading literal is found quickly.
_ZERO_FRACTION = re.compile(rb"\.0(?=[,\]}])")
_WITH_ESTIMATES = (Pressure, Decision)
"""Messages with computed floats, such as a forecast for a nearly flat trend, of any finite size."""
_MAP_KEY = re.compile(r"\[(?![0-9]+\])([^\]]*)\]")
_REQUIRED_FIELD_REMEDIES = {
    "evictionUid": EVICTION_UID_LOCATION,
    "signals": 'add one such as {"memory.available": {"available": "2Gi", "capacity": "4Gi"}}',
    "status": f"use one of {', '.join(PresenceStatus)}",
}


@dataclass(frozen=True, kw_only=True)
class Decoded:
    """The result of decoding one payload."""

    message: Any = None
    """With `problems`, this is None or contains placeholders and is only fit for validation."""
    problems: tuple[Problem, ...] = ()
    is_shorthand: bool = False
    """The payload is an observation that omits `node`, `time` or a `uid`, or uses quantities."""
    has_default_time: bool = False
    default_uids: frozenset[str] = frozenset()
    """The UIDs given to pods that had none."""
    invalid_paths: tuple[str, ...] = ()
    unknown_fields: tuple[UnknownField, ...] = ()
    """The fields that neither evictd nor Kubernetes knows."""
    notes: tuple[str, ...] = ()
    """Describes the labels and parts of a hand-written pod that have no effect."""

    def is_placeholder(self, field: str) -> bool:
        """Return whether `field` failed to decode, so that rules about its value do not apply."""
        return any(f"$.{field}.".startswith((f"{at}.", f"{at}[")) for at in self.invalid_paths)


def decode(message_type: type, payload: bytes, node: str, time: datetime = _EPOCH) -> Decoded:
    """Decode a payload without raising. `node` and `time` are the defaults of an observation."""
    strict_problems: tuple[Problem, ...] = ()
    try:
        message: Any = msgspec.json.decode(payload, type=message_type)
        if _is_encoding_of(message, payload) and not _needs_walk(message, payload):
            return Decoded(message=message)
    except _ERRORS as error:
        strict_problems = (_describe_error(error, payload),)

    # Walk through the document, to convert shorthand and to collect every problem.
    walker = _Walker(message_type, node, time)
    try:
        document = _JSON.decode(payload)
        # The walk would keep the worker busy for seconds, only to reject the message.
        if message_type is Observation and (count := _count_pods(document)) > PODS_MAX:
            return Decoded(problems=(too_many("pods", count, PODS_MAX),))
        document = walker.visit(type_info(message_type), document, "$")
        if strict_problems or walker.invalid_paths or walker.has_hints:
            message = msgspec.convert(document, message_type)
    except _TooManyProblemsError:
        return Decoded(problems=tuple(walker.problems))
    except _ERRORS as error:
        return Decoded(problems=(*walker.problems, _describe_error(error, payload)))

    return Decoded(
        message=message,
        # Shorthand always fails the strict decoding, so that error counts only without it.
        problems=tuple(walker.problems) or (() if walker.is_shorthand else strict_problems),
        is_shorthand=walker.is_shorthand,
        has_default_time=walker.has_default_time,
        default_uids=frozenset(walker.default_uids),
        invalid_paths=tuple(walker.invalid_paths),
        unknown_fields=tuple(walker.unknown_fields),
        notes=tuple(walker.notes),
    )


def is_json_object(text: bytes | str) -> bool:
    """Return whether the text is one valid JSON object."""
    try:
        return isinstance(msgspec.json.decode(text), dict)
    except _ERRORS:
        return False


def _count_pods(document: object) -> int:
    pods = document.get("pods") if isinstance(document, dict) else None
    return len(pods) if isinstance(pods, list) else 0


def _is_encoding_of(message: object, payload: bytes) -> bool:
    """Return whether a worker would encode the message this way, so that it needs no walk.

    A float field can hold an integer, which is encoded as `0` but decoded as `0.0`.
    """
    encoded = msgspec.json.encode(message)
    if encoded == payload:
        return True
    return _ZERO_FRACTION.sub(b"", encoded) == _ZERO_FRACTION.sub(b"", payload)


def _needs_walk(message: object, payload: bytes) -> bool:
    """Return whether a payload in a worker's encoding may still be invalid or incomplete."""
    is_by_hand = isinstance(message, Observation) and is_hand_published(message)
    return (is_by_hand and LABEL_MARKER in payload) or _may_be_out_of_range(message, payload)


def _may_be_out_of_range(message: object, payload: bytes) -> bool:
    """Search compact JSON for large numbers, but not for the digits inside an ID or a hash.

    Exponents are slow to find, so in observations they are left to `observation_problems`.
    """
    return _LONG_NUMBER in payload.translate(_NUMBER_SHAPES) or (
        not isinstance(message, Observation) and _EXPONENT.search(payload) is not None
    )


def _describe_error(error: Exception, payload: bytes) -> Problem:
    encoding = json.detect_encoding(payload)
    if encoding != "utf-8" and payload[:4].strip(b"\0"):
        name = "UTF-8 with a byte order mark (BOM)" if encoding == "utf-8-sig" else encoding.upper()
        return Problem(field="$", reason=f"the payload is {name}; use UTF-8 without a BOM")
    if isinstance(error, UnicodeError):
        return Problem(field="$", reason="the payload is not valid UTF-8; save it as UTF-8")
    if isinstance(error, RecursionError):
        return Problem(field="$", reason="nested too deeply")
    if not isinstance(error, msgspec.ValidationError) and (remedy := explain_other_format(payload)):
        return Problem(field="$", reason=remedy)
    text, _, path = str(error).partition(" - at `")
    return Problem(field=path.rstrip("`") or "$", reason=text)


class _TooManyProblemsError(Exception):
    """Aborts the validation of a JSON payload once `PROBLEMS_MAX` errors have been found."""


class _OutOfRangeError(ValueError):
    """A number would overflow in arithmetic or in storage."""


class _Walker:
    """Rebuilds a JSON document so that it matches a type, recording each mismatch."""

    def __init__(self, message_type: type, node: str, time: datetime) -> None:
        self._message_type = message_type
        self._observation_defaults = {"node": node, "time": time}
        self.problems: list[Problem] = []
        self.invalid_paths: list[str] = []
        self.default_uids: set[str] = set()
        self.is_shorthand = False
        self.has_default_time = False
        self.unknown_fields: list[UnknownField] = []
        self.notes: list[str] = []
        self.has_hints = False
        """A pod's manifest, priority class or labels have changed its fields."""
        self._reads_hints = False
        self._noted: set[tuple[type, str]] = set()

    def visit(self, expected: inspect.Type, value: Any, path: str) -> Any:
        """Convert a JSON value to the expected type, or record an error and return a placeholder.

        In observations, this also parses quantities such as `400Mi` and fills in omitted fields.
        """
        if value is None and isinstance(expected, inspect.UnionType) and expected.includes_none:
            return None
        expected = _unwrap(expected)
        try:
            return self._convert(expected, value, path)
        except (msgspec.ValidationError, ValueError) as error:
            self.invalid_paths.append(path)
            if isinstance(error, _OutOfRangeError):  # named like the fields in other range errors
                path = _MAP_KEY.sub(r".\1", path).removeprefix("$.")
            self._report(path, f"{error}{_suggest_value(expected, value)}")
            return _placeholder(expected)

    def _convert(self, expected: inspect.Type, value: Any, path: str) -> Any:
        match expected:
            case inspect.StructType(fields=fields) if isinstance(value, str | int | float):
                names = ", ".join(field.encode_name for field in fields[:3])
                raise ValueError(f"Expected `object` with fields such as {names}")
            case inspect.StructType():
                return self._visit_struct(expected, msgspec.convert(value, dict), path)
            case inspect.DictType(value_type=inner):
                entries = msgspec.convert(value, dict).items()
                return {key: self.visit(inner, one, f"{path}[{key[:253]}]") for key, one in entries}
            case inspect.CollectionType(item_type=inner):
                items = enumerate(msgspec.convert(value, list))
                return [self.visit(inner, one, f"{path}[{index}]") for index, one in items]
            case inspect.IntType() | inspect.FloatType():
                if isinstance(value, str) and self._allows_quantity(path):
                    self.is_shorthand = True
                    value = _parse_quantity(value, is_cpu=path.endswith("[cpu]"))
                if type(value) in (int, float):
                    self._check_range(value)
                if type(value) is int:
                    return value
        return msgspec.convert(value, _SCALARS[type(expected)][0])

    def _check_range(self, value: float) -> None:
        is_estimate = self._message_type in _WITH_ESTIMATES and isinstance(value, float)
        if abs(value) > (sys.float_info.max if is_estimate else quantities.AMOUNT_MAX):
            raise _OutOfRangeError(f"the absolute value must not exceed {quantities.AMOUNT_MAX}")

    def _allows_quantity(self, path: str) -> bool:
        return self._message_type is Observation and not NOT_AN_AMOUNT.search(path)

    def _visit_struct(self, expected: inspect.StructType, value: dict[str, Any], path: str) -> Any:
        if expected.cls is Observation:  # as in `is_hand_published`
            self._reads_hints = value.get("bootId") is None and value.get("intervalSeconds") is None
        elif expected.cls is Pod and self._reads_hints:
            value = self._read_manifest(value | self._read_hints(value, path), path)
            value.pop(CLASS_FIELD, None)
        elif issubclass(expected.cls, KubernetesModel):
            value = without_unused_fields(expected, pod_manifests.without_nulls(value))

        remaining = value | self._defaults(expected.cls, value, path)
        result = {}
        for field in expected.fields:
            name = field.encode_name
            if name in remaining:
                result[name] = self.visit(field.type, remaining.pop(name), f"{path}.{name}")
            elif field.required:
                self.invalid_paths.append(f"{path}.{name}")
                self._report(path, self._describe_missing(name, path))
                result[name] = _placeholder(field.type)

        for key in remaining:
            self._check_unknown(expected, value, key, path)
        return result

    def _describe_missing(self, name: str, path: str) -> str:
        is_input = self._message_type in (Observation, Report, Registration)
        remedy = _REQUIRED_FIELD_REMEDIES.get(name) if is_input and path == "$" else None
        return f"Object missing required field `{name}`" + (f"; {remedy}" if remedy else "")

    def _read_manifest(self, pod: dict[str, Any], path: str) -> dict[str, Any]:
        if not (sections := pod_manifests.find_sections(pod)):
            return pod
        self.has_hints = True
        self.is_shorthand |= any(pod.get(name) is None for name in pod_manifests.IDENTITY_FIELDS)
        manifest = self.visit(type_info(PodObject), pod_manifests.complete_manifest(sections), path)
        self._note_pod(pod_manifests.describe_replaced_fields(manifest, pod), path)
        return pod_manifests.merge_manifest(manifest, pod)

    def _read_hints(self, pod: dict[str, Any], path: str) -> dict[str, Any]:
        changes, notes = apply_hints(pod)
        self.has_hints |= bool(changes)
        self._note_pod(notes, path)
        return changes

    def _note_pod(self, notes: Iterable[str], path: str) -> None:
        for note in notes:
            if self._is_first_note(Pod, note):
                self.notes.append(f"{path.removeprefix('$.')}: {note}")

    def _check_unknown(
        self, struct: inspect.StructType, fields: dict[str, Any], key: str, path: str
    ) -> None:
        """Report a near miss of a safety field, or note another unknown field once per type."""
        field = f"{path}.{key[:80]}"
        value = fields[key]
        if is_kubernetes_field(struct.cls, key, value):
            return

        problem = check_near_miss(self._message_type, key)
        if problem is None and struct.cls is OperatorCommand and fields.get("target") is None:
            problem = check_other_target(key, value)
        if problem is not None:
            self._report(field, problem.reason, problem.code)
        elif self._is_first_note(struct.cls, key) or not self.unknown_fields:
            intended = suggest_field(struct, fields, key, value)
            remedy = suggest_remedy(self._message_type, struct, key, value)
            unknown = UnknownField(
                path=field.removeprefix("$."),
                advice=remedy if intended is None else f"did you mean {intended}?",
                is_near_miss=intended is not None,
            )
            self.unknown_fields.append(unknown)

    def _is_first_note(self, struct: type, subject: str) -> bool:
        if (struct, subject) in self._noted or len(self._noted) >= UNKNOWN_FIELDS_MAX:
            return False
        self._noted.add((struct, subject))
        return True

    def _defaults(self, struct: type, value: dict[str, Any], path: str) -> dict[str, Any]:
        defaults: dict[str, Any] = {}
        if struct is Observation:
            known = self._observation_defaults
            defaults = {name: known[name] for name in known if value.get(name) is None}
            self.has_default_time = "time" in defaults
        elif struct is Pod and self._message_type is Observation and value.get("uid") is None:
            defaults = {"uid": str(uuid5(NAMESPACE_URL, path))}
            self.default_uids.add(defaults["uid"])
        self.is_shorthand |= bool(defaults)
        return defaults

    def _report(self, path: str, reason: str, code: str = "") -> None:
        """Record a problem. As in msgspec's errors, the field shows map keys as `[...]`."""
        if keys := _MAP_KEY.findall(path):
            reason = f"{reason} (in {', '.join(keys)})"
        self.problems.append(Problem(field=_MAP_KEY.sub("[...]", path), reason=reason, code=code))
        if len(self.problems) >= PROBLEMS_MAX:
            raise _TooManyProblemsError


def _suggest_value(expected: inspect.Type, value: object) -> str:
    """Return a clause that says what to write instead of an invalid value, or nothing."""
    if isinstance(expected, inspect.DateTimeType):
        return "; write a time with its zone, such as 2030-01-31T12:00:00Z"
    if isinstance(expected, inspect.CollectionType) and isinstance(value, dict):
        is_kubernetes_list = isinstance(value.get("items"), list)
        return "; use the array in its `items`" if is_kubernetes_list else "; list objects in [ ]"
    return ""


def _unwrap(expected: inspect.Type) -> inspect.Type:
    """Strip annotations and `| None`. Any other union is an amount, and becomes `float`."""
    if isinstance(expected, inspect.Metadata):
        return _unwrap(expected.type)
    if isinstance(expected, inspect.UnionType):
        first, *others = (one for one in expected.types if not isinstance(one, inspect.NoneType))
        return inspect.FloatType() if others else _unwrap(first)
    return expected


def _placeholder(expected: inspect.Type) -> object:
    match _unwrap(expected):
        case inspect.StructType(fields=fields):
            return {one.encode_name: _placeholder(one.type) for one in fields if one.required}
        case inspect.DictType():
            return {}
        case inspect.CollectionType():
            return []
        case scalar:
            return _SCALARS[type(scalar)][1]


def _parse_quantity(text: str, *, is_cpu: bool) -> int | float:
    """Convert a Kubernetes quantity to a number. Raises `ValueError`."""
    invalid = ValueError(f"{text[:80]!r} is not a number or a quantity such as 400Mi or 2G")
    if not re.match(r"[+-]?\.?[0-9]", text):  # Kubernetes reads a bare suffix as zero.
        raise invalid
    try:
        quantity = quantities.parse_quantity(text)
    except quantities.QuantityError as error:
        raise invalid from error

    if quantity.value is None:
        raise ValueError(f"{text[:80]!r} does not fit in 64 bits")
    if quantity.exact != quantity.value and (is_cpu or text[-1].isdigit()):
        return float(quantity.exact)
    if not is_cpu and (problem := fractional_bytes_problem(text)):
        raise ValueError(problem)
    return quantity.value
