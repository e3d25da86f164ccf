"""Build the Decision message that reports the result of an eviction pass and its reason.

A *pass* is the evictor's handling of one evaluated sample. A threshold is *met* while its signal is
too low, and *due* once its grace period has passed. A *composite* threshold also has *terms*, which
are conditions on other signals.
"""

from collections.abc import Sequence

from evictd.core import structs
from evictd.core.compiled_config import Rules
from evictd.core.effects import Publish
from evictd.core.signals.names import MEMORY_AVAILABLE, STALL_SIGNALS, resource_of
from evictd.core.signals.quantities import format_rounded
from evictd.core.text.formatting import describe_breach, format_limit
from evictd.core.time import Now, elapsed_seconds
from evictd.messages.observations import active_conditions, all_conditions_unknown
from evictd.rules.eviction_manager.inputs import PressureUpdate, is_hard_threshold
from evictd.rules.eviction_manager.mode import describe_mode_fallback
from evictd.rules.eviction_manager.state import ManagerState
from evictd_schemas import (
    Decision,
    Pressure,
    RankedPod,
    Shortfall,
    ThresholdStatus,
    ThresholdTerm,
    topics,
)
from evictd_schemas.values.decision import Action, Mode
from evictd_schemas.values.pressure import Resource

ROWS_MAX = 100
"""Maximum length of each list in a Decision. `rankingTotal` gives the full ranking's length."""


def publish_decision[State: ManagerState](
    rules: Rules,
    state: State,
    update: PressureUpdate,
    now: Now,
    *,
    action: Action,
    reason: str,
    signal: str | None = None,
    is_hard: bool | None = None,
    ranking: Sequence[RankedPod] = (),
    shortfall: Shortfall | None = None,
    order: str | None = None,
) -> tuple[State, Publish]:
    """Build the Decision message, which says what the evictor did and why.

    Returns the evictor's state with that message stored, and the effect that publishes it.
    """
    reason += describe_mode_fallback(rules, state) + describe_memory_views(rules, update, signal)
    active_requests = (request for request in state.evictions.requests if not request.withdrawn)

    decision = Decision(
        node=rules.node,
        time=now.utc,
        sequence=update.pressure.sequence,
        evaluated=state.last_pass.statistics_times,
        mode=rules.mode,
        configured_mode=Mode.ACT if state.last_pass.is_configured_to_act else rules.mode,
        candidates=rules.candidates,
        evict_processes=rules.evict_processes,
        action=action,
        signal=signal,
        hard=is_hard,
        reason=reason,
        ranking=tuple(ranking[:ROWS_MAX]),
        ranking_total=len(ranking),
        eviction_requests=tuple(request.name for request in active_requests),
        order=order,
        shortfall=shortfall,
        reclaims=tuple(state.reclaims.outcomes.values()),
    )

    publish = Publish(topic=topics.DECISION.at(rules.node), message=decision)
    return structs.replace(state, decision=decision), publish


def describe_memory_views(rules: Rules, update: PressureUpdate, signal: str | None) -> str:
    """Report both measures of available memory if evictd's differs from that of `free`.

    Operators compare the value with that tool, which shows the kernel's MemAvailable.
    """
    if signal is not None and resource_of(signal) is not Resource.MEMORY:
        return ""
    reading = update.observation.signals.get(MEMORY_AVAILABLE)
    # `views` has the amount by each measure. There is nothing to report unless the two differ.
    if reading is None or len(set(reading.views.values())) != 2:
        return ""

    view = rules.profile.memory_view
    if view == "mem_available":
        return ""
    effective = reading.available if view is None else reading.views.get(view, reading.available)
    texts = [
        f"{format_rounded(MEMORY_AVAILABLE, amount)} ({name})"
        for name, amount in sorted(reading.views.items(), key=lambda item: item[1] != effective)
    ]

    text = f"; {MEMORY_AVAILABLE} is taken as {texts[0]}, not {texts[1]}"
    cache = reading.views.get("mem_available", 0) - reading.views.get("working_set", 0)
    return f"{text}: {format_rounded(MEMORY_AVAILABLE, cache)} is file cache" if cache > 0 else text


def describe_idle_reason(pressure: Pressure) -> str:
    """Explain why no eviction threshold requires action in this pass."""
    # A threshold is met, but is not due or has been acted on.
    met = [threshold for threshold in pressure.thresholds if threshold.met]
    for threshold in met:
        if not threshold.due and threshold.first_observed and pressure.observed:
            since = elapsed_seconds(threshold.first_observed, pressure.observed)
            if 0 < threshold.grace_period_seconds <= since:
                return f"{describe_breach(threshold)}, but is not getting worse"
            return f"{describe_breach(threshold)} for {_describe_grace_progress(threshold, since)}"
    if met:
        return f"{describe_breach(met[0])}; waiting for newer statistics"

    # No threshold is met.
    conditions = active_conditions(pressure)
    if conditions:
        return f"{' and '.join(conditions)} until the transition period has passed"
    partial = next(filter(None, map(_describe_partial_breach, pressure.thresholds)), None)
    if partial is not None:
        return partial
    return "no observation" if all_conditions_unknown(pressure) else "no resource pressure"


def _describe_grace_progress(threshold: ThresholdStatus, seconds: float) -> str:
    """Describe how much of a met threshold's grace period has elapsed.

    A hard threshold can also be pending, for a minimum duration or for a second sample after a gap.
    The Pressure message carries neither, so no total is shown for it.
    """
    if is_hard_threshold(threshold):
        return f"{seconds:.0f} s, not due yet"
    return f"{int(seconds)} s of its {threshold.grace_period_seconds:g} s grace period"


def _describe_partial_breach(threshold: ThresholdStatus) -> str | None:
    """Describe a composite threshold whose main signal is low but whose other terms are not met.

    Returns None for any other threshold.
    """
    available = threshold.available
    quantity = threshold.quantity
    if available is None or quantity is None or available >= quantity:
        return None
    missing = [_describe_unmet(term) for term in threshold.all_of or () if not term.met]
    if threshold.any_of and not any(term.met for term in threshold.any_of):
        missing += map(_describe_unmet, threshold.any_of)
    if threshold.met or not missing:
        return None
    return f"{describe_breach(threshold)}, but {' and '.join(missing)}"


def _describe_unmet(term: ThresholdTerm) -> str:
    if term.within_seconds:
        limit = f"{format_limit(term)} within {term.within_seconds:g} s"
        return f"{term.signal} is not expected to reach {limit}"
    if term.signal in STALL_SIGNALS and term.quantity is not None:
        return f"stalls ({term.signal}) do not exceed {100 - term.quantity}%"
    return f"{term.signal} is not below {format_limit(term)}"
