"""Apply the restore rule (see `waits`) when an eviction is requested, and remember the result.

A plan outlives the restore by `HEALTHY_SECONDS`, so that the next eviction can double its wait.
"""

import math
from collections.abc import Iterator

from evictd.core import structs
from evictd.core.compiled_config import Mode
from evictd.core.protocol.victim_rules import Rule
from evictd.core.signals.names import (
    MEMORY_AVAILABLE,
    PSI_STARVED,
    STALL_SIGNALS,
    Resource,
    resource_of,
)
from evictd.core.time import Now, observation_moment
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import pod_reference
from evictd.core.workloads.policy import EvictionAction, is_auto_restorable
from evictd.core.workloads.restart_level import RESTART_SIGNAL
from evictd.rules.eviction_manager.inputs import PassContext
from evictd.rules.eviction_manager.selection import VictimChoice
from evictd.rules.host.attribution.samples import gauge_of
from evictd.rules.host.restore import waits
from evictd.rules.host.restore.headroom import WARM_UP_SECONDS
from evictd.rules.host.selection.policy_helpers import find_chosen
from evictd.rules.host.selection.relations import list_leaders
from evictd.rules.host.state import EvictorState
from evictd.rules.host.state.restores import RestoreState
from evictd.rules.host.usage.lookup import find_cause_measurement, find_measurement, has_cause_ended
from evictd_schemas import Cause, Pod
from evictd_schemas.decision import CauseRate, RestorePlan, YieldedTo

KILL_SECONDS = 60.0
"""A kernel kill this shortly before an eviction is attributed to the same cause."""


def plan_restores(
    context: PassContext, state: EvictorState, choice: VictimChoice, signal: str
) -> EvictorState:
    """Plan the restore of each selected workload, unless its eviction is already requested."""
    rules = context.rules
    is_planned = (
        rules.profile.attributes_growth or signal == RESTART_SIGNAL
    ) and not choice.process
    if not (is_planned and is_auto_restorable(signal)) or rules.mode is not Mode.ACT:
        return state
    restores = state.restores
    requested = _list_requested(state)
    for plan in _plan_unit(context, state, choice, signal):
        if plan.pod.uid not in requested:
            restores = restores.with_parts(qualified_name(plan.pod), plan=plan)
            if plan.yielded_to is not None:
                restores = _update_earlier_yields(restores, plan.yielded_to.cause, signal)
    return structs.replace(state, restores=restores)


def _update_earlier_yields(restores: RestoreState, cause: Cause, signal: str) -> RestoreState:
    """Give the cause's latest growth to the workloads that are already stopped for it.

    They then all return at the same usage. Otherwise, a partial release would start the latest
    victim first, which could take another's address.
    """
    for name, workload in restores.stopped.items():
        plan = restores.plan_of(name)
        if plan is None or plan.yielded_to is None or plan.yielded_to.cause.pod != cause.pod:
            continue
        if gauge_of(workload.stopped.signal or "") == gauge_of(signal):
            yielded_to = structs.replace(plan.yielded_to, cause=cause)
            restores = restores.with_parts(name, plan=structs.replace(plan, yielded_to=yielded_to))
    return restores


def age_plans(state: EvictorState, now: Now) -> EvictorState:
    """Note which workloads are still down, and forget the plans of those that stayed healthy."""
    restores = state.restores
    requested = _list_requested(state)
    for name, plan in restores.plans.items():
        if plan.pod.uid in requested or restores.plan_of(name) or plan.last_down_time is None:
            if (yielded_to := plan.yielded_to) and (workload := restores.stopped.get(name)):
                has_ended = has_cause_ended(state, workload.stopped.signal or "", yielded_to.cause)
                yielded_to = structs.replace(yielded_to, has_ended=has_ended)
            updated = structs.replace(plan, last_down_time=now.utc, yielded_to=yielded_to)
            restores = restores.with_parts(name, plan=updated)
        elif abs((now.utc - plan.last_down_time).total_seconds()) >= waits.HEALTHY_SECONDS:
            restores = restores.with_parts(name, plan=None)
    return structs.replace(state, restores=restores)


