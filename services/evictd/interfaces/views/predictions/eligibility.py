"""Say whether a workload may be evicted or restarted, and which of its settings are ignored.

"Only as the cause" means that evictd stops the workload only if its own growth causes the pressure.
`restartAbove` is a memory level at which evictd restarts it, even without pressure.
"""

from collections.abc import Iterator

from evictd.core.compiled_config import Rules
from evictd.core.signals.names import MEMORY_AVAILABLE, resource_of
from evictd.core.signals.quantities import format_rounded
from evictd.core.workload_rules.classification import describe_auto_coverage
from evictd.core.workload_rules.processes import Scope, find_scope
from evictd.core.workload_rules.restart_level import describe_ignored_level, has_restart_level
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import OWN_COMPONENTS, is_active
from evictd.interfaces.views.predictions.ranking import explain_only_as_cause
from evictd_schemas import Decision, Observation, Pod, RankedPod
from evictd_schemas.values.decision import Verdict, VerdictCode
from evictd_schemas.values.pressure import Resource

YES, NO, AS_CAUSE = "Yes", "No", "Only as the cause"


def describe_eligibility(rules: Rules, pod: Pod, row: RankedPod, signal: str) -> tuple[str, str]:
    """Return whether pressure on `signal` may evict a workload, and a possibly empty reason.

    The answer is `YES`, `NO` or `AS_CAUSE`. `row` is the workload's row in the eviction ranking.
    """
    reason = row.obstacle
    if row.verdict in (Verdict.VICTIM, Verdict.CANDIDATE):
        return YES, f"skipped now: {row.unhelpful}" if row.unhelpful else ""
    if row.verdict == Verdict.LEAVING:
        return YES, reason
    if row.code == VerdictCode.ONLY_AS_CAUSE:
        return AS_CAUSE, reason
    if row.code in (VerdictCode.AUTOMATIC, VerdictCode.NOT_OPTED_IN):
        why = explain_only_as_cause(rules, pod, row, signal)
        if why:
            return AS_CAUSE, why
        return NO, describe_auto_coverage(rules, pod) or "not opted in"
    if pod.protected and pod.managed_by in OWN_COMPONENTS:
        return NO, "part of evictd"
    if (
        pod.protected
        and resource_of(signal) is Resource.MEMORY
        and find_scope(rules, pod) is not Scope.NONE
    ):
        return NO, f"{reason}, but evictProcesses can end one of its processes"
    return NO, reason


def _explain_ignored_restart(pod: Pod, decision: Decision | None) -> str:
    """Explain why a workload's `restartAbove` is ignored; empty if it is in effect or not set."""
    raised = None if decision is None else decision.raised_restart_levels.get(pod.uid)
    if raised is not None:
        level = format_rounded(MEMORY_AVAILABLE, raised)
        return f"it needs more even after a restart, so it may use {level}; raise the setting"
    return describe_ignored_level(pod) or ""


def describe_restart(pod: Pod, decision: Decision | None) -> str:
    """Describe a workload's `restartAbove`; empty if it has none."""
    if why := _explain_ignored_restart(pod, decision):
        return f"restartAbove {pod.restart_above} is ignored: {why}"
    return f"restartAbove: {pod.restart_above}" if has_restart_level(pod) else ""


def list_ignored_settings(
    observation: Observation | None, decision: Decision | None = None
) -> Iterator[str]:
    """Yield a note for each rejected label, and each `restartAbove` that has no effect."""
    for pod in filter(is_active, (observation and observation.pods) or ()):
        if pod.restart_above and _explain_ignored_restart(pod, decision):
            yield f"{qualified_name(pod)}: {describe_restart(pod, decision)}"
        yield from (f"{qualified_name(pod)}: {text}" for text in pod.label_problems)
        for label in pod.ignored_opt_ins:
            yield (
                f"{qualified_name(pod)}: label {label} has the value of its image, and so does not "
                "opt it in; add an entry with `evictd init --update`"
            )
