"""Track operator commands (`OperatorCommand` messages) and report their status.

A Hold applies until it is cleared or expires. Restore and Forget are carried out once.
"""

from collections.abc import Iterable, Iterator
from datetime import datetime
from enum import StrEnum
from itertools import chain

from evictd.core import structs
from evictd.core.bounded import keep_newest
from evictd.core.compiled_config import Rules
from evictd.core.effects import BusEffect, Publish
from evictd.core.protocol.holds import CommandVerb, format_hold_expiry, is_covered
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

NAME_PARTS = 3
"""Number of parts in an operator command's identifier, `domain/key/name`."""


class CommandState(StrEnum):
    """The progress of an operator command."""

    IN_FORCE = "InForce"
    WAITING = "Waiting"
    DONE = "Done"
    REFUSED = "Refused"
    EXPIRED = "Expired"


FINAL_COMMAND_STATES = frozenset({CommandState.DONE, CommandState.REFUSED, CommandState.EXPIRED})
"""States in which an operator command has no further effect until it is changed."""


def record_command(
    state: EvictorState, topic: str, command: OperatorCommand | None
) -> EvictorState:
    """Record a new, changed or cleared (None) operator command.

    After a restart its status may be recovered before the command arrives, and is then kept.
    """
    if state.commands.received.get(topic) == command:
        return state
    commands = {name: entry for name, entry in state.commands.received.items() if name != topic}
    answers = {name: entry for name, entry in state.commands.statuses.items() if name != topic}
    if command is not None:
        commands[topic] = command
        if command.verb == CommandVerb.RESTORE:
            state = _clear_refusals(state, command)
        earlier = state.commands.statuses.get(topic)
        if (
            topic not in state.commands.received
            and earlier is not None
            and is_answer_to(earlier, command)
        ):
            answers[topic] = earlier
    return state.with_commands(
        received=keep_newest(commands, ENTRIES_MAX), statuses=keep_newest(answers, ENTRIES_MAX)
    )


def _clear_refusals(state: EvictorState, command: OperatorCommand) -> EvictorState:
    restores = state.restores
    for name, workload in _stopped_targets(state, command).items():
        if workload.refusal:
            restores = restores.changed(name, refusal="", retry_boot_seconds=0.0)
    return structs.replace(state, restores=restores)


def recover_answers(
    state: EvictorState, answers: tuple[OperatorCommandStatus, ...], node: str
) -> EvictorState:
    """Recover command statuses from the retained Decision, unless the command has changed."""
    recovered = {
        _command_topic(node, answer): answer
        for answer in answers
        if answer.command.count("/") == NAME_PARTS - 1
    }
    matching = {
        topic: answer
        for topic, answer in recovered.items()
        if topic not in state.commands.received
        or is_answer_to(answer, state.commands.received[topic])
    }
    return state.with_commands(
        statuses=keep_newest({**state.commands.statuses, **matching}, ENTRIES_MAX)
    )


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


def update_answers(rules: Rules, state: EvictorState, now: Now, *, observed: bool) -> Step:
    """Update the status of each operator command, and emit an event for each state change.

    `observed` means that this step processed a live observation. Only then is a command refused
    because its target is not stopped.
    """
    effects: list[BusEffect] = []
    answers = dict(state.commands.statuses)
    for topic, command in state.commands.received.items():
        before = state.commands.statuses.get(topic)
        answer = _compute_answer(state, topic, command, before, now, observed=observed)
        if answer is None or answer == before:
            continue
        answers[topic] = answer
        if before is None or before.state != answer.state:
            effects.append(events.command_answered(rules, topic, answer, now))
    return state.with_commands(
        statuses=answers
    ) if answers != state.commands.statuses else state, tuple(effects)


def list_answers(state: EvictorState) -> tuple[OperatorCommandStatus, ...]:
    """Return the statuses that a Decision lists: those of the newest commands."""
    newest = list(state.commands.received)[-ROWS_MAX:]
    return tuple(
        state.commands.statuses[topic] for topic in newest if topic in state.commands.statuses
    )


def announce_holds(state: EvictorState) -> Step:
    """Publish the last Decision again if its holds have changed, without waiting for a sample.

    A recovered Decision, which unlike a new one has an epoch, is not published again: the
    responder would act on it as if it were current.
    """
    decision = state.decision
    answers = list_answers(state)
    if decision is None or decision.epoch or _in_force(answers) == _in_force(decision.commands):
        return state, ()
    decision = structs.replace(decision, commands=answers)
    publish = Publish(topic=topics.DECISION.at(decision.node), message=decision)
    return structs.replace(state, decision=decision), (publish,)


