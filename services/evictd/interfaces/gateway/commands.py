"""Publish and clean up the gateway's requests and operator commands, as `evictd.io/gateway`.

An operator command is a retained message that pauses evictions (a *hold*), or that restores or
forgets a stopped workload.
"""

from datetime import UTC, datetime, timedelta

from evictd.bus.broker.acl import GATEWAY
from evictd.client import Cache, Change
from evictd.interfaces.operations.holds import (
    clear_holds,
    find_retained_holds,
    find_unretained_holds,
)
from evictd.interfaces.operations.operator_commands import AddressedCommand, build_command_name
from evictd.rules.eviction_requests.conditions import is_request_finished
from evictd.rules.host.operator_commands import FINAL_COMMAND_STATES
from evictd_schemas import OperatorCommand, topics
from evictd_schemas.values.orders import CommandVerb


def build_command(
    node: str,
    verb: CommandVerb,
    seconds: float,
    target: str | None = None,
    *,
    include_hard: bool = False,
    force: bool = False,
) -> AddressedCommand:
    """Build a command that expires after `seconds`, for `namespace/name` or else the whole node."""
    until = datetime.now(UTC) + timedelta(seconds=seconds)
    command = OperatorCommand(
        verb=verb, target=target, until=until, include_hard=include_hard, force=force
    )
    return AddressedCommand(
        node=node, name=build_command_name(verb, target), message=command, sender=GATEWAY
    )


def end_holds(cache: Cache, node: str, target: str | None = None) -> tuple[str, ...]:
    """Remove the gateway's hold on one workload, or all its holds, and return their topics."""
    holds = [
        *find_retained_holds(cache, GATEWAY, node, target),
        *find_unretained_holds(cache, GATEWAY, node, target),
    ]
    clear_holds(cache, holds)
    return tuple(entry.topic for entry in holds)


def clear_finished(cache: Cache, change: Change) -> None:
    """Clear the gateway's retained requests and commands once they have a final answer.

    This is the sender's job, and the HTTP client has usually disconnected by then.
    """
    parsed_topic, node = change.parsed_topic, change.parsed_topic.node
    if change.found is None:
        return
    if parsed_topic.kind is topics.REQUEST_STATUS and parsed_topic.participant == GATEWAY:
        if is_request_finished(change.found.message.conditions):
            cache.clear(topics.REQUEST, node, **parsed_topic.names)
    elif parsed_topic.kind is topics.DECISION:
        answers = change.found.message.commands
        finished = {
            (item.command, item.until) for item in answers if item.state in FINAL_COMMAND_STATES
        }
        for entry in cache.objects(topics.OPERATOR_COMMAND, node):
            key = (f"{GATEWAY}/{entry.parsed_topic.names['name']}", entry.message.until)
            if entry.parsed_topic.participant == GATEWAY and key in finished:
                cache.clear(topics.OPERATOR_COMMAND, node, **entry.parsed_topic.names)
