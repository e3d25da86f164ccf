"""Plan a workload's restore when its eviction is requested.

The plan says how long the workload will wait (see `waits`), and how much it is expected to use.
It outlives the restore by `HEALTHY_SECONDS`, so that the next eviction can double its wait.

A *unit* is the workloads that are evicted together, for the sake of its *leader*. The leader is the
*cause* if its own growth explains the pressure. Otherwise it is a *bystander*, which *yields* to a
cause by stopping in its place, or makes room on a full host. A *traffic carrier* is a proxy, DNS
server or VPN.
"""

import math
from collections.abc import Iterator

from msgspec import Struct

from evictd.core import structs
from evictd.core.signals.names import (
    MEMORY_AVAILABLE,
    PSI_STARVED,
    RESTART_SIGNAL,
    STALL_SIGNALS,
    resource_of,
)
from evictd.core.time import Now, observation_moment
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import pod_reference
from evictd.core.workloads.policy import is_auto_restorable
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
from evictd_schemas.values.decision import Mode, Rule
from evictd_schemas.values.observation import EvictionAction
from evictd_schemas.values.pressure import Resource

KILL_SECONDS = 60.0
"""A kernel kill this shortly before an eviction is attributed to the same cause."""


class _Run(Struct, frozen=True):
    """The run of an instance that is about to be evicted."""

    uptime_seconds: float
    """Infinite if its start is unknown."""
    previous_wait_seconds: float | None
    """The wait before this run. None unless the eviction repeats an earlier one."""


class _UnitWait(Struct, frozen=True):
    """The wait that all workloads of a unit share. The other fields are those of `RestorePlan`."""

    rule: waits.Wait
    previous_seconds: float | None
    why: str = ""
    yielded_to: YieldedTo | None = None


def plan_restores(
    context: PassContext, state: EvictorState, choice: VictimChoice, signal: str
) -> EvictorState:
    """Plan the restore of each selected workload, unless its eviction is already requested."""
    rules = context.rules
    if rules.mode is not Mode.ACT or choice.process or not is_auto_restorable(signal):
        return state
    if not rules.profile.attributes_growth and signal != RESTART_SIGNAL:
        return state

    restores = state.restores
    requested = _list_requested(state)
    for plan in _plan_unit(context, state, choice, signal):
        if plan.pod.uid in requested:
            continue
        restores = restores.with_parts(qualified_name(plan.pod), plan=plan)
        if plan.yielded_to is not None:
            restores = _update_earlier_yields(restores, plan.yielded_to.cause, signal)
    return structs.replace(state, restores=restores)


