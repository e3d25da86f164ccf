"""Keep the evictor's holds and the broker's retained ones consistent across crashes.

A hold is an operator's command that pauses evictions and restores. The operator publishes it as a
retained message, and ends it by deleting that. A broker that crashes can lose either change. To
detect that, the evictor writes its accepted holds as a list with a revision number, both to its
disk and to the broker. The broker saves that list together with the holds, so after a reconnect:

- If the broker's list is current, so are its holds.
- Otherwise the broker has lost data. A topic that differs from the broker's list was changed by an
  operator, and that change applies. On any other topic the evictor repairs the broker's copy, so
  that clients see the hold, and end it, as usual.
"""

from collections.abc import Callable, Collection
from typing import Any

import anyio
import msgspec
import structlog

from evictd.core.bounded import keep_newest
from evictd.core.protocol.holds import is_hold_active
from evictd.framework.context import WorkerContext
from evictd.framework.decoder import DecodedMessage
from evictd.messages.validation.authorship import is_hand_written
from evictd.rules.eviction_manager.state import ENTRIES_MAX
from evictd.workers.evictor.hold_store import HoldStore, build_topic
from evictd_schemas import AcceptedHolds, OperatorCommand, topics

HOLDS_MAX = 500
"""Holds stored per node, so that their list fits in one message. Further holds still apply."""
TARGET_BYTES_MAX = 2 * topics.SEGMENT_BYTES_MAX + 1
"""No workload has a longer name."""
REPAIR_SECONDS = 5.0
"""For this long after a repair, an operator's change is repeated, as the repair may overtake it."""

log = structlog.get_logger(__name__)


