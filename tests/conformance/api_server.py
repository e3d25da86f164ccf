"""Model the Kubernetes API server's validation of Eviction status writes.

Covers conditions, the observed generation, responder entries and state transitions. Every write is
checked so that a writer cannot skip a state. The first write of an entry may set only its name and,
if the responder is Active, its start time.
"""

import re
from collections.abc import Iterator, Sequence
from datetime import datetime, timedelta

from msgspec import Struct, structs

from evictd.core.protocol.constants import DEFAULT_PRIORITY, EXPECTED_MAX, FINAL_STATES
from evictd.core.protocol.constants import MESSAGE_LENGTH_MAX as RESPONDER_MESSAGE_LENGTH_MAX
from evictd.messages.validation import fields
from evictd.messages.validation.declared_responders import (
    PRIORITY_MIN,
    duplicate_problems,
    priority_problems,
)
from evictd.messages.validation.fields import (
    enum_problems,
    forbidden,
    immutable,
    invalid,
    is_key_name,
    is_prefixed_key,
    not_supported,
    required,
    too_long,
    too_many,
)
from evictd.messages.validation.problem import Problem
from evictd.rules.eviction_requests.conditions import (
    REQUESTERS_MAX,
    find_condition,
    is_eviction_finished,
)
from evictd.rules.eviction_requests.responders import (
    DEFAULT_DEADLINE_SECONDS,
    RESPONDERS_MAX,
    responder_sort_key,
    responder_status,
)
from evictd_schemas import Condition, EvictionStatus, ResponderStatus, TargetResponder
from evictd_schemas.values.eviction import (
    DEFAULT_RESPONDER,
    ConditionStatus,
    Intent,
    RequestConditionType,
    ResponderState,
)

CONDITIONS_MAX = 100
REASON_LENGTH_MAX = 1024
MESSAGE_LENGTH_MAX = 32_768

CLOCK_SKEW_MAX = timedelta(seconds=30)
"""Exclusive limit on a responder's clock skew, in either direction."""
TARGETS = "status.targetResponders"
ENTRIES = "status.responders"
_REASON = re.compile(r"[A-Za-z](?:[A-Za-z0-9_,:]*[A-Za-z0-9_])?")


def condition_problems(conditions: Sequence[Condition]) -> Iterator[Problem]:
    """Validate conditions against the generic Kubernetes rules."""
    field = "status.conditions"
    if len(conditions) > CONDITIONS_MAX:
        yield too_many(field, len(conditions), CONDITIONS_MAX)
        return
    yield from duplicate_problems(field, [item.type for item in conditions])
    for index, condition in enumerate(conditions):
        yield from _check_condition(f"{field}[{index}]", condition)


def frozen_problems(old: Sequence[Condition], new: Sequence[Condition]) -> Iterator[Problem]:
    """Reject changes to an Eviction's built-in conditions once they are True."""
    for kind in RequestConditionType:
        previous = find_condition(old, kind)
        if (
            previous is not None
            and previous.status == ConditionStatus.TRUE
            and find_condition(new, kind) != previous
        ):
            yield invalid("status.conditions", f"{kind} is immutable once it is True")


def generation_problems(old: int | None, new: int | None) -> Iterator[Problem]:
    """Check that `observedGeneration` is at least 1 and is never decreased or unset."""
    field = "status.observedGeneration"
    if new is None:
        if old is not None:
            yield invalid(field, "cannot be unset")
    elif new < 1:
        yield invalid(field, "must be at least 1")
    elif old is not None and new < old:
        yield invalid(field, f"must not decrease from {old}")


