"""Retained requests that overflow the broker's queue for a worker."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.bus_recorder import BusRecorder
from tests.integration.link_endpoints import NODE, StubEvictor, external_client, running

from evictd.bus import Delivery
from evictd_schemas import topics
from lab.mosquitto import Mosquitto

REQUESTS = [
    topics.REQUEST.at(NODE, domain="acme.io", key="drain", namespace="shop", name=f"web-{number}")
    for number in range(100)
]


@pytest.fixture
def small_broker(tmp_path: Path) -> Iterator[Mosquitto]:
    broker = Mosquitto(tmp_path)
    broker.start(queued_max=30, inflight_max=5)
    yield broker
    broker.kill()


@pytest.mark.parametrize("is_restart", [True, False])
async def test_overflow_hides_neither_accepted_requests_nor_other_topics(
    small_broker: Mosquitto, is_restart: bool
) -> None:
    deleted, *kept = REQUESTS
    other = topics.REGISTRATION.at(NODE, domain="acme.io", key="drain")
    async with external_client(small_broker) as client:
        for topic in (*kept, other):
            await client.publish(topic, b"{}")
    process = StubEvictor(small_broker.url)
    for topic in REQUESTS:
        if is_restart:  # as the controller does for the requests in its journal
            process.publish(f"{topic}/status", b"{}")
        else:
            process.router.incoming(Delivery(topic=topic, payload=b"{}"), retain=True)
    recorder = BusRecorder((topics.REQUEST.everywhere(NODE), other))
    process.router.attach(recorder)
    async with running(process):
        latest = {delivery.topic: delivery.payload for delivery in recorder.received}
    assert not latest.pop(deleted, b"")
    assert latest == dict.fromkeys((*kept, other), b"{}")
