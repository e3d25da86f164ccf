"""Put evictions into words, for commands, the dashboard, notifications and logs.

The text is built from structured fields, starts with the cause, and has rounded amounts. Names
that only programs need, such as `evictd.io/node-pressure`, get plain ones.
"""

from collections.abc import Iterable

from evictd.core.protocol.annotations import RequestAnnotations, read_annotations
from evictd.core.protocol.constants import LOCAL_STORAGE, NODE_PRESSURE, RESTART_ABOVE
from evictd.core.signals.data_disks import describe_mount_point
from evictd.core.signals.names import PSI_STARVED, STALL_SIGNALS, find_signal, resource_of
from evictd.core.signals.quantities import format_rounded
from evictd.core.text.formatting import describe_comparison, describe_conditions, threshold_kind
from evictd_schemas import Number, Reason, ThresholdStatus
from evictd_schemas.values.eviction import (
    DEFAULT_RESPONDER,
    ConditionReason,
    InterruptionReason,
    MessageKind,
)
from evictd_schemas.values.pressure import Resource

PARTICIPANTS = {
    NODE_PRESSURE: "resource pressure",
    LOCAL_STORAGE: "storage limit",
    RESTART_ABOVE: "restartAbove",
    DEFAULT_RESPONDER: "built-in responder",
    "evictd.io/cli": "command line",
    "evictd.io/gateway": "dashboard or API",
}
FAILURES: dict[str, str] = {
    ConditionReason.INVALID: "invalid request",
    ConditionReason.NO_FURTHER_RESPONDER: "no responder stopped it",
    ConditionReason.EVICTION_FAILED: "it was not stopped",
    ConditionReason.EXPIRED: "the request expired",
    ConditionReason.UNCONFIRMED: "the request must be published again",
}
INTERRUPTIONS: dict[str, str] = {
    InterruptionReason.HARD: "the eviction could not wait any longer",
    InterruptionReason.START_DEADLINE: "it did not start in time",
    InterruptionReason.HEARTBEAT_DEADLINE: "its heartbeats stopped",
    InterruptionReason.RESPONDER_LOST: "it disconnected",
}
PRESSURE_PHRASES = {
    Resource.MEMORY: "memory ran low",
    Resource.EPHEMERAL_STORAGE: "disk space ran low",
    Resource.INODES: "inodes ran low",
    Resource.PIDS: "PIDs ran low",
}


def name_participant(name: str) -> str:
    """Return a plain name for one of evictd's own requesters or responders, or else `name`."""
    return PARTICIPANTS.get(name, name)


def name_participants(names: Iterable[str]) -> str:
    return ", ".join(map(name_participant, names))


def describe_failure(reason: str) -> str:
    """Explain the reason of an Eviction's Failed condition."""
    return FAILURES.get(reason, reason)


def describe_interruption(reason: str) -> str:
    """Explain a responder's `interruptedReason`."""
    return INTERRUPTIONS.get(reason, reason)


def threshold_annotations(threshold: ThresholdStatus) -> RequestAnnotations:
    """Return the annotations from which `describe_reason` describes a met threshold."""
    if threshold.available is None or threshold.quantity is None:
        return RequestAnnotations()
    return RequestAnnotations(
        available=threshold.available,
        threshold=threshold.quantity,
        threshold_kind=threshold_kind(threshold),
        threshold_condition=describe_conditions(threshold),
    )


def describe_reason(reason: Reason | None) -> str:
    """Say why a workload is evicted; empty if the request gave no reason.

    For example: "shop/web grew from 84Mi to 790Mi in 40 s, and available memory fell to 98Mi, below
    the hard threshold of 102.4Mi." Any other reason is shown as its requester wrote it.
    """
    if reason is None:
        return ""
    return describe_pressure(reason) or reason.message.strip() or reason.signal or ""


def has_custom_message(reason: Reason) -> bool:
    """Return whether a reason has a message other than the evictor's own for pressure."""
    is_evictors_own = reason.message_kind in tuple(MessageKind)
    return bool(reason.message.strip()) and not is_evictors_own


