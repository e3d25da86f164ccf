"""`evictd hold DURATION [POD]`: pause evictions and restores on a node or for one workload.

A hold can exist in three places, and `--end` must clear all of them:

- It is a retained command on the broker.
- The evictor stores its own copy, so that the hold survives a restart.
- For the local node it is also written to the *hold file*, which the responder reads before each
  stop, and which therefore works without a broker.
"""

import sys
from collections.abc import Sequence
from dataclasses import dataclass, field
from datetime import timedelta
from pathlib import Path

import click

from evictd.app import hold_file
from evictd.app.credentials import state_directory_of
from evictd.app.host_discovery import local_node_name
from evictd.client import Cache
from evictd.core.errors import HostError, InputError, NotFoundError, PeerError
from evictd.core.protocol.constants import CENTRAL_NODE, CLI_PARTICIPANT
from evictd.core.signals.quantities import DurationError, DurationRangeError, parse_duration
from evictd.core.text.formatting import sanitize_text
from evictd.interfaces.cli.connection import BusOptions, bus_options, run_async, utc_now
from evictd.interfaces.cli.options import namespace_options, qualify_optional
from evictd.interfaces.cli.output import output_option, print_notice, print_result
from evictd.interfaces.cli.restore import print_reply
from evictd.interfaces.operations.holds import (
    clear_holds,
    find_file_holds,
    find_retained_holds,
    find_sampling_seconds,
    find_unretained_holds,
    is_related,
    wait_for_file_report,
    wait_until_ended,
)
from evictd.interfaces.operations.operator_commands import (
    HOLD_SECONDS_MAX,
    REPLY_TIMEOUT_SECONDS,
    AddressedCommand,
    Reply,
    build_command_name,
    resolve_hold_name,
    resolve_hold_target,
    send_command,
)
from evictd.interfaces.operations.reply_watcher import TimedOutError
from evictd.interfaces.views.health.node_health import explain_unresponsive
from evictd.interfaces.views.resources.holds import explain_how_to_end, get_file_holds, list_holds
from evictd.interfaces.views.text.formatting import STRUCTURED, Output
from evictd.rules.host.operator_commands import describe_hold
from evictd.system.concurrency import in_thread
from evictd.system.storage.stored_holds import read_stored_holds
from evictd_schemas import OperatorCommand
from evictd_schemas.topics import Role
from evictd_schemas.values.orders import CommandVerb


@click.command("hold")
@click.argument("words", metavar="[DURATION] [POD]", nargs=-1)
@click.option("--include-hard", is_flag=True, help="Also pause hard evictions.")
@click.option(
    "--file", "only_file", is_flag=True, help="Use only the local hold file, not the broker."
)
@click.option("--end", is_flag=True, help="Remove POD's hold, or all holds set with this command.")
@namespace_options()
@output_option(Output.TABLE, *STRUCTURED)
@bus_options(
    node="the local node, or POD's node; with --end, all nodes",
    timeout="for confirmation. Default: 5s",
)
def hold_command(
    bus: BusOptions,
    *,
    words: Sequence[str],
    include_hard: bool,
    only_file: bool,
    end: bool,
    namespace: str | None,
    output: str,
) -> None:
    """Pause evictions and restores for DURATION (30m, 12h, 1d), on a node or only for POD.

    POD can also name a Compose or Swarm service, which covers all of its replicas.

    A hold on the local node is also written to a file in the state directory. The responder reads
    that file before each stop, so the hold works while the broker is down.

    With --end, the command fails unless the node confirms that the hold has ended.
    """
    duration, pod = _parse_arguments(words, end=end)
    pod = qualify_optional(pod, namespace)
    if end:
        sys.exit(run_async(_remove_holds(bus, pod, output, only_file=only_file)))
    until = utc_now() + timedelta(seconds=duration)
    hold = OperatorCommand(
        verb=CommandVerb.HOLD, target=pod, until=until, include_hard=include_hard
    )
    sys.exit(run_async(_add_hold(bus, hold, output, only_file=only_file)))


def _parse_arguments(words: Sequence[str], *, end: bool) -> tuple[float, str | None]:
    """Return the duration in seconds (0 with `--end`) and the optional workload name."""
    expected = 1 if end else 2
    if len(words) > expected or (not end and not words):
        raise click.UsageError("expected DURATION [POD], or --end [POD]")
    if end:
        return 0.0, words[0] if words else None
    out_of_range = f"{words[0][:80]} is not between 1s and {HOLD_SECONDS_MAX / 3600:.0f}h"
    try:
        seconds = parse_duration(words[0])
    except DurationRangeError as error:
        raise click.UsageError(out_of_range) from error
    except DurationError as error:
        raise click.UsageError(str(error)) from error
    if not 0 < seconds <= HOLD_SECONDS_MAX:
        raise InputError(out_of_range)
    return seconds, words[1] if len(words) > 1 else None


