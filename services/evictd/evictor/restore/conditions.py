"""The restore check: find everything that keeps a stopped workload from starting.

An automatic restore needs headroom and no pressure on the resource that the workload was stopped
for, ready dependencies and the end of its wait (see `waits`). Of these, a restore requested by an
operator needs only that resource to be above its hard thresholds. `orders` acts on the result.
"""

from collections.abc import Iterator
from datetime import datetime
from functools import cached_property

from msgspec import Struct

from evictd.core.backoff import BACK_OFF_SECONDS_MAX, back_off_seconds
from evictd.core.causes import format_period
from evictd.core.compiled_config import Mode, Rules
from evictd.core.formatting import qualified_name
from evictd.core.holds import find_hold, format_hold_expiry
from evictd.core.identity import find_former_name, identify_stopped
from evictd.core.pods import is_active, usage_of
from evictd.core.protocol.constants import ConditionStatus
from evictd.core.signals.names import (
    DISK_RESOURCES,
    MEMORY_AVAILABLE,
    PID_AVAILABLE,
    PSI_STARVED,
    ConditionType,
    Resource,
    condition_of,
    resource_of,
)
from evictd.core.signals.quantities import format_rounded
from evictd.core.time import Now, elapsed_seconds, observation_moment
from evictd.core.workload_policy import RestorePolicy, is_auto_restorable
from evictd.evictor.inputs import PressureUpdate, is_hard_threshold
from evictd.evictor.restore.disks import find_space_blockers, has_left_files
from evictd.evictor.restore.headroom import (
    estimate_usage,
    is_disk_stop,
    measure_headroom,
    relevant_resource,
)
from evictd.evictor.restore.waits import DISK_WRITER, FULL_HOST
from evictd.evictor.state.restores import Blocker, BlockerKind, RestoreState
from evictd_schemas import NodeCondition, Number, OperatorCommand, Pod, Stopped

PAUSE_SECONDS = 30.0
"""How long a restored workload takes to show its usage: three default sampling intervals."""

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

    def hold_for(self, restores: RestoreState, name: str, utc: datetime) -> OperatorCommand | None:
        """Find the operator's pause command (Hold) that blocks this workload's restore, if any."""
        record = restores.absent.get(name)
        workload = name if record is None else identify_stopped(name, record.stopped)
        return find_hold(self.holds, workload, hard=False, utc=utc)


class RestoreContext(Struct, frozen=True, kw_only=True, dict=True):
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

    @cached_property
    def pods(self) -> dict[str, Pod]:
        """The active pods by `namespace/name`. A first replica is listed under both its names."""
        pods = list(filter(is_active, self.update.observation.pods or ()))
        renamed = {former: pod for pod in pods if (former := find_former_name(pod))}
        return renamed | {qualified_name(pod): pod for pod in pods}


def check_restores(context: RestoreContext) -> dict[str, list[Blocker]]:
    """Return the blockers of each stopped workload, most important workload first.

    Workloads requested by an operator come first. The rest follow in reverse eviction order,
    because the least important were evicted first.
    """
    stopped, now = context.restores.absent, context.now.boot_seconds

    def sort_key(name: str) -> tuple[bool, datetime, str]:
        return context.overrides.is_requested(name), stopped[name].stopped.time, name

    return {
        name: [item for item in _find_blockers(context, name) if item.until_boot_seconds > now]
        for name in sorted(stopped, key=sort_key, reverse=True)
    }


