"""Request, hurry and withdraw the restarts of workloads that stay above their `restartAbove`.

These requests do not depend on node pressure, and only the replicas of a service wait for each
other (see `rolling_restarts`). A request is soft, so that responders run and the workload gets its
own grace period. It becomes hard, without a grace period, only when the kernel is about to kill the
workload.

`restartAbove` is a per-workload memory *level*. An `Excess` records an instance's time above its
level, and the instance is *due* once it has stayed there or is nearing its limit. A *hold* is an
operator's command that pauses a workload's eviction and restore.
"""

from collections.abc import Iterable
from operator import attrgetter

from msgspec import Struct

from evictd.core import structs
from evictd.core.compiled_config import Rules
from evictd.core.effects import BusEffect, Retract
from evictd.core.protocol.annotations import RequestAnnotations
from evictd.core.protocol.constants import RESTART_ABOVE
from evictd.core.signals.names import MEMORY_AVAILABLE, RESTART_SIGNAL
from evictd.core.text.causes import format_amount
from evictd.core.text.formatting import format_period
from evictd.core.time import Now, add_seconds
from evictd.core.workload_rules.restart_level import (
    MemoryUse,
    describe_ignored_level,
    measure_memory_use,
)
from evictd.core.workloads.identity import group_by_service, service_key
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import MEMORY, is_active, pod_reference, usage_of
from evictd.rules.eviction_manager.events import build_workload_event
from evictd.rules.eviction_manager.inputs import PassContext
from evictd.rules.eviction_manager.requests.builder import (
    build_restart_request,
    mark_withdrawn,
    publish_request,
)
from evictd.rules.eviction_manager.selection import VictimChoice
from evictd.rules.eviction_manager.state.evictions import TrackedRequest
from evictd.rules.eviction_manager.state.failures import find_failure
from evictd.rules.host import rolling_restarts
from evictd.rules.host.requests.annotations import restore_annotations
from evictd.rules.host.restore.plans import plan_restores
from evictd.rules.host.restore.waits import HEALTHY_SECONDS
from evictd.rules.host.state import EvictorState, Step
from evictd.rules.host.state.excess import SUSTAINED_SECONDS, Excess
from evictd.rules.host.state.records import record_key
from evictd_schemas import Pod, Reason
from evictd_schemas.events.cause_growth import CauseGrowth
from evictd_schemas.events.pressure import WouldEvict
from evictd_schemas.events.warnings import RestartAboveIgnored
from evictd_schemas.values.decision import Mode
from evictd_schemas.values.observation import Kind, RestorePolicy

PREVIEW_SECONDS_MAX = 30 * 86_400.0


class _Instance(Struct, frozen=True, kw_only=True):
    """A running instance with a restart level in effect, as of the latest sample."""

    pod: Pod
    use: MemoryUse
    excess: Excess


class RestartPreview(Struct, frozen=True, kw_only=True):
    """A restart above `level` that is due in `seconds`. `reason` is None if it will be blocked."""

    level: int
    seconds: float
    reason: Reason | None
    is_hard: bool


def check_restart_levels(context: PassContext, state: EvictorState) -> Step:
    """Compare each workload that has `restartAbove` with its level, and update the requests."""
    rules = context.rules
    observation = context.update.observation
    now = context.now
    pods = [pod for pod in observation.pods or () if pod.restart_above and is_active(pod)]
    known = state.restart_excesses
    if not (pods or known or state.evictions.requests):
        return state, ()

    time = now.boot_seconds if observation.uptime_seconds is None else observation.uptime_seconds
    services = _list_services(observation.pods or (), pods)
    state = structs.replace(state, restart_excesses={})
    state = rolling_restarts.update_service_restarts(context, state, services)

    # The largest replica of a service is the first to restart.
    effects: list[BusEffect] = []
    for pod in sorted(pods, key=lambda pod: -(usage_of(pod, MEMORY_AVAILABLE) or 0)):
        use = measure_memory_use(pod)
        excess = known.get(pod.uid) or Excess(last=time)
        excess = excess.with_polls(pod.stats.polls if pod.stats else (), time)
        if use is None:
            excess = structs.replace(excess, samples=())
        else:
            excess = excess.with_sample(use, time)
        state = _store(state, pod, excess)

        more: tuple[BusEffect, ...] = ()
        if (why := describe_ignored_level(pod)) is not None:
            state, more = _report_ignored(rules, state, pod, why, now)
        elif use is not None and excess.is_due(use):
            instance = _Instance(pod=pod, use=use, excess=excess)
            state, more = _restart(context, state, instance, services)
        effects.extend(more)

    running = {pod.uid for pod in observation.pods or () if is_active(pod)}
    state, withdrawals = _withdraw_unneeded(state, running, time, now)
    return state, (*effects, *withdrawals)


