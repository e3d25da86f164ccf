"""Decide which stopped workloads may be restored, and in which order.

An automatic restore needs headroom and no pressure on the resource that the workload was stopped
for, ready dependencies and an expired back-off. Of these, a restore requested by an operator needs
only that resource to be above its hard thresholds. A workload with a plan (see `plans`) does not
wait for the transition period. `orders` publishes the resulting orders.
"""

from collections.abc import Iterator
from datetime import datetime

from msgspec import Struct

from evictd.core.backoff import BACK_OFF_SECONDS_MAX, back_off_seconds
from evictd.core.causes import OUTSIDE_NAME, format_period
from evictd.core.compiled_config import Mode, Rules
from evictd.core.formatting import qualified_name
from evictd.core.holds import find_hold, format_hold_expiry
from evictd.core.pods import is_active, usage_of
from evictd.core.protocol.constants import ConditionStatus
from evictd.core.restart_level import RESTART_SIGNAL
from evictd.core.signals.names import (
    DISK_RESOURCES,
    MEMORY_AVAILABLE,
    PID_AVAILABLE,
    ConditionType,
    Resource,
    condition_of,
    resource_of,
)
from evictd.core.signals.quantities import format_rounded
from evictd.core.time import Now, elapsed_seconds, observation_moment
from evictd.core.workload_policy import RestorePolicy, is_auto_restorable
from evictd.evictor.inputs import PressureUpdate, is_hard_threshold
from evictd.evictor.restore.headroom import (
    estimate_usage,
    measure_headroom,
    relevant_resource,
)
from evictd.evictor.restore.state import RestoreState
from evictd.evictor.restore.yielding import remaining_wait_seconds
from evictd_schemas import Moment, NodeCondition, Number, OperatorCommand, Pod, Stopped
from evictd_schemas.decision import YieldedTo

PAUSE_SECONDS = 30.0
"""Pause after each restore attempt, so that its usage shows up before the next automatic one.

Equals three default sampling intervals.
"""

CAUSE_WAIT_SECONDS = 30.0
"""How long a cause of pressure stays stopped, so that the samples show whether pressure ended."""

RESTART_DELAY_SECONDS_MAX = 300.0
"""Equals the kubelet's longest back-off for a container that keeps crashing."""

READY_SECONDS = 300.0
"""How long the next restore waits for the previously restored workload to become ready.

A starting workload has not reached its full usage. The limit keeps an unhealthy one from blocking
restores forever.
"""
MIN_UPTIME_SECONDS = 5.0
"""How long a dependency must have run before its dependents are restored.

This catches a dependency without a health check that exits right after starting.
"""


class RestoreOverrides(Struct, frozen=True, kw_only=True):
    """The operator commands that affect restores.

    `restores` has the pending Restore commands. `holds` includes expired Hold commands.
    """

    holds: tuple[OperatorCommand, ...] = ()
    restores: tuple[OperatorCommand, ...] = ()

    def is_requested(self, name: str) -> bool:
        """Return whether an operator has requested this workload's restore."""
        return any(command.target in (None, name) for command in self.restores)

    def is_forced(self, name: str) -> bool:
        """Return whether an operator forced this workload's restore despite a hard threshold."""
        return any(command.force and command.target in (None, name) for command in self.restores)

    def hold_for(self, name: str, utc: datetime) -> OperatorCommand | None:
        """Find the operator's pause command (Hold) that blocks this workload's restore, if any."""
        return find_hold(self.holds, name, hard=False, utc=utc)


class RestoreContext(Struct, frozen=True, kw_only=True):
    """The inputs for deciding which stopped workload to restore.

    `terminating` holds the UIDs of pods being evicted, and `evicting` the signals for which the
    evictor has an eviction in progress.
    """

    rules: Rules
    restores: RestoreState
    update: PressureUpdate
    now: Now
    terminating: frozenset[str] = frozenset()
    overrides: RestoreOverrides = RestoreOverrides()
    evicting: frozenset[str] = frozenset()


def restore_queue(context: RestoreContext) -> Iterator[tuple[str, str]]:
    """Yield each stopped workload in restore order, with what blocks it (empty if nothing does).

    Workloads requested by an operator come first. The rest follow in reverse eviction order,
    because the least important were evicted first.
    """
    stopped = context.restores.absent

    def sort_key(name: str) -> tuple[bool, datetime, str]:
        return context.overrides.is_requested(name), stopped[name].stopped.time, name

    pods = running_pods(context.update)
    for name in sorted(stopped, key=sort_key, reverse=True):
        if pods is None:
            yield name, "the list of running workloads is unavailable"
        else:
            yield name, next(_find_blockers(context, pods, name), "")