def _find_blockers(context: RestoreContext, name: str) -> Iterator[Blocker]:
    """Yield what blocks a restore, longest-lasting first. Some deadlines may have passed."""
    workload = context.restores.absent[name]
    stopped, is_automatic = workload.stopped, not context.overrides.is_requested(name)
    if context.update.observation.pods is None:
        yield Blocker(BlockerKind.RUNTIME, "the list of running workloads is unavailable")
    yield from _find_commands(context, name)
    if name in context.pods or stopped.uid in context.terminating:
        yield Blocker(BlockerKind.STOPPING, "its eviction has not finished")
    if workload.refusal:
        yield Blocker(BlockerKind.RUNTIME, workload.refusal)
    if is_automatic and (reason := _explain_manual_restore(context.rules, stopped)):
        yield Blocker(BlockerKind.OPERATOR, reason)
    if is_automatic and is_disk_stop(stopped):  # more helpful than the node's condition
        yield from _find_headroom_blockers(context, name)
    yield from find_node_blockers(context, name)
    if is_automatic:
        until, reason = max(_list_waits(context, name))
        yield Blocker(BlockerKind.WAIT, reason, until)
    yield from _find_dependency_blockers(context, name)
    if is_automatic and not is_disk_stop(stopped):
        yield from _find_headroom_blockers(context, name)
    yield from _find_pacing_blockers(context, name)


def _find_commands(context: RestoreContext, name: str) -> Iterator[Blocker]:
    if context.restores.is_forgotten(name):
        yield Blocker(BlockerKind.OPERATOR, "an operator asked evictd to forget it")
    if hold := context.overrides.hold_for(context.restores, name, context.now.utc):
        yield Blocker(BlockerKind.OPERATOR, f"held {format_hold_expiry(hold)}")


def find_node_blockers(context: RestoreContext, name: str) -> Iterator[Blocker]:
    """Yield the node states that prevent a workload's restore from starting or continuing."""
    if context.rules.mode is not Mode.ACT:
        yield Blocker(BlockerKind.OPERATOR, f"mode is {context.rules.mode}")
    stopped, pressure = context.restores.absent[name].stopped, context.update.pressure
    met = [item for item in pressure.thresholds if item.met and _is_relevant(item.signal, stopped)]
    # Starvation may never end, and its cause backs off instead.
    met = [item for item in met if item.signal != PSI_STARVED]
    if context.overrides.is_requested(name):
        for item in () if context.overrides.is_forced(name) else filter(is_hard_threshold, met):
            reason = f"{item.signal} is below its hard threshold (override with --force)"
            yield Blocker(BlockerKind.PRESSURE, reason)
        return
    condition = _find_condition(context, name)
    if condition is None or condition.status == ConditionStatus.UNKNOWN:
        yield Blocker(BlockerKind.PRESSURE, f"{_condition_type(stopped)} status is unknown")
    elif condition.status == ConditionStatus.TRUE and met:
        yield Blocker(BlockerKind.PRESSURE, f"{condition.type} is active")
    for item in met:
        yield Blocker(BlockerKind.PRESSURE, f"{item.signal} is below its threshold")
    if any(_is_relevant(signal, stopped) for signal in context.evicting):
        yield Blocker(BlockerKind.PRESSURE, "an eviction is in progress")


def _find_condition(context: RestoreContext, name: str) -> NodeCondition | None:
    """Return the node condition of the resource that a workload was stopped for."""
    kind = _condition_type(context.restores.absent[name].stopped)
    return next((item for item in context.update.pressure.conditions if item.type == kind), None)


def _condition_type(stopped: Stopped) -> ConditionType:
    return condition_of(stopped.signal or "") or ConditionType.MEMORY


def has_room(context: RestoreContext, name: str) -> bool:
    """Return whether the workload fits, and its resource is not under pressure."""
    return not any((*find_node_blockers(context, name), *_find_headroom_blockers(context, name)))


def _is_relevant(signal: str, stopped: Stopped) -> bool:
    """Return whether the signal measures what the workload was stopped for.

    Each file system is a separate resource.
    """
    resource = relevant_resource(stopped)
    return (
        signal == stopped.signal if resource in DISK_RESOURCES else resource_of(signal) is resource
    )


