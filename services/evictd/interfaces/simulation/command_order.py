"""Move each operator command in a recording to where the evictor accepted it.

The recorder and the evictor receive a command, such as a hold, independently. A Decision that was
made before the command arrived can therefore be recorded after it, and the reverse. Each Decision
lists the commands that the evictor knew, which reveals the true order.
"""

from collections.abc import Iterable, Iterator, Sequence

import msgspec
from msgspec import Struct, field

from evictd.core import structs
from evictd.interfaces.simulation.causal_order import LATE_MESSAGES_MAX, NumberedMessage
from evictd.interfaces.simulation.recording import RecordedMessage
from evictd.messages.validation.decoding import decode
from evictd.messages.validation.operator_commands import command_problems
from evictd.rules.host.operator_commands import is_status_for
from evictd.system.concurrency import DECODE_ERRORS
from evictd_schemas import OperatorCommand, OperatorCommandStatus, topics

ACCEPTANCE_SECONDS_MAX = 5.0
"""A Decision that is further from a command and disagrees with it is a real difference."""


class _Answers(Struct):
    """The part of a Decision that shows which commands the evictor knew."""

    commands: tuple[OperatorCommandStatus, ...] = field(name="wishes", default=())


def order_commands(messages: Iterable[NumberedMessage]) -> Iterator[NumberedMessage]:
    """Yield the messages with each command in its place, omitting those that were rejected."""
    entries = [entry for entry in messages if not _is_rejected(entry[1])]
    lines = [line for _, line in entries]
    positions = [float(index) for index in range(len(lines))]
    previous: dict[str, int] = {}
    for index, line in enumerate(lines):
        if (
            parsed := topics.parse(line.topic)
        ) is None or parsed.kind is not topics.OPERATOR_COMMAND:
            continue
        earlier = previous.get(line.topic)
        previous[line.topic] = index
        if (
            line.is_retained
            or (decision := _find_misplaced_decision(lines, index, earlier)) is None
        ):
            continue
        # The half step sorts the command just past that Decision, whose time it also takes.
        positions[index] = decision + (0.5 if decision > index else -0.5)
        time, boot_seconds = lines[decision].time, lines[decision].boot_seconds
        entries[index] = (
            entries[index][0],
            structs.replace(line, time=time, boot_seconds=boot_seconds),
        )
    for index in sorted(range(len(entries)), key=positions.__getitem__):
        yield entries[index]


def _is_rejected(line: RecordedMessage) -> bool:
    parsed = topics.parse(line.topic)
    if parsed is None or parsed.kind is not topics.OPERATOR_COMMAND or not line.content:
        return False
    decoded = decode(OperatorCommand, line.content, parsed.node)
    return any(decoded.problems or command_problems(parsed.participant, decoded.message))


def _find_misplaced_decision(
    lines: Sequence[RecordedMessage], index: int, earlier: int | None
) -> int | None:
    """Return the furthest Decision on the wrong side of the command at `index`, if there is one.

    `earlier` is the index of the previous command on the same topic.
    """
    command, misplaced = lines[index], None

    # Look forward for Decisions that do not know the command yet. The evictor may skip straight to
    # a later version of it, so any of those versions ends the search.
    versions = [command]
    for other in _list_nearby(lines, index, range(index + 1, len(lines))):
        if lines[other].topic == command.topic:
            versions.append(lines[other])
        elif any(_shows(lines[other], command.topic, item.content) for item in versions):
            break
        else:
            misplaced = other
    if misplaced is not None:
        return misplaced

    # Look backward for Decisions that already know it.
    replaced, end = (b"", -1) if earlier is None else (lines[earlier].content, earlier)
    for other in _list_nearby(lines, index, range(index - 1, end, -1)):
        shows_new, shows_old = (
            _shows(lines[other], command.topic, payload) for payload in (command.content, replaced)
        )
        if lines[other].is_retained or shows_old or not shows_new:
            break
        misplaced = other
    return misplaced


def _list_nearby(lines: Sequence[RecordedMessage], index: int, search: range) -> Iterator[int]:
    """Yield the Decisions of a command's node, and the messages on its topic, that are near it."""
    command = lines[index]
    wanted = (command.topic, topics.DECISION.at(command.topic.split("/")[2]))
    for other in search[:LATE_MESSAGES_MAX]:
        if abs(lines[other].boot_seconds - command.boot_seconds) > ACCEPTANCE_SECONDS_MAX:
            return
        if lines[other].topic in wanted:
            yield other


def _shows(decision: RecordedMessage, topic: str, payload: bytes) -> bool:
    """Return whether a Decision lists this version of a command, or omits a deleted one."""
    try:
        answers = msgspec.json.decode(decision.content, type=_Answers).commands
    except DECODE_ERRORS:
        return True
    answer = next((item for item in answers if topic.endswith(f"/wishes/{item.command}")), None)
    if answer is None or not payload:
        return answer is None and not payload
    return is_status_for(answer, msgspec.json.decode(payload, type=OperatorCommand))
