"""Send node changes and events to clients as Server-Sent Events.

Changes are collected into batches, and each batch is encoded once for all clients. A client that
falls behind is disconnected, and catches up when it reconnects.
"""

import asyncio
import socket
import time
from collections import deque
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime
from http import HTTPStatus

import anyio
import msgspec
from aiohttp import web

from evictd.client import Change
from evictd.interfaces.gateway.models import NodeList
from evictd.interfaces.gateway.node_history import EVENT_BYTES_MAX, build_node_event
from evictd.interfaces.gateway.routing import ApiError, Call, Route
from evictd.interfaces.gateway.state import GatewayState
from evictd.interfaces.views.health.node_health import explain_unreachable
from evictd_schemas import topics

MEDIA_TYPE = "text/event-stream"
STREAMS_MAX = 64
BATCH_SECONDS = 0.5
KEEPALIVE_SECONDS = 4.0
BACKLOG_MAX = 20
"""Number of batches that may wait for one client."""
STALL_SECONDS = 30.0
"""A stream is closed once its client has accepted no data for this long."""
RESERVED_SECONDS = 30.0
"""After this long, a stream gives up its slot if a new one finds none free."""
EVENTS_MAX = 500
"""Number of events kept for the next batch and for clients that reconnect."""


@dataclass(frozen=True)
class _Client:
    """The batches that wait for one stream, and the monotonic time at which it was opened."""

    queue: asyncio.Queue[bytes] = field(default_factory=lambda: asyncio.Queue(BACKLOG_MAX))
    opened_seconds: float = field(default_factory=time.monotonic)


class Stream:
    """The open streams, and the changes that they have not been sent yet."""

    def __init__(self, state: GatewayState) -> None:
        self._state = state
        self._clients: dict[asyncio.Transport, _Client] = {}
        self._changed: set[str] = set()
        self._unreachable: set[str] = set()
        self._wake = asyncio.Event()
        self._events: deque[tuple[int, bytes]] = deque(maxlen=EVENTS_MAX)
        self._last_id = self._sent_id = time.time_ns() // 1_000  # increases across restarts
        self.route = Route("GET", "/api/v1/stream", self.stream_changes, MEDIA_TYPE)
        state.subscribe(self._handle_change)

    def is_streaming(self, transport: asyncio.Transport) -> bool:
        return transport in self._clients

    async def stream_changes(self, call: Call) -> web.StreamResponse:
        """Stream Server-Sent Events.

        `nodes` carries a NodeList, first of all nodes and then of those that changed, at least
        every 5 s. `event` carries a NodeEvent; send `Last-Event-ID` to receive missed ones.
        """
        request, transport = call.request, call.request.transport
        last_id = request.headers.get("Last-Event-ID") or str(self._sent_id)
        if not (last_id.isdecimal() and len(last_id) <= 20):
            raise ApiError(HTTPStatus.BAD_REQUEST, "expected the `id` of an event", "Last-Event-ID")
        response = web.StreamResponse(
            headers={"Content-Type": MEDIA_TYPE, "X-Accel-Buffering": "no"}
        )
        if transport is None or request.method == "HEAD":
            return response
        self._free_slot()
        _close_when_stalled(transport)

        # The client joins first, so that the batches have what changes while the nodes are listed.
        missed_events = self._join_events(int(last_id))
        client = self._clients[transport] = _Client()
        self._wake.set()
        try:
            first = _encode_nodes(await self._state.list_nodes()) + missed_events
            with suppress(ConnectionError, TimeoutError):
                await response.prepare(request)
                await response.write(first)
                while True:
                    await response.write(await client.queue.get())
        finally:
            self._clients.pop(transport, None)
        return response

    def _free_slot(self) -> None:
        """At the limit of streams, close the oldest one. Raises `ApiError` if even that is new.

        The oldest is closed without knowing whether it is still read: a client that has stopped
        reading is noticed only when its receive buffer is full, which takes an hour or more on a
        quiet node. A client that was still reading simply reconnects.
        """
        if len(self._clients) < STREAMS_MAX:
            return
        transport, oldest = next(iter(self._clients.items()))
        if time.monotonic() - oldest.opened_seconds < RESERVED_SECONDS:
            message = (
                f"{STREAMS_MAX} streams are open; close one or retry in {RESERVED_SECONDS:g} s"
            )
            raise ApiError(HTTPStatus.TOO_MANY_REQUESTS, message)
        del self._clients[transport]
        transport.abort()

    async def run(self) -> None:
        """Send batches until cancelled. Without clients, this never wakes up."""
        next_scan = 0.0
        while True:
            with anyio.move_on_after(KEEPALIVE_SECONDS if self._clients else None):
                await self._wake.wait()
            self._wake.clear()
            if anyio.current_time() >= next_scan:
                next_scan = anyio.current_time() + KEEPALIVE_SECONDS
                self._find_silent_nodes()
            await self._send_batch()
            await asyncio.sleep(BATCH_SECONDS)

    def _handle_change(self, change: Change) -> None:
        node = change.parsed_topic.node
        if change.parsed_topic.kind is topics.EVENT and change.found is not None:
            data = msgspec.json.encode(build_node_event(node, change.topic, change.found.message))
            if len(data) <= EVENT_BYTES_MAX:
                self._last_id += 1
                frame = b"event: event\nid: %d\ndata: %b\n\n" % (self._last_id, data)
                self._events.append((self._last_id, frame))
        if not self._clients:
            self._sent_id = self._last_id
            return
        if node in self._state.nodes or change.found is None:
            self._changed.add(node)
        self._wake.set()

    def _find_silent_nodes(self) -> None:
        """Mark nodes that have become unreachable as changed, since silence causes no message."""
        state, now = self._state, datetime.now(UTC)
        unreachable = {node for node in state.nodes if explain_unreachable(state.cache, node, now)}
        self._changed |= unreachable - self._unreachable
        self._unreachable = unreachable

    async def _send_batch(self) -> None:
        changed, self._changed = self._changed, set()
        nodes = await self._state.list_nodes(changed)

        previous_id, self._sent_id = self._sent_id, self._last_id
        batch = _encode_nodes(nodes) + self._join_events(previous_id)
        for transport, client in self._clients.items():
            if client.queue.full():
                transport.abort()
            else:
                client.queue.put_nowait(batch)

    def _join_events(self, after_id: int) -> bytes:
        return b"".join(
            frame for number, frame in self._events if after_id < number <= self._sent_id
        )


def _close_when_stalled(transport: asyncio.Transport) -> None:
    """Make the kernel end the connection if the client stops accepting data or disappears.

    A quiet node would take hours to fill the send buffer, so no write would block before then.
    """
    transport.get_extra_info("socket").setsockopt(
        socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, int(STALL_SECONDS * 1000)
    )


def _encode_nodes(nodes: NodeList) -> bytes:
    return b"event: nodes\ndata: %b\n\n" % msgspec.json.encode(nodes)
