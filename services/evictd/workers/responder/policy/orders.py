"""Validate the evictor's orders, and build the replies.

An order asks the responder to free disk space (`Reclaim`), to start a workload that evictd has
stopped (`Restore`), or to delete that workload's `Stopped` record (`Forget`).
"""

from collections.abc import Iterable, Sequence
from datetime import timedelta

from evictd.core import structs
from evictd.core.backoff import back_off_seconds
from evictd.core.compiled_config import Rules
from evictd.core.effects import StartOutcome, StartResult
from evictd.core.time import truncate_to_second
from evictd.core.workloads.identity import is_started_again
from evictd.core.workloads.names import qualified_name
from evictd.workers.responder.policy.progress_reports import describe_start_error
from evictd.workers.responder.policy.stop_state_machine import check_mode
from evictd_schemas import Moment, Order, OrderStatus, Pod, PodReference, StepOutcome, Stopped
from evictd_schemas.values.observation import RestorePolicy
from evictd_schemas.values.orders import OrderKind, OrderState


def is_finished(order: Order, status: OrderStatus | None) -> bool:
    """Whether `status` shows that the order has ended.

    A task that was running when the worker exited is run again; its steps are idempotent.
    """
    return (
        status is not None and status.order_uid == order.uid and status.state != OrderState.RUNNING
    )


def refusal_reason(rules: Rules, order: Order) -> str | None:
    """Return why a request to free disk space, or restore or forget a workload, is refused.

    None means accepted. Cleanups and restores run only in `act` mode, regardless of the sender.
    """
    if order.kind not in set(OrderKind):
        return f"unknown order kind {order.kind[:80]!r}; expected one of {', '.join(OrderKind)}"
    if order.kind != OrderKind.RECLAIM and order.target is None:
        return f"a {order.kind.lower()} order requires a target"
    if order.kind == OrderKind.FORGET:
        return None  # affects no workload, so it is allowed in every mode
    return check_mode(rules) or ("the order is a dry run" if order.dry_run else None)


def is_estimate(order: Order) -> bool:
    """Whether the evictor asks only how much a disk cleanup would free. Every mode allows that."""
    return order.kind == OrderKind.RECLAIM and order.dry_run


def running_status(order: Order) -> OrderStatus:
    """Build the reply that an order is running."""
    return OrderStatus(order_uid=order.uid, state=OrderState.RUNNING)


def refused_status(
    order: Order, reason: str, at: Moment, steps: Sequence[StepOutcome] = ()
) -> OrderStatus:
    """Build the reply that an order was refused.

    For a dry run, `steps` holds the estimates of what each cleanup step would free.
    """
    return OrderStatus(
        order_uid=order.uid,
        state=OrderState.REFUSED,
        steps=tuple(steps),
        finished=at,
        message=reason,
    )


def finished_status(order: Order, steps: Sequence[StepOutcome], at: Moment) -> OrderStatus:
    """Build the reply that an order has finished.

    Node statistics sampled after `at` reflect its effect.
    """
    return OrderStatus(
        order_uid=order.uid, state=OrderState.FINISHED, steps=tuple(steps), finished=at
    )


def unsupported_step(step: str, runtimes: Sequence[str]) -> StepOutcome:
    """Build the outcome of a reclaim step that no runtime supports. Later steps still run."""
    return StepOutcome(step=step, error=f"not supported by {', '.join(runtimes) or 'any runtime'}")


def check_stopped_record(target: PodReference, record: Stopped | None) -> str | None:
    """Return an error unless the record shows that evictd stopped this workload instance."""
    if record is None or record.uid != target.uid:
        return f"{qualified_name(target)} was not stopped by evictd"
    return None


def restore_result(
    order: Order, record: Stopped, outcome: StartOutcome, at: Moment
) -> tuple[OrderStatus, Stopped | None]:
    """Turn an attempt to restart an evicted workload into a reply and an updated `Stopped` record.

    The record is None if the workload is running or was removed. A refused start switches it to
    manual restore. A failed start increases the backoff, unless the runtime did not respond.
    """
    if outcome.runs:
        return structs.replace(finished_status(order, (), at), message=outcome.why), None

    # `UNASKED` means that the runtime did not respond, so the workload is not at fault.
    untried = outcome.result in (StartResult.REFUSED, StartResult.UNASKED)
    state = OrderState.REFUSED if untried else OrderState.FAILED
    status = OrderStatus(order_uid=order.uid, state=state, finished=at, message=outcome.why)
    if outcome.result is StartResult.NOT_FOUND:
        return status, None
    if outcome.result is StartResult.UNASKED:
        return status, record
    if outcome.result is StartResult.REFUSED:
        status = structs.replace(status, unstartable=True)
        return status, structs.replace(record, restore=RestorePolicy.MANUAL)

    attempts = record.attempts + 1
    next_try_time = at.time + timedelta(seconds=back_off_seconds(attempts))
    return status, structs.replace(
        record,
        attempts=attempts,
        start_error=describe_start_error(outcome),
        next_try_time=truncate_to_second(next_try_time),
    )


def is_running_again(record: Stopped, namespace: str, name: str, pods: Iterable[Pod]) -> bool:
    """Whether a new instance of the stopped workload is active, however it was started."""
    return any(is_started_again(f"{namespace}/{name}", record, pod) for pod in pods)
