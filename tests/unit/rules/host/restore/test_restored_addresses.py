"""`Restored` names a changed address, whether the order's status or an observation is first."""

import pytest
from tests.unit.workers.evictor.harnesses.evictor import uid_of
from tests.unit.workers.evictor.harnesses.restore import only_order, restore_harness

from evictd.rules.eviction_manager.inputs import OrderStatusUpdate
from evictd_schemas import AddressChange, OrderStatus, Pod

CHANGE = AddressChange(network="front", former="10.0.0.3", new="10.0.0.2", taken_from="shop/web")


@pytest.mark.parametrize("is_observed_first", [False, True])
def test_event_says_whose_address_was_taken(*, is_observed_first: bool) -> None:
    harness = restore_harness()
    harness.record_stop("web", addresses={"front": CHANGE.new}, restore="manual")
    harness.record_stop("api", addresses={"front": CHANGE.former}, restore="manual")
    harness.observe_healthy()
    order = only_order(harness.command("Restore", "shop/api"))
    if is_observed_first:
        harness.pods = [
            Pod(namespace="shop", name="api", uid=uid_of("api 2"), addresses={"front": CHANGE.new})
        ]
        result = harness.observe_healthy(after=1)
    else:
        status = OrderStatus(order_uid=order.uid, state="Finished", address_changes=(CHANGE,))
        result = harness.deliver(OrderStatusUpdate(name="restore", status=status))
    (data,) = (item for item in result.event_data if item["reason"] == "Restored")
    assert data["message"].endswith("; its address is now 10.0.0.2, which shop/web had")
    assert [item["former"] for item in data["addressChanges"]] == [CHANGE.former]
