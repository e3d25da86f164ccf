"""Validate operator commands, and parse the hold file.

A *hold* is an operator's command that pauses a workload's eviction and restore. It can come from
the bus, or from a file on the node.
"""

import re
from collections.abc import Iterator
from contextlib import suppress
from datetime import UTC, datetime

import msgspec

from evictd.core import structs
from evictd.core.protocol.holds import CommandVerb
from evictd.core.signals.quantities import DurationError, parse_duration
from evictd.core.time import add_seconds
from evictd.messages.validation import fields
from evictd.messages.validation.decoding import decode
from evictd.messages.validation.misspelled_safety_fields import is_target_mistyped
from evictd.messages.validation.problem import Problem
from evictd_schemas import OperatorCommand

FILE_HOLD_SECONDS_MAX = 86_400.0
"""Lifetime of a hold file without an expiry, measured from its last modification. A forgotten file
must not disable evictions forever.
"""

_TARGET = re.compile(r"[^/\s]+/[^/\s]+")


def command_problems(sender: str, command: OperatorCommand) -> Iterator[Problem]:
    """Validate a command and the name of its sender."""
    yield from fields.participant_problems("topic", sender, outsider=False)
    yield from fields.enum_problems("verb", command.verb, CommandVerb)
    if command.target is not None and _TARGET.fullmatch(command.target) is None:
        yield fields.invalid("target", f"{command.target[:80]!r} is not in the form namespace/name")
    if command.target is None and command.verb == CommandVerb.FORGET:
        yield fields.invalid("target", "Forget requires a target in the form namespace/name")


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
        # A misspelled field such as `includeHard` is invalid content, as on the bus. The decoded
        # holds stay, so that a typo cannot lift a longer hold or one that includes hard evictions.
        # Only one with a mistyped target is dropped, because its terms were not meant for every
        # workload.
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
