"""Connect a responder to the broker and keep it registered.

The retained Registration doubles as the responder's online status. Its MQTT last will marks the
responder as lost, so the controller can activate the next one. A connection has only one last will,
so each responder opens one connection per node.

A responder can run standalone, or embedded in evictd's responder worker. In a handover, a
standalone process waits until the embedded one with its name is idle. An epoch is a number that
grows with each start, and shows which of two processes is newer.
"""

import asyncio
import signal
import sys
import time
from collections.abc import AsyncIterator, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import partial
from typing import Any

import anyio
import msgspec
import structlog

from evictd.bus import Delivery, RetainedSnapshot, Router
from evictd.bus.address import Address, parse_address
from evictd.bus.mqtt import MqttLink
from evictd.bus.presence import Presence, ProcessIdentity
from evictd.bus.revision_counter import Epoch, first_epoch
from evictd.client import Cache, connect
from evictd.client.cache import ALL_NODES
from evictd.core import structs
from evictd.core.errors import EvictdError, PeerError
from evictd.core.protocol.constants import ONLINE_STATUSES
from evictd.responder.api import Responder
from evictd.responder.handler_runner import ResponderRunner
from evictd.rules.eviction_requests.responders import DEFAULT_DEADLINE_SECONDS, active_responder
from evictd.system import logs
from evictd.system.clock import SystemClock
from evictd.system.concurrency import DECODE_ERRORS, leaf_exceptions
from evictd_schemas import Registration, WorkerStatus, topics
from evictd_schemas.topics import Role

NODES_MAX = 100
"""Maximum number of nodes served, with one connection each. Further nodes are logged and
skipped.
"""

DISCONNECT_TIMEOUT_SECONDS = 8.0
"""Handlers are cancelled after this long without the broker, because the controller replaces a lost
responder with the next one after 10 s.
"""

TAKEOVER_DELAY_SECONDS = 3.0
"""Time allowed for a replaced process to cancel its handlers. It usually needs about 1 s."""

HANDOVER_CONNECT_SECONDS = 3.0
"""If the broker does not answer in this time, the responder starts without a handover."""

POLL_SECONDS = 0.2

log = structlog.get_logger(__name__)


class NumberedRegistration(Registration, frozen=True, kw_only=True, rename="camel"):
    """A Registration made unique by a counter that other subscribers ignore.

    When the broker echoes this exact payload, all retained messages have been delivered.
    """

    lists: int = 0


@dataclass(frozen=True, kw_only=True)
class ResponderIdentity(ProcessIdentity):
    """Identifies one responder process on one node. Of two with the same name, the older exits."""

    responder: Responder

    @property
    def topic(self) -> str:
        return topics.REGISTRATION.at(self.node, **topics.levels(self.responder.name))

    @property
    def client_id(self) -> str:
        return f"evictd-{self.node}-{self.responder.name}"

    @property
    def peer_topics(self) -> tuple[str, ...]:
        return (self.topic,)

    def read(self, payload: bytes) -> WorkerStatus | None:
        """Decode a responder's registration into its status and process and connection counters.

        These show which of two processes with the same responder name is newer. Return None if the
        payload is invalid.
        """
        try:
            registration = msgspec.json.decode(payload, type=Registration)
        except DECODE_ERRORS:
            return None
        return WorkerStatus(
            worker=self.responder.name,
            status=registration.status,
            epoch=registration.epoch,
            connection=registration.connection,
        )


