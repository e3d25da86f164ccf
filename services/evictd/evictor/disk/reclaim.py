"""Plan the reclaim of disk space before an eviction: its steps, order and success criteria.

Corresponds to the kubelet's `reclaimNodeLevelResources`. The responder runs the steps.
"""

from collections.abc import Iterable, Mapping, Sequence
from uuid import NAMESPACE_URL, uuid5

from evictd.core.compiled_config import Mode, Rules
from evictd.core.effects import Publish, Retract
from evictd.core.orders import OrderKind, OrderState
from evictd.core.signals import quantities
from evictd.core.signals.filesystems import NODEFS_SIGNALS, reclaim_steps
from evictd.core.signals.names import DISK_RESOURCES, resource_of
from evictd.core.time import Now, is_same_boot
from evictd.evictor.inputs import PressureUpdate
from evictd.evictor.state.disk import PendingReclaim
from evictd_schemas import (
    Layout,
    Order,
    OrderStatus,
    ReclaimOutcome,
    StepOutcome,
    ThresholdStatus,
    topics,
)

RECLAIM_ORDER_NAME = "reclaim"
"""All reclaim orders share this topic name, so a new order replaces the previous one."""
RECLAIM_SECONDS = 60.0
"""How long the responder may take to reclaim; a filling disk cannot wait longer."""
RECHECK_SECONDS = 30.0
"""How long to wait for a new sample after a reclaim: three default sampling intervals."""

EMPTY_STEP_RETRY_SECONDS = 600.0
"""Delay before a reclaim step that freed nothing is repeated while the pressure lasts.

Images take hours to become unused, so retrying on every sample is pointless.
"""


def steps_for(rules: Rules, layout: Layout, signal: str) -> tuple[str, ...]:
    """Return the reclaim steps for a signal, in execution order.

    The host profile reclaims only container engine data, so it has no steps for nodefs if the
    engine has a separate file system.
    """
    if rules.reclaim_steps is None:
        return reclaim_steps(layout).get(signal, ())
    elsewhere = layout.dedicated_image_fs and signal in NODEFS_SIGNALS
    return () if elsewhere or resource_of(signal) not in DISK_RESOURCES else rules.reclaim_steps


def drop_empty_steps(
    steps: Sequence[str], empty_steps: Mapping[str, float], now: Now
) -> tuple[str, ...]:
    """Filter out the reclaim steps that recently freed nothing for this signal."""
    return tuple(
        step
        for step in steps
        if step not in empty_steps
        or now.boot_seconds - empty_steps[step] >= EMPTY_STEP_RETRY_SECONDS
    )


def find_empty_steps(outcomes: Iterable[StepOutcome], now: Now) -> dict[str, float]:
    """Map each reclaim step that freed nothing to the current boot-clock time.

    This uses the measured change in free space, not what the engine reports as deleted.
    """
    return {
        step.step: now.boot_seconds
        for step in outcomes
        if step.freed_bytes <= 0 and step.freed_inodes <= 0
    }


def carry_over_kept(
    earlier: ReclaimOutcome | None, steps: tuple[StepOutcome, ...]
) -> tuple[StepOutcome, ...]:
    """Add the earlier results of steps that were skipped because they had kept everything."""
    if earlier is None or earlier.dry_run or not steps:
        return steps
    ran = {step.step for step in steps}
    skipped = (step for step in earlier.steps if step.step not in ran and not step.taken_total)
    return (*steps, *(step for step in skipped if step.kept))


def describe_steps(steps: Sequence[str], mode: Mode) -> str:
    """Describe the reclaim steps that run, or would run, before an eviction."""
    names = " and ".join(steps)
    if mode is Mode.ACT:
        return f"reclaiming {names} first"
    return f"{names} would be reclaimed first; mode is {mode}"


def has_dry_run_result(reclaimed: Mapping[str, ReclaimOutcome], signal: str) -> bool:
    """Return whether a dry-run reclaim already ran during this threshold breach."""
    return signal in reclaimed and reclaimed[signal].dry_run


def build_order(rules: Rules, signal: str, steps: tuple[str, ...], update: PressureUpdate) -> Order:
    """Build the message that asks the responder to free disk space, with a deterministic UID."""
    pressure = update.pressure
    identity = f"{rules.node}|{signal}|{pressure.epoch}|{pressure.sequence}"
    until = None if rules.reclaim_steps is None else _target_available(pressure.thresholds, signal)
    return Order(
        uid=str(uuid5(NAMESPACE_URL, identity)),
        kind=OrderKind.RECLAIM,
        signal=signal,
        steps=steps,
        until_available=until,
        dry_run=rules.mode is not Mode.ACT,
        deadline_seconds=RECLAIM_SECONDS,
    )


def order_topic(rules: Rules) -> str:
    return topics.ORDER.at(rules.node, name=RECLAIM_ORDER_NAME)


def publish_order(rules: Rules, order: Order) -> Publish:
    return Publish(topic=order_topic(rules), message=order)


def retract_order(rules: Rules) -> Retract:
    """Return the effect that deletes the retained MQTT message requesting a disk cleanup."""
    return Retract(topic=order_topic(rules))


def is_order_done(status: OrderStatus) -> bool:
    """Return whether the responder has ended a disk cleanup or restore, successfully or not."""
    return status.state != OrderState.RUNNING


def is_sampled_after(reclaiming: PendingReclaim, update: PressureUpdate) -> bool:
    """Return whether the node's statistics were sampled once the disk cleanup had finished."""
    outcome = reclaiming.outcome
    if outcome is None or outcome.state != OrderState.FINISHED:
        return False
    if update.pressure.sequence <= reclaiming.sequence:
        return False
    finished, observed = outcome.finished, update.pressure.observed
    if finished is None or observed is None or not is_same_boot(finished, observed):
        return True
    return (observed.uptime_seconds or 0.0) >= (finished.uptime_seconds or 0.0)


def is_pressure_resolved(rules: Rules, signal: str, update: PressureUpdate) -> bool:
    """Return whether no threshold is met, counting minimum reclaim and ignoring grace periods.

    The kubelet profile checks all thresholds. The host profile checks only this signal's, so that
    memory pressure cannot get a workload stopped for a disk that has recovered.
    """
    return not any(
        item.met_with_minimum_reclaim
        for item in update.pressure.thresholds
        if rules.reclaims_like_kubelet or item.signal == signal
    )


def _target_available(thresholds: Iterable[ThresholdStatus], signal: str) -> int | None:
    """Return the free amount that resolves the signal's met thresholds; None if none is met."""
    targets = [
        threshold.quantity + _minimum_reclaim(threshold)
        for threshold in thresholds
        if threshold.signal == signal and threshold.met and threshold.quantity is not None
    ]
    return max(targets, default=None)


def _minimum_reclaim(threshold: ThresholdStatus) -> int:
    text = threshold.minimum_reclaim
    if text is None:
        return 0
    if text.endswith("%"):
        return int(quantities.parse_percentage(text).fraction * (threshold.capacity or 0))
    return quantities.parse_quantity(text).value or 0
