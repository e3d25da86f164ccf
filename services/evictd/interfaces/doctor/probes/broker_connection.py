"""Test a broker for `evictd doctor`: connect, count retained messages and echo a test message.

The test message is not retained and uses a topic that no worker reads.
"""

import asyncio
import math
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from uuid import uuid4

import anyio
from aiomqtt import Client, MqttError
from msgspec import Struct

from evictd.bus import Delivery
from evictd.bus.address import Address
from evictd.bus.client import HandshakeError, connect, receive, subscribe, wait_for_snapshot
from evictd.bus.presence import read_status
from evictd.bus.receive_queue import ReceiveQueue
from evictd.core.text.diagnosis import Diagnosis
from evictd.system.concurrency import cancel_and_wait
from evictd_schemas import topics
from evictd_schemas.topics import ROOT, TOPICS, WORKER

TRIAL_SECONDS = 12.0
"""Timeout for the broker test. Each retained message restarts it, since a fleet has many."""
RECOUNT_THRESHOLD = 900
"""With this many retained messages, count them again one topic type at a time.

Mosquitto's default queue limit of 1,000 may have truncated the first result.
"""
RETAINED_TOPICS = tuple(kind for kind in TOPICS if kind.retained)


class WorkerSummary(Struct, frozen=True, kw_only=True):
    """The main fields of a worker status found on the broker."""

    node: str
    worker: str
    status: str
    machine: str


class BrokerProbe(Struct, frozen=True, kw_only=True):
    """The result of testing a broker.

    - `failure`: the connection error, or None. `tls_failure` has its parts if TLS is the cause.
    - `seconds`: the time taken to connect.
    - `listed`: the number of retained messages received from one wildcard subscription.
    - `listed_in_parts`: the number after subscribing to each topic type, or None if not needed.
    - `came_back`: whether the broker delivered the test message.
    """

    failure: str | None = None
    seconds: float = 0.0
    listed: int = 0
    listed_in_parts: int | None = None
    came_back: bool = False
    workers: tuple[WorkerSummary, ...] = ()
    tls_failure: Diagnosis | None = None


@dataclass(kw_only=True)
class _Receiver:
    """Collects the messages received during a broker test."""

    test_topic: str
    timeout: anyio.CancelScope
    echoed: asyncio.Event = field(default_factory=asyncio.Event)
    last_seconds: float = 0.0
    retained: set[str] = field(default_factory=set)
    workers: dict[str, WorkerSummary] = field(default_factory=dict)

    def take(self, message: Delivery) -> None:
        if message.topic == self.test_topic:
            self.echoed.set()
        elif message.is_retained:
            self.last_seconds = anyio.current_time()
            self.timeout.deadline = self.last_seconds + TRIAL_SECONDS
            self.retained.add(message.topic)
            self._record_worker(message.topic, message.payload)

    def _record_worker(self, topic: str, payload: bytes) -> None:
        parsed_topic = topics.parse(topic)
        if parsed_topic is None or parsed_topic.kind is not WORKER:
            return
        status = read_status(payload)
        if status is not None:
            self.workers[topic] = WorkerSummary(
                node=parsed_topic.node,
                worker=status.worker,
                status=status.status,
                machine=status.machine,
            )


async def probe_broker(address: Address) -> BrokerProbe:
    """Test the broker. Connection errors and timeouts are returned in the result, not raised."""
    name = f"doctor-{uuid4().hex[:8]}"
    start_seconds = anyio.current_time()
    try:
        with anyio.fail_after(TRIAL_SECONDS) as timeout:
            receiver = _Receiver(test_topic=f"{ROOT}/{name}/trial", timeout=timeout)
            async with (
                connect(address, f"evictd-{name}", log_refusals=False) as client,
                _listening(receiver, client),
            ):
                connect_seconds = anyio.current_time() - start_seconds
                return await _run_checks(client, receiver, connect_seconds)
    except TimeoutError:
        return BrokerProbe(failure=f"no answer within {TRIAL_SECONDS:g} s")
    except HandshakeError as error:
        return BrokerProbe(failure=str(error), tls_failure=error.diagnosis)
    except (MqttError, OSError) as error:
        return BrokerProbe(failure=str(error) or type(error).__name__)


async def _run_checks(client: Client, receiver: _Receiver, connect_seconds: float) -> BrokerProbe:
    await subscribe(client, (f"{ROOT}/#",), no_local=False)
    # The acknowledgement may be queued behind the retained messages.
    await client.publish(receiver.test_topic, b"?", qos=1, retain=False, timeout=math.inf)
    await wait_for_snapshot(client, lambda: receiver.last_seconds, math.inf)
    listed, parts = len(receiver.retained), None
    if listed >= RECOUNT_THRESHOLD:
        for kind in RETAINED_TOPICS:
            await subscribe(client, (kind.everywhere(),), no_local=False)
            await wait_for_snapshot(client, lambda: receiver.last_seconds, math.inf)
        parts = len(receiver.retained)
    return BrokerProbe(
        seconds=round(connect_seconds, 3),
        listed=listed,
        listed_in_parts=parts,
        came_back=receiver.echoed.is_set(),
        workers=tuple(receiver.workers.values()),
    )


@asynccontextmanager
async def _listening(receiver: _Receiver, client: Client) -> AsyncIterator[None]:
    reading = asyncio.ensure_future(receive(client, ReceiveQueue(), receiver.take))
    try:
        yield
    finally:
        await cancel_and_wait(reading)
