"""Turn a change in a target's state into MQTT messages.

Request statuses and Evictions are published as retained messages, and each transition as an event.
Event IDs are deterministic, so an event that is repeated after a crash keeps its ID.

Extension: upstream writes only the statuses, and emits no events.

A *target* is the workload instance that is being evicted. An Eviction's *chain* is its ordered list
of responders, of which the built-in one is the last. The *outlook* of an `Evicted` event says
whether and when the workload starts again.
"""

from collections.abc import Callable, Iterator
from functools import partial

from evictd.core import structs
from evictd.core.compiled_config import ControllerRules
from evictd.core.effects import ControllerEffect, Emit, Publish, Retract, SaveToHistory
from evictd.core.protocol.annotations import read_annotations, truncate_annotations
from evictd.core.protocol.constants import PRESSURE_REQUESTERS
from evictd.core.protocol.drains import REASON_LENGTH_MAX, record_drain
from evictd.core.signals.names import PSI_STARVED, RESTART_SIGNAL, resource_of
from evictd.core.text.formatting import sanitize_text
from evictd.core.text.plain_words import (
    describe_evicted,
    describe_interruption,
    describe_pressure,
    has_custom_message,
    name_participant,
    name_participants,
)
from evictd.core.text.restore_outlook import describe_outlook, describe_own_exit
from evictd.core.time import Now, format_time
from evictd.core.workload_rules.processes import find_process_workload
from evictd.core.workloads.identity import service_key
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import is_active
from evictd.messages.events import emit
from evictd.rules.eviction_requests import responders
from evictd.rules.eviction_requests.conditions import (
    REFUSALS,
    failure_reason,
    find_condition,
    is_condition_true,
    is_eviction_finished,
    transition_time,
)
from evictd.rules.eviction_requests.metadata import eviction_topic, report_topic
from evictd.rules.eviction_requests.outcomes import (
    WarningKind,
    classify_unfinished,
    is_restarting,
    list_warnings,
)
from evictd.rules.eviction_requests.responders import responder_status
from evictd.rules.eviction_requests.state import ReceivedRequest, TargetState
from evictd_schemas import (
    Eviction,
    EvictionRequest,
    Pod,
    PodReference,
    Reason,
    ResponderStatus,
    topics,
)
from evictd_schemas.events.definition import EventData
from evictd_schemas.events.evictions import (
    Evicted,
    EvictionFailed,
    EvictionRequested,
    EvictionResult,
    Outlook,
    ProcessEvicted,
    RequesterWithdrew,
    ResponderActive,
    ResponderCompleted,
    ResponderEvent,
    ResponderInterrupted,
    RespondersOmitted,
    ResponderStale,
    ResponderTransition,
    find_failure_event,
)
from evictd_schemas.values.eviction import (
    DEFAULT_RESPONDER,
    ConditionReason,
    Intent,
    RequestConditionType,
    RequestType,
    ResponderState,
)
from evictd_schemas.values.observation import EvictionAction
from evictd_schemas.values.pressure import Resource

_EVICTED = RequestConditionType.TARGET_EVICTED
RESPONDER_EVENTS: dict[str, tuple[type[ResponderTransition], str]] = {
    ResponderState.ACTIVE: (ResponderActive, "is now handling the eviction of"),
    ResponderState.INTERRUPTED: (ResponderInterrupted, "{unfinished} during the eviction of"),
    ResponderState.COMPLETED: (ResponderCompleted, "completed its part in the eviction of"),
}
"""The event for each new state of a responder, and the verb of its message."""
PRESSURE_CAUSES = {
    Resource.MEMORY: "low memory",
    Resource.EPHEMERAL_STORAGE: "low disk space",
    Resource.INODES: "few free inodes",
    Resource.PIDS: "few free process IDs",
}
EXPLANATION_LENGTH_MAX = 1_000
"""Characters of requester or responder text quoted in an event. The Eviction has the full text."""

type OutlookFunction = Callable[[Evicted, Eviction, TargetState], Evicted]
"""Adds what becomes of the target to its `Evicted` event, as `add_outlook` does."""


