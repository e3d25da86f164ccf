"""Validate and merge a node's resource samples (Observations), and query node conditions.

The evaluator, evictor, controller and responder share these functions so that they agree on which
observations are valid and which workloads exist.

A pod list is *complete* if it has every pod of the node. A *gap* is an interruption of the
sampling, such as a suspend.
"""

from collections.abc import Iterable, Iterator, Sequence
from datetime import datetime
from itertools import islice
from math import isfinite
from typing import Any

from msgspec import Struct

from evictd.core import structs
from evictd.core.signals.data_disks import DISKS_MAX, mount_point_of
from evictd.core.signals.quantities import AMOUNT_MAX
from evictd.core.time import elapsed_seconds, observation_moment
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import PRIORITY_MAX, PRIORITY_MIN
from evictd.messages.validation import fields
from evictd.messages.validation.declared_responders import declared_responder_problems
from evictd.messages.validation.decoding import PODS_MAX, PROBLEMS_MAX
from evictd.messages.validation.fields import too_many
from evictd.messages.validation.problem import Problem
from evictd_schemas import Layout, Observation, Pod, Pressure, SignalReading
from evictd_schemas.topics import segment_problem
from evictd_schemas.values.eviction import ConditionStatus

TRACKED_PROCESSES_MAX = 10
SIGNALS_MAX = 100
"""Maximum signals per observation. Unknown signals are passed through and displayed."""
ENTRIES_MAX = 1_000
"""Maximum size of any other list or map, such as a pod's containers, volumes or labels."""
GAP_SECONDS_MIN = 15.0
"""A shorter time between two observations never counts as a sampling gap."""
NODE_EXPIRY_SECONDS = 86_400.0
"""A remote node's state is dropped after this long without an observation."""
GAP_INTERVALS = 3
"""After this many sampling intervals without an observation, the last one is stale."""

_SIGNED_FIELDS = frozenset({"available", "views", "priority", "oom_score_adj"})
"""Fields that may be negative, as when the process count or working set exceeds its limit."""


def conditions_with_status(pressure: Pressure, status: ConditionStatus) -> tuple[str, ...]:
    """Return the types of the node conditions that have this status, in published order."""
    return tuple(item.type for item in pressure.conditions if item.status == status)


def active_conditions(pressure: Pressure) -> tuple[str, ...]:
    """Return the types of the node conditions whose status is True."""
    return conditions_with_status(pressure, ConditionStatus.TRUE)


def all_conditions_unknown(pressure: Pressure) -> bool:
    """Whether every node condition has the status Unknown."""
    return all(item.status == ConditionStatus.UNKNOWN for item in pressure.conditions)


def observation_problems(
    node: str, observation: Observation, previous: Observation | None
) -> tuple[Problem, ...]:
    """Validate an observation received on `node`'s topic. Return at most `PROBLEMS_MAX` problems.

    `previous` is the view built by `merge_observation`, or None before the first observation. A
    duplicate is valid; use `is_duplicate` to detect one.
    """
    problems: list[Problem] = []
    for problem in _validate_observation(node, observation, previous):
        problems.append(problem)
        if len(problems) == PROBLEMS_MAX:
            break
    return tuple(problems)


def merge_observation(previous: Observation | None, observation: Observation) -> Observation:
    """Merge a new observation into the node's last known signals and pod list.

    Signals, times and layout take the newest values. A complete pod list replaces the known pods, a
    partial list updates them, and a missing list leaves them unchanged. The result's
    `pods_complete` is true only if this observation alone proves that unlisted pods are gone.
    """
    if observation.pods is None:
        pods = None if previous is None else previous.pods
        complete = False
    elif observation.pods_complete or previous is None or previous.pods is None:
        pods = observation.pods
        complete = observation.pods_complete
    else:
        pods = _merge_pods(previous.pods, observation.pods)
        complete = False

    layout = observation.layout
    if layout is None and previous is not None:
        layout = previous.layout
    processes = observation.tracked_processes
    if processes is None and previous is not None:
        processes = previous.tracked_processes
    members = observation.workload_processes
    if members is None and previous is not None:
        members = previous.workload_processes

    return structs.replace(
        observation,
        pods=pods,
        pods_complete=complete,
        layout=layout,
        tracked_processes=processes,
        workload_processes=members,
    )


def is_duplicate(previous: Observation | None, observation: Observation) -> bool:
    """Whether the observation repeats the previous one. Duplicates are ignored, not rejected."""
    return (
        previous is not None
        and sequence_of(previous) == sequence_of(observation)
        and merge_observation(previous, observation) == previous
    )


def sequence_of(observation: Observation) -> int:
    """Return the observation's sequence number, defaulting to its Unix time in milliseconds."""
    if observation.sequence is not None:
        return observation.sequence
    return int(observation.time.timestamp() * 1000)


def has_gap(earlier: Observation, later: Observation) -> bool:
    """Whether sampling was interrupted between two observations, for example by a suspend.

    Always false unless both have a sampling interval and the same `bootId`.
    """
    if earlier.boot_id is None or earlier.boot_id != later.boot_id:
        return False
    if earlier.interval_seconds is None or later.interval_seconds is None:
        return False
    return elapsed_seconds(
        observation_moment(earlier), observation_moment(later)
    ) > gap_threshold_seconds(later.interval_seconds)


