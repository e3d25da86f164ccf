"""Restore commands that include a workload which its runtime cannot start."""

from tests.evictor.restore_stage import COMMAND_TOPIC, only_order, restore_stage, restored_names

from evictd.evictor.inputs import OrderStatusUpdate
from evictd_schemas import OrderStatus


def test_restore_all_starts_the_others_and_is_then_refused() -> None:
    stage = restore_stage()
    stage.record_stop("api", restore="manual")
    stage.record_stop("client", restore="manual", depends_on=("shop/plain",))
    stage.record_stop("plain", restore="manual")
    order = only_order(stage.command("Restore"))
    status = OrderStatus(order_uid=order.uid, state="Refused", message="no", unstartable=True)
    stage.deliver(OrderStatusUpdate(name="restore", status=status))
    result = stage.observe_healthy(after=60)
    assert restored_names(result) == ["api"]
    stage.status(only_order(result), "Finished")
    answer = stage.state.answers[COMMAND_TOPIC]
    assert (answer.state, answer.message) == ("Refused", "cannot restore shop/plain and 1 more: no")
    stage.command("Restore", "shop/plain")
    assert restored_names(stage.observe_healthy()) == ["plain"]