def effects_of_change(
    rules: ControllerRules,
    old: TargetState,
    new: TargetState,
    now: Now,
    outlook: OutlookFunction | None = None,
) -> Iterator[ControllerEffect]:
    """Yield the MQTT messages that announce changes to a workload's requests and Evictions.

    A newly finished Eviction also yields an instruction to save it in the history. `outlook`
    replaces `add_outlook` on a node whose stops are simulated.
    """
    if old == new:
        return

    already_requested = {
        tracked.status.uid for tracked in old.requests if _has_eviction_intent(tracked)
    }
    for tracked in new.requests:
        if _has_eviction_intent(tracked) and tracked.status.uid not in already_requested:
            yield _requested_event(rules, tracked, now)

    yield from _eviction_effects(rules, old, new, now, outlook or partial(add_outlook, rules))
    yield from _request_effects(rules, old, new, now)
    if new.run.stale is not None and new.run.stale != old.run.stale:
        yield from _stale_events(rules, new, now)


def announce_recovered(node: str, state: TargetState) -> Iterator[ControllerEffect]:
    """Yield every object of a target, since the broker or the history may lack it."""
    for eviction in state.evictions:
        yield Publish(topic=eviction_topic(node, eviction), message=eviction)
        if _is_finished(eviction):
            yield SaveToHistory(eviction=eviction)
    for tracked in state.requests:
        yield Publish(topic=status_topic(node, tracked), message=tracked.status)


def request_topic(node: str, tracked: ReceivedRequest) -> str:
    return topics.REQUEST.at(node, **_topic_levels(tracked))


def status_topic(node: str, tracked: ReceivedRequest) -> str:
    return topics.REQUEST_STATUS.at(node, **_topic_levels(tracked))


def _topic_levels(tracked: ReceivedRequest) -> dict[str, str]:
    requester, namespace, name = tracked.topic_levels
    return {**topics.levels(requester), "namespace": namespace, "name": name}


def _report_topics(node: str, eviction: Eviction) -> Iterator[str]:
    """Yield the report topic of each responder that this Eviction activated."""
    for entry in eviction.status.responders:
        if entry.start_time is not None and "/" in entry.name:
            yield report_topic(node, eviction, entry.name)


def _request_effects(
    rules: ControllerRules, old: TargetState, new: TargetState, now: Now
) -> Iterator[ControllerEffect]:
    previous = {tracked.topic_levels: tracked for tracked in old.requests}
    for tracked in new.requests:
        before = previous.pop(tracked.topic_levels, None)
        if before is None or before.status != tracked.status:
            yield Publish(topic=status_topic(rules.node, tracked), message=tracked.status)
            yield from _refusal_events(rules, before, tracked, now)

    # The remaining requests have been deleted.
    for tracked in previous.values():
        yield Retract(topic=status_topic(rules.node, tracked))


def _eviction_effects(
    rules: ControllerRules, old: TargetState, new: TargetState, now: Now, outlook: OutlookFunction
) -> Iterator[ControllerEffect]:
    previous = {item.metadata.uid: item for item in old.evictions}
    for eviction in new.evictions:
        before = previous.pop(eviction.metadata.uid, None)
        if before == eviction:
            continue
        yield Publish(topic=eviction_topic(rules.node, eviction), message=eviction)
        yield from _transition_events(rules, before, eviction, new, now, outlook=outlook)
        if _is_finished(eviction) and (before is None or not _is_finished(before)):
            yield SaveToHistory(eviction=eviction)

    # The remaining Evictions have been collected.
    for eviction in previous.values():
        yield Retract(topic=eviction_topic(rules.node, eviction))
        for topic in _report_topics(rules.node, eviction):
            yield Retract(topic=topic)


def _transition_events(
    rules: ControllerRules,
    before: Eviction | None,
    eviction: Eviction,
    target: TargetState,
    now: Now,
    *,
    outlook: OutlookFunction,
) -> Iterator[Emit]:
    if before is not None and not _is_finished(eviction):
        yield from _withdrawal_events(rules, before, eviction, now)

    # An Eviction without earlier responder states has just been given its chain.
    states = {} if before is None else _responder_states(before)
    if not states and target.pod is not None:
        yield from _omission_events(rules, eviction, target.pod, now)
    for name, state in _responder_states(eviction).items():
        if state != states.get(name) and state in RESPONDER_EVENTS:
            yield _responder_event(rules, eviction, name, state, now)

    previous = () if before is None else before.status.conditions
    conditions = eviction.status.conditions
    if is_condition_true(conditions, _EVICTED) and not is_condition_true(previous, _EVICTED):
        if workload := find_process_workload(eviction):
            yield _process_evicted_event(rules, eviction, workload, now)
        else:
            data = outlook(_build_evicted(eviction, target), eviction, target)
            yield _eviction_event(rules, eviction, data, now, transition=Evicted.reason)

    cause = failure_reason(conditions)
    if cause is not None and failure_reason(previous) is None:
        yield _failed_event(rules, eviction, cause, now)


