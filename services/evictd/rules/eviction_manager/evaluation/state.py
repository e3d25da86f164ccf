"""The evaluator's per-node state and the inputs of its step function.

A threshold is *met* while its signal is too low, and *due* once its grace period has passed. A
*pass* is the evaluation of one observation.
"""

from datetime import datetime

from msgspec import Struct

from evictd.core.effects import Tick
from evictd.core.signals.thresholds import Part, Threshold, Value, threshold_identity, value_text
from evictd.rules.eviction_manager.evaluation.hard_threshold_forecast import SampleHistory
from evictd.rules.eviction_manager.evaluation.reading_plausibility import Evidence
from evictd_schemas import (
    Layout,
    Moment,
    Observation,
    OrderStatus,
    Pressure,
    ThresholdStatus,
    ThresholdTerm,
)
from evictd_schemas.values.pressure import ConditionType


class ConditionMemory(Struct, frozen=True, kw_only=True):
    """The last published status of a node condition, and when it changed.

    `pressure` is the last known True or False, so that an intermediate Unknown is not a transition.
    """

    status: str
    since: datetime
    pressure: bool = False


class EvaluatorState(Struct, frozen=True, kw_only=True):
    """The evaluator's state for one node. It stores no pods.

    - `last`: the newest observation received.
    - `evaluated`: the newest observation evaluated, with the profile's memory view applied.
    - `received_boot_seconds`: when `last` arrived by the evaluator's clock, to detect staleness.
    - `first_observed`: when each met threshold became met, by threshold key.
    - `last_observed`: when each node condition last had a met threshold.
    - `unresolved`: keys of the thresholds that were due in the previous pass.
    - `trail`, `evidence`: recent samples for forecasts and stall checks. They are lost on restart.
    - `reclaimed`: when a reclaim finished. The next observation is a recheck of the same pass.
    - `pressure`: the last published message.
    """

    last: Observation | None = None
    evaluated: Observation | None = None
    received_boot_seconds: float | None = None
    layout: Layout | None = None
    derived: bool = False
    """Whether containerfs thresholds are derived. False for an unsupported split layout."""
    first_observed: dict[str, Moment] = {}
    last_observed: dict[ConditionType, Moment] = {}
    unresolved: tuple[str, ...] = ()
    trail: SampleHistory = {}
    evidence: Evidence = Evidence()
    conditions: dict[ConditionType, ConditionMemory] = {}
    reclaimed: Moment | None = None
    stale: bool = False
    pressure: Pressure | None = None

    @property
    def first_pass(self) -> bool:
        """Whether no observation has been evaluated yet, in this run or an earlier one."""
        return self.pressure is None


class ObservationUpdate(Struct, frozen=True, kw_only=True, tag=True):
    """A received observation. If `is_retained`, it was a retained message and is not evaluated."""

    observation: Observation
    is_retained: bool = False


class RecoveredPressure(Struct, frozen=True, kw_only=True, tag=True):
    """The retained Pressure message that the evaluator published before it restarted."""

    pressure: Pressure


class ReclaimUpdate(Struct, frozen=True, kw_only=True, tag=True):
    """The responder's progress report on a task. A finished disk cleanup triggers a recheck."""

    status: OrderStatus


class NodeRemoved(Struct, frozen=True, kw_only=True, tag=True):
    """The node's retained observation was deleted, so the node is no longer monitored."""


type EvaluatorInput = ObservationUpdate | RecoveredPressure | ReclaimUpdate | NodeRemoved | Tick


def threshold_key(threshold: Threshold) -> str:
    """Return a threshold's identity as a string, for use as a key in the evaluator's state."""
    return repr(threshold_identity(threshold))


def is_status_of(threshold: Threshold, status: ThresholdStatus) -> bool:
    """Return whether a published status describes this threshold, by its visible fields."""
    return (
        threshold.signal == status.signal
        and threshold.operator == status.operator
        and threshold.grace_seconds == status.grace_period_seconds
        and threshold.name == status.name
        and value_text(threshold.value, threshold.signal) == status.value
        and _has_same_parts(threshold.all_of, status.all_of)
        and _has_same_parts(threshold.any_of, status.any_of)
    )


def _has_same_parts(parts: tuple[Part, ...], terms: tuple[ThresholdTerm, ...] | None) -> bool:
    configured = [(part.signal, value_text(part.value, part.signal)) for part in parts]
    return configured == [(term.signal, term.value) for term in terms or ()]


def format_minimum_reclaim(threshold: Threshold) -> str | None:
    """Format the threshold's minimum reclaim, or return None if it has none."""
    reclaim: Value | None = threshold.minimum_reclaim
    return None if reclaim is None else value_text(reclaim, threshold.signal)
