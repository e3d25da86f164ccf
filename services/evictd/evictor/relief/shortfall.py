"""Choose the rule that selects the victim of memory or PID pressure, and publish its terms.

`assess` looks at the usage history and at earlier evictions. The resulting Shortfall is all that
`rules` needs, so that `evictd rank` reaches the evictor's result from a single observation.
"""

from collections.abc import Iterable, Mapping, Sequence
from enum import StrEnum
from functools import cached_property
from itertools import takewhile

from msgspec import structs

from evictd.core.causes import describe_cause, format_amount
from evictd.core.compiled_config import LastResort
from evictd.core.formatting import qualified_name
from evictd.core.host_processes import is_host_process
from evictd.core.pods import is_critical, priority
from evictd.core.signals.names import MEMORY_AVAILABLE, PSI_MEMORY_FULL, STALL_SIGNALS
from evictd.core.signals.thresholds import CUTOFF_THRESHOLD_FRACTION
from evictd.core.time import elapsed_seconds, observation_moment
from evictd.evictor.inputs import PassContext, is_hard_threshold
from evictd.evictor.relief import consumers, onset, verification
from evictd.evictor.relief.causes import (
    Grower,
    attribute_to_processes,
    find_growers,
    has_kept_growth,
    include_processes,
)
from evictd.evictor.relief.samples import UsageSample, expected_relief, gauge_of, take_sample
from evictd.evictor.relief.usage_history import HOST_PROCESSES
from evictd.evictor.relief.verification import ReliefState
from evictd.evictor.selection.candidates import (
    ELIGIBLE_VERDICTS,
    Verdict,
    is_evictable,
    is_unlisted,
)
from evictd.evictor.state import EvictorState
from evictd_schemas import Pod, Relief, Shortfall, ThresholdStatus

HORIZON_SECONDS = 60.0
"""A workload yields to a growing candidate only if it also covers this much further growth."""
RESERVE_FRACTION_MAX = 0.05
"""Caps the reserve, so that a threshold far above the default does not hide a cause."""
CAUSE_FRACTION = 0.25
"""Growth is a cause of the pressure from this fraction of the reserve."""
LARGE_FRACTION = 0.1
"""A candidate with this fraction of capacity is worth stopping even if that may not suffice."""
STALL_DEFICIT_FRACTION = 0.02
STALL_DEFICIT_BYTES_MAX = 1 << 30
"""Stalls have no amount, so a stalling host is assumed to lack this much memory."""
EXHAUSTED_UNSTALLED_PERCENT = 90
"""Memory is exhausted below half its threshold, or if less of the time is free of stalls."""
YIELDING_MAX = 2
"""The most workloads that are stopped for a cause that cannot be evicted."""
INEFFECTIVE_MAX = 2
"""One eviction without effect may be due to its victim, as with files left in a tmpfs."""
PRIORITY_MIN, PRIORITY_MAX = -(2**31), 2**31 - 1


class Rule(StrEnum):
    """The rules that select a victim, as published in a Shortfall."""

    CAUSE = "Cause"
    """The cause is a candidate, and is evicted."""
    HELD = "HeldCause"
    """The cause is held, so the eviction waits for a hard threshold."""
    EXEMPT = "ExemptCause"
    """The cause cannot be evicted. Only less important workloads yield to it."""
    SETTLED = "Settled"
    """The cause has been evicted, and usage has stopped growing. Nothing else is evicted."""
    FULL = "Full"
    """There is no cause, so the ranking decides."""
    COVERING = "Covering"
    """The ranking decides among the pods that can cover the shortfall. See `coverage`."""


