"""List a node's holds. A hold is an operator's pause of evictions and restores.

Three sources are merged, because each can miss some holds:

- The evictor's Decision lists the holds *in force*, but not those that have yet to reach it.
- This broker retains the hold commands, but a central broker lacks those that were made on a node.
- The node's *hold file* works without a broker. Only the responder reads it, and reports it.
"""

import shlex
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime

from evictd.bus.broker.acl import GATEWAY
from evictd.client import Cache
from evictd.core.protocol.constants import CLI_PARTICIPANT
from evictd.core.protocol.holds import is_hold_active
from evictd.interfaces.problems.node_state import ActiveHold
from evictd.interfaces.views.health.node_health import explain_unreachable
from evictd.rules.host.operator_commands import describe_hold, is_status_for
from evictd_schemas import OperatorCommand, topics
from evictd_schemas.values.orders import CommandState, CommandVerb


@dataclass(frozen=True, kw_only=True)
class Hold:
    """A hold, with its topic's sender and name. `message.include_hard` is False if unknown."""

    sender: str
    name: str
    message: OperatorCommand
    description: str
    warning: str | None = None


def list_holds_in_force(cache: Cache, node: str) -> Iterator[Hold]:
    """Yield the holds that the node's last Decision lists as in force, wherever they were made."""
    decision = cache.get(topics.DECISION, node)
    for answer in () if decision is None else decision.commands:
        sender, _, name = answer.command.rpartition("/")
        if answer.state == CommandState.IN_FORCE and not topics.segment_problem(name):
            command = OperatorCommand(
                verb=CommandVerb.HOLD, target=answer.target, until=answer.until
            )
            yield Hold(
                sender=sender,
                name=name,
                message=command,
                description=answer.message,
                warning=answer.warning,
            )


def list_holds(cache: Cache, node: str, now: datetime) -> Iterator[Hold]:
    """Yield the holds in force, then the unexpired ones that the node has not answered.

    While the node reports, its own clock decides whether a hold has expired.
    """
    is_reporting = not explain_unreachable(cache, node, now)
    for hold in list_holds_in_force(cache, node):
        if is_reporting or is_hold_active(hold.message, now):
            yield hold
    decision = cache.get(topics.DECISION, node)
    answers = () if decision is None else decision.commands
    answered = {answer.command: answer for answer in answers}
    for entry in cache.objects(topics.OPERATOR_COMMAND, node):
        command, sender, name = (
            entry.message,
            entry.parsed_topic.participant,
            entry.parsed_topic.names["name"],
        )
        answer = answered.get(f"{sender}/{name}")
        if is_hold_active(command, now) and not (answer and is_status_for(answer, command)):
            yield Hold(
                sender=sender, name=name, message=command, description=describe_hold(command)
            )


def explain_how_to_end(hold: Hold, node: str) -> str:
    """Say where to end a hold, which only the client that set it can do."""
    if hold.sender == GATEWAY:
        return 'to end it, press "End holds" at the top of the dashboard'
    if hold.sender == CLI_PARTICIPANT:
        return _suggest_end_command(hold.message)
    topic = f"{topics.ROOT}/{node}/wishes/{hold.sender}/{hold.name}"
    return f"to end it, publish an empty retained message to `{topic}`"


def get_file_holds(cache: Cache, node: str) -> tuple[OperatorCommand, ...] | None:
    """Return the holds that the responder last saw in the hold file, or None without a report."""
    statuses = (entry.message for entry in cache.objects(topics.WORKER, node))
    reports = [status for status in statuses if status.file_holds is not None]
    return max(reports, key=lambda status: status.epoch).file_holds if reports else None


def list_file_holds(cache: Cache, node: str, now: datetime) -> list[OperatorCommand]:
    """Return the holds in a node's hold file, by the node's own clock while it reports."""
    is_reporting = not explain_unreachable(cache, node, now)
    holds = get_file_holds(cache, node) or ()
    return [hold for hold in holds if is_reporting or is_hold_active(hold, now)]


def list_all_holds(cache: Cache, node: str, now: datetime) -> list[OperatorCommand]:
    """Return every hold that may block an eviction on a node."""
    commands = (hold.message for hold in list_holds(cache, node, now))
    return [*commands, *list_file_holds(cache, node, now)]


def list_active_holds(cache: Cache, node: str, now: datetime) -> Iterator[ActiveHold]:
    """Yield every hold on a node, with the way to end it."""
    holds = list(list_holds(cache, node, now))
    yield from (ActiveHold(hold.message, explain_how_to_end(hold, node)) for hold in holds)
    for command in _omit_copies(list_file_holds(cache, node, now), (x.message for x in holds)):
        yield ActiveHold(command, _suggest_end_command(command))


def _suggest_end_command(hold: OperatorCommand) -> str:
    target = f" {shlex.quote(hold.target)}" if hold.target else ""
    return f"to end it, run `evictd hold --end{target}`"


def summarize_holds(
    cache: Cache, node: str, now: datetime, in_file: Sequence[OperatorCommand] = ()
) -> tuple[str, ...]:
    """Describe each hold on a node, with the client or file that set it.

    `in_file` has the holds of the local hold file, which is newer than the responder's report.
    """
    has_decision = cache.get(topics.DECISION, node) is not None
    in_force = set(list_holds_in_force(cache, node))
    holds = list(list_holds(cache, node, now))

    lines = []
    for hold in holds:
        note = " (not confirmed by the node)" if has_decision and hold not in in_force else ""
        note += f" ({hold.warning})" if hold.warning else ""
        lines.append(f"{hold.description}, by {hold.sender}{note}")
    commands = [hold.message for hold in holds]
    return (*lines, *describe_file_holds(in_file or list_file_holds(cache, node, now), commands))


def describe_file_holds(
    in_file: Iterable[OperatorCommand], commands: Iterable[OperatorCommand]
) -> Iterator[str]:
    for hold in _omit_copies(in_file, commands):
        yield f"{describe_hold(hold)}, by the node's hold file"


def _omit_copies(
    in_file: Iterable[OperatorCommand], commands: Iterable[OperatorCommand]
) -> Iterator[OperatorCommand]:
    """Omit the file's holds that are also among `commands`, since `evictd hold` creates both."""
    known = {(command.target, command.until) for command in commands}
    return (hold for hold in in_file if (hold.target, hold.until) not in known)