def _list_services(listed: Iterable[Pod], with_level: Iterable[Pod]) -> rolling_restarts.Services:
    """Return the running replicas of the services that have `restartAbove`."""
    keys = set(map(service_key, with_level))
    if not keys:
        return {}
    return group_by_service(pod for pod in listed if is_active(pod) and service_key(pod) in keys)


def preview_restart(
    context: PassContext, state: EvictorState, pod: Pod, per_second: float
) -> RestartPreview | None:
    """Return the restart that growth at this rate leads to; None without a level in effect."""
    if (use := measure_memory_use(pod)) is None:
        return None

    rules = context.rules
    now = context.now
    excess = state.restart_excesses.get(pod.uid, Excess())
    seconds = min(excess.seconds_until_due(use, per_second), PREVIEW_SECONDS_MAX)
    then = Now(boot_seconds=now.boot_seconds + seconds, utc=add_seconds(now.utc, seconds))

    # A hold or a failure may block the soft request, but not the hard one just before the kill.
    is_blocked = _is_blocked(state, pod, then, hard=False)
    may_be_hard = use.kill_headroom is not None and RESTART_ABOVE in rules.hard_requesters
    is_hard = is_blocked and may_be_hard and not _is_blocked(state, pod, then, hard=True)

    instance = _Instance(pod=pod, use=use, excess=excess)
    _, reason = _plan_restart(structs.replace(context, now=then), state, instance)
    return RestartPreview(
        level=max(use.level, excess.raised_level),
        seconds=(use.kill_headroom or 0) / per_second if is_hard else seconds,
        reason=None if is_blocked and not is_hard else reason,
        is_hard=is_hard,
    )


def _was_just_restarted(context: PassContext, state: EvictorState, pod: Pod) -> bool:
    age = None if pod.start_time is None else context.update.observation.time - pod.start_time
    is_young = age is not None and age.total_seconds() < HEALTHY_SECONDS
    record = state.restores.record_of(record_key(pod, pod.owner))
    return is_young and bool(record.list_evictions(context.now))


def _restart(
    context: PassContext,
    state: EvictorState,
    instance: _Instance,
    services: rolling_restarts.Services,
) -> Step:
    """Request the restart of an instance that is due, or make its request hard."""
    pod = instance.pod
    use = instance.use
    excess = instance.excess
    rules = context.rules
    now = context.now
    requests = (item for item in state.evictions.requests if item.signal == RESTART_SIGNAL)
    own = (item for item in requests if item.pod.uid == pod.uid)
    existing = max(own, key=attrgetter("hard"), default=None)

    # 1. Before the first request, check whether a restart would help, and whether it can wait.
    if existing is None:
        if _was_just_restarted(context, state, pod) and excess.is_steady(use):
            return _accept_size(rules, state, instance, now)
        with_swap = structs.replace(use, headroom=use.kill_headroom)
        is_urgent = excess.seconds_to_limit(with_swap) <= rolling_restarts.URGENT_SECONDS
        if not is_urgent and rolling_restarts.must_wait(context, state, services, pod):
            return state, ()
    elif existing.hard or existing.dry_run:
        return state, ()

    # 2. The workload gets SIGTERM first, however late it is. Only an imminent kill justifies more.
    is_hard = existing is not None or _is_blocked(state, pod, now, hard=False)
    may_be_hard = excess.is_kill_imminent(use) and RESTART_ABOVE in rules.hard_requesters
    if is_hard and (not may_be_hard or _is_blocked(state, pod, now, hard=True)):
        return state, ()

    # 3. Publish the request, or only report it.
    if rules.mode is Mode.OBSERVE:
        message = f"Would restart {qualified_name(pod)}: {_describe_excess(instance)}"
        data = WouldEvict(message=message, growth=_summarize_excess(instance))
        return _report(rules, state, pod, now, data)

    reason = None if existing is None else existing.request.spec.reason
    if reason is None:
        state, reason = _plan_restart(context, state, instance)
    request = build_restart_request(rules, pod, reason, hard=is_hard, now=now)
    state = rolling_restarts.update_service_restarts(context, state.with_request(request), services)
    return state, (publish_request(request),)


def _is_blocked(state: EvictorState, pod: Pod, now: Now, *, hard: bool) -> bool:
    """Whether a hold or a failed eviction blocks the request. An external restart does not."""
    failure = find_failure(state.evictions.failures, pod, now, hard=hard)
    has_failed = failure is not None and not failure.published.all_instances
    return has_failed or state.hold(pod, hard=hard, now=now) is not None