def _explain_manual_restore(rules: Rules, stopped: Stopped) -> str | None:
    if not is_auto_restorable(stopped.signal):
        return "manual restore required: it was not stopped for resource pressure"
    if is_disk_stop(stopped) and not rules.profile.stop_one_growing_writer:
        return "manual restore required: it was not stopped for memory or PID pressure"
    is_automatic = stopped.restore == RestorePolicy.AUTO
    return None if is_automatic else f"manual restore required (restore: {stopped.restore})"


def _list_waits(context: RestoreContext, name: str) -> Iterator[tuple[float, str]]:
    """Yield when each wait of an automatic restore ends, and its reason."""
    rules, restores = context.rules, context.restores
    workload, plan = restores.absent[name], restores.plan_of(name)
    since, fits = workload.since_boot_seconds, workload.fits_boot_seconds
    delay = back_off_seconds(max(workload.failures, workload.stopped.attempts))
    retry = max(workload.not_before_boot_seconds, (workload.failed_boot_seconds or since) + delay)
    yield retry, "backing off after a failed start"
    leader = plan and context.pods.get(qualified_name(plan.leader))
    if plan and leader and leader.uid != plan.leader.uid:  # It follows a leader that runs again.
        return
    why = plan.why if plan and plan.why else "it was evicted again"
    yield since + back_off_of(rules, restores, name), f"backing off because {why}"
    if is_disk_stop(workload.stopped) and fits is not None and has_left_files(restores, name):
        seconds = plan.wait_seconds if plan else DISK_WRITER.first_seconds
        yield fits + seconds, f"free space must be steady for {format_period(seconds)}"
    if not rules.restores_early(workload.stopped.signal):
        condition = _find_condition(context, name)
        if condition is not None and condition.status == ConditionStatus.TRUE:
            observed = context.update.pressure.observed
            observed = observed or observation_moment(context.update.observation)
            elapsed = elapsed_seconds(condition.last_observed or observed, observed)
            until = context.now.boot_seconds + max(0.1, rules.transition_seconds - elapsed)
            yield until, f"{condition.type} is active until its transition period ends"
    elif fits is not None and not is_cause(rules, restores, name):
        seconds = (plan and plan.wait_seconds) or FULL_HOST.first_seconds
        yield fits + seconds, f"there must be room for it for {format_period(seconds)}"


def back_off_of(rules: Rules, restores: RestoreState, name: str) -> float:
    """Return the seconds for which a workload stays stopped, however much room there is.

    Where restores wait for the transition period, every repeated stop doubles it.
    """
    if not rules.restores_early(restores.absent[name].stopped.signal):
        return back_off_seconds(restores.history_of(name).count - 1)
    plan, is_disk = restores.plan_of(name), is_disk_stop(restores.absent[name].stopped)
    return plan.wait_seconds if plan and plan.is_cause and not is_disk else 0.0


def is_cause(rules: Rules, restores: RestoreState, name: str) -> bool:
    """Return whether the restore rule treats the workload as a cause, which waits for no other."""
    plan, signal = restores.plan_of(name), restores.absent[name].stopped.signal
    return plan is not None and plan.is_cause and rules.restores_early(signal)


def _find_pacing_blockers(context: RestoreContext, name: str) -> Iterator[Blocker]:
    """Yield the reasons why a restore must wait for the previous one."""
    restores, last, pause = (
        context.restores,
        context.restores.last,
        f"pausing for {PAUSE_SECONDS:g} s",
    )
    if (pending := restores.returning) is not None:
        yield Blocker(BlockerKind.PACING, f"{pending.name} is being started")
    retry = restores.absent[name].retry_boot_seconds
    yield Blocker(BlockerKind.PACING, f"{pause} after an unsuccessful attempt to restore it", retry)
    is_urgent = context.overrides.is_requested(name) or is_cause(context.rules, restores, name)
    if last is None or is_urgent:
        return
    if (pod := context.pods.get(last.name)) is not None and not pod.ready:
        reason = f"the previously restored {last.name} is not ready yet"
        yield Blocker(BlockerKind.PACING, reason, last.boot_seconds + READY_SECONDS)
    if last.incident is None or last.incident != restores.incident_of(name):
        yield Blocker(
            BlockerKind.PACING, f"{pause} after the previous restore", restores.next_boot_seconds
        )


