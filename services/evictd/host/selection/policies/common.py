"""What all selectors share: their results, and the ranking that they start from."""

from collections.abc import Callable, Collection, Sequence
from itertools import takewhile
from typing import Protocol

from msgspec import Struct

from evictd.core import structs
from evictd.core.events.pressure import NothingLeftToEvict
from evictd.core.protocol.annotations import (
    RequestAnnotations,
)
from evictd.core.signals.filesystems import signals_on_same_disk
from evictd.core.text.causes import describe_shortfall
from evictd.core.text.reclaim_descriptions import describe_kept, list_releasable
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import is_critical
from evictd.eviction_manager.candidates import assign_verdicts
from evictd.eviction_manager.eligibility import Verdict
from evictd.eviction_manager.inputs import PassContext, is_hard_threshold
from evictd.eviction_manager.ranking import RankingEntry, rank
from evictd.host.selection import groups
from evictd.host.selection.inferred_dependencies import detach_inferred
from evictd.host.selection.relations import EvictionUnit, Relations, find_relations, list_leaders
from evictd.host.state import EvictorState
from evictd_schemas import Pod, RankedPod, Shortfall, ThresholdStatus
from evictd_schemas.processes import WorkloadProcess

MARGIN_FRACTION = 0.1
"""At least this fraction of the threshold is needed, since a new breach has almost no deficit."""
PROTECTED_NAMES_MAX = 3
"""Maximum number of skipped protected pods named in a Decision's reason."""


class Subject(Struct, frozen=True, kw_only=True):
    """The threshold for which a victim is selected.

    `described_max` limits the ranking rows whose usage is put into words; None describes all.
    """

    context: PassContext
    state: EvictorState
    threshold: ThresholdStatus
    described_max: int | None = None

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


class VictimChoice(Struct, frozen=True, kw_only=True):
    """The ranking with its victim marked, and all pods to evict, victim first (`unit`).

    - `skipped`, `cause`: clauses for the Decision's reason, on protected pods and on the growth.
    - `message`, `annotations`: additions to the request's reason.
    - `is_writer`: the victim is stopped for its disk writes, so the stop frees nothing.
    """

    ranking: tuple[RankedPod, ...] = ()
    unit: EvictionUnit = ()
    shortfall: Shortfall | None = None
    skipped: str = ""
    cause: str = ""
    message: str = ""
    annotations: RequestAnnotations = RequestAnnotations()
    is_writer: bool = False

    @property
    def process(self) -> WorkloadProcess | None:
        """The process that `unit` stands for, in which case the ranking has no victim."""
        return self.shortfall.process if self.shortfall else None

    @property
    def chosen(self) -> Pod | None:
        """The member of `unit` for whose sake it is evicted; None without a victim."""
        cause = self.shortfall and self.shortfall.cause
        grown = (pod for pod in self.unit if cause and cause.pod and cause.pod.uid == pod.uid)
        return next(iter((*grown, *list_leaders(self.unit), *self.unit)), None)


class NoVictim(Struct, frozen=True, kw_only=True):
    """Why a selection has no victim, with the `details` for a `NothingLeftToEvict` event.

    If it `is_waiting` for information, no event is due yet. The event is repeated once when the
    cause becomes known.
    """

    why: str
    details: NothingLeftToEvict = NothingLeftToEvict()
    is_waiting: bool = False
    is_cause_known: bool = False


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
    context, threshold = subject.context, subject.threshold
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
    ranked = [entry.pod for entry in entries]
    pods = {pod.uid: pod for pod in detach_inferred(ranked)}
    relations = shields = Relations()
    if rules.profile.goes_together:
        relations = shields = find_relations(tuple(pods.values()))
        if any(pod.inferred_dependencies for pod in ranked):
            shields = find_relations(detach(ranked))
    non_blocking = frozenset({Verdict.FAILED} if retry_failed else ())
    rows = groups.apply_relations(relations, pods, rows, shields=shields, non_blocking=non_blocking)
    return Ranking(entries=entries, rows=rows, pods=pods, relations=relations)


def name_protected(subject: Subject, selection: VictimChoice) -> VictimChoice:
    """Name the protected pods ranked ahead of the victim, which operators expect to see evicted."""
    pods = subject.context.active_pods
    protected = {pod.uid for pod in pods if pod.protected or is_critical(pod)}
    before = takewhile(lambda row: row.verdict != Verdict.VICTIM, selection.ranking)
    protected -= {pod.uid for pod in selection.unit}
    names = [qualified_name(row.pod) for row in before if row.pod.uid in protected]
    if not names or not selection.unit:
        return selection
    shown = ", ".join(names[:PROTECTED_NAMES_MAX])
    more = len(names) - PROTECTED_NAMES_MAX
    skipped = f"protected workloads skipped: {shown}" + (f" and {more} more" if more > 0 else "")
    return structs.replace(selection, skipped=skipped)


def wait_for_list(subject: Subject) -> NoVictim | None:
    """Return the reason to wait if no runtime has listed its workloads yet."""
    observation = subject.context.update.observation
    if observation.pods == () and not observation.pods_complete:
        return NoVictim(why="waiting for the list of workloads", is_waiting=True)
    return None


def explain_ranking(subject: Subject, selection: VictimChoice, why: str = "") -> NoVictim:
    """Say `why` there is no victim, or else that no pod is eligible, and what reclaim has kept."""
    if not selection.ranking:
        why = "there is no pod to evict"
    why = why or "no workload is eligible for eviction"
    signal = subject.threshold.signal
    reclaimed = subject.state.disk.reclaim_outcomes
    outcomes = map(reclaimed.get, (signal, *signals_on_same_disk(subject.context.layout, signal)))
    steps = next((outcome.steps for outcome in outcomes if outcome is not None), ())
    kept = describe_kept(steps)
    releasable = list_releasable(steps)
    return NoVictim(
        why=f"{why}; {kept}" if kept else why,
        details=NothingLeftToEvict(kept=tuple(releasable)),
    )


def explain_shortfall(
    subject: Subject, selection: VictimChoice, reason: str, advice: str
) -> NoVictim:
    """Add a Shortfall's figures to the `reason` why candidates were skipped, and the `advice`."""
    result = explain_ranking(subject, selection)
    shortfall = selection.shortfall
    if shortfall is None:
        return result
    figures = describe_shortfall(subject.threshold.signal, shortfall)
    why = f"{reason} ({figures})" if reason else result.why
    processes = subject.context.update.observation.processes
    return NoVictim(
        why=f"{why}; {advice}" if advice else why,
        details=NothingLeftToEvict(shortfall=shortfall, processes=processes),
        is_cause_known=bool(processes),
    )
