"""Handle what a Mosquitto bridge delivers to a node's workers when it reconnects.

The bridge replays the requests and commands that were queued during the outage. They are delayed
briefly, so that one which was withdrawn in the meantime never runs.

It also lists the central broker's copies of the node's objects. If an object no longer exists, its
worker repeats the deletion on the local broker, and the bridge forwards that like any message.
`central_inputs` does the same in the other direction.

The bridge connects the node's own (local) broker to a central broker that serves many nodes. After
a reconnect, the node is "settling" for `SETTLE_SECONDS`, while the replay arrives.
"""

import asyncio
from collections.abc import Callable
from typing import Any

import anyio
import structlog

from evictd.bus.central_inputs import CentralInputs
from evictd.bus.presence import ProcessIdentity
from evictd.bus.retained_message_sync import Outbox
from evictd.bus.router import Delivery, Router
from evictd.core.bounded import drop_oldest
from evictd.core.network import bridge_topics
from evictd.core.protocol.constants import PRESSURE_REQUESTERS
from evictd_schemas import topics
from evictd_schemas.topics import Role, Topic

SETTLE_SECONDS = 2.0
PENDING_MAX = 10_000
DELAYED_BYTES_MAX = 4_096
"""Far more than a request needs. Larger messages are passed on at once, to bound memory."""
_DELETED_BY: dict[Topic[Any], Role] = {topics.REQUEST: Role.EVICTOR, topics.REPORT: Role.CONTROLLER}

log = structlog.get_logger(__name__)


def list_bridge_filters(identity: ProcessIdentity) -> list[str]:
    """Return the topic filters that `BridgeReconnect` needs, besides those of the workers."""
    paths = (bridge_topics.STATE, f"{bridge_topics.CENTRAL}#")
    filters = [bridge_topics.build(identity.node, path) for path in paths]
    if Role.CONTROLLER in identity.roles and Role.EVICTOR not in identity.roles:
        filters.append(topics.OPERATOR_COMMAND.everywhere(identity.node))
    return filters


class BridgeReconnect:
    """Filters one connection's messages on their way to `deliver`.

    `router` matches the local broker only after the snapshot of retained messages, so `run` must
    start after that.
    """

    def __init__(
        self,
        identity: ProcessIdentity,
        outbox: Outbox,
        deliver: Callable[[Delivery], None],
        router: Router,
    ) -> None:
        self._identity = identity
        self._outbox = outbox
        self._deliver = deliver
        self._router = router
        self._inputs = (
            CentralInputs(identity.node, outbox, self._read, self._delete)
            if Role.CONTROLLER in identity.roles
            else None
        )
        self._state = b""
        self._settling = asyncio.Event()
        self._delayed: dict[str, Delivery] = {}
        self._copies: dict[str, str] = {}
        """The original topic of each central copy that has not been checked yet."""
        self._reports: set[str] = set()
        """The replayed responder reports, to delete if their Eviction no longer exists."""
        self._deleted: dict[str, None] = {}
        """The topics that `_delete` has cleared. A snapshot may still have their old messages."""

    def take(self, message: Delivery) -> None:
        """Handle one message from the broker."""
        if message.is_retained and message.topic in self._deleted:
            return
        self._deleted.pop(message.topic, None)
        node, path = bridge_topics.parse(message.topic) or ("", "")
        if node == self._identity.node and self._inputs is not None:
            self._inputs.take(path, message)
        if node == self._identity.node and message.payload:
            if path == bridge_topics.STATE:
                self._record_state(message)
            elif path.startswith(bridge_topics.CENTRAL):
                original = bridge_topics.build(node, path.removeprefix(bridge_topics.CENTRAL))
                self._record_copy(message.topic, original)
        if self._settling.is_set() and message.payload:
            self._record_report(message.topic)
        self._delayed.pop(message.topic, None)
        if self._settling.is_set() and self._may_delay(message):
            self._delayed[message.topic] = message
        else:
            self._deliver(message)

    async def run(self) -> None:
        """After each reconnect, release the delayed messages and repeat lost deletions."""
        async with anyio.create_task_group() as tasks:
            if self._inputs is not None:
                tasks.start_soon(self._inputs.run)
            await self._settle()

    async def _settle(self) -> None:
        while await self._settling.wait():
            await asyncio.sleep(SETTLE_SECONDS)
            self._settling.clear()
            for message in self._delayed.values():
                self._deliver(message)
            for copy, original in self._copies.items():
                if self._is_deleted(original):
                    self._outbox.put(original, b"", retain=True)
                self._outbox.put(copy, b"", retain=True)
            for report in self._reports:
                eviction_topic = report.rsplit("/", 3)[0]
                if self._is_deleted(eviction_topic):
                    self._delete(report)
            self._reports.clear()
            self._delayed.clear()
            self._copies.clear()

    def _is_deleted(self, topic: str) -> bool:
        return topic not in self._router.retained and topic not in self._router.uncached.sizes

    def _read(self, topic: str) -> bytes:
        """Return the local broker's message on a topic, including one that is being delayed."""
        delayed = self._delayed.get(topic)
        return self._router.retained.get(topic, b"") if delayed is None else delayed.payload

    def _delete(self, topic: str) -> None:
        """Delete another client's message, on the broker and in this process."""
        self._deleted[topic] = None
        drop_oldest(self._deleted, PENDING_MAX)
        self._delayed.pop(topic, None)
        self._outbox.put(topic, b"", retain=True)
        self._deliver(Delivery(topic=topic, payload=b""))

    def _record_state(self, message: Delivery) -> None:
        """Start settling when the bridge connects, and log each change of its state.

        Only the evaluator's process logs the change and marks the broker as the local one, so that
        this happens once per node.
        """
        is_connected = message.payload == bridge_topics.CONNECTED
        if is_connected and not message.is_retained:
            self._settling.set()
        if Role.EVALUATOR in self._identity.roles and message.payload != self._state:
            marker = bridge_topics.build(self._identity.node, bridge_topics.LOCAL)
            self._outbox.put(marker, b"1", retain=True)
            if is_connected:
                log.info("the bridge to the central broker is up")
            else:
                log.warning("the bridge to the central broker is down; local evictions continue")
        self._state = message.payload

    def _record_copy(self, copy: str, original: str) -> None:
        """Queue a central copy for the check, if this process deletes objects of its kind."""
        parsed = topics.parse(original)
        role = None if parsed is None else _DELETED_BY.get(parsed.kind, parsed.kind.writer)
        if role in self._identity.roles and len(self._copies) < PENDING_MAX:
            self._copies[copy] = original
            self._settling.set()

    def _record_report(self, topic: str) -> None:
        is_report = topics.matches(topics.REPORT.everywhere(self._identity.node), topic)
        if (
            is_report
            and Role.CONTROLLER in self._identity.roles
            and len(self._reports) < PENDING_MAX
        ):
            self._reports.add(topic)

    def _may_delay(self, message: Delivery) -> bool:
        parsed = topics.parse(message.topic)
        return (
            parsed is not None
            and parsed.kind in (topics.REQUEST, topics.OPERATOR_COMMAND)
            and parsed.participant not in PRESSURE_REQUESTERS
            and not message.is_retained
            and 0 < len(message.payload) <= DELAYED_BYTES_MAX
            and len(self._delayed) < PENDING_MAX
        )