def _check_condition(path: str, condition: Condition) -> Iterator[Problem]:
    if not is_label_key(condition.type):
        yield invalid(f"{path}.type", f"{condition.type[:80]!r} is not a valid condition type")
    if condition.status not in set(ConditionStatus):
        yield not_supported(f"{path}.status", condition.status, ConditionStatus)
    if condition.observed_generation is not None and condition.observed_generation < 0:
        yield invalid(f"{path}.observedGeneration", "must not be negative")
    if condition.last_transition_time is None:
        yield required(f"{path}.lastTransitionTime")
    if len(condition.message) > MESSAGE_LENGTH_MAX:
        yield too_long(f"{path}.message", len(condition.message), MESSAGE_LENGTH_MAX)
    if not condition.reason:
        yield required(f"{path}.reason")
        return
    if _REASON.fullmatch(condition.reason) is None:
        yield invalid(f"{path}.reason", f"{condition.reason[:80]!r} is not a valid reason")
    if len(condition.reason) > REASON_LENGTH_MAX:
        yield too_long(f"{path}.reason", len(condition.reason), REASON_LENGTH_MAX)


def entry_problems(
    path: str,
    entry: ResponderStatus,
    previous: ResponderStatus | None,
    now: datetime,
    *,
    active: bool,
) -> Iterator[Problem]:
    """Validate a responder's status entry, which may only change while the responder is Active."""
    if len(entry.message) > RESPONDER_MESSAGE_LENGTH_MAX:
        yield too_long(f"{path}.message", len(entry.message), RESPONDER_MESSAGE_LENGTH_MAX)
    before = previous or ResponderStatus(name=entry.name)
    if previous is not None and not active:
        if without_extensions(entry) != without_extensions(previous):
            yield immutable(path)
        yield from _check_immutable_times(path, entry, previous)
        return
    if active and entry.start_time is None and before.start_time is None:
        yield required(f"{path}.startTime")
    problems = [
        *_check_immutable_times(path, entry, before),
        *_check_times(path, entry, before, now),
    ]
    yield from problems
    if (
        previous is None
        and not problems
        and without_extensions(entry) != _initial_entry(entry, active=active)
    ):
        yield invalid(path, "the first write may only set name and, if Active, startTime")


def without_extensions(entry: ResponderStatus) -> ResponderStatus:
    """Return the entry without the evictd-specific fields that the controller maintains."""
    return structs.replace(
        entry,
        deadline_time=None,
        interrupted_reason=None,
        point_of_no_return=False,
        retryable_failure=None,
    )


def _initial_entry(entry: ResponderStatus, *, active: bool) -> ResponderStatus:
    return ResponderStatus(name=entry.name, start_time=entry.start_time if active else None)


def _check_immutable_times(
    path: str, entry: ResponderStatus, before: ResponderStatus
) -> Iterator[Problem]:
    """Reject changes to `startTime` and `completionTime` once they are set."""
    if before.start_time is not None and entry.start_time != before.start_time:
        yield immutable(f"{path}.startTime")
    if before.completion_time is not None and entry.completion_time != before.completion_time:
        yield immutable(f"{path}.completionTime")


def _check_times(
    path: str, entry: ResponderStatus, before: ResponderStatus, now: datetime
) -> Iterator[Problem]:
    start, heartbeat = entry.start_time, entry.heartbeat_time
    if start is not None and start != before.start_time:
        yield from _check_clock_skew(f"{path}.startTime", start, now)
    if heartbeat is not None:
        yield from _check_not_before_start(f"{path}.heartbeatTime", heartbeat, start)
        if before.heartbeat_time is not None and heartbeat < before.heartbeat_time:
            yield invalid(f"{path}.heartbeatTime", "must not decrease")
        if heartbeat != before.heartbeat_time:
            yield from _check_clock_skew(f"{path}.heartbeatTime", heartbeat, now)
    elif before.heartbeat_time is not None:
        yield required(f"{path}.heartbeatTime")
    expected = entry.expected_completion_time
    if expected is not None:
        yield from _check_not_before_start(f"{path}.expectedCompletionTime", expected, start)
        if expected != before.expected_completion_time:
            yield from _check_expected_completion(f"{path}.expectedCompletionTime", expected, now)
    completion = entry.completion_time
    if completion is not None:
        yield from _check_not_before_start(f"{path}.completionTime", completion, start)
        if completion != before.completion_time:
            yield from _check_clock_skew(f"{path}.completionTime", completion, now)


def _check_not_before_start(
    field: str, time: datetime, start: datetime | None
) -> Iterator[Problem]:
    if start is None:
        yield invalid(field, "requires startTime")
    elif time < start:
        yield invalid(field, "must not be before startTime")


