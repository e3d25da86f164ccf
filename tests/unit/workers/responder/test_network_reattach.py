"""Tests for restarting workloads that share a restored workload's network, across crashes."""

import asyncio
from collections.abc import Sequence
from itertools import count
from typing import Any

import pytest
from tests.unit.workers.responder.fake_node import NODE, FakeNode, eviction

from evictd.core.effects import StartOutcome, StopOutcome
from evictd.framework.journal.interface import MemoryJournal, Row
from evictd.runtimes import DetachedWorkloads
from evictd.system.clock import LoopClock
from evictd.testing.fake_runtime import FakeRuntime
from evictd.workers.responder.policy.disruption_budgets import NodeWorkloads
from evictd.workers.responder.policy.state import ResponderEffect, StopState
from evictd_schemas import Order, OrderStatus, Pod, PodReference, Stopped, topics

pytestmark = pytest.mark.looptime

VPN = Pod(namespace="home", name="vpn", uid="", termination_grace_period_seconds=5)
TORRENT = Pod(namespace="home", name="torrent", uid="", termination_grace_period_seconds=5)
TRACKER = Pod(namespace="home", name="tracker", uid="", termination_grace_period_seconds=5)
ORDER = topics.ORDER.at(NODE, name="restore")
RECORD = topics.STOPPED.at(NODE, namespace="home", name="vpn")
STATUS = topics.ORDER_STATUS.at(NODE, name="restore")


class SharedNetworkRuntime(FakeRuntime):
    """A runtime in which two workloads share the network namespace of `vpn`.

    With `survives_cancel`, operations finish even if the caller is cancelled, as in real engines.
    """

    def __init__(self, *, survives_cancel: bool = False) -> None:
        super().__init__()
        self.survives_cancel = survives_cancel
        self.start_order: dict[str, int] = {}
        self.counter = count()
        self.problems: tuple[str, ...] = ()
        self.operations: list[asyncio.Task[Any]] = []
        for pod in (VPN, TORRENT, TRACKER):
            self.begin(pod, stops_in_seconds=1.0)
        self.start_seconds = 0.5

    def begin(
        self, pod: Pod, *, stops_in_seconds: float | None = 0.0, uid: str | None = None
    ) -> PodReference:
        self.start_order[pod.name] = next(self.counter)
        return super().begin(pod, stops_in_seconds=stops_in_seconds, uid=uid)

    async def stop(self, pod: PodReference, grace_seconds: int | None) -> StopOutcome:
        outcome: StopOutcome = await self._run_operation(super().stop(pod, grace_seconds))
        return outcome

    async def start(self, namespace: str, name: str, runtime_id: str) -> StartOutcome:
        outcome: StartOutcome = await self._run_operation(
            super().start(namespace, name, runtime_id)
        )
        return outcome

    async def find_detached(self, namespace: str, name: str, runtime_id: str) -> DetachedWorkloads:
        del namespace, runtime_id
        await asyncio.sleep(0.25)
        listed = {workload.pod.name: workload.pod for workload in (await self.list()).workloads}
        if name != "vpn" or name not in listed:
            return DetachedWorkloads()
        lost = (
            pod for pod in listed.values() if self.start_order[pod.name] < self.start_order["vpn"]
        )
        return DetachedWorkloads(pods=tuple(lost), problems=self.problems)

    async def connected(self) -> list[str]:
        """Return the names of running workloads whose network is intact."""
        running = [workload.pod.name for workload in (await self.list()).workloads]
        if "vpn" not in running:
            return []
        return [name for name in running if self.start_order[name] >= self.start_order["vpn"]]

    async def _run_operation(self, operation: Any) -> Any:
        task = asyncio.create_task(operation)
        self.operations.append(task)
        return await (asyncio.shield(task) if self.survives_cancel else task)


class SlowJournal(MemoryJournal[StopState, ResponderEffect]):
    """A journal whose commits take 250 ms."""

    async def commit(self, rows: Sequence[Row[StopState, ResponderEffect]]) -> None:
        await asyncio.sleep(0.25)
        await super().commit(rows)


def make_node(runtime: SharedNetworkRuntime) -> FakeNode:
    node = FakeNode(runtime)
    node.runtime = runtime
    node.journal = SlowJournal()
    return node


