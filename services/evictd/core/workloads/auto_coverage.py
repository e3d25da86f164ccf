"""Apply `candidates: auto` to a container for which no entry or label decides.

No operator has reviewed such a container, so it remains unlisted: it never yields, and is left
alone on a full host, for a disk and in a drain. Only what happens if it causes pressure changes.
"""

from enum import Enum, auto
from fnmatch import fnmatchcase

from evictd.core.compiled_config import Candidates, Rules
from evictd.core.workloads.identity import list_names, matches_workload
from evictd.core.workloads.image_roles import guess_role, needs_protection
from evictd.core.workloads.kinds import Kind, is_build
from evictd.core.workloads.pods import is_critical
from evictd_schemas import Pod

CONTAINER_RUNTIMES = ("docker", "podman")
COVERED_AUTOMATICALLY = "covered automatically"


class AutoCoverage(Enum):
    NONE = auto()
    SPARED = auto()
    """`evictd init` would protect it, so it is never stopped for pressure."""
    AS_CAUSE = auto()
    """It has a restart policy, and so is a service. It is stopped if it causes the pressure."""


def find_auto_coverage(rules: Rules, pod: Pod) -> AutoCoverage:
    # The kubelet's rules look for no cause.
    is_enabled = rules.candidates is Candidates.AUTO and rules.profile.attributes_growth
    if not is_enabled or pod.runtime not in CONTAINER_RUNTIMES or is_build(pod):
        return AutoCoverage.NONE
    if pod.labelled or pod.protected or is_critical(pod):
        return AutoCoverage.NONE
    if needs_protection(pod):
        return AutoCoverage.SPARED
    # An invalid label may have been meant to protect it.
    if pod.label_problems or is_excluded(rules, pod):
        return AutoCoverage.NONE
    is_service = pod.kind == Kind.SWARM_TASK or not pod.lacks_restart_policy
    return AutoCoverage.AS_CAUSE if is_service else AutoCoverage.NONE


def is_excluded(rules: Rules, pod: Pod) -> bool:
    """Return whether a pattern in `lastResortExclude` matches the workload."""
    return any(
        # Unlike in `workloads`, a wildcard here also spans the slash: `shop*` covers `shop/web`.
        matches_workload(pattern, pod) or any(fnmatchcase(n, pattern) for n in list_names(pod))
        for pattern in rules.last_resort_exclude
    )


def describe_auto_coverage(rules: Rules, pod: Pod) -> str:
    """Say what `candidates: auto` means for a workload; empty if it does not apply."""
    coverage = find_auto_coverage(rules, pod)
    if coverage is AutoCoverage.AS_CAUSE:
        return f"{COVERED_AUTOMATICALLY}, so it is stopped only if it exhausts memory or PIDs"
    if coverage is AutoCoverage.SPARED and (guess := guess_role(pod)):
        return f"{COVERED_AUTOMATICALLY}, and never stopped: {guess.reason}"
    return ""
