"""Send hold, restore and forget commands and wait for the evictor's reply.

A command is a retained message. The evictor replies with an event, and also lists the command's
state in its Decisions.

A *hold* pauses evictions and restores. A *restore* starts a workload that evictd has stopped, and
*forget* makes evictd drop its record of that workload without starting it.
"""

import asyncio
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, replace
from uuid import NAMESPACE_URL, uuid5

import anyio

from evictd.client import Cache, CacheEntry, Change
from evictd.core.errors import NotFoundError
from evictd.core.protocol.constants import CLI_PARTICIPANT
from evictd.core.protocol.holds import format_hold_expiry
from evictd.core.protocol.workers import is_custom, select_online
from evictd.core.workloads.identity import is_pattern
from evictd.core.workloads.names import qualified_name
from evictd.interfaces.operations.name_lookup import (
    find_listed,
    list_known_pods,
    list_services,
    list_stopped_pods,
    pod_names,
    resolve_name,
)
from evictd.interfaces.operations.reply_watcher import ChangeWatcher, explain_early_expiry
from evictd.rules.host.operator_commands import FINAL_COMMAND_STATES
from evictd_schemas import OperatorCommand, OperatorCommandStatus, topics
from evictd_schemas.events import read_data
from evictd_schemas.events.restores import Restored
from evictd_schemas.events.workers import MessageRejected, WishAnswered
from evictd_schemas.topics import Role
from evictd_schemas.values.orders import CommandState, CommandVerb

REPLY_TIMEOUT_SECONDS = 5.0
"""An evictor replies immediately, so after this long assume that none serves the node."""
STORAGE_TIMEOUT_SECONDS = 2.0
"""How long after a Decision lists a hold to wait for the event that says whether it is stored."""
UNCONFIRMED_STORAGE = "the node has not confirmed that the hold is stored; see `evictd status`"
HOLD_SECONDS_MAX = 30 * 86_400.0
"""The longest allowed hold. Use `mode: observe` to disable evictions for longer."""
RESTORE_EXPIRY_SECONDS = 7 * 86_400.0
"""How long a restore command stays pending before it is considered abandoned."""
NAME_BYTES_MAX = 200
"""Workload names are truncated to this length so that a command name fits in a topic level."""


@dataclass(frozen=True, kw_only=True)
class AddressedCommand:
    """An operator's command to pause evictions, or to restore or forget a stopped workload.

    `message` is the message; `node`, `sender` and `name` determine its MQTT topic.
    """

    node: str
    name: str
    message: OperatorCommand
    sender: str = CLI_PARTICIPANT

    @property
    def levels(self) -> dict[str, str]:
        """The sender and command name that fill the placeholders of the command's MQTT topic."""
        return {**topics.levels(self.sender), "name": self.name}

    @property
    def full_name(self) -> str:
        """The name that identifies this command in the evictor's replies."""
        return f"{self.sender}/{self.name}"

    @property
    def topic(self) -> str:
        """The MQTT topic on which the command is retained."""
        return topics.OPERATOR_COMMAND.at(self.node, **self.levels)


@dataclass(frozen=True, kw_only=True)
class Reply:
    """A reply to an operator command. `final` marks the last reply and `done` marks success.

    `warning` is set if a hold is in force but not stored.
    """

    text: str
    final: bool = False
    done: bool = False
    warning: str = ""


def build_command_name(verb: str, target: str | None) -> str:
    """Derive a command's MQTT topic level from its type (hold, restore or forget) and workload.

    The name is stable, so a repeated command replaces the retained one.
    """
    if target is None:
        return verb.lower()
    name = topics.truncate(target.partition("/")[2], NAME_BYTES_MAX)
    return f"{verb.lower()}-{name}-{uuid5(NAMESPACE_URL, target).hex[:8]}"


def resolve_hold_target(cache: Cache, pod: str | None, node: str) -> tuple[str, str | None]:
    """Return the node and `namespace/name` of the workload or service to put on hold.

    Without `pod`, the hold covers all of `node` and the name is None.
    """
    if pod is None:
        return node, None
    name = resolve_hold_name(cache, pod)
    services = (item for item in list_services(cache) if name in pod_names(item))
    workloads = [*list_known_pods(cache), *list_stopped_pods(cache), *services]
    if is_pattern(name) and not any(name in pod_names(item) for item in workloads):
        raise NotFoundError(f"{pod[:80]!r} is a pattern; name one workload or service, or none")
    alternative = ", or run `evictd hold --file` with the full name on that node"
    workload_node, workload = find_listed(cache, name, workloads, alternative)
    return workload_node, qualified_name(workload)


def resolve_hold_name(cache: Cache, text: str) -> str:
    """Like `resolve_name`, but leave the name of a service, which covers all of its replicas."""
    is_service = any(text in pod_names(item) for item in list_services(cache))
    return text if is_service else resolve_name(cache, text)


def list_own_commands(
    cache: Cache, verb: str, node: str | None = None, sender: str = CLI_PARTICIPANT
) -> Iterator[CacheEntry[OperatorCommand]]:
    """Yield a sender's retained commands of one type: hold, restore or forget."""
    for entry in cache.objects(topics.OPERATOR_COMMAND, node):
        if entry.parsed_topic.participant == sender and entry.message.verb == verb:
            yield entry


