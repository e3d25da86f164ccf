"""Select the victim as the kubelet does, and define the result that every selection has.

The victim is the first pod in the ranking that may be evicted. The host's selectors return the same
`VictimChoice`, but may add dependents and group members, which form a *unit* with the victim. A
*Shortfall* is the part of the published Decision that says how much is lacking, and which rule
chose the victim.
"""

from itertools import takewhile

from msgspec import Struct

from evictd.core import structs
from evictd.core.protocol.annotations import RequestAnnotations
from evictd.core.signals.filesystems import signals_on_same_disk
from evictd.core.text.formatting import abbreviate
from evictd.core.text.reclaim_descriptions import describe_kept, list_releasable
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import is_critical
from evictd.rules.eviction_manager.candidates import assign_verdicts, mark_victim
from evictd.rules.eviction_manager.eligibility import eligible_uids
from evictd.rules.eviction_manager.inputs import PassContext, is_hard_threshold
from evictd.rules.eviction_manager.ranking import rank
from evictd.rules.eviction_manager.state import ManagerState
from evictd_schemas import Pod, RankedPod, Shortfall, ThresholdStatus
from evictd_schemas.events.pressure import NothingLeftToEvict
from evictd_schemas.processes import WorkloadProcess
from evictd_schemas.values.decision import Verdict

PROTECTED_NAMES_MAX = 3
"""Maximum number of skipped protected pods named in a Decision's reason."""


class Subject(Struct, frozen=True, kw_only=True):
    """The input of a selection: the threshold that needs a victim, with the pass and the state.

    `described_max` limits the ranking rows whose usage is put into words; None describes all.
    """

    context: PassContext
    state: ManagerState
    threshold: ThresholdStatus
    described_max: int | None = None


class VictimChoice(Struct, frozen=True, kw_only=True):
    """The ranking with its victim marked, and all pods to evict, victim first (`unit`).

    - `skipped`, `cause`: clauses for the Decision's reason, on protected pods and on the growth.
    - `message`, `annotations`: additions to the request's reason.
    - `is_writer`: the victim is stopped for its disk writes, so the stop frees nothing.
    - `refusal`: why the selected victim is not evicted after all, in which case `unit` is empty.
    """

    ranking: tuple[RankedPod, ...] = ()
    unit: tuple[Pod, ...] = ()
    shortfall: Shortfall | None = None
    skipped: str = ""
    cause: str = ""
    message: str = ""
    annotations: RequestAnnotations = RequestAnnotations()
    is_writer: bool = False
    refusal: str = ""

    @property
    def process(self) -> WorkloadProcess | None:
        """The process that `unit` stands for, in which case the ranking has no victim."""
        return self.shortfall.process if self.shortfall else None


class NoVictim(Struct, frozen=True, kw_only=True):
    """Why a selection has no victim, with the `details` for a `NothingLeftToEvict` event.

    If it `is_waiting` for information, no event is due yet. The event is repeated once when the
    cause becomes known.
    """

    why: str
    details: NothingLeftToEvict = NothingLeftToEvict()
    is_waiting: bool = False
    is_cause_known: bool = False


def select(subject: Subject) -> VictimChoice:
    """Rank the active pods, and select the first one that may be evicted."""
    context = subject.context
    signal = subject.threshold.rank_by or subject.threshold.signal
    entries = rank(context.rules.profile, signal, context.layout, context.active_pods)
    rows = assign_verdicts(
        context.rules,
        subject.state,
        signal,
        entries,
        hard=is_hard_threshold(subject.threshold),
        now=context.now,
        described_max=subject.described_max,
    )

    # As in the kubelet, a critical pod keeps its place in the ranking, and is skipped.
    victim_uid = next(iter(eligible_uids(rows)), None)
    unit = tuple(entry.pod for entry in entries if entry.pod.uid == victim_uid)
    choice = VictimChoice(ranking=mark_victim(rows, victim_uid), unit=unit[:1])
    return name_protected(subject, choice)


def name_protected(subject: Subject, selection: VictimChoice) -> VictimChoice:
    """Name the protected pods ranked ahead of the victim, which operators expect to see evicted."""
    pods = subject.context.active_pods
    protected = {pod.uid for pod in pods if pod.protected or is_critical(pod)}
    before = takewhile(lambda row: row.verdict != Verdict.VICTIM, selection.ranking)
    protected -= {pod.uid for pod in selection.unit}
    names = [qualified_name(row.pod) for row in before if row.pod.uid in protected]
    if not names or not selection.unit:
        return selection

    skipped = f"protected workloads skipped: {abbreviate(names, PROTECTED_NAMES_MAX)}"
    return structs.replace(selection, skipped=skipped)


def explain(subject: Subject, selection: VictimChoice, why: str = "") -> NoVictim:
    """Say `why` there is no victim, or else that no pod is eligible, and what reclaim has kept."""
    if not selection.ranking:
        why = "there is no pod to evict"
    why = why or "no workload is eligible for eviction"

    # On a low disk, the operator may be able to release what the reclaim had to keep.
    signal = subject.threshold.signal
    reclaimed = subject.state.reclaims.outcomes
    outcomes = map(reclaimed.get, (signal, *signals_on_same_disk(subject.context.layout, signal)))
    steps = next((outcome.steps for outcome in outcomes if outcome is not None), ())
    kept = describe_kept(steps)
    releasable = list_releasable(steps)
    return NoVictim(
        why=f"{why}; {kept}" if kept else why,
        details=NothingLeftToEvict(kept=tuple(releasable)),
    )
