"""Adapters for the imperative eviction responder's vectors (EvictionRequest files 17 and 18)."""

from collections.abc import Callable, Mapping
from typing import Any

from tests.conformance.protocol_objects import (
    decode,
    parse_pod,
    to_int_if_whole,
    to_optional_time,
    to_seconds,
    to_time,
    with_normalized_input,
)

from evictd.core.backoff import doubled_seconds
from evictd.rules.eviction_requests import kubernetes_default_responder
from evictd.rules.eviction_requests.kubernetes_default_responder import EvictionResponse, SyncResult
from evictd_schemas import Eviction, ResponderStatus

Given = Mapping[str, Any]


def run_sync(given: Given) -> dict[str, Any]:
    """Reconcile once, supplying the case's Eviction API response if the responder calls the API."""
    eviction, now = decode(given["eviction"], Eviction), to_time(given["now"] or 0)
    last_attempt = to_optional_time(given["lastAttempt"])
    result = kubernetes_default_responder.sync_eviction(
        eviction, parse_pod(given["pod"]), last_attempt, now
    )
    called = result.call
    if called:
        result = kubernetes_default_responder.handle_response(
            eviction, _parse_response(given["evictCall"] or {}), now
        )
    return {"evictCalled": called, **_encode_result(result)}


def _parse_response(given: Given) -> EvictionResponse:
    return EvictionResponse(
        accepted=bool(given.get("ok")),
        error=given.get("error", ""),
        retry_after_seconds=given.get("retryAfterSeconds", 0),
    )


def _encode_result(result: SyncResult) -> dict[str, Any]:
    requeue_seconds = result.requeue_seconds
    return {
        "write": None if result.write is None else _encode_status(result.write),
        "requeueAfter": None if requeue_seconds is None else to_int_if_whole(requeue_seconds),
    }


def _encode_status(status: ResponderStatus) -> dict[str, Any]:
    """Convert a responder status to vector format, omitting unset timestamps."""
    times = {
        "startTime": status.start_time,
        "heartbeatTime": status.heartbeat_time,
        "expectedCompletionTime": status.expected_completion_time,
        "completionTime": status.completion_time,
    }
    offsets = {name: to_seconds(time) for name, time in times.items() if time is not None}
    return {"name": status.name, **offsets, "message": status.message}


def compute_backoff(given: Given) -> dict[str, Any]:
    base, maximum, exponent = (given[name] or 0 for name in ("base", "max", "exponent"))
    return {"seconds": to_int_if_whole(doubled_seconds(base, maximum, exponent))}


def check_responder_role(given: Given) -> dict[str, Any]:
    return {"value": kubernetes_default_responder.is_assigned(decode(given["eviction"], Eviction))}


def check_label_change(given: Given) -> dict[str, Any]:
    """Check only the decoding of labels: evictd reconciles every update, so it has no filter."""
    old, new = (decode(given[name], Eviction).metadata.labels for name in ("old", "new"))
    return {"value": old.get(given["key"]) != new.get(given["key"])}


def parse_attempts(given: Given) -> dict[str, Any]:
    return {"value": kubernetes_default_responder.parse_attempts(given["message"] or "")}


def copy_status(given: Given) -> dict[str, Any]:
    """Decode a responder status and encode it again."""
    return {"status": _encode_status(decode(given["status"], ResponderStatus))}


def run_attempt_cache(given: Given) -> dict[str, Any]:
    """Model the cache of last attempt times by pod UID, which the responder's caller must keep."""
    attempt_times: dict[str, float] = {}
    reads: list[float | None] = []
    for step in given["ops"] or ():
        match step:
            case {"set": uid, "at": seconds}:
                attempt_times[uid] = seconds
            case {"get": uid}:
                reads.append(attempt_times.get(uid))
            case {"remove": uid}:
                attempt_times.pop(uid, None)
            case _:
                raise ValueError(f"unknown cache operation {step!r}; expected set, get or remove")
    return {"reads": reads}


_UTILITIES: dict[str, Callable[[Given], dict[str, Any]]] = {
    "backoff": compute_backoff,
    "concernsMe": check_responder_role,
    "labelChanged": check_label_change,
    "attempts": parse_attempts,
    "copyStatus": copy_status,
    "lastAttempts": run_attempt_cache,
}

OPERATIONS = {
    ("18-imperative-sync", ""): with_normalized_input(run_sync),
    **{
        ("17-imperative-utils", name): with_normalized_input(call)
        for name, call in _UTILITIES.items()
    },
}