def _plan_unit(
    context: PassContext, state: EvictorState, choice: VictimChoice, signal: str
) -> Iterator[RestorePlan]:
    """Yield the plans of workloads that are evicted together, which share their leader's wait."""
    shortfall = choice.shortfall
    leader = find_chosen(choice) or choice.unit[0]
    cause = shortfall.cause if shortfall and shortfall.rule != Rule.FULL else None
    is_cause = choice.is_writer or signal == RESTART_SIGNAL
    is_cause |= bool(cause and cause.pod == pod_reference(leader))
    if not is_cause:
        restarted = (p for p in list_leaders(choice.unit) if p.action == EvictionAction.RESTART)
        leader = next(restarted, leader)
    uptime_seconds, previous = _find_last_run(context, state, leader)
    names = set(map(qualified_name, choice.unit))
    # A traffic carrier, or the owner of its network, is selected only if it need not back off.
    is_immediate = signal != RESTART_SIGNAL and any(
        pod.restarts_as_cause and not names.isdisjoint((qualified_name(pod), *pod.attached_to))
        for pod in context.active_pods
    )
    wait = waits.FULL_HOST
    why = ""
    yielded_to = None
    if choice.is_writer:
        wait = waits.DISK_WRITER
    elif is_immediate or not context.rules.restores_early(signal):
        wait = waits.NO_WAIT
    elif is_cause:
        is_repeat = previous is not None
        harm = next(_list_harm(context, leader, signal, is_repeat=is_repeat), "")
        # `restartAbove` comes here even under the longer wait, which has no short back-off.
        follows_engine = context.rules.restores_early(None) and waits.is_restarted_by_engine(leader)
        wait, why = waits.choose_back_off(
            leader, uptime_seconds, harm, is_repeat=is_repeat, follows_engine=follows_engine
        )
        earlier = state.restores.record_of(qualified_name(leader)).plan
        if follows_engine and not harm and earlier and not earlier.is_cause:
            previous = previous and 0.0  # Its wait for room was no part of a crash loop.
    elif cause is not None:
        observed = observation_moment(context.update.observation)
        wait = waits.YIELDED
        yielded_to = YieldedTo(cause=cause, changed=observed)
    unready = {qualified_name(pod) for pod in context.active_pods if not pod.ready} - names
    is_memory = resource_of(signal) in (None, Resource.MEMORY)
    rate = _measure_rate(state, signal, cause) if cause and not is_cause else None
    for pod in choice.unit:
        has_grown = is_cause and pod is leader
        yield RestorePlan(
            pod=pod_reference(pod),
            leader=pod_reference(leader),
            is_cause=is_cause,
            usage_before=cause.before if cause and has_grown else None,
            median_usage=None if is_cause else _find_median_usage(state, pod, signal),
            yielded_to=yielded_to,
            starved=shortfall.starved_pod if shortfall else None,
            wait_seconds=wait.after(previous),
            previous_wait_seconds=previous,
            why=why,
            last_down_time=context.now.utc,
            optional_dependencies=tuple(sorted({*pod.inferred_dependencies} - names)),
            unready_dependencies=tuple(
                sorted(unready & {*pod.depends_on, *pod.inferred_dependencies})
            ),
            median_memory=None if is_memory else _find_median_usage(state, pod, MEMORY_AVAILABLE),
            was_starting=uptime_seconds < waits.HEALTHY_SECONDS,
            cause_rate=rate if pod is leader else None,
        )


def _measure_rate(state: EvictorState, signal: str, cause: Cause) -> CauseRate | None:
    if cause.pod is None or not (measurement := find_cause_measurement(state, signal, cause)):
        return None
    growth = measurement.growth_of(qualified_name(cause.pod))
    return None if growth is None else CauseRate(cause=cause, per_second=growth.peak_per_second)


def _find_last_run(
    context: PassContext, state: EvictorState, pod: Pod
) -> tuple[float, float | None]:
    """Return how long the instance has run, and the plan's `previous_wait_seconds`."""
    earlier = state.restores.record_of(qualified_name(pod)).plan
    starts = [pod.start_time]
    previous = None
    if earlier is not None:
        previous = earlier.previous_wait_seconds
        if earlier.pod.uid != pod.uid:  # otherwise that eviction was withdrawn or failed
            starts.append(earlier.last_down_time)
            previous = earlier.wait_seconds or previous or 0.0
    ages = ((context.now.utc - time).total_seconds() for time in starts if time)
    seconds = min((age for age in ages if age >= 0), default=math.inf)
    return seconds, previous if seconds < waits.HEALTHY_SECONDS else None


def _list_harm(context: PassContext, cause: Pod, signal: str, *, is_repeat: bool) -> Iterator[str]:
    """Yield what other workloads have suffered because of this instance.

    A yield is no harm, because the operator's priorities have asked for it.
    """
    if cause.protected:  # The operator has asked for others to yield to it.
        return
    observation = context.update.observation
    for kill in observation.oom_kills if gauge_of(signal) == MEMORY_AVAILABLE else ():
        is_recent = 0 <= (observation.time - kill.time).total_seconds() < KILL_SECONDS
        is_other = kill.pod is not None and qualified_name(kill.pod) != qualified_name(cause)
        if kill.pod and is_other and is_recent and kill.limit == "host" and not kill.likely:
            yield f"the kernel killed a process in {qualified_name(kill.pod)}"
    if is_repeat and signal in STALL_SIGNALS:
        harm = "starved another workload" if signal == PSI_STARVED else "stalled the host"
        yield f"it {harm} again"


def _find_median_usage(state: EvictorState, pod: Pod, signal: str) -> int | None:
    if (measurement := find_measurement(state, gauge_of(signal), pod)) is None:
        return None
    timeline = measurement.timeline_of(qualified_name(pod))
    is_known = timeline.times[-1] - timeline.times[0] >= WARM_UP_SECONDS
    return int(timeline.usual) if is_known else None


def _list_requested(state: EvictorState) -> set[str]:
    """Return the UIDs of the instances whose eviction is requested or queued."""
    units = [(item.pod, *item.following) for item in state.evictions.requests if not item.withdrawn]
    return {
        pod.uid
        for unit in (*units, *(item.pods for item in state.victims.follower_queues))
        for pod in unit
    }
