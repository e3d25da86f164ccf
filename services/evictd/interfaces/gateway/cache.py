"""A cache of retained messages that defers its work, so that it does not delay evictions.

Under `evictd up`, all workers share one process, and a worker that publishes calls the listeners
directly. This cache therefore only queues each message, and decodes it after the burst of messages
that an eviction causes has ended.

Decoded workloads would take most of a central gateway's memory, and are rarely read. Cached
observations therefore have no `pods`, and `select` decodes them from the payload on request. The
same goes for the items of disk inventories.
"""

import asyncio
import time
from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import replace
from datetime import datetime
from typing import Any

import msgspec
import structlog

from evictd.client import Bus, Cache, CacheEntry, Change, Delivery, RetainedSnapshot
from evictd.core import structs
from evictd.core.bounded import store_recent
from evictd.core.network import bridge_topics
from evictd.framework.decode_cache import SHARED_DECODER
from evictd.interfaces.views.resources.evictions import end_time
from evictd.messages.validation.decoding import Decoded
from evictd_schemas import DiskInventory, Eviction, Observation, topics
from evictd_schemas.topics import ParsedTopic

QUIET_SECONDS = 0.065
"""A burst has ended after this long without a message.

It is longer than the bus client's `ReadPause`, which would otherwise look like such an end.
"""
QUIET_WAITS_MAX = 3
SLICE_SECONDS = 0.001
"""How long to process messages before letting other tasks run."""
PENDING_MAX = 5_000
"""Beyond this, the oldest message is processed at once. Dropping it could lose a deletion."""
UNUSED_TOPICS = (topics.REPORT, topics.ORDER, topics.ORDER_STATUS, topics.HOLDS)

log = structlog.get_logger(__name__)


class DeferredCache(Cache):
    """Applies messages while `run` is running, and passes each change to `on_change`."""

    def __init__(self, bus: Bus, scope: str, on_change: Callable[[Change], None]) -> None:
        super().__init__(bus, scope)
        self._on_change = on_change
        self._pending: deque[Delivery | RetainedSnapshot] = deque()
        self._has_arrivals = asyncio.Event()
        self._local: dict[type, tuple[bytes, Decoded]] = {}
        """By type, the latest large message that this process has encoded and not yet applied."""
        self.workload_counts: dict[str, int] = {}
        self._listings: dict[str, bytes] = {}
        """By node, the payload of the latest observation that listed pods."""
        self._former_evictions: dict[tuple[str, datetime | None], None] = {}
        """An ordered set of the finished Evictions of removed nodes, which stay hidden."""

    @property
    def filters(self) -> Sequence[str]:
        """One filter per message type, as the other workers have.

        A `#` would overlap theirs on a shared connection, and some brokers then deliver twice.
        """
        kinds = (kind for kind in topics.TOPICS if kind not in UNUSED_TOPICS)
        return [
            *(kind.everywhere(self._node) for kind in kinds),
            bridge_topics.build(self._node, bridge_topics.LOCAL),
            bridge_topics.build(self._node, bridge_topics.STATE),
        ]

    @property
    def is_complete(self) -> bool:
        """Whether the first snapshot of retained messages has been applied."""
        return self._complete.is_set()

    def deliver(self, delivery: Delivery) -> None:
        # If this process has just encoded the message, keep its object to avoid decoding it again.
        payload, decoded = SHARED_DECODER.published
        if delivery.payload is payload:
            self._local[type(decoded.message)] = delivery.payload, decoded
        self._enqueue(delivery)

    def on_snapshot(self, listing: RetainedSnapshot) -> None:
        self._enqueue(listing)

    def select(self, node: str, *, with_workloads: bool = True) -> Cache:
        """Return a copy of one node's messages, by default with its workloads decoded."""
        view = super().select(node)
        entries = view._nodes[node]  # noqa: SLF001 - an instance of the base class
        if not with_workloads:
            return view

        if (entry := entries.get(topics.OBSERVATION.at(node))) and node in self._listings:
            pods = msgspec.json.decode(self._listings[node], type=Observation).pods
            entries[entry.topic] = replace(entry, message=structs.replace(entry.message, pods=pods))
        if entry := entries.get(topics.DISK.at(node)):
            inventory = msgspec.json.decode(entry.payload, type=DiskInventory)
            entries[entry.topic] = replace(entry, message=inventory)
        return view

    def forget_evictions(self, node: str) -> None:
        """Hide a removed node's finished Evictions from any new node with its name."""
        for entry in self.objects(topics.EVICTION, node):
            store_recent(self._former_evictions, _identify(entry.message), None, PENDING_MAX)
            self._discard(node, entry.topic)

    async def run(self) -> None:
        while True:
            await self._has_arrivals.wait()
            for _ in range(QUIET_WAITS_MAX):
                self._has_arrivals.clear()
                await asyncio.sleep(QUIET_SECONDS)
                if not self._has_arrivals.is_set():
                    break
            while self._pending:
                deadline = time.monotonic() + SLICE_SECONDS
                while self._pending and time.monotonic() < deadline:
                    self._apply_oldest()
                await asyncio.sleep(0)

    def flush(self) -> None:
        """Apply everything that has arrived, without waiting for a quiet moment."""
        while self._pending:
            self._apply_oldest()

    def _enqueue(self, item: Delivery | RetainedSnapshot) -> None:
        self._pending.append(item)
        self._has_arrivals.set()
        if len(self._pending) > PENDING_MAX:
            self._apply_oldest()

    def _apply_oldest(self) -> None:
        item = self._pending.popleft()
        if isinstance(item, RetainedSnapshot):
            super().on_snapshot(item)
            return
        try:
            super().deliver(item)
        except Exception:
            log.exception("the gateway failed to process a message", topic=item.topic)

    def _decode(self, parsed_topic: ParsedTopic[Any], delivery: Delivery) -> Decoded:
        local = self._local.get(parsed_topic.kind.message)
        if local is not None and local[0] is delivery.payload:
            return self._local.pop(parsed_topic.kind.message)[1]
        return super()._decode(parsed_topic, delivery)

    def _dispatch(self, change: Change) -> None:
        eviction = change.found if change.parsed_topic.kind is topics.EVICTION else None
        if eviction and _identify(eviction.message) in self._former_evictions:
            self._discard(change.parsed_topic.node, change.topic)
            return

        if change.parsed_topic.kind is topics.OBSERVATION:
            self._drop_workloads(change)
        elif change.parsed_topic.kind is topics.DISK and change.found is not None:
            inventory = change.found.message
            totals = tuple(structs.replace(disk, items=()) for disk in inventory.file_systems)
            self._abridge(change.found, structs.replace(inventory, file_systems=totals))
        super()._dispatch(change)
        self._on_change(change)

    def _drop_workloads(self, change: Change) -> None:
        node, found = change.parsed_topic.node, change.found
        if found is None:
            self.workload_counts.pop(node, None)
            self._listings.pop(node, None)
        elif found.message.pods is not None:
            self.workload_counts[node] = len(found.message.pods)
            self._listings[node] = found.payload
            self._abridge(found, structs.replace(found.message, pods=None))

    def _abridge(self, entry: CacheEntry[Any], summary: object) -> None:
        """Replace a cached message with a smaller `summary`. The entry keeps the full payload."""
        self._nodes[entry.parsed_topic.node][entry.topic] = replace(entry, message=summary)


def _identify(eviction: Eviction) -> tuple[str, datetime | None]:
    """Return an Eviction's UID and end time. The UID alone is reused after a cancellation."""
    return eviction.metadata.uid, end_time(eviction.status)