def _in_force(answers: Iterable[OperatorCommandStatus]) -> list[OperatorCommandStatus]:
    return [answer for answer in answers if answer.state == CommandState.IN_FORCE]


def _pending_commands(
    state: EvictorState, verb: CommandVerb, now: Now
) -> Iterator[OperatorCommand]:
    """Yield the operator commands with this verb that are neither finished nor expired."""
    for topic, command in state.commands.received.items():
        answer = state.commands.statuses.get(topic)
        finished = answer is not None and answer.state in FINAL_COMMAND_STATES
        expired = command.until is not None and command.until <= now.utc
        if command.verb == verb and not finished and not expired:
            yield command


def _compute_answer(
    state: EvictorState,
    topic: str,
    command: OperatorCommand,
    before: OperatorCommandStatus | None,
    now: Now,
    *,
    observed: bool,
) -> OperatorCommandStatus | None:
    if before is not None and before.state in FINAL_COMMAND_STATES:
        return before
    if command.until is not None and command.until <= now.utc:
        name = f"{command.verb.lower()} command for {command.target or 'every workload'}"
        return _build_answer(topic, command, CommandState.EXPIRED, f"the {name} has expired")
    if command.verb == CommandVerb.HOLD:
        answer = _build_answer(topic, command, CommandState.IN_FORCE, describe_hold(command))
        return structs.replace(answer, warning=_check_hold_target(state, command))
    stopped = _stopped_targets(state, command)
    if stopped or (
        command.verb == CommandVerb.FORGET and command.target in state.restores.reported
    ):
        if command.verb == CommandVerb.RESTORE and (why := _explain_unstartable(state, stopped)):
            return _build_answer(topic, command, CommandState.REFUSED, why)
        return _build_answer(
            topic,
            command,
            CommandState.WAITING,
            _describe_waiting(command, stopped, observed=observed),
        )
    if before is not None:
        return _build_answer(
            topic, command, CommandState.DONE, _describe_completion(state, command)
        )
    if not observed:
        return None
    refusal = "no workloads are stopped by evictd"
    if command.target:
        refusal = f"{command.target} is not among the workloads stopped by evictd"
    return _build_answer(topic, command, CommandState.REFUSED, refusal)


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


def _explain_unstartable(state: EvictorState, stopped: dict[str, StoppedWorkload]) -> str:
    """Explain why none of these workloads can be started; empty if one of them still may be."""
    refused = [name for name, workload in stopped.items() if workload.refusal]
    for name in stopped.keys() - refused:
        if not any(depends_on(state.restores, name, other) for other in refused):
            return ""
    target = abbreviate(refused, 1, total=len(stopped))
    return f"cannot restore {target}: {stopped[refused[0]].refusal}"


def describe_hold(command: OperatorCommand) -> str:
    """Describe a hold: its target, expiry and effect on hard evictions."""
    target = command.target or "every workload"
    exception = "if it has opted in" if command.target else "of those that have opted in"
    kind = f", except for hard evictions {exception}"
    if command.include_hard:
        kind = ", even for hard evictions"
    return f"{target} is on hold {format_hold_expiry(command)}{kind}"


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
    return (
        f"restore of {target} is waiting: {workload.why}" if workload.why else f"restoring {target}"
    )


def _describe_completion(state: EvictorState, command: OperatorCommand) -> str:
    if not command.target:
        return "no workloads remain stopped"
    target = command.target
    if command.verb == CommandVerb.FORGET:
        is_running = target in map(qualified_name, state.last_pass.workloads or ())
        if is_running and target not in state.restores.stopped:
            return f"the problem with {target} is forgotten"
        return f"{target} is forgotten and will not be restored"
    return f"{target} is no longer stopped"


def _build_answer(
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


def is_answer_to(answer: OperatorCommandStatus, command: OperatorCommand) -> bool:
    """Whether a status was computed for this version of a command."""
    expected = (command.verb, command.target, _expiry_in_utc(command))
    return (answer.verb, answer.target, answer.until) == expected


def _command_topic(node: str, answer: OperatorCommandStatus) -> str:
    domain, key, name = answer.command.split("/")
    return topics.OPERATOR_COMMAND.at(node, domain=domain, key=key, name=name)