class Breach:
    """A met memory or PID threshold, with the sample that shows it and the growth behind it.

    `amount` is the threshold's amount, `deficit` the distance to it, and `reserve` the headroom
    that an eviction should leave above it.
    """

    def __init__(
        self,
        context: PassContext,
        state: EvictorState,
        threshold: ThresholdStatus,
        sample: UsageSample,
    ) -> None:
        self.context, self.state, self.threshold, self.sample = context, state, threshold, sample
        self.signal = threshold.signal
        self.amount = threshold.quantity or 0
        self.deficit = max(0, int(self.amount - (threshold.available or 0)))
        if self.signal in STALL_SIGNALS:
            assumed = min(int(sample.capacity * STALL_DEFICIT_FRACTION), STALL_DEFICIT_BYTES_MAX)
            self.amount = self.deficit = assumed
        self.reserve = min(self.amount, int(sample.capacity * RESERVE_FRACTION_MAX))
        self.began = threshold.first_observed or sample.moment
        delay = onset.estimate_delay(state, self.signal, self.began)
        self._pressure_seconds = delay + elapsed_seconds(self.began, sample.moment)

    @property
    def large_relief(self) -> float:
        """The usage at which a candidate is worth evicting even if the pressure stays."""
        return min(self.sample.capacity * LARGE_FRACTION, self.deficit + self.amount)

    @cached_property
    def published(self) -> Shortfall | None:
        """The evictor's Shortfall, for commands such as `evictd rank`, which have no history."""
        decision = self.state.decision
        if self.state.usage or decision is None:
            return None
        key = (self.signal, is_hard_threshold(self.threshold))
        return decision.shortfall if (decision.signal, decision.hard) == key else None

    def _search(self, key: str, pods: Iterable[Pod], *, with_outside: bool) -> tuple[Grower, ...]:
        return find_growers(
            self.state.usage_history,
            key,
            pods,
            breach_seconds=self._pressure_seconds,
            significant=self.reserve * CAUSE_FRACTION,
            with_outside=with_outside,
        )

    @cached_property
    def _processes(self) -> tuple[Grower, ...]:
        """The host processes that grow most, if together they grow enough to be a cause."""
        if gauge_of(self.signal) != MEMORY_AVAILABLE:
            return ()
        found = self._search(HOST_PROCESSES, self.context.host_processes, with_outside=False)
        active = tuple(grower for grower in found if not grower.has_ended)
        is_cause = sum(grower.weight for grower in active) >= self.reserve * CAUSE_FRACTION
        return active if is_cause else ()

    def _find(self, pods: Iterable[Pod], *, with_outside: bool) -> tuple[Grower, ...]:
        growers = self._search(gauge_of(self.signal), pods, with_outside=with_outside)
        return include_processes(growers, self._processes) if with_outside else growers

    @cached_property
    def growers(self) -> tuple[Grower, ...]:
        """The consumers with the largest growth, including growth too slight to be a cause.

        If the largest is exempt, those that evictd can act on follow if they are growing faster, so
        that weeks of drift in a protected workload or on the host cannot hide a new leak. If it
        only jumped, they follow if they have grown enough since then to be a cause.
        """
        find, rules, pods = self._find, self.context.rules, self.context.active_pods
        growers = find(pods, with_outside=True)
        active = [grower for grower in growers if not grower.has_ended]
        largest = max(active, key=lambda grower: (grower.is_steady, grower.weight), default=None)
        if largest is None or (largest.pod is not None and is_evictable(rules, largest.pod)):
            return growers
        others = self.evictable_growers
        if rules.last_resort is not LastResort.NONE:
            unlisted = (pod for pod in pods if is_unlisted(rules, pod) and pod is not largest.pod)
            others += find(unlisted, with_outside=largest.pod is not None)
        rate = largest.per_second
        if not largest.is_steady:
            rate = self.reserve * CAUSE_FRACTION / largest.growth.seconds
        faster = (item for item in others if item.per_second > rate)
        return (*growers, *(item for item in faster if item.is_steady and item not in growers))

    @cached_property
    def evictable_growers(self) -> tuple[Grower, ...]:
        """The evictable workloads with the largest growth, regardless of exempt consumers."""
        pods = (pod for pod in self.context.active_pods if is_evictable(self.context.rules, pod))
        return self._find(pods, with_outside=False)

    @cached_property
    def causes(self) -> tuple[Grower, ...]:
        """The growers whose growth is large enough, and has not ended before the breach.

        Nothing can grow once memory is exhausted, so the last steady causes then still count.
        """
        causes = tuple(
            cause
            for grower in self.growers
            if not grower.has_ended and grower.weight >= self.reserve * CAUSE_FRACTION
            for cause in self._attribute(grower)
        )
        if any(cause.is_steady for cause in causes) or not self._is_memory_exhausted:
            return causes
        histories, earlier = self.state.usage_history, self.state.steering.steady
        blocked = {grower.uid: grower for grower in earlier if has_kept_growth(histories, grower)}
        return (*blocked.values(), *(cause for cause in causes if cause.uid not in blocked))

    def _attribute(self, grower: Grower) -> tuple[Grower, ...]:
        """Return the host processes behind memory growth outside all workloads, or the grower."""
        if grower.pod is not None or not self._processes:
            return (grower,)
        history = self.state.usage_history[MEMORY_AVAILABLE]
        return attribute_to_processes(history, grower, self._processes)

    @property
    def _is_memory_exhausted(self) -> bool:
        if gauge_of(self.signal) != MEMORY_AVAILABLE:
            return False
        stalls = self.context.update.observation.signals.get(PSI_MEMORY_FULL)
        is_stalled = stalls is not None and stalls.available < EXHAUSTED_UNSTALLED_PERCENT
        return is_stalled or self.deficit > self.amount * CUTOFF_THRESHOLD_FRACTION

    @property
    def cause_uids(self) -> frozenset[str]:
        """The workloads among the causes."""
        if self.published is not None:
            is_causal = self.published.rule == Rule.CAUSE
            return frozenset(self.published.growing if is_causal else ())
        return frozenset(grower.pod.uid for grower in self.causes if grower.pod is not None)

    @cached_property
    def stops(self) -> tuple[Relief, ...]:
        """The recent evictions for this resource whose victims are still stopped, oldest first."""
        running = {qualified_name(pod) for pod in self.context.active_pods}
        completed = verification.completed_stops(self.state, self.signal)
        return tuple(stop for stop in completed if qualified_name(stop.pod) not in running)

    def is_unchanged_since(self, stop: Relief) -> bool:
        """Return whether this breach predates the stop, and half of what was free still is."""
        is_same = elapsed_seconds(stop.observed, self.began) == 0
        return is_same and self.sample.free >= stop.free_before / 2


