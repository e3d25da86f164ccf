"""Define operator commands and the rules for holds.

A hold is an operator command that pauses evictions. The evictor and the responder both know every
hold, from the bus and from the hold file, and `find_hold` alone decides whether one applies.
"""

import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from datetime import UTC, datetime
from enum import StrEnum

import msgspec

from evictd.core import structs
from evictd.core.signals.quantities import DurationError, parse_duration
from evictd.core.time import add_seconds, in_utc
from evictd.core.validation import fields
from evictd.core.validation.decoding import decode
from evictd.core.validation.misspelled_safety_fields import is_target_mistyped
from evictd.core.validation.problem import Problem
from evictd.core.workloads.identity import matches_name, matches_workload
from evictd.core.workloads.names import qualified_name
from evictd_schemas import OperatorCommand, Pod

FILE_HOLD_SECONDS_MAX = 86_400.0
"""Lifetime of a hold file without an expiry, measured from its last modification. A forgotten file
must not disable evictions forever.
"""

_TARGET = re.compile(r"[^/\s]+/[^/\s]+")


class CommandVerb(StrEnum):
    """The operation that an operator command requests."""

    HOLD = "Hold"
    RESTORE = "Restore"
    FORGET = "Forget"


def command_problems(sender: str, command: OperatorCommand) -> Iterator[Problem]:
    """Validate a command and the name of its sender."""
    yield from fields.participant_problems("topic", sender, outsider=False)
    yield from fields.enum_problems("verb", command.verb, CommandVerb)
    if command.target is not None and _TARGET.fullmatch(command.target) is None:
        yield fields.invalid("target", f"{command.target[:80]!r} is not in the form namespace/name")
    if command.target is None and command.verb == CommandVerb.FORGET:
        yield fields.invalid("target", "Forget requires a target in the form namespace/name")


def is_hold_active(command: OperatorCommand, utc: datetime) -> bool:
    """Whether the operator command is a hold that has not expired."""
    return command.verb == CommandVerb.HOLD and (command.until is None or command.until > utc)


def find_hold(
    commands: Iterable[OperatorCommand], workload: Pod | str, *, hard: bool, utc: datetime
) -> OperatorCommand | None:
    """Return an active hold that blocks evicting a workload, or None.

    A `namespace/name` can stand for a workload whose service is unknown. A hold blocks hard
    evictions only if it sets `include_hard`.
    """
    for command in commands:
        is_in_force = is_hold_active(command, utc) and (command.include_hard or not hard)
        if is_in_force and is_covered(command, workload):
            return command
    return None


def is_covered(hold: OperatorCommand, workload: Pod | str) -> bool:
    """Whether a hold's target matches a workload, as the same key under `workloads` would."""
    if hold.target is None:
        return True
    if isinstance(workload, str):
        return bool(workload) and (hold.target == workload or matches_name(hold.target, workload))
    return hold.target == qualified_name(workload) or matches_workload(hold.target, workload)


def format_hold_expiry(command: OperatorCommand) -> str:
    """Describe when a hold expires, as a phrase starting with "until"."""
    if command.until is None:
        return "until released"
    return f"until {in_utc(command.until):%Y-%m-%dT%H:%M:%SZ}"


def parse_hold_file(text: str, modified: datetime) -> tuple[OperatorCommand, ...]:
    """Parse the file with which an operator pauses (holds) evictions; `modified` is its mtime.

    - Empty: hold all workloads.
    - An RFC 3339 time, or a duration counted from `modified`: hold all workloads until then.
    - JSON: one `OperatorCommand` or a list of them.

    Invalid content counts as empty, because the operator intended some hold. Holds without an
    expiry last for `FILE_HOLD_SECONDS_MAX`.
    """
    latest = add_seconds(modified, FILE_HOLD_SECONDS_MAX)
    commands = _parse_commands(text.strip(), modified)
    return tuple(
        structs.replace(command, until=latest) if command.until is None else command
        for command in commands
        if command.verb == CommandVerb.HOLD
    )


def _parse_commands(text: str, modified: datetime) -> tuple[OperatorCommand, ...]:
    if text.startswith(("{", "[")):
        hold_all = OperatorCommand(verb=CommandVerb.HOLD)
        document = text if text.startswith("[") else f"[{text}]"
        try:
            decoded = msgspec.json.decode(text, type=OperatorCommand | tuple[OperatorCommand, ...])
            entries = msgspec.json.decode(document, type=list[msgspec.Raw])
        except msgspec.MsgspecError, RecursionError:
            return (hold_all,)
        commands = decoded if isinstance(decoded, tuple) else (decoded,)
        # A near miss of a safety field is invalid content, as on the bus. The decoded holds stay,
        # so that a typo cannot lift a longer hold or one that includes hard evictions. Only one
        # with a mistyped target is dropped, because its terms were not meant for every workload.
        problems = [decode(OperatorCommand, bytes(entry), node="").problems for entry in entries]
        kept = tuple(
            command
            for command, found in zip(commands, problems, strict=True)
            if command.target is not None or not is_target_mistyped(found)
        )
        return (*kept, hold_all) if any(problems) else kept
    return (OperatorCommand(verb=CommandVerb.HOLD, until=_parse_expiry(text, modified)),)


def _parse_expiry(text: str, modified: datetime) -> datetime | None:
    with suppress(DurationError, OverflowError):
        return add_seconds(modified, parse_duration(text))
    try:
        time = datetime.fromisoformat(text)
    except ValueError:
        return None
    return time if time.tzinfo is not None else time.replace(tzinfo=UTC)
