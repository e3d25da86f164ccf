"""Queue received messages so that a flood on some topics does not delay the others.

A broker sends a client's messages in one sequence. To reach an urgent message behind a flood, the
process moves that sequence into this queue without decoding it, and then serves each flow (a class
of topics) in turn. Messages on one topic always stay in order. So do requests and reports, except
that those of the evictor and the built-in responder can overtake the others.
"""

import asyncio
import time
from collections import deque
from collections.abc import Callable, Iterable

from evictd.bus.limits import ENTRY_BYTES
from evictd.bus.router import Delivery
from evictd.core.protocol.constants import PRESSURE_REQUESTERS
from evictd_schemas import topics
from evictd_schemas.values.eviction import DEFAULT_RESPONDER

CONGESTED_LENGTH = 100
"""A queue of up to this many messages is served in order of arrival."""
BYTES_MAX = 16 << 20
"""Beyond this size, further messages wait at the broker."""
SLICE_SECONDS = 0.001
"""How long messages are handled before other tasks get to run."""

_KINDS = frozenset(kind.levels[0] for kind in topics.TOPICS)
_LATEST_ONLY = (topics.OBSERVATION.path, topics.PRESSURE.path)
"""Flows in which each message supersedes the earlier ones."""
_PRESSURE_PREFIXES = tuple(f"{requester}/" for requester in PRESSURE_REQUESTERS)
_REQUESTS_AND_REPORTS = "requests and reports"
_PRESSURE_REQUESTS = "pressure requests"
_BUILTIN_REPORTS = "built-in responder"
_OVERTAKING = (_PRESSURE_REQUESTS, _BUILTIN_REPORTS)


class ReceiveQueue:
    """A fair queue for the topics of `node`. All other topics share one flow."""

    def __init__(self, node: str | None = None) -> None:
        self._prefix = None if node is None else f"{topics.ROOT}/{node}/"
        self._flows: dict[str, deque[tuple[int, Delivery]]] = {}
        """Each flow's messages with their arrival numbers. The first flow has the next turn."""
        self._length = 0
        self._bytes = 0
        self._received = 0
        self._filled = asyncio.Event()
        self._retained_count = 0
        """Number of queued messages that belong to a retained message snapshot."""

    @property
    def is_full(self) -> bool:
        return self._bytes >= BYTES_MAX

    def put(self, delivery: Delivery) -> None:
        name = self._classify(delivery.topic)
        flow = self._flows.setdefault(name, deque())
        if name in _LATEST_ONLY and len(flow) >= CONGESTED_LENGTH:
            self._count(flow.popleft()[1], -1)
        self._received += 1
        flow.append((self._received, delivery))
        self._count(delivery, 1)
        self._filled.set()

    def take(self) -> Delivery:
        """Remove the next message. The queue must not be empty."""
        name = self._select_flow()

        flow = self._flows.pop(name)
        _, delivery = flow.popleft()
        if flow:
            self._flows[name] = flow  # Reinserting it gives it the last turn.
        self._count(delivery, -1)
        return delivery

    async def serve(self, handle: Callable[[Delivery], None]) -> None:
        """Pass messages to `handle` until cancelled."""
        while True:
            if not self._length:
                await self._filled.wait()
            # While a flood is still arriving, the time is better spent on reading to its end.
            is_flooded = self._filled.is_set() and self._is_congested() and not self.is_full
            self._filled.clear()
            deadline = time.monotonic() + SLICE_SECONDS
            for _ in range(len(self._flows) if is_flooded else self._length):
                handle(self.take())
                if time.monotonic() >= deadline:
                    break
            if self._length:
                await asyncio.sleep(SLICE_SECONDS if is_flooded else 0)

    def _select_flow(self) -> str:
        """Return the flow to serve: in order of arrival, or in turn if the queue is congested."""
        next_in_turn = next(iter(self._flows))
        if not self._is_congested():
            return self._find_oldest(self._flows)
        if next_in_turn == _REQUESTS_AND_REPORTS:
            # These must not overtake the messages of the evictor or the built-in responder.
            return self._find_oldest(self._flows.keys() & {next_in_turn, *_OVERTAKING})
        return next_in_turn

    def _find_oldest(self, names: Iterable[str]) -> str:
        """Return the flow whose next message arrived first."""
        return min(names, key=lambda name: self._flows[name][0][0])

    def _is_congested(self) -> bool:
        """Return whether to serve the flows in turn.

        Never during a snapshot of retained messages, whose end marker must not overtake them.
        """
        is_long = self._length > CONGESTED_LENGTH or self.is_full
        return is_long and self._prefix is not None and not self._retained_count

    def _count(self, delivery: Delivery, sign: int) -> None:
        """Add a message to the totals (`sign` is 1), or subtract it (`sign` is -1)."""
        self._length += sign
        self._bytes += sign * (ENTRY_BYTES + len(delivery.topic) + len(delivery.payload))
        self._retained_count += sign * delivery.is_retained

    def _classify(self, topic: str) -> str:
        if self._prefix is None or not topic.startswith(self._prefix):
            return "other"
        kind, _, rest = topic.removeprefix(self._prefix).partition("/")
        if rest.startswith(_PRESSURE_PREFIXES):
            return _PRESSURE_REQUESTS
        if rest.endswith(DEFAULT_RESPONDER):
            return _BUILTIN_REPORTS
        if "/responders/" in rest or kind == topics.REQUEST.levels[0]:
            return _REQUESTS_AND_REPORTS
        return kind if kind in _KINDS else "other"
