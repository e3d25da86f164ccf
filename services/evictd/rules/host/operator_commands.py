"""Track operator commands (`OperatorCommand` messages) and report their status.

A Hold pauses evictions and restores until it is cleared or expires. Restore starts a workload that
evictd has stopped, and Forget gives up restoring it. Both are carried out once. The statuses are
published in the evictor's Decision message.

The evictor calls `record_command` when a command arrives, and `update_statuses` after each step.
Other rules read the commands through `restore_overrides`, `names_to_forget` and the state's `hold`.
"""

from collections.abc import Iterable, Iterator
from datetime import datetime
from functools import partial
from itertools import chain

from evictd.core import structs
from evictd.core.bounded import keep_newest
from evictd.core.compiled_config import Rules
from evictd.core.effects import BusEffect, Publish
from evictd.core.protocol.holds import format_hold_expiry, is_covered
from evictd.core.text.formatting import abbreviate
from evictd.core.time import Now, in_utc
from evictd.core.workloads.identity import identify_stopped
from evictd.core.workloads.names import qualified_name
from evictd.rules.eviction_manager.decision import ROWS_MAX
from evictd.rules.eviction_manager.state import ENTRIES_MAX
from evictd.rules.host import events
from evictd.rules.host.restore.context import RestoreOverrides
from evictd.rules.host.restore.dependencies import depends_on
from evictd.rules.host.state import EvictorState, Step
from evictd.rules.host.state.restores import StoppedWorkload
from evictd_schemas import OperatorCommand, OperatorCommandStatus, topics
from evictd_schemas.values.orders import CommandState, CommandVerb

NAME_PARTS = 3
"""Number of parts in an operator command's identifier, `domain/key/name`."""


FINAL_COMMAND_STATES = frozenset({CommandState.DONE, CommandState.REFUSED, CommandState.EXPIRED})
"""States in which an operator command has no further effect until it is changed."""


def record_command(
    state: EvictorState, topic: str, command: OperatorCommand | None
) -> EvictorState:
    """Record a new or changed operator command, or with None, that its topic was cleared."""
    records = state.commands
    if records.received.get(topic) == command:
        return state

    commands = {name: entry for name, entry in records.received.items() if name != topic}
    statuses = {name: entry for name, entry in records.statuses.items() if name != topic}
    if command is not None:
        commands[topic] = command
        if command.verb == CommandVerb.RESTORE:
            state = _clear_refusals(state, command)

        # After a restart, the status may have been recovered before its command arrives.
        recovered = None if topic in records.received else records.statuses.get(topic)
        if recovered is not None and is_status_for(recovered, command):
            statuses[topic] = recovered

    return state.with_commands(
        received=keep_newest(commands, ENTRIES_MAX), statuses=keep_newest(statuses, ENTRIES_MAX)
    )


def _clear_refusals(state: EvictorState, command: OperatorCommand) -> EvictorState:
    """Let a new Restore command retry the workloads that their runtime has refused to start."""
    restores = state.restores
    for name, workload in _stopped_targets(state, command).items():
        if workload.refusal:
            restores = restores.changed(name, refusal="", retry_boot_seconds=0.0)
    return structs.replace(state, restores=restores)


def recover_statuses(
    state: EvictorState, published: Iterable[OperatorCommandStatus], node: str
) -> EvictorState:
    """Recover command statuses from the retained Decision, unless the command has changed."""
    statuses = dict(state.commands.statuses)
    for status in published:
        if status.command.count("/") != NAME_PARTS - 1:
            continue
        topic = _command_topic(node, status)
        command = state.commands.received.get(topic)
        if command is None or is_status_for(status, command):
            statuses[topic] = status
    return state.with_commands(statuses=keep_newest(statuses, ENTRIES_MAX))


def restore_overrides(state: EvictorState, now: Now) -> RestoreOverrides:
    """Collect the operator commands that pause or request the restore of stopped workloads."""
    return RestoreOverrides(
        holds=state.commands.holds,
        restores=tuple(_pending_commands(state, CommandVerb.RESTORE, now)),
    )


def names_to_forget(state: EvictorState, now: Now) -> frozenset[str]:
    """Return the names of the stopped workloads that an operator has asked never to restore."""
    return frozenset(
        command.target
        for command in _pending_commands(state, CommandVerb.FORGET, now)
        if command.target
    )


