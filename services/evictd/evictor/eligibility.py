"""Decide from the configuration alone whether a workload may be evicted."""

from collections.abc import Sequence
from enum import StrEnum

from evictd.core.compiled_config import Candidates, LastResort, Rules
from evictd.core.workloads.auto_coverage import (
    AutoCoverage,
    describe_auto_coverage,
    find_auto_coverage,
    is_excluded,
)
from evictd.core.workloads.pods import is_critical
from evictd_schemas import Pod, RankedPod


class Verdict(StrEnum):
    """A pod's eligibility for eviction, as published in the Decision's ranking."""

    VICTIM = "Victim"
    CANDIDATE = "Candidate"
    LEAVING = "Leaving"
    FAILED = "Failed"
    HELD = "Held"
    CRITICAL = "Critical"
    PROTECTED = "Protected"


class VerdictCode(StrEnum):
    """Distinguishes the reasons for a verdict that are not the pod's own protection."""

    NOT_OPTED_IN = "NotOptedIn"
    AUTOMATIC = "CoveredAutomatically"
    ONLY_AS_CAUSE = "OnlyAsCause"
    """Only dependencies that are inferred from Compose shield it."""


ELIGIBLE_VERDICTS = frozenset({Verdict.CANDIDATE, Verdict.LEAVING})


def is_evictable(rules: Rules, pod: Pod) -> bool:
    """Return whether the node's configuration and the pod's settings allow its eviction."""
    return find_exemption(rules, pod) is None


def find_last_resort(rules: Rules, pod: Pod) -> LastResort:
    """Return what `lastResort` does if this pod causes pressure and is not held."""
    if pod.protected or is_critical(pod) or is_excluded(rules, pod):
        return LastResort.NONE
    is_spared = find_auto_coverage(rules, pod) is AutoCoverage.SPARED
    return (
        LastResort.STEER
        if is_spared and rules.last_resort is LastResort.EVICT
        else rules.last_resort
    )


def is_stopped_as_cause(rules: Rules, pod: Pod) -> bool:
    """Return whether a cause is evicted at a hard threshold even if it is no candidate."""
    is_covered = find_auto_coverage(rules, pod) is AutoCoverage.AS_CAUSE
    return is_covered or find_last_resort(rules, pod) is LastResort.EVICT


def eligible_uids(ranking: Sequence[RankedPod]) -> tuple[str, ...]:
    """Return the UIDs of the pods that may be evicted, in ranking order."""
    return tuple(row.pod.uid for row in ranking if row.verdict in ELIGIBLE_VERDICTS)


def find_exemption(rules: Rules, pod: Pod) -> tuple[Verdict, str] | None:
    """Return the verdict and reason that exempt the pod from eviction, or None if not exempt."""
    if is_critical(pod):
        return Verdict.CRITICAL, "critical: never evicted"
    if pod.protected:
        return Verdict.PROTECTED, pod.protected_reason or "protected by a label or setting"
    if rules.candidates is not Candidates.ALL and not pod.labelled:
        if coverage := describe_auto_coverage(rules, pod):
            return Verdict.PROTECTED, coverage
        if pod.label_problems:
            return Verdict.PROTECTED, "no candidate: none of its labels opts it in"
        if pod.restart_above:
            return Verdict.PROTECTED, "no candidate: restartAbove alone does not opt it in"
        return Verdict.PROTECTED, "no candidate: it has no evictd label and no `workloads:` entry"
    return None