def _omission_events(
    rules: ControllerRules, eviction: Eviction, pod: Pod, now: Now
) -> Iterator[Emit]:
    """Announce the responders for which a new chain has no place."""
    chain = eviction.status.target_responders
    if omitted := responders.list_omitted(chain, pod, rules.registrations):
        data = RespondersOmitted(
            message=responders.describe_omitted(omitted, _subject(eviction)),
            responders=omitted[: responders.OMITTED_NAMES_MAX],
        )
        yield _eviction_event(rules, eviction, data, now, transition=data.reason)


def _withdrawal_events(
    rules: ControllerRules, before: Eviction, eviction: Eviction, now: Now
) -> Iterator[Emit]:
    """Announce each requester that has withdrawn while another still wants the eviction."""
    earlier = _list_active_requesters(before)
    remaining = _list_active_requesters(eviction)
    if not remaining:
        return

    for requester in eviction.status.requesters:
        if requester.intent == Intent.WITHDRAWN and requester.name in earlier:
            others = name_participants(remaining)[:EXPLANATION_LENGTH_MAX]
            data = RequesterWithdrew(
                message=f"{name_participant(requester.name)} no longer requests the eviction of"
                f" {_subject(eviction)}, which continues for {others}",
                requester=requester.name,
                requesters=tuple(remaining),
            )
            transition = f"{requester.name} {now.utc.isoformat()}"
            yield _eviction_event(rules, eviction, data, now, transition=transition)


def _list_active_requesters(eviction: Eviction) -> list[str]:
    return [item.name for item in eviction.status.requesters if item.intent == Intent.EVICTION]


def _is_finished(eviction: Eviction) -> bool:
    return is_eviction_finished(eviction.status.conditions)


def _responder_states(eviction: Eviction) -> dict[str, str]:
    return {item.name: item.state for item in eviction.status.target_responders}


def _has_eviction_intent(tracked: ReceivedRequest) -> bool:
    return tracked.request.spec.intent == Intent.EVICTION


def _requested_event(rules: ControllerRules, tracked: ReceivedRequest, now: Now) -> Emit:
    spec = tracked.request.spec
    metadata = tracked.request.metadata
    annotations = read_annotations(spec.reason)
    data = EvictionRequested(
        message=_describe_request(tracked.request),
        node=rules.node,
        requester=spec.requester,
        request=metadata.name,
        type=spec.type,
        dry_run=spec.dry_run,
        signal=spec.reason.signal if spec.reason is not None else None,
        offender=annotations.offender if spec.dry_run else None,
        growth=annotations.growth if spec.dry_run else None,
    )
    return _event(
        rules,
        data,
        now,
        about=metadata.uid,
        transition=str(tracked.status.generation),
        subject=_subject(tracked.request),
    )


def _describe_request(request: EvictionRequest) -> str:
    spec = request.spec
    subject = _subject(request)
    reason = spec.reason or Reason()
    kind = "restart" if spec.restart else "eviction"

    if spec.requester in PRESSURE_REQUESTERS:
        action = f"{'Would evict' if spec.dry_run else 'Evicting'} {subject}"
        if pressure := describe_pressure(reason):
            return f"{pressure[:EXPLANATION_LENGTH_MAX]} {action}."
    elif (requester := name_participant(spec.requester)) != spec.requester:
        action = f"the {requester} requested the {kind} of {subject}"
    else:
        action = f"{requester} requested the {kind} of {subject}"

    explanation = reason.message.strip()[:EXPLANATION_LENGTH_MAX]
    return f"{action}: {explanation}" if explanation else action


