"""Restore all stopped workloads of a node, without waiting for those that cannot be started."""

from collections.abc import Callable

import anyio

from evictd.client import Mirror
from evictd.core.name_and_threshold_formatting import qualified_name, sanitize_text
from evictd.core.reclaim_restore_and_pause_types import OrderState
from evictd.operations.operator_commands import OperatorCommand, Reply, send_command
from evictd_schemas import Order, OrderStatus, topics


async def send_restore_all(
    mirror: Mirror,
    command: OperatorCommand,
    seconds: float | None,
    on_progress: Callable[[str], None],
) -> Reply | None:
    """Like `send_command`, but fail once the node has refused to start all that remain.

    The evictor would keep retrying even a plain cgroup, which can never be started.
    """
    reply: Reply | None = None

    async def give_up() -> None:
        nonlocal reply
        reply = Reply(text=await _wait_until_only_refused_remain(mirror, command.node), final=True)
        tasks.cancel_scope.cancel()

    async with anyio.create_task_group() as tasks:
        tasks.start_soon(give_up)
        reply = await send_command(mirror, command, seconds, on_progress)
        tasks.cancel_scope.cancel()
    return reply


async def _wait_until_only_refused_remain(mirror: Mirror, node: str) -> str:
    targets: dict[str, str] = {}
    refusals: dict[str, str] = {}
    changes = mirror.watch(topics.ORDER, topics.ORDER_STATUS, topics.STOPPED)
    while True:
        change = await anext(changes)
        if change.place.node != node:
            continue
        match change.found and change.found.message:
            case Order(uid=uid, target=target) if target is not None:
                targets[uid] = qualified_name(target)
            case OrderStatus(state=OrderState.REFUSED) as status if status.order_uid in targets:
                refusals[targets.pop(status.order_uid)] = status.message
        stopped = {
            entry.place.namespaced_name: entry.message.depends_on
            for entry in mirror.objects(topics.STOPPED, node)
        }
        reasons = _explain_unstartable(stopped, refusals)
        if stopped and reasons.keys() == stopped.keys():
            return "\n".join(
                sanitize_text(f"{name} was not restored: {why}") for name, why in reasons.items()
            )


def _explain_unstartable(
    dependencies: dict[str, tuple[str, ...]], refusals: dict[str, str]
) -> dict[str, str]:
    """Return the reasons for the refused workloads and for all that depend on them."""
    reasons = {name: why for name, why in refusals.items() if name in dependencies}
    remaining = list(reasons)
    while remaining:
        missing = remaining.pop()
        for name, needed in dependencies.items():
            if missing in needed and name not in reasons:
                reasons[name] = f"it depends on {missing}"
                remaining.append(name)
    return reasons