class ResponderPresence(Presence):
    """Maintains a responder's Registration across reconnects."""

    embedded = False
    serves_natively = False

    def __init__(self, identity: ResponderIdentity, epoch: Epoch) -> None:
        super().__init__(identity, epoch)
        self.responder = identity.responder
        self.replaces_live_process = False
        """True if another process was online under the same name at startup and is now exiting."""
        self.is_connected = False
        """True while the responder is connected to the broker and handles Evictions."""

    def take_over(self, statuses: Iterable[WorkerStatus]) -> None:
        """Claim the responder's name from earlier processes, noting whether one is still online."""
        previous = tuple(statuses)
        self.replaces_live_process = any(status.status in ONLINE_STATUSES for status in previous)
        super().take_over(previous)

    def _encode(self, status: str) -> bytes:
        registration = self.responder.registration(
            status, epoch=self.epoch.epoch, connection=self.connection
        )
        registration = structs.replace(
            registration, embedded=self.embedded, serves_natively=self.serves_natively
        )
        fields: dict[str, Any] = structs.asdict(registration)
        return msgspec.json.encode(NumberedRegistration(**fields, lists=self._snapshot_count))


def run(responder: Responder, broker: str | Address, node: str = ALL_NODES) -> None:
    """Serve a responder as a standalone program until SIGTERM or SIGINT, logging to stderr.

    On an `EvictdError`, exits with that error's code: 9 if a newer process has taken over.
    """
    try:
        anyio.run(serve_until_signal, (responder,), broker, node)
    except EvictdError as error:
        sys.stderr.write(f"{responder.name}: {error}\n")
        sys.exit(error.exit_code)


async def serve(responder: Responder, broker: str | Address, node: str = ALL_NODES) -> None:
    """Register the responder and handle its Evictions until cancelled, reconnecting as needed.

    `node` is a node name, or `+` for every node that appears on the broker.

    Raises `InputError` for an invalid address, and `Replaced` when a newer process registers under
    the same name.
    """
    address = parse_address(broker) if isinstance(broker, str) else broker
    with _unwrap_errors():
        if node == ALL_NODES:
            await _serve_all_nodes(responder, address)
        else:
            await _serve_node(responder, address, node)


async def serve_until_signal(
    responders: Sequence[Responder], broker: str | Address, node: str = ALL_NODES
) -> None:
    """Serve several responders until SIGTERM or SIGINT. Raises the same errors as `serve`."""
    logs.configure(worker=" ".join(responder.name for responder in responders), node=node)
    with _unwrap_errors():
        async with anyio.create_task_group() as tasks:
            for responder in responders:
                tasks.start_soon(_serve_after_handover, responder, broker, node)
            with anyio.open_signal_receiver(signal.SIGTERM, signal.SIGINT) as signals:
                async for _ in signals:
                    tasks.cancel_scope.cancel()
                    return


async def _serve_after_handover(responder: Responder, broker: str | Address, node: str) -> None:
    """Start a standalone responder once the copy inside the evictd worker is idle.

    Taking over earlier would run the handler twice for the same Eviction.
    """
    with suppress(PeerError), anyio.move_on_after(DEFAULT_DEADLINE_SECONDS):
        async with connect(broker, node, seconds=HANDOVER_CONNECT_SECONDS) as cache:
            if _is_active_in_worker(cache, responder.name):
                log.info(
                    "waiting for the embedded responder to finish before taking over",
                    responder=responder.name,
                )
            while _is_active_in_worker(cache, responder.name):  # noqa: ASYNC110 - polls a local cache
                await anyio.sleep(POLL_SECONDS)
    await serve(responder, broker, node)


def _is_active_in_worker(cache: Cache, name: str) -> bool:
    for eviction in cache.objects(topics.EVICTION):
        current = active_responder(eviction.message.status.target_responders)
        if current is not None and current.name == name:
            holder = cache.get(
                topics.REGISTRATION, eviction.parsed_topic.node, **topics.levels(name)
            )
            if holder is not None and holder.embedded and holder.status in ONLINE_STATUSES:
                return True
    return False


async def _serve_node(responder: Responder, address: Address, node: str) -> None:
    identity = ResponderIdentity(
        node=node,
        worker=Role.ANY_RESPONDER.value,
        roles=(),
        start_time=datetime.now(UTC),
        responder=responder,
    )
    epoch = _new_epoch()
    await serve_registered(ResponderPresence(identity, epoch), address, epoch)


