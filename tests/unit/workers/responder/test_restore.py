"""Tests for Restore orders and for detecting workloads that were restarted externally."""

import asyncio

import pytest
from msgspec import structs
from tests.unit.workers.responder.fake_node import NODE, WEB, FakeNode, evict_web, eviction, topic
from tests.unit.workers.responder.restore_orders import (
    ORDER,
    RECORD,
    STATUS,
    observation,
    order,
    run_order,
)

from evictd.core.compiled_config import Rules
from evictd.core.effects import StartOutcome, StartResult
from evictd.testing.fake_runtime import FakeRuntime
from evictd_schemas import Order, OrderStatus, Pod, PodReference, topics
from evictd_schemas.values.decision import Mode

pytestmark = pytest.mark.looptime


async def test_restore_starts_workload_once_and_clears_record() -> None:
    node = FakeNode()
    async with node.run_responder():
        web = await evict_web(node)
        status = await run_order(node, order(web))
        node.publish(order(web), ORDER)
        await asyncio.sleep(10)
        node.publish(None, ORDER)
        await asyncio.sleep(1)
    assert (status.order_uid, status.state) == ("back", "Finished")
    assert node.runtime.starts == [("shop", "web")]
    (again,) = (await node.runtime.list()).workloads
    assert again.pod.uid != web.uid
    assert node.stopped() is None
    assert STATUS not in node.bus.retained


async def test_restore_requires_matching_stopped_record() -> None:
    node = FakeNode()
    async with node.run_responder():
        unknown = PodReference(namespace="shop", name="other", uid="x")
        status = await run_order(node, order(unknown, "1"))
        assert (status.state, status.message) == (
            "Refused",
            "shop/other was not stopped by evictd",
        )
        web = await evict_web(node)
        earlier = PodReference(namespace="shop", name="web", uid="earlier")
        assert (await run_order(node, order(earlier, "2"))).state == "Refused"
        assert node.stopped() is not None
    assert node.runtime.starts == []
    assert web.uid != earlier.uid


@pytest.mark.parametrize("mode", [Mode.OBSERVE, Mode.DRY_RUN])
async def test_nothing_is_started_outside_act_mode(mode: Mode) -> None:
    node = FakeNode()
    async with node.run_responder():
        web = await evict_web(node)
        node.rules = Rules(node=NODE, mode=mode)
        status = await run_order(node, order(web))
    assert (status.state, status.message) == ("Refused", f"mode is {mode}")
    assert node.runtime.starts == []


async def test_failed_start_counts_attempt_and_keeps_record() -> None:
    node = FakeNode()
    async with node.run_responder():
        web = await evict_web(node)
        node.runtime.failure = "no such network"
        status = await run_order(node, order(web))
        assert (status.state, status.message) == ("Failed", "no such network")
        record = node.stopped()
        assert record is not None
        assert record.attempts == 1
        node.runtime.failure = None
        assert (await run_order(node, order(web, "again"))).state == "Finished"
    assert node.stopped() is None


async def test_restoring_removed_workload_clears_record() -> None:
    node = FakeNode()
    async with node.run_responder():
        web = await evict_web(node)
        node.runtime.remove("shop", "web")
        status = await run_order(node, order(web))
    assert (status.state, status.message) == ("Failed", "the workload was removed")
    assert node.stopped() is None


class Unstartable(FakeRuntime):
    """A runtime that refuses every start."""

    async def start(self, namespace: str, name: str, runtime_id: str) -> StartOutcome:
        del namespace, name, runtime_id
        return StartOutcome(result=StartResult.REFUSED, why="it cannot")


class Unreachable(FakeRuntime):
    """A runtime whose engine does not respond to starts."""

    async def start(self, namespace: str, name: str, runtime_id: str) -> StartOutcome:
        del namespace, name, runtime_id
        return StartOutcome(result=StartResult.UNASKED, why="no answer")


async def test_unreachable_runtime_does_not_count_as_attempt() -> None:
    node = FakeNode(runtime := Unreachable())
    node.runtime = runtime
    async with node.run_responder():
        web = await evict_web(node)
        before = node.stopped()
        status = await run_order(node, order(web))
        assert (status.state, status.message) == ("Refused", "no answer")
        assert node.stopped() == before


