"""Apply the covering rule to the ranking of a threshold.

That rule follows the kubelet's ranking, but evicts only if the pods that may be evicted can
together *cover* what is lacking. A `Subject` is the threshold that needs a victim, with the pass's
inputs and the evictor's state. A *Shortfall* is the part of the published Decision that says how
much is lacking, and which rule chose the victim.
"""

from collections.abc import Sequence

from evictd.core import structs
from evictd.core.protocol.annotations import RequestAnnotations
from evictd.rules.eviction_manager.candidates import mark_victim, next_victim
from evictd.rules.eviction_manager.ranking import RankingEntry
from evictd.rules.eviction_manager.selection import NoVictim, VictimChoice, name_protected
from evictd.rules.host.selection.covering.rule import Evict, choose_victim, measure_coverage
from evictd.rules.host.selection.covering.wording import (
    describe_blocked,
    describe_restriction,
    describe_skipped,
)
from evictd.rules.host.selection.policy_helpers import (
    Subject,
    build_ranking,
    explain_shortfall,
    wait_for_list,
)
from evictd_schemas import RankedPod, Shortfall
from evictd_schemas.values.decision import Rule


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


def _cover(
    subject: Subject, entries: Sequence[RankingEntry], order: Sequence[RankedPod]
) -> tuple[tuple[RankedPod, ...], Shortfall]:
    """Mark the victim in `order`, and give the reason for each skipped pod."""
    signal = subject.highest.signal
    coverage = measure_coverage(subject.highest, entries, order)
    outcome = choose_victim(subject, coverage)
    victim = outcome.uid if isinstance(outcome, Evict) else None
    restriction = describe_restriction(signal, coverage, outcome)
    skipped = describe_skipped(signal, coverage, victim, restriction)

    sizes = coverage.sizes
    rows = (_annotate(row, sizes.get(row.pod.uid), skipped.get(row.pod.uid)) for row in order)

    shortfall = Shortfall(
        rule=Rule.COVERING,
        deficit=coverage.deficit,
        evictable=sum(sizes.values()),
        minimum_relief=coverage.needed,
        restriction=restriction,
        skips_unmeasured=True,
        consumer=describe_blocked(signal, order),
    )
    return mark_victim(tuple(rows), victim), shortfall


def _annotate(row: RankedPod, size: int | None, reason: str | None) -> RankedPod:
    why = f"skipped: {reason}; {row.why}" if reason else row.why
    return structs.replace(row, expected_relief=size, unhelpful=reason, why=why)