async def evict_and_restore_vpn(node: FakeNode) -> None:
    vpn = next(
        workload.reference
        for workload in (await node.runtime.list()).workloads
        if _is_vpn(workload)
    )
    where = topics.EVICTION.at(NODE, namespace="home", name="vpn-1")
    node.publish(eviction(vpn, name="vpn-1"), where)
    await asyncio.sleep(10)
    node.publish(None, where)
    await asyncio.sleep(1)
    assert await connected(node) == []
    order = Order(uid="back", kind="Restore", target=vpn, deadline_seconds=60)
    node.publish(order, ORDER)


def _is_vpn(workload: Any) -> bool:
    return bool(workload.pod.name == "vpn")


async def connected(node: FakeNode) -> list[str]:
    assert isinstance(node.runtime, SharedNetworkRuntime)
    return await node.runtime.connected()


def pending_restarts(node: FakeNode) -> list[str]:
    """Return the journal keys of unfinished network restarts."""
    return [key for key in node.journal.kept if key.startswith("network/")]


def order_status(node: FakeNode) -> OrderStatus:
    status = node.retained(STATUS, OrderStatus)
    assert isinstance(status, OrderStatus)
    return status


async def test_network_dependents_are_restarted_and_reported() -> None:
    node = make_node(runtime := SharedNetworkRuntime())
    runtime.problems = ("home/kept shares its network and was not restarted: it is protected",)
    async with node.run_responder():
        await evict_and_restore_vpn(node)
        await asyncio.sleep(30)
    assert await runtime.connected() == ["torrent", "tracker", "vpn"]
    assert order_status(node).message == (
        "home/kept shares its network and was not restarted: it is protected; "
        "home/torrent, which shares its network, was restarted; "
        "home/tracker, which shares its network, was restarted"
    )
    assert [name for _, name in runtime.starts] == ["vpn", "torrent", "tracker"]
    assert not pending_restarts(node)


@pytest.mark.parametrize("survives_cancel", [False, True], ids=["", "engine finishes operation"])
@pytest.mark.parametrize("eighth", range(60))
async def test_network_is_reattached_after_crash_at_any_point(
    eighth: int, *, survives_cancel: bool
) -> None:
    node = make_node(runtime := SharedNetworkRuntime(survives_cancel=survives_cancel))
    async with node.run_responder():
        await evict_and_restore_vpn(node)
        await asyncio.sleep(eighth / 8)
    async with node.run_responder():
        await asyncio.sleep(60)
    assert await runtime.connected() == ["torrent", "tracker", "vpn"]
    assert node.retained(RECORD, Stopped) is None
    assert not pending_restarts(node)
    await asyncio.gather(*runtime.operations, return_exceptions=True)


async def test_failed_restart_is_reported_and_retried_after_crash() -> None:
    node = make_node(runtime := SharedNetworkRuntime())
    async with node.run_responder():
        await evict_and_restore_vpn(node)
        await asyncio.sleep(2)
        runtime.start_failure = "no such network"
        await asyncio.sleep(10)
        assert "home/torrent shares its network and was not restarted: no such network" in (
            order_status(node).message
        )
    async with node.run_responder():
        runtime.start_failure = None
        await asyncio.sleep(70)
    assert await runtime.connected() == ["torrent", "tracker", "vpn"]


async def test_pending_restart_counts_as_stopped_for_reclaim_and_budgets() -> None:
    node = make_node(runtime := SharedNetworkRuntime())
    sharers = [
        workload.pod for workload in (await runtime.list()).workloads if not _is_vpn(workload)
    ]
    async with node.run_responder() as responder:
        await evict_and_restore_vpn(node)
        await asyncio.sleep(2)
        runtime.start_failure = "no such network"
        await asyncio.sleep(10)
        assert len(pending_restarts(node)) == 2
        assert responder.unavailable.runtime_ids() == {pod.runtime_id for pod in sharers}
        away = responder.unavailable.add_to(NodeWorkloads(), LoopClock().now()).unavailable
        assert {pod.uid for pod in away} == {pod.uid for pod in sharers}
        runtime.start_failure = None
        await asyncio.sleep(70)
        assert responder.unavailable.runtime_ids() == frozenset()


async def test_slow_dependent_does_not_block_order_status() -> None:
    node = make_node(runtime := SharedNetworkRuntime())
    runtime.end("home", "torrent")
    slow = Pod(namespace="home", name="torrent", uid="", termination_grace_period_seconds=40)
    runtime.begin(slow, stops_in_seconds=None)
    async with node.run_responder():
        await evict_and_restore_vpn(node)
        await asyncio.sleep(25)
        assert "home/torrent, which shares its network, is being restarted" in (
            order_status(node).message
        )
        await asyncio.sleep(30)
    assert await runtime.connected() == ["torrent", "tracker", "vpn"]
