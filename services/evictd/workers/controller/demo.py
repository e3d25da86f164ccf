"""Simulate the built-in responder on demo nodes, which have no runtime and no workers.

A target is the workload instance that a request asks to evict. A hold is an operator's command that
postpones evictions.
"""

from collections.abc import Iterable
from datetime import datetime
from itertools import filterfalse

from evictd.core import structs
from evictd.core.compiled_config import ControllerRules, Rules
from evictd.core.protocol.holds import find_hold, format_hold_expiry
from evictd.core.time import Now, add_seconds
from evictd.rules.eviction_requests import progress_report_merging, targets
from evictd.rules.eviction_requests.conditions import Conditions, is_condition_true
from evictd.rules.eviction_requests.responders import active_responder_status
from evictd.rules.eviction_requests.state import (
    ControllerInput,
    PodObserved,
    ReceivedRequest,
    ReportUpdate,
    RequestUpdate,
    TargetState,
    find_running,
    is_refused,
    protocol_time,
    with_eviction,
)
from evictd.rules.eviction_requests.state_updates import target_of
from evictd_schemas import Eviction, OperatorCommand, Report
from evictd_schemas.events.evictions import Evicted
from evictd_schemas.values.eviction import DEFAULT_RESPONDER, RequestConditionType, RequestType

STOPPED = "simulated stop on a demo node; no process was signalled"
DRY_RUN = "dry run on a demo node; the workload would be stopped"
HEARTBEAT_SECONDS = 60


class DemoResponder:
    """The `SimulatedResponder` of demo nodes."""

    def stop(self, rules: ControllerRules, state: TargetState, now: Now) -> TargetState:
        """Report the stop as done, or send a heartbeat instead while a hold postpones it."""
        for eviction in state.evictions:
            entry = active_responder_status(eviction.status)
            if entry is None or entry.name != DEFAULT_RESPONDER:
                continue

            if (hold := _find_hold(rules, state, eviction, now)) is not None:
                report = _build_waiting_report(eviction, hold, now)
            else:
                report = _build_final_report(eviction, now)
                entry = structs.replace(entry, simulated=not eviction.status.dry_run)
                state = with_eviction(
                    state, progress_report_merging.with_responder_status(eviction, entry)
                )

            reported = ReportUpdate(
                namespace=eviction.metadata.namespace,
                name=eviction.metadata.name,
                responder=entry.name,
                report=report,
            )
            state = progress_report_merging.apply_report(rules.policy, state, reported, now)
        return state

    def next_time(self, rules: ControllerRules, state: TargetState, now: Now) -> datetime | None:
        """Return when a held stop needs a heartbeat, or its hold expires."""
        running = find_running(state.evictions)
        if running is None or (hold := _find_hold(rules, state, running, now)) is None:
            return None
        heartbeat_time = add_seconds(now.utc, HEARTBEAT_SECONDS)
        return min(heartbeat_time, hold.until or heartbeat_time)

    def restart(self, state: TargetState, update: ControllerInput) -> TargetState:
        """Make an evicted workload evictable again once a new observation lists its UID.

        Its Evictions are deleted. A fulfilled or refused request keeps its status until it is
        published again, when it counts as a new request.
        """
        evicted = any(_is_evicted(item.status.conditions) for item in state.evictions)
        match update:
            case PodObserved(live=True, pod=pod) if evicted or state.reported_gone:
                if not targets.is_gone(target_of(state), pod) and not targets.is_terminal(pod):
                    return TargetState(requests=state.requests, clock=state.clock)
            case RequestUpdate(observed=None) if evicted and not state.requests:
                # The node was deleted. Wait for its next observation.
                return TargetState(clock=state.clock)
            case RequestUpdate():
                return _reopen_request(state, update, runs_again=not evicted and not state.over)
        return state

    def add_outlook(self, event: Evicted, _eviction: Eviction, _state: TargetState, /) -> Evicted:
        """Mark the event as simulated. Nothing was stopped, so nothing will be restored."""
        message = f"{event.message} (simulated stop on a demo node)"
        return structs.replace(event, message=message, simulated=True)


def select_responder(rules: ControllerRules) -> DemoResponder | None:
    """Return the simulated responder of a demo node, or None for a real node."""
    return DemoResponder() if rules.simulated else None


def list_reset_targets(rules: Rules | None, keys: Iterable[str]) -> Iterable[str]:
    """Return which of a node's targets count as changed in its next pod list.

    All do on a demo node, which simulates a restart by listing a pod again with the same data.
    """
    return keys if rules is not None and rules.simulated else ()


def _reopen_request(state: TargetState, update: RequestUpdate, *, runs_again: bool) -> TargetState:
    """Forget a refused or fulfilled request that has been published again.

    A fulfilled request is forgotten only if `runs_again`: its workload has been listed again since
    the eviction.
    """
    levels = (update.requester, update.namespace, update.name)

    def is_reopened(tracked: ReceivedRequest) -> bool:
        is_fulfilled = runs_again and _is_evicted(tracked.status.conditions)
        return tracked.topic_levels == levels and (is_refused(tracked) or is_fulfilled)

    return structs.replace(state, requests=tuple(filterfalse(is_reopened, state.requests)))


def _find_hold(
    rules: ControllerRules, state: TargetState, eviction: Eviction, now: Now
) -> OperatorCommand | None:
    if state.pod is None or eviction.status.dry_run:
        return None
    is_hard = eviction.status.type == RequestType.HARD
    return find_hold(rules.holds, state.pod, hard=is_hard, utc=now.utc)


def _build_waiting_report(eviction: Eviction, hold: OperatorCommand, now: Now) -> Report:
    return Report(
        eviction_uid=eviction.metadata.uid,
        heartbeat_time=protocol_time(now),
        message=f"held {format_hold_expiry(hold)} by an operator",
    )


def _build_final_report(eviction: Eviction, now: Now) -> Report:
    is_dry_run = eviction.status.dry_run
    return Report(
        eviction_uid=eviction.metadata.uid,
        completion_time=protocol_time(now),
        message=DRY_RUN if is_dry_run else STOPPED,
        target_gone=not is_dry_run,
        restarting=eviction.status.restart,
    )


def _is_evicted(conditions: Conditions) -> bool:
    return is_condition_true(conditions, RequestConditionType.TARGET_EVICTED)
