"""The `restore` and `forget` commands, which act on workloads that evictd stopped.

`restore` starts such a workload again, and `forget` makes evictd drop its record of it. Both
publish a retained operator command, wait for the evictor's reply, and then clear the command.
"""

import asyncio
import sys
from collections.abc import Sequence
from datetime import timedelta

import click

from evictd.client import Cache
from evictd.core.errors import NotFoundError
from evictd.core.text.formatting import sanitize_text
from evictd.core.workloads.names import qualified_name
from evictd.interfaces.cli.connection import BusOptions, bus_options, run_async, utc_now
from evictd.interfaces.cli.options import namespace_options
from evictd.interfaces.cli.output import output_option, print_notice, print_result
from evictd.interfaces.operations.name_lookup import (
    NO_STOPPED_WORKLOADS,
    find_stopped_pod,
    list_reported_pods,
    list_stopped_pods,
    resolve_name,
)
from evictd.interfaces.operations.operator_commands import (
    RESTORE_EXPIRY_SECONDS,
    AddressedCommand,
    Reply,
    build_command_name,
    list_own_commands,
    send_command,
)
from evictd.interfaces.operations.reply_watcher import TimedOutError
from evictd.interfaces.views.operator_actions.restore_holds import explain_restore_holds
from evictd.interfaces.views.text.formatting import STRUCTURED, Output
from evictd_schemas import OperatorCommand, topics
from evictd_schemas.topics import Role
from evictd_schemas.values.decision import Mode
from evictd_schemas.values.orders import CommandVerb

FORGET_EXPIRY_SECONDS = 86_400.0
"""How long a forget command stays pending while the workload's node does not respond."""
FORGET_TIMEOUT_SECONDS = 30.0
"""Default wait for a forget command: long enough for the responder to restart."""

RESTORE_PENDING = "the restore is still pending (cancel it with `evictd restore --end`)"


@click.command("forget")
@click.argument("pod", metavar="POD")
@namespace_options("pod")
@output_option(Output.TABLE, *STRUCTURED)
@bus_options(timeout="for confirmation. Default: 30s")
def forget_command(bus: BusOptions, *, pod: str, output: str) -> None:
    """Stop tracking POD, which evictd stopped, so that evictd never restores it.

    The stopped container is not removed. This also ends the open problem about a POD that has
    crashed, was killed or was removed, or about a proxy that you have reloaded by hand.
    """
    sys.exit(run_async(_forget(bus, pod, output)))


async def _forget(bus: BusOptions, pod: str, output: str) -> int:
    async with bus.connect(writable=True) as cache:
        known = (*list_reported_pods(cache), *list_stopped_pods(cache))
        stopped = [entry for entry in known if bus.node in (None, entry[0])]
        node, workload = find_stopped_pod(stopped, resolve_name(cache, pod))
        target = qualified_name(workload)
        until = utc_now() + timedelta(seconds=FORGET_EXPIRY_SECONDS)
        message = OperatorCommand(verb=CommandVerb.FORGET, target=target, until=until)
        command = AddressedCommand(
            node=node, name=build_command_name(CommandVerb.FORGET, target), message=message
        )
        seconds = FORGET_TIMEOUT_SECONDS if bus.timeout is None else bus.timeout
        reply = await send_command(cache, command, seconds, print_notice)
        if reply is None:
            raise TimedOutError(
                f"timed out; the request to forget {target} stays pending for one day"
            )
        cache.clear(topics.OPERATOR_COMMAND, node, **command.levels)
        return print_reply(command, reply, output)


@click.command("restore")
@click.argument("pod", metavar="[POD]", required=False)
@click.option("--all", "restore_all", is_flag=True, help="Restore all workloads stopped by evictd.")
@click.option("--force", is_flag=True, help="Restore even while a hard threshold is met.")
@click.option(
    "--end", is_flag=True, help="Cancel a pending restore; the restore policy still applies."
)
@namespace_options("pod")
@output_option(Output.TABLE, *STRUCTURED)
@bus_options(timeout="for the workload to start. Default: no limit")
def restore_command(
    bus: BusOptions, *, pod: str | None, restore_all: bool, force: bool, end: bool, output: str
) -> None:
    """Restart POD, which evictd stopped, and wait for the result.

    Starts it immediately, regardless of its restore policy, backoff and headroom. Waits while it
    is on hold, or while the resource that it was stopped for is below a hard threshold.
    """
    has_one_target = (pod is not None) != restore_all  # either POD or --all
    if not end and not has_one_target:
        raise click.UsageError("give one POD, or --all")
    if end and force:
        raise click.UsageError("give --force or --end, not both")
    if end:
        sys.exit(run_async(_cancel_restores(bus, pod, output)))
    sys.exit(run_async(_restore(bus, pod, output, force=force)))