def _accept_size(rules: Rules, state: EvictorState, instance: _Instance, now: Now) -> Step:
    """Leave a workload running that is steady above its level again right after a restart."""
    pod = instance.pod
    excess = instance.excess.with_raised_level(instance.use)
    why = (
        f"it needs {_format(instance.use.usage)} even after a restart, so this instance may use "
        f"{_format(excess.raised_level)}; raise the setting"
    )
    return _report_ignored(rules, _store(state, pod, excess), pod, why, now)


def _plan_restart(
    context: PassContext, state: EvictorState, instance: _Instance
) -> tuple[EvictorState, Reason]:
    """Plan when the instance starts again, and build the reason of its request."""
    pod = instance.pod
    growth = _describe_excess(instance)
    state = plan_restores(context, state, VictimChoice(unit=(pod,)), RESTART_SIGNAL)
    annotations = restore_annotations(context.rules, state, pod, RESTART_SIGNAL, context.now)

    outcome = "The workload is restarted"
    if pod.kind == Kind.SWARM_TASK:
        outcome = "The task is stopped, and Swarm replaces it"
    elif pod.restore == RestorePolicy.NEVER or annotations.action:
        outcome = "The workload is stopped"

    annotations |= RequestAnnotations(
        growth_text=growth, growth=_summarize_excess(instance), owner=pod.owner
    )
    message = f"{outcome}: {growth}. "
    return state, Reason(signal=RESTART_SIGNAL, message=message, annotations=annotations.encode())


def _summarize_excess(instance: _Instance) -> CauseGrowth:
    name = qualified_name(instance.pod)
    use = instance.use
    return CauseGrowth(workload=name, amount=int(use.usage), restart_above=int(use.level))


def _describe_excess(instance: _Instance) -> str:
    pod = instance.pod
    use = instance.use
    excess = instance.excess
    text = f"it uses {_format(use.usage)}, above restartAbove ({_format(use.level)})"
    if excess.seconds >= SUSTAINED_SECONDS or use.headroom is None:
        return f"{text} for {format_period(excess.seconds)}"
    return f"{text}, and is about to reach its limit of {_format(pod.limits[MEMORY])}"


def _withdraw_unneeded(state: EvictorState, running: set[str], time: float, now: Now) -> Step:
    """Withdraw the requests for workloads that are held, or have stayed below their level.

    The controller ends the request for an instance that has exited, unless it was a dry run.
    """
    effects: list[BusEffect] = []
    for request in state.evictions.requests:
        if request.signal != RESTART_SIGNAL or _is_needed(state, request, time, now):
            continue
        if request.dry_run:
            state = state.without_request(request.topic)
            effects.append(Retract(topic=request.topic))
        elif request.pod.uid in running and not request.withdrawn:
            withdrawal = mark_withdrawn(request)
            state = state.with_request(withdrawal)
            effects.append(publish_request(withdrawal))
    return state, tuple(effects)


def _is_needed(state: EvictorState, request: TrackedRequest, time: float, now: Now) -> bool:
    if state.hold(request.pod, hard=request.hard, now=now) is not None:
        return False
    excess = state.restart_excesses.get(request.pod.uid)
    return excess is not None and time - excess.last < SUSTAINED_SECONDS


def _report_ignored(rules: Rules, state: EvictorState, pod: Pod, why: str, now: Now) -> Step:
    message = f"{qualified_name(pod)} is not restarted above {pod.restart_above}: {why}"
    return _report(rules, state, pod, now, RestartAboveIgnored(message=message, why=why))


def _report(
    rules: Rules, state: EvictorState, pod: Pod, now: Now, data: WouldEvict | RestartAboveIgnored
) -> Step:
    """Emit an event once for this instance and setting."""
    excess = state.restart_excesses[pod.uid]
    notice = f"{data.reason}|{pod.restart_above}"
    if excess.notice == notice:
        return state, ()
    data = structs.replace(
        data, signal=RESTART_SIGNAL, restart_above=pod.restart_above, pod=pod_reference(pod)
    )
    event = build_workload_event(rules, now, data, pod, transition=notice)
    return _store(state, pod, structs.replace(excess, notice=notice)), (event,)


def _store(state: EvictorState, pod: Pod, excess: Excess) -> EvictorState:
    return structs.replace(state, restart_excesses={**state.restart_excesses, pod.uid: excess})


def _format(amount: float) -> str:
    return format_amount(MEMORY_AVAILABLE, amount)
