"""Adapters for the eviction controller's vectors (EvictionRequest files 01 to 12 and 19)."""

from collections.abc import Callable, Mapping
from typing import Any

import msgspec
from tests.conformance.protocol_objects import (
    ORIGIN,
    decode,
    encode_condition,
    parse_pod,
    to_seconds,
    to_time,
    with_normalized_input,
)
from tests.conformance.protocol_scenarios import assert_same_steps, run_scenario

from evictd.rules.eviction_requests import conditions, metadata, request_sync, responders, targets
from evictd_schemas import (
    Condition,
    Eviction,
    EvictionRequest,
    RequesterStatus,
    ResponderStatus,
    Target,
    TargetResponder,
)
from evictd_schemas.values.eviction import RequestConditionType

Given = Mapping[str, Any]


def identify_target(given: Given) -> dict[str, Any]:
    """Return the target's type, name and UID, and whether its pod still exists."""
    target, pod = decode(given["target"], Target), parse_pod(given["pod"])
    reference = target.pod
    return {
        "type": "unknown" if reference is None else "pod",
        "name": "" if reference is None else reference.name,
        "uid": "" if reference is None else reference.uid,
        "foundByName": pod is not None,
        "metaUid": None if pod is None else pod.uid,
        "gone": targets.is_gone(target, pod),
    }


def check_scheduling_group(given: Given) -> dict[str, Any]:
    target = decode(given["target"], Target)
    return {"value": targets.in_scheduling_group(target, parse_pod(given["pod"]))}


def check_terminal(given: Given) -> dict[str, Any]:
    return {"value": targets.is_terminal(parse_pod(given["pod"]))}


def get_terminal_time(given: Given) -> dict[str, Any]:
    return {"value": to_seconds(targets.terminal_time(parse_pod(given["pod"])))}


def get_finish_time(given: Given) -> dict[str, Any]:
    pod = parse_pod(given["pod"])
    return {"value": None if pod is None else to_seconds(targets.finish_time(pod))}


def list_responders(given: Given) -> dict[str, Any]:
    result = targets.declared_responders(
        decode(given["target"], Target),
        parse_pod(given["pod"]),
        include_default=bool(given["includeDefault"]),
    )
    value = [{"name": item.name, "priority": item.priority} for item in result]
    return {"value": value or None}


def encode_target(given: Given) -> dict[str, Any]:
    eviction = decode({"spec": {"target": given["target"]}}, Eviction)
    return {"value": msgspec.to_builtins(eviction.spec.target)}


def run_terminal_time_cache(given: Given) -> dict[str, Any]:
    """Apply put, clear and get operations to the terminal time cache and return the values read."""
    times, reads = targets.TerminalTimes(), []
    for operation in given["ops"] or ():
        if "put" in operation:
            times = times.put(operation["put"], to_time(operation["at"]))
        elif "clear" in operation:
            times = times.clear(operation["clear"])
        else:
            reads.append(to_seconds(times.get(operation["get"])))
    return {"reads": reads}


def generate_eviction_name(given: Given) -> dict[str, Any]:
    pod = decode(given["target"], Target).pod
    pod_name = "" if pod is None else pod.name
    existing = [decode(item, Eviction).metadata.name for item in given["evictions"] or ()]
    number = metadata.next_number(pod_name, existing)
    return {"name": metadata.eviction_name(pod_name, number)}


def select_relevant_eviction(given: Given) -> dict[str, Any]:
    """Select a target's relevant Eviction, and check that reversing the input changes nothing."""
    evictions = [decode(item, Eviction) for item in given["evictions"] or ()]
    result, may_create = request_sync.select_relevant_eviction(evictions)
    assert (result, may_create) == request_sync.select_relevant_eviction(evictions[::-1])
    return {"relevant": None if result is None else result.metadata.name, "mayCreate": may_create}


def copy_condition(given: Given) -> dict[str, Any]:
    kind = RequestConditionType(given["type"])
    current = _parse_conditions(given["requestConditions"])
    merged, changed = conditions.copy_condition(
        current, _parse_conditions(given["evictionConditions"]), kind, ORIGIN
    )
    result = conditions.find_condition(merged, kind)
    assert result is not None
    return {"condition": encode_condition(result), "changed": changed}


