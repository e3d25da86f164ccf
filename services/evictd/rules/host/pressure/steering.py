"""Choose the workloads and processes that the kernel's OOM killer should pick first.

To *steer* is to raise the OOM score of a *cause*, a workload or host process whose growth explains
the pressure. The `lastResort` setting enables this, even for a cause that may not be evicted.
`update_steering` lists the causes while memory is near a threshold, and the responder raises their
scores. A cause is *released* when its score is reset.

With `lastResort: evict`, `cause.admission` also lets a hard threshold evict such a cause.
"""

import math
from collections.abc import Sequence

from evictd.core import structs
from evictd.core.bounded import keep_newest
from evictd.core.compiled_config import LastResort
from evictd.core.signals.names import MEMORY_AVAILABLE, PSI_STARVED, resource_of
from evictd.core.time import elapsed_seconds
from evictd.core.workload_rules.classification import find_last_resort
from evictd.rules.eviction_manager.inputs import PassContext, is_hard_threshold, sort_by_urgency
from evictd.rules.host.attribution.causes import GrowingConsumer
from evictd.rules.host.attribution.samples import UsageSample
from evictd.rules.host.selection.cause.admission import is_held
from evictd.rules.host.selection.cause.breach import Breach
from evictd.rules.host.state import EvictorState
from evictd.rules.host.state.usage import SteeringState
from evictd_schemas import Pod, ThresholdStatus
from evictd_schemas.values.decision import Action
from evictd_schemas.values.pressure import Resource

NEAR_RATIO = 2
"""Memory is near its hard threshold below this multiple of it."""
LOOKAHEAD_SECONDS = 2.0
"""Memory is also near if its latest decline would take it there within this time."""
CLEAR_RATIO = 2.5
"""Memory is clear of the threshold from this multiple. In between, it may only be hovering."""
RELEASE_SECONDS = 10.0
"""Scores stay raised for this long after the first sample in which memory is no longer near."""
HOVER_SECONDS = 600.0
"""They stay for this long instead if memory is not clear, or if they have been raised again."""
RECHECK_SECONDS = 10.0
RECHECK_FRACTION = 0.1
"""The cause is looked for again once memory has fallen by this fraction of the reserve."""
STEERED_MAX = 10
RELEASED_MAX = 100


def update_steering(
    context: PassContext, state: EvictorState, previous: UsageSample | None
) -> EvictorState:
    """Steer toward the latest causes while memory is near a threshold.

    A cause stays steered when its growth pauses, until another workload or process replaces it.
    """
    steering = state.steering
    sample = state.usage.samples.get(MEMORY_AVAILABLE)
    if context.rules.last_resort is LastResort.NONE or sample is None:
        return state

    # Follow the causes near a threshold. Afterwards, start the timer that releases them.
    now_seconds = context.now.boot_seconds
    earlier = steering.steered
    if (threshold := _find_near_threshold(context, previous, sample, NEAR_RATIO)) is not None:
        steering = _follow_causes(Breach(context, state, threshold, sample))
    elif steering.near_boot_seconds > now_seconds:  # It is infinite while memory is near.
        steering = structs.replace(steering, near_boot_seconds=now_seconds)
    elif _has_recovered(context, steering, sample):
        steering = SteeringState(released=steering.released)

    if steering.steered:
        is_met = threshold is not None and threshold.met
        steered = _keep_causes(context, state, steering, sample, is_met=is_met)
        steering = structs.replace(steering, steered=steered)
    if earlier or steering.released:
        steering = _note_releases(steering, earlier, now_seconds)
    return structs.replace(state, steering=steering)


def _has_recovered(context: PassContext, steering: SteeringState, sample: UsageSample) -> bool:
    is_hovering = bool(steering.steered) and (
        any(cause.uid in steering.released for cause in steering.steered)
        or _find_near_threshold(context, None, sample, CLEAR_RATIO) is not None
    )
    seconds = context.now.boot_seconds - steering.near_boot_seconds
    return seconds >= (HOVER_SECONDS if is_hovering else RELEASE_SECONDS)


