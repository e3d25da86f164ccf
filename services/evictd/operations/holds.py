"""End holds, and wait for their nodes to confirm it."""

from collections.abc import Sequence
from datetime import UTC, datetime

import anyio

from evictd.app.hold_file import matches_target
from evictd.client import Mirror
from evictd.core.holds import CommandVerb
from evictd.operations.operator_commands import OperatorCommand, list_own_commands
from evictd.views.holds import get_file_holds, list_file_holds, list_holds_in_force
from evictd.views.node_health import explain_unresponsive
from evictd_schemas import Wish, topics
from evictd_schemas.topics import Role

POLL_SECONDS = 0.05
FILE_REPORT_SECONDS = 4.0
"""The time within which a responder reports a change of its hold file."""


def find_retained_holds(
    mirror: Mirror, sender: str, node: str | None, target: str | None
) -> list[OperatorCommand]:
    """Return a sender's holds on this broker. None means every node or every target."""
    return [
        OperatorCommand(
            node=entry.place.node, name=entry.place.names["name"], wish=entry.message, sender=sender
        )
        for entry in list_own_commands(mirror, CommandVerb.HOLD, node, sender)
        if target is None or matches_target(entry.message, target)
    ]


def find_unretained_holds(
    mirror: Mirror, sender: str, node: str, target: str | None
) -> list[OperatorCommand]:
    """Return a sender's holds that are in force on a node although this broker does not have them.

    They were made on another broker, this broker lost them, or their deletion has not arrived.
    """
    retained = {hold.name for hold in find_retained_holds(mirror, sender, node, None)}
    return [
        OperatorCommand(node=node, name=hold.name, wish=hold.wish, sender=sender)
        for hold in list_holds_in_force(mirror, node)
        if hold.sender == sender
        and hold.name not in retained
        and (target is None or matches_target(hold.wish, target))
    ]


def clear_holds(mirror: Mirror, holds: Sequence[OperatorCommand]) -> None:
    """Publish the deletion of each hold, which reaches the node even if nothing was retained."""
    for hold in holds:
        mirror.clear(topics.WISH, hold.node, **hold.levels)


async def wait_until_ended(
    mirror: Mirror, holds: Sequence[OperatorCommand], seconds: float
) -> dict[str, str]:
    """Wait for the nodes to drop deleted holds. Return, by node, why one has not confirmed it."""
    with anyio.move_on_after(seconds):
        while any(_is_awaited(mirror, hold) for hold in holds):  # noqa: ASYNC110 - bounded poll
            await anyio.sleep(POLL_SECONDS)
    return {
        hold.node: explain_unresponsive(mirror, hold.node, Role.EVICTOR, datetime.now(UTC))
        or f"no answer within {seconds:g} s"
        for hold in holds
        if _is_in_force(mirror, hold) or mirror.is_bridge_down(hold.node)
    }


def find_file_holds(mirror: Mirror, node: str, target: str | None) -> list[Wish]:
    """Return the holds that a node reports in its hold file. None means every target."""
    holds = list_file_holds(mirror, node, datetime.now(UTC))
    return [hold for hold in holds if target is None or matches_target(hold, target)]


async def wait_for_file_report(
    mirror: Mirror, node: str, target: str | None, seconds: float, *, is_held: bool
) -> None:
    """Give a connected responder time to report an expected change of its hold file."""
    if get_file_holds(mirror, node) is None or explain_unresponsive(
        mirror, node, Role.RESPONDER, datetime.now(UTC)
    ):
        return
    with anyio.move_on_after(min(seconds, FILE_REPORT_SECONDS)):
        while bool(find_file_holds(mirror, node, target)) != is_held:  # noqa: ASYNC110 - bounded poll
            await anyio.sleep(POLL_SECONDS)


def _is_awaited(mirror: Mirror, hold: OperatorCommand) -> bool:
    return _is_in_force(mirror, hold) and not mirror.is_bridge_down(hold.node)


def _is_in_force(mirror: Mirror, command: OperatorCommand) -> bool:
    return any(
        (hold.sender, hold.name) == (command.sender, command.name)
        for hold in list_holds_in_force(mirror, command.node)
    )