def compare_transition(given: Given) -> dict[str, Any]:
    first, second = (
        conditions.transition_time(_parse_conditions(given[key]), given["type"])
        for key in ("a", "b")
    )
    return {"sign": (first > second) - (first < second)}


def check_eviction_intent(given: Given) -> dict[str, Any]:
    return {
        "value": any(conditions.has_eviction_intent(request) for request in _parse_requests(given))
    }


def build_owner_reference(given: Given) -> dict[str, Any]:
    reference = metadata.owner_reference(decode(given["request"], EvictionRequest))
    return {"value": msgspec.to_builtins(reference)}


def compute_labels(given: Given) -> dict[str, Any]:
    target, pod = decode(given["target"], Target), parse_pod(given["pod"])
    responder_names = None
    if not targets.is_gone(target, pod):
        responder_names = [item.name for item in targets.declared_responders(target, pod)]
    return {
        "labels": metadata.compute_labels(
            given["labels"] or {}, responder_names, _parse_requests(given)
        )
    }


def check_label_update(given: Given) -> dict[str, Any]:
    old = given["old"] or {}
    return {"value": metadata.merge_labels(old, given["new"] or {}) != old}


def validate_target(given: Given) -> dict[str, Any]:
    target, pod = decode(given["target"], Target), parse_pod(given["pod"])
    if given["kind"] == "EvictionRequest":
        text = request_sync.check_request_target(
            target, pod, has_evictions=bool(given["targetHasEvictions"])
        )
    else:
        duplicate = bool(given["isDuplicate"])
        text = request_sync.check_eviction_target(target, pod, duplicate=duplicate)
    if text is None:
        return {"conditions": None, "changed": False}
    return _apply_verdict(given, conditions.failure(conditions.ConditionReason.INVALID, text))


def compute_eviction_conditions(given: Given) -> dict[str, Any]:
    verdict = conditions.derive_conditions(
        gone=bool(given["gone"]),
        terminal=bool(given["terminal"]),
        canceled=bool(given["canceled"]),
        done=bool(given["progressionDone"]),
        waiting=bool(given["waitingForResponder"]),
    )
    return _apply_verdict(given, verdict)


def aggregate_requesters(given: Given) -> dict[str, Any]:
    existing = [decode(item, RequesterStatus) for item in given["statusRequesters"] or ()]
    limit = conditions.REQUESTERS_MAX if given["limit"] is None else given["limit"]
    merged, changed = conditions.merge_requesters(existing, _parse_requests(given), limit)
    return {"requesters": msgspec.to_builtins(merged), "changed": changed}


def sort_requests(given: Given) -> dict[str, Any]:
    return {
        "order": [
            item.metadata.name
            for item in sorted(_parse_requests(given), key=conditions.request_sort_key)
        ]
    }


def init_chain(given: Given) -> dict[str, Any]:
    result, initialized = responders.build_chain(
        _parse_chain(given["statusTargetResponders"]),
        decode(given["target"], Target),
        parse_pod(given["pod"]),
    )
    return {"targetResponders": msgspec.to_builtins(result) or None, "initialized": initialized}


def sort_chain(given: Given) -> dict[str, Any]:
    return {
        "order": [
            item.name for item in responders.sort_chain(_parse_chain(given["targetResponders"]))
        ]
    }


def _find_next_deadline(before, after, entries, target, basis):
    """Derive upstream's resync time from the deadline functions that the controller uses."""
    if (active := responders.active_responder(after)) is None:
        return None
    started = responders.heartbeat_deadline(ResponderStatus(name=active.name, start_time=ORIGIN))
    entry = responders.responder_status(entries, active.name)
    if entry is None or active != responders.active_responder(before):
        return started.time
    if target is responders.TargetPhase.ENDED:
        return responders.final_report_deadline(entry, basis)
    return responders.heartbeat_deadline(entry).time or started.time


def advance_chain(given: Given) -> dict[str, Any]:
    pod = parse_pod(given["pod"])
    chain, target = _parse_chain(given["targetResponders"]), _parse_target_state(given)
    entries = [decode(item, ResponderStatus) for item in given["responders"] or ()]
    basis = None if pod is None else pod.deletion_time
    step = responders.progress_chain(chain, entries, target, ORIGIN, termination_time=basis)
    deadline = None if step.done else _find_next_deadline(chain, step.chain, entries, target, basis)
    return {
        "targetResponders": msgspec.to_builtins(step.chain),
        "progressionDone": step.done,
        "resyncAfter": to_seconds(deadline),
    }


