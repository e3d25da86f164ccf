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
from evictd.core.signals.quantities import DurationError, parse_duration
from evictd.core.time import add_seconds
from evictd.messages.validation import fields
from evictd.messages.validation.decoding import decode
from evictd.messages.validation.misspelled_safety_fields import is_target_mistyped
from evictd.messages.validation.problem import Problem
from evictd_schemas import OperatorCommand
from evictd_schemas.values.orders import CommandVerb

FILE_HOLD_SECONDS_MAX = 86_400.0
"""Lifetime of a hold file without an expiry, measured from its last modification. A forgotten file
must not disable evictions forever.
"""

_TARGET = re.compile(r"[^/\s]+/[^/\s]+")
_HOLD_ALL = OperatorCommand(verb=CommandVerb.HOLD)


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
    - JSON: one `OperatorCommand` or a list of them. Verbs other than Hold are ignored.

    Invalid content holds all workloads, because the operator intended some hold. If the only fault
    is a misspelled field, the file's own holds apply as well; see `_parse_json_commands`. Holds
    without an expiry last for `FILE_HOLD_SECONDS_MAX`.
    """
    text = text.strip()
    if text.startswith(("{", "[")):
        commands = _parse_json_commands(text)
    else:
        commands = [structs.replace(_HOLD_ALL, until=_parse_expiry(text, modified))]

    default_expiry = add_seconds(modified, FILE_HOLD_SECONDS_MAX)
    return tuple(
        structs.replace(command, until=default_expiry) if command.until is None else command
        for command in commands
        if command.verb == CommandVerb.HOLD
    )


def _parse_json_commands(text: str) -> list[OperatorCommand]:
    """Return the commands in a JSON text, and a hold on all workloads if any of them is invalid.

    A misspelled field such as `includeHard` is invalid, as on the bus. Its command stays, so that a
    typo cannot lift a longer hold or one that includes hard evictions. Only a command with a
    mistyped target is dropped, because its terms were not meant for every workload.
    """
    try:
        entries = [_decode_entry(payload) for payload in _split_entries(text)]
    except msgspec.MsgspecError, RecursionError:
        return [_HOLD_ALL]

    commands = [entry.command for entry in entries if not entry.has_lost_target]
    is_invalid = any(entry.problems for entry in entries)
    return [*commands, _HOLD_ALL] if is_invalid else commands


class _Entry(msgspec.Struct, frozen=True, kw_only=True):
    """One command of a hold file, and the problems for which the bus would reject it."""

    command: OperatorCommand
    problems: tuple[Problem, ...]

    @property
    def has_lost_target(self) -> bool:
        return self.command.target is None and is_target_mistyped(self.problems)


def _split_entries(text: str) -> list[bytes]:
    """Return the JSON of each item of a list, or else the whole text as the only item."""
    if text.startswith("["):
        return [bytes(item) for item in msgspec.json.decode(text, type=list[msgspec.Raw])]
    return [text.encode()]


def _decode_entry(payload: bytes) -> _Entry:
    """Decode one command. Raises msgspec's error for bad syntax or a field of the wrong type."""
    command = msgspec.json.decode(payload, type=OperatorCommand)
    # msgspec skips unknown fields, so the bus's decoder has to find the misspelled ones.
    return _Entry(command=command, problems=decode(OperatorCommand, payload, node="").problems)


def _parse_expiry(text: str, modified: datetime) -> datetime | None:
    """Parse a duration or a time, which is in UTC by default. Return None for any other text."""
    with suppress(DurationError, OverflowError):
        return add_seconds(modified, parse_duration(text))
    try:
        time = datetime.fromisoformat(text)
    except ValueError:
        return None
    return time if time.tzinfo is not None else time.replace(tzinfo=UTC)
