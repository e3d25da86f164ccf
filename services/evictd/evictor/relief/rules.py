"""Predict whether evicting a workload would free enough memory or PIDs to be worthwhile.

`assess` builds a Shortfall: how far the node is below its threshold, how fast usage grows and what
earlier evictions achieved. `find_unhelpful` compares each candidate's usage with it. The Shortfall
is published, so that `evictd rank` reaches the evictor's result from a single observation.
"""

from collections.abc import Collection, Mapping, Sequence
from itertools import pairwise, takewhile

from msgspec import Struct

from evictd.core.name_and_threshold_formatting import qualified_name
from evictd.core.pods import is_critical, memory_bytes, priority
from evictd.core.signals.names import STALL_SIGNALS
from evictd.core.time import elapsed_seconds, observation_moment
from evictd.evictor.inputs import PassContext, is_hard_threshold
from evictd.evictor.relief import consumers, usage_history, verification
from evictd.evictor.relief.usage_history import UsageSample, gauge_of, sustained_growth
from evictd.evictor.relief.verification import ReliefState, format_amount
from evictd.evictor.selection.groups import EvictionUnit
from evictd.evictor.state import EvictorState
from evictd_schemas import Pod, Relief, Shortfall, ThresholdStatus

HORIZON_SECONDS = 60.0
"""Evictions end the pressure if they cover the deficit and this much further growth."""
MAJOR_FRACTION = 0.1
"""A candidate that holds this fraction of capacity is worth stopping even if that may not suffice:
the growth could end before the relief is used up.
"""
SMALL_FRACTION = 0.25
"""A candidate is small if it frees less than this fraction of what is needed."""
MARGIN_FRACTION = 0.1
"""At least this fraction of the threshold is needed, since a new breach has almost no deficit."""
HEADROOM_FRACTION = 0.02
HEADROOM_BYTES_MAX = 1 << 30
"""The least that a host needs to have free. It is also the assumed deficit of a stalling host."""
EXHAUSTION_SECONDS = 600.0
"""Growth that would take longer than this to use up what is free is a slow leak at most."""
NOISE_FRACTION = 0.05
"""A decline smaller than this fraction of the last relief does not count as continued growth."""
SLOW_LEAK_FRACTION = 0.01
"""Long-term growth below this fraction of what is free is not a leak."""
INEFFECTIVE_MAX = 2
"""One eviction without effect may be due to its victim, as with files left in a tmpfs."""
GROWING_MAX = 100
YIELDING_MAX = 2
"""The most workloads that are stopped for a consumer that keeps growing."""
PRIORITY_MIN, PRIORITY_MAX = -(2**31), 2**31 - 1

Restriction = tuple[int, str]
"""The least relief that justifies another eviction after the earlier ones, and the reason."""
UNRESTRICTED: Restriction = (0, "")


class Assessment(Struct, frozen=True, kw_only=True):
    """A Shortfall, with the threshold's amount (`reserve`) and the resource's capacity."""

    signal: str
    shortfall: Shortfall
    reserve: int
    capacity: int

    @property
    def large_relief(self) -> float:
        """The memory or PID usage at which a workload is worth evicting even if pressure stays."""
        return min(self.capacity * MAJOR_FRACTION, self.shortfall.deficit + self.reserve)

    @property
    def exempt_growth(self) -> float:
        """The growth within `HORIZON_SECONDS` that no eviction can stop."""
        return self.shortfall.exempt_growth_per_second * HORIZON_SECONDS


def expected_relief(unit: Sequence[Pod], signal: str) -> int | None:
    """Return the memory or PIDs that stopping these pods would free; None if one is unmeasured.

    For PSI signals the whole working set counts, because a workload can thrash the file cache.
    """
    total = 0
    for pod in unit:
        usage = usage_history.usage_of(pod, gauge_of(signal))
        if usage is None or pod.stats is None:
            return None
        total += max(usage, memory_bytes(pod.stats)) if signal in STALL_SIGNALS else usage
    return total


