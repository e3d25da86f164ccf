"""Keep an early eviction on a Kubernetes node from doing more harm than the kubelet alone.

evictd acts at thresholds that the kubelet may never reach. It therefore leaves two cases to the
kubelet: a victim that nothing would replace, and pressure that earlier evictions have not ended. An
*episode* of pressure lasts as long as its node condition, which outlasts a brief relief.
"""

from evictd.core import structs
from evictd.core.signals.names import condition_of
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import KUBERNETES_RUNTIME
from evictd.rules.eviction_manager.selection import VictimChoice
from evictd.rules.host.selection.policy_helpers import Subject
from evictd.rules.host.state.victims import EPISODE_EVICTIONS_MAX
from evictd_schemas.values.decision import Verdict
from evictd_schemas.values.eviction import ConditionStatus


def apply_cluster_limits(subject: Subject, choice: VictimChoice) -> VictimChoice:
    """Return the choice without its victim if that eviction is left to the kubelet."""
    if (refusal := _find_refusal(subject, choice)) is None:
        return choice

    ranking = tuple(
        structs.replace(
            row, verdict=Verdict.CANDIDATE, unhelpful=refusal, why=f"skipped: {refusal}; {row.why}"
        )
        if row.verdict == Verdict.VICTIM
        else row
        for row in choice.ranking
    )
    shortfall = choice.shortfall and structs.replace(choice.shortfall, restriction=refusal)
    return VictimChoice(ranking=ranking, shortfall=shortfall, refusal=refusal)


def _find_refusal(subject: Subject, choice: VictimChoice) -> str | None:
    pods = [pod for pod in choice.unit if pod.runtime == KUBERNETES_RUNTIME]
    if not pods or not subject.context.rules.is_beside_kubelet:
        return None

    if bare := [pod for pod in pods if not pod.owner]:
        name = qualified_name(bare[0])
        return f"{name} is next, but no controller would replace it, so it is left to the kubelet"
    if _count_episode_evictions(subject) >= EPISODE_EVICTIONS_MAX:
        return (
            f"{EPISODE_EVICTIONS_MAX} evictions have not ended this pressure, "
            "so it is left to the kubelet"
        )
    return None


def _count_episode_evictions(subject: Subject) -> int:
    """Count the evictions for the threshold's node condition since that became true."""
    return sum(
        time >= condition.last_transition_time
        for condition in subject.context.update.pressure.conditions
        if condition.type == condition_of(subject.threshold.signal)
        and condition.status == ConditionStatus.TRUE
        for time in subject.state.victims.eviction_times.get(condition.type, ())
    )
