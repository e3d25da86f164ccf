"""Tests for disruption budgets in the built-in responder worker, on virtual time."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack

import pytest
from msgspec import structs
from tests.unit.workers.responder.fake_node import (
    NODE,
    START,
    WEB,
    FakeNode,
    eviction,
    report_topic,
    topic,
)

from evictd.core.compiled_config import Budget, Portion, Rules
from evictd.core.effects import StopOutcome, StopResult
from evictd.core.workloads.kinds import SWARM_TASK_LABEL
from evictd.runtimes import Change, Listing
from evictd.testing.fake_runtime import FakeRuntime
from evictd.workers.responder.policy.replacements import REPLACEMENT_SECONDS
from evictd_schemas import (
    Eviction,
    Observation,
    Pod,
    PodReference,
    RequesterStatus,
    Stopped,
    topics,
)
from evictd_schemas.values.decision import Mode
from evictd_schemas.values.observation import Kind

pytestmark = pytest.mark.looptime

LABELS = {"app": "web"}


def node_with_budget(
    count: int,
    *more: FakeRuntime,
    min_available: int | None = None,
    max_unavailable: int | None = None,
    seconds: float = 2,
) -> tuple[FakeNode, list[PodReference]]:
    """Build a node with `count` pods under one budget, each taking `seconds` to stop."""
    node = FakeNode()
    node.runtimes = (node.runtime, *more)
    node.rules = Rules(
        node=NODE,
        mode=Mode.ACT,
        budgets=(
            Budget(
                name="web",
                match_labels=LABELS,
                minimum_available=None if min_available is None else Portion(amount=min_available),
                maximum_unavailable=None
                if max_unavailable is None
                else Portion(amount=max_unavailable),
            ),
        ),
    )
    pods = [
        node.runtime.begin(
            structs.replace(WEB, name=f"web-{number}", labels=LABELS), stops_in_seconds=seconds
        )
        for number in range(1, count + 1)
    ]
    return node, pods


def request_eviction(
    node: FakeNode, pod: PodReference, requester: str = "acme.io/mover"
) -> Eviction:
    """Publish an Eviction of the pod on behalf of `requester`."""
    message = eviction(pod, name=pod.name)
    requesters = (RequesterStatus(name=requester, intent="Eviction"),)
    message = structs.replace(
        message, status=structs.replace(message.status, requesters=requesters)
    )
    node.publish(message, topic(pod.name))
    return message


async def test_second_concurrent_eviction_waits_for_new_pod() -> None:
    node, pods = node_with_budget(3, min_available=2)
    async with node.run_responder():
        for pod in pods[:2]:
            request_eviction(node, pod)
        await asyncio.sleep(60)
        assert [pod.name for pod, _ in node.runtime.stops] == ["web-1"]
        refused = node.reports(report_topic("web-2"))[-1]
        assert refused.message == (
            "stop refused (attempts=4) cause=budget: shop/web-2: budget web (minAvailable 2) "
            "needs 2 healthy of 3, and 1 would be left"
        )
        assert not refused.point_of_no_return
        node.runtime.begin(structs.replace(WEB, name="web-4", labels=LABELS))
        await asyncio.sleep(60)
    assert [pod.name for pod, _ in node.runtime.stops] == ["web-1", "web-2"]


async def test_stopped_record_counts_after_restart_and_eviction_deletion() -> None:
    node, pods = node_with_budget(3, max_unavailable=1)
    async with node.run_responder():
        request_eviction(node, pods[0])
        await asyncio.sleep(10)
        node.publish(None, topic("web-1"))
        await asyncio.sleep(1)
    async with node.run_responder():
        request_eviction(node, pods[1])
        await asyncio.sleep(30)
        assert [pod.name for pod, _ in node.runtime.stops] == ["web-1"]
        node.runtime.begin(structs.replace(WEB, name="web-1", labels=LABELS))
        await asyncio.sleep(30)
    assert [pod.name for pod, _ in node.runtime.stops] == ["web-1", "web-2"]


async def test_stop_resumed_after_crash_counts_against_budget() -> None:
    node, pods = node_with_budget(2, max_unavailable=1, seconds=25)
    async with node.run_responder():
        request_eviction(node, pods[0])
        await asyncio.sleep(5)
    async with node.run_responder():
        request_eviction(node, pods[1])
        await asyncio.sleep(60)
    assert {pod.name for pod, _ in node.runtime.stops} == {"web-1"}


async def test_only_budget_checks_wait_for_hung_runtime() -> None:
    node, pods = node_with_budget(2, HungRuntime(), min_available=1)
    async with node.run_responder():
        request_eviction(node, pods[0])
        request_eviction(node, pods[1], "evictd.io/node-pressure")
        await asyncio.sleep(1)
        assert [pod.name for pod, _ in node.runtime.stops] == ["web-2"]
        assert node.reports(report_topic("web-2"))[0].message.endswith(
            "; node pressure ignores budget web (minAvailable 1)"
        )
        await asyncio.sleep(14)
        refused = node.reports(report_topic("web-1"))[-1].message
        assert (
            "cannot be evaluated: workload list from hung is incomplete: listing timed out "
            "after 10 s"
        ) in refused
        request_eviction(node, pods[0], "evictd.io/node-pressure")
        await asyncio.sleep(1)
    assert [pod.name for pod, _ in node.runtime.stops] == ["web-2", "web-1"]


async def test_retained_stopped_record_counts_against_budget() -> None:
    node, pods = node_with_budget(2, max_unavailable=1)
    record = Stopped(uid="0d9f6a52-3a52-4f0e-9a43-1c8f6f2f2a11", time=START, labels=LABELS)
    where = topics.STOPPED.at(NODE, namespace="shop", name="web-0")
    node.publish(record, where)
    async with node.run_responder():
        request_eviction(node, pods[0])
        await asyncio.sleep(20)
        assert node.runtime.stops == []
        last = node.reports(report_topic("web-1"))[-1].message
        assert "needs 2 healthy of 3" in last


async def test_withdrawal_ends_budget_retries() -> None:
    node, pods = node_with_budget(1, min_available=1)
    async with node.run_responder():
        request_eviction(node, pods[0])
        await asyncio.sleep(20)
        node.publish(eviction(pods[0], name="web-1", state="Canceled"), topic("web-1"))
        node.runtime.begin(structs.replace(WEB, name="web-2", labels=LABELS))
        await asyncio.sleep(1200)
    assert node.runtime.stops == []


def swarm_task(slot: int, task_id: str = "first") -> Pod:
    labels = {**LABELS, SWARM_TASK_LABEL: f"shop_web.{slot}.{task_id}"}
    name = "web" if slot == 1 else f"web-{slot}"
    return structs.replace(WEB, name=name, service="web", kind=Kind.SWARM_TASK, labels=labels)


def node_with_swarm_service() -> tuple[FakeNode, list[PodReference]]:
    """Build a node with three tasks under `maxUnavailable: 1`."""
    node, _ = node_with_budget(0, max_unavailable=1)
    return node, [node.runtime.begin(swarm_task(slot), stops_in_seconds=2) for slot in (1, 2, 3)]


def stopped_names(node: FakeNode) -> list[str]:
    return list(dict.fromkeys(pod.name for pod, _ in node.runtime.stops))


async def publish_observation(node: FakeNode) -> None:
    pods = tuple(item.pod for item in (await node.runtime.list()).workloads)
    observation = Observation(node=NODE, time=START, sequence=1, signals={}, pods=pods)
    node.publish(observation, topics.OBSERVATION.at(NODE))


@pytest.mark.parametrize("deleted_after", [1, 10])
@pytest.mark.parametrize("restarts", [0, 2])
async def test_swarm_task_is_unavailable_until_it_is_replaced(
    deleted_after: int, restarts: int
) -> None:
    """The Eviction is deleted during or after the stop."""
    node, tasks = node_with_swarm_service()
    async with AsyncExitStack() as process:
        await process.enter_async_context(node.run_responder())
        request_eviction(node, tasks[0])
        await asyncio.sleep(deleted_after)
        node.publish(None, topic("web"))
        await asyncio.sleep(5)
        for _ in range(restarts):
            await process.aclose()
            await process.enter_async_context(node.run_responder())
        request_eviction(node, tasks[1])
        await asyncio.sleep(60)
        assert "needs 2 healthy of 3" in node.reports(report_topic("web-2"))[-1].message
        node.runtime.begin(structs.replace(swarm_task(1, "second"), ready=False))
        await asyncio.sleep(60)
        assert stopped_names(node) == ["web"]
        node.runtime.begin(swarm_task(1, "third"))
        await asyncio.sleep(60)
    assert stopped_names(node) == ["web", "web-2"]
    assert report_topic("web") not in node.bus.retained


@pytest.mark.parametrize("is_deleted", [False, True])
async def test_task_that_is_never_replaced_blocks_for_a_limited_time(is_deleted: bool) -> None:
    node, tasks = node_with_swarm_service()
    async with node.run_responder() as responder:
        request_eviction(node, tasks[2])
        await asyncio.sleep(10)
        if is_deleted:
            node.publish(None, topic("web-3"))
        request_eviction(node, tasks[1])
        await asyncio.sleep(REPLACEMENT_SECONDS - 20)
        assert stopped_names(node) == ["web-3"]
        await asyncio.sleep(60)
        assert stopped_names(node) == ["web-3", "web-2"]
        assert ("shop/web-3" in responder.states) is not is_deleted


async def test_scaling_down_after_a_replacement_blocks_nothing() -> None:
    node, tasks = node_with_swarm_service()
    async with node.run_responder():
        request_eviction(node, tasks[2])
        await asyncio.sleep(10)
        node.runtime.begin(swarm_task(3, "second"))
        await publish_observation(node)
        node.runtime.end("shop", "web-3")
        request_eviction(node, tasks[1])
        await asyncio.sleep(1)
    assert stopped_names(node) == ["web-3", "web-2"]


async def test_removed_workload_leaves_the_budget_although_its_eviction_remains() -> None:
    node, pods = node_with_budget(3, max_unavailable=1)
    async with node.run_responder() as responder:
        request_eviction(node, pods[2])
        await asyncio.sleep(10)
        await publish_observation(node)
        responder.publisher.retract(topics.STOPPED.at(NODE, namespace="shop", name="web-3"))
        request_eviction(node, pods[1])
        await asyncio.sleep(1)
    assert stopped_names(node) == ["web-3", "web-2"]


class HungRuntime(FakeRuntime):
    """A runtime without workloads whose `list` call hangs."""

    name = "hung"

    async def list(self) -> Listing:
        await asyncio.sleep(10_000)
        return Listing()

    async def stop(self, pod: PodReference, grace_seconds: int | None) -> StopOutcome:
        del pod, grace_seconds
        return StopOutcome(result=StopResult.NOT_FOUND)

    async def watch(self) -> AsyncIterator[Change]:
        return
        yield