async def _add_hold(bus: BusOptions, hold: OperatorCommand, output: str, *, only_file: bool) -> int:
    """Pause evictions by recording a hold on the broker and in the local hold file, as available.

    Returns the command's exit code.
    """
    local_node, path = await in_thread(lambda: _locate_hold_file(bus))
    if local_node == CENTRAL_NODE and bus.node is None and hold.target is None:
        raise click.UsageError("at a central broker, give --node NAME or a workload")
    if only_file:
        if bus.node not in (None, local_node):
            raise click.UsageError(f"--file holds only this host's node, {local_node}")
        if path is None:
            raise NotFoundError("cannot write the hold file: no responder journal on this host")
        _require_full_name(hold.target)
        await in_thread(lambda: hold_file.add_hold(path, hold, utc_now()))
        return _print_file_hold(local_node, hold, f"{describe_hold(hold)}: {path}", output)
    try:
        async with bus.connect(writable=True) as cache:
            node, target = resolve_hold_target(cache, hold.target, bus.node or local_node)
            hold = _with_target(hold, target)
            if path is not None and node == local_node:
                await _try_add_to_file(path, hold)
            return await _publish_hold(bus, cache, node, hold, output)
    except PeerError as error:
        if isinstance(error, TimedOutError) or path is None or bus.node not in (None, local_node):
            raise
        _require_full_name(hold.target)
        await in_thread(lambda: hold_file.add_hold(path, hold, utc_now()))
        print_notice(f"evictd: {error}")
        return _print_file_hold(
            local_node, hold, f"{describe_hold(hold)}, saved only in the hold file: {path}", output
        )


def _print_file_hold(node: str, hold: OperatorCommand, message: str, output: str) -> int:
    command = AddressedCommand(
        node=node, name=build_command_name(CommandVerb.HOLD, hold.target), message=hold
    )
    return print_reply(command, Reply(text=message, done=True), output)


async def _try_add_to_file(path: Path, hold: OperatorCommand) -> None:
    """Save a hold (a pause on evictions) in the local hold file.

    A failure is only a note, because the hold is also published to the broker.
    """
    try:
        await in_thread(lambda: hold_file.add_hold(path, hold, utc_now()))
    except HostError as error:
        print_notice(f"note: the hold is sent to evictd, but not copied to the hold file: {error}")


async def _publish_hold(
    bus: BusOptions, cache: Cache, node: str, hold: OperatorCommand, output: str
) -> int:
    command = AddressedCommand(
        node=node, name=build_command_name(CommandVerb.HOLD, hold.target), message=hold
    )
    seconds = REPLY_TIMEOUT_SECONDS if bus.timeout is None else bus.timeout
    reply = await send_command(cache, command, seconds, print_notice)
    if reply is None:
        problem = explain_unresponsive(cache, node, Role.EVICTOR, utc_now())
        cause = f" ({problem})" if problem else ""
        raise TimedOutError(
            f"no evictor for {node} replied within {seconds:g} s{cause}; "
            "the hold remains on the broker"
        )
    return print_reply(command, reply, output, f"{node}: ")


@dataclass(kw_only=True)
class Removal:
    """What `hold --end` has achieved so far.

    - `result`: completes the sentence "Hold on POD ...".
    - `warnings`: by node, why a hold may still be in force there.
    - `still_held`: the nodes that are known to keep a matching hold.
    """

    removed: list[OperatorCommand] = field(default_factory=list)
    result: str = "removed from the hold file."
    warnings: dict[str, str] = field(default_factory=dict)
    still_held: list[str] = field(default_factory=list)

    @property
    def exit_code(self) -> int:
        if self.still_held:
            return HostError.exit_code
        return TimedOutError.exit_code if self.warnings else 0


async def _remove_holds(bus: BusOptions, pod: str | None, output: str, *, only_file: bool) -> int:
    """Resume evictions by removing the holds set with `evictd hold`, and return the exit code.

    The local hold file is updated first, in case the broker is down.
    """
    local_node, path = await in_thread(lambda: _locate_hold_file(bus))
    path = path if bus.node in (None, local_node) else None
    removal = Removal()

    async def remove_from_file(name: str | None) -> None:
        if path is not None:
            holds = await in_thread(lambda: hold_file.remove_holds(path, name, utc_now()))
            removal.removed.extend(holds)

    # Each step first records what is true if the next one fails, and the `finally` prints that.
    try:
        await remove_from_file(pod)
        if path is not None and await in_thread(lambda: _is_stored(path.parent, local_node, pod)):
            removal.result = "removed from the hold file, but still in force."
            if only_file:
                removal.still_held.append(local_node)
            removal.warnings[local_node] = (
                "evictd has also stored the hold, and keeps it across restarts; "
                "run `evictd hold --end` again, without --file, while evictd is running"
            )
        elif not only_file:
            removal.warnings[local_node] = (
                "the broker may also have the hold; run `evictd hold --end` again when it is up"
            )
        if not only_file:
            async with bus.connect(bus.connect_seconds, writable=True) as cache:
                name = None if pod is None else resolve_hold_name(cache, pod)
                if name != pod:  # Only the bus can translate a container name.
                    await remove_from_file(name)
                node = bus.node or local_node
                await _end_on_bus(bus, cache, node, name, removal, has_file=path is not None)
    finally:
        if removal.removed:
            _print_removal(removal, output)
    if not removal.removed:
        reasons = [removal.warnings[node] for node in removal.still_held]
        raise NotFoundError("; ".join(reasons) or "no matching hold was set with `evictd hold`")
    return removal.exit_code


