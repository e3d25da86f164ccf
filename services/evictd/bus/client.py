"""Connect to an MQTT broker, subscribe and receive.

This is the only module that uses private members of aiomqtt and paho. Their versions are therefore
capped in `pyproject.toml`.
"""

import asyncio
import logging
import socket
from collections import deque
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from contextvars import copy_context
from functools import partial
from types import SimpleNamespace
from typing import Any

import anyio
import structlog
from aiomqtt import Client, MqttCodeError, MqttError, ProtocolVersion, Will
from paho.mqtt.client import PINGREQ, PUBACK
from paho.mqtt.enums import MQTTErrorCode
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.reasoncodes import ReasonCode
from paho.mqtt.subscribeoptions import SubscribeOptions

from evictd.bus import tls
from evictd.bus.address import Address
from evictd.bus.publish_reader import PublishReader
from evictd.bus.receive_queue import ReceiveQueue
from evictd.bus.router import Delivery
from evictd.core.errors import EvictdError
from evictd.core.text.diagnosis import Diagnosis
from evictd.system.concurrency import in_thread, seconds_until_tick
from evictd_schemas.topics import ROOT

KEEPALIVE_SECONDS = 15
"""Exceeds the time a broker blocks while saving its database. `MqttLink` detects stalls sooner."""
KEEPALIVE_CHECK_SECONDS = 2.0
CONNECT_SECONDS = 5.0
RECEIVE_MAX = 200_000
"""Capacity of the receive queue; far more than any realistic number of retained messages."""
IN_FLIGHT_MAX = 20
"""Number of unacknowledged publishes. Later ones can still be replaced or overtaken."""
JOINED_BYTES_MAX = 256 << 10
"""Larger writes are not joined, because paho copies the rest of a packet after each partial one."""
QUIET_SECONDS = 0.3
"""A read-only client assumes it has all retained messages once none has arrived for this long."""
REFUSALS_MAX = 20
"""Refused publishes are logged for at most this many topics per connection."""
CLOSED_DURING_LOGIN = "the connection was closed during login; a TLS port needs an mqtts:// URL"
UNUSED_FILTER = f"{ROOT}/unused"
LOGGER = logging.getLogger("evictd.mqtt")
NO_DELAY = ((socket.IPPROTO_TCP, socket.TCP_NODELAY, 1),)

log = structlog.get_logger(__name__)


class HandshakeError(MqttError):
    """The broker is reachable, but the TLS handshake with it fails."""

    def __init__(self, diagnosis: Diagnosis) -> None:
        super().__init__(str(diagnosis))
        self.diagnosis = diagnosis


class SubscriptionRefusedError(MqttError):
    """The broker answered a subscription with a failure code."""


class _Client(Client):
    """An aiomqtt client that logs refused publishes, which aiomqtt treats as successful.

    Retrying would not help, but the operator needs to know.
    """

    def __init__(self, *arguments: Any, log_refusals: bool, **settings: Any) -> None:
        super().__init__(*arguments, **settings)
        self._log_refusals = log_refusals
        self._refused: dict[str, None] = {}
        self._context = copy_context()
        """The logging context (worker and node), which paho's callbacks would otherwise lack."""
        self._is_attached = False

    def _client_connect(self) -> None:
        """Connect in a thread, and only then hand the socket to the event loop.

        aiomqtt does that as soon as it is open, so that the loop can close it under the thread.
        """
        super()._client_connect()
        self._loop.call_soon_threadsafe(self._attach_socket)

    def _on_socket_open(self, client: Any, userdata: Any, sock: Any) -> None:
        """Leave the socket to the connecting thread."""

    def _attach_socket(self) -> None:
        self._is_attached = True
        if (sock := self._client.socket()) is not None:
            super()._on_socket_open(self._client, None, sock)
            self._on_socket_register_write(self._client, None, sock)  # sends the login

    async def _misc_loop(self) -> None:
        """Check the keepalive when the worker is awake anyway, unlike aiomqtt's own timer."""
        while self._client.loop_misc() == MQTTErrorCode.MQTT_ERR_SUCCESS:  # noqa: ASYNC110 - a timer
            await asyncio.sleep(seconds_until_tick(KEEPALIVE_CHECK_SECONDS))

    def _on_socket_register_write(self, client: Any, userdata: Any, sock: Any) -> None:
        """Write first, and poll the socket only if it is full. aiomqtt polls before every write."""
        wait_until_writable = partial(super()._on_socket_register_write, client, userdata, sock)

        def write() -> None:
            _join_packets(client._out_packet)
            try:
                client.loop_write()
            except Exception as error:  # It is raised in the tasks that use the client.
                if not self._disconnected.done():
                    self._disconnected.set_exception(error)
            if client.socket() is sock and client.want_write():
                wait_until_writable()

        if self._is_attached:
            self._loop.call_soon(write)

    def _on_connect(
        self,
        client: Any,
        userdata: Any,
        flags: Any,
        reason_code: ReasonCode,
        properties: Any = None,
    ) -> None:
        """Apply the broker's Receive Maximum (MQTT 5, section 4.9), which paho ignores."""
        limit = min(IN_FLIGHT_MAX, getattr(properties, "ReceiveMaximum", IN_FLIGHT_MAX))
        client._max_inflight_messages = limit  # the setter refuses once connected
        super()._on_connect(client, userdata, flags, reason_code, properties)

    def _on_disconnect(self, *arguments: Any, **settings: Any) -> None:
        """Fail at once if the broker hangs up during login; aiomqtt would wait for its timeout."""
        if not self._connected.done():
            self._connected.set_exception(MqttError(CLOSED_DURING_LOGIN))
            self._connected.exception()  # Prevents asyncio's "never retrieved" error.
        super()._on_disconnect(*arguments, **settings)

    def _on_publish(
        self, client: Any, userdata: Any, mid: int, reason_code: ReasonCode, properties: Any
    ) -> None:
        if reason_code.is_failure and self._log_refusals:
            topic = client._out_messages[mid].topic  # paho passes only the ID
            self._context.run(self._log_refusal, topic, str(reason_code))
        super()._on_publish(client, userdata, mid, reason_code, properties)

    def _log_refusal(self, topic: str, reason: str) -> None:
        if topic in self._refused or len(self._refused) >= REFUSALS_MAX:
            return
        self._refused[topic] = None
        log.error("the broker refused a publish; check its access list", topic=topic, reason=reason)


