"""The restore check: find everything that keeps a stopped workload from starting.

An automatic restore needs headroom and no pressure, both in memory and in the resource that the
workload was stopped for. It also needs its `dependencies` and the end of its wait (see `waits`),
and must not take another stopped workload's address. A requested restore needs only that resource
above its hard thresholds. `orders` acts on the result.

Each reason not to start is a *blocker*. *Headroom* is what is free above the thresholds and a
margin. A *requested* restore comes from an operator's Restore command. A workload's *plan* records
why it was stopped: as the *cause* of the pressure, as a bystander that *yielded* in the cause's
place, or as the *follower* of a *leader* that it had to stop with.

A stopped container *owns* its former IP address, which the next container to start could take. An
owner is therefore *hurried*, which skips most of its waits, if another workload waits for it.
"""

from collections.abc import Iterator, Mapping, Sequence
from datetime import datetime

from evictd.core.backoff import BACK_OFF_SECONDS_MAX, back_off_seconds
from evictd.core.compiled_config import Rules
from evictd.core.protocol.holds import format_hold_expiry
from evictd.core.signals.names import DISK_RESOURCES, PSI_STARVED, condition_of, resource_of
from evictd.core.signals.quantities import format_rounded
from evictd.core.text.formatting import format_period
from evictd.core.time import Now, boot_seconds_of, elapsed_seconds, observation_moment
from evictd.core.usage.starvation import measure_starvation, starvation_limit
from evictd.core.workloads.identity import is_provisional_successor
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import usage_of
from evictd.core.workloads.policy import is_auto_restorable
from evictd.rules.eviction_manager.inputs import is_hard_threshold
from evictd.rules.host.restore.context import RestoreContext
from evictd.rules.host.restore.dependencies import (
    READY_SECONDS,
    depends_on,
    find_dependency_blockers,
)
from evictd.rules.host.restore.disks import find_space_blockers, has_left_files
from evictd.rules.host.restore.headroom import (
    HEADROOM_SIGNALS,
    estimate_memory,
    estimate_usage,
    find_restore_level,
    is_disk_stop,
    relevant_resource,
)
from evictd.rules.host.restore.waits import DISK_WRITER, FULL_HOST
from evictd.rules.host.state.restores import Blocker, RestoreState
from evictd_schemas import NodeCondition, Number, Stopped, ThresholdStatus
from evictd_schemas.decision import RestorePlan
from evictd_schemas.values.decision import BlockerKind, Fate, Mode
from evictd_schemas.values.eviction import ConditionStatus
from evictd_schemas.values.observation import RestorePolicy
from evictd_schemas.values.orders import WaitCode
from evictd_schemas.values.pressure import ConditionType, Resource

PAUSE_SECONDS = 30.0
"""How long a restored workload takes to show its usage: three default sampling intervals."""
BRIEF_BLOCKERS = (BlockerKind.STOPPING, BlockerKind.READINESS, BlockerKind.PACING)
"""These end by themselves, so a workload that waits behind one needs no operator."""


def check_restores(context: RestoreContext) -> dict[str, list[Blocker]]:
    """Return the blockers of each stopped workload, most important workload first.

    Workloads requested by an operator come first. The rest follow in reverse eviction order,
    because the least important were evicted first.
    """
    stopped = context.restores.stopped

    def sort_key(name: str) -> tuple[bool, datetime, str]:
        return context.overrides.is_requested(name), stopped[name].stopped.time, name

    blockers = {
        name: _list_blockers(context, name) for name in sorted(stopped, key=sort_key, reverse=True)
    }

    # The owner of an address hurries if another workload waits for nothing else.
    waiting = [name for name in context.address_conflicts if not blockers[name]]
    for name in waiting:  # An owner can wait for another owner, so the list grows.
        for owner, _ in context.address_conflicts[name]:
            blockers[owner] = _list_blockers(context, owner, waiting)
            if owner in context.address_conflicts and not blockers[owner] and owner not in waiting:
                waiting.append(owner)

    return {
        name: [*items, *_find_address_blockers(context, name, blockers)]
        for name, items in blockers.items()
    }


