"""Tests for the statuses that the built-in responder publishes for Orders."""

import asyncio
from typing import Any

import msgspec
import pytest
from tests.unit.workers.responder.fake_node import NODE, FakeNode

from evictd.testing.fake_runtime import FakeRuntime
from evictd_schemas import Order, OrderStatus, StepOutcome, topics
from evictd_schemas.values.decision import Mode

pytestmark = pytest.mark.looptime


class ReclaimingRuntime(FakeRuntime):
    """A runtime that supports only the `danglingImages` reclaim step."""

    reclaim_steps = frozenset({"danglingImages"})

    async def reclaim(self, step: str, **options: Any) -> StepOutcome:
        del options
        await asyncio.sleep(3)
        return StepOutcome(step=step, listed_bytes=7)

    async def preview_reclaim(self, step: str, **options: Any) -> StepOutcome:
        del options
        return StepOutcome(step=step, listed_bytes=8, taken=("a:1",), taken_total=1)

    async def track_usage(self) -> None:
        """Do nothing: this fake needs no background tracking."""


ORDER = Order(uid="order-1", kind="Reclaim", steps=("danglingImages", "logs"))


async def test_reclaim_runs_once_and_reports_unsupported_steps() -> None:
    node = FakeNode(ReclaimingRuntime())
    where, status = (
        topics.ORDER.at(NODE, name="reclaim"),
        topics.ORDER_STATUS.at(NODE, name="reclaim"),
    )
    async with node.run_responder():
        node.publish(ORDER, where)
        await asyncio.sleep(1)
        assert node.retained(status, OrderStatus).state == "Running"
        await asyncio.sleep(3)
    finished = node.retained(status, OrderStatus)
    assert finished.state == "Finished"
    assert finished.steps == (
        StepOutcome(step="danglingImages", freed_bytes=7, listed_bytes=7),
        StepOutcome(step="logs", error="not supported by fake"),
    )
    async with node.run_responder():
        node.publish(ORDER, where)
        await asyncio.sleep(10)
        assert node.retained(status, OrderStatus) == finished
        node.publish(None, where)
        await asyncio.sleep(1)
    assert status not in node.bus.retained


@pytest.mark.parametrize(
    ("order", "mode", "why"),
    [
        (ORDER, Mode.OBSERVE, "mode is observe"),
        (Order(uid="2", kind="Restore"), Mode.ACT, "a restore order requires a target"),
        (
            Order(uid="2", kind="Rest"),
            Mode.ACT,
            "unknown order kind 'Rest'; expected one of Reclaim, Restore, Forget",
        ),
    ],
)
async def test_invalid_or_forbidden_order_is_refused_with_reason(
    order: Order, mode: Mode, why: str
) -> None:
    node = FakeNode(ReclaimingRuntime(), mode=mode)
    async with node.run_responder():
        node.publish(order, topics.ORDER.at(NODE, name="any"))
        await asyncio.sleep(10)
    status = node.retained(topics.ORDER_STATUS.at(NODE, name="any"), OrderStatus)
    assert (status.state, status.message) == ("Refused", why)


@pytest.mark.parametrize("mode", list(Mode))
async def test_dry_run_returns_estimates_in_every_mode(mode: Mode) -> None:
    node = FakeNode(ReclaimingRuntime(), mode=mode)
    async with node.run_responder():
        node.publish(
            msgspec.structs.replace(ORDER, dry_run=True), topics.ORDER.at(NODE, name="any")
        )
        await asyncio.sleep(10)
    status = node.retained(topics.ORDER_STATUS.at(NODE, name="any"), OrderStatus)
    assert (status.state, status.message) == ("Refused", "the order is a dry run")
    assert status.steps == (
        StepOutcome(step="danglingImages", listed_bytes=8, taken=("a:1",), taken_total=1),
        StepOutcome(step="logs", error="not supported by fake"),
    )
