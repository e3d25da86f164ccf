"""Send restore orders to a `FakeNode`."""

import asyncio
from datetime import UTC, datetime
from typing import Any

from tests.unit.workers.responder.fake_node import NODE, FakeNode

from evictd_schemas import Observation, Order, OrderStatus, Pod, PodReference, SignalReading, topics

ORDER = topics.ORDER.at(NODE, name="restore")
STATUS = topics.ORDER_STATUS.at(NODE, name="restore")
RECORD = topics.STOPPED.at(NODE, namespace="shop", name="web")


def order(web: PodReference, uid: str = "back", **fields: Any) -> Order:
    return Order(uid=uid, kind="Restore", target=web, **{"deadline_seconds": 60, **fields})


def observation(*pods: Pod, sequence: int = 1) -> Observation:
    return Observation(
        node=NODE,
        time=datetime(2026, 1, 1, tzinfo=UTC),
        sequence=sequence,
        signals={"memory.available": SignalReading(available=1, capacity=2)},
        pods=pods,
    )


async def run_order(node: FakeNode, placed: Order) -> OrderStatus:
    """Publish an order and return its final status."""
    node.publish(placed, ORDER)
    await asyncio.sleep(100)
    status = node.retained(STATUS, OrderStatus)
    assert isinstance(status, OrderStatus)
    return status