def find_node_blockers(context: RestoreContext, name: str) -> Iterator[str]:
    """Yield the node states that prevent a workload's restore from starting or continuing."""
    if context.rules.mode is not Mode.ACT:
        yield f"mode is {context.rules.mode}"
    stopped, pressure = context.restores.absent[name].stopped, context.update.pressure
    met = [item for item in pressure.thresholds if item.met and _is_relevant(item.signal, stopped)]
    if context.overrides.is_requested(name):
        if not context.overrides.is_forced(name):
            for item in filter(is_hard_threshold, met):
                yield f"{item.signal} is below its hard threshold (override with --force)"
        return
    kind, condition = _condition_type(stopped), _find_condition(context, name)
    if condition is None or condition.status == ConditionStatus.UNKNOWN:
        yield f"{kind} status is unknown"
    elif condition.status == ConditionStatus.TRUE and met:
        yield f"{kind} is active"
    for item in met:
        yield f"{item.signal} is below its threshold"
    if any(_is_relevant(signal, stopped) for signal in context.evicting):
        yield "an eviction is in progress"


def _find_condition(context: RestoreContext, name: str) -> NodeCondition | None:
    """Return the node condition of the resource that a workload was stopped for."""
    kind = _condition_type(context.restores.absent[name].stopped)
    return next((item for item in context.update.pressure.conditions if item.type == kind), None)


def _condition_type(stopped: Stopped) -> ConditionType | None:
    is_restart = stopped.signal == RESTART_SIGNAL
    return ConditionType.MEMORY if is_restart else condition_of(stopped.signal or "")


def _is_relevant(signal: str, stopped: Stopped) -> bool:
    """Return whether the signal measures what the workload was stopped for.

    Each file system is a separate resource.
    """
    resource = relevant_resource(stopped)
    return (
        signal == stopped.signal if resource in DISK_RESOURCES else resource_of(signal) is resource
    )


def _find_blockers(context: RestoreContext, pods: dict[str, Pod], name: str) -> Iterator[str]:
    """Yield the reasons why a workload cannot be restored now, longest-lasting first."""
    workload = context.restores.absent[name]
    stopped, requested = workload.stopped, context.overrides.is_requested(name)
    if context.restores.is_forgotten(name):
        yield "an operator asked evictd to forget it"
    if (hold := context.overrides.hold_for(name, context.now.utc)) is not None:
        yield f"held {format_hold_expiry(hold)}"
    if name in pods or stopped.uid in context.terminating:
        yield "its eviction has not finished"
    if workload.refusal:
        yield workload.refusal
    if not requested and stopped.restore != RestorePolicy.AUTO:
        yield f"manual restore required (restore: {stopped.restore})"
    if not requested and not is_auto_restorable(stopped.signal):
        yield "manual restore required: it was not stopped for memory or PID pressure"
    yield from find_node_blockers(context, name)
    if not requested and (wait := max(_list_waits(context, pods, name), default=None)):
        seconds, reason = wait
        yield f"{reason}; {format_period(seconds)} left"
    if (dependency := _find_unready_dependency(context, pods, name)) is not None:
        yield f"its dependency {dependency} is not ready"
    if not requested:
        yield from _find_headroom_blockers(context, name)
    yield from _find_pacing_blockers(context, pods, name)


def _list_waits(
    context: RestoreContext, pods: dict[str, Pod], name: str
) -> Iterator[tuple[float, str]]:
    """Yield the remaining seconds and the reason of each delay of an automatic restore.

    A workload whose leader runs again follows it at once, unless its own start has failed. So does
    one that yielded, shortly after its cause has ended.
    """
    restores, now = context.restores, context.now.boot_seconds
    workload, plan = restores.absent[name], restores.plan_of(name)
    leader = None if plan is None else pods.get(qualified_name(plan.leader))
    follows = plan is not None and leader is not None and leader.uid != plan.leader.uid
    if (yielded := restores.yielded_to(name)) is not None:
        follows = yielded.has_ended
        yield from _wait_for_cause(context, yielded)
    has_failed = workload.failures or workload.stopped.attempts
    if (has_failed or not follows) and (seconds := _due_boot_seconds(restores, name) - now) > 0:
        yield seconds, "backing off after repeated evictions or failed starts"
    if follows or workload.stopped.signal == RESTART_SIGNAL:
        return
    condition = _find_condition(context, name)
    if condition is None or condition.status != ConditionStatus.TRUE:
        return
    if not _is_restored_early(context, name):
        reason = f"{condition.type} is active until its transition period ends"
        yield _remaining_transition_seconds(context, condition), reason
    elif (seconds := workload.since_boot_seconds + CAUSE_WAIT_SECONDS - now) > 0:
        yield seconds, "the pressure ended only recently"


