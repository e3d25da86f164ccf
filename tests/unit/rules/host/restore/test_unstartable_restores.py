"""Restore commands that include a workload which its runtime cannot start."""

from tests.unit.workers.evictor.harnesses.restore import (
    COMMAND_TOPIC,
    only_order,
    restore_harness,
    restored_names,
)

from evictd.rules.eviction_manager.inputs import OrderStatusUpdate
from evictd_schemas import OrderStatus


def test_restore_all_starts_the_others_and_is_then_refused() -> None:
    harness = restore_harness()
    harness.record_stop("api", restore="manual")
    harness.record_stop("client", restore="manual", depends_on=("shop/plain",))
    harness.record_stop("plain", restore="manual")
    order = only_order(harness.command("Restore"))
    status = OrderStatus(order_uid=order.uid, state="Refused", message="no", unstartable=True)
    harness.deliver(OrderStatusUpdate(name="restore", status=status))
    result = harness.observe_healthy(after=60)
    assert restored_names(result) == ["api"]
    harness.status(only_order(result), "Finished")
    answer = harness.state.commands.statuses[COMMAND_TOPIC]
    assert (answer.state, answer.message) == ("Refused", "cannot restore shop/plain and 1 more: no")
    harness.command("Restore", "shop/plain")
    assert restored_names(harness.observe_healthy()) == ["plain"]