def _check_clock_skew(field: str, time: datetime, now: datetime) -> Iterator[Problem]:
    if not -CLOCK_SKEW_MAX < time - now < CLOCK_SKEW_MAX:
        yield invalid(field, f"must be within {CLOCK_SKEW_MAX.seconds} s of the current time")


def _check_expected_completion(field: str, time: datetime, now: datetime) -> Iterator[Problem]:
    if time - now <= -CLOCK_SKEW_MAX:
        yield invalid(field, "must not be in the past")
    elif time - now > EXPECTED_MAX:
        yield invalid(field, "must be at most ten years in the future")


class StatusWrite(Struct, frozen=True, kw_only=True):
    """An Eviction status update and the time at which it is validated."""

    old: EvictionStatus
    new: EvictionStatus
    now: datetime

    @property
    def final(self) -> bool:
        """Whether the Eviction is finished in the old or the new status."""
        return is_eviction_finished(self.new.conditions) or is_eviction_finished(
            self.old.conditions
        )


def status_problems(old: EvictionStatus, new: EvictionStatus, now: datetime) -> Iterator[Problem]:
    """Yield every validation error for replacing status `old` with `new` at time `now`."""
    write = StatusWrite(old=old, new=new, now=now)
    yield from condition_problems(new.conditions)
    yield from frozen_problems(old.conditions, new.conditions)
    yield from generation_problems(old.observed_generation, new.observed_generation)
    yield from _check_requesters(new)
    list_problems = [*_check_target_list(new), *_check_entry_list(new)]
    yield from list_problems
    if not list_problems:
        yield from _check_targets(write)
        yield from _check_entries(write)


def _check_requesters(new: EvictionStatus) -> Iterator[Problem]:
    field, requesters = "status.requesters", new.requesters
    if len(requesters) > REQUESTERS_MAX:
        yield too_many(field, len(requesters), REQUESTERS_MAX)
        return
    yield from duplicate_problems(field, [item.name for item in requesters])
    for index, item in enumerate(requesters):
        yield from fields.participant_problems(f"{field}[{index}].name", item.name, outsider=False)
        yield from enum_problems(f"{field}[{index}].intent", item.intent, Intent)


def _check_target_list(new: EvictionStatus) -> Iterator[Problem]:
    """Reject an oversized list or duplicate names. Either error skips the per-responder checks."""
    if len(new.target_responders) > RESPONDERS_MAX:
        yield too_many(TARGETS, len(new.target_responders), RESPONDERS_MAX)
    else:
        yield from duplicate_problems(TARGETS, [item.name for item in new.target_responders])


def _check_entry_list(new: EvictionStatus) -> Iterator[Problem]:
    if len(new.responders) > RESPONDERS_MAX:
        yield too_many(ENTRIES, len(new.responders), RESPONDERS_MAX)
    else:
        yield from duplicate_problems(ENTRIES, [item.name for item in new.responders])


def _check_targets(write: StatusWrite) -> Iterator[Problem]:
    previous = {item.name: item for item in write.old.target_responders}
    for index, item in enumerate(write.new.target_responders):
        yield from _check_target(f"{TARGETS}[{index}]", item, previous.get(item.name))
    if previous and previous.keys() != {item.name for item in write.new.target_responders}:
        yield invalid(TARGETS, "responder names are immutable after the first write")
        return
    yield from _check_transitions(write)


def _check_target(
    path: str, item: TargetResponder, previous: TargetResponder | None
) -> Iterator[Problem]:
    yield from fields.participant_problems(f"{path}.name", item.name, outsider=False)
    yield from _check_priority(f"{path}.priority", item)
    if previous is not None and item.priority != previous.priority:
        yield immutable(f"{path}.priority")
    if not item.state:
        yield required(f"{path}.state")
    elif item.state not in set(ResponderState):
        yield not_supported(f"{path}.state", item.state, ResponderState)