def update_statuses(rules: Rules, state: EvictorState, now: Now, *, observed: bool) -> Step:
    """Update the status of each operator command, and emit an event for each state change.

    `observed` means that this step processed a new observation. Only then is a command refused
    because its target is not stopped.
    """
    effects: list[BusEffect] = []
    statuses = dict(state.commands.statuses)
    for topic, command in state.commands.received.items():
        before = statuses.get(topic)
        status = _compute_status(state, topic, command, now, observed=observed)
        if status is None or status == before:
            continue
        statuses[topic] = status
        if before is None or before.state != status.state:
            effects.append(events.command_answered(rules, topic, status, now))

    if statuses != state.commands.statuses:
        state = state.with_commands(statuses=statuses)
    return state, tuple(effects)


def list_statuses(state: EvictorState) -> tuple[OperatorCommandStatus, ...]:
    """Return the statuses that a Decision lists: those of the newest commands."""
    statuses = state.commands.statuses
    newest = list(state.commands.received)[-ROWS_MAX:]
    return tuple(statuses[topic] for topic in newest if topic in statuses)


def announce_holds(state: EvictorState) -> Step:
    """Publish the last Decision again if its holds have changed, without waiting for a sample.

    A Decision that was recovered from the broker is not published again, because the responder
    would act on it as if it were current. Only a recovered one has its `epoch` set.
    """
    decision = state.decision
    statuses = list_statuses(state)
    if decision is None or decision.epoch or _in_force(statuses) == _in_force(decision.commands):
        return state, ()

    decision = structs.replace(decision, commands=statuses)
    publish = Publish(topic=topics.DECISION.at(decision.node), message=decision)
    return structs.replace(state, decision=decision), (publish,)


def _in_force(statuses: Iterable[OperatorCommandStatus]) -> list[OperatorCommandStatus]:
    return [status for status in statuses if status.state == CommandState.IN_FORCE]


def _pending_commands(
    state: EvictorState, verb: CommandVerb, now: Now
) -> Iterator[OperatorCommand]:
    """Yield the operator commands with this verb that are neither finished nor expired."""
    for topic, command in state.commands.received.items():
        status = state.commands.statuses.get(topic)
        if command.verb == verb and not _is_final(status) and not _has_expired(command, now):
            yield command


def _is_final(status: OperatorCommandStatus | None) -> bool:
    return status is not None and status.state in FINAL_COMMAND_STATES


def _has_expired(command: OperatorCommand, now: Now) -> bool:
    return command.until is not None and command.until <= now.utc


def _compute_status(
    state: EvictorState, topic: str, command: OperatorCommand, now: Now, *, observed: bool
) -> OperatorCommandStatus | None:
    """Return a command's present status, or None if its first status needs an observation."""
    build_status = partial(_build_status, topic, command)
    before = state.commands.statuses.get(topic)
    if _is_final(before):
        return before

    if _has_expired(command, now):
        name = f"{command.verb.lower()} command for {command.target or 'every workload'}"
        return build_status(CommandState.EXPIRED, f"the {name} has expired")

    if command.verb == CommandVerb.HOLD:
        status = build_status(CommandState.IN_FORCE, describe_accepted_hold(command))
        return structs.replace(status, warning=_check_hold_target(state, command))

    # Restore and Forget wait while they have a target. Forget also ends a reported problem.
    stopped = _stopped_targets(state, command)
    if command.verb == CommandVerb.RESTORE and stopped and _is_none_startable(state, stopped):
        return build_status(CommandState.REFUSED, _describe_refusal(stopped))
    has_problem = command.verb == CommandVerb.FORGET and command.target in state.restores.reported
    if stopped or has_problem:
        message = _describe_waiting(command, stopped, observed=observed)
        return build_status(CommandState.WAITING, message)

    # A command that has been waiting is now done. A new one has never had a target.
    if before is not None:
        return build_status(CommandState.DONE, _describe_completion(state, command))
    if not observed:
        return None
    if command.target:
        message = f"{command.target} is not among the workloads stopped by evictd"
        return build_status(CommandState.REFUSED, message)
    return build_status(CommandState.REFUSED, "no workloads are stopped by evictd")


