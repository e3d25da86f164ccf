"""The inputs of an eviction pass, and the order in which it takes the due thresholds.

Each input carries the complete state of its subject, so delivering it twice is harmless.

A *pass* is the evictor's handling of one evaluated sample. A threshold is *met* while its signal is
too low, and *due* once its grace period has passed. A due threshold is *fresh* if no earlier pass
has acted on its statistics.
"""

from collections.abc import Iterable, Mapping
from datetime import datetime
from functools import cached_property

from msgspec import Struct

from evictd.core.compiled_config import Rules, is_layout_unsupported
from evictd.core.signals.names import resource_of, urgency
from evictd.core.time import Now
from evictd.core.workloads.host_processes import process_pods
from evictd.core.workloads.pods import is_active
from evictd.messages.observations import sequence_of
from evictd_schemas import (
    Eviction,
    EvictionRequest,
    Layout,
    Number,
    Observation,
    OrderStatus,
    Pod,
    Pressure,
    RequestStatus,
    SignalReading,
    ThresholdStatus,
)


class PressureUpdate(Struct, frozen=True, kw_only=True):
    """The evaluator's threshold results for a node, with statistics that are at least as recent.

    `is_retained` means that either was a retained message delivered on subscribing. It may be
    stale, so it triggers no eviction.
    """

    pressure: Pressure
    observation: Observation
    is_retained: bool = False
    outage_boot_seconds: float | None = None
    """When the controller or the responder was last unreachable, if ever."""


class EvictionUpdate(Struct, frozen=True, kw_only=True):
    """An update of any Eviction on the node. `eviction` is None once it is garbage-collected."""

    namespace: str
    name: str
    eviction: Eviction | None


class RequestStatusUpdate(Struct, frozen=True, kw_only=True):
    """The controller's status for the evictor's request on `topic`; None once cleared."""

    topic: str
    status: RequestStatus | None


class OrderStatusUpdate(Struct, frozen=True, kw_only=True):
    """The responder's progress on a disk cleanup, restore or record deletion; None once cleared."""

    name: str
    status: OrderStatus | None


class RetainedRequest(Struct, frozen=True, kw_only=True):
    """An EvictionRequest that a previous evictor process left retained on the broker."""

    topic: str
    request: EvictionRequest


def observation_times(pressure: Pressure) -> dict[str, datetime]:
    """Return the timestamp of each signal's statistics in this Pressure."""
    return {
        threshold.signal: threshold.observation_time
        for threshold in pressure.thresholds
        if threshold.observation_time is not None
    }


def is_superseded(rules: Rules, update: PressureUpdate) -> bool:
    """Return whether a later observation shows that a due threshold's signal has recovered.

    The evaluator's results for that observation will follow, so this update must not evict.
    """
    if sequence_of(update.observation) <= update.pressure.sequence:
        return False
    return any(
        # It was below the threshold when evaluated, and is no longer in the later observation.
        item.available < item.quantity <= effective_amount(rules, reading)
        for item in update.pressure.thresholds
        if item.due and item.available is not None and item.quantity is not None
        if (reading := update.observation.signals.get(item.signal)) is not None
    )


def effective_amount(rules: Rules, reading: SignalReading) -> Number:
    """Return a signal's available amount as the node's profile measures it."""
    return reading.views.get(rules.profile.memory_view or "", reading.available)


def fresh_thresholds(
    pressure: Pressure, processed_times: Mapping[str, datetime]
) -> tuple[ThresholdStatus, ...]:
    """Return thresholds past their grace period that have new statistics, most urgent first.

    Corresponds to the kubelet's `thresholdsUpdatedStats`.
    """
    return sort_by_urgency(
        threshold for threshold in pressure.thresholds if _is_fresh(threshold, processed_times)
    )


def acting_threshold(fresh: Iterable[ThresholdStatus]) -> ThresholdStatus | None:
    """Return the first threshold whose signal maps to a reclaimable resource, if any.

    It determines the reclaim steps, the ranking and the victim's grace period.
    """
    return next((threshold for threshold in fresh if resource_of(threshold.signal)), None)


def sort_by_urgency(thresholds: Iterable[ThresholdStatus]) -> tuple[ThresholdStatus, ...]:
    """Sort thresholds by signal urgency, then hard before soft, then in configured order."""
    return tuple(
        sorted(thresholds, key=lambda item: (urgency(item.signal), not is_hard_threshold(item)))
    )


def is_hard_threshold(threshold: ThresholdStatus) -> bool:
    """Return whether the threshold has no grace period, which is how the kubelet defines hard."""
    return threshold.grace_period_seconds == 0


def _is_fresh(threshold: ThresholdStatus, processed_times: Mapping[str, datetime]) -> bool:
    if not threshold.due or threshold.available is None:
        return False
    last = processed_times.get(threshold.signal)
    time = threshold.observation_time
    return last is None or time is None or time > last


class PassContext(Struct, frozen=True, kw_only=True, dict=True):
    """The configuration, threshold results and statistics behind one eviction decision.

    `update` started the pass. `newest` is the latest update, which differs if the pass was
    suspended for a reclaim. `fresh` holds the thresholds to act on, most urgent first.
    """

    rules: Rules
    update: PressureUpdate
    newest: PressureUpdate
    layout: Layout
    fresh: tuple[ThresholdStatus, ...]
    now: Now

    @cached_property
    def active_pods(self) -> tuple[Pod, ...]:
        """The pods that were running when this eviction decision began and that still exist."""
        present = {pod.uid for pod in self.newest.observation.pods or ()}
        pods = self.update.observation.pods or ()
        return tuple(pod for pod in pods if is_active(pod) and pod.uid in present)

    @cached_property
    def host_processes(self) -> tuple[Pod, ...]:
        """The tracked processes outside all workloads, as pods."""
        return process_pods(self.update.observation, self.rules.last_resort_exclude)

    @property
    def rankable(self) -> bool:
        """Whether pods can be ranked: not on a split image file system without its gate."""
        return not is_layout_unsupported(self.rules, self.layout)


def build_context(
    rules: Rules,
    update: PressureUpdate,
    layout: Layout,
    processed_times: Mapping[str, datetime],
    now: Now,
) -> PassContext:
    """Gather the configuration, statistics and breached thresholds for one eviction decision.

    `processed_times` holds the timestamp of each signal's last used reading, so that none is acted
    on twice.
    """
    return PassContext(
        rules=rules,
        update=update,
        newest=update,
        layout=layout,
        fresh=fresh_thresholds(update.pressure, processed_times),
        now=now,
    )
