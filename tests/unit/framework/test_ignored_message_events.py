"""Notices about ignored messages, and their rate limits."""

import asyncio

import msgspec
import pytest
from tests.unit.framework.messaging_harness import NODE, WISH, MessagingHarness

from evictd.bus import Delivery
from evictd.framework.decoder import LIVE_REPEAT_SECONDS
from evictd.framework.ignored_message_events import (
    NOTICES_PER_WINDOW_MAX,
    TOTAL_PER_WINDOW_MAX,
    WINDOW_SECONDS,
    Notices,
)
from evictd.framework.unknown_topic_monitor import TopicMonitor
from evictd.system.clock import LoopClock
from evictd_schemas import AcceptedHolds, DiskInventory, WorkerStatus
from evictd_schemas.topics import ROOT, Role

pytestmark = pytest.mark.looptime


def make_monitor(harness: MessagingHarness) -> TopicMonitor:
    notices = Notices(NODE, Role.EVALUATOR, harness.publisher, LoopClock())
    return TopicMonitor(NODE, ("demo-*",), notices)


async def test_notices_are_limited_per_topic_and_in_total() -> None:
    harness = MessagingHarness()
    monitor = make_monitor(harness)
    for number in range(200):
        monitor.inspect(f"{ROOT}/a/typo-{number // 2}", b"{}")
    reported = [event.data["topic"] for event in harness.subscriber.events()]
    assert len(reported) == len(set(reported)) == NOTICES_PER_WINDOW_MAX
    await asyncio.sleep(WINDOW_SECONDS + 1)
    monitor.inspect(reported[0], b"{}")
    assert len(harness.subscriber.events()) == NOTICES_PER_WINDOW_MAX + 1


async def test_noisy_node_does_not_silence_others_and_the_total_is_limited() -> None:
    harness = MessagingHarness()
    monitor = make_monitor(harness)
    for number in range(200):
        monitor.inspect(f"{ROOT}/a/typo-{number}", b"{}")
    assert "further warnings are dropped" in harness.subscriber.events()[-1].data["message"]
    for number in range(200):
        monitor.inspect(f"{ROOT}/node-{number}/typo", b"{}")
    assert len(harness.subscriber.events()) == TOTAL_PER_WINDOW_MAX


async def test_output_of_a_worker_gets_no_notice() -> None:
    harness = MessagingHarness()
    monitor = make_monitor(harness)
    monitor.inspect(f"{ROOT}/a/pressure", b'{"addedLater":1,"epoch":17,"rev":1}')
    monitor.inspect(f"{ROOT}/a/pressure", b"")
    monitor.inspect(f"{ROOT}/a/holds", msgspec.json.encode(AcceptedHolds()))
    inventory = DiskInventory(time=LoopClock().now().utc)
    monitor.inspect(f"{ROOT}/a/disk", msgspec.json.encode(inventory))
    assert harness.subscriber.events() == []


async def test_notice_of_another_evaluator_is_not_repeated() -> None:
    first, second = MessagingHarness(), MessagingHarness()
    make_monitor(first).inspect(f"{ROOT}/observation", b"{}")
    (notice,) = first.subscriber.received
    monitor = make_monitor(second)
    monitor.inspect(notice.topic, notice.payload)
    monitor.inspect(f"{ROOT}/observation", b"{}")
    assert second.subscriber.events() == []


@pytest.mark.parametrize(("status", "unserved"), [("ready", ["x"]), ("lost", ["plc-1", "x"])])
async def test_nodes_served_elsewhere_get_no_notice(status: str, unserved: list[str]) -> None:
    harness = MessagingHarness()
    monitor = make_monitor(harness)
    worker = WorkerStatus(worker="all", status=status, serves=("edge-8", "plc-*"))
    monitor.inspect(f"{ROOT}/edge-8/workers/all", msgspec.json.encode(worker))
    monitor.inspect(f"{ROOT}/doctor-0123abcd/trial", b"?")
    monitor.inspect(f"{ROOT}/cleared/observation", b"")
    for node in (NODE, "demo-1", "edge-8", "plc-1", "x"):
        monitor.inspect(f"{ROOT}/{node}/observation", b"{}")
    assert [delivery.topic.split("/")[2] for delivery in harness.subscriber.received] == unserved


@pytest.mark.parametrize(("is_retained", "count"), [(False, 2), (True, 1)])
async def test_only_a_new_publish_is_rejected_again(*, is_retained: bool, count: int) -> None:
    harness = MessagingHarness()
    harness.open(b"{")
    await asyncio.sleep(2 * LIVE_REPEAT_SECONDS)
    harness.decoder.open(Delivery(topic=WISH, payload=b"{", is_retained=is_retained))
    assert len({event.id for event in harness.subscriber.events()}) == count
