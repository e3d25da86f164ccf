"""Describe how an Eviction ended: whether work may have been lost, and whether a start follows."""

from collections.abc import Iterator
from enum import StrEnum

from msgspec import Struct

from evictd.core.text.formatting import sanitize_text
from evictd.core.text.plain_words import describe_interruption
from evictd.rules.eviction_requests.conditions import is_condition_true
from evictd.rules.eviction_requests.responders import responder_error, responder_status
from evictd_schemas import EvictionStatus, ResponderStatus
from evictd_schemas.values.eviction import DEFAULT_RESPONDER, RequestConditionType, ResponderState

DETAIL_LENGTH_MAX = 300


class WarningKind(StrEnum):
    """The ways in which an eviction can lose work, worded to follow a name in a sentence."""

    FAILED = "failed"
    INTERRUPTED = "was interrupted"
    SKIPPED = "was skipped"
    KILLED = "had to be killed"
    OOM_KILLED = "was OOM-killed first"


class EvictionWarning(Struct, frozen=True):
    """A sign that work may have been lost. `responder` is None if it concerns the workload."""

    kind: WarningKind
    responder: str | None = None
    detail: str = ""

    @property
    def summary(self) -> str:
        return f"responder {self.responder} {self.kind}" if self.responder else f"it {self.kind}"

    def __str__(self) -> str:
        return f"{self.summary}: {self.detail[:DETAIL_LENGTH_MAX]}" if self.detail else self.summary


def list_warnings(status: EvictionStatus) -> list[EvictionWarning]:
    """Return the responders that did not finish their work, and then a kill of the workload."""
    warnings = list(_list_unfinished_responders(status))
    if any(entry.oom_killed for entry in status.responders):
        warnings.append(
            EvictionWarning(WarningKind.OOM_KILLED, detail="the kernel's OOM killer ended it")
        )
    elif any(entry.killed for entry in status.responders):
        warnings.append(EvictionWarning(WarningKind.KILLED, detail="it did not exit in time"))
    return warnings


def _list_unfinished_responders(status: EvictionStatus) -> Iterator[EvictionWarning]:
    states = {item.name: item.state for item in status.target_responders}
    unfinished = {ResponderState.INTERRUPTED}
    if is_condition_true(status.conditions, RequestConditionType.TARGET_EVICTED):
        unfinished.add(ResponderState.INACTIVE)

    for entry in status.responders:
        if entry.failed:
            yield EvictionWarning(WarningKind.FAILED, entry.name, responder_error(entry))
        elif entry.name != DEFAULT_RESPONDER and states.get(entry.name) in unfinished:
            why = describe_interruption(entry.interrupted_reason or "the workload exited first")
            if entry.message:
                why += f', and its last report was "{sanitize_text(entry.message)}"'
            yield EvictionWarning(classify_unfinished(entry), entry.name, why)


def classify_unfinished(entry: ResponderStatus) -> WarningKind:
    """Return SKIPPED for a responder that never reported, even if it was Active."""
    return WarningKind.INTERRUPTED if entry.heartbeat_time else WarningKind.SKIPPED


def summarize_warnings(status: EvictionStatus) -> str:
    """Return text such as ` (responder acme.io/drain failed)`, or nothing without warnings."""
    summaries = [warning.summary for warning in list_warnings(status)]
    return f" ({'; '.join(summaries)})" if summaries else ""


def is_restarting(status: EvictionStatus) -> bool:
    """Return whether the built-in responder starts the target again.

    Its final report normally says so. If it crashed during a requested restart, that report is
    missing, but it still completes the restart.
    """
    entry = responder_status(status.responders, DEFAULT_RESPONDER)
    if entry is None:
        return False
    is_unreported = entry.point_of_no_return and entry.completion_time is None
    return entry.restarting or (status.restart and is_unreported)
