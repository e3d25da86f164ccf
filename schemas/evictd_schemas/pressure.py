"""The Pressure message: which thresholds are met and which node conditions are set.

It includes all the state that the evaluator needs to resume after a restart.
"""

from msgspec import Struct

from evictd_schemas.common import Moment, Number, Timestamp


class NodeCondition(Struct, frozen=True, kw_only=True, rename="camel"):
    """A MemoryPressure, DiskPressure or PIDPressure condition. All three are always published."""

    type: str
    status: str
    reason: str
    message: str
    last_transition_time: Timestamp
    last_observed: Moment | None = None


class ThresholdTerm(Struct, frozen=True, kw_only=True, rename="camel"):
    """One part of a composite threshold, so that "1 of 2 conditions met" can be shown."""

    signal: str
    value: str
    available: Number | None = None
    met: bool = False
    within_seconds: float | None = None
    """If set, the signal must be declining fast enough to be below `value` within this time."""
    quantity: int | None = None
    """The absolute amount of `value`, if the signal was measured."""
    subsided: bool = False
    """Only the average of stalls meets the term. The stalls themselves have ended."""


class ThresholdStatus(Struct, frozen=True, kw_only=True, rename="camel"):
    """The evaluation of one configured or derived threshold.

    `value` is the threshold as configured, and `quantity` its absolute amount. A threshold is hard
    if its grace period is zero. `met` stays true until the minimum reclaim is reached; `due` means
    that the grace period has also elapsed.
    """

    signal: str
    operator: str
    value: str
    grace_period_seconds: float
    quantity: int | None = None
    minimum_reclaim: str | None = None
    available: Number | None = None
    capacity: Number | None = None
    observation_time: Timestamp | None = None
    met: bool = False
    met_with_minimum_reclaim: bool = False
    due: bool = False
    fresh: bool = False
    first_observed: Moment | None = None
    name: str | None = None
    all_of: tuple[ThresholdTerm, ...] | None = None
    any_of: tuple[ThresholdTerm, ...] | None = None
    rank_by: str | None = None
    lead_seconds: float | None = None
    """Set while a default forecast threshold is due: the time left to stop a victim before the
    level that it forecasts. Only a victim that needs this much time is evicted.
    """
    subsided: bool = False
    """Only the average of stalls meets the threshold, so it stops nothing and delays no restore."""


class Pressure(Struct, frozen=True, kw_only=True, rename="camel"):
    """The latest evaluation of a node's eviction thresholds and pressure conditions."""

    node: str
    time: Timestamp
    sequence: int
    conditions: tuple[NodeCondition, ...]
    thresholds: tuple[ThresholdStatus, ...]
    next_observation_seconds: float | None = None
    observed: Moment | None = None
    """When the evaluated observation was taken. Timers resume from it after a restart."""
    interval_seconds: float | None = None
    epoch: int = 0
    rev: int = 0
