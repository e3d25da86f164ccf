"""Decide which ranked pods are eligible for eviction, and explain each verdict.

A *verdict* says whether a pod may be evicted, and is published in its row of the ranking. A pod is
*exempt* if its settings rule out an eviction, and *held* if an operator has paused its eviction.
`hard` says whether the threshold is a hard one.
"""

from collections.abc import Collection, Sequence

from evictd.core import structs
from evictd.core.compiled_config import Rules
from evictd.core.protocol.holds import format_hold_expiry
from evictd.core.signals.names import DISK_RESOURCES, resource_of
from evictd.core.signals.quantities import format_with_unit
from evictd.core.time import Now
from evictd.core.workload_rules.classification import classify
from evictd.core.workloads.pods import pod_reference
from evictd.rules.eviction_manager.eligibility import ELIGIBLE_VERDICTS, find_exemption
from evictd.rules.eviction_manager.ranking import RankingEntry
from evictd.rules.eviction_manager.state import ManagerState
from evictd.rules.eviction_manager.state.failures import Failure, describe_failure, find_failure
from evictd_schemas import Pod, RankedPod
from evictd_schemas.values.decision import Verdict, VerdictCode
from evictd_schemas.values.pressure import Resource


def assign_verdicts(
    rules: Rules,
    state: ManagerState,
    signal: str,
    entries: Sequence[RankingEntry],
    *,
    hard: bool,
    now: Now,
    retry_failed: bool = False,
    admitted: Collection[str] = (),
    described_max: int | None = None,
) -> tuple[RankedPod, ...]:
    """Build the ranking rows with an eligibility verdict for each pod; no victim is marked yet.

    With `retry_failed`, pods whose eviction failed recently may be selected again, because the host
    would otherwise run out of the resource. Rows after the first `described_max` get no description
    of their usage. The `admitted` UIDs count as candidates, whatever their settings.
    """
    rows = []
    for index, entry in enumerate(entries):
        pod = entry.pod
        exemption = None if pod.uid in admitted else find_exemption(rules, pod)
        assessment = exemption or _assess_candidate(
            state, pod, hard=hard, retry_failed=retry_failed, now=now
        )

        is_described = described_max is None or index < described_max
        rows.append(_build_row(rules, signal, entry, assessment, is_described=is_described))
    return tuple(rows)


def mark_victim(ranking: Sequence[RankedPod], uid: str | None) -> tuple[RankedPod, ...]:
    """Return the ranking with the verdict of pod `uid` set to `Victim`."""
    return tuple(
        structs.replace(row, verdict=Verdict.VICTIM) if row.pod.uid == uid else row
        for row in ranking
    )


def next_victim(ranking: Sequence[RankedPod]) -> RankedPod | None:
    """Return the row of the pod selected for eviction, or None if no pod was selected."""
    return next((row for row in ranking if row.verdict == Verdict.VICTIM), None)


def describe_rank(rules: Rules, signal: str, entry: RankingEntry) -> str:
    """Describe the usage and the priority by which a pod is ranked."""
    usage = _describe_usage(rules, signal, entry)
    caveat = _describe_inaccuracy(signal, entry.pod)
    return "; ".join(filter(None, (usage, caveat, f"priority {entry.priority}")))


def _describe_ignored_budgets(rules: Rules, pod: Pod) -> str:
    """Name the disruption budgets that cover the pod, which node-pressure eviction ignores."""
    if not rules.budgets:
        return ""
    names = ", ".join(str(budget) for budget in rules.budgets if budget.covers(pod))
    return f"budget {names} ignored" if names else ""


def _build_row(
    rules: Rules,
    signal: str,
    entry: RankingEntry,
    assessment: tuple[Verdict, str],
    *,
    is_described: bool,
) -> RankedPod:
    verdict, why = assessment
    obstacle = why

    code = ""
    if verdict is Verdict.PROTECTED and not entry.pod.protected:
        is_automatic = classify(rules, entry.pod).is_automatic
        code = VerdictCode.AUTOMATIC if is_automatic else VerdictCode.NOT_OPTED_IN

    if is_described:
        is_eligible = verdict in ELIGIBLE_VERDICTS
        ignored = _describe_ignored_budgets(rules, entry.pod) if is_eligible else ""
        why = "; ".join(filter(None, (why, describe_rank(rules, signal, entry), ignored)))

    return RankedPod(
        pod=pod_reference(entry.pod),
        verdict=verdict,
        why=why,
        obstacle=obstacle,
        code=code,
        exceeds_request=entry.exceeds,
        priority=entry.priority,
        usage=entry.usage,
        request=entry.request,
        over_request=entry.excess,
    )


def _assess_candidate(
    state: ManagerState, pod: Pod, *, hard: bool, retry_failed: bool, now: Now
) -> tuple[Verdict, str]:
    """Return the verdict of a pod that is not exempt, with its reason."""
    hold = state.hold(pod, hard=hard, now=now)
    if hold is not None:
        return Verdict.HELD, f"held {format_hold_expiry(hold)}"

    failures = state.evictions.failures
    failure = find_failure(failures, pod, now, hard=hard) if failures else None
    if failure is not None:
        if retry_failed and _can_retry(state, pod, failure, now):
            why = failure.published.why
            return Verdict.CANDIDATE, f"eligible as a last resort, although {why}"
        return Verdict.FAILED, describe_failure(failure, now)

    # As in the kubelet, a terminating pod stays eligible, so a soft eviction can become hard.
    is_requested = state.evictions.requests and any(
        request.pod.uid == pod.uid for request in state.evictions.requests
    )
    if is_requested or pod.uid in state.evictions.target_uids.values():
        return Verdict.LEAVING, "eviction already requested"
    return Verdict.CANDIDATE, ""


def _can_retry(state: ManagerState, pod: Pod, failure: Failure, now: Now) -> bool:
    """Return whether a failed eviction's retry delay has passed and no request is still active."""
    requested = any(
        request.pod.uid == pod.uid and not request.withdrawn for request in state.evictions.requests
    )
    return failure.open_boot_seconds <= now.boot_seconds and not requested


def _describe_inaccuracy(signal: str, pod: Pod) -> str:
    """Explain why the pod's measured usage is inexact; empty if it is exact."""
    if resource_of(signal) in DISK_RESOURCES:
        return pod.disk_usage_error or ""
    memory = None if pod.stats is None else pod.stats.memory
    if memory is None or resource_of(signal) is not Resource.MEMORY:
        return ""
    if memory.includes_cache:
        return "usage includes file cache"
    return "usage is estimated from its processes" if memory.estimated else ""


def _describe_usage(rules: Rules, signal: str, entry: RankingEntry) -> str:
    """Describe the pod's usage relative to its resource request."""
    if entry.usage is None:
        last = rules.profile.priority_first
        return f"has no usage statistics, so it ranks {'last' if last else 'first'}"

    used = format_with_unit(signal, entry.usage)
    if entry.request is None:
        return f"has {used} processes"
    if not entry.request:
        return f"uses {used} with no request"

    requested = format_with_unit(signal, entry.request)
    if entry.exceeds:
        over = format_with_unit(signal, entry.usage - entry.request)
        return f"uses {over} more than its {requested} request"
    return f"uses {used} of its {requested} request"
