"""End one process of a cause before any workload is stopped, if `evictProcesses` allows it.

A *cause* is a workload whose growth explains the pressure, and a *pool* is a server's set of worker
processes. A process is ended only if it, or its pool, accounts for most of that growth. A
*Shortfall* is the part of the published Decision that says how much is lacking, and which rule
chose the victim.
"""

from collections.abc import Sequence

from evictd.core import structs
from evictd.core.protocol.annotations import RequestAnnotations
from evictd.core.protocol.cause_growth import summarize_cause
from evictd.core.signals.names import resource_of
from evictd.core.workload_rules.classification import COVERED_AUTOMATICALLY, classify
from evictd.core.workload_rules.processes import (
    Scope,
    build_target,
    describe_process_growth,
    find_scope,
    is_growing_in_number,
    pair_with_workloads,
)
from evictd.core.workloads.identity import service_key
from evictd.core.workloads.names import qualified_name
from evictd.rules.eviction_manager.inputs import is_hard_threshold
from evictd.rules.eviction_manager.selection import VictimChoice
from evictd.rules.eviction_requests.responders import handles_pod
from evictd.rules.host.attribution.causes import NOTABLE_FRACTION, GrowingConsumer, publish_cause
from evictd.rules.host.selection.cause.breach import Breach
from evictd.rules.host.state.victims import PROCESS_OWNER_PREFIX
from evictd_schemas import Cause, Pod, RankedPod, Shortfall
from evictd_schemas.processes import WorkloadProcess
from evictd_schemas.values.decision import ProcessOutcome, Rule, Verdict
from evictd_schemas.values.observation import ProcessRole
from evictd_schemas.values.pressure import Resource

RELIEF_SECONDS = 2.0
"""Ending a process must set a workload back by this long, for the result to be seen in time."""
SOLE_FRACTION = 2 / 3
"""With this share of its pool's growth, a process is alone. Of an even pair, one has over half."""
GRACE_FRACTION = 0.25
"""The share of the time until memory runs out that a process gets for exiting.

A container's grace period ends at half of the threshold, so the fallback can still meet that.
"""


def select_process(
    breach: Breach, shortfall: Shortfall, rows: Sequence[RankedPod]
) -> VictimChoice | None:
    """Select a process of the Shortfall's cause, or of a heavier one; None if there is none."""
    if resource_of(breach.signal) is not Resource.MEMORY or shortfall.cause is None:
        return None

    # A CLI command such as `evictd rank` only repeats the choice that the evictor has published.
    if shortfall.process is not None:
        uid = shortfall.process.workload_uid
        workload = next((pod for pod in breach.context.active_pods if pod.uid == uid), None)
        if workload is None:
            return None
        return _build_selection(
            breach, shortfall, rows, (workload, shortfall.process), shortfall.cause
        )

    if shortfall.rule not in (Rule.CAUSE, Rule.EXEMPT, Rule.STARVED):
        return None
    pairs = pair_with_workloads(breach.context.update.observation)
    listed = {pod.uid: (pod, process) for pod, process in pairs if process.pool_growth_bytes}
    if not listed:
        return None

    # Try the causes from the heaviest down to the one that the rules have named.
    for cause in breach.named_causes:
        pair = listed.get(cause.uid)
        if pair and _is_allowed(breach, pair[0], rows) and _holds_growth(breach, cause, pair[1]):
            return _build_selection(breach, shortfall, rows, pair, publish_cause(cause))
        if shortfall.cause.pod and shortfall.cause.pod.uid == cause.uid:
            break
    return None


def _is_allowed(breach: Breach, pod: Pod, rows: Sequence[RankedPod]) -> bool:
    """Return whether a process of this workload may be ended now."""
    state = breach.state
    context = breach.context
    verdict = next((row.verdict for row in rows if row.pod.uid == pod.uid), None)
    is_held = state.hold(pod, hard=is_hard_threshold(breach.threshold), now=context.now)
    has_failed = any(
        item.service == service_key(pod) and item.outcome != ProcessOutcome.PENDING
        for item in state.victims.processes
    )
    if is_held or has_failed or verdict == Verdict.LEAVING:
        return False

    if (scope := find_scope(context.rules, pod)) is Scope.SERVERS:
        has_responder = any(handles_pod(item, pod) for item in state.responders.values())
        is_due = is_hard_threshold(breach.threshold) or classify(context.rules, pod).is_candidate
        return verdict == Verdict.CANDIDATE and is_due and not has_responder
    return scope is not Scope.NONE


def _holds_growth(breach: Breach, cause: GrowingConsumer, process: WorkloadProcess) -> bool:
    """Return whether the process, or the pool that it leads, holds most of the cause's growth."""
    is_alone = process.growth_bytes >= process.pool_growth_bytes * SOLE_FRACTION
    if process.role == ProcessRole.BACKEND:
        return is_alone and process.growth_bytes >= cause.growth.amount / 2

    # A restarted collector has seen only the end of a slow leak. A pool's workers all do the same
    # work, so the part that was seen suffices here. For a database backend, above, it does not,
    # because one query says nothing about earlier ones.
    seen = cause.growth.levels[-1] - process.workload_before_bytes
    half = min(cause.growth.amount, max(seen, breach.reserve * NOTABLE_FRACTION)) / 2
    if is_alone and process.growth_bytes >= half:
        return True

    if process.role == ProcessRole.WORKER and is_growing_in_number(process):
        return False  # The worker is of ordinary size, and would be replaced at once.
    buys_time = process.growth_bytes >= process.workload_per_second * RELIEF_SECONDS
    return buys_time and process.pool_growth_bytes >= half


def _choose_grace_seconds(breach: Breach, process: WorkloadProcess) -> int:
    """Wait only while memory lasts, and while the workload gains less than the exit will free."""
    rate = max(1, process.workload_per_second)
    limits = (
        breach.context.rules.profile.hard_grace_seconds,
        breach.sample.free / rate * GRACE_FRACTION,
        process.growth_bytes / rate - RELIEF_SECONDS,
    )
    return max(0, int(min(limits)))


def _build_selection(
    breach: Breach,
    shortfall: Shortfall,
    rows: Sequence[RankedPod],
    pair: tuple[Pod, WorkloadProcess],
    cause: Cause,
) -> VictimChoice:
    workload, process = pair
    target = structs.replace(
        build_target(workload, process),
        termination_grace_period_seconds=_choose_grace_seconds(breach, process),
    )

    name = qualified_name(workload)
    growth = "; ".join(filter(None, (describe_process_growth(name, process), shortfall.starved)))
    is_automatic = classify(breach.context.rules, workload).is_automatic
    if is_automatic:
        growth += f" ({COVERED_AUTOMATICALLY})"
    note = f"the eviction targets only that process, not all of {name}"

    summary = structs.replace(
        summarize_cause(cause, shortfall),
        is_automatic=is_automatic,
        workload=name,
        before=process.before_bytes,
        amount=process.memory_bytes,
        seconds=0,
        program=process.name,
        replicas=0,
        service_growth=0,
    )

    return VictimChoice(
        ranking=tuple(rows),
        unit=(target,),
        shortfall=structs.replace(shortfall, rule=Rule.CAUSE, cause=cause, process=process),
        cause=f"{growth}; {note}",
        message=f"Cause: {growth}. ",
        annotations=RequestAnnotations(
            cause=name,
            growth_text=growth,
            growth=summary,
            growth_seconds=cause.seconds,
            note=note,
            process_workload=name,
            process_service=service_key(workload),
            process_program=process.name,
            owner=PROCESS_OWNER_PREFIX + service_key(workload).partition("/")[2],
        ),
    )
