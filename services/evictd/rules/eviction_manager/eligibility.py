"""Turn the classification of a workload into the verdict and reason of its ranking row.

A *candidate* may be evicted by any rule, and an *exempt* pod is one that is no candidate. A pod is
`Leaving` if its eviction is already requested, and `Held` if an operator has paused its eviction.
"""

from collections.abc import Sequence

from evictd.core.compiled_config import Rules
from evictd.core.workload_rules.classification import (
    classify,
    describe_auto_coverage,
    describe_protection,
)
from evictd.core.workloads.pods import is_critical
from evictd_schemas import Pod, RankedPod
from evictd_schemas.values.decision import Verdict

ELIGIBLE_VERDICTS = frozenset({Verdict.CANDIDATE, Verdict.LEAVING})


def is_evictable(rules: Rules, pod: Pod) -> bool:
    """Return whether the pod is a full candidate, which any rule may evict."""
    return classify(rules, pod).is_candidate


def eligible_uids(ranking: Sequence[RankedPod]) -> tuple[str, ...]:
    """Return the UIDs of the pods that may be evicted, in ranking order."""
    return tuple(row.pod.uid for row in ranking if row.verdict in ELIGIBLE_VERDICTS)


def find_exemption(rules: Rules, pod: Pod) -> tuple[Verdict, str] | None:
    """Return the verdict and reason that exempt the pod from eviction, or None if not exempt."""
    if is_evictable(rules, pod):
        return None
    if is_critical(pod):
        return Verdict.CRITICAL, "critical: never evicted"
    return Verdict.PROTECTED, _explain_exemption(rules, pod)


def _explain_exemption(rules: Rules, pod: Pod) -> str:
    if pod.protected:
        return describe_protection(pod)
    if coverage := describe_auto_coverage(rules, pod):
        return coverage
    if pod.ignored_opt_ins:
        return "no candidate: a label of its image cannot opt it in, but a `workloads:` entry can"
    if pod.label_problems:
        return "no candidate: none of its labels opts it in"
    if pod.restart_above:
        return "no candidate: restartAbove alone does not opt it in"
    return "no candidate: it has no evictd label and no `workloads:` entry"
