"""Restores that the responder has found to be unwanted."""

from tests.unit.workers.evictor.harnesses.restore import only_order, restore_harness

from evictd.core.workload_rules.restore_waits import PROJECT_STOPPED
from evictd.rules.eviction_manager.inputs import OrderStatusUpdate
from evictd_schemas import OrderStatus


def test_wait_is_explained_and_never_overdue():
    harness = restore_harness()
    harness.record_stop("worker", wait=PROJECT_STOPPED)
    assert not harness.observe_healthy(after=4_000).orders
    (row,) = harness.state.decision.pending_restores
    assert (row.code, row.why) == ("Unwanted", PROJECT_STOPPED.message)
    assert not harness.state.restores.history_of("shop/worker").reported
    assert not only_order(harness.command("Restore", "shop/worker")).automatic


def test_deferred_start_causes_no_back_off():
    harness = restore_harness()
    harness.record_stop("worker")
    order = only_order(harness.observe_healthy(after=600))
    status = OrderStatus(order_uid=order.uid, state="Refused", deferred=True)
    harness.deliver(OrderStatusUpdate(name="restore", status=status))
    assert only_order(harness.observe_healthy(after=1)).automatic
