"""Compute how long an evicted workload gets between SIGTERM and SIGKILL."""

from evictd.core.compiled_config import Rules
from evictd.core.workloads.pods import known_grace_seconds
from evictd_schemas import Pod


def pressure_grace_seconds(rules: Rules, pod: Pod, *, hard: bool) -> int | None:
    """Return the seconds between SIGTERM and SIGKILL; None means the pod's own grace period."""
    pod_grace = pod.termination_grace_period_seconds
    if hard:
        return _hard_grace_seconds(rules, pod_grace)

    # `evictionMaxPodGracePeriod` caps a soft eviction.
    cap = rules.maximum_pod_grace_seconds
    if cap < 0 and rules.profile.negative_soft_cap_is_own:
        return known_grace_seconds(pod)
    return cap if pod_grace is None else min(cap, pod_grace)


def _hard_grace_seconds(rules: Rules, pod_grace: int | None) -> int:
    cap = rules.profile.hard_grace_seconds
    return min(cap, pod_grace) if rules.profile.hard_grace_is_cap and pod_grace is not None else cap