class HoldKeeper:
    """Passes operator commands to `apply(node, topic, command)`, and stores the holds."""

    def __init__(
        self,
        context: WorkerContext[Any, Any, Any],
        store: HoldStore,
        apply: Callable[[str, str, OperatorCommand | None], None],
    ) -> None:
        self._context = context
        self._store = store
        self._apply = apply

        self._accepted: dict[str, AcceptedHolds] = {}
        self._broker_lists: dict[str, AcceptedHolds] = {}
        self._broker_commands: dict[str, dict[str, OperatorCommand | None]] = {}
        """By node and name, what the current snapshot has on each hold's topic."""

        self._repaired_seconds: dict[str, float] = {}
        """By topic, the event loop time at which `REPAIR_SECONDS` have passed since its repair."""
        self._is_loaded = False
        self._has_snapshot = False
        self.is_publishing = False
        """True while the bus delivers this object's own message, which must be ignored."""

    def describe_problems(self) -> list[str]:
        """Describe why holds might be lost, for the worker's status."""
        return self._store.describe_problems() + [
            f"{node} has {HOLDS_MAX} holds, and further ones are not stored; end some"
            for node, accepted in self._accepted.items()
            if len(accepted.holds) >= HOLDS_MAX
        ]

    def describe_unstored(self, node: str, name: str) -> str:
        """Warn that a hold in force is not on the disk. Return an empty string if it is."""
        holds = self._get_accepted(node).holds
        reason = self._store.explain_unstored(node, name, holds.get(name))
        if reason and name not in holds and len(holds) >= HOLDS_MAX:
            reason = f"{node} already has {HOLDS_MAX} holds"

        if not reason:
            return ""
        return f"the hold is not stored and may not survive a restart: {reason}"

    async def load(self) -> None:
        """Put the stored holds in force, without waiting for the broker."""
        self._accepted = await self._store.load()
        self._is_loaded = True

        for node, accepted in self._accepted.items():
            commands = self._broker_commands.setdefault(node, {})
            for name, hold in accepted.holds.items():
                # Until the broker delivers the topic, it counts as empty there.
                broker_command = commands.setdefault(name, None)
                if broker_command is None and self._is_storable(hold):
                    self._apply(node, build_topic(node, name), hold)

        # The broker's snapshot has arrived during the read, and could not be merged then.
        if self._has_snapshot:
            self.reconcile(())

    def receive_list(self, _topic: str, decoded: DecodedMessage) -> None:
        """Note the broker's copy of the list of holds."""
        if decoded.is_retained:
            self._broker_lists[decoded.parsed_topic.node] = decoded.message or AcceptedHolds()

    def receive_command(self, topic: str, decoded: DecodedMessage) -> None:
        """Apply a command or its deletion. A retained one replaces a hold only in `reconcile`."""
        node = decoded.parsed_topic.node
        name = "/".join(topic.split("/")[-3:])
        command = decoded.message
        if any(map(topics.segment_problem, decoded.parsed_topic.names.values())):
            self._apply(node, topic, command)  # such a name could not be read back
            return
        holds = self._get_accepted(node).holds

        # A retained command that differs from an accepted hold may be what a broker has restored
        # from an older state. It waits for `reconcile`, which can tell.
        is_retained = decoded.is_retained
        if is_retained or not self._is_loaded:
            commands = self._broker_commands.setdefault(node, {})
            is_new = self._is_storable(command) and len(commands) < 2 * HOLDS_MAX
            if is_new or name in holds or name in commands:
                commands[name] = command
            if name not in holds:
                self._apply(node, topic, command)
            return

        # A command that has just been published replaces whatever the snapshot had on its topic.
        self._broker_commands.get(node, {}).pop(name, None)
        self._apply(node, topic, command)

        # A hand-written hold may lack the retain flag, so the evictor publishes it again with it.
        changes_hold = name in holds if command is None else self._is_storable(command)
        is_repairing = anyio.current_time() < self._repaired_seconds.get(topic, float("-inf"))
        if is_repairing or (changes_hold and is_hand_written(decoded.parsed_topic, command)):
            self._publish(topic, command)

        if name in holds or self._is_storable(command):
            self._accept(node, {name: command})

    def reconcile(self, lost_topics: Collection[str]) -> None:
        """Merge the broker's holds with the accepted ones, after a snapshot of retained messages.

        `lost_topics` were missing from the snapshot, but not delivered as deletions. They
        override what an earlier, interrupted snapshot delivered.
        """
        self._has_snapshot = True
        if not self._is_loaded:
            return

        # Take what this snapshot has delivered, so that the next one starts empty.
        commands = self._broker_commands
        lists = self._broker_lists
        self._broker_commands = {}
        self._broker_lists = {}

        now_seconds = anyio.current_time()
        self._repaired_seconds = {
            topic: end for topic, end in self._repaired_seconds.items() if end > now_seconds
        }

        for node in {*self._accepted, *commands, *lists}:
            if self._context.rules(node) is None:
                continue
            retained = commands.get(node, {})
            names = {*retained, *self._get_accepted(node).holds}
            lost = dict.fromkeys(name for name in names if build_topic(node, name) in lost_topics)
            broker_list = None if topics.HOLDS.at(node) in lost_topics else lists.get(node)
            self._merge(node, retained | lost, broker_list or AcceptedHolds())

    def _merge(
        self, node: str, commands: dict[str, OperatorCommand | None], broker_list: AcceptedHolds
    ) -> None:
        accepted = self._get_accepted(node)
        changes: dict[str, OperatorCommand | None] = {}
        for name, command in commands.items():
            topic = build_topic(node, name)
            hold = accepted.holds.get(name)

            # The broker's copy counts if its list is current, or if an operator has changed it.
            is_changed_by_operator = command != broker_list.holds.get(name)
            if broker_list.revision >= accepted.revision or is_changed_by_operator:
                changes[name] = command
                self._apply(node, topic, command)
                continue

            # Otherwise the broker has lost data, and the accepted hold counts.
            hold = hold if self._is_storable(hold) else None
            self._apply(node, topic, hold)
            if hold != command:
                action = "deleting an ended hold" if hold is None else "republishing a hold"
                log.warning(f"the broker has lost data; {action}", topic=topic)
                self._repaired_seconds[topic] = anyio.current_time() + REPAIR_SECONDS
                self._publish(topic, hold)
        self._accept(node, changes, broker_list)

    def _accept(
        self,
        node: str,
        changes: dict[str, OperatorCommand | None],
        broker_list: AcceptedHolds | None = None,
    ) -> None:
        """Store and publish a node's holds if they have changed, or differ from `broker_list`."""
        before = self._get_accepted(node)
        merged = {**before.holds, **changes}
        active = [(name, hold) for name, hold in merged.items() if hold and self._is_storable(hold)]
        holds = dict(active[:HOLDS_MAX])
        if holds == before.holds and broker_list in (None, before):
            return

        # The revision must exceed the broker's too, which a lost disk may have left higher.
        revision = max(before.revision, 0 if broker_list is None else broker_list.revision) + 1
        accepted = AcceptedHolds(revision=revision, holds=holds)
        self._accepted.pop(node, None)
        self._accepted = keep_newest({**self._accepted, node: accepted}, ENTRIES_MAX)

        self._store.save(self._accepted)
        self._publish(topics.HOLDS.at(node), accepted)

    def _publish(self, topic: str, message: OperatorCommand | AcceptedHolds | None) -> None:
        """Publish without owning the topic, so that the broker's copy is delivered on reconnect."""
        payload = b"" if message is None else msgspec.json.encode(message)
        self.is_publishing = True
        try:
            self._context.bus.relay(topic, payload, retain=True)
        finally:
            self.is_publishing = False

    def _get_accepted(self, node: str) -> AcceptedHolds:
        return self._accepted.get(node) or AcceptedHolds()

    def _is_storable(self, command: OperatorCommand | None) -> bool:
        """Return whether a command is a hold that has not expired, with a plausible target."""
        return (
            command is not None
            and is_hold_active(command, self._context.clock.now().utc)
            and len((command.target or "").encode()) <= TARGET_BYTES_MAX
        )
