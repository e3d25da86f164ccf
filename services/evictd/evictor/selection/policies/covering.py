"""Follow the kubelet's ranking, but evict only if that can end the pressure.

The kubelet evicts its first pod however small it is: it ignores PodDisruptionBudgets, so it reaches
the large pod eventually, and it admits no replacement meanwhile. Neither holds for evictd, which
therefore applies this rule under `skipUnhelpfulEvictions`. It needs no usage history.
"""

from collections.abc import Iterator, Mapping, Sequence
from itertools import takewhile

from msgspec import Struct

from evictd.core import structs
from evictd.core.protocol.annotations import (
    RequestAnnotations,
)
from evictd.core.protocol.victim_rules import Rule
from evictd.core.signals.names import resource_of
from evictd.core.text.causes import format_amount
from evictd.core.workloads.names import qualified_name
from evictd.evictor.eligibility import ELIGIBLE_VERDICTS, Verdict
from evictd.evictor.requests.loops import describe_back_off
from evictd.evictor.selection.candidates import mark_victim, next_victim
from evictd.evictor.selection.policies.common import (
    MARGIN_FRACTION,
    NoVictim,
    Subject,
    VictimChoice,
    build_ranking,
    explain_shortfall,
    name_protected,
    wait_for_list,
)
from evictd.evictor.selection.ranking import RankingEntry
from evictd.evictor.state import EvictorState
from evictd_schemas import RankedPod, Shortfall, ThresholdStatus

EVICTIONS_MAX = 10
"""A pod is too small if this many of its size would not cover the shortfall."""
NAMES_MAX = 3


def select(subject: Subject) -> VictimChoice:
    """Select the victim. A threshold that is not met gets the one that it would have once it is."""
    ranking = build_ranking(subject, subject.context.active_pods)
    rows, shortfall = _cover(subject, ranking.entries, ranking.rows)
    row = next_victim(rows)
    pod = None if row is None else ranking.pods[row.pod.uid]
    selection = VictimChoice(
        ranking=rows,
        unit=() if pod is None else (pod,),
        shortfall=shortfall if subject.threshold.met else None,
        annotations=RequestAnnotations(owner=pod.owner if pod else ""),
    )
    return name_protected(subject, selection)


def explain(subject: Subject, selection: VictimChoice) -> NoVictim:
    shortfall = selection.shortfall
    reason, advice = (shortfall.restriction, shortfall.consumer) if shortfall else ("", "")
    return wait_for_list(subject) or explain_shortfall(subject, selection, reason, advice)


class _Coverage(Struct, frozen=True, kw_only=True):
    """Which candidates can help to free what is `needed`. All collections hold UIDs.

    `sizes` has every measured candidate, in ranking order. Those `within_request` are spared
    because the pod named by `blocked` exceeds its request.
    """

    deficit: int
    needed: int
    candidates: dict[str, RankingEntry]
    sizes: dict[str, int]
    too_small: set[str]
    within_request: set[str]
    blocked: str | None

    @property
    def useful(self) -> dict[str, int]:
        spared = self.too_small | self.within_request
        return {uid: size for uid, size in self.sizes.items() if uid not in spared}


def _cover(
    subject: Subject, entries: Sequence[RankingEntry], order: Sequence[RankedPod]
) -> tuple[tuple[RankedPod, ...], Shortfall]:
    """Mark the victim in `order`, and give the reason for each skipped pod."""
    signal = subject.highest.signal
    coverage = _measure_coverage(subject.highest, entries, order)
    victim, restriction = _choose_victim(subject, coverage)
    skipped = _describe_skipped(signal, coverage, victim, restriction)
    sizes = coverage.sizes
    rows = (_annotate(row, sizes.get(row.pod.uid), skipped.get(row.pod.uid)) for row in order)
    shortfall = Shortfall(
        rule=Rule.COVERING,
        deficit=coverage.deficit,
        evictable=sum(sizes.values()),
        minimum_relief=coverage.needed,
        restriction=restriction,
        skips_unmeasured=True,
        consumer=_describe_blocked(signal, order),
    )
    return mark_victim(tuple(rows), victim), shortfall