def _list_blockers(
    context: RestoreContext, name: str, waiting: Sequence[str] = ()
) -> list[Blocker]:
    blockers = _find_blockers(context, name, waiting)
    return [item for item in blockers if item.until_boot_seconds > context.now.boot_seconds]


def _find_address_blockers(
    context: RestoreContext, name: str, blockers: Mapping[str, Sequence[Blocker]]
) -> Iterator[Blocker]:
    """Yield the wait for the owners of the addresses that a workload could take."""
    conflicts = context.address_conflicts.get(name, ())
    for owner, _ in conflicts:
        is_imminent = all(item.kind in BRIEF_BLOCKERS for item in blockers[owner])
        if is_imminent and owner not in context.address_conflicts:
            yield Blocker(BlockerKind.PACING, f"{owner} starts first, to keep its address")
            return
    if conflicts:
        yield Blocker(BlockerKind.ADDRESS, conflicts[0].describe())


def _find_blockers(context: RestoreContext, name: str, waiting: Sequence[str]) -> Iterator[Blocker]:
    """Yield what blocks a restore, longest-lasting first. Some deadlines may have passed.

    `waiting` names the workloads that could start but for an address, if this is an owner of one.
    """
    workload = context.restores.stopped[name]
    stopped = workload.stopped
    is_automatic = not context.overrides.is_requested(name)
    is_hurried = bool(waiting) or stopped.restart_pending

    # 1. The runtime, the operator or the stop itself rules out a start.
    if context.update.observation.pods is None:
        yield Blocker(BlockerKind.RUNTIME, "the list of running workloads is unavailable")
    yield from _find_commands(context, name)
    if is_automatic and stopped.wait is not None:
        is_address = stopped.wait.code == WaitCode.ADDRESS
        kind = BlockerKind.ADDRESS if is_address else BlockerKind.UNWANTED
        yield Blocker(kind, stopped.wait.message)
    is_running = name in context.pods and not is_provisional_successor(stopped, context.pods[name])
    if is_running or stopped.uid in context.terminating:
        yield Blocker(BlockerKind.STOPPING, "its eviction has not finished")
    if workload.refusal:
        yield Blocker(BlockerKind.RUNTIME, workload.refusal)

    # 2. The node is not ready for it. A Restore command overrides most of these reasons.
    if is_automatic:
        yield from _find_automatic_blockers(context, name, is_hurried=is_hurried)
    else:
        yield from find_node_blockers(context, name)

    # 3. Its dependencies start first, unless one of them waits for this workload's address.
    if not any(depends_on(context.restores, name, other) for other in {*waiting} - {name}):
        yield from find_dependency_blockers(context, name)

    # 4. It does not fit.
    if is_automatic and not is_disk_stop(stopped):
        yield from _find_headroom_blockers(context, name)
    if is_automatic and relevant_resource(stopped) is not Resource.MEMORY:
        yield from _find_memory_blockers(context, name)

    # 5. The previous restore has yet to settle.
    yield from _find_pacing_blockers(context, name, is_hurried=is_hurried)


def _find_automatic_blockers(
    context: RestoreContext, name: str, *, is_hurried: bool
) -> Iterator[Blocker]:
    """Yield the settings, node states and waits that block a restore which was not requested."""
    stopped = context.restores.stopped[name].stopped
    if reason := _explain_manual_restore(context.rules, stopped):
        yield Blocker(BlockerKind.OPERATOR, reason)

    if is_disk_stop(stopped):  # The missing space is more helpful than the node's condition.
        yield from _find_headroom_blockers(context, name)
    yield from find_node_blockers(context, name)

    # Only the wait that ends last is reported.
    until, reason = max(_list_waits(context, name, is_hurried=is_hurried))
    yield Blocker(BlockerKind.WAIT, reason, until)
    if not is_hurried:
        yield from _find_recovery_blockers(context, name)


def _find_commands(context: RestoreContext, name: str) -> Iterator[Blocker]:
    if context.restores.is_forgotten(name):
        yield Blocker(BlockerKind.OPERATOR, "an operator asked evictd to forget it")
    if hold := context.overrides.hold_for(context.restores, name, context.now.utc):
        yield Blocker(BlockerKind.OPERATOR, f"held {format_hold_expiry(hold)}")


