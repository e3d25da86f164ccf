"""Which of a node's requests and commands are deleted after the central broker lists its own."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from datetime import UTC, datetime

import pytest
from tests.waiting import until

from evictd.bus import central_inputs
from evictd.bus.bridge_reconnect import BridgeReconnect
from evictd.bus.central_inputs import CentralInputs
from evictd.bus.presence import ProcessIdentity
from evictd.bus.retained_message_sync import Outbox
from evictd.bus.router import Delivery, Router
from evictd.core.network import bridge_topics
from evictd.core.network.bridge_topics import INBOUND, LISTING, LISTING_END
from evictd.system.concurrency import cancel_and_wait
from evictd_schemas.topics import WORKERS

HOLD = "wishes/evictd.io/cli/hold"
ROOT = bridge_topics.build("a", "")


class NodeBroker:
    """Retains messages by their topic below the node, and serves as the worker's outbox."""

    def __init__(self) -> None:
        self.retained: dict[str, bytes] = {}
        self._worker: CentralInputs | None = None

    def put(self, topic: str, payload: bytes = b"", **_options: bool) -> None:
        self.retained[topic.removeprefix(ROOT)] = payload

    def read(self, topic: str) -> bytes:
        return self.retained.get(topic.removeprefix(ROOT), b"")

    def receive(self, *messages: tuple[str, bytes]) -> None:
        for path, payload in messages:
            self.put(path, payload)
            if self._worker is not None:
                self._worker.take(path, Delivery(topic=ROOT + path, payload=payload))

    @asynccontextmanager
    async def run_worker(self) -> AsyncIterator[None]:
        self._worker = CentralInputs("a", self, self.read, self.put)
        for path, payload in self.retained.items():
            self._worker.take(path, Delivery(topic=ROOT + path, payload=payload, is_retained=True))
        task = asyncio.create_task(self._worker.run())
        await asyncio.sleep(0)
        yield
        await cancel_and_wait(task)
        self._worker = None


BEGIN, END, COPY = (LISTING, b"1"), (LISTING_END, b"1"), (INBOUND + HOLD, b"central")


@pytest.fixture
async def broker() -> NodeBroker:
    """Return a broker with a central hold, whose worker has stopped."""
    broker = NodeBroker()
    async with broker.run_worker():
        broker.receive(BEGIN, END, (HOLD, b"central"), COPY)
    return broker


@pytest.mark.parametrize("listing", [(BEGIN, END), (BEGIN, COPY, END)])
@pytest.mark.parametrize("restart_after", range(4))
async def test_listing_decides_whenever_the_worker_restarts(
    broker: NodeBroker, listing: tuple[tuple[str, bytes], ...], restart_after: int
) -> None:
    broker.receive(*listing[:restart_after])
    async with broker.run_worker():
        pass
    async with broker.run_worker():
        broker.receive(*listing[restart_after:])
    assert bool(broker.read(HOLD)) == (COPY in listing)


async def test_interrupted_listing_deletes_nothing(broker: NodeBroker) -> None:
    async with broker.run_worker():
        broker.receive(BEGIN, (LISTING, b"0"), (LISTING_END, b"0"))
    assert broker.read(HOLD)


async def test_hold_that_was_replaced_on_the_node_stays(broker: NodeBroker) -> None:
    async with broker.run_worker():
        broker.receive((HOLD, b"local"), BEGIN, END)
    assert (broker.read(HOLD), broker.read(INBOUND + HOLD)) == (b"local", b"")


@pytest.mark.parametrize("is_made_again", [False, True])
async def test_deletion_that_only_the_second_connection_sees(
    broker: NodeBroker, monkeypatch: pytest.MonkeyPatch, is_made_again: bool
) -> None:
    monkeypatch.setattr(central_inputs, "OVERTAKE_SECONDS", 0)
    async with broker.run_worker():
        broker.receive((INBOUND + HOLD, b""), *[COPY] * is_made_again)
        for _ in range(5):
            await asyncio.sleep(0)
    assert bool(broker.read(HOLD)) == is_made_again


async def test_snapshot_that_predates_the_deletion_does_not_revive_a_hold(
    broker: NodeBroker,
) -> None:
    broker.receive(BEGIN, END)
    router = Router()
    identity = ProcessIdentity(node="a", worker="all", roles=WORKERS, start_time=datetime.now(UTC))
    bridge = BridgeReconnect(
        identity, Outbox(), lambda message: router.incoming(message, retain=True), router
    )
    for path, payload in broker.retained.items():
        bridge.take(Delivery(topic=ROOT + path, payload=payload, is_retained=True))
    task = asyncio.create_task(bridge.run())
    await until(lambda: ROOT + HOLD not in router.retained)
    bridge.take(Delivery(topic=ROOT + HOLD, payload=b"central", is_retained=True))
    assert ROOT + HOLD not in router.retained
    bridge.take(Delivery(topic=ROOT + HOLD, payload=b"new"))
    assert router.retained[ROOT + HOLD] == b"new"
    await cancel_and_wait(task)
