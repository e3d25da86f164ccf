"""What the host's victim selectors share: their input, and the ranking that they start from.

A *unit* is a victim together with the dependents and group members that must stop with it. A
*verdict* says whether a pod may be evicted. A dependent that cannot be evicted *shields* its
dependency from eviction. A *Shortfall* is the part of the published Decision that says how much is
lacking, and which rule chose the victim.
"""

from collections.abc import Callable, Collection, Sequence
from itertools import chain
from typing import Protocol

from msgspec import Struct

from evictd.core.text.causes import describe_shortfall
from evictd.rules.eviction_manager.candidates import assign_verdicts
from evictd.rules.eviction_manager.inputs import is_hard_threshold
from evictd.rules.eviction_manager.ranking import RankingEntry
from evictd.rules.eviction_manager.selection import NoVictim, VictimChoice, explain
from evictd.rules.eviction_manager.selection import Subject as BaseSubject
from evictd.rules.host.selection import groups
from evictd.rules.host.selection.inferred_dependencies import detach_inferred
from evictd.rules.host.selection.ranking import rank
from evictd.rules.host.selection.relations import (
    EvictionUnit,
    Relations,
    find_relations,
    list_leaders,
)
from evictd.rules.host.state import EvictorState
from evictd_schemas import Pod, RankedPod, ThresholdStatus
from evictd_schemas.events.pressure import NothingLeftToEvict
from evictd_schemas.values.decision import Verdict

MARGIN_FRACTION = 0.1
"""An eviction should free at least this fraction of the threshold, even if less is lacking."""


class Subject(BaseSubject, frozen=True, kw_only=True):
    """The threshold for which a victim is selected, with all of the evictor's state."""

    state: EvictorState

    @property
    def highest(self) -> ThresholdStatus:
        """The highest due threshold on the same signal that is likewise hard or soft.

        Evictions must lift the signal above that one to end the pressure.
        """
        peers = (
            other
            for other in self.context.update.pressure.thresholds
            if other.due
            and other.signal == self.threshold.signal
            and is_hard_threshold(other) == is_hard_threshold(self.threshold)
        )
        return max((self.threshold, *peers), key=lambda other: other.quantity or 0)


def find_chosen(choice: VictimChoice) -> Pod | None:
    """Return the member of a choice's unit for whose sake it is evicted; None without a victim."""
    cause = choice.shortfall.cause if choice.shortfall else None
    grown = (pod for pod in choice.unit if cause and cause.pod and cause.pod.uid == pod.uid)
    return next(chain(grown, list_leaders(choice.unit), choice.unit), None)


class Selector(Protocol):
    """The functions of each policy's module."""

    def select(self, subject: Subject) -> VictimChoice:
        """Rank the active pods, and select the ones to evict."""

    def explain(self, subject: Subject, selection: VictimChoice) -> NoVictim:
        """Explain a selection that has no victim."""


class Ranking(Struct, frozen=True, kw_only=True):
    """The ranked `entries`, their `rows` with verdicts, and what must be evicted together."""

    entries: Sequence[RankingEntry]
    rows: tuple[RankedPod, ...]
    pods: dict[str, Pod]
    relations: Relations

    def list_units(self) -> dict[str, EvictionUnit]:
        """Map each candidate's UID, in ranking order, to the pods that its eviction stops."""
        return groups.rank_units(self.relations, self.pods, self.rows)


def build_ranking(
    subject: Subject,
    running: Sequence[Pod],
    *,
    detach: Callable[[Sequence[Pod]], Sequence[Pod]] = tuple,
    retry_failed: bool = False,
    admitted: Collection[str] = (),
) -> Ranking:
    """Rank pods and give each a verdict.

    `detach` removes dependencies that must not shield. The `admitted` UIDs count as candidates.
    """
    context = subject.context
    threshold = subject.threshold
    rules = context.rules
    signal = threshold.rank_by or threshold.signal
    entries = rank(rules.profile, signal, context.layout, running)
    rows = assign_verdicts(
        rules,
        subject.state,
        signal,
        entries,
        hard=is_hard_threshold(threshold),
        now=context.now,
        retry_failed=retry_failed,
        admitted=admitted,
        described_max=subject.described_max,
    )

    # Only explicit relations form a unit, but inferred ones can shield a workload too.
    ranked = [entry.pod for entry in entries]
    pods = {pod.uid: pod for pod in detach_inferred(ranked)}
    relations = shields = Relations()
    if rules.profile.evicts_groups:
        relations = shields = find_relations(tuple(pods.values()))
        if any(pod.inferred_dependencies for pod in ranked):
            shields = find_relations(detach(ranked))

    non_blocking = frozenset({Verdict.FAILED} if retry_failed else ())
    rows = groups.apply_relations(relations, pods, rows, shields=shields, non_blocking=non_blocking)
    return Ranking(entries=entries, rows=rows, pods=pods, relations=relations)


def wait_for_list(subject: Subject) -> NoVictim | None:
    """Return the reason to wait if no runtime has listed its workloads yet."""
    observation = subject.context.update.observation
    if observation.pods == () and not observation.pods_complete:
        return NoVictim(why="waiting for the list of workloads", is_waiting=True)
    return None


def explain_shortfall(
    subject: Subject, selection: VictimChoice, reason: str, advice: str
) -> NoVictim:
    """Add a Shortfall's amounts to the `reason` why candidates were skipped, and the `advice`."""
    result = explain(subject, selection)
    shortfall = selection.shortfall
    if shortfall is None:
        return result

    amounts = describe_shortfall(subject.threshold.signal, shortfall)
    why = f"{reason} ({amounts})" if reason else result.why
    processes = subject.context.update.observation.processes
    return NoVictim(
        why=f"{why}; {advice}" if advice else why,
        details=NothingLeftToEvict(shortfall=shortfall, processes=processes),
        is_cause_known=bool(processes),
    )