def gap_threshold_seconds(interval_seconds: float) -> float:
    """Return the longest time between two observations that is not a sampling gap."""
    return max(GAP_SECONDS_MIN, GAP_INTERVALS * interval_seconds)


def _merge_pods(previous: tuple[Pod, ...], listed: tuple[Pod, ...]) -> tuple[Pod, ...]:
    """Replace known pods by name, keeping their order, and append new pods."""
    if len(previous) == len(listed) and all(
        old is new or (old.name == new.name and old.namespace == new.namespace)
        for old, new in zip(previous, listed, strict=True)
    ):
        return listed
    newest = {(pod.namespace, pod.name): pod for pod in listed}
    kept = tuple(newest.pop((pod.namespace, pod.name), pod) for pod in previous)
    return kept + tuple(newest.values())


def _validate_observation(
    node: str, observation: Observation, previous: Observation | None
) -> Iterator[Problem]:
    if observation.node != node:
        reason = f"{observation.node!r} does not match the topic's node {node!r}"
        yield Problem(field="node", reason=reason)
    yield from check_collector_conflict(observation, previous)
    yield from _validate_sequence(observation, previous)
    yield from _validate_content(observation)


class _ContentValidator:
    """Checks what does not depend on the receiver, once for all the workers in a process.

    They receive the same immutable object. The memo affects only the cost, never the result.
    """

    def __init__(self) -> None:
        self._valid: Observation | None = None

    def __call__(self, observation: Observation) -> Sequence[Problem]:
        if observation is self._valid:
            return ()
        problems = tuple(islice(self._check(observation), PROBLEMS_MAX))
        if not problems:
            self._valid = observation
        return problems

    def _check(self, observation: Observation) -> Iterator[Problem]:
        yield from _validate_time(observation)
        yield from _validate_signals(observation.signals)
        yield from _validate_data_disks(observation.layout or Layout())
        yield from _validate_pods(observation.pods or ())
        yield from _validate_value("", structs.replace(observation, pods=None))


_validate_content = _ContentValidator()


def check_collector_conflict(
    observation: Observation, previous: Observation | None
) -> Iterator[Problem]:
    """Reject an unnumbered hand-written observation for a node that has a collector.

    Its time would count as a sequence far ahead of the collector's, whose own observations would
    then be rejected as outdated.
    """
    has_collector = (
        previous
        and previous.boot_id
        and previous.interval_seconds
        and previous.sequence is not None
    )
    if has_collector and observation.sequence is None and observation.boot_id is None:
        reason = "a collector already samples this node; publish test observations to a demo-* node"
        yield Problem(field="topic", reason=reason)


def _validate_sequence(observation: Observation, previous: Observation | None) -> Iterator[Problem]:
    if previous is None:
        return
    newest = sequence_of(previous)
    sequence = sequence_of(observation)
    if sequence <= newest and not is_duplicate(previous, observation):
        reason = (
            f"{sequence} is not greater than the previous sequence {newest}; omit it when "
            "publishing by hand"
        )
        yield Problem(field="sequence", reason=reason)


def _validate_time(observation: Observation) -> Iterator[Problem]:
    if observation.sequence is None and sequence_of(observation) < 0:
        yield Problem(field="time", reason="must not be before 1970 if sequence is omitted")
    if observation.boot_id == "":
        yield Problem(field="bootId", reason="must not be empty; omit it instead")
    if observation.interval_seconds is not None and observation.interval_seconds <= 0:
        yield Problem(field="intervalSeconds", reason="must be greater than 0")


def _validate_signals(signals: dict[str, SignalReading]) -> Iterator[Problem]:
    if len(signals) > SIGNALS_MAX:
        yield too_many("signals", len(signals), SIGNALS_MAX)
    for name in signals:
        if (problem := segment_problem(name)) is not None:
            yield Problem(
                field="signals", reason=f"{name[:80]!r} is not a valid signal name: {problem}"
            )


def _validate_data_disks(layout: Layout) -> Iterator[Problem]:
    field = "layout.dataDisks"
    if len(layout.data_disks) > DISKS_MAX:
        yield too_many(field, len(layout.data_disks), DISKS_MAX)
    for name in layout.data_disks:
        if "." in name or mount_point_of(name) is None:
            yield Problem(field=field, reason=f"{name[:80]!r} is not a name such as disk:mnt:data")