def _join_packets(packets: deque[dict[str, Any]]) -> None:
    """Make paho write its queued packets at once, since each write wakes the broker.

    paho does nothing else when it has written a packet that it has marked with QoS 1.
    """
    is_joinable = len(packets) > 1 and all(item["qos"] == 1 and not item["pos"] for item in packets)
    if is_joinable and sum(item["to_process"] for item in packets) <= JOINED_BYTES_MAX:
        data = b"".join(item["packet"] for item in packets)
        joined = packets[0] | {"packet": data, "to_process": len(data)}
        packets.clear()
        packets.append(joined)


@asynccontextmanager
async def connect(
    address: Address, client_id: str, will: Will | None = None, *, log_refusals: bool = True
) -> AsyncIterator[Client]:
    """Connect to the broker with a new client. Raises `MqttError`.

    Clients are never reused, because a reconnected one resends publishes it had reported as failed.
    """
    if address.refusal:
        raise MqttError(address.refusal)
    try:
        context = (
            await in_thread(lambda: tls.create_context(address.tls_settings))
            if address.tls
            else None
        )
    except EvictdError as error:  # The files may be in the middle of a renewal.
        raise MqttError(str(error)) from error
    client = _Client(
        address.host,
        address.port,
        username=address.username,
        password=address.password,
        identifier=client_id,
        protocol=ProtocolVersion.V5,
        clean_start=True,
        will=will,
        keepalive=KEEPALIVE_SECONDS,
        timeout=CONNECT_SECONDS,
        max_queued_incoming_messages=RECEIVE_MAX,
        socket_options=NO_DELAY,
        tls_context=context,
        logger=LOGGER,
        log_refusals=log_refusals,
    )
    client.pending_calls_threshold = 2 * IN_FLIGHT_MAX
    try:
        await client.__aenter__()
    except MqttError as error:
        client._client.disconnect()  # aiomqtt leaves the socket open and its task running
        if context is not None and not isinstance(error, MqttCodeError):
            problem = await in_thread(
                lambda: tls.find_handshake_problem(address.host, address.port, context)
            )
            if problem is not None:
                raise HandshakeError(problem) from error
        raise
    try:
        yield client
    finally:
        disconnected = client._disconnected  # aiomqtt never retrieves this exception on exit
        if disconnected.done() and not disconnected.cancelled():
            disconnected.exception()  # Prevents asyncio's "never retrieved" error.
        await client.__aexit__(None, None, None)


async def subscribe(
    client: Client,
    filters: Sequence[str],
    *,
    no_local: bool,
    listing: bool = True,
    keeps_flag: bool = False,
    qos: int = 1,
    seconds: float = CONNECT_SECONDS,
) -> None:
    """Subscribe to MQTT topic filters, also requesting retained messages if `listing` is true.

    With `keeps_flag`, a live message `is_retained` if it was published with the retain flag.
    Raises `SubscriptionRefusedError` if the broker refuses any filter.
    """
    options = SubscribeOptions(
        qos=qos,
        noLocal=no_local,
        retainAsPublished=keeps_flag,
        retainHandling=SubscribeOptions.RETAIN_SEND_ON_SUBSCRIBE
        if listing
        else SubscribeOptions.RETAIN_DO_NOT_SEND,
    )
    codes = await client.subscribe([(name, options) for name in filters], timeout=seconds)
    refused = [
        f"{name} ({code})"
        for name, code in zip(filters, codes, strict=False)
        if isinstance(code, ReasonCode) and code.is_failure
    ]
    if refused:
        raise SubscriptionRefusedError(
            f"the broker refused the subscription to {', '.join(refused)}; check its access list"
        )