async def _restore(bus: BusOptions, pod: str | None, output: str, *, force: bool) -> int:
    async with bus.connect(writable=True) as cache:
        stopped = [entry for entry in list_stopped_pods(cache) if bus.node in (None, entry[0])]
        if bus.node is not None and not stopped:
            _require_built_in_workers(cache, bus.node)
        if pod is None:
            node, target = find_only_node(stopped), None
        else:
            node, workload = find_stopped_pod(stopped, resolve_name(cache, pod))
            target = qualified_name(workload)
        decision = cache.get(topics.DECISION, node)
        if decision is not None and decision.mode_setting != Mode.ACT:
            print_notice(f"cannot restore workloads on {node}: mode is {decision.mode}")
            return 1
        for text in explain_restore_holds(cache, node, target, utc_now()):
            print_notice(sanitize_text(text))
        message = OperatorCommand(
            verb=CommandVerb.RESTORE,
            target=target,
            force=force,
            until=utc_now() + timedelta(seconds=RESTORE_EXPIRY_SECONDS),
        )
        command = AddressedCommand(
            node=node, name=build_command_name(CommandVerb.RESTORE, target), message=message
        )
        try:
            reply = await send_command(cache, command, bus.timeout, print_notice)
        except asyncio.CancelledError:
            print_notice(RESTORE_PENDING)
            raise
        return _finish_restore(cache, command, reply, bus.timeout, output)


def _require_built_in_workers(cache: Cache, node: str) -> None:
    """Raise `NotFoundError` if a custom worker has replaced one that a restore needs."""
    for role in (Role.EVICTOR, Role.RESPONDER):
        if cache.find_custom_worker(node, role):
            raise NotFoundError(f"{node} has a custom {role}, so evictd cannot restore anything")


def find_only_node(stopped: Sequence[tuple[str, object]]) -> str:
    """Return the only node on which evictd has stopped workloads.

    Raises `NotFoundError` if there is no such node, or more than one.
    """
    if not stopped:
        raise NotFoundError(NO_STOPPED_WORKLOADS)
    nodes = sorted({node for node, _ in stopped})
    if len(nodes) > 1:
        raise NotFoundError(f"workloads are stopped on {', '.join(nodes)}; use --node")
    return nodes[0]


def _finish_restore(
    cache: Cache,
    command: AddressedCommand,
    reply: Reply | None,
    seconds: float | None,
    output: str,
) -> int:
    """Delete an answered restore command from the broker, print the reply and return the exit code.

    Raises `TimedOutError` if there was no reply.
    """
    if reply is None:
        within = "" if seconds is None else f" after {seconds:g} s"
        raise TimedOutError(f"timed out{within}; {RESTORE_PENDING}")
    cache.clear(topics.OPERATOR_COMMAND, command.node, **command.levels)
    return print_reply(command, reply, output)


async def _cancel_restores(bus: BusOptions, pod: str | None, output: str) -> int:
    async with bus.connect(bus.connect_seconds, writable=True) as cache:
        pod = None if pod is None else resolve_name(cache, pod)
        pending = [
            command
            for command in list_own_commands(cache, CommandVerb.RESTORE, bus.node)
            if pod
            in (None, command.message.target, (command.message.target or "").partition("/")[2])
        ]
        for command in pending:
            cache.clear(
                topics.OPERATOR_COMMAND, command.parsed_topic.node, **command.parsed_topic.names
            )
    cleared = [command.topic for command in pending]
    lines = (
        f"cancelled the restore of {item.message.target or 'all workloads'} "
        f"on {item.parsed_topic.node}"
        for item in pending
    )
    print_result(output, {"removed": cleared}, *lines)
    if not pending:
        print_notice("no matching restore is pending")
    return 0


def print_reply(command: AddressedCommand, reply: Reply, output: str, prefix: str = "") -> int:
    """Print the result of a hold, restore or forget command and return the exit code."""
    document = {
        "node": command.node,
        "target": command.message.target,
        "done": reply.done,
        "message": reply.text,
        **({"warning": reply.warning} if reply.warning else {}),
    }
    print_result(output, document, prefix + reply.text)
    if reply.warning:
        print_notice(f"warning: {reply.warning}")
    return 0 if reply.done else 1
