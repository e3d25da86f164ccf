"""What the evictor does differently on a demo node, which has no responder and no real disk."""

from evictd.core import structs
from evictd.core.signals.names import resource_of
from evictd.rules.eviction_manager.inputs import PassContext
from evictd.rules.eviction_manager.reclaim import steps_for
from evictd.rules.host.state import EvictorState
from evictd_schemas import Order, OrderStatus, StepOutcome
from evictd_schemas.values.decision import Mode
from evictd_schemas.values.orders import OrderState
from evictd_schemas.values.pressure import Resource


def list_reclaim_steps(context: PassContext, signal: str) -> tuple[str, ...]:
    """Return a signal's reclaim steps in this pass. A demo node must report what they free."""
    if context.rules.simulated:
        reading = context.update.observation.signals.get(signal)
        if reading is None or reading.reclaimable is None or context.rules.mode is not Mode.ACT:
            return ()
    return steps_for(context.rules, context.layout, signal)


def finish_reclaim(
    context: PassContext, state: EvictorState, signal: str, order: Order
) -> EvictorState:
    """Give a demo node's pending reclaim its result at once. Nothing is deleted."""
    pending = state.reclaims.pending
    if pending is None or not context.rules.simulated:
        return state

    reading = context.update.observation.signals[signal]
    freed = int(max(0, min(reading.reclaimable or 0, reading.capacity - reading.available)))
    if resource_of(signal) is Resource.INODES:
        step = StepOutcome(step=order.steps[-1], freed_inodes=freed)
    else:
        step = StepOutcome(step=order.steps[-1], freed_bytes=freed)

    outcome = OrderStatus(order_uid=order.uid, state=OrderState.FINISHED, steps=(step,))
    return state.with_reclaims(pending=structs.replace(pending, outcome=outcome))