def describe_pressure(reason: Reason) -> str | None:
    """Reword the evictor's message for resource pressure as "GROWTH, and LEVEL; NOTE."

    Returns None if the request's own message is better: a requester has written it, or there are
    no annotations to build on, as under `profile: kubelet`.
    """
    signal = reason.signal or ""
    resource = resource_of(signal)
    if resource is None or has_custom_message(reason):
        return None

    annotations = read_annotations(reason)
    growth = annotations.growth_text
    note = annotations.note

    # The amounts may be missing. A workload that is evicted together with the victim has only a
    # note, and a request from an earlier release has only the growth.
    if annotations.available is not None and annotations.threshold is not None:
        kind = "soft" if annotations.threshold_kind == "soft" else "hard"
        level = _describe_level(signal, annotations.available, annotations.threshold, kind)
        level = _add_condition(level, annotations.threshold_condition)
    elif note or (growth and reason.message_kind == MessageKind.PRESSURE):
        level = PRESSURE_PHRASES[resource]
    else:
        return None

    sentence = f"{growth}, and {level}" if growth else level[0].upper() + level[1:]
    return f"{sentence}; {note}." if note else f"{sentence}."


def describe_cause_first(cause: str, threshold: ThresholdStatus) -> str:
    """Join the cause of pressure with the threshold that it has made the node meet."""
    if threshold.available is None or threshold.quantity is None:
        return cause

    kind = threshold_kind(threshold)
    level = _describe_level(threshold.signal, threshold.available, threshold.quantity, kind)
    return _add_condition(f"{cause}, and {level}", describe_conditions(threshold))


def describe_evicted(
    name: str, reason: Reason, *, is_restart: bool, is_oom_killed: bool = False
) -> str | None:
    """Describe a finished eviction by the growth behind it, or return None if none is known.

    For example: "shop/web grew from 84Mi to 790Mi in 40 s, and memory ran low; shop/web was
    evicted".
    """
    resource = resource_of(reason.signal or "")
    annotations = read_annotations(reason)
    if resource is None or not annotations.growth_text:
        return None

    # A workload can be starved while the host has memory left.
    cause = annotations.growth_text
    if reason.signal != PSI_STARVED:
        cause += f", and {PRESSURE_PHRASES[resource]}"
    cause = _add_condition(cause, annotations.threshold_condition)

    if is_oom_killed:
        outcome = f"{name} was killed by the kernel's OOM killer before evictd could stop it"
    elif is_restart:
        outcome = f"{name} is being restarted"
    else:
        outcome = f"{name} was evicted"
    if annotations.process_failure:
        outcome = f"{annotations.process_failure}, so {outcome}"

    return f"{cause}; {outcome}"


def growth_seconds(reason: Reason | None) -> float | None:
    """Return how long the cause of an eviction had been growing, or None if that is unknown."""
    return read_annotations(reason).growth_seconds


def _describe_level(signal: str, available: Number, threshold: Number, kind: str) -> str:
    """Compare a signal's reading with its `kind` of threshold, which is "hard" or "soft"."""
    label = _name_signal(signal)
    if signal in STALL_SIGNALS:  # The reading is the share of time without stalls.
        limit = f"the {kind} threshold of {100 - threshold:g}%"
        return f"{label} rose to {100 - available:.3g}%, above {limit}"

    if resource_of(signal) is Resource.EPHEMERAL_STORAGE:
        label += " space"
    amount = format_rounded(signal, available)
    comparison = describe_comparison(signal, available, threshold)
    limit = f"the {kind} threshold of {format_rounded(signal, threshold)}"
    return f"available {label}{describe_mount_point(signal)} fell to {amount}, {comparison} {limit}"


def _name_signal(signal: str) -> str:
    """Return a signal's label for the middle of a sentence, without its disk's mount point."""
    known = find_signal(signal)
    label = signal if known is None else known.label.removesuffix(describe_mount_point(signal))

    is_acronym = label[1].isupper()
    return label if is_acronym else label[0].lower() + label[1:]


def _add_condition(text: str, condition: str) -> str:
    """Append the other conditions of a composite threshold, if it has any."""
    return f"{text}, while {condition}" if condition else text
