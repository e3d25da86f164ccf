"""Build Kubernetes-style field errors, and validate names and UIDs."""

import re
from collections.abc import Iterator
from enum import StrEnum

from evictd.messages.validation.problem import Problem
from evictd_schemas.topics import segment_problem

DOMAIN_LENGTH_MAX = 253
KEY_LENGTH_MAX = 63
RESERVED_DOMAINS = ("k8s.io", "kubernetes.io")
REPLACE_REQUEST = "delete the request with an empty retained message, or use another request name"
"""The remedy for a change that an existing request does not allow."""
EVICTION_UID_LOCATION = (
    "copy it from metadata.uid of the Eviction, whose topic is the part before /responders/"
)
_LABEL = r"[a-z0-9](?:[-a-z0-9]*[a-z0-9])?"
_DOMAIN = re.compile(rf"{_LABEL}(?:\.{_LABEL})*")
_KEY = re.compile(r"[A-Za-z0-9](?:[-A-Za-z0-9_.]*[A-Za-z0-9])?")
_UUID = re.compile(r"[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}")


class ErrorKind(StrEnum):
    """The category of a field error, published as the problem's `code`."""

    REQUIRED = "Required"
    INVALID = "Invalid"
    NOT_SUPPORTED = "NotSupported"
    DUPLICATE = "Duplicate"
    TOO_MANY = "TooMany"
    TOO_LONG = "TooLong"
    FORBIDDEN = "Forbidden"


def required(field: str, remedy: str = "") -> Problem:
    reason = f"field is required; {remedy}" if remedy else "field is required"
    return Problem(field=field, reason=reason, code=ErrorKind.REQUIRED)


def invalid(field: str, reason: str) -> Problem:
    return Problem(field=field, reason=reason, code=ErrorKind.INVALID)


def immutable(field: str) -> Problem:
    return invalid(field, f"field is immutable; {REPLACE_REQUEST}")


def not_supported(field: str, value: str, known: type[StrEnum]) -> Problem:
    """Return the error for a value that is not a member of the enum `known`."""
    choices = ", ".join(known)
    reason = f"{value[:80]!r} is not one of {choices}"
    return Problem(field=field, reason=reason, code=ErrorKind.NOT_SUPPORTED)


def duplicate(field: str, name: str) -> Problem:
    """Return the error for a list entry that repeats an earlier name."""
    return Problem(
        field=field, reason=f"{name[:80]!r} is listed more than once", code=ErrorKind.DUPLICATE
    )


def too_many(field: str, count: int, maximum: int) -> Problem:
    reason = f"{count} entries exceed the limit of {maximum}"
    return Problem(field=field, reason=reason, code=ErrorKind.TOO_MANY)


def too_long(field: str, length: int, maximum: int, unit: str = "characters") -> Problem:
    reason = f"{length} {unit} exceed the limit of {maximum}"
    return Problem(field=field, reason=reason, code=ErrorKind.TOO_LONG)


def forbidden(field: str, reason: str) -> Problem:
    """Return the error for a field that may not be set in the current circumstances."""
    return Problem(field=field, reason=reason, code=ErrorKind.FORBIDDEN)


def is_dns_subdomain(name: str) -> bool:
    """Return whether a name is lower-case DNS labels joined by dots, at most 253 characters."""
    return len(name) <= DOMAIN_LENGTH_MAX and _DOMAIN.fullmatch(name) is not None


def is_key_name(name: str) -> bool:
    """Return whether a name is valid as the `key` in `domain/key`, like a Kubernetes label name."""
    return len(name) <= KEY_LENGTH_MAX and _KEY.fullmatch(name) is not None


def is_prefixed_key(name: str) -> bool:
    """Return whether a name has the form `domain/key`, with exactly one slash."""
    domain, slash, key = name.partition("/")
    return slash == "/" and is_dns_subdomain(domain) and is_key_name(key)


def has_reserved_domain(name: str) -> bool:
    """Return whether a name is in a Kubernetes domain, ignoring case, spaces and trailing dots."""
    domain = name.partition("/")[0].lower().strip().rstrip(".")
    return any(domain == suffix or domain.endswith(f".{suffix}") for suffix in RESERVED_DOMAINS)


def name_problems(field: str, name: str, *, dns: bool) -> Iterator[Problem]:
    """Validate an object or pod name as a DNS subdomain if `dns`, otherwise as a topic level."""
    if not name:
        yield required(field)
    elif dns:
        if not is_dns_subdomain(name):
            yield invalid(field, f"{name[:80]!r} is not a DNS subdomain of at most 253 characters")
    elif (problem := segment_problem(name)) is not None:
        yield invalid(field, f"{name[:80]!r}: {problem}")


def uid_problems(field: str, value: str) -> Iterator[Problem]:
    """Validate that a UID is a lower-case UUID."""
    if not value:
        yield required(field)
    elif _UUID.fullmatch(value) is None:
        yield invalid(field, f"{value[:80]!r} is not a lower-case UUID")


def participant_problems(field: str, name: str, *, outsider: bool) -> Iterator[Problem]:
    """Validate a requester or responder name. With `outsider`, reject Kubernetes domains too."""
    if not name:
        yield required(field, "use a domain-prefixed name such as acme.io/drain")
        return
    if not is_prefixed_key(name):
        yield invalid(field, f"{name[:80]!r} is not a domain-prefixed name such as acme.io/drain")
    if outsider and has_reserved_domain(name):
        yield invalid(field, f"the domain of {name[:80]!r} is reserved for Kubernetes")


def enum_problems(field: str, value: str, known: type[StrEnum]) -> Iterator[Problem]:
    """Validate that a required value is a member of the enum `known`."""
    if not value:
        yield required(field, f"use one of {', '.join(known)}")
    elif value not in set(known):
        yield not_supported(field, value, known)