def _check_priority(field: str, item: TargetResponder) -> Iterator[Problem]:
    """Check that the default responder has its fixed priority and only `k8s.io` uses low ones."""
    if item.name == DEFAULT_RESPONDER and item.priority not in (None, DEFAULT_PRIORITY):
        yield invalid(field, f"must be {DEFAULT_PRIORITY} for {DEFAULT_RESPONDER}")
        return
    is_kubernetes = item.name.partition("/")[0].endswith(".k8s.io")
    yield from priority_problems(field, item.priority, 0 if is_kubernetes else PRIORITY_MIN)


def _check_transitions(write: StatusWrite) -> Iterator[Problem]:
    """Validate each responder's state transition, in execution order."""
    new = sorted(write.new.target_responders, key=responder_sort_key)
    old = sorted(write.old.target_responders, key=responder_sort_key)
    index_of = {item.name: at for at, item in enumerate(write.new.target_responders)}
    for position, item in enumerate(new):
        path = f"{TARGETS}[{index_of[item.name]}]"
        entry = responder_status(write.new.responders, item.name)
        if entry is None:
            yield invalid(path, f"has no matching entry in {ENTRIES}")
            continue
        if item.state not in set(ResponderState):
            continue
        allowed = _allowed_states(old, new, position, final=write.final)
        if item.state not in allowed:
            choices = " or ".join(sorted(allowed))
            yield invalid(f"{path}.state", f"must be {choices}, not {item.state}")
        if old and old[position].state == ResponderState.ACTIVE and item.state in FINAL_STATES:
            yield from _check_deactivation(f"{path}.state", item, entry, write)


def _allowed_states(
    old: Sequence[TargetResponder], new: Sequence[TargetResponder], position: int, *, final: bool
) -> frozenset[str]:
    """Return the states that the responder at `position` may have after the write."""
    successor = ResponderState.INACTIVE if final else ResponderState.ACTIVE
    if not old:
        return frozenset({successor if position == 0 else ResponderState.INACTIVE})
    states = [item.state for item in old]
    if ResponderState.ACTIVE not in states:
        unchanged = final or states[position] in FINAL_STATES
        return frozenset({states[position] if unchanged else ResponderState.INACTIVE})
    current = states.index(ResponderState.ACTIVE)
    if position < current:
        return frozenset({states[position]})
    still_active = new[current].state == ResponderState.ACTIVE
    if position == current:
        return (
            frozenset({ResponderState.ACTIVE})
            if still_active and not final
            else frozenset(FINAL_STATES)
        )
    if position == current + 1 and not still_active:
        return frozenset({successor})
    return frozenset({ResponderState.INACTIVE})


def _check_deactivation(
    field: str, item: TargetResponder, entry: ResponderStatus, write: StatusWrite
) -> Iterator[Problem]:
    """Reject interruption before the heartbeat deadline, and Completed without a report."""
    if entry.completion_time is not None:
        return
    last = entry.heartbeat_time or entry.start_time
    timeout = timedelta(seconds=DEFAULT_DEADLINE_SECONDS) - CLOCK_SKEW_MAX
    if not write.final and last is not None and write.now < last + timeout:
        yield forbidden(field, "the responder's heartbeat deadline has not expired")
    if item.state == ResponderState.COMPLETED:
        yield invalid(field, "the responder has not reported completion")


def _check_entries(write: StatusWrite) -> Iterator[Problem]:
    targets = {item.name: item for item in write.new.target_responders}
    if targets.keys() != {item.name for item in write.new.responders}:
        yield invalid(ENTRIES, f"names must match {TARGETS}")
    for index, entry in enumerate(write.new.responders):
        path = f"{ENTRIES}[{index}]"
        yield from fields.participant_problems(f"{path}.name", entry.name, outsider=False)
        target = targets.get(entry.name)
        if target is not None:
            previous = responder_status(write.old.responders, entry.name)
            active = target.state == ResponderState.ACTIVE
            yield from entry_problems(path, entry, previous, write.now, active=active)


def is_label_key(name: str) -> bool:
    """Return whether `name` is a label key, with or without a domain prefix."""
    return is_key_name(name) or is_prefixed_key(name)