def find_breach(
    context: PassContext, state: EvictorState, threshold: ThresholdStatus
) -> Breach | None:
    """Return the breach of a memory or PID threshold; None if it is not met or has no reading."""
    if not threshold.met or threshold.quantity is None or threshold.available is None:
        return None
    gauge, observation = gauge_of(threshold.signal), context.update.observation
    sample = state.usage.get(gauge) or take_sample(
        context.rules, observation, gauge, observation_moment(observation)
    )
    return None if sample is None else Breach(context, state, threshold, sample)


def assess(breach: Breach, verdicts: Mapping[str, str]) -> Shortfall:
    """Apply the first rule that fits the breach. `verdicts` has each workload's, by UID."""
    if breach.published is not None:
        return breach.published
    pods = breach.context.active_pods
    eligible = {uid for uid, verdict in verdicts.items() if verdict in ELIGIBLE_VERDICTS}

    def is_candidate(grower: Grower) -> bool:
        return grower.pod is not None and grower.pod.uid in eligible

    exempt = [grower for grower in breach.causes if not is_candidate(grower)]
    growing_exempt = [grower for grower in exempt if grower.is_steady]
    shortfall = Shortfall(
        deficit=breach.deficit,
        evictable=sum(
            expected_relief((pod,), breach.signal) or 0
            for pod in (*pods, *breach.context.host_processes)
            if pod.uid in eligible
        ),
        growth_per_second=sum(grower.per_second for grower in breach.causes if grower.is_steady),
        exempt_growth_per_second=sum(grower.per_second for grower in growing_exempt),
        consumer=consumers.describe_consumer(
            breach.context.rules,
            breach.signal,
            breach.sample,
            exempt[0].pod if exempt else consumers.find_largest(breach.sample, pods, eligible),
            breach.context.update.observation.processes,
        ),
    )
    if candidates := list(filter(is_candidate, breach.causes)):
        return _evict_cause(shortfall, candidates)
    held = [item for item in exempt if verdicts.get(item.uid) == Verdict.HELD]
    if held and not is_hard_threshold(breach.threshold):
        return _wait_for_hold(breach, shortfall, held[0])
    if growing_exempt:
        return _yield_to_exempt_cause(breach, shortfall, growing_exempt[0])
    if (stop := _find_settling_stop(breach)) is not None:
        reason = f"usage has stopped growing since {qualified_name(stop.pod)} was evicted"
        return _spare_all(shortfall, Rule.SETTLED, reason)
    return _follow_ranking(breach, shortfall, list(filter(is_candidate, breach.evictable_growers)))