def find_node_blockers(context: RestoreContext, name: str) -> Iterator[Blocker]:
    """Yield the node states that prevent a workload's restore from starting or continuing."""
    if context.rules.mode is not Mode.ACT:
        yield Blocker(BlockerKind.OPERATOR, f"mode is {context.rules.mode}")

    stopped = context.restores.stopped[name].stopped
    met = [item for item in _list_met(context) if _is_relevant(item.signal, stopped)]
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


def _list_met(context: RestoreContext) -> Iterator[ThresholdStatus]:
    """Yield the thresholds that delay restores. Starvation does not, since it may never end."""
    for item in context.update.pressure.thresholds:
        if item.met and not item.subsided and item.signal != PSI_STARVED:
            yield item


def _find_condition(context: RestoreContext, name: str) -> NodeCondition | None:
    """Return the node condition of the resource that a workload was stopped for."""
    kind = _condition_type(context.restores.stopped[name].stopped)
    return next((item for item in context.update.pressure.conditions if item.type == kind), None)


def _condition_type(stopped: Stopped) -> ConditionType:
    return condition_of(stopped.signal or "") or ConditionType.MEMORY


def has_headroom(context: RestoreContext, name: str) -> bool:
    """Return whether the workload fits, and its resource is not under pressure."""
    return not any((*find_node_blockers(context, name), *_find_headroom_blockers(context, name)))


def _is_relevant(signal: str, stopped: Stopped) -> bool:
    """Return whether the signal measures what the workload was stopped for.

    Each file system is a separate resource.
    """
    resource = relevant_resource(stopped)
    if resource in DISK_RESOURCES:
        return signal == stopped.signal
    return resource_of(signal) is resource


def _explain_manual_restore(rules: Rules, stopped: Stopped) -> str | None:
    if stopped.restart_pending:
        return None
    if not is_auto_restorable(stopped.signal):
        return "manual restore required: it was not stopped for resource pressure"
    if is_disk_stop(stopped) and not rules.profile.stop_one_growing_writer:
        return "manual restore required: it was not stopped for memory or PID pressure"
    is_automatic = stopped.restore == RestorePolicy.AUTO
    return None if is_automatic else f"manual restore required (restore: {stopped.restore})"


def _list_waits(
    context: RestoreContext, name: str, *, is_hurried: bool
) -> Iterator[tuple[float, str]]:
    """Yield when each wait of an automatic restore ends, and its reason."""
    rules = context.rules
    restores = context.restores
    workload = restores.stopped[name]
    plan = restores.plan_of(name)
    since = workload.since_boot_seconds
    fits = workload.fits_boot_seconds

    delay = back_off_seconds(max(workload.failures, workload.stopped.attempts))
    retry = max(workload.not_before_boot_seconds, (workload.failed_boot_seconds or since) + delay)
    yield retry, "backing off after a failed start"
    if is_hurried:
        return

    # A follower needs no wait of its own once its leader runs again.
    leader = plan and context.pods.get(qualified_name(plan.leader))
    if plan and leader and leader.uid != plan.leader.uid:
        return

    why = plan.why if plan and plan.why else "it was evicted again"
    yield since + back_off_of(rules, restores, name), f"backing off because {why}"

    if is_disk_stop(workload.stopped) and fits is not None and has_left_files(restores, name):
        seconds = plan.wait_seconds if plan else DISK_WRITER.first_seconds
        yield fits + seconds, f"free space must be steady for {format_period(seconds)}"

    # The pressure must have ended for the transition period, or else the workload must have fitted
    # for a while. A cause needs neither, and nor does a workload whose cause has ended.
    if not rules.restores_early(workload.stopped.signal):
        condition = _find_condition(context, name)
        if condition is not None and condition.status == ConditionStatus.TRUE:
            observed = context.update.pressure.observed
            observed = observed or observation_moment(context.update.observation)
            elapsed = elapsed_seconds(condition.last_observed or observed, observed)
            until = context.now.boot_seconds + max(0.1, rules.transition_seconds - elapsed)
            yield until, f"{condition.type} is active until its transition period ends"
    elif fits is not None and not (is_cause(rules, restores, name) or _is_released(plan)):
        seconds = (plan and plan.wait_seconds) or FULL_HOST.first_seconds
        yield fits + seconds, f"there must be room for it for {format_period(seconds)}"


