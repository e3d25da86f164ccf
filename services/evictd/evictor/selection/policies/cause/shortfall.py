"""Step 3: decide which situation a breach is in, and publish its terms as a Shortfall.

The Shortfall is all that `rules` needs to select the victim, so that `evictd rank` reaches the
evictor's result from a single observation.
"""

from collections.abc import Collection, Mapping, Sequence
from heapq import nlargest
from itertools import takewhile

from evictd.core import structs
from evictd.core.causes import Rule, describe_cause, format_amount
from evictd.core.formatting import qualified_name
from evictd.core.host_processes import is_host_process
from evictd.core.identity import group_by_service
from evictd.core.pods import pod_reference, priority
from evictd.core.signals.names import PSI_STARVED, STALL_SIGNALS
from evictd.core.time import elapsed_seconds
from evictd.evictor.attribution.causes import (
    NOTABLE_FRACTION,
    Consumer,
    Exemption,
    build_cause,
    is_single_step,
    publish_cause,
)
from evictd.evictor.attribution.growth import HORIZON_SECONDS, Timeline
from evictd.evictor.attribution.samples import expected_relief, gauge_of
from evictd.evictor.eligibility import ELIGIBLE_VERDICTS, Verdict
from evictd.evictor.inputs import is_hard_threshold
from evictd.evictor.selection.policies.cause import consumers
from evictd.evictor.selection.policies.cause.breach import LARGE_FRACTION, Breach
from evictd.evictor.selection.policies.cause.delays import find_delay
from evictd.evictor.selection.policies.cause.starvation import describe_starved, find_sufferer
from evictd.evictor.usage.lookup import find_measurement, find_outside_step
from evictd.evictor.usage.verification import ReliefState
from evictd_schemas import Cause, Pod, Relief, Shortfall

YIELDING_MAX = 2
"""The most workloads that are stopped for a cause that cannot be evicted.

Without a limit, an endless leak would take every workload.
"""
INEFFECTIVE_MAX = 2
"""One eviction without effect may be due to its victim, as with files left in a tmpfs."""
NOISE_FRACTION = 0.025
"""Usage that is less than this fraction of the reserve above its median counts as usual."""
GROWING_MAX = 20
REFILL_SECONDS = 60.0
"""Starvation that begins this soon after a stop comes from reading the lost pages back in."""
PRIORITY_MIN, PRIORITY_MAX = -(2**31), 2**31 - 1


def assess(breach: Breach, verdicts: Mapping[str, str]) -> Shortfall:
    """Apply the first rule that fits the breach. `verdicts` has each workload's, by UID."""
    if breach.published is not None:
        return breach.published
    eligible = {uid for uid, verdict in verdicts.items() if verdict in ELIGIBLE_VERDICTS}
    causes = [_choose_replica(cause, eligible) for cause in breach.causes]
    exempt = [cause for cause in causes if cause.uid not in eligible]
    outside = find_outside_step(breach.state, gauge_of(breach.signal), breach.reserve)
    step = build_cause(None, outside) if outside else None
    shortfall = _summarize(breach, eligible, exempt, step)
    if breach.signal == PSI_STARVED:
        return _relieve_starvation(breach, shortfall, causes, eligible)
    if (stop := _find_settling_stop(breach)) is not None:
        reason = f"usage has stopped growing since {qualified_name(stop.pod)} was evicted"
        return _spare_all(shortfall, Rule.SETTLED, reason)
    if candidates := [cause for cause in causes if cause.uid in eligible]:
        return _evict_cause(breach, shortfall, candidates, eligible)
    held = [cause for cause in exempt if verdicts.get(cause.uid) == Verdict.HELD]
    if held and not is_hard_threshold(breach.threshold):
        return _wait_for_hold(breach, shortfall, held[0])
    if delay := find_delay(breach, exempt, has_outside_step=step is not None):
        return _spare_all(structs.replace(shortfall, is_delayed=True), Rule.EXEMPT, delay)
    shortfall = structs.replace(shortfall, growing=_list_unusual(breach, eligible))
    if exempt:
        return _yield_to_exempt_cause(breach, shortfall, exempt[0], eligible)
    return _demand_effect(breach, structs.replace(shortfall, rule=Rule.FULL, cause=step))


def _choose_replica(cause: Consumer, eligible: Collection[str]) -> Consumer:
    """Let the heaviest replica that may be evicted stand for its service, if any may."""
    return next((item for item in cause.list_stand_ins() if item.uid in eligible), cause)


def _summarize(
    breach: Breach, eligible: Collection[str], exempt: Sequence[Consumer], step: Cause | None
) -> Shortfall:
    """Return the figures that all rules publish."""
    context = breach.context
    largest = None if step else consumers.find_largest(breach.sample, context.active_pods, eligible)
    return Shortfall(
        deficit=breach.deficit,
        evictable=sum(
            expected_relief((pod,), breach.signal) or 0
            for pod in (*context.active_pods, *context.host_processes)
            if pod.uid in eligible
        ),
        growth_per_second=_sum_rates(breach.causes),
        exempt_growth_per_second=_sum_rates(exempt),
        consumer=consumers.describe_consumer(
            context.rules,
            breach.signal,
            breach.sample,
            exempt[0].pod if exempt else largest,
            context.update.observation.processes,
        ),
    )


