"""Explain the eviction ranking, and suggest settings that would change a pod's position.

The ranking comes from the code that the eviction pass uses, and every suggested position is
verified by ranking again.

A *candidate* is a workload that may be evicted. Any other is *exempt*. An exempt workload also
keeps a candidate running if it would have to stop with that candidate. Such a relation is a *tie*
if it is explicit, and the exempt workload is its *holder*. A dependency that is only inferred from
Compose *shields* the candidate, unless the candidate causes the pressure.
"""

from collections.abc import Iterator

from msgspec import Struct

from evictd.core import structs
from evictd.core.compiled_config import Rules
from evictd.core.signals.filesystems import signals_on_same_disk
from evictd.core.signals.names import MEMORY_AVAILABLE, resource_of
from evictd.core.signals.quantities import format_rounded
from evictd.core.signals.thresholds import LESS_THAN
from evictd.core.time import Now
from evictd.core.workload_rules.roles import needs_protection
from evictd.core.workloads.kinds import BUILD_ENTRY, is_build
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import MEMORY, PRIORITY_MAX, PRIORITY_MIN, STORAGE, priority
from evictd.rules.eviction_manager.eligibility import is_evictable
from evictd.rules.eviction_manager.inputs import PassContext, PressureUpdate, sort_by_urgency
from evictd.rules.eviction_manager.ranking import RankingEntry
from evictd.rules.eviction_manager.selection import VictimChoice
from evictd.rules.host.demo import list_reclaim_steps
from evictd.rules.host.disk.selection import find_loss, stops_only_writer
from evictd.rules.host.selection.inferred_dependencies import detach_inferred
from evictd.rules.host.selection.policy_helpers import find_chosen
from evictd.rules.host.selection.ranking import rank
from evictd.rules.host.selection.ranking_reasons import explain_order
from evictd.rules.host.selection.relations import Relations, find_relations
from evictd.rules.host.selection.ties import find_ties
from evictd.rules.host.selection.victim import select_victim
from evictd.rules.host.state import EvictorState
from evictd_schemas import (
    DiskDecline,
    Layout,
    Pod,
    RankedPod,
    ReclaimOutcome,
    Relief,
    Shortfall,
    ThresholdStatus,
)
from evictd_schemas.values.decision import Verdict
from evictd_schemas.values.pressure import Resource


class NodeSnapshot(Struct, frozen=True, kw_only=True):
    """Everything needed to reproduce one node's eviction ranking.

    That is its configuration (`rules`), the evictor's state, and the latest threshold results and
    statistics (`update`).
    """

    rules: Rules
    state: EvictorState
    update: PressureUpdate
    now: Now

    @property
    def context(self) -> PassContext:
        """The inputs for ranking the node's pods, built even if no threshold is breached."""
        layout = self.update.observation.layout
        if layout is None or layout.error is not None:
            layout = self.state.last_pass.layout or Layout()
        return PassContext(
            rules=self.rules,
            update=self.update,
            newest=self.update,
            layout=layout,
            fresh=(),
            now=self.now,
        )

    def with_pod(self, pod: Pod) -> NodeSnapshot:
        """Return a copy of the snapshot in which `pod` replaces the pod with the same UID."""
        observation = self.update.observation
        pods = tuple(pod if other.uid == pod.uid else other for other in observation.pods or ())
        observation = structs.replace(observation, pods=pods)
        return structs.replace(self, update=structs.replace(self.update, observation=observation))


class Explanation(Struct, frozen=True, kw_only=True):
    """The eviction ranking for `signal`, first victim first, with the reasons for it.

    - `entries`: the statistics behind each row of `ranking`.
    - `between[i]`: why row i precedes row i + 1.
    - `spared`: only a pod that is filling the disk can be evicted for this signal.
    - `decline`: the measured drop in free disk space, if known.
    - `steps`: the reclaim steps that run before any eviction.
    - `reclaimed`: their real or dry-run result during the current pressure, if any.
    - `shortfall`, `reliefs`: what memory or PID evictions must free, and what recent ones freed.
    - `chosen_uid`: the workload that is selected. The ranking's victim may be one of its
      dependents, which stop before it.
    - `relations`: which workloads stop together.
    """

    signal: str
    threshold: ThresholdStatus
    ranking: tuple[RankedPod, ...]
    entries: tuple[RankingEntry, ...]
    between: tuple[str, ...]
    spared: bool = False
    decline: DiskDecline | None = None
    steps: tuple[str, ...] = ()
    reclaimed: ReclaimOutcome | None = None
    shortfall: Shortfall | None = None
    reliefs: tuple[Relief, ...] = ()
    chosen_uid: str | None = None
    relations: Relations = Relations()

    def index_of(self, uid: str) -> int:
        """Return the pod's index in the ranking."""
        return next(index for index, row in enumerate(self.ranking) if row.pod.uid == uid)


