"""Delete a node's copies of the requests and commands that the central broker no longer has.

The bridge forwards deletions, unless its session was lost or replaced during an outage. To tell
which messages came from the center, a second connection delivers each of them again below
`bridge_topics.INBOUND`, and lists them all whenever it connects:

1. A copy that has been seen is replaced with a receipt, the digest of its payload.
2. A listing replaces the receipts with new copies, and ends with a marker.
3. A receipt that remains at the marker belongs to a message that the center has deleted.

All of this is retained on the node's broker, so the bridge may connect before the workers start.
A message made on the node has no matching receipt, and is never deleted.

"The center" is the broker that serves many nodes. A Mosquitto bridge connects the node's own broker
to it. A `path` is a topic without the prefix `evictd/v1/NODE/`.
"""

import asyncio
import hashlib
import re
from collections.abc import Callable

import structlog

from evictd.bus.retained_message_sync import Outbox
from evictd.bus.router import Delivery
from evictd.core.network import bridge_topics
from evictd.core.protocol.constants import PRESSURE_REQUESTERS
from evictd_schemas import topics

TRACKED_MAX = 20_000
"""Further messages are not tracked, and so are deleted only by the bridge."""
OVERTAKE_SECONDS = 2.0
"""How far one connection may be ahead of the other, when a message is deleted and made again."""
RECEIPT = re.compile(rb'"sha256:[0-9a-f]{64}"')
CHECKED = b'"checked"'
"""Replaces the connection's state once its listing is complete. Until then, copies must stay."""

log = structlog.get_logger(__name__)


class CentralInputs:
    """Tracks the central requests and commands of `node` during one connection to its broker.

    `read` returns the local payload on a topic, and `delete` deletes it. `run` must start after
    the snapshot of retained messages.
    """

    def __init__(
        self, node: str, outbox: Outbox, read: Callable[[str], bytes], delete: Callable[[str], None]
    ) -> None:
        self._node = node
        self._outbox = outbox
        self._read = read
        self._delete = delete
        self._receipts: dict[str, bytes] = {}
        """The receipt of each central message, by its topic below the node."""
        self._copies: set[str] = set()
        """The messages whose copy has not been replaced with its receipt."""
        self._deleted: dict[str, bytes] = {}
        """By path, the receipts of messages that the center has deleted but the node still has."""
        self._is_checked = False
        """Whether the latest listing has been compared with the receipts."""
        self._has_marker = False
        """Whether a listing has ended and awaits that comparison."""
        self._is_running = False
        self._has_deletions = asyncio.Event()

    def take(self, path: str, message: Delivery) -> None:
        """Handle a message on one of the node's bridge topics."""
        if message.is_retained and self._is_running:
            return  # A repeated snapshot has no news, and may predate the queued receipts.
        if path == bridge_topics.LISTING:
            self._is_checked = message.payload == CHECKED
            if message.payload == bridge_topics.CONNECTED and not message.is_retained:
                self._copies.clear()
                self._has_marker = False
        elif path == bridge_topics.LISTING_END:
            self._has_marker = message.payload == bridge_topics.CONNECTED
        elif path.startswith(bridge_topics.INBOUND):
            self._record(path.removeprefix(bridge_topics.INBOUND), message.payload)
        if self._is_running:
            self._check()

    async def run(self) -> None:
        """Check the snapshot, then repeat the deletions that only the second connection saw."""
        self._is_running = True
        self._check()
        while await self._has_deletions.wait():
            self._has_deletions.clear()
            deleted = dict(self._deleted)
            await asyncio.sleep(OVERTAKE_SECONDS)
            for path, receipt in deleted.items():
                if self._deleted.get(path) is receipt:
                    self._drop(path, self._deleted.pop(path))

    def _record(self, path: str, payload: bytes) -> None:
        """Track the copy, receipt or deletion (an empty payload) of one central message."""
        previous = self._receipts.pop(path, None)
        self._copies.discard(path)
        if not payload:
            if previous is not None and self._matches(path, previous):
                self._deleted[path] = previous
                self._has_deletions.set()
        elif len(self._receipts) + len(self._deleted) < TRACKED_MAX:
            self._deleted.pop(path, None)
            is_receipt = RECEIPT.fullmatch(payload) is not None
            self._receipts[path] = payload if is_receipt else _build_receipt(payload)
            if not is_receipt:
                self._copies.add(path)

    def _check(self) -> None:
        """Delete the messages that a finished listing lacks, then replace copies with receipts."""
        if self._has_marker:
            self._has_marker, self._is_checked = False, True
            self._put(bridge_topics.LISTING_END, b"")
            # In this order, requests end before the holds that delay them.
            for path in sorted(self._receipts.keys() - self._copies):
                self._drop(path, self._receipts.pop(path))
                self._put(bridge_topics.INBOUND + path, b"")
            self._put(bridge_topics.LISTING, CHECKED)
        while self._is_checked and self._copies:
            path = self._copies.pop()
            self._put(bridge_topics.INBOUND + path, self._receipts[path])

    def _matches(self, path: str, receipt: bytes) -> bool:
        return _build_receipt(self._read(bridge_topics.build(self._node, path))) == receipt

    def _drop(self, path: str, receipt: bytes) -> None:
        """Delete the node's request or command, if it still has the payload of the receipt."""
        topic = bridge_topics.build(self._node, path)
        parsed = topics.parse(topic)
        if (
            parsed is not None
            and parsed.kind in (topics.REQUEST, topics.OPERATOR_COMMAND)
            and parsed.participant not in PRESSURE_REQUESTERS  # These are the node's own.
            and self._matches(path, receipt)
        ):
            log.info("deleting a message that the central broker no longer has", topic=topic)
            self._delete(topic)

    def _put(self, path: str, payload: bytes) -> None:
        self._outbox.put(bridge_topics.build(self._node, path), payload, retain=True)


def _build_receipt(payload: bytes) -> bytes:
    """Return a JSON string, since subscribers expect JSON on every evictd topic."""
    return f'"sha256:{hashlib.sha256(payload).hexdigest()}"'.encode()
