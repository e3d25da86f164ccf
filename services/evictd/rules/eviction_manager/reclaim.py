"""Plan the reclaim of disk space before an eviction: its steps, order and success criteria.

Corresponds to the kubelet's `reclaimNodeLevelResources`. The responder runs the steps.

An *order* is a message in which the evictor asks the responder to do a task. A *breach* lasts while
a threshold is met, and can see several *attempts* to reclaim.
"""

from collections.abc import Iterable, Mapping, Sequence
from uuid import NAMESPACE_URL, uuid5

from evictd.core import structs
from evictd.core.compiled_config import Rules
from evictd.core.effects import Publish, Retract
from evictd.core.signals import quantities
from evictd.core.signals.filesystems import (
    CONTAINERFS,
    IMAGEFS,
    find_image_disk,
    names_of_disk,
    reclaim_steps,
)
from evictd.core.signals.names import resource_of
from evictd.core.time import Now, is_same_boot
from evictd.rules.eviction_manager.inputs import PressureUpdate
from evictd.rules.eviction_manager.state.reclaims import PendingReclaim, ReclaimAttempt
from evictd_schemas import (
    Layout,
    Number,
    Order,
    OrderStatus,
    Pressure,
    ReclaimOutcome,
    StepOutcome,
    ThresholdStatus,
    topics,
)
from evictd_schemas.values.decision import Mode
from evictd_schemas.values.orders import DEAD_CONTAINERS, TRUNCATE_LOGS, OrderKind, OrderState
from evictd_schemas.values.pressure import Resource

RECLAIM_ORDER_NAME = "reclaim"
"""All reclaim orders share this topic name, so a new order replaces the previous one."""
RECLAIM_SECONDS = 60.0
"""How long the responder may take to reclaim; a filling disk cannot wait longer."""
RECHECK_SECONDS = 30.0
"""How long to wait for a new sample after a reclaim: three default sampling intervals."""

REPEAT_DECLINE = 0.1
"""A reclaim is repeated once this fraction of the remaining space has been used."""
REPEAT_SECONDS_MIN = 5.0
REPEAT_SECONDS_MAX = 60.0
"""Without such a decline, the pause between reclaims doubles from the minimum to the maximum.

Repeating is worthwhile because an old image becomes unused only once a deployment has finished.
"""


def steps_for(rules: Rules, layout: Layout, signal: str) -> tuple[str, ...]:
    """Return the reclaim steps for a signal, in execution order.

    In the host profile, a step runs only for the disk and the resource that it frees. Data whose
    location is unknown is taken to be on imagefs or containerfs.
    """
    if rules.reclaim_steps is None:  # the kubelet's `buildSignalToNodeReclaimFuncs`
        return reclaim_steps(layout).get(signal, ())

    unknown = {IMAGEFS, CONTAINERFS}
    layers = {layout.layers_on} if layout.layers_on else unknown
    logs = {layout.logs_on} if layout.logs_on else unknown
    images = layers | {find_image_disk(layout)}

    # The file systems that each step frees. A truncated log keeps its inode.
    freed = {
        DEAD_CONTAINERS: layers | logs,
        TRUNCATE_LOGS: set() if resource_of(signal) is Resource.INODES else logs,
    }
    disk = names_of_disk(layout, signal)
    return tuple(step for step in rules.reclaim_steps if disk & freed.get(step, images))


def is_repeat_due(
    rules: Rules, attempt: ReclaimAttempt, available: Number, now: Now, *, is_final: bool
) -> bool:
    """Return whether to reclaim again.

    `is_final` means that the alternative is to stop a workload, or to report that nothing helps.
    """
    seconds = now.boot_seconds - attempt.boot_seconds
    is_needed = is_final or _has_declined(attempt, available)
    return seconds >= (rules.profile.reclaim_pause_seconds if is_needed else attempt.pause_seconds)


def note_attempt(earlier: ReclaimAttempt | None, available: Number, now: Now) -> ReclaimAttempt:
    """Record a reclaim that began with `available` free, and choose the pause after it."""
    pause = REPEAT_SECONDS_MIN
    if earlier is not None and not _has_declined(earlier, available):
        pause = min(2 * earlier.pause_seconds, REPEAT_SECONDS_MAX)
    return ReclaimAttempt(boot_seconds=now.boot_seconds, pause_seconds=pause)


def _has_declined(attempt: ReclaimAttempt, available: Number) -> bool:
    return available < attempt.available * (1 - REPEAT_DECLINE)


def follow_attempts(
    attempts: Mapping[str, ReclaimAttempt], pressure: Pressure
) -> dict[str, ReclaimAttempt]:
    """Note any rise in free space since each attempt, and drop those whose breach has ended."""
    met = {item.signal: item.available or 0 for item in pressure.thresholds if item.met}
    return {
        signal: structs.replace(attempt, available=max(attempt.available, met[signal]))
        for signal, attempt in attempts.items()
        if signal in met
    }


def is_news(earlier: ReclaimOutcome | None, steps: Sequence[StepOutcome]) -> bool:
    """Return whether a reclaim is the first, has removed something or has failed in a new way."""
    if earlier is None or earlier.dry_run or has_removed(steps):
        return True
    known = {step.error for step in earlier.steps}
    return any(step.error and step.error not in known for step in steps)


def has_removed(steps: Iterable[StepOutcome]) -> bool:
    return any(step.taken_total for step in steps)


def describe_steps(steps: Sequence[str], rules: Rules) -> str:
    """Describe the reclaim steps that run, or would run, before an eviction."""
    names = " and ".join(steps)
    if rules.mode is Mode.ACT:
        return f"reclaiming {names} first"
    mode = "" if rules.lacks_candidates else f"; mode is {rules.mode}"  # the Decision adds a hint
    return f"{names} would be reclaimed first{mode}"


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

    # Without comparable times, a later sequence number has to suffice.
    finished = outcome.finished
    observed = update.pressure.observed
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
