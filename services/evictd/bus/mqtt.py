"""Connect the in-memory router to an MQTT broker, and reconnect when the connection fails.

On each connection, `MqttLink` subscribes, receives the snapshot of retained messages and then
forwards messages in both directions. MQTT does not signal the end of that snapshot, so the link
publishes a unique status message (the marker) and waits for the broker to send it back. Some
brokers deliver retained messages asynchronously, so it then waits until they stop arriving.

`retained_message_sync` handles received messages and the send queue.

A link with a `Presence` belongs to a worker process, and publishes its status. A link without one
is a reader, such as a command's. Peers are other processes with the same node and role, of which
the one with the highest epoch (a number that grows with each start) replaces the others.
"""

import asyncio
import random
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from uuid import uuid4

import anyio
import structlog
from aiomqtt import Client, MqttError, Will
from aiomqtt.exceptions import MqttConnectError

from evictd.bus.address import Address
from evictd.bus.bridge_reconnect import BridgeReconnect, list_bridge_filters
from evictd.bus.broker.acl import BROKER_VERSION_TOPIC
from evictd.bus.client import (
    CONNECT_SECONDS,
    QUIET_SECONDS,
    SubscriptionRefusedError,
    connect,
    get_socket,
    ping,
    receive,
    subscribe,
    wait_for_snapshot,
    wait_until_quiet,
)
from evictd.bus.presence import NodeTaken, Presence, ProcessIdentity, Replaced, name_connection
from evictd.bus.read_pause import ReadPause
from evictd.bus.receive_queue import ReceiveQueue
from evictd.bus.retained_loss_detection import Revision, RevisionLedger
from evictd.bus.retained_message_sync import (
    ConflictHandler,
    EditHandler,
    Intake,
    Outbox,
    Outgoing,
    UrgencyTest,
    ValidationHandler,
)
from evictd.bus.router import Delivery, Router
from evictd.bus.sender import Sender
from evictd.core.backoff import BackOff
from evictd.core.errors import EvictdError, PeerError
from evictd.system.concurrency import cancel_and_wait, leaf_exceptions, seconds_until_tick
from evictd.system.logs import is_startup_quiet
from evictd_schemas import WorkerStatus
from evictd_schemas.topics import ALL, OBSERVATION, REQUEST, ROOT, WORKERS, Role, matches
from evictd_schemas.values.worker_status import PresenceStatus

MARKER_QUIET_SECONDS = 0.15
"""The pause to await after the marker, which can overtake retained messages on EMQX and HiveMQ."""
MARKER_RETRY_SECONDS = 1.0
"""A broker drops the marker if the retained messages have filled its queue for this client."""
REFETCH_TOPICS_MAX = 16
"""Topics fetched at a time, few enough to fit in the broker's queue even at 1 MiB each."""
ALL_REQUESTS = REQUEST.everywhere().removeprefix(f"{ROOT}/+")

RECOVERY_SECONDS = 1.0
"""The time that the workers get to apply a snapshot."""
PUBLISH_SECONDS = 60.0
"""Publish timeout. Longer than the keepalive, so that the keepalive detects dead connections."""
SNAPSHOT_TIMEOUT_SECONDS = 30.0
"""Reconnect if the end of the retained message snapshot is not confirmed within this time."""
DOWNLOAD_SECONDS_MAX = 60.0
"""How much longer a command waits for the retained messages if the broker keeps sending."""
PING_INTERVAL_SECONDS = 2.0
STALL_SECONDS = 3.0
"""The broker is reported as unresponsive if a ping takes this long, so within 5 s of a stall."""
STATUS_SECONDS = 30.0
"""Interval for republishing the worker status with fresh statistics."""
DISCONNECT_TIMEOUT_SECONDS = 2.0
"""Time allowed at shutdown to send queued messages and the final status."""

log = structlog.get_logger(__name__)