class _PodValidator:
    """Validates pod lists, skipping what is equal to the last valid list.

    Every worker validates every observation, and from one to the next only some statistics change.
    The memo affects only the cost, never the result.
    """

    def __init__(self) -> None:
        self._valid: tuple[Pod, ...] = ()

    def __call__(self, pods: tuple[Pod, ...]) -> Sequence[Problem]:
        if pods is self._valid or not pods:
            return ()
        problems = () if pods == self._valid else tuple(islice(self._check(pods), PROBLEMS_MAX))
        if not problems:
            self._valid = pods
        return problems

    def _check(self, pods: tuple[Pod, ...]) -> Iterator[Problem]:
        if len(pods) > PODS_MAX:
            yield too_many("pods", len(pods), PODS_MAX)

        valid = {pod.uid: pod for pod in self._valid}
        index_by_name: dict[tuple[str, str], int] = {}
        index_by_uid: dict[str, int] = {}
        for index, pod in enumerate(pods):
            # Validate only what has changed since the last valid list.
            # The identity test only saves the slower comparison.
            if (known := valid.get(pod.uid)) is not pod and known != pod:
                if known is not None and structs.replace(known, stats=pod.stats) == pod:
                    yield from _validate_value(f"pods[{index}].stats", pod.stats)
                else:
                    yield from _validate_pod(f"pods[{index}]", pod)

            if (first := index_by_name.setdefault((pod.namespace, pod.name), index)) != index:
                reason = f"{qualified_name(pod)} is listed twice, first as pods[{first}]"
                yield Problem(field=f"pods[{index}].name", reason=reason)
            if (first := index_by_uid.setdefault(pod.uid, index)) != index:
                reason = f"duplicates the UID of pods[{first}]"
                yield Problem(field=f"pods[{index}].uid", reason=reason)


_validate_pods = _PodValidator()


def _validate_pod(path: str, pod: Pod) -> Iterator[Problem]:
    for field, name in (("namespace", pod.namespace), ("name", pod.name)):
        if (problem := segment_problem(name)) is not None:
            yield Problem(field=f"{path}.{field}", reason=f"{name[:80]!r}: {problem}")
    for invalid in fields.uid_problems(f"{path}.uid", pod.uid):
        reason = f"{invalid.reason}; omit it to have one generated"
        yield structs.replace(invalid, reason=reason)
    field = f"{path}.evictionResponders"
    yield from declared_responder_problems(pod.eviction_responders, None, field=field)
    if not PRIORITY_MIN <= (pod.priority or 0) <= PRIORITY_MAX:
        yield Problem(field=f"{path}.priority", reason="must fit in a signed 32-bit integer")
    yield from _validate_value(path, pod)


def _validate_value(path: str, value: Any, *, signed: bool = False) -> Iterator[Problem]:
    """Check recursively for out-of-range numbers, NUL characters and oversized collections."""
    if isinstance(value, str):
        if "\0" in value:
            yield Problem(field=path, reason="must not contain a NUL character")
    elif isinstance(value, bool) or value is None:
        return
    elif isinstance(value, int | float):
        yield from _validate_number(path, value, signed=signed)
    elif isinstance(value, Struct):
        yield from _validate_struct(path, value)
    elif isinstance(value, dict):
        yield from _validate_map(path, value, signed=signed)
    elif isinstance(value, tuple):
        if len(value) > ENTRIES_MAX:
            yield too_many(path, len(value), ENTRIES_MAX)
        for index, item in enumerate(value):
            yield from _validate_value(f"{path}[{index}]", item)


def _validate_struct(path: str, value: Struct) -> Iterator[Problem]:
    if _are_ordinary([value]):
        return
    fields = zip(value.__struct_fields__, value.__struct_encode_fields__, strict=True)
    for name, wire_name in fields:
        item = getattr(value, name)
        if item and not _are_ordinary([item]):
            inner = f"{path}.{wire_name}" if path else wire_name
            yield from _validate_value(inner, item, signed=name in _SIGNED_FIELDS)


def _validate_map(path: str, value: dict[str, Any], *, signed: bool) -> Iterator[Problem]:
    if len(value) > ENTRIES_MAX:
        yield too_many(path, len(value), ENTRIES_MAX)
    for key, item in value.items():
        if "\0" in key:
            yield Problem(field=path, reason="keys must not contain a NUL character")
        if not _are_ordinary([item]):
            yield from _validate_value(f"{path}[{key}]", item, signed=signed)


def _are_ordinary(values: Iterable[Any]) -> bool:
    """Recognize the most common valid values, which saves building their paths."""
    for value in filter(None, values):
        kind = type(value)
        if kind is int or kind is float:
            is_valid = 0 <= value <= AMOUNT_MAX
        elif kind is str:
            is_valid = "\0" not in value
        elif kind is tuple:
            is_valid = len(value) <= ENTRIES_MAX and _are_ordinary(value)
        elif kind is dict:
            is_valid = len(value) <= ENTRIES_MAX and _are_ordinary((*value, *value.values()))
        elif isinstance(value, Struct):
            is_valid = _are_ordinary(structs.astuple(value))
        else:
            is_valid = kind is datetime or kind is bool
        if not is_valid:
            return False
    return True


def _validate_number(path: str, value: float, *, signed: bool) -> Iterator[Problem]:
    if not isfinite(value):
        yield Problem(field=path, reason="must be a finite number")
    elif abs(value) > AMOUNT_MAX:
        yield Problem(field=path, reason=f"magnitude must not exceed {AMOUNT_MAX}")
    elif value < 0 and not signed:
        yield Problem(field=path, reason="must not be negative")
