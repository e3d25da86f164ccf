"""Compute responder deadlines and the next time that a target must be reconciled.

Deadlines derive from stored timestamps, so a controller restart does not reset them. As upstream,
heartbeats can extend an activation without limit, and `expectedCompletionTime` decides nothing.

A *target* is the pod that is being evicted, and an *activation* is one responder's turn. A
responder is *lost* once the broker has published its MQTT last will. `state.run` is the
controller's bookkeeping for the responders. `state.over` means that the target no longer runs: it
is `gone`, or still listed in a terminal phase.
"""

from collections.abc import Iterator
from datetime import datetime, timedelta

from evictd.core import structs
from evictd.core.compiled_config import ControllerRules
from evictd.core.protocol.constants import HEARTBEAT_SECONDS
from evictd.core.time import Now, add_seconds
from evictd.core.workloads.pods import DEFAULT_GRACE_SECONDS
from evictd.rules.eviction_requests import targets
from evictd.rules.eviction_requests.garbage_collection import deletion_times, expiry_times
from evictd.rules.eviction_requests.progress_report_merging import last_heartbeat, next_flush_time
from evictd.rules.eviction_requests.request_sync import backoff_end, select_relevant_eviction
from evictd.rules.eviction_requests.responders import (
    DEFAULT_DEADLINES,
    Deadline,
    ResponderDeadlines,
    activation_deadline,
    active_responder_status,
    final_report_deadline,
)
from evictd.rules.eviction_requests.state import (
    TargetState,
    evictions_of_kind,
    find_running,
    standing_requests,
    with_eviction_intent,
)
from evictd_schemas import Eviction, ResponderStatus
from evictd_schemas.values.eviction import DEFAULT_RESPONDER, InterruptionReason

RECONNECT_TIMEOUT_SECONDS = 10.0
"""How long a responder has to reconnect after its MQTT last will before it is interrupted."""
CONFIRMATION_TIMEOUT_SECONDS = 30.0
"""How long to wait for an observation of the target after the last responder completes."""
SNAPSHOT_GRACE_SECONDS = 10.0
"""Responder deadlines are not enforced until this long after all retained messages arrived."""
STALE_HEARTBEATS = 2
"""Missed heartbeats after which `ResponderStale` is emitted. The responder stays Active."""


def responder_deadlines(state: TargetState, name: str) -> ResponderDeadlines:
    """Return a responder's start and heartbeat deadlines, as fixed when the chain was built."""
    return state.run.terms.get(name, DEFAULT_DEADLINES)


def effective_deadline(
    rules: ControllerRules, state: TargetState, eviction: Eviction, now: Now, entry: ResponderStatus
) -> Deadline:
    """Return when, and for what reason, the Active responder will be interrupted.

    The published deadline applies unless a newer heartbeat has not been published yet.
    """
    heartbeat = state.run.heartbeat_times.get(entry.name)
    is_unpublished = heartbeat is not None and heartbeat != entry.heartbeat_time
    if is_unpublished:
        entry = structs.replace(entry, heartbeat_time=heartbeat)

    is_dry = eviction.status.dry_run
    deadline = activation_deadline(entry, responder_deadlines(state, entry.name), is_dry=is_dry)
    if entry.deadline_time is not None and not is_unpublished:
        deadline = structs.replace(deadline, time=entry.deadline_time)

    # Unlike upstream, heartbeats pass through the controller. Those that were sent during its own
    # outage get time to arrive.
    is_builtin_dry_run = is_dry and entry.name == DEFAULT_RESPONDER
    if is_builtin_dry_run and not rules.has_responder:  # No report can come.
        return structs.replace(deadline, time=entry.start_time)
    if deadline.time is not None and not is_builtin_dry_run:
        deadline = structs.replace(deadline, time=max(deadline.time, enforcement_start(rules, now)))

    # Extension: a responder's MQTT last will ends its activation before that deadline.
    reconnect_time = reconnect_deadline(rules, state, entry.name, now)
    if reconnect_time is None or deadline.time is None or reconnect_time >= deadline.time:
        return deadline
    return Deadline(time=reconnect_time, cause=InterruptionReason.RESPONDER_LOST)