def _keep_causes(
    context: PassContext,
    state: EvictorState,
    steering: SteeringState,
    sample: UsageSample,
    *,
    is_met: bool,
) -> tuple[GrowingConsumer, ...]:
    """Drop the causes that may not be touched, and those that have freed their growth.

    Shrinking does not count while a threshold is met, because the kernel is then taking the cause's
    pages. Nor does it count for a cause that was released before, which is known to grow again.
    """
    pods = (*context.active_pods, *context.host_processes)
    uids = {cause.uid for cause in steering.steered}
    allowed = {pod.uid for pod in pods if pod.uid in uids and _may_steer(context, state, pod)}
    return tuple(
        cause
        for cause in steering.steered
        if cause.uid in allowed
        if is_met or cause.uid in steering.released or _has_kept_growth(sample, cause)
    )[:STEERED_MAX]


def _may_steer(context: PassContext, state: EvictorState, pod: Pod) -> bool:
    """Return whether no protection, exclusion or hold keeps `lastResort` from a pod."""
    is_reached = find_last_resort(context.rules, pod) is not LastResort.NONE
    return is_reached and not is_held(context, state, pod)


def _note_releases(
    steering: SteeringState, earlier: Sequence[GrowingConsumer], now_seconds: float
) -> SteeringState:
    """Remember a released cause for `HOVER_SECONDS`, and for as long as it is steered again."""
    uids = {cause.uid for cause in steering.steered}
    released = {
        uid: seconds
        for uid, seconds in steering.released.items()
        if uid in uids or now_seconds - seconds < HOVER_SECONDS
    }
    released |= {cause.uid: now_seconds for cause in earlier if cause.uid not in uids}
    return structs.replace(steering, released=keep_newest(released, RELEASED_MAX))


def _find_near_threshold(
    context: PassContext, previous: UsageSample | None, sample: UsageSample, ratio: float
) -> ThresholdStatus | None:
    """Return the most urgent memory threshold that is met, or else a hard one that is near."""
    thresholds = [
        item
        for item in context.update.pressure.thresholds
        if resource_of(item.signal) is Resource.MEMORY and item.quantity is not None
        if item.signal != PSI_STARVED  # The kernel kills nothing for that.
    ]
    if met := sort_by_urgency(item for item in thresholds if item.met):
        return met[0]

    expected_decline = 0.0
    if previous is not None and (seconds := elapsed_seconds(previous.moment, sample.moment)) > 0:
        expected_decline = max(0, previous.free - sample.free) / seconds * LOOKAHEAD_SECONDS
    near = (
        item
        for item in thresholds
        if item.signal == MEMORY_AVAILABLE and is_hard_threshold(item)
        if (item.available or 0) - expected_decline < (item.quantity or 0) * ratio
    )
    return max(near, key=lambda item: item.quantity or 0, default=None)


def _follow_causes(breach: Breach) -> SteeringState:
    """Look for the causes again, unless little has changed or that would delay an eviction."""
    now_seconds = breach.context.now.boot_seconds
    free = breach.sample.free
    steering = breach.state.steering
    decision = breach.state.decision
    steering = structs.replace(
        steering, near_boot_seconds=math.inf, checked_free=max(steering.checked_free, free)
    )

    is_due = (
        now_seconds - steering.checked_boot_seconds >= RECHECK_SECONDS
        or steering.checked_free - free >= breach.reserve * RECHECK_FRACTION
        or (breach.threshold.met and not steering.steered)
    )
    is_evicting = decision is not None and decision.action == Action.EVICT
    if not is_due or (steering.steered and is_evicting):
        return steering

    steering = structs.replace(steering, checked_boot_seconds=now_seconds, checked_free=free)
    named = tuple(breach.named_causes)
    return structs.replace(steering, steered=named or steering.steered)


def _has_kept_growth(sample: UsageSample, cause: GrowingConsumer) -> bool:
    """Return whether a cause has kept half of its growth, or cannot be measured at present."""
    usage = sample.usage_by(cause.uid)
    return usage is None or usage >= cause.growth.levels[0] + cause.growth.amount / 2