def publish_nowait(
    client: Client, topic: str, payload: bytes, *, retain: bool, on_acknowledged: Callable[[], None]
) -> None:
    """Publish with QoS 1, but without aiomqtt's task and timer. Raises `MqttError`."""
    result = client._client.publish(topic, payload, qos=1, retain=retain)
    if result.rc != MQTTErrorCode.MQTT_ERR_SUCCESS:
        raise MqttCodeError(result.rc, "Could not publish message")
    # aiomqtt expects an event here, and sets it when the PUBACK arrives.
    client._pending_publishes[result.mid] = SimpleNamespace(set=on_acknowledged)  # type: ignore[assignment]


def ping(client: Client) -> asyncio.Future[None]:
    """Send a PINGREQ packet, and return a future for the reply. Only one may be awaited at a time.

    paho's own pings are not used, because it disconnects if their reply waits behind a flood.
    """
    paho: Any = client._client
    reply: asyncio.Future[None] = asyncio.get_running_loop().create_future()

    def handle_reply() -> Any:
        if not reply.done():
            reply.set_result(None)
        return type(paho)._handle_pingresp(paho)

    paho._handle_pingresp = handle_reply
    paho._send_simple_command(PINGREQ)
    return reply


async def receive(client: Client, queue: ReceiveQueue, handle: Callable[[Delivery], None]) -> None:
    """Pass messages through `queue` to `handle`. Start this before subscribing.

    Raises `MqttError` when the connection ends.
    """
    _divert_messages(client, queue)
    async with anyio.create_task_group() as tasks:
        tasks.start_soon(queue.serve, handle)
        await anext(client.messages)  # Yields nothing now, but still reports a disconnect.


def get_socket(client: Client) -> socket.socket | None:
    """Return the client's socket, or None if it is closed."""
    connection = client._client.socket()
    return connection if isinstance(connection, socket.socket) else None


def _divert_messages(client: Client, queue: ReceiveQueue) -> None:
    """Put a `PublishReader` between the socket and paho, which has no public hook for that."""
    paho: Any = client._client
    success = ReasonCode(PacketTypes.PUBACK)

    def confirm(packet_id: int) -> None:
        with paho._out_message_mutex:
            if packet_id in paho._out_messages:
                paho._do_on_publish(packet_id, success, None)

    reader = PublishReader(
        queue,
        confirm=confirm,
        receive=paho._sock_recv,
        acknowledge=lambda packets: paho._packet_queue(PUBACK, packets, 0, 1),
        run_paho=paho.loop_read,
    )
    paho._sock_recv, paho.loop_read = reader.replay, reader.read


def drop_connection(client: Client) -> None:
    """Close the socket without a DISCONNECT packet, so that the broker publishes the will."""
    if (connection := get_socket(client)) is not None:
        socket.socket.shutdown(connection, socket.SHUT_RDWR)  # bypasses TLS


async def wait_for_snapshot(
    client: Client,
    last_seconds: Callable[[], float],
    reply_seconds: float,
    quiet_seconds: float = QUIET_SECONDS,
    is_in_order: asyncio.Event | None = None,
) -> None:
    """Wait for a pause in the retained messages that lasts through a round trip to the broker.

    `last_seconds` returns the event loop time of the latest one. A pause alone may only mean that
    the broker or this process got no CPU time. A read-only client cannot publish a marker, but a
    broker acknowledges any UNSUBSCRIBE.

    The round trip alone suffices once `is_in_order` is set, which says that the broker sends what
    it has queued before it answers a later packet.
    """
    while True:
        await wait_until_quiet(last_seconds, quiet_seconds, is_in_order)
        latest_seconds = last_seconds()
        await client.unsubscribe(UNUSED_FILTER, timeout=reply_seconds)
        if last_seconds() == latest_seconds:
            return


async def wait_until_quiet(
    last_seconds: Callable[[], float],
    quiet_seconds: float = QUIET_SECONDS,
    end: asyncio.Event | None = None,
) -> None:
    """Wait until no message has arrived for `quiet_seconds`, or until `end` is set.

    `last_seconds` returns the event loop time of the latest message.
    """
    end = end or asyncio.Event()
    start_seconds = anyio.current_time()
    while not end.is_set():
        latest_seconds = max(start_seconds, last_seconds())
        remaining_seconds = latest_seconds + quiet_seconds - anyio.current_time()
        if remaining_seconds <= 0:
            return
        with anyio.move_on_after(remaining_seconds):
            await end.wait()