def _find_recovery_blockers(context: RestoreContext, name: str) -> Iterator[Blocker]:
    """Keep the cause of starvation stopped while that lasts, until `futility` gives up on it."""
    plan = context.restores.plan_of(name)
    if plan is None or plan.starved is None:
        return
    starved = qualified_name(plan.starved)
    if (pod := context.pods.get(starved)) is None:
        return

    entry = context.restores.record_of(starved).beneficiary
    is_starved = measure_starvation(pod) > starvation_limit(context.update.pressure.thresholds)
    if is_starved and entry and entry.outcome == Fate.PENDING:
        reason = f"the starved {starved} has not recovered yet"
        yield Blocker(BlockerKind.RECOVERY, reason, boot_seconds_of(entry.until, context.now))


def _is_released(plan: RestorePlan | None) -> bool:
    """Return whether the workload yielded to a cause that has since exited or shrunk."""
    return bool(plan and plan.yielded_to and plan.yielded_to.has_ended)


def back_off_of(rules: Rules, restores: RestoreState, name: str) -> float:
    """Return the seconds for which a workload stays stopped, however much headroom there is.

    Where restores wait for the transition period, every repeated stop doubles it.
    """
    if not rules.restores_early(restores.stopped[name].stopped.signal):
        return back_off_seconds(restores.history_of(name).count - 1)
    plan = restores.plan_of(name)
    is_disk = is_disk_stop(restores.stopped[name].stopped)
    return plan.wait_seconds if plan and plan.is_cause and not is_disk else 0.0


def is_cause(rules: Rules, restores: RestoreState, name: str) -> bool:
    """Return whether the restore rule treats the workload as a cause, which waits for no other."""
    plan = restores.plan_of(name)
    signal = restores.stopped[name].stopped.signal
    return plan is not None and plan.is_cause and rules.restores_early(signal)


def _find_pacing_blockers(
    context: RestoreContext, name: str, *, is_hurried: bool
) -> Iterator[Blocker]:
    """Yield the reasons why a restore must wait for the previous one."""
    restores = context.restores
    last = restores.last
    pause = f"pausing for {PAUSE_SECONDS:g} s"
    if (pending := restores.pending_order) is not None:
        yield Blocker(BlockerKind.PACING, f"{pending.name} is being started")

    retry = restores.stopped[name].retry_boot_seconds
    error = restores.stopped[name].stopped.start_error
    attempt = f"a failed start: {error}" if error else "an unsuccessful attempt to restore it"
    yield Blocker(BlockerKind.PACING, f"{pause} after {attempt}", retry)

    is_urgent = context.overrides.is_requested(name) or is_cause(context.rules, restores, name)
    if last is None or is_urgent or is_hurried or _follows_directly(context, name):
        return

    if (pod := context.pods.get(last.name)) is not None and not pod.ready:
        reason = f"the previously restored {last.name} is not ready yet"
        yield Blocker(BlockerKind.PACING, reason, last.boot_seconds + READY_SECONDS)
    yield Blocker(
        BlockerKind.PACING, f"{pause} after the previous restore", restores.next_boot_seconds
    )


def _follows_directly(context: RestoreContext, name: str) -> bool:
    """Return whether a restore needs headroom for the previous ones, instead of a pause."""
    restores = context.restores
    last = context.restores.last
    seconds = context.now.boot_seconds - restores.stopped[name].overtaken_boot_seconds
    is_same_incident = bool(last and last.incident and last.incident == restores.incident_of(name))
    return is_same_incident or seconds < PAUSE_SECONDS or _is_released(restores.plan_of(name))


