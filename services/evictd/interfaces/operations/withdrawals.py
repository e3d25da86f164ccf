"""Find an operator's eviction requests, withdraw them, and report whether the stop continues.

A requester withdraws a request by clearing its retained message. The stop continues if another
requester still wants it, or if a responder has passed its *point of no return*, after which the
eviction cannot be canceled.
"""

from collections.abc import Iterator
from datetime import UTC, datetime

import anyio
from msgspec import Struct

from evictd.client import Cache, CacheEntry
from evictd.core.errors import InputError
from evictd.core.protocol.constants import CLI_PARTICIPANT
from evictd.core.text.plain_words import name_participants
from evictd.core.workloads.identity import service_key
from evictd.core.workloads.names import qualified_name
from evictd.interfaces.operations.eviction_requests import CLEAR_TIMEOUT_SECONDS, find_eviction
from evictd.interfaces.operations.name_lookup import (
    find_one,
    list_known_pods,
    request_names,
    resolve_name,
)
from evictd.interfaces.views.health.node_health import explain_unresponsive
from evictd.interfaces.views.resources.evictions import get_request_status, target_of
from evictd.rules.eviction_requests.conditions import (
    has_eviction_intent,
    is_condition_true,
    is_eviction_finished,
    is_request_finished,
)
from evictd.rules.eviction_requests.responders import is_past_point_of_no_return
from evictd_schemas import (
    Eviction,
    EvictionRequest,
    EvictionRequestSpec,
    Pod,
    RequestStatus,
    topics,
)
from evictd_schemas.values.eviction import DEFAULT_RESPONDER, Intent, RequestConditionType

POLL_SECONDS = 0.1


class WithdrawalResult(Struct, frozen=True, rename="camel"):
    """The effect of a withdrawal. `stop_continues` is None if the node has not confirmed it."""

    message: str
    stop_continues: bool | None


def clear_request(cache: Cache, request: CacheEntry[EvictionRequest]) -> None:
    cache.clear(topics.REQUEST, request.parsed_topic.node, **request.parsed_topic.names)


async def withdraw_request(cache: Cache, request: CacheEntry[EvictionRequest]) -> WithdrawalResult:
    """Clear a request, and wait briefly for the controller to show the effect."""
    node, status = request.parsed_topic.node, get_request_status(cache, request)
    clear_request(cache, request)
    if status is not None and is_request_finished(status.conditions):
        is_evicted = is_condition_true(status.conditions, RequestConditionType.TARGET_EVICTED)
        text = f"{target_of(request)} was evicted" if is_evicted else "it stopped nothing"
        return WithdrawalResult(f"the request had already ended: {text}", stop_continues=False)
    problem = explain_unresponsive(cache, node, topics.Role.CONTROLLER, datetime.now(UTC))
    with anyio.move_on_after(CLEAR_TIMEOUT_SECONDS):
        while status is not None and not cache.is_bridge_down(node):
            await anyio.sleep(POLL_SECONDS)
            is_confirmed = get_request_status(cache, request) is None
            if is_confirmed and (result := _assess(cache, request, status)):
                return result
    text = f"{node} has not confirmed the withdrawal, so a stop may still continue"
    return WithdrawalResult(f"{text}: {problem}" if problem else text, stop_continues=None)


def _assess(
    cache: Cache, request: CacheEntry[EvictionRequest], status: RequestStatus
) -> WithdrawalResult | None:
    """Return the effect of a confirmed withdrawal, or None while the Eviction does not show it."""
    name, eviction = target_of(request), find_eviction(cache, request.parsed_topic.node, status)
    why = "" if eviction is None else _explain_too_late(cache, eviction)
    if not why and (others := _list_other_requesters(cache, request)):
        why = f"it is also requested by {name_participants(others)}"
    if why:
        return WithdrawalResult(f"the eviction of {name} continues: {why}", stop_continues=True)
    if eviction and not (
        eviction.status.dry_run or is_eviction_finished(eviction.status.conditions)
    ):
        return None
    return WithdrawalResult(f"the eviction is canceled; {name} keeps running", stop_continues=False)