def compute_deferral(given: Given) -> dict[str, Any]:
    entry, pod = given["activeResponder"], parse_pod(given["pod"])
    if given["basis"] == "deletionTimestamp":
        basis = None if pod is None else pod.deletion_time
    else:
        basis = targets.terminal_time(pod)
    end = responders.final_report_deadline(
        None if entry is None else decode(entry, ResponderStatus), basis
    )
    remaining = to_seconds(end)
    return {"deferFor": remaining if remaining is not None and remaining > 0 else None}


def _parse_target_state(given: Given) -> responders.TargetPhase:
    if given["gone"] or given["terminal"]:
        return responders.TargetPhase.ENDED
    return responders.TargetPhase.UNWANTED if given["canceled"] else responders.TargetPhase.WANTED


def _parse_conditions(given: list[Any] | None) -> tuple[Condition, ...]:
    return tuple(decode(item, Condition) for item in given or ())


def _parse_requests(given: Given) -> list[EvictionRequest]:
    return [decode(item, EvictionRequest) for item in given["requests"] or ()]


def _parse_chain(given: list[Any] | None) -> tuple[TargetResponder, ...]:
    return tuple(decode(item, TargetResponder) for item in given or ())


def _apply_verdict(given: Given, verdict: conditions.DesiredConditions) -> dict[str, Any]:
    merged, changed = conditions.apply_conditions(
        _parse_conditions(given["conditions"]), verdict, ORIGIN
    )
    managed = [conditions.find_condition(merged, kind) for kind in RequestConditionType]
    return {
        "conditions": [encode_condition(item) for item in managed if item is not None],
        "changed": changed,
    }


def _adapt_predicate(
    predicate: Callable[[tuple[Condition, ...]], bool],
) -> Callable[[Given], dict[str, Any]]:
    return lambda given: {"value": predicate(_parse_conditions(given["conditions"]))}


_OPERATIONS: dict[tuple[str, str], Callable[[Any], Any]] = {
    ("01-target-info", "identify"): identify_target,
    ("01-target-info", "hasSchedulingGroup"): check_scheduling_group,
    ("01-target-info", "isTerminal"): check_terminal,
    ("01-target-info", "terminalTime"): get_terminal_time,
    ("01-target-info", "finishTime"): get_finish_time,
    ("01-target-info", "responders"): list_responders,
    ("01-target-info", "asReference"): encode_target,
    ("02-terminal-time-cache", ""): run_terminal_time_cache,
    ("03-eviction-naming", ""): generate_eviction_name,
    ("04-relevant-eviction", ""): select_relevant_eviction,
    ("05-conditions-and-predicates", "copyCondition"): copy_condition,
    ("05-conditions-and-predicates", "compareTransition"): compare_transition,
    ("05-conditions-and-predicates", "requestFinished"): _adapt_predicate(
        conditions.is_request_finished
    ),
    ("05-conditions-and-predicates", "evictionFinished"): _adapt_predicate(
        conditions.is_eviction_finished
    ),
    ("05-conditions-and-predicates", "anyIntent"): check_eviction_intent,
    ("05-conditions-and-predicates", "ownerReference"): build_owner_reference,
    ("06-labels", "compute"): compute_labels,
    ("06-labels", "needsUpdate"): check_label_update,
    ("07-early-validation", ""): validate_target,
    ("08-eviction-conditions", ""): compute_eviction_conditions,
    ("09-requesters", "aggregate"): aggregate_requesters,
    ("09-requesters", "sort"): sort_requests,
    ("10-target-responders", "init"): init_chain,
    ("10-target-responders", "sort"): sort_chain,
    ("11-responder-progression", ""): advance_chain,
    ("12-completion-deferral", ""): compute_deferral,
    ("19-scenarios", ""): run_scenario,
}
OPERATIONS = {name: with_normalized_input(operation) for name, operation in _OPERATIONS.items()}
COMPARISONS = {"19-scenarios": assert_same_steps}