def _find_headroom_blockers(context: RestoreContext, name: str) -> Iterator[Blocker]:
    """Yield the reasons why the node may lack the room to restore a workload's group."""
    pressure = context.update.pressure
    if is_disk_stop(context.restores.absent[name].stopped):
        yield from find_space_blockers(context.restores, name, pressure)
        return
    resource = relevant_resource(context.restores.absent[name].stopped)
    signal = PID_AVAILABLE if resource is Resource.PIDS else MEMORY_AVAILABLE
    if any(item.signal == signal and item.available is None for item in pressure.thresholds):
        yield Blocker(BlockerKind.HEADROOM, f"{signal} is unknown")
    members = _restorable_group(context, name)
    needed = sum(expected_usage(context.restores, member, context.now) for member in members)
    headroom = measure_headroom(pressure, resource)
    if headroom is not None and headroom - _unseen_usage(context, name, signal) <= needed:
        subject = "it" if len(members) == 1 else f"its group of {len(members)}"
        unit = " processes" if resource is Resource.PIDS else ""
        amount = f"{format_rounded(signal, needed)}{unit}"
        reason = f"not enough headroom for the {amount} that {subject} is expected to use"
        yield Blocker(BlockerKind.HEADROOM, reason)


def _unseen_usage(context: RestoreContext, name: str, signal: str) -> Number:
    """Return what the previous restore has yet to use, if this one follows it without a pause."""
    last = context.restores.last
    if last is None or context.now.boot_seconds - last.boot_seconds >= PAUSE_SECONDS:
        return 0
    if last.name == name or last.incident != context.restores.incident_of(name):
        return 0
    pod = context.pods.get(last.name)
    return max(0, last.usage - ((pod and usage_of(pod, signal)) or 0))


def expected_usage(restores: RestoreState, name: str, now: Now) -> Number:
    """Return the memory or PIDs that a stopped workload is expected to use once it runs again."""
    workload = restores.absent[name]
    seconds = now.boot_seconds - workload.since_boot_seconds
    normal = restores.history_of(name).normal_usage
    return estimate_usage(workload.stopped, restores.plan_of(name), normal, seconds)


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
            and not any(_find_commands(context, other))
        )

    if not stopped.group:
        return (name,)
    return tuple(
        other
        for other, member in context.restores.absent.items()
        if other == name or is_restored_too(other, member.stopped)
    )


def _find_dependency_blockers(context: RestoreContext, name: str) -> Iterator[Blocker]:
    """Yield each dependency that evictd has stopped, or that is running but not ready.

    Workloads in a dependency cycle are restored in any order. A requested restore waits only for
    dependencies whose restore is also requested.
    """
    stopped, plan = context.restores.absent, context.restores.plan_of(name)
    for dependency in stopped[name].stopped.depends_on:
        if plan is not None and plan.is_cause and dependency in plan.optional_dependencies:
            continue
        if context.overrides.is_requested(name) and not context.overrides.is_requested(dependency):
            continue
        pod = context.pods.get(dependency)
        is_stopped = dependency in stopped and not depends_on(context.restores, dependency, name)
        if is_stopped if pod is None else not is_ready(pod, context.update.observation.time):
            yield Blocker(BlockerKind.DEPENDENCY, f"its dependency {dependency} is not ready")


def is_ready(pod: Pod, observed: datetime) -> bool:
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


def next_try_boot_seconds(stopped: Stopped, now: Now) -> float:
    """Convert `nextTryTime` to the boot clock, at most one hour ahead; 0 if unset."""
    if stopped.next_try_time is None:
        return 0.0
    delay_seconds = (stopped.next_try_time - now.utc).total_seconds()
    return now.boot_seconds + min(BACK_OFF_SECONDS_MAX, delay_seconds)