def _is_stored(state_directory: Path, node: str, pod: str | None) -> bool:
    """Return whether the local evictor has stored a matching hold of the CLI. Blocks on I/O."""
    return any(
        name.startswith(f"{CLI_PARTICIPANT}/")
        and (pod is None or hold_file.matches_target(hold, pod))
        for name, hold in read_stored_holds(state_directory, node, utc_now()).items()
    )


async def _end_on_bus(
    bus: BusOptions, cache: Cache, node: str, pod: str | None, removal: Removal, *, has_file: bool
) -> None:
    """Delete the CLI's holds, or only those on `pod`, and record the result in `removal`.

    Holds that are not on this broker are ended only on `node`, never fleet-wide. `has_file` means
    that this host has that node's hold file, which is already updated.
    """
    unretained = find_unretained_holds(cache, CLI_PARTICIPANT, node, pod)
    holds = [*find_retained_holds(cache, CLI_PARTICIPANT, bus.node, pod), *unretained]
    clear_holds(cache, holds)

    # Mention the related holds that stay in force, such as those of other clients.
    ended = {hold.message.target for hold in holds}
    for other in list_holds(cache, node, utc_now()):
        is_ended = other.sender == CLI_PARTICIPANT and (
            pod is None or other.message.target in ended
        )
        if not is_ended and is_related(cache, node, other.message, pod):
            remedy = explain_how_to_end(other, node)
            print_notice(
                sanitize_text(f"still held by {other.sender}: {other.description}; {remedy}")
            )
    removal.removed.extend(hold.message for hold in holds)
    removal.result = "removed from the broker, but not confirmed."
    # This is printed after a Ctrl-C during the wait, and is replaced otherwise.
    removal.warnings = {hold.node: "the command was interrupted" for hold in holds}
    default_seconds = REPLY_TIMEOUT_SECONDS + find_sampling_seconds(cache, holds)
    seconds = default_seconds if bus.timeout is None else bus.timeout
    removal.warnings = {
        name: f"{name} has not confirmed the removal: {reason}; the hold may stay in force "
        f"until the node reconnects (see `evictd status --node {name}`)"
        for name, reason in (await wait_until_ended(cache, holds, seconds)).items()
    }
    if has_file or unretained:  # A hold that was made on the node is also in its file.
        await wait_for_file_report(cache, node, pod, seconds, is_held=not has_file)
    if unretained and not has_file and get_file_holds(cache, node) is None:
        removal.warnings.setdefault(
            node, f"the hold may also be in the hold file of {node}; run `evictd hold --end` there"
        )
    nodes_with_remote_file = {node, *(hold.node for hold in holds)}
    if has_file:
        nodes_with_remote_file.remove(node)
    for name in sorted(nodes_with_remote_file):
        if in_file := find_file_holds(cache, name, pod):
            removal.still_held.append(name)
            removal.result = "removed from the broker, but still in force through the hold file."
            removal.warnings[name] = (
                f"the hold file of {name} cannot be changed from here: "
                f"{describe_hold(in_file[0])}; "
                f"run `evictd hold --end{f' {pod}' if pod else ''}` where its responder runs"
            )
    if not removal.warnings:
        removal.result = "removed."


def _print_removal(removal: Removal, output: str) -> None:
    targets = list(dict.fromkeys(hold.target for hold in removal.removed))
    subjects = (f"Hold on {target}" if target else "Hold" for target in targets)
    pending = {"unconfirmed": sorted(removal.warnings), "stillHeld": removal.still_held}
    result = {"removed": targets, **{key: nodes for key, nodes in pending.items() if nodes}}
    print_result(output, result, *(f"{subject} {removal.result}" for subject in subjects))
    for _, warning in sorted(removal.warnings.items()):
        print_notice(f"warning: {warning}")


def _locate_hold_file(bus: BusOptions) -> tuple[str, Path | None]:
    """Return the local node name and the path of the file that records paused evictions.

    The path is None if this host has no responder journal. Blocks on I/O.
    """
    configuration = bus.configuration()
    if configuration.node == CENTRAL_NODE:
        return CENTRAL_NODE, None
    return local_node_name(configuration), hold_file.locate(state_directory_of(configuration))


def _with_target(hold: OperatorCommand, target: str | None) -> OperatorCommand:
    return OperatorCommand(
        verb=hold.verb, target=target, until=hold.until, include_hard=hold.include_hard
    )


def _require_full_name(target: str | None) -> None:
    """Raise `InputError` for a short workload name, which cannot be resolved without the bus."""
    if target is not None and target.count("/") != 1:
        raise InputError(f"cannot resolve {target!r} without the broker; use NAMESPACE/POD")
