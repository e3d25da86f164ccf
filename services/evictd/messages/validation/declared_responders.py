"""Validate the responders that a pod declares (`spec.evictionResponders` in Kubernetes)."""

from collections.abc import Iterator, Sequence

from evictd.messages.validation import fields
from evictd.messages.validation.fields import duplicate, forbidden, invalid, required, too_many
from evictd.messages.validation.problem import Problem
from evictd_schemas import DeclaredResponder, Number

DECLARED_RESPONDERS_MAX = 10
PRIORITY_MIN = 1000
"""The lowest priority of a custom responder. Lower values are reserved."""
PRIORITY_MAX = 100_000
DEADLINE_SECONDS_MAX = 315_360_000
"""The longest deadline: ten years, like the protocol's other time limits."""


def declared_responder_problems(
    new: Sequence[DeclaredResponder],
    old: Sequence[DeclaredResponder] | None,
    *,
    in_group: bool = False,
    field: str = "spec.evictionResponders",
) -> Iterator[Problem]:
    """Validate a pod's responder list, which is immutable and not allowed in a scheduling group."""
    if old is not None and tuple(new) != tuple(old):
        yield invalid(field, "responders can only be set when the pod is created")
    if in_group and new:
        yield forbidden(field, "a pod in a scheduling group cannot be evicted on its own")
    if len(new) > DECLARED_RESPONDERS_MAX:
        yield too_many(field, len(new), DECLARED_RESPONDERS_MAX)
        return

    yield from duplicate_problems(field, [item.name for item in new])
    for index, item in enumerate(new):
        path = f"{field}[{index}]"
        yield from fields.participant_problems(f"{path}.name", item.name, outsider=True)
        yield from priority_problems(f"{path}.priority", item.priority, PRIORITY_MIN)
        yield from duration_problems(f"{path}.startDeadlineSeconds", item.start_deadline_seconds)
        yield from duration_problems(
            f"{path}.heartbeatDeadlineSeconds", item.heartbeat_deadline_seconds
        )


def priority_problems(field: str, value: int | None, minimum: int) -> Iterator[Problem]:
    """Validate that a responder priority is set and in range."""
    if value is None:
        yield required(field, f"use a number between {minimum} and {PRIORITY_MAX}")
    elif not minimum <= value <= PRIORITY_MAX:
        yield invalid(field, f"must be between {minimum} and {PRIORITY_MAX}, not {value}")


def duration_problems(field: str, seconds: Number | None) -> Iterator[Problem]:
    """Validate an optional responder deadline or heartbeat interval."""
    if seconds is not None and not 0 < seconds <= DEADLINE_SECONDS_MAX:
        yield invalid(field, f"must be greater than 0 and at most {DEADLINE_SECONDS_MAX} seconds")


def duplicate_problems(field: str, names: Sequence[str]) -> Iterator[Problem]:
    """Report each list entry that repeats an earlier name."""
    seen: set[str] = set()
    for index, name in enumerate(names):
        if name in seen:
            yield duplicate(f"{field}[{index}]", name)
        seen.add(name)