def _wait_for_cause(context: RestoreContext, yielded: YieldedTo) -> Iterator[tuple[float, str]]:
    seconds = remaining_wait_seconds(yielded, _observed(context), context.rules.transition_seconds)
    name = OUTSIDE_NAME if yielded.cause.pod is None else qualified_name(yielded.cause.pod)
    if seconds > 0 and yielded.has_ended:
        yield seconds, f"the growth of {name} ended only recently"
    elif seconds > 0:
        yield seconds, f"it yielded to {name}, which must end or stop growing"


def _observed(context: RestoreContext) -> Moment:
    return context.update.pressure.observed or observation_moment(context.update.observation)


def _is_restored_early(context: RestoreContext, name: str) -> bool:
    """Return whether the workload is, or was stopped with, a cause whose normal usage is known.

    A new workload that grew from nothing may just be too large for the host.
    """
    plan = context.restores.plan_of(name)
    if plan is None or not plan.is_cause or not context.rules.restores_causes_early:
        return False
    return any(_find_known_usage(context.restores, qualified_name(plan.leader)))


def _remaining_transition_seconds(context: RestoreContext, condition: NodeCondition) -> float:
    observed = _observed(context)
    elapsed = elapsed_seconds(condition.last_observed or observed, observed)
    return max(0.0, context.rules.transition_seconds - elapsed)


def _find_pacing_blockers(
    context: RestoreContext, pods: dict[str, Pod], name: str
) -> Iterator[str]:
    """Yield the reasons why a restore must wait for the previous one."""
    last, seconds = context.restores.last, context.now.boot_seconds
    if (pending := context.restores.returning) is not None:
        yield f"{pending.name} is being started"
    if seconds < context.restores.absent[name].retry_boot_seconds:
        yield f"pausing for {PAUSE_SECONDS:g} s after an unsuccessful attempt to restore it"
    if context.overrides.is_requested(name):
        return
    if last is not None and seconds - last.boot_seconds < READY_SECONDS:
        pod = pods.get(last.name)
        if pod is not None and not pod.ready:
            yield f"the previously restored {last.name} is not ready yet"
    plan = context.restores.plan_of(name)
    is_same_unit = last is not None and plan is not None and last.leader == plan.leader
    if seconds < context.restores.next_boot_seconds and not is_same_unit:
        yield f"pausing for {PAUSE_SECONDS:g} s after the previous restore"


def _find_headroom_blockers(context: RestoreContext, name: str) -> Iterator[str]:
    """Yield the reasons why the node may lack the memory or PIDs to restore a workload's group."""
    pressure = context.update.pressure
    resource = relevant_resource(context.restores.absent[name].stopped)
    signal = PID_AVAILABLE if resource is Resource.PIDS else MEMORY_AVAILABLE
    if any(item.signal == signal and item.available is None for item in pressure.thresholds):
        yield f"{signal} is unknown"
    members = _restorable_group(context, name)
    needed = sum(expected_usage(context.restores, member, context.now) for member in members)
    headroom = measure_headroom(pressure, resource)
    if headroom is not None and headroom - _unseen_usage(context, name, signal) <= needed:
        subject = "it" if len(members) == 1 else f"its group of {len(members)}"
        unit = " processes" if resource is Resource.PIDS else ""
        amount = f"{format_rounded(signal, needed)}{unit}"
        yield f"not enough headroom for the {amount} that {subject} is expected to use"


def _unseen_usage(context: RestoreContext, name: str, signal: str) -> Number:
    """Return what the previous restore has yet to use, if this one follows it without a pause."""
    restores, last = context.restores, context.restores.last
    if last is None or context.now.boot_seconds - last.boot_seconds >= PAUSE_SECONDS:
        return 0
    plan = restores.plan_of(name)
    if plan is None or plan.leader != last.leader:
        return 0
    pod = (running_pods(context.update) or {}).get(last.name)
    return max(0, last.usage - ((pod and usage_of(pod, signal)) or 0))


def expected_usage(restores: RestoreState, name: str, now: Now) -> Number:
    """Return the memory or PIDs that a stopped workload is expected to use once it runs again."""
    workload = restores.absent[name]
    seconds = now.boot_seconds - workload.since_boot_seconds
    return estimate_usage(workload.stopped, *_find_known_usage(restores, name), seconds)


