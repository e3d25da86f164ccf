"""Note at eviction which workloads need not wait for the transition period to be restored.

That period keeps a workload from returning to pressure that may come back. It serves no purpose if
the pressure ended because its cause was stopped, or if the victim is restarted anyway. A workload
that yielded to a cause waits for that cause instead; see `yielding`.
"""

from collections.abc import Iterator, Sequence
from datetime import datetime

from msgspec import structs

from evictd.core.bounded import keep_newest
from evictd.core.causes import Rule
from evictd.core.compiled_config import Rules
from evictd.core.formatting import qualified_name
from evictd.core.pods import pod_reference
from evictd.core.workload_policy import EvictionAction, is_auto_restorable
from evictd.evictor.attribution.samples import gauge_of
from evictd.evictor.decision import ROWS_MAX
from evictd.evictor.inputs import PressureUpdate
from evictd.evictor.restore.yielding import follow_cause
from evictd.evictor.selection.groups import Relations
from evictd.evictor.state import EvictorState
from evictd_schemas import Moment, Pod, Shortfall
from evictd_schemas.decision import RestorePlan, YieldedTo
from evictd_schemas.relief import Cause

STARTING_SECONDS = 10.0
"""Growth that begins this soon after a start has no earlier level.

With the default sampling interval, this covers the first sample, which may catch a program at any
point of loading.
"""


def plan_restores(
    rules: Rules, before: EvictorState, state: EvictorState, update: PressureUpdate
) -> EvictorState:
    """Plan the restore of the victims that an eviction pass has added to the state `before` it."""
    if not rules.profile.checks_relief or state.decision is None:
        return state
    known = {request.pod.uid for request in before.own if not request.withdrawn}
    requests = [
        request
        for request in state.own
        if not (request.pod.uid in known or request.withdrawn or request.dry_run)
        and is_auto_restorable(request.signal)
    ]
    if not requests:
        return state
    pods = {pod.uid: pod for pod in update.observation.pods or ()}
    plans = dict(state.returns.plans)
    for request in requests:
        unit = [pods[pod.uid] for pod in (request.pod, *request.following) if pod.uid in pods]
        for pod in unit:
            plans.pop(qualified_name(pod), None)
        shortfall = state.decision.shortfall
        planned = list(_plan_unit(unit, shortfall, update.observation.time))
        if not planned and rules.restores_causes_early and shortfall and state.observed:
            planned = list(_plan_yield(unit, shortfall, state.observed))
        for plan in planned:
            plans[qualified_name(plan.pod)] = plan
    newest = keep_newest(plans, ROWS_MAX)
    return structs.replace(state, returns=structs.replace(state.returns, plans=newest))


def follow_causes(state: EvictorState) -> EvictorState:
    """Update what is known about the causes that the stopped workloads yielded to."""
    restores, plans = state.returns, {}
    for name, workload in restores.absent.items():
        plan = restores.plan_of(name)
        sample = state.usage.get(gauge_of(workload.stopped.signal or ""))
        if plan is not None and plan.yielded_to is not None and sample is not None:
            plans[name] = structs.replace(plan, yielded_to=follow_cause(plan.yielded_to, sample))
    if not plans:
        return state
    return structs.replace(state, returns=structs.replace(restores, plans=restores.plans | plans))


def _plan_yield(unit: Sequence[Pod], shortfall: Shortfall, now: Moment) -> Iterator[RestorePlan]:
    """Yield the plans for workloads that are evicted in place of a cause, if there is one."""
    if shortfall.cause is not None and shortfall.rule in (Rule.CAUSE, Rule.EXEMPT):
        yielded_to = YieldedTo(cause=shortfall.cause, changed=now)
        for pod in unit:
            leader = shortfall.cause.pod or pod_reference(unit[0])
            yield RestorePlan(pod=pod_reference(pod), leader=leader, yielded_to=yielded_to)


def _plan_unit(
    unit: Sequence[Pod], shortfall: Shortfall | None, observed: datetime
) -> Iterator[RestorePlan]:
    """Yield the plans for workloads that are evicted together; none if they are bystanders."""
    members = [pod_reference(pod) for pod in unit]
    cause = shortfall.cause if shortfall is not None and shortfall.rule == Rule.CAUSE else None
    restarted = _find_restarted(unit)
    if cause is not None and cause.pod is not None and cause.pod in members:
        level = _find_earlier_level(unit[members.index(cause.pod)], cause, observed)
        for pod in members:
            before = level if pod == cause.pod else None
            yield RestorePlan(pod=pod, leader=cause.pod, is_cause=True, usage_before=before)
    elif restarted is not None:
        yield from (RestorePlan(pod=pod, leader=pod_reference(restarted)) for pod in members)


def _find_earlier_level(pod: Pod, cause: Cause, observed: datetime) -> int | None:
    """Return the usage of a cause before its growth, or None if it was still starting then."""
    if pod.start_time is None:
        return cause.before
    age_seconds = (observed - pod.start_time).total_seconds() - cause.seconds
    return None if 0 <= age_seconds < STARTING_SECONDS else cause.before


def _find_restarted(unit: Sequence[Pod]) -> Pod | None:
    """Return a workload with `action: restart` whose eviction stops all of the others."""
    relations = Relations(unit)
    restarting = (pod for pod in unit if pod.action == EvictionAction.RESTART)
    return next((pod for pod in restarting if len(relations.unit(pod)) == len(unit)), None)