def _update_earlier_yields(restores: RestoreState, cause: Cause, signal: str) -> RestoreState:
    """Give the cause's latest growth to the workloads that are already stopped for it.

    They are then all restored at the same usage. Otherwise, a partial release would start the
    latest victim first, which could take another's address.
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
    """Note which workloads are still stopped, and forget the plans of those that stayed healthy."""
    restores = state.restores
    requested = _list_requested(state)

    for name, plan in restores.plans.items():
        is_stopping_or_stopped = plan.pod.uid in requested or restores.plan_of(name) is not None
        if is_stopping_or_stopped or plan.last_down_time is None:
            restores = restores.with_parts(name, plan=_refresh_plan(state, name, plan, now))
        elif abs((now.utc - plan.last_down_time).total_seconds()) >= waits.HEALTHY_SECONDS:
            restores = restores.with_parts(name, plan=None)
    return structs.replace(state, restores=restores)


def _refresh_plan(state: EvictorState, name: str, plan: RestorePlan, now: Now) -> RestorePlan:
    """Record that a workload does not run yet, and whether the cause it yielded to has ended."""
    yielded_to = plan.yielded_to
    workload = state.restores.stopped.get(name)
    if yielded_to and workload:
        has_ended = has_cause_ended(state, workload.stopped.signal or "", yielded_to.cause)
        yielded_to = structs.replace(yielded_to, has_ended=has_ended)
    return structs.replace(plan, last_down_time=now.utc, yielded_to=yielded_to)


def _plan_unit(
    context: PassContext, state: EvictorState, choice: VictimChoice, signal: str
) -> Iterator[RestorePlan]:
    """Yield the plans of workloads that are evicted together, which share their leader's wait."""
    # 1. Find the leader, for whose sake the unit is evicted, and whether it is at fault.
    shortfall = choice.shortfall
    cause = shortfall.cause if shortfall and shortfall.rule != Rule.FULL else None
    leader = find_chosen(choice) or choice.unit[0]
    has_grown = cause is not None and cause.pod == pod_reference(leader)
    is_cause = has_grown or choice.is_writer or signal == RESTART_SIGNAL
    if not is_cause:
        leaders = list_leaders(choice.unit)
        leader = next((pod for pod in leaders if pod.action == EvictionAction.RESTART), leader)

    # 2. Choose the wait.
    run = _measure_run(context, state, leader)
    if choice.is_writer:
        wait = _UnitWait(waits.DISK_WRITER, run.previous_wait_seconds)
    elif _carries_traffic(context, choice, signal) or not context.rules.restores_early(signal):
        wait = _UnitWait(waits.NO_WAIT, run.previous_wait_seconds)
    elif is_cause:
        wait = _choose_back_off(context, state, leader, signal, run)
    elif cause is not None:
        yielded_to = YieldedTo(cause=cause, changed=observation_moment(context.update.observation))
        wait = _UnitWait(waits.YIELDED, run.previous_wait_seconds, yielded_to=yielded_to)
    else:
        wait = _UnitWait(waits.FULL_HOST, run.previous_wait_seconds)

    # 3. Add what each member is expected to use, and the dependencies that it need not wait for.
    names = set(map(qualified_name, choice.unit))
    unready = {qualified_name(pod) for pod in context.active_pods if not pod.ready} - names
    is_memory = resource_of(signal) in (None, Resource.MEMORY)
    usage_before = cause.before if cause and is_cause else None
    cause_rate = _measure_rate(state, signal, cause) if cause and not is_cause else None

    for pod in choice.unit:
        dependencies = {*pod.depends_on, *pod.inferred_dependencies}
        yield RestorePlan(
            pod=pod_reference(pod),
            leader=pod_reference(leader),
            is_cause=is_cause,
            usage_before=usage_before if pod is leader else None,
            median_usage=None if is_cause else _find_median_usage(state, pod, signal),
            yielded_to=wait.yielded_to,
            starved=shortfall.starved_pod if shortfall else None,
            wait_seconds=wait.rule.after(wait.previous_seconds),
            previous_wait_seconds=wait.previous_seconds,
            why=wait.why,
            last_down_time=context.now.utc,
            optional_dependencies=tuple(sorted({*pod.inferred_dependencies} - names)),
            unready_dependencies=tuple(sorted(unready & dependencies)),
            median_memory=None if is_memory else _find_median_usage(state, pod, MEMORY_AVAILABLE),
            was_starting=run.uptime_seconds < waits.HEALTHY_SECONDS,
            cause_rate=cause_rate if pod is leader else None,
        )


def _carries_traffic(context: PassContext, choice: VictimChoice, signal: str) -> bool:
    """Return whether pressure evicts a traffic carrier, or the owner of its network.

    Such a unit restarts at once. It would not have been selected if it had to back off.
    """
    names = set(map(qualified_name, choice.unit))
    return signal != RESTART_SIGNAL and any(
        pod.restarts_as_cause and not names.isdisjoint((qualified_name(pod), *pod.attached_to))
        for pod in context.active_pods
    )