def _check_hold_target(state: EvictorState, hold: OperatorCommand) -> str | None:
    """Warn if a hold covers no workload. It stays in force, since one may be about to start."""
    if hold.target is None or state.last_pass.workloads is None:
        return None

    stopped = (
        identify_stopped(name, item.stopped) for name, item in state.restores.stopped.items()
    )
    if any(is_covered(hold, pod) for pod in chain(state.last_pass.workloads, stopped)):
        return None
    return f"no workload matches {hold.target} at present; `evictd get workloads` lists the names"


def _stopped_targets(state: EvictorState, command: OperatorCommand) -> dict[str, StoppedWorkload]:
    """Return the stopped workloads that a command targets.

    For Forget, a workload whose `Stopped` record is already cleared does not count.
    """
    stopped = state.restores.stopped
    if command.target is None:
        return stopped

    workload = stopped.get(command.target)
    if workload is None or (workload.record_cleared and command.verb == CommandVerb.FORGET):
        return {}
    return {command.target: workload}


def _is_none_startable(state: EvictorState, stopped: dict[str, StoppedWorkload]) -> bool:
    """Return whether a runtime has refused to start each workload, or one that it depends on."""
    refused = [name for name, workload in stopped.items() if workload.refusal]
    return all(
        any(depends_on(state.restores, name, other) for other in refused)
        for name in stopped.keys() - refused
    )


def _describe_refusal(stopped: dict[str, StoppedWorkload]) -> str:
    refused = [name for name, workload in stopped.items() if workload.refusal]
    target = abbreviate(refused, 1, total=len(stopped))
    return f"cannot restore {target}: {stopped[refused[0]].refusal}"


def describe_hold(command: OperatorCommand) -> str:
    """Describe a hold: its target, expiry and effect on hard evictions."""
    target = command.target or "every workload"
    effect = "even" if command.include_hard else "except"
    return f"{target} is on hold {format_hold_expiry(command)}, {effect} for hard evictions"


def describe_accepted_hold(command: OperatorCommand) -> str:
    """Describe a hold of the built-in evictor, which always spares what has not opted in."""
    if command.include_hard:
        return describe_hold(command)
    exception = "if it has opted in" if command.target else "of those that have opted in"
    return f"{describe_hold(command)} {exception}"


def _describe_waiting(
    command: OperatorCommand, stopped: dict[str, StoppedWorkload], *, observed: bool
) -> str:
    """Describe what a pending operator command is waiting for.

    The blocking reason is shown only after an observation, because it may predate the command.
    """
    if command.verb == CommandVerb.FORGET:
        return f"{command.target} is about to be forgotten"
    workload = next(iter(stopped.values()))
    target = abbreviate(list(stopped), 1)
    if not observed:
        return f"restore of {target} queued"
    if workload.why:
        return f"restore of {target} is waiting: {workload.why}"
    return f"restoring {target}"


def _describe_completion(state: EvictorState, command: OperatorCommand) -> str:
    target = command.target
    if not target:
        return "no workloads remain stopped"
    if command.verb != CommandVerb.FORGET:
        return f"{target} is no longer stopped"

    is_running = target in map(qualified_name, state.last_pass.workloads or ())
    if is_running and target not in state.restores.stopped:
        return f"the problem with {target} is forgotten"
    return f"{target} is forgotten and will not be restored"


def _build_status(
    topic: str, command: OperatorCommand, state: CommandState, message: str
) -> OperatorCommandStatus:
    parsed = topics.parse(topic)
    names = {} if parsed is None else parsed.names
    return OperatorCommandStatus(
        command="/".join((names.get("domain", ""), names.get("key", ""), names.get("name", ""))),
        verb=command.verb,
        state=state,
        message=message,
        target=command.target,
        until=_expiry_in_utc(command),
    )


def _expiry_in_utc(command: OperatorCommand) -> datetime | None:
    return None if command.until is None else in_utc(command.until)


def is_status_for(status: OperatorCommandStatus, command: OperatorCommand) -> bool:
    """Whether a status was computed for this version of a command."""
    expected = (command.verb, command.target, _expiry_in_utc(command))
    return (status.verb, status.target, status.until) == expected


def _command_topic(node: str, status: OperatorCommandStatus) -> str:
    domain, key, name = status.command.split("/")
    return topics.OPERATOR_COMMAND.at(node, domain=domain, key=key, name=name)