def _refusal_events(
    rules: ControllerRules, before: ReceivedRequest | None, tracked: ReceivedRequest, now: Now
) -> Iterator[Emit]:
    """Emit `EvictionFailed` when a request is refused or expires."""
    condition = find_condition(tracked.status.conditions, RequestConditionType.FAILED)
    cause = failure_reason(tracked.status.conditions)
    if cause not in (*REFUSALS, ConditionReason.EXPIRED) or condition is None:
        return
    if before is not None and failure_reason(before.status.conditions) == cause:
        return

    metadata = tracked.request.metadata
    spec = tracked.request.spec
    yield _event(
        rules,
        EvictionFailed(
            message=condition.message, node=rules.node, requester=spec.requester, cause=cause
        ),
        now,
        about=metadata.uid,
        transition=str(metadata.generation),
        subject=_subject(tracked.request),
    )


def _responder_event(
    rules: ControllerRules, eviction: Eviction, name: str, state: str, now: Now
) -> Emit:
    entry = responder_status(eviction.status.responders, name) or ResponderStatus(name=name)
    definition, phrase = RESPONDER_EVENTS[state]

    shown = name_participant(name)
    message = f"{shown} {phrase.format(unfinished=classify_unfinished(entry))} {_subject(eviction)}"
    if entry.interrupted_reason is not None:
        message += f": {describe_interruption(entry.interrupted_reason)}"
    if entry.failed:
        error = responders.responder_error(entry)[:EXPLANATION_LENGTH_MAX]
        message = f"{shown} failed for {_subject(eviction)}: {error}"

    data = definition(
        message=message,
        responder=name,
        interrupted_reason=entry.interrupted_reason,
        deadline_time=entry.deadline_time,
        report=entry.message,
        failed=entry.failed,
    )
    return _eviction_event(rules, eviction, data, now, transition=name)


def _build_evicted(eviction: Eviction, target: TargetState) -> Evicted:
    """Build the `Evicted` event, emitted once per Eviction when its target has terminated."""
    status = eviction.status
    pod = eviction.spec.target.pod
    assert pod is not None  # noqa: S101 - only a pod target can be evicted
    workload = target.departed or target.pod
    service = "" if workload is None else service_key(workload)

    gone_time = transition_time(status.conditions, _EVICTED)
    duration = gone_time - (eviction.metadata.creation_timestamp or gone_time)

    unabridged = read_annotations(status.reason)
    own_reason, explanation = _split_reason(eviction)
    annotations = read_annotations(own_reason)

    requesters = _list_active_requesters(eviction)
    restarting = is_restarting(status)
    message = _describe_eviction(eviction, requesters, is_restart=restarting)

    # The message itself already mentions an OOM kill.
    warnings = list_warnings(status)
    unmentioned = [item for item in warnings if item.kind is not WarningKind.OOM_KILLED]
    details = f" ({'; '.join(map(str, unmentioned))})" if unmentioned else ""

    def list_responders(kind: WarningKind) -> tuple[str, ...]:
        return tuple(item.responder for item in warnings if item.kind is kind and item.responder)

    return Evicted(
        message=message + details,
        pod=PodReference(namespace=eviction.metadata.namespace, name=pod.name, uid=pod.uid),
        signal=status.reason.signal if status.reason is not None else None,
        service="" if service == _subject(eviction) else service,
        cause=unabridged.cause[:EXPLANATION_LENGTH_MAX],
        offender=unabridged.offender,
        growth=annotations.growth,
        note=annotations.note,
        process_failure=annotations.process_failure,
        request_reason=explanation,
        followers=tuple(map(qualified_name, annotations.following)),
        requesters=tuple(requesters),
        responder=last_started_responder(eviction),
        failed_responders=list_responders(WarningKind.FAILED),
        interrupted_responders=list_responders(WarningKind.INTERRUPTED),
        skipped_responders=list_responders(WarningKind.SKIPPED),
        force_killed=any(item.kind is WarningKind.KILLED for item in warnings),
        warnings=tuple(item.summary for item in warnings),
        restarting=restarting,
        restore=Outlook.AUTOMATIC if restarting else None,
        outlook="",
        back_off=annotations.back_off,
        frees_space=annotations.frees_space,
        oom_killed=was_oom_killed(eviction),
        forced=status.forced,
        took_seconds=max(0.0, duration.total_seconds()),
    )