async def fetch_peer_statuses(address: Address, identity: ProcessIdentity) -> list[WorkerStatus]:
    """Fetch the retained statuses of processes with the same node and role as this one.

    Uses a random client ID. The fixed ID would disconnect a running peer, and its MQTT will would
    then make it look offline.
    """
    statuses = []

    async def read(client: Client) -> None:
        async for message in client.messages:
            if isinstance(message.payload, bytes | bytearray):
                status = identity.read(bytes(message.payload))
                statuses.extend([] if status is None else [status])

    async with connect(address, f"{identity.client_id}-{uuid4().hex[:8]}") as client:
        await subscribe(client, identity.peer_topics, no_local=True)
        reading = asyncio.ensure_future(read(client))
        await anyio.sleep(QUIET_SECONDS)
        await cancel_and_wait(reading)
    return statuses


class MqttLink:
    """Forwards messages between a router and an MQTT broker while `run` is running.

    Without `presence`, the link acts as a reader and publishes no status. `on_conflict` is called
    when another client publishes a higher revision on a topic this process owns, and `validate`
    reports errors in such clients' messages. `report_edit` answers a changed copy of this process's
    message. `known` holds the revisions that the broker acknowledged before the last restart.
    """

    def __init__(
        self,
        router: Router,
        address: Address,
        presence: Presence | None = None,
        *,
        filters: Sequence[str] = (),
        known: Mapping[str, Revision] | None = None,
        on_conflict: ConflictHandler = lambda _topic, _revision: True,
        validate: ValidationHandler = lambda _delivery: None,
        report_edit: EditHandler = lambda _topic: None,
        is_urgent: UrgencyTest = lambda _topic, _payload: False,
        quiet_seconds: float = QUIET_SECONDS,
    ) -> None:
        self._quiet_seconds = quiet_seconds
        """The pause after which a reader assumes that it has all retained messages."""
        self._router = router
        self._address = address
        self._presence = presence
        self._filters: dict[str, None] = {}
        self._resubscribe = asyncio.Event()
        self._stop = asyncio.Event()
        self._has_taken_over = presence is None
        self._fatal_error: EvictdError | None = None
        self._received_at = 0.0
        self._asks_for_version = True
        self._mosquitto_answered = asyncio.Event()
        self.read_pause = ReadPause(None)
        """Pauses reading from the current connection."""
        self.on_synced: Callable[[str], None] = lambda _connection: None
        self.outbox = Outbox(is_urgent)
        self.ledger = RevisionLedger(known)
        self.intake = Intake(
            router,
            self.ledger,
            self.outbox,
            presence,
            on_conflict,
            validate=validate,
            report_edit=report_edit,
        )
        self.connected = asyncio.Event()
        """Set while the link is connected and has received all retained messages."""
        self.problem = ""
        """Why the last connection failed; empty while connected."""
        self.refused = False
        """The last connection ended because the broker refused a subscription."""
        self.login_refused = False
        """The broker answered the last connection attempt with a failure code."""
        self.stalled = False
        """True while the connection is open but the broker is not responding."""
        self.answer_seconds = 0.0
        """The most recent round-trip time to the broker."""
        self.interested(filters)
        if presence is not None and presence.identity.worker in (ALL, *WORKERS):
            self.interested(list_bridge_filters(presence.identity))
        router.attach_link(self)

    def outgoing(self, topic: str, payload: bytes, *, retain: bool) -> None:
        self.outbox.put(topic, payload, retain=retain)

    def interested(self, filters: Sequence[str]) -> None:
        """Add topic filters, and have the connection subscribe to them."""
        # The link already subscribes to its own status. Doing so again would set that
        # subscription's No Local option (MQTT 5, section 3.8.4), and the marker would not return.
        own_status = None if self._presence is None else self._presence.identity.topic
        self._filters.update(dict.fromkeys(name for name in filters if name != own_status))
        self._resubscribe.set()

    def republish_status(self) -> None:
        """Republish this process's status immediately."""
        self.intake.status_outdated.set()

    @asynccontextmanager
    async def running(self, silence_seconds: float) -> AsyncIterator[None]:
        """Run the link during a block, which begins when the retained messages have arrived.

        That takes longer the more nodes there are, so the timeout applies to the broker's silence.
        Raises `PeerError` if the broker cannot be used, or sends nothing for `silence_seconds`.
        An error of `run` ends the block, and is raised.
        """
        task = asyncio.create_task(self.run())
        try:
            with anyio.CancelScope() as block:
                task.add_done_callback(lambda _task: block.cancel())
                await self._wait_until_connected(silence_seconds)
                yield
        finally:
            self.stop()
            await asyncio.wait([task])
        task.result()

    async def _wait_until_connected(self, silence_seconds: float) -> None:
        async def give_up_after_silence(scope: anyio.CancelScope) -> None:
            await wait_until_quiet(lambda: self._received_at, silence_seconds)
            scope.cancel()

        with anyio.move_on_after(silence_seconds + DOWNLOAD_SECONDS_MAX) as download:
            async with anyio.create_task_group() as tasks:
                tasks.start_soon(give_up_after_silence, tasks.cancel_scope)
                await self.connected.wait()
                tasks.cancel_scope.cancel()
        if self.connected.is_set():
            return

        url, reason = self._address.url, self.problem or "no response"
        if download.cancelled_caught:
            raise PeerError(f"{url} sends messages faster than they can be read; select one node")
        if self.login_refused:
            user = self._address.username
            login = f"as {user}" if user else "without a user name"
            raise PeerError(f"cannot log in to {url} {login}: {reason}")
        summary = "cannot read from" if self.refused else "no broker at"
        raise PeerError(f"{summary} {url}: {reason}")

    def stop(self) -> None:
        """Request a clean shutdown: send queued messages, publish `disconnected` and disconnect."""
        self._stop.set()

    async def run(self) -> None:
        """Keep the broker connection open, reconnecting as needed, until `stop` is called.

        Raises `Replaced` if a newer evictd process takes over, and `NodeTaken` if another host uses
        this node name.
        """
        async with anyio.create_task_group() as group:
            group.start_soon(self._stay_connected, group.cancel_scope)
            try:
                await anyio.sleep_forever()
            finally:
                self._stop.set()
        if self._fatal_error is not None:
            raise self._fatal_error

    async def _stay_connected(self, scope: anyio.CancelScope) -> None:
        """Reconnect with backoff until stopped.

        Shielded from cancellation, which would leak aiomqtt's task and leave the status at `ready`.
        """
        with anyio.CancelScope(shield=True):
            back_off = BackOff()
            while not self._stop.is_set():
                started = asyncio.get_running_loop().time()
                try:
                    await self._connect_once()
                except NodeTaken as error:
                    self._fatal_error = error
                    break
                uptime_seconds = asyncio.get_running_loop().time() - started
                if uptime_seconds >= CONNECT_SECONDS:
                    # A slow broker may be thrashing with this host. Its timeouts pace the attempts.
                    back_off = BackOff()
                pause_seconds = back_off.pause_seconds()
                await self._wait(random.SystemRandom().uniform(0, pause_seconds))
        if self.intake.replaced.is_set():
            self._fatal_error = Replaced(
                "exiting because a newer process with the same role serves this node"
            )
        scope.cancel()

    async def _wait(self, seconds: float) -> None:
        with anyio.move_on_after(seconds):
            await self._stop.wait()

    async def _connect_once(self) -> None:
        try:
            if not await self._check_replaced():
                await self._run_connection()
        except* MqttError as error:
            reasons = "; ".join(str(reason) for reason in leaf_exceptions(error))
            self.problem = reasons
            self.refused = error.subgroup(SubscriptionRefusedError) is not None
            self.login_refused = error.subgroup(MqttConnectError) is not None
            summary = "subscription refused" if self.refused else "broker connection failed"
            log.warning(summary, broker=self._address.url, reason=reasons)
        finally:
            self.connected.clear()

    async def _check_replaced(self) -> bool:
        """Return whether a newer process has taken over. The first call takes over from older ones.

        Runs before connecting with the fixed client ID, which would disconnect the process that
        uses it.
        """
        if self._presence is None:
            return False
        statuses = await fetch_peer_statuses(self._address, self._presence.identity)
        if not self._has_taken_over:
            self._presence.take_over(statuses)
            self._has_taken_over = True
        elif any(status.epoch > self._presence.epoch.epoch for status in statuses):
            self.intake.replaced.set()
            self._stop.set()
        return self.intake.replaced.is_set()

    async def _run_connection(self) -> None:
        self.intake.connect()
        async with connect(self._address, *self._identity()) as client:
            self.read_pause = ReadPause(get_socket(client))
            async with anyio.create_task_group() as tasks:
                tasks.start_soon(self._receive, client)
                tasks.start_soon(self._run_session, client, tasks)
                tasks.start_soon(self._end_when_replaced)
                await self._stop.wait()
                tasks.cancel_scope.cancel()
            if not self.intake.replaced.is_set():
                await self._shut_down(client)

    def _identity(self) -> tuple[str, Will | None]:
        if self._presence is None:
            return f"evictd-reader-{uuid4().hex[:12]}", None
        self._presence.connect()
        identity = self._presence.identity
        return identity.client_id, Will(identity.topic, self._presence.will(), qos=1, retain=True)

    async def _receive(self, client: Client) -> None:
        def handle(message: Delivery) -> None:
            self._received_at = asyncio.get_running_loop().time()
            if message.topic != BROKER_VERSION_TOPIC:
                self.intake.take(message.topic, message.payload, is_retained=message.is_retained)
            elif message.payload.startswith(b"mosquitto"):
                self._mosquitto_answered.set()

        if self._presence is None:
            await receive(client, ReceiveQueue(), handle)
            return
        identity = self._presence.identity
        bridge = BridgeReconnect(identity, self.outbox, handle, self._router)

        def take(message: Delivery) -> None:
            # Any sample of this host may begin an eviction, in which the gateway has no part.
            if identity.worker == Role.GATEWAY and message.topic == OBSERVATION.at(identity.node):
                self.read_pause.begin()
            bridge.take(message)

        async with anyio.create_task_group() as tasks:
            tasks.start_soon(receive, client, ReceiveQueue(identity.node), take)
            await self.connected.wait()
            await bridge.run()

    async def _end_when_replaced(self) -> None:
        await self.intake.replaced.wait()
        self._stop.set()

    async def _run_session(self, client: Client, tasks: anyio.abc.TaskGroup) -> None:
        """Load the snapshot, start sending, and load a new snapshot whenever filters are added."""
        if self._presence is not None:
            await subscribe(client, self._presence.identity.peer_topics[:1], no_local=False)
            await self._wait_for_own_status()
        await self._load_snapshot(client, PresenceStatus.INIT)
        await self._announce(client, PresenceStatus.READY)
        self.connected.set()
        if self.problem or not is_startup_quiet():
            log.info("connected", broker=self._address.url)
        self.problem = ""

        sender = Sender(client, self.outbox, self._record_sent)
        tasks.start_soon(sender.run)
        tasks.start_soon(self._ping_broker, client, sender)
        tasks.start_soon(self._refresh_status, client)
        tasks.start_soon(self._report_synced)
        while True:
            await self._resubscribe.wait()
            await self._load_snapshot(client, PresenceStatus.READY)

    async def _report_synced(self) -> None:
        """Call `on_synced` once the broker has the workers' corrections to its snapshot."""
        if self._presence is not None:
            name = name_connection(self._presence.epoch.epoch, self._presence.connection)
            await anyio.sleep(RECOVERY_SECONDS)
            await self.outbox.drained()
            self.on_synced(name)

    async def _wait_for_own_status(self) -> None:
        """Wait briefly for this process's retained status message after connecting to the broker.

        If the status shows that a newer process has replaced this one, block until cancelled.
        """
        with anyio.move_on_after(QUIET_SECONDS):
            await self.intake.own_status_seen.wait()
        if self.intake.replaced.is_set():
            await anyio.sleep_forever()  # Cancelled when the connection closes.

    async def _load_snapshot(self, client: Client, status: str) -> None:
        self._resubscribe.clear()
        peer_topics = self._presence.identity.peer_topics[1:] if self._presence is not None else ()
        # Requests come last, so that a surplus of them displaces nothing else at the broker.
        filters = sorted(self._filters, key=lambda name: name.endswith(ALL_REQUESTS))
        if all_filters := (*peer_topics, *filters):
            await subscribe(client, all_filters, no_local=True, seconds=SNAPSHOT_TIMEOUT_SECONDS)
        if self._presence is None:
            await self._await_reader_snapshot(client)
        else:
            await self._await_marker(client, self._presence, status)
            await wait_until_quiet(lambda: self.intake.listed_at, MARKER_QUIET_SECONDS)
            await self._refetch_missing(client, self._presence, status, filters)
        if self._resubscribe.is_set():  # A new listener must not take this snapshot for its own.
            await self._load_snapshot(client, status)
        else:
            self.intake.finish_snapshot((*peer_topics, *filters))

    async def _await_reader_snapshot(self, client: Client) -> None:
        """Wait for the retained messages without a marker, and without a pause on Mosquitto.

        Mosquitto queues its version behind the messages of the earlier subscriptions. Another
        broker may refuse that topic, or close the connection, and is then not asked again.
        """
        self._mosquitto_answered.clear()
        if self._asks_for_version:
            self._asks_for_version = False
            with suppress(SubscriptionRefusedError):
                await subscribe(client, [BROKER_VERSION_TOPIC], no_local=True)
                self._asks_for_version = True

        await wait_for_snapshot(
            client,
            lambda: self.intake.listed_at,
            SNAPSHOT_TIMEOUT_SECONDS,
            self._quiet_seconds,
            self._mosquitto_answered,
        )

    async def _refetch_missing(
        self, client: Client, presence: Presence, status: str, filters: Sequence[str]
    ) -> None:
        """Subscribe briefly to each expected topic that is missing, before it counts as deleted.

        A broker silently drops the retained messages that overflow its queue. Expected topics are
        those received earlier, those that a worker has named, and those that have a status.
        """
        router = self._router
        known = {*router.retained, *router.uncached.sizes}
        known |= {topic.removesuffix("/status") for topic in known}
        subscribed = (*presence.identity.peer_topics, *filters)
        missing = [
            topic
            for topic in known.difference(router.own, self.ledger.received, subscribed)
            if any(matches(name, topic) for name in filters)
        ]
        for start in range(0, len(missing), REFETCH_TOPICS_MAX):
            batch = missing[start : start + REFETCH_TOPICS_MAX]
            with suppress(SubscriptionRefusedError):
                await subscribe(client, batch, no_local=True)
            await self._await_marker(client, presence, status)
            await client.unsubscribe(batch)
        if missing:
            await wait_until_quiet(lambda: self.intake.listed_at, MARKER_QUIET_SECONDS)

    async def _await_marker(self, client: Client, presence: Presence, status: str) -> None:
        self.intake.complete.clear()
        self.intake.marker = presence.marker(status)
        with anyio.move_on_after(SNAPSHOT_TIMEOUT_SECONDS):
            while not self.intake.complete.is_set():
                await self._publish_status(client, presence, self.intake.marker)
                with anyio.move_on_after(MARKER_RETRY_SECONDS):
                    await self.intake.complete.wait()
            return
        log.error(
            "the broker did not deliver this process's own status; check its access list",
            topic=presence.identity.topic,
        )
        raise MqttError(
            f"the broker did not deliver {presence.identity.topic}"
            f" within {SNAPSHOT_TIMEOUT_SECONDS:g} s"
        )

    def _record_sent(self, outgoing: Outgoing) -> None:
        if outgoing.retain and outgoing.topic in self._router.own:
            self.ledger.confirm(outgoing.topic, outgoing.payload)

    async def _ping_broker(self, client: Client, sender: Sender) -> None:
        """Ping the broker periodically, because a frozen broker keeps its connections open."""
        loop = asyncio.get_running_loop()
        while True:
            await asyncio.sleep(seconds_until_tick(PING_INTERVAL_SECONDS))
            if sender.waiting_seconds > PUBLISH_SECONDS:
                raise MqttError("the broker did not acknowledge a message")

            sent_at = loop.time()
            reply = ping(client)
            if not await self._wait_for_reply(reply, STALL_SECONDS):
                self.stalled = True
                log.error("the broker is not responding", broker=self._address.url)
                if not await self._wait_for_reply(reply, CONNECT_SECONDS - STALL_SECONDS):
                    raise MqttError("the broker did not answer a ping")
            self.answer_seconds = loop.time() - sent_at
            if self.stalled:
                self.stalled = False
                log.info(
                    "the broker is responding again", after_seconds=round(self.answer_seconds, 1)
                )
                self.intake.status_outdated.set()

    async def _wait_for_reply(self, reply: asyncio.Future[None], quiet_seconds: float) -> bool:
        """Return whether a ping is answered before the broker has been silent for this long.

        While messages arrive, the reply may only be queued behind them.
        """
        loop = asyncio.get_running_loop()
        start = loop.time()
        while not reply.done():
            end = min(max(start, self._received_at) + quiet_seconds, start + PUBLISH_SECONDS)
            if loop.time() >= end:
                return False
            await asyncio.wait([reply], timeout=end - loop.time())
        return True

    async def _refresh_status(self, client: Client) -> None:
        """Republish this process's status message periodically, and when changed or overwritten."""
        while self._presence is not None:
            with anyio.move_on_after(STATUS_SECONDS):
                await self.intake.status_outdated.wait()
            self.intake.status_outdated.clear()
            await self._announce(client, PresenceStatus.READY)

    async def _announce(self, client: Client, status: str) -> None:
        if self._presence is not None:
            payload = self._presence.encode_status(status)
            await self._publish_status(client, self._presence, payload)
            self.ledger.confirm(self._presence.identity.topic, payload)

    async def _publish_status(self, client: Client, presence: Presence, payload: bytes) -> None:
        topic = presence.identity.topic
        await client.publish(topic, payload, qos=1, retain=True, timeout=PUBLISH_SECONDS)

    async def _shut_down(self, client: Client) -> None:
        """Send queued messages and the final status; a clean disconnect triggers no will."""
        with anyio.move_on_after(DISCONNECT_TIMEOUT_SECONDS):
            async with anyio.create_task_group() as tasks:
                tasks.start_soon(Sender(client, self.outbox, self._record_sent).run)
                with anyio.move_on_after(DISCONNECT_TIMEOUT_SECONDS / 2):
                    await self.outbox.drained()
                tasks.cancel_scope.cancel()
            # Unsubscribe first: if the broker writes to the closed socket, it treats the connection
            # as lost and publishes the will.
            peer_topics = self._presence.identity.peer_topics if self._presence is not None else ()
            if all_filters := [*peer_topics, *self._filters]:
                await client.unsubscribe(all_filters, timeout=PUBLISH_SECONDS)
            await self._announce(client, PresenceStatus.DISCONNECTED)
