"""Find the candidates that can help to free enough, and choose among them.

For example, 500Mi is needed, and the ranking has pods of 20Mi, 200Mi, 400Mi and 900Mi. The first is
too small to count. The next two suffice together, so the larger of them is evicted first.

A *candidate* is a workload that may be evicted. The *deficit* is the distance to the threshold, and
what is *needed* is the deficit, but at least a tenth of the threshold. A pod is *blocked* if its
eviction has failed.
"""

from collections.abc import Mapping, Sequence

from msgspec import Struct

from evictd.core.signals.names import resource_of
from evictd.core.workloads.names import qualified_name
from evictd.rules.eviction_manager.eligibility import ELIGIBLE_VERDICTS
from evictd.rules.eviction_manager.ranking import RankingEntry
from evictd.rules.host.requests.loops import describe_back_off
from evictd.rules.host.selection.policy_helpers import MARGIN_FRACTION, Subject
from evictd.rules.host.state import EvictorState
from evictd_schemas import RankedPod, ThresholdStatus
from evictd_schemas.values.decision import Verdict

EVICTIONS_MAX = 10
"""A pod is too small if this many of its size would not cover the shortfall."""


class Coverage(Struct, frozen=True, kw_only=True):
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


class Evict(Struct, frozen=True):
    """The pod with this UID is the victim."""

    uid: str


class BackOff(Struct, frozen=True):
    """The victim has to wait, and a more important pod must not be evicted in its place."""

    reason: str


class NotEnough(Struct, frozen=True):
    """All useful candidates together would not free what is needed."""


type Outcome = Evict | BackOff | NotEnough


def measure_coverage(
    threshold: ThresholdStatus, entries: Sequence[RankingEntry], order: Sequence[RankedPod]
) -> Coverage:
    """Measure what must be freed to end a breach, and what each candidate would contribute."""
    amount = threshold.quantity or 0
    deficit = max(0, int(amount - (threshold.available or 0))) if threshold.met else 0
    needed = max(deficit, int(amount * MARGIN_FRACTION), 1)

    eligible = {row.pod.uid for row in order if row.verdict in ELIGIBLE_VERDICTS}
    candidates = {entry.pod.uid: entry for entry in entries if entry.pod.uid in eligible}
    sizes = {uid: int(entry.freed) for uid, entry in candidates.items() if entry.freed is not None}

    too_small = {uid for uid, size in sizes.items() if size * EVICTIONS_MAX < needed}
    blocked = _find_blocked_excess(entries, order, needed)
    within_request = {uid for uid in sizes if blocked and candidates[uid].exceeds is False}

    return Coverage(
        deficit=deficit,
        needed=needed,
        candidates=candidates,
        sizes=sizes,
        too_small=too_small,
        within_request=within_request - too_small,
        blocked=blocked,
    )


def choose_victim(subject: Subject, coverage: Coverage) -> Outcome:
    """Choose a pod whose eviction is already requested, or else the largest that is needed."""
    signal = subject.highest.signal
    if (requested := _find_requested(subject.state, signal, coverage.candidates)) is not None:
        return Evict(requested)
    if (victim := _find_largest_needed(coverage.useful, coverage.needed)) is None:
        return NotEnough()
    pod = coverage.candidates[victim].pod
    if reason := describe_back_off(subject.state.restores, pod, subject.context.now):
        return BackOff(reason)
    return Evict(victim)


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