def _sum_rates(causes: Sequence[Consumer]) -> float:
    """Return the growth rate to publish. A single step has a rate of zero."""
    return sum(cause.per_second for cause in causes if not is_single_step(cause.growth))


def _find_timeline(breach: Breach, pod: Pod) -> Timeline | None:
    measurement = find_measurement(breach.state, gauge_of(breach.signal), pod)
    return measurement.timeline_of(qualified_name(pod)) if measurement else None


def _evict_cause(
    breach: Breach, shortfall: Shortfall, causes: Sequence[Consumer], eligible: Collection[str]
) -> Shortfall:
    """Select the cause with the lowest priority, and among those the one with the largest weight.

    A still lower priority must free what the cause has gained, and another minute of its growth.
    """
    ordered = sorted(causes, key=_priority_of)
    first = ordered[0]
    timelines = (_find_timeline(breach, item.pod) for item in first.replicas or [first] if item.pod)
    gained = max(first.amount, sum(item.usage[-1] - item.usual for item in timelines if item))
    needed = int(gained + first.per_second * HORIZON_SECONDS)
    is_alone = breach.signal == PSI_STARVED or breach.explain_futility(first.pod)
    replicas = [item.uid for item in breach.named_causes if item.uid in eligible][:GROWING_MAX]
    return structs.replace(
        shortfall,
        rule=Rule.CAUSE,
        cause=publish_cause(first),
        growing=tuple(dict.fromkeys((*(cause.uid for cause in ordered), *replicas))),
        minimum_relief=breach.sample.capacity if is_alone else needed,
        restriction="another candidate's growth causes the pressure",
    )


def _relieve_starvation(
    breach: Breach, shortfall: Shortfall, causes: Sequence[Consumer], eligible: Collection[str]
) -> Shortfall:
    """Evict a cause and nothing else, unless the last eviction's memory is still free."""
    candidates = sorted((cause for cause in causes if cause.uid in eligible), key=_priority_of)
    cause = next(iter((*candidates, *causes)), None)
    sufferer = cause and find_sufferer(breach.context, breach.state, cause, breach.starved)
    sufferer = sufferer or next(iter(breach.starved), None)
    starved = describe_starved(sufferer) if sufferer else "a workload is starved"
    reference = pod_reference(sufferer) if sufferer else None
    shortfall = structs.replace(shortfall, starved=starved, starved_pod=reference)
    if reason := breach.explain_futility(sufferer):  # `EvictionDidNotHelp` has reported this.
        return _spare_all(
            structs.replace(shortfall, is_delayed=True), Rule.STARVED, f"{starved}; {reason}"
        )
    for stop in reversed(breach.stops):
        is_still_free = breach.sample.free >= stop.free_before + (stop.expected or 0) / 2
        if is_still_free and elapsed_seconds(stop.observed, breach.began) < REFILL_SECONDS:
            reason = f"the memory of {qualified_name(stop.pod)} is still free, so it should recover"
            return _spare_all(shortfall, Rule.SETTLED, reason)
    if candidates:
        return _evict_cause(breach, shortfall, candidates, eligible)
    if cause is None:
        reason = (
            "evictd stops only a workload that grew by 10% of the host's memory as the starvation "
            "began and is not more important than the starved one, and it found none"
        )
        return _spare_all(structs.replace(shortfall, consumer=""), Rule.STARVED, reason)
    published = publish_cause(cause)
    reason = describe_cause(breach.signal, published)
    return _spare_all(structs.replace(shortfall, cause=published), Rule.STARVED, reason)


def _wait_for_hold(breach: Breach, shortfall: Shortfall, cause: Consumer) -> Shortfall:
    published = publish_cause(cause)
    growth = describe_cause(breach.signal, published)
    reason = f"{growth} and is held until a hard threshold is met"
    return structs.replace(_spare_all(shortfall, Rule.HELD, reason), cause=published)


