"""The three rules that choose the victim of memory or PID pressure.

They are those of docs/operating/choosing-the-victim.md, in the same order:

1. `StopCause`: a candidate is the cause.
2. `YieldToCause`: the cause is not a candidate.
3. `FullHost`: there is no cause.

`assess` finds the rule that applies. Each rule's `of` computes its *terms*, the conditions that a
victim must meet, and its `choose` applies them: the victim is the first candidate that the rule
does not skip. Candidates are ranked by priority, lowest first, and among equals by usage above
their request, largest first.

A *candidate* is a workload that may be stopped. Anything else is *exempt*, and so is a *held*
candidate, whose eviction an operator has paused. A candidate's *unit* is all that must stop with
it. A *traffic carrier* is a proxy, DNS server or VPN. A cause that `admission` has admitted counts
as a candidate.

The *cause* is whatever has grown most above its usual peak, however long that took, together with
anything that has grown at least half as much (see `attribution`). A candidate *yields* if it is
stopped in place of the cause, and its *relief* is what that frees. A breach's *deficit* is the
distance to the threshold, and its *reserve* is the threshold's own amount, up to 5% of capacity.

A restarted workload that has only returned to a level which it had held for an hour is the cause
only if no other candidate has grown (see `policy`).
"""

from collections.abc import Collection, Mapping, Sequence
from enum import Enum, auto
from heapq import nlargest
from itertools import takewhile
from typing import Self

from msgspec import Struct

from evictd.core.signals.names import STALL_SIGNALS
from evictd.core.workloads.host_processes import is_host_process
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import PRIORITY_MAX, priority
from evictd.rules.eviction_manager.inputs import is_hard_threshold
from evictd.rules.host.attribution.causes import (
    NOTABLE_FRACTION,
    Exemption,
    GrowingConsumer,
    publish_cause,
)
from evictd.rules.host.attribution.growth import HORIZON_SECONDS
from evictd.rules.host.selection.cause.breach import LARGE_FRACTION, Breach
from evictd.rules.host.selection.cause.delays import is_cause_stopping, may_cause_be_unlisted
from evictd.rules.host.selection.cause.restraints import (
    CauseCarriesTraffic,
    CauseIsHeld,
    CauseIsStopping,
    EnoughHaveYielded,
    GrowthEnded,
    ListIsLate,
    ProtectionIsImplicit,
    Restraint,
    YieldingDidNotHelp,
)
from evictd.rules.host.selection.cause.situation import Situation, sum_rates
from evictd.rules.host.selection.relations import EvictionUnit
from evictd_schemas import Cause, Relief
from evictd_schemas.values.decision import ReliefState, Rule

YIELDING_MAX = 2
"""The most workloads that stay stopped under rule 2. An endless leak would otherwise take all."""
INEFFECTIVE_MAX = 2
"""One eviction without effect may be due to its victim, as with files left in a tmpfs."""
SMALL_FRACTION = 0.25
"""A candidate is small if it frees less than this fraction of what is needed."""

type Case = "StopCause | YieldToCause | FullHost | StopNothing"
Units = Mapping[str, EvictionUnit]
"""Each candidate's UID, in ranking order, with the workloads that its eviction would stop."""


class Skip(Enum):
    """Why a candidate is not the victim."""

    MISSES_TERMS = auto()
    CANNOT_END_PRESSURE = auto()
    TOO_SMALL = auto()


class Choice(Struct, frozen=True):
    """The UIDs of the candidates in the rule's order, and of those that it skips."""

    order: Collection[str]
    skipped: Mapping[str, Skip]

    @property
    def victim(self) -> str | None:
        return next((uid for uid in self.order if uid not in self.skipped), None)


def assess(situation: Situation) -> Case:
    """Return the first case that applies."""
    breach = situation.breach
    if (stop := _find_settling_stop(breach)) is not None:
        return StopNothing(GrowthEnded(stop.pod))
    if may_cause_be_unlisted(situation):
        return StopNothing(ListIsLate())

    if situation.candidate_causes:
        return StopCause.of(situation)

    # The other two rules stop a bystander, so they wait while the cause may yet come within reach.
    if situation.held_causes and not is_hard_threshold(breach.threshold):
        return StopNothing(CauseIsHeld(publish_cause(situation.held_causes[0])))
    if is_cause_stopping(situation):
        return StopNothing(CauseIsStopping())
    if situation.exempt_causes:
        return YieldToCause.of(situation)
    return FullHost.of(situation)


