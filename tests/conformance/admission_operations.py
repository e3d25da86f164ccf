"""Adapters for the API validation vectors (EvictionRequest files 13 to 16)."""

from collections.abc import Callable, Iterable, Mapping
from typing import Any

from tests.conformance import api_server
from tests.conformance.protocol_objects import decode, parse_pod, to_time, with_normalized_input

from evictd.core.protocol.constants import UPSTREAM
from evictd.messages.validation import fields
from evictd.messages.validation.declared_responders import declared_responder_problems
from evictd.messages.validation.problem import Problem
from evictd.rules.eviction_requests import validation
from evictd_schemas import Eviction, EvictionRequest, EvictionStatus

Given = Mapping[str, Any]


def validate_object(given: Given) -> dict[str, Any]:
    """Validate the creation, update or status write of an object."""
    check = _VALIDATORS[given["object"], given["verb"] == "status"]
    return _encode_errors(check(given["new"] or {}, given["old"]))


def validate_status(given: Given) -> dict[str, Any]:
    old, new = decode(given["old"], EvictionStatus), decode(given["new"], EvictionStatus)
    return _encode_errors(api_server.status_problems(old, new, to_time(given["now"] or 0)))


def check_reserved_domain(given: Given) -> dict[str, Any]:
    if not fields.has_reserved_domain(given["value"] or ""):
        return {"reserved": False}
    return {"reserved": True, "kind": "Invalid"}


def assert_same_errors(expected: Given, actual: Given) -> None:
    """Compare errors as a set of kinds and fields, ignoring the informational `rule` tag."""
    expected_errors = {(item["kind"], item["field"]) for item in expected["errors"]}
    actual_errors = {(item["kind"], item["field"]) for item in actual["errors"]}
    assert actual_errors == expected_errors


def _validate_request(new: Any, old: Any) -> Iterable[Problem]:
    previous = None if old is None else decode(old, EvictionRequest)
    return validation.request_problems(UPSTREAM, decode(new, EvictionRequest), previous)


def _validate_eviction(new: Any, old: Any) -> Iterable[Problem]:
    previous = None if old is None else decode(old, Eviction)
    return validation.eviction_problems(UPSTREAM, decode(new, Eviction), previous)


def _validate_pod(new: Any, old: Any) -> Iterable[Problem]:
    pod = parse_pod({"metadata": {"name": "p", "uid": "u"}, "spec": new})
    assert pod is not None
    previous = None
    if old is not None:
        before = parse_pod({"metadata": {"name": "p", "uid": "u"}, "spec": old})
        previous = () if before is None else before.eviction_responders
    in_group = pod.scheduling_group is not None
    return declared_responder_problems(pod.eviction_responders, previous, in_group=in_group)


def _validate_request_status(new: Any, old: Any) -> Iterable[Problem]:
    """Validate only conditions and generation. A request's conditions may revert to False."""
    before, after = decode(old or {}, EvictionStatus), decode(new, EvictionStatus)
    yield from api_server.condition_problems(after.conditions)
    yield from api_server.generation_problems(before.observed_generation, after.observed_generation)


def _validate_eviction_status(new: Any, old: Any) -> Iterable[Problem]:
    before, after = decode(old or {}, EvictionStatus), decode(new, EvictionStatus)
    return api_server.status_problems(before, after, to_time(0))


_VALIDATORS: dict[tuple[str, bool], Callable[[Any, Any], Iterable[Problem]]] = {
    ("EvictionRequest", False): _validate_request,
    ("Eviction", False): _validate_eviction,
    ("Pod", False): _validate_pod,
    ("EvictionRequest", True): _validate_request_status,
    ("Eviction", True): _validate_eviction_status,
}


def _encode_errors(problems: Iterable[Problem]) -> dict[str, Any]:
    return {"errors": [{"kind": item.code, "field": item.field} for item in problems]}


_OPERATIONS: dict[tuple[str, str], Callable[[Any], Any]] = {
    ("13-object-admission", ""): validate_object,
    ("14-eviction-status", ""): validate_status,
    ("15-reserved-domains", ""): check_reserved_domain,
    ("16-first-status-write-hardening", ""): validate_status,
}
OPERATIONS = {name: with_normalized_input(operation) for name, operation in _OPERATIONS.items()}
COMPARISONS = dict.fromkeys(
    ("13-object-admission", "14-eviction-status", "16-first-status-write-hardening"),
    assert_same_errors,
)