def add_outlook(
    rules: ControllerRules, event: Evicted, eviction: Eviction, target: TargetState
) -> Evicted:
    """Say in the event whether and when the workload is started again."""
    workload = target.departed or target.pod
    if workload is None or event.restarting:
        return event

    reason = eviction.status.reason or Reason()
    restore, text = describe_outlook(
        workload,
        reason,
        is_stopped_by_evictd=rules.has_restores and _was_stopped_by_evictd(eviction, workload),
        own_exit=_describe_own_exit(eviction, workload, target.pod),
    )
    text = text[:EXPLANATION_LENGTH_MAX]
    message = f"{event.message}; {text}" if text else event.message
    returns_soon = restore is Outlook.AUTOMATIC and read_annotations(reason).returns_soon
    return structs.replace(
        event, message=message, restore=restore, outlook=text, returns_soon=returns_soon
    )


def _was_stopped_by_evictd(eviction: Eviction, workload: Pod) -> bool:
    """Return whether the built-in responder stopped the workload.

    That responder sends no report if the target exited before its activation. For a pressure
    eviction, a missing report proves nothing, because it may only be late.
    """
    status = eviction.status
    entry = responder_status(status.responders, DEFAULT_RESPONDER)
    if entry is None or entry.start_time is None or entry.skips_restore:
        return False
    if entry.heartbeat_time is None and (status.reason or Reason()).signal is None:
        return False
    return workload.action != EvictionAction.WEBHOOK or status.type == RequestType.HARD


def _describe_own_exit(eviction: Eviction, workload: Pod, successor: Pod | None) -> str:
    """Say what follows if the target exited by itself before evictd stopped it; else empty.

    If the built-in responder's final report is missing, the only sign of such an exit is that a
    `successor`, a new instance with the same name, is running.
    """
    entry = responder_status(eviction.status.responders, DEFAULT_RESPONDER)
    if entry is None:
        return ""

    is_running = successor is not None and successor.uid != workload.uid and is_active(successor)
    is_unreported = entry.start_time is not None and entry.completion_time is None
    has_ended_first = entry.skips_restore and (entry.oom_killed or is_running)
    if has_ended_first or (is_unreported and is_running):
        return describe_own_exit(workload, is_running_again=is_running)
    return ""


def _process_evicted_event(
    rules: ControllerRules, eviction: Eviction, workload: str, now: Now
) -> Emit:
    """Build the `ProcessEvicted` event. `Evicted` would make subscribers give up the workload."""
    reason = eviction.status.reason or Reason()
    annotations = read_annotations(truncate_annotations(reason, EXPLANATION_LENGTH_MAX))
    growth = annotations.growth_text or _subject(eviction)
    pressure = "" if reason.signal == PSI_STARVED else ", and memory ran low"

    data = ProcessEvicted(
        message=f"{growth}{pressure}; only that process was ended",
        node=rules.node,
        eviction=eviction.metadata.name,
        target=_subject(eviction),
        signal=reason.signal,
        service=annotations.process_service,
        program=annotations.process_program,
        offender=read_annotations(reason).offender,
        growth=annotations.growth,
    )
    subject = workload[:EXPLANATION_LENGTH_MAX]
    return _event(
        rules, data, now, about=eviction.metadata.uid, transition=Evicted.reason, subject=subject
    )


def _split_reason(eviction: Eviction) -> tuple[Reason, str]:
    """Return the reason if the evictor's wording applies to it, or else the requester's text.

    The other element of the pair is empty.
    """
    reason = eviction.status.reason or Reason()
    is_from_evictor = any(item.name in PRESSURE_REQUESTERS for item in eviction.status.requesters)
    if not is_from_evictor and has_custom_message(reason):
        # Another requester's signal and annotations may mean something else than the evictor's.
        return Reason(), sanitize_text(reason.message.strip()[:REASON_LENGTH_MAX])
    return truncate_annotations(reason, EXPLANATION_LENGTH_MAX), ""