def _yield_to_exempt_cause(
    breach: Breach, shortfall: Shortfall, cause: Consumer, eligible: Collection[str]
) -> Shortfall:
    """Let a lower priority yield if it ends the pressure with room to spare, at most twice.

    Two may share that if none suffices alone. A protected cause is worth any delay; for another,
    each stop must buy a minute, since a shorter delay costs a workload and saves nothing.
    """
    published = publish_cause(cause)
    shortfall = structs.replace(shortfall, cause=published)
    growth = describe_cause(breach.signal, published)
    if reason := breach.explain_futility(cause.pod):
        shortfall = structs.replace(shortfall, consumer=f"{shortfall.consumer}; {reason}")
        return _spare_all(shortfall, Rule.EXEMPT, f"{growth}, but yielding to it did not help")
    remaining = YIELDING_MAX - sum(stop.rule == Rule.EXEMPT for stop in breach.stops)
    if remaining <= 0:
        reason = f"{growth}, and {YIELDING_MAX} workloads have already been evicted for it"
        return _spare_all(shortfall, Rule.EXEMPT, reason)
    limit, needed = _priority_of(cause), breach.deficit + breach.reserve
    lower = (
        pod for pod in breach.context.active_pods if pod.uid in eligible and priority(pod) < limit
    )
    sizes = nlargest(remaining, (expected_relief((pod,), breach.signal) or 0 for pod in lower))
    if sizes and sizes[0] < needed <= sum(sizes):
        needed -= sum(sizes[:-1])
    if limit != PRIORITY_MAX:
        needed = max(needed, int(shortfall.exempt_growth_per_second * HORIZON_SECONDS))
    amount = format_amount(breach.signal, needed)
    return structs.replace(
        shortfall,
        rule=Rule.EXEMPT,
        priority_limit=limit,
        minimum_relief=needed,
        restriction=f"{growth}, and only a lower priority that frees {amount} yields to it",
    )


def _priority_of(cause: Consumer) -> int:
    """Protected workloads outrank all others. Host processes have the default priority."""
    if cause.pod is None or is_host_process(cause.pod):
        return 0
    return PRIORITY_MAX if cause.exemption is Exemption.PROTECTED else priority(cause.pod)


def _spare_all(shortfall: Shortfall, rule: Rule, reason: str) -> Shortfall:
    return structs.replace(shortfall, rule=rule, priority_limit=PRIORITY_MIN, restriction=reason)


def _find_settling_stop(breach: Breach) -> Relief | None:
    """Return the eviction that ended this breach's decline, if the host may stay where it is.

    It may not under a threshold from `evictionHard` or `evictionSoft`, the only ones without a
    name. As in the kubelet, these ask for their amount to be kept free.
    """
    if breach.signal in STALL_SIGNALS or breach.threshold.name is None:
        return None
    if sum(cause.unsettled for cause in breach.causes) >= breach.reserve * NOTABLE_FRACTION:
        return None
    causal = (stop for stop in reversed(breach.stops) if stop.rule in (Rule.CAUSE, Rule.EXEMPT))
    return next(filter(breach.is_unchanged_since, causal), None)


def _usual_usage(timeline: Timeline) -> float:
    """Return the median usage. A newcomer has none, so it goes before an established workload."""
    return 0 if timeline.is_new else timeline.usual


def _list_unusual(breach: Breach, eligible: Collection[str]) -> tuple[str, ...]:
    """Return the candidates that are above their usual usage: by priority, then furthest first.

    The replicas of a service are compared with others by their total.
    """
    unusual = []
    candidates = (pod for pod in breach.context.active_pods if pod.uid in eligible)
    for replicas in group_by_service(candidates).values():
        excesses = [
            (pod, timeline.usage[-1] - _usual_usage(timeline))
            for pod in replicas
            if (timeline := _find_timeline(breach, pod))
        ]
        if (total := sum(excess for _, excess in excesses)) >= breach.reserve * NOISE_FRACTION:
            unusual += [(priority(pod), -total, -own, pod.uid) for pod, own in excesses if own > 0]
    return tuple(uid for *_, uid in sorted(unusual)[:GROWING_MAX])


def describe_excess(breach: Breach, pod: Pod) -> Cause | None:
    """Return a workload's rise above its usual usage, which is why it leads on a full host."""
    timeline = _find_timeline(breach, pod)
    growth = timeline and timeline.measure_growth(_usual_usage(timeline))
    return build_cause(pod, growth) if growth else None


def _demand_effect(breach: Breach, shortfall: Shortfall) -> Shortfall:
    """Demand more of a victim after stops had no effect.

    The memory is then held by something that a stop does not free, or stalls have another source.
    """
    is_stall = breach.signal in STALL_SIGNALS

    def is_ineffective(stop: Relief) -> bool:
        has_failed = is_stall or stop.state == ReliefState.INEFFECTIVE
        return has_failed and breach.is_unchanged_since(stop)

    ineffective = list(takewhile(is_ineffective, reversed(breach.stops)))
    if len(ineffective) < INEFFECTIVE_MAX:
        return shortfall
    minimum = 2 * min(stop.expected or 0 for stop in ineffective[:INEFFECTIVE_MAX])
    if ineffective[0].state == ReliefState.EFFECTIVE:  # memory was freed, but stalls continue
        minimum = int(breach.sample.capacity * LARGE_FRACTION)
    return structs.replace(
        shortfall,
        minimum_relief=minimum,
        restriction=f"the last {len(ineffective)} evictions had no effect",
        skips_unmeasured=sum(stop.expected is None for stop in ineffective) >= INEFFECTIVE_MAX,
    )