def _measure_coverage(
    threshold: ThresholdStatus, entries: Sequence[RankingEntry], order: Sequence[RankedPod]
) -> _Coverage:
    amount = threshold.quantity or 0
    deficit = max(0, int(amount - (threshold.available or 0))) if threshold.met else 0
    needed = max(deficit, int(amount * MARGIN_FRACTION), 1)
    eligible = {row.pod.uid for row in order if row.verdict in ELIGIBLE_VERDICTS}
    candidates = {entry.pod.uid: entry for entry in entries if entry.pod.uid in eligible}
    sizes = {uid: int(entry.freed) for uid, entry in candidates.items() if entry.freed is not None}
    too_small = {uid for uid, size in sizes.items() if size * EVICTIONS_MAX < needed}
    blocked = _find_blocked_excess(entries, order, needed)
    within_request = {uid for uid in sizes if blocked and candidates[uid].exceeds is False}
    return _Coverage(
        deficit=deficit,
        needed=needed,
        candidates=candidates,
        sizes=sizes,
        too_small=too_small,
        within_request=within_request - too_small,
        blocked=blocked,
    )


def _choose_victim(subject: Subject, coverage: _Coverage) -> tuple[str | None, str]:
    """Return the victim's UID, or None with the reason."""
    signal = subject.highest.signal
    if (requested := _find_requested(subject.state, signal, coverage.candidates)) is not None:
        return requested, ""
    if (victim := _find_largest_needed(coverage.useful, coverage.needed)) is None:
        return None, _describe_lack(signal, coverage)
    pod = coverage.candidates[victim].pod
    if back_off := describe_back_off(subject.state.restores, pod, subject.context.now):
        return None, back_off  # A more important pod must not be evicted in its place.
    return victim, ""


def _find_blocked_excess(
    entries: Sequence[RankingEntry], order: Sequence[RankedPod], needed: int
) -> str | None:
    """Name a blocked pod whose usage above its request accounts for the shortfall.

    The kubelet would evict it before any pod that is within its request. If it leaks, evicting
    those pods in its place would empty the node and only postpone its end.
    """
    blocked = {row.pod.uid for row in order if row.verdict == Verdict.FAILED}
    return next(
        (
            qualified_name(entry.pod)
            for entry in entries
            if entry.pod.uid in blocked and (entry.excess or 0) >= needed
        ),
        None,
    )


def _find_requested(
    state: EvictorState, signal: str, candidates: Mapping[str, RankingEntry]
) -> str | None:
    """Return the candidate whose eviction is already requested, which costs nothing more."""
    pending = (
        request.pod.uid
        for request in state.evictions.requests
        if request.resource is resource_of(signal) and not request.withdrawn
    )
    return next((uid for uid in pending if uid in candidates), None)


def _find_largest_needed(sizes: Mapping[str, int], needed: int) -> str | None:
    """Return the largest of the first pods that together free enough; None if all of them do not.

    The largest goes first, because it may suffice alone, or turn out to be blocked.
    """
    total = 0
    first = []
    for uid, size in sizes.items():
        total += size
        first.append(uid)
        if total >= needed:
            return max(first, key=sizes.__getitem__)
    return None


def _describe_lack(signal: str, coverage: _Coverage) -> str:
    amount = format_amount(signal, coverage.needed)
    text = f"the pods that can be evicted would not free the {amount} needed"
    if sum(coverage.sizes.values()) < coverage.needed:
        return text
    omitted = ["use less than a tenth of that"] if coverage.too_small else []
    omitted += ["are within their requests"] if coverage.within_request else []
    return f"{text} without those that {' or '.join(omitted)}"


def _describe_skipped(
    signal: str, coverage: _Coverage, victim: str | None, restriction: str
) -> dict[str, str]:
    """Say, by UID, why each candidate is of no use, or is not evicted although it ranks higher."""
    too_small = f"too small for the {format_amount(signal, coverage.needed)} needed"
    ahead = takewhile(lambda uid: uid != victim, coverage.useful)
    reasons = (
        (coverage.candidates.keys() - coverage.sizes.keys(), "it is not measured yet"),
        (coverage.too_small, too_small),
        (coverage.within_request, f"it is within its request, unlike {coverage.blocked}"),
        (ahead, restriction or too_small),
    )
    return {uid: reason for uids, reason in reasons for uid in uids if uid != victim}


def _annotate(row: RankedPod, size: int | None, reason: str | None) -> RankedPod:
    why = f"skipped: {reason}; {row.why}" if reason else row.why
    return structs.replace(row, expected_relief=size, unhelpful=reason, why=why)


def _describe_blocked(signal: str, order: Sequence[RankedPod]) -> str:
    """Name the largest pods that cannot be evicted, each with the reason."""

    def describe() -> Iterator[str]:
        blocked = [row for row in order if row.verdict not in ELIGIBLE_VERDICTS and row.usage]
        for row in sorted(blocked, key=lambda row: -(row.usage or 0))[:NAMES_MAX]:
            usage = format_amount(signal, row.usage)
            yield f"{qualified_name(row.pod)} uses {usage} ({row.obstacle})"

    return "; ".join(describe()) or "no measured pod is exempt or blocked"