class ReplyWatcher(ChangeWatcher):
    """Receives the replies to one operator command. Create it before publishing to miss none."""

    def __init__(self, cache: Cache, command: AddressedCommand) -> None:
        super().__init__(cache, topics.EVENT, topics.DECISION)
        self._command = command
        self._restored = ""  # The text of the `Restored` event, which replaces the final reply's.

    async def next_reply(self, seconds: float) -> Reply | None:
        """Return the next reply, or None if none arrives within `seconds`."""
        loop = asyncio.get_running_loop()
        deadline = loop.time() + seconds
        unconfirmed = None
        while (remaining := deadline - loop.time()) > 0:
            change = await self.next_change(remaining)
            if change is None:
                break
            self._restored = _extract_restore_message(change, self._command) or self._restored
            reply = _parse_reply(change, self._command)
            if reply is None:
                continue
            is_hold = self._command.message.verb == CommandVerb.HOLD
            if is_hold and reply.done and change.parsed_topic.kind is topics.DECISION:
                # Only the event says whether the hold was stored, so wait a little longer for it.
                unconfirmed = replace(reply, warning=UNCONFIRMED_STORAGE)
                deadline = min(deadline, loop.time() + STORAGE_TIMEOUT_SECONDS)
                continue
            return replace(reply, text=self._restored) if reply.done and self._restored else reply
        return unconfirmed


async def send_command(
    cache: Cache,
    command: AddressedCommand,
    seconds: float | None,
    on_progress: Callable[[str], None],
) -> Reply | None:
    """Publish an operator command and return the final reply, or None on timeout.

    Each new intermediate reply is passed to `on_progress`. A custom evictor sends no replies, so
    on its node only a hold is published, and the result is what the broker shows.
    """
    if cache.find_custom_worker(command.node, Role.EVICTOR):
        if command.message.verb == CommandVerb.HOLD:
            return await _hold_without_evictor(cache, command)
        verb = command.message.verb.lower()
        return Reply(text=f"a custom evictor does not answer `evictd {verb}`", final=True)

    loop = asyncio.get_running_loop()
    deadline = loop.time() + (float("inf") if seconds is None else seconds)
    watcher = ReplyWatcher(cache, command)
    try:
        cache.publish(topics.OPERATOR_COMMAND, command.message, command.node, **command.levels)
        reply = await watcher.next_reply(min(REPLY_TIMEOUT_SECONDS, deadline - loop.time()))
        while reply is not None and not reply.final:
            on_progress(reply.text)
            previous = reply
            while reply == previous:
                reply = await watcher.next_reply(deadline - loop.time())
        return reply
    finally:
        await watcher.close()


async def _hold_without_evictor(cache: Cache, command: AddressedCommand) -> Reply | None:
    """Publish a hold, which the built-in responder reads too. None if the broker drops it."""
    hold = command.message
    cache.publish(topics.OPERATOR_COMMAND, hold, command.node, **command.levels)
    with anyio.move_on_after(REPLY_TIMEOUT_SECONDS) as wait:
        while cache.get(topics.OPERATOR_COMMAND, command.node, **command.levels) != hold:
            cache.changed.clear()
            await cache.changed.wait()
    if wait.cancelled_caught:
        return None

    statuses = (entry.message for entry in cache.objects(topics.WORKER, command.node))
    if all(map(is_custom, select_online(statuses, Role.RESPONDER))):
        text = (
            "the hold is on the broker, but a custom evictor does not answer it, "
            "and no built-in responder is connected to obey it"
        )
        return Reply(text=text, final=True)

    scope = "even" if hold.include_hard else "except"
    text = (
        f"{hold.target or 'every workload'} is on hold {format_hold_expiry(hold)}, {scope} for "
        "hard evictions; a custom evictor does not answer holds, but the responder obeys them"
    )
    return Reply(text=text, final=True, done=True)


def _parse_reply(change: Change, command: AddressedCommand) -> Reply | None:
    """Extract the reply to `command` from a Decision or event, or return None if it has none."""
    if change.found is None or change.parsed_topic.node != command.node:
        return None
    message = change.found.message
    if change.parsed_topic.kind is topics.DECISION:
        answers: Iterable[OperatorCommandStatus] = message.commands
        matching = (answer for answer in answers if answer.command == command.full_name)
        return next(
            (_to_reply(answer) for answer in matching if _is_answer_to(answer, command)), None
        )
    match read_data(message):
        case MessageRejected(topic=command.topic, message=text):
            return Reply(text=f"rejected: {text}", final=True)
        case WishAnswered(command=answer, warning=warning) if answer and _is_answer_to(
            answer, command
        ):
            return replace(_to_reply(answer), warning=warning)
    return None


def _to_reply(answer: OperatorCommandStatus) -> Reply:
    in_force = answer.state == CommandState.IN_FORCE
    final = in_force or answer.state in FINAL_COMMAND_STATES
    hint = explain_early_expiry(answer.until) if answer.state == CommandState.EXPIRED else ""
    return Reply(
        text=answer.message + hint, final=final, done=in_force or answer.state == CommandState.DONE
    )


def _is_answer_to(answer: OperatorCommandStatus, command: AddressedCommand) -> bool:
    key = (answer.command, answer.verb, answer.until)
    return key == (command.full_name, command.message.verb, command.message.until)


def _extract_restore_message(change: Change, command: AddressedCommand) -> str:
    """Return the message of a `Restored` event for the command's target, or an empty string."""
    if change.found is None or change.parsed_topic.kind is not topics.EVENT:
        return ""
    data, subject = read_data(change.found.message), change.found.message.subject
    return data.message if isinstance(data, Restored) and subject == command.message.target else ""