class StopCause(Struct, frozen=True, kw_only=True):
    """Rule 1: stop the cause, unless a workload of lower priority can take its place.

    Of several causes, it is the one with the lowest priority, and among equals the one that grew
    most. `cause_uids` has them all in that order. A traffic carrier is eligible only if it grew
    most, and then comes first, since nothing is stopped in its place.
    """

    cause: Cause
    cause_uids: tuple[str, ...]
    relief_to_yield: int | None
    """What the cause has gained, plus its next minute of growth. A smaller stop would only postpone
    its eviction. None if nothing may yield, as after a stop for this cause that did not help.
    """

    @classmethod
    def of(cls, situation: Situation) -> Self:
        causes = sorted(
            situation.candidate_causes,
            key=lambda cause: (not _carries_traffic(cause), find_priority(cause)),
        )
        first = causes[0]

        may_yield = not (_carries_traffic(first) or situation.breach.find_futility_end(first.pod))
        relief = int(situation.measure_gain(first) + first.per_second * HORIZON_SECONDS)
        uids = (*(cause.uid for cause in causes), *situation.list_growing_replicas())
        return cls(
            cause=publish_cause(first),
            cause_uids=tuple(dict.fromkeys(uids)),
            relief_to_yield=relief if may_yield else None,
        )

    def choose(self, breach: Breach, units: Units) -> Choice:
        cause_uid = next((uid for uid in self.cause_uids if uid in units), None)
        if cause_uid is None:  # `evictd rank` read a Decision whose cause has since exited.
            relief = self.relief_to_yield
            fallback = StopNothing(None) if relief is None else FullHost(minimum_relief=relief)
            return fallback.choose(breach, units)

        # Any member of the cause's group stops the cause too.
        cause_unit = units[cause_uid]
        allowed = {cause_uid, *(pod.uid for pod in cause_unit if pod.group)}
        for uid, unit in units.items():
            is_lower = _highest_priority(unit) < _highest_priority(cause_unit)
            if is_lower and self._frees_enough(breach.measure_relief(unit) or 0):
                allowed.add(uid)
        return _allow_only(allowed, breach, units)

    def _frees_enough(self, relief: int) -> bool:
        return self.relief_to_yield is not None and relief >= self.relief_to_yield


class YieldToCause(Struct, frozen=True, kw_only=True):
    """Rule 2: the cause cannot be stopped, so let a less important workload yield to it."""

    cause: Cause
    below_priority: int
    """Only a lower priority than this yields. A protected cause outranks every candidate."""
    minimum_relief: int
    above_median: tuple[str, ...]

    @classmethod
    def of(cls, situation: Situation) -> Self | StopNothing:
        breach = situation.breach
        above_median = situation.list_above_median()
        heaviest = choose_exempt_cause(situation)
        cause = publish_cause(heaviest)

        if _carries_traffic(heaviest):
            return StopNothing(CauseCarriesTraffic(cause), above_median)
        if _is_protected_implicitly(heaviest):
            return StopNothing(ProtectionIsImplicit(cause), above_median)
        if (until := breach.find_futility_end(heaviest.pod)) is not None:
            return StopNothing(YieldingDidNotHelp(cause, until), above_median)
        stops_left = YIELDING_MAX - _count_yielding(breach)
        if stops_left <= 0:
            return StopNothing(EnoughHaveYielded(cause, YIELDING_MAX), above_median)

        # The stop must end the pressure, and leave the reserve free.
        relief = breach.deficit + breach.reserve

        # Two workloads may share that, but only if none suffices alone. If 500Mi are needed and the
        # largest frees 400Mi, a victim must free 100Mi, since the largest can supply the rest.
        limit = PRIORITY_MAX if _is_protected(heaviest) else find_priority(heaviest)
        lower = (pod for pod in situation.candidates if priority(pod) < limit)
        sizes = nlargest(stops_left, (breach.measure_relief((pod,)) or 0 for pod in lower))
        if sizes and sizes[0] < relief <= sum(sizes):
            relief -= sum(sizes[:-1])

        # A protected cause is worth any delay. For another, each stop must buy a minute.
        if not _is_protected(heaviest):
            relief = max(relief, int(sum_rates(situation.exempt_causes) * HORIZON_SECONDS))

        return cls(
            cause=cause, below_priority=limit, minimum_relief=relief, above_median=above_median
        )

    def choose(self, breach: Breach, units: Units) -> Choice:
        allowed = {uid for uid, unit in units.items() if self._may_yield(breach, unit)}
        return _allow_only(allowed, breach, _move_ahead(units, self.above_median))

    def _may_yield(self, breach: Breach, unit: EvictionUnit) -> bool:
        relief = breach.measure_relief(unit)
        if relief is None and self.cause.pod is None:
            return True  # Growth outside all measured workloads may be this one's.
        is_lower = _highest_priority(unit) < self.below_priority
        return is_lower and (relief or 0) >= self.minimum_relief


