"""A demo node's next observation waits until the current one has had its effect."""

import asyncio
import json
from datetime import UTC, datetime
from types import SimpleNamespace

import pytest

from evictd.app.demo_router import RESULT_TIMEOUT_SECONDS, DemoRouter
from evictd.bus import Delivery, RetainedSnapshot
from evictd_schemas import Observation, topics

pytestmark = pytest.mark.looptime

NODE = "demo-7"
REQUEST = "evictd.io/node-pressure/shop/web-1"


class DemoNode:
    """Queues three observations, counts those delivered, and plays the other workers."""

    filters = (topics.OBSERVATION.at(NODE),)

    def __init__(self) -> None:
        self.delivered = 0
        self.router = DemoRouter(lambda _: SimpleNamespace(simulated=True), evaluates=True)
        self.router.attach(self)
        for _ in range(3):
            self.router.incoming(Delivery(topic=self.filters[0], payload=b"{}"), retain=False)

    def deliver(self, _delivery: Delivery) -> None:
        self.delivered += 1

    def on_snapshot(self, listing: RetainedSnapshot) -> None:
        """Ignore the end of the snapshot."""

    async def receive(self, path: str, payload: bytes) -> None:
        topic = f"{topics.ROOT}/{NODE}/{path}"
        self.router.incoming(Delivery(topic=topic, payload=payload), retain=True)
        await asyncio.sleep(0.01)

    async def end_request(self) -> None:
        await self.receive(f"evictionrequests/{REQUEST}", b"")
        await self.receive(f"evictionrequests/{REQUEST}/status", b"")

    async def decide(self, sequence: int, *requests: str, action: str = "Wait") -> None:
        decision = {"node": NODE, "time": "2026-01-01T00:00:00Z", "sequence": sequence}
        decision |= {"mode": "act", "action": action, "reason": "", "evictionRequests": requests}
        await self.receive("decision", json.dumps(decision).encode())


async def test_late_decision_about_the_previous_observation_releases_nothing() -> None:
    node = DemoNode()
    await node.decide(1)
    await node.decide(1)
    assert node.delivered == 2
    await node.decide(2)
    assert node.delivered == 3


async def test_decision_that_overtakes_its_request_releases_nothing() -> None:
    node = DemoNode()
    await node.decide(1, REQUEST)
    await node.receive(f"evictionrequests/{REQUEST}", b"{}")
    assert node.delivered == 1
    await node.end_request()
    assert node.delivered == 2


async def test_request_that_ends_before_its_decision_arrives_is_not_awaited() -> None:
    node = DemoNode()
    await node.receive(f"evictionrequests/{REQUEST}", b"{}")
    await node.end_request()
    await node.decide(1, REQUEST)
    assert node.delivered == 2


async def test_deletion_that_overtakes_the_controllers_messages_releases_nothing() -> None:
    node = DemoNode()
    await node.receive(f"evictionrequests/{REQUEST}", b"{}")
    await node.decide(1, REQUEST)
    await node.receive(f"evictionrequests/{REQUEST}", b"")
    assert node.delivered == 1
    await node.receive(f"evictionrequests/{REQUEST}/status", b"{}")
    assert node.delivered == 1
    await node.receive(f"evictionrequests/{REQUEST}/status", b"")
    assert node.delivered == 2


async def test_eviction_that_follows_a_reclaim_ends_the_wait_for_its_sample() -> None:
    node = DemoNode()
    await node.decide(1, action="Reclaim")
    node.router._submit_sample(Observation(node=NODE, time=datetime.now(UTC), signals={}))
    await node.decide(1, REQUEST, action="Evict")
    assert node.delivered == 2
    await node.end_request()
    assert node.delivered == 3


async def test_observation_without_an_effect_times_out() -> None:
    node = DemoNode()
    await asyncio.sleep(1.5 * RESULT_TIMEOUT_SECONDS)
    assert node.delivered == 2