def _describe_eviction(eviction: Eviction, requesters: list[str], *, is_restart: bool) -> str:
    """Say what happened and why: the growth, or else the resource, or else the requesters."""
    subject = _subject(eviction)
    reason, explanation = _split_reason(eviction)
    annotations = read_annotations(reason)
    note = f', with the reason "{explanation}"' if explanation else ""

    is_oom_killed = was_oom_killed(eviction)
    if text := describe_evicted(
        subject, reason, is_restart=is_restart, is_oom_killed=is_oom_killed
    ):
        return text

    action = f"{'Restarting' if is_restart else 'Evicted'} {subject}"
    if is_oom_killed:
        action = f"The kernel's OOM killer ended {subject} during its eviction"

    if reason.signal == RESTART_SIGNAL and annotations.growth_text:
        clauses = (annotations.growth_text, annotations.note)
        return f"{action}: {'; '.join(filter(None, clauses))}"
    if (resource := resource_of(reason.signal or "")) is not None:
        return f"{action}: {PRESSURE_CAUSES[resource]}"
    names = name_participants(requesters)[:EXPLANATION_LENGTH_MAX]
    return f"{action}: requested by {names}{note}" if names else action


def _failed_event(rules: ControllerRules, eviction: Eviction, cause: str, now: Now) -> Emit:
    condition = find_condition(eviction.status.conditions, RequestConditionType.FAILED)
    message = "" if condition is None else condition.message
    if cause == ConditionReason.CANCELED:
        message = f"no request to evict {_subject(eviction)} remains"
        entry = responder_status(eviction.status.responders, DEFAULT_RESPONDER)
        if entry is not None and entry.retryable_failure is not None and entry.message:
            message += f"; it was blocked: {entry.message[:EXPLANATION_LENGTH_MAX]}"

    data = find_failure_event(cause)(
        message=message,
        cause=cause,
        mode=rules.mode,
        round=eviction.status.round,
        signal=None if eviction.status.reason is None else eviction.status.reason.signal,
    )
    return _eviction_event(rules, eviction, data, now, transition=cause)


def _stale_events(rules: ControllerRules, state: TargetState, now: Now) -> Iterator[Emit]:
    eviction = next(
        (item for item in state.evictions if item.metadata.uid == state.run.eviction_uid), None
    )
    if eviction is None or state.run.stale is None:
        return

    name, last = state.run.stale
    data = ResponderStale(
        message=f"{name_participant(name)} has sent no heartbeat since {format_time(last)}",
        responder=name,
        last_sign_time=last,
    )
    transition = f"{name}|{last.isoformat().replace('+00:00', 'Z')}"
    yield _eviction_event(rules, eviction, data, now, transition=transition)


def was_oom_killed(eviction: Eviction) -> bool:
    """Return whether the kernel ended the target before a responder did."""
    return any(entry.oom_killed for entry in eviction.status.responders)


def last_started_responder(eviction: Eviction) -> str | None:
    """Return the last activated responder, which gets the credit, or None after an OOM kill."""
    started = [item for item in eviction.status.responders if item.start_time is not None]
    return started[-1].name if started and not was_oom_killed(eviction) else None


def _subject(message: Eviction | EvictionRequest) -> str:
    """Return the target workload as `namespace/name`."""
    pod = message.spec.target.pod
    return f"{message.metadata.namespace}/{pod.name if pod is not None else ''}"


def _eviction_event(
    rules: ControllerRules,
    eviction: Eviction,
    data: RequesterWithdrew | RespondersOmitted | ResponderEvent | EvictionResult,
    now: Now,
    *,
    transition: str,
) -> Emit:
    """Build an event, after adding the fields that identify its Eviction."""
    drain = record_drain(eviction.status.reason)
    data = structs.replace(
        data,
        node=rules.node,
        eviction=eviction.metadata.name,
        dry_run=eviction.status.dry_run,
        drain=drain.reason if drain else None,
    )

    subject = _subject(eviction)
    return _event(
        rules, data, now, about=eviction.metadata.uid, transition=transition, subject=subject
    )


def _event(
    rules: ControllerRules, data: EventData, now: Now, *, about: str, transition: str, subject: str
) -> Emit:
    return emit(
        data,
        node=rules.node,
        worker=topics.Role.CONTROLLER,
        time=now.utc,
        about=about,
        transition=transition,
        subject=subject,
    )