def _evict_cause(shortfall: Shortfall, causes: Sequence[Grower]) -> Shortfall:
    """Select the cause with the lowest priority, and among those the one that grew most."""
    ordered = sorted(causes, key=_priority_of)
    first = ordered[0]
    return structs.replace(
        shortfall,
        rule=Rule.CAUSE,
        cause=first.to_cause(),
        growing=tuple(grower.pod.uid for grower in ordered if grower.pod is not None),
        minimum_relief=int(first.amount + first.per_second * HORIZON_SECONDS),
        restriction="another candidate's growth causes the pressure",
    )


def _wait_for_hold(breach: Breach, shortfall: Shortfall, cause: Grower) -> Shortfall:
    growth = describe_cause(breach.signal, cause.to_cause())
    reason = f"{growth} and is held until a hard threshold is met"
    return structs.replace(_spare_all(shortfall, Rule.HELD, reason), cause=cause.to_cause())


def _yield_to_exempt_cause(breach: Breach, shortfall: Shortfall, cause: Grower) -> Shortfall:
    """Let a lower priority yield if it ends the pressure with room to spare, at most twice."""
    shortfall = structs.replace(shortfall, cause=cause.to_cause())
    growth = describe_cause(breach.signal, cause.to_cause())
    if sum(stop.rule == Rule.EXEMPT for stop in breach.stops) >= YIELDING_MAX:
        reason = f"{growth}, and {YIELDING_MAX} workloads have already been evicted for it"
        return _spare_all(shortfall, Rule.EXEMPT, reason)
    needed = breach.deficit + breach.reserve
    amount = format_amount(breach.signal, needed)
    return structs.replace(
        shortfall,
        rule=Rule.EXEMPT,
        priority_limit=_priority_of(cause),
        minimum_relief=needed,
        restriction=f"{growth}, and only a lower priority that frees {amount} yields to it",
    )


def _priority_of(grower: Grower) -> int:
    """Protected workloads outrank all others. Host processes have the default priority."""
    if grower.pod is None or is_host_process(grower.pod):
        return 0
    return PRIORITY_MAX if grower.pod.protected or is_critical(grower.pod) else priority(grower.pod)


def _spare_all(shortfall: Shortfall, rule: Rule, reason: str) -> Shortfall:
    return structs.replace(shortfall, rule=rule, priority_limit=PRIORITY_MIN, restriction=reason)


def _find_settling_stop(breach: Breach) -> Relief | None:
    """Return the eviction that ended this breach's decline, if the host may stay where it is."""
    if breach.signal in STALL_SIGNALS or reserves_amount(breach.threshold):
        return None
    causal = (stop for stop in reversed(breach.stops) if stop.rule in (Rule.CAUSE, Rule.EXEMPT))
    return next(filter(breach.is_unchanged_since, causal), None)


def reserves_amount(threshold: ThresholdStatus) -> bool:
    """Return whether the threshold comes from `evictionHard` or `evictionSoft`.

    As in the kubelet, these ask for their amount to be kept free. They are the only unnamed ones.
    """
    return threshold.name is None


def _follow_ranking(breach: Breach, shortfall: Shortfall, growers: Sequence[Grower]) -> Shortfall:
    """Leave the choice to the ranking, but demand more of a victim after stops had no effect.

    An exempt consumer's rise that has ended is not named as the cause, however large it was.
    """
    named = breach.causes or growers
    shortfall = structs.replace(
        shortfall,
        rule=Rule.FULL,
        growing=tuple(grower.pod.uid for grower in growers if grower.pod is not None),
        cause=named[0].to_cause() if named else None,
    )
    is_stall = breach.signal in STALL_SIGNALS

    def is_ineffective(stop: Relief) -> bool:
        return (is_stall or stop.state == ReliefState.INEFFECTIVE) and breach.is_unchanged_since(
            stop
        )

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


def describe_shortfall(signal: str, shortfall: Shortfall) -> str:
    """Describe how much memory or how many PIDs the node lacks, and what evictable pods use."""
    about = "about " if signal in STALL_SIGNALS else ""
    text = f"the deficit is {about}{format_amount(signal, shortfall.deficit)}"
    if shortfall.growth_per_second >= 1:
        text += f" and grows by {format_amount(signal, shortfall.growth_per_second)}/s"
    return f"{text}, candidates hold {format_amount(signal, shortfall.evictable)}"