class Hung(FakeRuntime):
    """A runtime whose starts hang."""

    async def start(self, namespace: str, name: str, runtime_id: str) -> StartOutcome:
        del namespace, name, runtime_id
        await asyncio.sleep(10_000)
        raise AssertionError


@pytest.mark.parametrize(
    ("runtime", "state", "why", "restore"),
    [
        (Unstartable(), "Refused", "it cannot", "manual"),
        (Hung(), "Failed", "start timed out after 60 s", "auto"),
    ],
)
async def test_refused_start_switches_to_manual_restore_but_timeout_does_not(
    runtime: FakeRuntime, state: str, why: str, restore: str
) -> None:
    node = FakeNode(runtime)
    node.runtime = runtime
    async with node.run_responder():
        web = await evict_web(node)
        status = await run_order(node, order(web))
    assert (status.state, status.message) == (state, why)
    record = node.stopped()
    assert record is not None
    assert record.restore == restore


async def test_observing_new_instance_clears_record() -> None:
    node = FakeNode()
    async with node.run_responder():
        web = await evict_web(node)
    late = Pod(namespace="shop", name="web", uid=web.uid)
    async with node.run_responder():
        node.publish(observation(late), topics.OBSERVATION.at(NODE))
        await asyncio.sleep(1)
        assert node.stopped() is not None
        again = node.runtime.begin(WEB)
        pod = Pod(namespace="shop", name="web", uid=again.uid)
        node.publish(observation(pod, sequence=2), topics.OBSERVATION.at(NODE))
        await asyncio.sleep(1)
    assert RECORD not in node.bus.retained


async def test_deleted_order_is_cancelled_without_status() -> None:
    runtime = Hung()
    node = FakeNode(runtime)
    node.runtime = runtime
    async with node.run_responder():
        web = await evict_web(node)
        node.publish(order(web), ORDER)
        await asyncio.sleep(5)
        node.publish(None, ORDER)
        await asyncio.sleep(100)
    assert STATUS not in node.bus.retained
    assert node.stopped() is not None


async def test_failed_start_does_not_recreate_forgotten_record() -> None:
    node = FakeNode()
    node.runtime.start_seconds = 10
    node.runtime.start_failure = "no such network"
    async with node.run_responder():
        web = await evict_web(node)
        node.publish(order(web), ORDER)
        await asyncio.sleep(2)
        forget = Order(uid="for good", kind="Forget", target=web)
        node.publish(forget, topics.ORDER.at(NODE, name="forget"))
        await asyncio.sleep(20)
    assert node.retained(STATUS, OrderStatus).state == "Failed"
    assert node.stopped() is None


class Slow(FakeRuntime):
    """A runtime that confirms a start five seconds after the workload is running."""

    async def start(self, namespace: str, name: str, runtime_id: str) -> StartOutcome:
        outcome = await super().start(namespace, name, runtime_id)
        await asyncio.sleep(5)
        return outcome


async def test_eviction_during_unconfirmed_start_keeps_new_record() -> None:
    node = FakeNode(runtime := Slow())
    node.runtime = runtime
    async with node.run_responder():
        web = await evict_web(node)
        node.publish(order(web), ORDER)
        await asyncio.sleep(1)
        (again,) = (await runtime.list()).workloads
        node.publish(eviction(again.reference, name="web-2"), topic("web-2"))
        await asyncio.sleep(20)
    record = node.stopped()
    assert record is not None
    assert record.uid == again.reference.uid


class SlowToConfirm(FakeRuntime):
    """A runtime that is stopping an instance that a restart policy created."""

    def is_unwanted_restart(self, pod: Pod) -> bool:
        return pod.uid == "unwanted"


async def test_unwanted_restart_is_recorded_as_stopped_instead_of_restored() -> None:
    node = FakeNode(runtime := SlowToConfirm())
    node.runtime = runtime
    async with node.run_responder():
        await evict_web(node)
        for sequence, (uid, recorded) in enumerate((("unwanted", "unwanted"), ("manual", None)), 1):
            running = observation(structs.replace(WEB, uid=uid), sequence=sequence)
            node.publish(running, topics.OBSERVATION.at(NODE))
            await asyncio.sleep(1)
            assert getattr(node.stopped(), "uid", None) == recorded