def reconnect_deadline(
    rules: ControllerRules, state: TargetState, name: str, now: Now
) -> datetime | None:
    """Return when a disconnected responder is given up on, or None if it is not lost."""
    lost_since = state.run.lost_times.get(name)
    if lost_since is None or name == DEFAULT_RESPONDER:
        return None
    return max(
        lost_since + timedelta(seconds=RECONNECT_TIMEOUT_SECONDS), enforcement_start(rules, now)
    )


def is_lost(rules: ControllerRules, state: TargetState, now: Now, name: str) -> bool:
    """Return whether a responder has lost its connection and missed its deadline to reconnect."""
    time = reconnect_deadline(rules, state, name, now)
    return time is not None and now.utc >= time


def target_termination_time(state: TargetState, eviction: Eviction) -> datetime | None:
    """Return when the target terminated: the pod's own timestamp, or else when that was first seen.

    A deletion timestamp includes the grace period, so it can be far in the future. Unlike upstream,
    it is capped at one grace period after the termination was seen.
    """
    seen = state.ended.get(eviction.metadata.uid)
    pod = None if targets.is_gone(eviction.spec.target, state.pod) else state.pod
    reported = targets.terminal_time(pod)
    if pod is None or reported is None or state.gone:
        return seen

    pod_grace_seconds = pod.termination_grace_period_seconds
    grace_seconds = max(
        DEFAULT_GRACE_SECONDS if pod_grace_seconds is None else pod_grace_seconds,
        eviction.status.grace_period_seconds or 0,
    )
    return reported if seen is None else min(reported, add_seconds(seen, grace_seconds))


def stale_time(state: TargetState, entry: ResponderStatus) -> datetime | None:
    """Return when an Active responder's heartbeats are overdue; None if it has not started."""
    last = last_heartbeat(state, entry)
    if last is None:
        return None
    interval = state.run.heartbeat_seconds.get(entry.name, HEARTBEAT_SECONDS)
    return last + timedelta(seconds=STALE_HEARTBEATS * interval)


def next_reconcile_time(rules: ControllerRules, state: TargetState, now: Now) -> datetime | None:
    """Return when the next deadline or retry of a pod's eviction is due, if any."""
    return min((time for time in _wake_times(rules, state, now) if time > now.utc), default=None)


def enforcement_start(rules: ControllerRules, now: Now) -> datetime:
    """Return when the reports sent during a controller outage can be assumed to have arrived."""
    if rules.silence_from_boot_seconds is None:
        return now.utc + timedelta(seconds=SNAPSHOT_GRACE_SECONDS)
    return now.utc + timedelta(seconds=rules.silence_from_boot_seconds - now.boot_seconds)


def _wake_times(rules: ControllerRules, state: TargetState, now: Now) -> Iterator[datetime]:
    # A SoftWithDeadline request becomes Hard.
    for tracked in with_eviction_intent(state.requests):
        if tracked.deadline_time is not None:
            yield tracked.deadline_time

    # A running Eviction reaches a deadline, or the backoff after a failed one ends.
    for is_dry in (False, True):
        current = find_running(evictions_of_kind(state, is_dry=is_dry))
        if current is not None:
            yield from _running_wake_times(rules, state, current, now)
        elif standing_requests(rules, state, is_dry=is_dry):
            last, may_create = select_relevant_eviction(evictions_of_kind(state, is_dry=is_dry))
            if last is not None and may_create:
                yield backoff_end(rules.policy, last)

    # A finished Eviction is collected.
    yield from (time for _, time in deletion_times(rules.policy, state))
    yield from (time for _, time in expiry_times(rules.policy, state))


def _running_wake_times(
    rules: ControllerRules, state: TargetState, eviction: Eviction, now: Now
) -> Iterator[datetime]:
    if state.run.finish is not None and not state.run.finish.seen:
        yield state.run.finish.time + timedelta(seconds=CONFIRMATION_TIMEOUT_SECONDS)

    entry = active_responder_status(eviction.status)
    if entry is None:
        return
    publish_time = next_flush_time(rules.policy, state, eviction)
    if publish_time is not None:
        yield publish_time

    if state.over:
        time = final_report_deadline(entry, target_termination_time(state, eviction))
    else:
        time = effective_deadline(rules, state, eviction, now, entry).time
    if time is not None:
        yield time

    stale = stale_time(state, entry)
    if stale is not None:
        yield stale
