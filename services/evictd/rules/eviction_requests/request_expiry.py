"""Expire the requests whose `expirationTime` has passed.

Extension: an upstream request lasts until its requester withdraws it. An expired request counts as
withdrawn. The controller shifts its own deadlines when the wall clock jumps. An expiration time is
set by the requester, so it is never shifted.
"""

from collections.abc import Iterator
from datetime import datetime

from evictd.core import structs
from evictd.core.compiled_config import ControllerRules
from evictd.core.time import Now, add_seconds, in_utc
from evictd.rules.eviction_requests.conditions import failure_reason, has_eviction_intent
from evictd.rules.eviction_requests.heartbeat_deadlines import enforcement_start
from evictd.rules.eviction_requests.responders import active_responder_status
from evictd.rules.eviction_requests.state import (
    ReceivedRequest,
    TargetState,
    evictions_of_kind,
    find_own_eviction,
    find_running,
    with_request,
)
from evictd_schemas import Eviction
from evictd_schemas.values.eviction import DEFAULT_RESPONDER, ConditionReason

REPORT_DELAY_SECONDS = 2.0
"""Time for the built-in responder to report a stop that it began just before the expiration."""


def expire_requests(rules: ControllerRules, state: TargetState, now: Now) -> TargetState:
    """Mark the target's requests that have expired."""
    for tracked, time in _list_expiring(rules, state, now):
        if now.utc >= time or _has_expired_status(tracked):
            state = with_request(state, structs.replace(tracked, expired=True))
    return state


def next_expiration_time(rules: ControllerRules, state: TargetState, now: Now) -> datetime | None:
    """Return when the target's next request or its Eviction expires, if any does."""
    times = [time for _, time in _list_expiring(rules, state, now)]

    running = find_running(evictions_of_kind(state, is_dry=False))
    eviction_expiry = None if running is None else _eviction_expiry(rules, running, now)
    if eviction_expiry is not None and eviction_expiry > now.utc:
        times.append(eviction_expiry)
    return min(times, default=None)


def has_eviction_expired(rules: ControllerRules, eviction: Eviction, now: Now) -> bool:
    """Return whether the Eviction's last requests have expired, or would have if not withdrawn."""
    time = _eviction_expiry(rules, eviction, now)
    return time is not None and now.utc >= time


def _eviction_expiry(rules: ControllerRules, eviction: Eviction, now: Now) -> datetime | None:
    expiration = eviction.status.expiration_time
    if expiration is None:
        return None
    return _effective_time(rules, eviction, expiration, now)


def _has_expired_status(tracked: ReceivedRequest) -> bool:
    """Return whether the request expired before a journal loss, whatever the clock says now."""
    status = tracked.status
    is_current = status.observed_generation == status.generation
    return is_current and failure_reason(status.conditions) == ConditionReason.EXPIRED


def _list_expiring(
    rules: ControllerRules, state: TargetState, now: Now
) -> Iterator[tuple[ReceivedRequest, datetime]]:
    """Yield each request that will expire, and when."""
    for tracked in state.requests:
        expiration = tracked.request.spec.expiration_time
        if expiration is None or tracked.expired or not has_eviction_intent(tracked.request):
            continue
        eviction = find_own_eviction(state, tracked)
        yield tracked, _effective_time(rules, eviction, expiration, now)


def _effective_time(
    rules: ControllerRules,
    eviction: Eviction | None,
    expiration: datetime,
    now: Now,
) -> datetime:
    """Return when an expiration takes effect.

    An Active built-in responder may have begun the stop just before the expiration. The controller
    waits for its report, because a request whose workload is being stopped must not be reported as
    expired.
    """
    time = in_utc(expiration)
    active = None if eviction is None else active_responder_status(eviction.status)
    if active is not None and active.name == DEFAULT_RESPONDER:
        return max(add_seconds(time, REPORT_DELAY_SECONDS), enforcement_start(rules, now))
    return time