def _new_epoch() -> Epoch:
    return Epoch(first_epoch(int(time.time() * 1000)))


async def serve_registered(
    presence: ResponderPresence, address: Address, report_epoch: Epoch | None = None
) -> None:
    """Connect a responder to the broker and handle one node's Evictions.

    Runs until cancelled or until another process takes over the responder's name. `report_epoch`
    orders progress reports across restarts; by default it is independent of the registration's
    epoch.
    """
    router = Router()
    epoch = report_epoch or _new_epoch()
    node = presence.identity.node
    runner = ResponderRunner(presence.responder, node, router, SystemClock(), epoch, linked=True)
    link = MqttLink(router, address, presence, filters=runner.filters)
    async with anyio.create_task_group() as tasks:
        await tasks.start(runner.run)
        tasks.start_soon(_monitor_connection, link, presence, runner)
        tasks.start_soon(link.run)


async def _monitor_connection(
    link: MqttLink, presence: ResponderPresence, runner: ResponderRunner
) -> None:
    """Notify the runner when the broker connection times out and when it recovers.

    The first notification is delayed so that a replaced process can cancel its handlers.
    """
    await link.connected.wait()
    if presence.replaces_live_process:
        await anyio.sleep(TAKEOVER_DELAY_SECONDS)

    last_connected_seconds = anyio.current_time()
    while True:
        now_seconds = anyio.current_time()
        presence.is_connected = link.connected.is_set() and not link.stalled
        if presence.is_connected:
            last_connected_seconds = now_seconds
            runner.set_broker_reachable(reachable=True)
        elif now_seconds - last_connected_seconds > DISCONNECT_TIMEOUT_SECONDS:
            runner.set_broker_reachable(reachable=False)
        await anyio.sleep(POLL_SECONDS)


async def _serve_all_nodes(responder: Responder, address: Address) -> None:
    router = Router()
    nodes = _NodeDiscovery()
    link = MqttLink(router, address, filters=nodes.filters)
    router.attach(nodes)
    async with anyio.create_task_group() as tasks:
        tasks.start_soon(link.run)
        async for node in nodes.discover():
            tasks.start_soon(partial(_serve_node, responder, address, node))


class _NodeDiscovery:
    """A bus listener that discovers node names from the topics of incoming messages."""

    def __init__(self) -> None:
        self._known: set[str] = set()
        self._new: asyncio.Queue[str] = asyncio.Queue(NODES_MAX)

    @property
    def filters(self) -> Sequence[str]:
        """Topic filters for small retained messages, at least one of which exists on every node."""
        return tuple(
            kind.everywhere() for kind in (topics.WORKER, topics.PRESSURE, topics.EVICTION)
        )

    def deliver(self, delivery: Delivery) -> None:
        """Take the node name from an MQTT message's topic and queue it if it is new."""
        parsed_topic = topics.parse(delivery.topic)
        if parsed_topic is None or parsed_topic.node in self._known or not delivery.payload:
            return
        if len(self._known) >= NODES_MAX:
            log.warning("node limit reached; not serving this node", node=parsed_topic.node)
            return
        self._known.add(parsed_topic.node)
        self._new.put_nowait(parsed_topic.node)

    def on_snapshot(self, listing: RetainedSnapshot) -> None:
        """Do nothing: every retained message has already passed through `deliver`."""

    async def discover(self) -> AsyncIterator[str]:
        """Yield each node name once, as it is discovered."""
        while True:
            yield await self._new.get()


@contextmanager
def _unwrap_errors() -> Iterator[None]:
    """Re-raise the first `EvictdError` of an exception group on its own."""
    try:
        yield
    except BaseExceptionGroup as group:
        known = (leaf for leaf in leaf_exceptions(group) if isinstance(leaf, EvictdError))
        if (first := next(known, None)) is not None:
            raise first from None
        raise