class FullHost(Struct, frozen=True, kw_only=True):
    """Rule 3: nothing has grown, so stop the lowest priority that is large enough to help.

    Among equals, those above their own median usage go first, starting with the furthest above.
    """

    above_median: tuple[str, ...] = ()
    can_end_pressure: bool = True
    """Whether all candidates together hold the deficit. If not, only a large one is stopped."""
    ineffective_stops: int = 0
    minimum_relief: int = 0
    skips_unmeasured: bool = False

    @classmethod
    def of(cls, situation: Situation) -> Self:
        """Demand more of the next victim after several stops without effect."""
        breach = situation.breach
        above_median = situation.list_above_median()
        can_end_pressure = situation.evictable >= breach.deficit

        stops = _list_ineffective_stops(breach)
        if len(stops) < INEFFECTIVE_MAX:
            return cls(above_median=above_median, can_end_pressure=can_end_pressure)

        relief = 2 * min(stop.expected or 0 for stop in stops[:INEFFECTIVE_MAX])
        if stops[0].state == ReliefState.EFFECTIVE:  # Memory was freed, but the stalls continue.
            relief = int(breach.sample.capacity * LARGE_FRACTION)
        return cls(
            above_median=above_median,
            can_end_pressure=can_end_pressure,
            ineffective_stops=len(stops),
            minimum_relief=relief,
            skips_unmeasured=sum(stop.expected is None for stop in stops) >= INEFFECTIVE_MAX,
        )

    def choose(self, breach: Breach, units: Units) -> Choice:
        units = _move_ahead(units, self.above_median)
        skipped = {
            uid: reason
            for uid, unit in units.items()
            if uid not in breach.requested and (reason := self._check(breach, unit))
        }
        rest = {uid: unit for uid, unit in units.items() if uid not in skipped}
        return Choice(units, skipped | dict.fromkeys(_find_too_small(breach, rest), Skip.TOO_SMALL))

    def _check(self, breach: Breach, unit: EvictionUnit) -> Skip | None:
        if (relief := breach.measure_relief(unit)) is None:
            return Skip.MISSES_TERMS if self.skips_unmeasured else None
        if relief < self.minimum_relief:
            return Skip.MISSES_TERMS
        if not self.can_end_pressure and relief < breach.large_relief:
            return Skip.CANNOT_END_PRESSURE
        return None


class StopNothing(Struct, frozen=True):
    """No further workload is stopped."""

    reason: Restraint | None
    """None if this was read from a Decision, which has the reason only as a sentence."""
    above_median: tuple[str, ...] = ()

    def choose(self, breach: Breach, units: Units) -> Choice:
        return _allow_only((), breach, _move_ahead(units, self.above_median))


def find_priority(cause: GrowingConsumer) -> int:
    """Return the priority of a cause. Anything outside the workloads has the default of 0."""
    return 0 if cause.pod is None or is_host_process(cause.pod) else priority(cause.pod)