def _find_headroom_blockers(context: RestoreContext, name: str) -> Iterator[Blocker]:
    """Yield the reasons why the resource that a workload was stopped for may not suffice."""
    pressure = context.update.pressure
    stopped = context.restores.stopped[name].stopped
    if is_disk_stop(stopped):
        yield from find_space_blockers(context.restores, name, pressure)
        return

    signal = HEADROOM_SIGNALS[relevant_resource(stopped)][0]
    if any(item.signal == signal and item.available is None for item in pressure.thresholds):
        yield Blocker(BlockerKind.HEADROOM, f"{signal} is unknown")
    if reason := explain_lack_of_headroom(context, [name], relevant_resource(stopped)):
        yield Blocker(BlockerKind.HEADROOM, reason)


def _find_memory_blockers(context: RestoreContext, name: str) -> Iterator[Blocker]:
    for item in _list_met(context):
        if resource_of(item.signal) is Resource.MEMORY:
            yield Blocker(BlockerKind.MEMORY, f"{item.signal} is below its threshold")
    if reason := explain_lack_of_headroom(context, [name], Resource.MEMORY):
        yield Blocker(BlockerKind.MEMORY, f"memory is short: {reason}")


def explain_lack_of_headroom(
    context: RestoreContext, names: Sequence[str], resource: Resource
) -> str | None:
    """Say why these workloads and their groups do not fit together; None if nothing shows that."""
    if (level := find_restore_level(context.update.pressure, resource)) is None:
        return None

    restores = context.restores
    signal = HEADROOM_SIGNALS[resource][0]
    members = {*_restorable_group(context, name) for name in names}
    needed = sum(expected_usage(restores, member, resource, context.now) for member in members)

    # Set aside what the workloads that have just been restored are still going to take.
    headroom = level.headroom
    starting = list_starting(restores, context.now) if _follows_directly(context, names[0]) else {}
    for (name, kind), usage in starting.items():
        if kind is resource and name not in members:
            pod = context.pods.get(name)
            headroom -= max(0, usage - ((pod and usage_of(pod, signal)) or 0))
    if headroom > needed:
        return None

    subject = "it" if len(members) == 1 else f"its group of {len(members)}"
    amount = format_rounded(signal, needed) + (" processes" if resource is Resource.PIDS else "")
    return (
        f"not enough headroom for the {amount} that {subject} is expected to use, "
        f"since {format_rounded(signal, level.amount)} must remain available"
    )


def list_starting(restores: RestoreState, now: Now) -> dict[tuple[str, Resource], Number]:
    """Return the expected usage of the restored workloads that may not have reached it yet."""
    is_recent = now.boot_seconds < restores.next_boot_seconds
    return restores.last.usage if restores.last and is_recent else {}


def expected_usage(restores: RestoreState, name: str, resource: Resource, now: Now) -> Number:
    """Return the memory or PIDs that a stopped workload is expected to use once it runs again."""
    stopped = restores.stopped[name].stopped
    plan = restores.plan_of(name)
    seconds = now.boot_seconds - restores.stopped[name].since_boot_seconds
    if resource is relevant_resource(stopped):
        return estimate_usage(stopped, plan, restores.history_of(name).normal_usage, seconds)
    return estimate_memory(stopped, plan, seconds) if resource is Resource.MEMORY else 0


def _restorable_group(context: RestoreContext, name: str) -> tuple[str, ...]:
    """Return the workload and the members of its group that are also restored automatically.

    Headroom is required for all of them, because a partial group is useless.
    """
    stopped = context.restores.stopped[name].stopped
    namespace = name.partition("/")[0]

    def is_restored_too(other: str, record: Stopped) -> bool:
        same = record.group == stopped.group and other.partition("/")[0] == namespace
        return (
            same
            and record.restore == RestorePolicy.AUTO
            and record.wait is None
            and _is_relevant(record.signal or "", stopped)
            and not any(_find_commands(context, other))
        )

    if not stopped.group:
        return (name,)
    return tuple(
        other
        for other, member in context.restores.stopped.items()
        if other == name or is_restored_too(other, member.stopped)
    )


def next_try_boot_seconds(stopped: Stopped, now: Now) -> float:
    """Convert `nextTryTime` to the boot clock, at most one hour ahead; 0 if unset."""
    if stopped.next_try_time is None:
        return 0.0
    delay_seconds = (stopped.next_try_time - now.utc).total_seconds()
    return now.boot_seconds + min(BACK_OFF_SECONDS_MAX, delay_seconds)
