"""The Pressure message: which thresholds are met and which node conditions are set.

It includes all the state that the evaluator needs to resume after a restart.
"""

from typing import Annotated

from msgspec import Struct

from evictd_schemas.common import Epoch, Moment, Number, OneOf, Revision, Timestamp


class NodeCondition(Struct, frozen=True, kw_only=True, rename="camel"):
    """Whether a node is short of one kind of resource."""

    type: Annotated[str, OneOf("ConditionType")]
    status: Annotated[str, OneOf("ConditionStatus")]
    """It stays True for the transition period after the last threshold was met."""
    reason: Annotated[str, OneOf("NodeConditionReason")]
    message: str
    """The met threshold, or why the status is Unknown, in words."""
    last_transition_time: Timestamp
    """When `status` last changed."""
    last_observed: Moment | None = None
    """When one of its thresholds was last met. The transition period counts from then."""


class ThresholdTerm(Struct, frozen=True, kw_only=True, rename="camel"):
    """One part of a composite threshold, so that "1 of 2 conditions met" can be shown."""

    signal: str
    """The signal that this part compares."""
    value: str
    """Its level as configured, such as `10%`."""
    available: Number | None = None
    """The signal's reading, or None if it was not measured."""
    met: bool = False
    """This part holds, whether or not the whole threshold does."""
    within_seconds: float | None = None
    """If set, the signal must be declining fast enough to be below `value` within this time."""
    quantity: int | None = None
    """The absolute amount of `value`, if the signal was measured."""
    subsided: bool = False
    """Only the average of stalls meets the term. The stalls themselves have ended."""


class ThresholdStatus(Struct, frozen=True, kw_only=True, rename="camel"):
    """The evaluation of one configured or derived threshold. Amounts are in the signal's unit."""

    signal: str
    """The signal that it watches, such as `memory.available`."""
    operator: str
    """How the reading is compared with the level, which is `LessThan`."""
    value: str
    """Its level as configured, such as `10%`."""
    grace_period_seconds: float
    """How long it must stay met before it is due. It is 0 for a hard threshold."""
    quantity: int | None = None
    """Its level as an absolute amount, or None if the signal was not measured."""
    minimum_reclaim: str | None = None
    """How far above its level the signal must rise again, as configured."""
    available: Number | None = None
    """The signal's reading, or None if it was not measured."""
    capacity: Number | None = None
    """The total to which a percentage refers, or None if the signal was not measured."""
    observation_time: Timestamp | None = None
    """When the signal was measured."""
    met: bool = False
    """The signal fell below the level, and has not regained it plus the minimum reclaim."""
    met_with_minimum_reclaim: bool = False
    """The signal is below the level plus the minimum reclaim, even if it never met the threshold.
    """
    due: bool = False
    """It has been met for its grace period."""
    fresh: bool = False
    """It is due, and its reading is newer than in the previous observation. Acting only then keeps
    one reading from causing two evictions.
    """
    first_observed: Moment | None = None
    """Since when it has been met, or None if it is not."""
    name: str | None = None
    """What the configuration calls it, if anything."""
    all_of: tuple[ThresholdTerm, ...] | None = None
    """For a composite threshold, the parts that must all hold."""
    any_of: tuple[ThresholdTerm, ...] | None = None
    """For a composite threshold, the parts of which one must hold."""
    rank_by: str | None = None
    """The usage by which victims are ranked, if not that of `signal`."""
    lead_seconds: float | None = None
    """Set while a default forecast threshold is due: the time left to stop a victim before the
    level that it forecasts. Only a victim that needs this much time is evicted.
    """
    subsided: bool = False
    """Only the average of stalls meets the threshold, so it stops nothing and delays no restore."""


class Pressure(Struct, frozen=True, kw_only=True, rename="camel"):
    """The latest evaluation of a node's eviction thresholds and pressure conditions."""

    node: str
    """The same as in the topic."""
    time: Timestamp
    """When it was evaluated."""
    sequence: int
    """That of the evaluated observation, which can arrive after this message."""
    conditions: tuple[NodeCondition, ...]
    """The conditions for memory, disk and PIDs. All three are always listed."""
    thresholds: tuple[ThresholdStatus, ...]
    """Every threshold of the node, whether or not it is met."""
    next_observation_seconds: float | None = None
    """The longest delay before the collector's next sample, or None if any will do."""
    observed: Moment | None = None
    """When the evaluated observation was taken. Timers resume from it after a restart."""
    interval_seconds: float | None = None
    """That of the evaluated observation, or None if it has none."""
    epoch: Epoch = 0
    rev: Revision = 0