def assess(
    context: PassContext, state: EvictorState, threshold: ThresholdStatus, eligible: Collection[str]
) -> Assessment | None:
    """Work out how much memory or how many PIDs must be freed to end a threshold breach.

    `eligible` holds the UIDs of evictable pods. Returns None without a breach or a reading.
    """
    signal, observation = threshold.signal, context.update.observation
    if not threshold.met or threshold.quantity is None or threshold.available is None:
        return None
    sample = usage_history.take_sample(
        context.rules, observation, gauge_of(signal), observation_moment(observation)
    )
    if sample is None:
        return None
    reserve, deficit = threshold.quantity, max(0, int(threshold.quantity - threshold.available))
    if signal in STALL_SIGNALS:
        reserve = deficit = _minimum_headroom(sample)
    shortfall = _find_published_shortfall(state, threshold)
    if shortfall is None:
        samples = state.usage.get(gauge_of(signal), (sample,))
        running = {qualified_name(pod) for pod in context.active_pods}
        stops = [
            relief
            for relief in verification.completed_stops(state, signal)
            if qualified_name(relief.pod) not in running
        ]
        ineffective = _find_ineffective(stops, threshold, sample)
        minimum, restriction = max(
            _restrict_after_no_effect(ineffective, sample.capacity),
            _restrict_after_regrowth(stops, sample, deficit),
        )
        candidates = (pod for pod in context.active_pods if pod.uid in eligible)
        exempt = [pod for pod in context.active_pods if pod.uid not in eligible]
        consumer = consumers.find_consumer(samples, exempt)
        archive = state.usage_archive.get(gauge_of(signal), ())
        priority_limit = None
        if _is_relief_used_up(stops, sample) and (
            _is_still_growing(stops[-1], samples)
            or (
                _is_tolerable(threshold, sample)
                and _are_candidates_steady(stops[-1], archive, sample, eligible)
            )
        ):
            priority_limit = _find_priority_limit(stops, consumer)
            minimum = max(minimum, min(reserve // 2, int(sample.capacity * MAJOR_FRACTION)))
            restriction = _describe_regrowth(stops)
        slow = _find_slow_leaks(archive, samples, eligible)
        growing = _find_growing(samples, eligible) or tuple(slow)[:GROWING_MAX]
        slow_rate = sum(slow.get(uid, 0) for uid in growing)
        shortfall = Shortfall(
            deficit=deficit,
            evictable=sum(expected_relief((pod,), signal) or 0 for pod in candidates),
            growth_per_second=max(sustained_growth(samples), slow_rate),
            exempt_growth_per_second=sustained_growth(samples, excluded=eligible),
            growing=growing,
            restriction=restriction,
            minimum_relief=minimum,
            priority_limit=priority_limit,
            skips_unmeasured=sum(item.expected is None for item in ineffective) >= INEFFECTIVE_MAX,
            consumer=consumers.describe_consumer(signal, sample, consumer, observation.processes),
        )
    return Assessment(signal=signal, shortfall=shortfall, reserve=reserve, capacity=sample.capacity)


def _minimum_headroom(sample: UsageSample) -> int:
    return min(int(sample.capacity * HEADROOM_FRACTION), HEADROOM_BYTES_MAX)


def _find_published_shortfall(state: EvictorState, threshold: ThresholdStatus) -> Shortfall | None:
    """Return the evictor's last published estimate of what must be freed for this threshold.

    Only commands such as `evictd rank` use it, since they have no usage history. Otherwise None.
    """
    decision = state.decision
    if state.usage or decision is None:
        return None
    is_same = (decision.signal, decision.hard) == (threshold.signal, is_hard_threshold(threshold))
    return decision.shortfall if is_same else None


def _find_growing(samples: Sequence[UsageSample], eligible: Collection[str]) -> tuple[str, ...]:
    """Return the UIDs of the evictable pods whose memory or PID usage grows fastest.

    Empty unless evictable pods account for half of the node's growth. The last three samples reveal
    a new leak after an unrelated jump, and the whole history a leak in bursts. The latter is
    ignored while unevictable usage dominates the growth, since it may show only a recent start.
    """
    latest, starts = samples[-1], [samples[-3:][0]]
    if sustained_growth(samples, excluded=eligible) <= sustained_growth(samples) / 2:
        starts.append(samples[0])
    for earlier in starts:
        growth = usage_history.growth_by_workload(earlier, latest)
        grown = {uid: amount for uid, amount in growth.items() if uid in eligible}
        total, seconds = sum(grown.values()), usage_history.seconds_between(earlier, latest)
        is_urgent = total * EXHAUSTION_SECONDS > max(latest.free, 0) * seconds
        if is_urgent and total >= max(latest.used - earlier.used, sum(growth.values())) / 2:
            fastest = max(grown.values())
            return tuple(uid for uid in grown if grown[uid] >= fastest / 2)[:GROWING_MAX]
    return ()


def _find_slow_leaks(
    archive: Sequence[UsageSample], samples: Sequence[UsageSample], eligible: Collection[str]
) -> dict[str, float]:
    """Return the fastest-growing candidates' rates, if candidates caused half of a long decline.

    The decline starts when twice as much was last free. A candidate's growth counts from its first
    sample, so that starting is not taken for leaking. Fast exempt growth takes precedence.
    """
    latest, earlier = samples[-1], (*archive, samples[0])
    start = max((i for i, item in enumerate(archive) if item.free >= 2 * latest.free), default=0)
    seconds = usage_history.seconds_between(earlier[start], latest)
    is_outpaced = sustained_growth(samples, excluded=eligible) * EXHAUSTION_SECONDS > latest.free
    if seconds < usage_history.WINDOW_SECONDS or is_outpaced:
        return {}
    grown = {
        uid: usage - next(filter(None, (item.usage.get(uid) for item in earlier[start:])), usage)
        for uid in eligible
        if (usage := latest.usage.get(uid))
    }
    overall = sum(usage_history.growth_by_workload(earlier[start], latest).values())
    overall += latest.outside - earlier[start].outside
    if sum(grown.values()) <= max(overall / 2, latest.free * SLOW_LEAK_FRACTION, 0):
        return {}
    fastest = max(grown.values())
    return {uid: amount / seconds for uid, amount in grown.items() if amount >= fastest / 2}


def _find_ineffective(
    stops: Sequence[Relief], threshold: ThresholdStatus, sample: UsageSample
) -> list[Relief]:
    """Return the latest consecutive evictions that had no effect on this breach.

    They no longer count once the free amount has halved, when another attempt is worth the risk.
    """
    began = threshold.first_observed or sample.moment

    def is_ineffective(relief: Relief) -> bool:
        return (
            (relief.state == ReliefState.INEFFECTIVE or threshold.signal in STALL_SIGNALS)
            and elapsed_seconds(relief.observed, began) == 0
            and sample.free >= relief.free_before / 2
        )

    return list(takewhile(is_ineffective, reversed(stops)))


def _restrict_after_no_effect(ineffective: Sequence[Relief], capacity: int) -> Restriction:
    """Return the minimum size of the next victim, which rises after evictions had no effect."""
    if len(ineffective) < INEFFECTIVE_MAX:
        return UNRESTRICTED
    minimum = 2 * min(relief.expected or 0 for relief in ineffective[:INEFFECTIVE_MAX])
    if ineffective[0].state == ReliefState.EFFECTIVE:  # memory was freed, but stalls continue
        minimum = int(capacity * MAJOR_FRACTION)
    return minimum, f"the last {len(ineffective)} evictions had no effect"


def _is_relief_used_up(stops: Sequence[Relief], latest: UsageSample) -> bool:
    if not stops or not (freed := stops[-1].expected):
        return False
    return latest.free < stops[-1].free_before + freed / 2


def _describe_regrowth(stops: Sequence[Relief]) -> str:
    return f"growth used up what stopping {qualified_name(stops[-1].pod)} freed"


def _restrict_after_regrowth(
    stops: Sequence[Relief], latest: UsageSample, deficit: int
) -> Restriction:
    """Once a relief is used up, require a major victim or one that ends the pressure by itself."""
    if not _is_relief_used_up(stops, latest) or stops[-1].state != ReliefState.EFFECTIVE:
        return UNRESTRICTED
    return min(deficit, int(latest.capacity * MAJOR_FRACTION)), _describe_regrowth(stops)


def _is_tolerable(threshold: ThresholdStatus, latest: UsageSample) -> bool:
    """Whether the host can stay below this threshold as long as usage does not grow.

    Thresholds from evictionHard and evictionSoft, which have no name, reserve their amount.
    """
    return (
        threshold.name is not None
        and threshold.signal not in STALL_SIGNALS
        and latest.free >= _minimum_headroom(latest)
    )


def _are_candidates_steady(
    last: Relief, archive: Sequence[UsageSample], latest: UsageSample, eligible: Collection[str]
) -> bool:
    """Whether candidates are known to have taken little of what the last eviction freed."""
    before = [item for item in archive if elapsed_seconds(last.observed, item.moment) == 0]
    if not before:
        return False
    grown = usage_history.growth_by_workload(before[-1], latest)
    return sum(grown.get(uid, 0) for uid in eligible) < (last.expected or 0) * SMALL_FRACTION


def _is_still_growing(last: Relief, samples: Sequence[UsageSample]) -> bool:
    since = verification.samples_since(last, samples)
    declines = [max(0, earlier.free - later.free) for earlier, later in pairwise(since)]
    # One jump is not growth, even if a sample falls in the middle of it.
    repeated = sum(declines) - max(map(sum, pairwise([0, *declines])), default=0)
    seconds = elapsed_seconds(last.observed, samples[-1].moment)
    rate = sustained_growth(samples)
    if seconds < usage_history.WINDOW_SECONDS:  # a slow release hides growth outside workloads
        rate = max(rate, last.outside_growth_per_second)
    return max(rate * seconds, repeated) > (last.expected or 0) * NOISE_FRACTION


def _find_priority_limit(stops: Sequence[Relief], consumer: Pod | None) -> int:
    """Avoid feeding one workload after another to a consumer that used up the last relief.

    Only one more workload yields to it, and only a less important one. Host processes have the
    default priority.
    """
    if len(stops) >= YIELDING_MAX:
        return PRIORITY_MIN
    if consumer is None:
        return 0
    return PRIORITY_MAX if is_critical(consumer) else priority(consumer)


def find_unhelpful(
    assessment: Assessment, units: Mapping[str, EvictionUnit], requested: Collection[str]
) -> dict[str, str]:
    """Return, by UID, why evicting a candidate would not help. `units` is in eviction order.

    A candidate whose growth causes the pressure always helps. One whose eviction is already
    `requested` costs nothing more, so it is skipped only if it is too small.
    """
    growing = set(assessment.shortfall.growing)
    causes = {uid for uid, unit in units.items() if any(pod.uid in growing for pod in unit)}
    cause_priority = min((max(map(priority, units[uid])) for uid in causes), default=None)
    futile = {
        uid: reason
        for uid, unit in units.items()
        if uid not in causes and uid not in requested
        if (reason := _explain_futility(assessment, unit, cause_priority))
    }
    remaining = {uid: unit for uid, unit in units.items() if uid not in futile}
    skipped = futile | _find_too_small(assessment, remaining, causes)
    if not causes:
        for uid in _find_substitutes(assessment, units, skipped):
            del skipped[uid]
        remaining = {uid: unit for uid, unit in units.items() if uid not in skipped}
        skipped |= _find_short_lived(assessment, remaining, requested)
    return skipped


def _find_short_lived(
    assessment: Assessment, units: Mapping[str, EvictionUnit], requested: Collection[str]
) -> dict[str, str]:
    """Return, by UID, why candidates are skipped for a much larger one of the same priority.

    Exempt growth gets only one or two evictions, so each must last as long as priorities allow.
    """
    if not assessment.exempt_growth:
        return {}
    needed = assessment.shortfall.deficit + assessment.exempt_growth
    sizes_by_priority: dict[int, dict[str, int]] = {}
    for uid, unit in units.items():
        if (size := expected_relief(unit, assessment.signal)) is not None:
            sizes_by_priority.setdefault(max(map(priority, unit)), {})[uid] = size
    reason = _describe_too_small(assessment.signal, needed)
    skipped: dict[str, str] = {}
    for sizes in sizes_by_priority.values():
        floor = min(needed, max(sizes.values()) / 2)
        skipped |= {uid: reason for uid in sizes if sizes[uid] < floor and uid not in requested}
    return skipped


def _find_substitutes(
    assessment: Assessment, units: Mapping[str, EvictionUnit], futile: Collection[str]
) -> list[str]:
    """Return skipped pods to evict in place of a higher-priority victim of similar size.

    If there is to be an eviction, a modest difference in size must not overrule priorities.
    """
    victim = next((unit for uid, unit in units.items() if uid not in futile), ())
    if not (size := expected_relief(victim, assessment.signal)):
        return []
    minimum = max(size * SMALL_FRACTION, assessment.shortfall.deficit)
    return [
        uid
        for uid in futile
        if max(map(priority, units[uid])) < max(map(priority, victim))
        and (expected_relief(units[uid], assessment.signal) or 0) >= minimum
    ]


def _explain_futility(
    assessment: Assessment, unit: EvictionUnit, cause_priority: int | None
) -> str | None:
    """Explain why evicting these non-growing pods cannot end the pressure; None if it can.

    `cause_priority` is the lowest priority of a growing candidate, if there is one.
    """
    shortfall, size = assessment.shortfall, expected_relief(unit, assessment.signal)
    if cause_priority is not None and shortfall.growth_per_second:
        lasts = (size or 0) >= shortfall.growth_per_second * HORIZON_SECONDS
        if not lasts or max(map(priority, unit)) >= cause_priority:
            return "another candidate's growth causes the pressure"
    limit = shortfall.priority_limit
    if limit is not None and size is not None and max(map(priority, unit)) >= limit:
        return shortfall.restriction
    if size is None:
        return shortfall.restriction if shortfall.skips_unmeasured else None
    if size < shortfall.minimum_relief:
        return shortfall.restriction
    needed = shortfall.deficit + assessment.exempt_growth
    worthwhile = assessment.large_relief
    if max(map(priority, unit)) >= 0:  # only low-priority work is stopped to gain a few seconds
        lasting = min(assessment.exempt_growth, assessment.capacity * MAJOR_FRACTION)
        worthwhile = max(worthwhile, lasting)
    if limit is None and shortfall.evictable < needed and size < worthwhile:
        return "evicting every candidate would not end the pressure"
    return None


def _find_too_small(
    assessment: Assessment, units: Mapping[str, EvictionUnit], causes: Collection[str]
) -> dict[str, str]:
    """Return, by UID, why top-ranked eviction candidates would free too little to be evicted.

    If the small candidates free enough together, or there is no large one, only those much smaller
    than the largest of them are returned.
    """
    shortfall, signal = assessment.shortfall, assessment.signal
    needed = max(
        shortfall.deficit + shortfall.growth_per_second * HORIZON_SECONDS,
        assessment.reserve * MARGIN_FRACTION,
    )
    floor = min(needed * SMALL_FRACTION, assessment.large_relief)
    small: dict[str, int] = {}
    for uid, unit in units.items():
        if (size := expected_relief(unit, signal)) is None or size >= floor or uid in causes:
            break
        small[uid] = size
    members = {pod.uid: pod for uid in small for pod in units[uid]}
    together = expected_relief(tuple(members.values()), signal) or 0
    if len(small) == len(units) or together >= needed:
        floor = max(small.values(), default=0) * SMALL_FRACTION
    reason = _describe_too_small(signal, needed)
    return {uid: reason for uid, size in small.items() if size < floor}


def _describe_too_small(signal: str, needed: float) -> str:
    return f"too small for the {format_amount(signal, needed)} needed"


def describe_shortfall(signal: str, shortfall: Shortfall) -> str:
    """Describe how much memory or how many PIDs the node lacks, and what evictable pods use."""
    about = "about " if signal in STALL_SIGNALS else ""
    text = f"the deficit is {about}{format_amount(signal, shortfall.deficit)}"
    if shortfall.growth_per_second >= 1:
        text += f" and grows by {format_amount(signal, shortfall.growth_per_second)}/s"
    return f"{text}, candidates hold {format_amount(signal, shortfall.evictable)}"