def _explain_too_late(cache: Cache, eviction: Eviction) -> str:
    """Say why an Eviction can no longer be canceled; empty if it can.

    The built-in responder's report is read directly. It may have been sent at the same time as the
    withdrawal, and so be missing from the Eviction.
    """
    status, metadata = eviction.status, eviction.metadata
    if is_condition_true(status.conditions, RequestConditionType.TARGET_EVICTED):
        return "it has just exited"
    levels = {"namespace": metadata.namespace, "name": metadata.name}
    report = cache.get(topics.REPORT, status.node, **levels, **topics.levels(DEFAULT_RESPONDER))
    committed = [entry.name for entry in status.responders if entry.point_of_no_return]
    has_signalled = report and report.eviction_uid == metadata.uid and report.point_of_no_return
    if has_signalled or DEFAULT_RESPONDER in committed:
        return "it has already been told to stop"
    if is_past_point_of_no_return(status) and not is_eviction_finished(status.conditions):
        return f"responder {committed[0]} has passed its point of no return"
    return ""


def _list_other_requesters(cache: Cache, request: CacheEntry[EvictionRequest]) -> list[str]:
    requesters = (
        other.parsed_topic.participant
        for other in _list_requests(cache)
        if (other.parsed_topic.node, other.message.spec.target)
        == (request.parsed_topic.node, request.message.spec.target)
        and other.topic != request.topic
        and has_eviction_intent(other.message)
        and not (other.message.spec.dry_run or _is_finished(cache, other))
    )
    return sorted(set(requesters))


def _is_finished(cache: Cache, request: CacheEntry[EvictionRequest]) -> bool:
    status = get_request_status(cache, request)
    return status is not None and is_request_finished(status.conditions)


def _list_requests(cache: Cache) -> Iterator[CacheEntry[EvictionRequest]]:
    """Yield all requests, including those that the broker has lost in a crash.

    The controller still acts on a lost request and publishes its status, from which it is rebuilt.
    """
    yield from cache.objects(topics.REQUEST)
    for entry in cache.objects(topics.REQUEST_STATUS):
        node, names = entry.parsed_topic.node, entry.parsed_topic.names
        eviction = find_eviction(cache, node, entry.message)
        if eviction is not None and cache.get(topics.REQUEST, node, **names) is None:
            spec = EvictionRequestSpec(
                target=eviction.spec.target, intent=Intent.EVICTION, dry_run=eviction.status.dry_run
            )
            topic = topics.REQUEST.at(node, **names)
            if (parsed := topics.parse(topic)) is not None:
                yield CacheEntry(
                    topic=topic,
                    parsed_topic=parsed,
                    message=EvictionRequest(spec=spec),
                    payload=b"",
                )


def list_own_requests(cache: Cache, requester: str) -> Iterator[CacheEntry[EvictionRequest]]:
    """Yield the eviction requests of one requester."""
    for entry in _list_requests(cache):
        if entry.parsed_topic.participant == requester:
            yield entry


def list_finished_requests(
    cache: Cache, requester: str = CLI_PARTICIPANT
) -> Iterator[CacheEntry[EvictionRequest]]:
    """Yield a requester's eviction requests that have a final status."""
    for entry in list_own_requests(cache, requester):
        if _is_finished(cache, entry):
            yield entry


def find_own_request(
    cache: Cache, name: str, requester: str = CLI_PARTICIPANT
) -> CacheEntry[EvictionRequest]:
    """Find a requester's request by name, preferring a pending one to a finished one.

    Raises `NotFoundError`, or `InputError` if the request belongs to another requester.
    """
    requests = [*list_own_requests(cache, requester)]
    if not any(name in request_names(entry) for entry in requests):
        name = _find_requested_replica(cache, name, requests) or resolve_name(cache, name)
    matches = [entry for entry in requests if name in request_names(entry)]
    if not matches:
        for entry in cache.objects(topics.REQUEST):
            if name in request_names(entry):
                owner = entry.parsed_topic.participant
                raise InputError(f"{name} can only be withdrawn by its requester, {owner}")
    finished = {entry.topic for entry in list_finished_requests(cache, requester)}
    pending = [entry for entry in matches if entry.topic not in finished]
    kind = "CLI request" if requester == CLI_PARTICIPANT else "request"
    return find_one(kind, name, pending or requests, request_names, cache)


def _find_requested_replica(
    cache: Cache, service: str, requests: list[CacheEntry[EvictionRequest]]
) -> str | None:
    """Return a service's only replica with a pending request, as during a restart, or None."""
    targets = {target_of(entry) for entry in requests if not _is_finished(cache, entry)}
    names = targets.intersection(
        qualified_name(pod)
        for _, pod in list_known_pods(cache)
        if isinstance(pod, Pod) and service in (pod.service, service_key(pod))
    )
    return names.pop() if len(names) == 1 else None
