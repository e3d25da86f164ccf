"""End holds, and wait for their nodes to confirm it.

A hold is an operator's pause of evictions and restores. It is a retained command, which ends when
its sender clears it. It is *in force* while the evictor lists it in its Decision. A node can also
have holds in its *hold file*, which the responder reads and reports.
"""

from collections.abc import Sequence
from datetime import UTC, datetime

import anyio

from evictd.app.hold_file import matches_target
from evictd.client import Cache
from evictd.core.protocol.holds import is_covered
from evictd.core.workloads.identity import matches_workload
from evictd.interfaces.operations.operator_commands import AddressedCommand, list_own_commands
from evictd.interfaces.views.health.node_health import explain_unresponsive
from evictd.interfaces.views.resources.holds import (
    get_file_holds,
    list_file_holds,
    list_holds_in_force,
)
from evictd_schemas import OperatorCommand, topics
from evictd_schemas.topics import Role
from evictd_schemas.values.orders import CommandVerb

POLL_SECONDS = 0.05
SAMPLING_SECONDS_MAX = 60.0
"""A node that samples less often is not waited for."""
FILE_REPORT_SECONDS = 4.0
"""The time within which a responder reports a change of its hold file."""


def find_retained_holds(
    cache: Cache, sender: str, node: str | None, target: str | None
) -> list[AddressedCommand]:
    """Return a sender's holds on this broker. None means every node or every target."""
    return [
        AddressedCommand(
            node=entry.parsed_topic.node,
            name=entry.parsed_topic.names["name"],
            message=entry.message,
            sender=sender,
        )
        for entry in list_own_commands(cache, CommandVerb.HOLD, node, sender)
        if target is None or matches_target(entry.message, target)
    ]


def find_unretained_holds(
    cache: Cache, sender: str, node: str, target: str | None
) -> list[AddressedCommand]:
    """Return a sender's holds that are in force on a node although this broker does not have them.

    They were made on another broker, this broker lost them, or their deletion has not arrived.
    """
    retained = {hold.name for hold in find_retained_holds(cache, sender, node, None)}
    return [
        AddressedCommand(node=node, name=hold.name, message=hold.message, sender=sender)
        for hold in list_holds_in_force(cache, node)
        if hold.sender == sender
        and hold.name not in retained
        and (target is None or matches_target(hold.message, target))
    ]


def clear_holds(cache: Cache, holds: Sequence[AddressedCommand]) -> None:
    """Publish the deletion of each hold, which reaches the node even if nothing was retained."""
    for hold in holds:
        cache.clear(topics.OPERATOR_COMMAND, hold.node, **hold.levels)


def find_sampling_seconds(cache: Cache, holds: Sequence[AddressedCommand]) -> float:
    """Return the longest sampling interval of the holds' working nodes.

    An evictor that has just started confirms the end of a hold only after its first sample.
    """
    now = datetime.now(UTC)
    intervals = (
        observation.interval_seconds or 0
        for node in {hold.node for hold in holds}
        if (observation := cache.get(topics.OBSERVATION, node))
        and not explain_unresponsive(cache, node, Role.EVICTOR, now)
    )
    return max((item for item in intervals if item <= SAMPLING_SECONDS_MAX), default=0)


async def wait_until_ended(
    cache: Cache, holds: Sequence[AddressedCommand], seconds: float
) -> dict[str, str]:
    """Wait for the nodes to drop deleted holds. Return, by node, why one has not confirmed it."""
    with anyio.move_on_after(seconds):
        while any(_is_awaited(cache, hold) for hold in holds):  # noqa: ASYNC110 - bounded poll
            await anyio.sleep(POLL_SECONDS)
    return {
        hold.node: explain_unresponsive(cache, hold.node, Role.EVICTOR, datetime.now(UTC))
        or f"no answer within {seconds:g} s"
        for hold in holds
        if _is_in_force(cache, hold) or cache.is_bridge_down(hold.node)
    }


def is_related(cache: Cache, node: str, hold: OperatorCommand, name: str | None) -> bool:
    """Whether a hold covers `name` or a running workload of that name. True if `name` is None."""
    if name is None or is_covered(hold, name):
        return True
    observation = cache.get(topics.OBSERVATION, node)
    pods = () if observation is None else observation.pods or ()
    return any(matches_workload(name, pod) and is_covered(hold, pod) for pod in pods)


def find_file_holds(cache: Cache, node: str, target: str | None) -> list[OperatorCommand]:
    """Return the holds that a node reports in its hold file. None means every target."""
    holds = list_file_holds(cache, node, datetime.now(UTC))
    return [hold for hold in holds if target is None or matches_target(hold, target)]


async def wait_for_file_report(
    cache: Cache, node: str, target: str | None, seconds: float, *, is_held: bool
) -> None:
    """Give a connected responder time to report an expected change of its hold file."""
    if get_file_holds(cache, node) is None or explain_unresponsive(
        cache, node, Role.RESPONDER, datetime.now(UTC)
    ):
        return
    with anyio.move_on_after(min(seconds, FILE_REPORT_SECONDS)):
        while bool(find_file_holds(cache, node, target)) != is_held:  # noqa: ASYNC110 - bounded poll
            await anyio.sleep(POLL_SECONDS)


def _is_awaited(cache: Cache, hold: AddressedCommand) -> bool:
    return _is_in_force(cache, hold) and not cache.is_bridge_down(hold.node)


def _is_in_force(cache: Cache, command: AddressedCommand) -> bool:
    return any(
        (hold.sender, hold.name) == (command.sender, command.name)
        for hold in list_holds_in_force(cache, command.node)
    )