class Change(Struct, frozen=True, kw_only=True):
    """A suggested workload setting and its effect on the eviction ranking."""

    setting: str
    outcome: str


def explain_ranking(snapshot: NodeSnapshot, signal: str | None = None) -> Explanation:
    """Explain the ranking for a signal: by default the most urgent one breached, else memory."""
    threshold = _find_threshold(snapshot.update, signal)
    rules = snapshot.rules
    context = snapshot.context
    ranked_signal = threshold.rank_by or threshold.signal
    entries = rank(rules.profile, ranked_signal, context.layout, context.active_pods)
    choice = select_victim(context, snapshot.state, threshold, described_max=None)
    chosen = find_chosen(choice)
    related = [entry.pod for entry in entries] if rules.profile.evicts_groups else []

    return Explanation(
        chosen_uid=None if chosen is None else chosen.uid,
        relations=find_relations(detach_inferred(related)),
        signal=threshold.signal,
        threshold=threshold,
        ranking=choice.ranking,
        shortfall=choice.shortfall,
        reliefs=snapshot.state.victims.reliefs,
        entries=entries,
        between=tuple(explain_order(rules, ranked_signal, entries)),
        spared=stops_only_writer(rules, threshold.signal),
        decline=find_loss(context.layout, snapshot.state, threshold.signal),
        steps=list_reclaim_steps(context, threshold.signal),
        reclaimed=_find_reclaim_outcome(context, snapshot.state, threshold.signal),
    )


def _find_reclaim_outcome(
    context: PassContext, state: EvictorState, signal: str
) -> ReclaimOutcome | None:
    """Return the last reclaim result for any signal on the same file system."""
    outcomes = (
        state.reclaims.outcomes.get(name) for name in signals_on_same_disk(context.layout, signal)
    )
    return next((outcome for outcome in outcomes if outcome is not None), None)


def suggest_changes(
    snapshot: NodeSnapshot, explanation: Explanation, uid: str
) -> tuple[Change, ...]:
    """Return settings that would spare the pod, or make it the first to be evicted."""
    return tuple(_RankingTrial(snapshot, explanation, uid).changes())


def _find_threshold(update: PressureUpdate, signal: str | None) -> ThresholdStatus:
    """Return the signal's evaluated threshold, or a hard placeholder if none is configured."""
    thresholds = sort_by_urgency(update.pressure.thresholds)
    if signal is None:
        met = (
            threshold
            for threshold in thresholds
            if threshold.met and resource_of(threshold.signal) is not None
        )
        return next(met, None) or _find_threshold(update, MEMORY_AVAILABLE)
    matching = (threshold for threshold in thresholds if threshold.signal == signal)
    default = ThresholdStatus(signal=signal, operator=LESS_THAN, value="", grace_period_seconds=0)
    return next(matching, default)


