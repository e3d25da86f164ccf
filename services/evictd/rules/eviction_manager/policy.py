"""The one interface through which the eviction pass is extended.

`PassPolicy` itself does what the kubelet does. `evictd.rules.host.policy` has its only subclass.

A *pass* is the evictor's handling of one evaluated sample. It asks the policy for each choice, and
reports each `Fact`, such as a requested eviction, to `record`. A threshold is *due* once it has
been met for its grace period.
"""

from collections.abc import Callable, Iterable

from msgspec import Struct

from evictd.core.compiled_config import Rules
from evictd.core.protocol.annotations import RequestAnnotations
from evictd.core.signals.names import resource_of
from evictd.core.time import Now
from evictd.rules.eviction_manager import reclaim, selection
from evictd.rules.eviction_manager.inputs import PassContext, is_hard_threshold
from evictd.rules.eviction_manager.requests.grace import pressure_grace_seconds
from evictd.rules.eviction_manager.requests.waiting import wait_reason
from evictd.rules.eviction_manager.selection import NoVictim, Subject, VictimChoice
from evictd.rules.eviction_manager.state import ManagerState, Step
from evictd.rules.eviction_manager.state.evictions import TrackedRequest
from evictd_schemas import Order, Pod, StepOutcome, ThresholdStatus
from evictd_schemas.events.offender import Offender

type Select = Callable[[ThresholdStatus], VictimChoice]
"""`PassPolicy.select_victim` for one pass, which remembers its results."""
type Wait = tuple[ThresholdStatus, str | None]
"""A due threshold, and why it has to wait. The reason is None if it can be acted on."""


class VictimRequested(Struct, frozen=True):
    """The pass has requested the eviction of its `choice`."""

    context: PassContext
    threshold: ThresholdStatus
    choice: VictimChoice
    request: TrackedRequest


class NoVictimFound(Struct, frozen=True):
    """A threshold is due, but nothing may be evicted for it, or no eviction would help."""

    context: PassContext
    threshold: ThresholdStatus
    choice: VictimChoice
    result: NoVictim


class ReclaimOrdered(Struct, frozen=True):
    """The pass has ordered a reclaim for `signal`, and is suspended until that has ended."""

    context: PassContext
    signal: str
    order: Order


class SpaceReclaimed(Struct, frozen=True):
    """A reclaim for `signal` has ended, and was no dry run."""

    signal: str
    steps: tuple[StepOutcome, ...]


class TargetGone(Struct, frozen=True):
    """The target of a request no longer runs. That may be seen before or after `TargetEvicted`."""

    request: TrackedRequest


class TargetEvicted(Struct, frozen=True):
    """The controller has reported the success of a request."""

    request: TrackedRequest


class EvictionFailed(Struct, frozen=True):
    """A request has failed or was refused, so its target is skipped for a while."""

    request: TrackedRequest


type Fact = (
    VictimRequested
    | NoVictimFound
    | ReclaimOrdered
    | SpaceReclaimed
    | TargetGone
    | TargetEvicted
    | EvictionFailed
)


class PassPolicy[State: ManagerState]:
    """The choices of an eviction pass, in the order in which `synchronize` makes them."""

    def defer_thresholds(self, context: PassContext, state: State, select: Select) -> PassContext:
        """Return the context without the due thresholds that need not be acted on yet."""
        return context

    def pick_threshold(self, context: PassContext, state: State, select: Select) -> Wait:
        """Choose the due threshold to act on. There is at least one."""
        return pick_first_unblocked(list_waits(context, state, context.fresh))

    def list_reclaim_steps(self, context: PassContext, signal: str) -> tuple[str, ...]:
        """Return the steps that may free this signal's resource without an eviction."""
        return reclaim.steps_for(context.rules, context.layout, signal)

    def select_victim(
        self, context: PassContext, state: State, threshold: ThresholdStatus
    ) -> VictimChoice:
        """Rank the active pods for a threshold, and select the ones to evict."""
        return selection.select(Subject(context=context, state=state, threshold=threshold))

    def explain_no_victim(
        self, context: PassContext, state: State, threshold: ThresholdStatus, choice: VictimChoice
    ) -> NoVictim:
        """Explain a choice that has no victim."""
        return selection.explain(Subject(context=context, state=state, threshold=threshold), choice)

    def find_offender(
        self, context: PassContext, state: State, signal: str, choice: VictimChoice, writer: str
    ) -> Offender | None:
        """Describe the cause of the pressure, for advice to the operator.

        `writer` is the name of a workload that fills the disk but was not selected, or empty.
        """
        return None

    def prepare_request(
        self, context: PassContext, state: State, threshold: ThresholdStatus, choice: VictimChoice
    ) -> tuple[State, RequestAnnotations]:
        """Plan what follows the victim's eviction, and return the annotations of its request."""
        return state, choice.annotations

    def choose_grace_seconds(
        self, context: PassContext, state: State, pod: Pod, threshold: ThresholdStatus
    ) -> int | None:
        """Return the victim's seconds between SIGTERM and SIGKILL; None means its own."""
        return pressure_grace_seconds(context.rules, pod, hard=is_hard_threshold(threshold))

    def record(self, rules: Rules, state: State, fact: Fact, now: Now) -> Step[State]:
        """Remember something that has happened. Only `TargetEvicted` may have effects."""
        return state, ()


def list_waits(
    context: PassContext, state: ManagerState, thresholds: Iterable[ThresholdStatus]
) -> list[Wait]:
    """Pair each threshold that an eviction can relieve with any reason to wait."""
    return [
        (threshold, wait_reason(context, state, threshold))
        for threshold in thresholds
        if resource_of(threshold.signal) is not None
    ]


def pick_first_unblocked(waits: list[Wait]) -> Wait:
    """Return the most urgent threshold that need not wait, or else the most urgent of all."""
    return next(((threshold, None) for threshold, reason in waits if reason is None), waits[0])