def _find_known_usage(restores: RestoreState, name: str) -> tuple[int | None, Number | None]:
    """Return a stopped workload's usage before its growth, and that derived from its baseline."""
    plan, stops = restores.plan_of(name), restores.falls.get(name)
    return (
        None if plan is None else plan.usage_before,
        None if stops is None else stops.published.normal_usage,
    )


def _restorable_group(context: RestoreContext, name: str) -> tuple[str, ...]:
    """Return the workload and the members of its group that are also restored automatically.

    Headroom is required for all of them, because a partial group is useless.
    """
    stopped = context.restores.absent[name].stopped
    namespace = name.partition("/")[0]

    def is_restored_too(other: str, record: Stopped) -> bool:
        same = record.group == stopped.group and other.partition("/")[0] == namespace
        return (
            same
            and record.restore == RestorePolicy.AUTO
            and _is_relevant(record.signal or "", stopped)
            and not (
                context.restores.is_forgotten(other)
                or context.overrides.hold_for(other, context.now.utc)
            )
        )

    if not stopped.group:
        return (name,)
    return tuple(
        other
        for other, member in context.restores.absent.items()
        if other == name or is_restored_too(other, member.stopped)
    )


def _find_unready_dependency(
    context: RestoreContext, pods: dict[str, Pod], name: str
) -> str | None:
    """Return a dependency that evictd has stopped, or that is running but not ready.

    Workloads in a dependency cycle are restored in any order. A requested restore waits only for
    dependencies whose restore is also requested.
    """
    stopped = context.restores.absent
    for dependency in stopped[name].stopped.depends_on:
        if context.overrides.is_requested(name) and not context.overrides.is_requested(dependency):
            continue
        pod = pods.get(dependency)
        if pod is not None and not _is_ready(pod, context.update.observation.time):
            return dependency
        if (
            pod is None
            and dependency in stopped
            and not depends_on(context.restores, dependency, name)
        ):
            return dependency
    return None


def _is_ready(pod: Pod, observed: datetime) -> bool:
    """Return whether the pod is healthy and has run for `MIN_UPTIME_SECONDS`.

    A start time in the future means that the clock was changed, and is ignored.
    """
    if not pod.ready or pod.start_time is None:
        return pod.ready
    age_seconds = (observed - pod.start_time).total_seconds()
    return not 0 <= age_seconds < MIN_UPTIME_SECONDS


def depends_on(restores: RestoreState, name: str, other: str) -> bool:
    """Return whether `name` depends on `other`, directly or through stopped workloads."""
    remaining, visited = [name], {name}
    while remaining:
        workload = restores.absent.get(remaining.pop())
        for dependency in () if workload is None else workload.stopped.depends_on:
            if dependency == other:
                return True
            if dependency not in visited:
                visited.add(dependency)
                remaining.append(dependency)
    return name == other


def restore_delay_seconds(restores: RestoreState, name: str) -> float:
    """Return the restore back-off, which doubles with each repeated stop or failed start.

    It is zero after the first stop. Stops do not count once the cause that the workload yielded to
    has ended, and delay one that `restartAbove` stopped by at most `RESTART_DELAY_SECONDS_MAX`.
    """
    workload, stops = restores.absent[name], restores.falls.get(name)
    failures = max(workload.failures, workload.stopped.attempts)
    if (yielded := restores.yielded_to(name)) is not None and yielded.has_ended:
        return back_off_seconds(failures)
    seconds = back_off_seconds(failures + (0 if stops is None else stops.published.count - 1))
    is_capped = workload.stopped.signal == RESTART_SIGNAL and not failures
    return min(seconds, RESTART_DELAY_SECONDS_MAX) if is_capped else seconds


def _due_boot_seconds(restores: RestoreState, name: str) -> float:
    """Return the earliest boot-clock time at which the workload may be restored automatically."""
    workload = restores.absent[name]
    since = workload.since_boot_seconds
    if workload.failed_boot_seconds is not None:
        since = workload.failed_boot_seconds
    return max(workload.not_before_boot_seconds, since + restore_delay_seconds(restores, name))


def next_try_boot_seconds(stopped: Stopped, now: Now) -> float:
    """Convert `nextTryTime` to the boot clock, at most one hour ahead; 0 if unset."""
    if stopped.next_try_time is None:
        return 0.0
    delay_seconds = (stopped.next_try_time - now.utc).total_seconds()
    return now.boot_seconds + min(BACK_OFF_SECONDS_MAX, delay_seconds)


def running_pods(update: PressureUpdate) -> dict[str, Pod] | None:
    """Return the active pods by `namespace/name`, or None if the pod list is unknown."""
    pods = update.observation.pods
    if pods is None:
        return None
    return {qualified_name(pod): pod for pod in pods if is_active(pod)}