class _RankingTrial:
    """Recomputes the eviction ranking with what-if settings for one pod, to verify suggestions."""

    def __init__(self, snapshot: NodeSnapshot, explanation: Explanation, uid: str) -> None:
        self._snapshot = snapshot
        self._explanation = explanation
        index = explanation.index_of(uid)
        self._verdict = explanation.ranking[index].verdict
        self._entry = explanation.entries[index]

    def changes(self) -> Iterator[Change]:
        """Yield the settings that would change whether the pod is evicted first."""
        if self._verdict in (Verdict.CRITICAL, Verdict.PROTECTED):
            if is_evictable(self._snapshot.rules, self._entry.pod):
                yield from self._suggest_detaching()
            elif self._verdict == Verdict.PROTECTED:
                yield from self._suggest_opt_in()
            return
        if self._describe_if_chosen(self._entry.pod):
            yield from self._suggest_sparing()
        else:
            yield from self._suggest_evicting_first()
        yield Change(setting="protect: true", outcome="it is never evicted")

    def _suggest_detaching(self) -> Iterator[Change]:
        """Suggest how to free a candidate from the exempt workloads that would stop with it."""
        rules = self._snapshot.rules
        pod = self._entry.pod
        pods = [entry.pod for entry in self._explanation.entries]

        ties = [
            tie
            for tie in find_ties(rules, pods)
            if any(other.uid == pod.uid for other in tie.exempted)
        ]
        for tie in ties:
            outcome = f"{qualified_name(tie.holder)} no longer exempts it"
            yield Change(setting=tie.remedy, outcome=outcome)
        if ties:
            return

        # Without an explicit tie, it is an inferred dependency that shields the candidate.
        unit = Relations(pods).unit(pod)
        evictable = {qualified_name(other) for other in unit if is_evictable(rules, other)}
        for other in unit:
            name = qualified_name(other)
            if name not in evictable and not evictable.isdisjoint(other.inferred_dependencies):
                outcome = f"{name} no longer shields it when something else causes the pressure"
                yield Change(setting=f"set `dependsOn: []` for {name}", outcome=outcome)
        yield Change(setting="protect: true", outcome="it is never evicted")

    def _suggest_opt_in(self) -> Iterator[Change]:
        """Suggest how to make a protected or unlabelled pod an eviction candidate."""
        pod = self._entry.pod
        if pod.protected and pod.protected_reason and not pod.implicit_protection:
            return  # If a setting lifts the runtime's protection, the reason names it.
        if not pod.protected and needs_protection(pod):
            yield Change(setting="`evictd init --update`", outcome="it is listed as protected")
            return

        setting = "protect: false" if pod.protected else "a label, or an entry under `workloads:`"
        if is_build(pod) and not pod.protected:
            setting = BUILD_ENTRY

        opted_in = structs.replace(pod, labelled=True, protected=False)
        first = self._describe_if_chosen(opted_in) or "at its current rank"
        yield Change(setting=setting, outcome=f"it is a candidate, {first}")

    def _suggest_sparing(self) -> Iterator[Change]:
        """Suggest the lowest priority, and a request, that get another pod evicted first."""
        entry = self._entry
        for value in sorted(self._priorities(above=entry.priority)):
            other = self._other_victim(structs.replace(entry.pod, priority=value))
            if other is not None:
                yield Change(setting=f"priority: {value}", outcome=f"{other} is evicted before it")
                break

        resource = _request_key(self._explanation.signal)
        if resource is None or not entry.exceeds or entry.usage is None:
            return
        requests = {**entry.pod.requests, resource: entry.usage}
        other = self._other_victim(structs.replace(entry.pod, requests=requests))
        if other is not None:
            amount = format_rounded(self._explanation.signal, entry.usage)
            setting = f"request: {{{resource}: {amount}}}"
            yield Change(setting=setting, outcome=f"{other} is evicted before it")

    def _suggest_evicting_first(self) -> Iterator[Change]:
        """Suggest the highest priority at which the pod is evicted first."""
        for value in sorted(self._priorities(below=self._entry.priority), reverse=True):
            if first := self._describe_if_chosen(structs.replace(self._entry.pod, priority=value)):
                yield Change(setting=f"priority: {value}", outcome=f"it is {first}")
                break

    def _priorities(
        self, *, above: int = PRIORITY_MIN - 1, below: int = PRIORITY_MAX + 1
    ) -> set[int]:
        """Return the priorities within the bounds at which the pod's rank could change."""
        others = {priority(entry.pod) for entry in self._explanation.entries}
        near = {value + step for value in others for step in (-1, 0, 1)}
        return {value for value in near if above < value < below}

    def _describe_if_chosen(self, pod: Pod) -> str | None:
        """Say when `pod` would stop, or return None if it would not be selected."""
        choice = self._select_with(pod)
        if (chosen := find_chosen(choice)) is None or chosen.uid != pod.uid:
            return None

        first = choice.unit[0]
        if first.uid == pod.uid:
            return "the first to be evicted"
        return f"selected first, but {qualified_name(first)} stops before it"

    def _other_victim(self, pod: Pod) -> str | None:
        """Name the pod that would be evicted instead of `pod`, unless `pod` would stop with it."""
        choice = self._select_with(pod)
        chosen = find_chosen(choice)
        if chosen is None or any(member.uid == pod.uid for member in choice.unit):
            return None
        return qualified_name(chosen)

    def _select_with(self, pod: Pod) -> VictimChoice:
        trial = self._snapshot.with_pod(pod)
        return select_victim(trial.context, trial.state, self._explanation.threshold)


def _request_key(signal: str) -> str | None:
    """Return the signal's key in a pod's resource requests; None for inodes and PIDs."""
    match resource_of(signal):
        case Resource.MEMORY:
            return MEMORY
        case Resource.EPHEMERAL_STORAGE:
            return STORAGE
        case _:
            return None
