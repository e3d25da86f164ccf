"""Tests that `Stopped` records survive worker restarts and the loss of the broker's data."""

import asyncio
from typing import Any

import pytest
from msgspec import structs
from tests.unit.workers.responder.fake_node import NODE, START, WEB, FakeNode, evict_web, eviction

from evictd.bus import Router
from evictd.core.compiled_config import Budget
from evictd.core.effects import OwnedMessage, StopOutcome, StopResult
from evictd.core.workloads.identity import identify_stopped
from evictd.framework.journal.interface import MemoryJournal
from evictd.testing.fake_runtime import FakeRuntime
from evictd_schemas import Observation, Order, OrderStatus, Pod, PodReference, topics

pytestmark = pytest.mark.looptime

ORDER = topics.ORDER.at(NODE, name="restore")
RECORD = topics.STOPPED.at(NODE, namespace="shop", name="web")


def wipe_broker(node: FakeNode) -> None:
    """Replace the bus with one that has no retained messages."""
    node.bus = Router()
    node.bus.attach(node)


async def restore(node: FakeNode, web: PodReference, **fields: Any) -> None:
    """Publish a Restore order and wait for it to finish."""
    node.publish(
        Order(uid="back", kind="Restore", target=web, deadline_seconds=60, **fields), ORDER
    )
    await asyncio.sleep(100)


@pytest.mark.parametrize("seconds", [1, 3600])
async def test_records_are_republished_after_broker_data_loss(seconds: int) -> None:
    node = FakeNode()
    async with node.run_responder():
        web = await evict_web(node)
        record = node.stopped()
        node.publish(None)
        await asyncio.sleep(seconds)
    wipe_broker(node)
    async with node.run_responder():
        republished = node.stopped()
        assert record is not None
        assert republished is not None
        assert structs.replace(republished, epoch=0, rev=0) == structs.replace(
            record, epoch=0, rev=0
        )
        await restore(node, web)
    assert node.runtime.starts == [("shop", "web")]
    wipe_broker(node)
    async with node.run_responder():
        assert node.stopped() is None


async def test_restored_workload_is_not_recorded_again_after_restart() -> None:
    """The last journaled step still contains the effect that published the record."""
    node = FakeNode()
    async with node.run_responder():
        web = await evict_web(node)
        await restore(node, web)
        assert node.stopped() is None
    message_count = len(node.received)
    async with node.run_responder():
        await asyncio.sleep(10)
    assert RECORD not in [delivery.topic for delivery in node.received[message_count:]]


async def test_retained_record_is_copied_to_new_journal() -> None:
    node = FakeNode()
    async with node.run_responder():
        await evict_web(node)
    node.forget_journal()
    async with node.run_responder():
        node.publish(None)
        await asyncio.sleep(1)
    wipe_broker(node)
    async with node.run_responder():
        assert node.stopped() is not None


async def test_record_cleared_by_operator_stays_cleared() -> None:
    node = FakeNode()
    async with node.run_responder():
        await evict_web(node)
        node.publish(None, RECORD)
        node.publish(None)
        await asyncio.sleep(60)
    async with node.run_responder():
        assert node.stopped() is None


@pytest.mark.parametrize("kind", ["Restore", "Forget"])
async def test_record_deletion_is_journaled_before_order_finishes(
    kind: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    node = FakeNode()
    waiting: dict[str, OwnedMessage | None] = {}
    hold, commit = node.journal.hold, node.journal.commit

    async def write(rows: Any) -> None:
        for topic, message in waiting.items():
            hold(topic, message)
        waiting.clear()
        await commit(rows)

    monkeypatch.setattr(node.journal, "hold", waiting.__setitem__)
    monkeypatch.setattr(node.journal, "commit", write)
    async with node.run_responder():
        web = await evict_web(node)
        node.publish(None)
        await asyncio.sleep(1)
        assert RECORD in await node.journal.records()
        node.publish(Order(uid="back", kind=kind, target=web, deadline_seconds=60), ORDER)
        await asyncio.sleep(100)
    status = node.retained(topics.ORDER_STATUS.at(NODE, name="restore"), OrderStatus)
    assert status.state == "Finished"
    assert await node.journal.records() == {}


async def test_records_move_to_new_node_name() -> None:
    node = FakeNode()
    async with node.run_responder():
        await evict_web(node)
    record = (await node.journal.records())[RECORD]
    wipe_broker(node)
    node.journal = MemoryJournal()
    former = topics.STOPPED.at("edge-6", namespace="shop", name="web")
    node.journal.hold(former, record)
    async with node.run_responder():
        assert node.stopped() is not None
    assert former not in node.bus.retained
    assert await node.journal.records() == {RECORD: record}


class TimedOut(FakeRuntime):
    """A runtime whose stops with a short grace period time out but may still take effect."""

    late_seconds: float | None = 8

    async def stop(self, pod: PodReference, grace_seconds: int | None) -> StopOutcome:
        if grace_seconds is None or grace_seconds > 1:
            return await super().stop(pod, grace_seconds)
        if self.late_seconds is not None:
            loop = asyncio.get_running_loop()
            loop.call_later(self.late_seconds, self.end, pod.namespace, pod.name)
        return StopOutcome(result=StopResult.FAILED, why="no answer")


@pytest.mark.parametrize("killed", [False, True])
async def test_late_exit_after_eviction_deletion_is_recorded(*, killed: bool) -> None:
    node = FakeNode(runtime := TimedOut())
    web = runtime.begin(WEB, stops_in_seconds=None)
    async with node.run_responder():
        node.publish(eviction(web, grace=1))
        await asyncio.sleep(1)
        node.publish(None)
        await asyncio.sleep(1 if killed else 20)
    if killed:
        await asyncio.sleep(20)
        wipe_broker(node)
    async with node.run_responder() as responder:
        await asyncio.sleep(1)
        assert responder.states == {}
    record = node.stopped()
    assert record is not None
    assert record.uid == web.uid


async def test_overlapping_stop_is_recorded_after_failure_and_eviction_deletion() -> None:
    node = FakeNode(runtime := TimedOut())
    runtime.late_seconds = None
    web = runtime.begin(WEB, stops_in_seconds=20)
    async with node.run_responder() as responder:
        node.publish(eviction(web, grace=60))
        await asyncio.sleep(5)
        node.publish(eviction(web, grace=1))
        await asyncio.sleep(1)
        node.publish(None)
        await asyncio.sleep(30)
        assert node.stopped() is not None
        assert responder.states == {}


@pytest.mark.parametrize(("runtime", "is_hashed"), [("docker", True), ("systemd", False)])
async def test_record_of_0_9_0_loses_its_clear_text_but_keeps_its_budget(runtime, is_hashed):
    node, labels = FakeNode(), {"tier": "S3CRET"}
    node.runtime.name = runtime
    async with node.run_responder():
        web = node.runtime.begin(Pod(namespace="shop", name="web", uid="", labels=labels))
        node.publish(eviction(web))
        await asyncio.sleep(10)
        assert node.stopped().labels == labels
    async with node.run_responder():
        observation = Observation(node=NODE, time=START, sequence=1, signals={}, pods=())
        node.publish(observation, topics.OBSERVATION.at(NODE))
        await asyncio.sleep(1)
        record = node.stopped()

    assert (record.labels != labels) == is_hashed
    assert Budget(name="web", match_labels=labels).covers(identify_stopped("shop/web", record))
