"""Put evictions into words, for commands, the dashboard, notifications and logs.

The text is built from structured fields, starts with the cause, and has rounded amounts. Names
that only programs need, such as `evictd.io/node-pressure`, get plain ones.
"""

from collections.abc import Iterable

from evictd.core.protocol.annotations import RequestAnnotations, read_annotations
from evictd.core.protocol.constants import (
    DEFAULT_RESPONDER,
    LOCAL_STORAGE,
    NODE_PRESSURE,
    RESTART_ABOVE,
    ConditionReason,
    InterruptionReason,
    MessageKind,
)
from evictd.core.signals.data_disks import describe_place
from evictd.core.signals.names import PSI_STARVED, STALL_SIGNALS, Resource, find_signal, resource_of
from evictd.core.signals.quantities import format_rounded
from evictd.core.text.formatting import describe_comparison, describe_conditions, threshold_kind
from evictd_schemas import Number, Reason, ThresholdStatus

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
SHORTAGES = {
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
    """Return whether a reason's message is not one that the evictor writes for pressure."""
    return bool(reason.message.strip()) and reason.message_kind not in tuple(MessageKind)


def describe_pressure(reason: Reason) -> str:
    """Describe an eviction for resource pressure; empty if its annotations do not suffice.

    The text replaces the evictor's message, so it is also empty if the message is another one.
    Requests of earlier releases have only the growth, and those of `profile: kubelet` have nothing.
    """
    signal = reason.signal or ""
    if (resource := resource_of(signal)) is None or has_custom_message(reason):
        return ""
    annotations = read_annotations(reason)
    growth, note = annotations.growth_text, annotations.note
    available, threshold = annotations.available, annotations.threshold
    if available is not None and threshold is not None:
        kind = "soft" if annotations.threshold_kind == "soft" else "hard"
        state = _describe_level(signal, available, threshold, kind) + _format_condition(annotations)
    elif note or (growth and reason.message_kind == MessageKind.PRESSURE):
        state = SHORTAGES[resource]
    else:
        return ""
    text = f"{growth}, and {state}" if growth else state[0].upper() + state[1:]
    return f"{text}; {note}." if note else f"{text}."


def describe_cause_first(cause: str, threshold: ThresholdStatus) -> str:
    """Join the cause of pressure with the threshold that it has made the node meet."""
    signal, available, quantity = threshold.signal, threshold.available, threshold.quantity
    if available is None or quantity is None:
        return cause
    level = _describe_level(signal, available, quantity, threshold_kind(threshold))
    return ", while ".join(filter(None, (f"{cause}, and {level}", describe_conditions(threshold))))


def describe_evicted(
    name: str, reason: Reason, *, is_restart: bool, is_oom_killed: bool = False
) -> str:
    """Say that a workload was stopped because of some growth; empty if no growth is known."""
    resource = resource_of(reason.signal or "")
    annotations = read_annotations(reason)
    growth = annotations.growth_text
    if resource is None or not growth:
        return ""
    outcome = "is being restarted" if is_restart else "was evicted"
    if is_oom_killed:
        outcome = "was killed by the kernel's OOM killer before evictd could stop it"
    shortage = "" if reason.signal == PSI_STARVED else f", and {SHORTAGES[resource]}"
    shortage += _format_condition(annotations)
    failure = annotations.process_failure
    return f"{growth}{shortage}; {f'{failure}, so ' if failure else ''}{name} {outcome}"


def growth_seconds(reason: Reason | None) -> float | None:
    """Return how long the cause of an eviction had been growing, or None if that is unknown."""
    return read_annotations(reason).growth_seconds


def _describe_level(signal: str, available: Number, threshold: Number, kind: str) -> str:
    place, known = describe_place(signal), find_signal(signal)
    label = signal if known is None else known.label.removesuffix(place)
    label = label if label[1].isupper() else label[0].lower() + label[1:]
    if signal in STALL_SIGNALS:  # The reading is the share of time without stalls.
        limit = f"the {kind} threshold of {100 - threshold:g}%"
        return f"{label} rose to {100 - available:.3g}%, above {limit}"
    if resource_of(signal) is Resource.EPHEMERAL_STORAGE:
        label += " space"
    amount, limit = format_rounded(signal, available), format_rounded(signal, threshold)
    comparison = describe_comparison(signal, available, threshold)
    return (
        f"available {label}{place} fell to {amount}, {comparison} the {kind} threshold of {limit}"
    )


def _format_condition(annotations: RequestAnnotations) -> str:
    return f", while {text}" if (text := annotations.threshold_condition) else ""