def _choose_back_off(
    context: PassContext, state: EvictorState, cause: Pod, signal: str, run: _Run
) -> _UnitWait:
    """Choose the wait of a workload that is evicted for its own usage."""
    previous_seconds = run.previous_wait_seconds
    is_repeat = previous_seconds is not None
    harm = next(_list_harm(context, cause, signal, is_repeat=is_repeat), None)

    # `restartAbove` comes here even if restores wait for the transition period.
    # `restores_early(None)` is false under that setting, which rules out the container engine's
    # short back-off.
    follows_engine = context.rules.restores_early(None) and waits.is_restarted_by_engine(cause)
    rule, why = waits.choose_back_off(
        cause, run.uptime_seconds, harm, is_repeat=is_repeat, follows_engine=follows_engine
    )

    # If the workload was a bystander last time, it waited for headroom. Doubling that wait would
    # start its crash loop at a long back-off.
    earlier = state.restores.record_of(qualified_name(cause)).plan
    was_bystander = earlier is not None and not earlier.is_cause
    if is_repeat and was_bystander and follows_engine and harm is None:
        previous_seconds = 0.0
    return _UnitWait(rule, previous_seconds, why)


def _measure_rate(state: EvictorState, signal: str, cause: Cause) -> CauseRate | None:
    """Return how fast a cause grows before a workload yields to it; None if that is unknown."""
    if cause.pod is None or not (measurement := find_cause_measurement(state, signal, cause)):
        return None
    growth = measurement.growth_of(qualified_name(cause.pod))
    return None if growth is None else CauseRate(cause=cause, per_second=growth.peak_per_second)


def _measure_run(context: PassContext, state: EvictorState, pod: Pod) -> _Run:
    earlier = state.restores.record_of(qualified_name(pod)).plan
    start_times = [pod.start_time]
    if earlier is None:
        previous_seconds = None
    elif earlier.pod.uid == pod.uid:  # That eviction was withdrawn or has failed.
        previous_seconds = earlier.previous_wait_seconds
    else:
        start_times.append(earlier.last_down_time)
        previous_seconds = earlier.wait_seconds or earlier.previous_wait_seconds or 0.0

    # A start in the future means that the clock was changed.
    ages = ((context.now.utc - time).total_seconds() for time in start_times if time)
    uptime_seconds = min((age for age in ages if age >= 0), default=math.inf)

    was_healthy = uptime_seconds >= waits.HEALTHY_SECONDS
    return _Run(uptime_seconds, None if was_healthy else previous_seconds)


def _list_harm(context: PassContext, cause: Pod, signal: str, *, is_repeat: bool) -> Iterator[str]:
    """Yield what other workloads have suffered because of this instance.

    Being stopped in its place does not count, because the operator's priorities ask for that.
    """
    if cause.protected:  # The operator has asked for others to yield to it.
        return

    observation = context.update.observation
    kills = observation.oom_kills if gauge_of(signal) == MEMORY_AVAILABLE else ()
    for kill in kills:
        if kill.pod is None or qualified_name(kill.pod) == qualified_name(cause):
            continue
        is_recent = 0 <= (observation.time - kill.time).total_seconds() < KILL_SECONDS
        if is_recent and kill.limit == "host" and not kill.likely:
            yield f"the kernel killed a process in {qualified_name(kill.pod)}"

    if is_repeat and signal in STALL_SIGNALS:
        harm = "starved another workload" if signal == PSI_STARVED else "stalled the host"
        yield f"it {harm} again"


def _find_median_usage(state: EvictorState, pod: Pod, signal: str) -> int | None:
    """Return a workload's median usage; None unless it has been measured beyond its warm-up."""
    if (measurement := find_measurement(state, gauge_of(signal), pod)) is None:
        return None
    timeline = measurement.timeline_of(qualified_name(pod))
    is_known = timeline.times[-1] - timeline.times[0] >= WARM_UP_SECONDS
    return int(timeline.usual) if is_known else None


def _list_requested(state: EvictorState) -> set[str]:
    """Return the UIDs of the instances whose eviction is requested or queued."""
    active = (item for item in state.evictions.requests if not item.withdrawn)
    requested = [*(item.pod, *item.following) for item in active]
    queued = [*queue.pods for queue in state.victims.follower_queues]
    return {pod.uid for pod in (*requested, *queued)}