def choose_exempt_cause(situation: Situation) -> GrowingConsumer:
    """Return the heaviest exempt cause to which something may yield, or else the heaviest."""
    causes = situation.exempt_causes
    may_yield_to = [
        cause
        for cause in causes
        if not (_carries_traffic(cause) or _is_protected_implicitly(cause))
    ]
    return (may_yield_to or causes)[0]


def _carries_traffic(cause: GrowingConsumer) -> bool:
    return cause.exemption is Exemption.TRAFFIC_CARRIER


def _is_protected_implicitly(cause: GrowingConsumer) -> bool:
    return cause.pod is not None and bool(cause.pod.implicit_protection)


def _count_yielding(breach: Breach) -> int:
    """Count the workloads that are stopped under rule 2. Only the latest stop of each lasts."""
    latest = {qualified_name(stop.pod): stop.rule for stop in breach.stops}
    return sum(rule == Rule.EXEMPT for rule in latest.values())


def _is_protected(cause: GrowingConsumer) -> bool:
    is_workload = cause.pod is not None and not is_host_process(cause.pod)
    return is_workload and cause.exemption is Exemption.PROTECTED


def _highest_priority(unit: EvictionUnit) -> int:
    return max(map(priority, unit))


def _allow_only(allowed: Collection[str], breach: Breach, units: Units) -> Choice:
    """Skip all other candidates, except one whose eviction is already requested."""
    skipped = (uid for uid in units if uid not in allowed and uid not in breach.requested)
    return Choice(units, dict.fromkeys(skipped, Skip.MISSES_TERMS))


def _move_ahead(units: Units, uids: Sequence[str]) -> Units:
    """Put the given candidates, in their order, ahead of the others of the same priority."""
    positions = {uid: index for index, uid in enumerate(uids) if uid in units}
    if not positions:
        return units

    def sort_key(uid: str) -> tuple[int, int]:
        return _highest_priority(units[uid]), positions.get(uid, len(uids))

    return {uid: units[uid] for uid in sorted(units, key=sort_key)}


def _find_too_small(breach: Breach, units: Units) -> list[str]:
    """Return the first candidates that would each free too little of what is needed.

    That is the deficit, but at least a tenth of the threshold. If the small candidates free enough
    together, or there is no large one, return only those much smaller than the largest of them.
    """
    floor = min(breach.needed * SMALL_FRACTION, breach.large_relief)
    small: dict[str, int] = {}
    for uid, unit in units.items():
        if (size := breach.measure_relief(unit)) is None or size >= floor:
            break
        small[uid] = size

    members = {pod.uid: pod for uid in small for pod in units[uid]}
    together = breach.measure_relief(tuple(members.values())) or 0
    if len(small) == len(units) or together >= breach.needed:
        largest = max(small.values(), default=0)
        return [uid for uid, size in small.items() if size < largest * SMALL_FRACTION]
    return list(small)


def _list_ineffective_stops(breach: Breach) -> list[Relief]:
    """Return the latest stops that have changed nothing, newest first.

    The memory is then held by something that a stop does not free, or stalls have another source.
    """

    def is_ineffective(stop: Relief) -> bool:
        has_failed = breach.signal in STALL_SIGNALS or stop.state == ReliefState.INEFFECTIVE
        return has_failed and breach.is_unchanged_since(stop)

    return list(takewhile(is_ineffective, reversed(breach.stops)))


def _find_settling_stop(breach: Breach) -> Relief | None:
    """Return the eviction that ended this breach's decline, if the host may stay where it is.

    The host may not stay below a threshold from `evictionHard` or `evictionSoft`, the only ones
    without a name. As in the kubelet, these ask for their amount to be kept free.
    """
    if breach.signal in STALL_SIGNALS or breach.threshold.name is None:
        return None
    if sum(cause.unsettled for cause in breach.causes) >= breach.reserve * NOTABLE_FRACTION:
        return None
    causal = (stop for stop in reversed(breach.stops) if stop.rule in (Rule.CAUSE, Rule.EXEMPT))
    return next(filter(breach.is_unchanged_since, causal), None)
