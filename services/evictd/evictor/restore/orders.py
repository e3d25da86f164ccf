"""Restore workloads that evictd stopped, or forget them on an operator's command.

This module tracks `Stopped` records and publishes one restore order at a time, which the responder
carries out. `conditions` decides which workloads may be started.

The responder owns the records, so forgetting one also takes an order. That order stays retained
until the record is gone, across restarts of either worker.
"""

from collections.abc import Collection
from datetime import datetime
from typing import TypeAlias
from uuid import NAMESPACE_URL, uuid5

from msgspec import structs

from evictd.core.compiled_config import Mode, Rules
from evictd.core.effects import BusEffect, Publish, Retract
from evictd.core.orders import OrderKind, OrderState
from evictd.core.time import Now, past_boot_seconds
from evictd.evictor import events
from evictd.evictor.disk.reclaim import is_order_done
from evictd.evictor.inputs import PressureUpdate
from evictd.evictor.requests import loops
from evictd.evictor.restore.conditions import (
    PAUSE_SECONDS,
    RestoreContext,
    RestoreOverrides,
    expected_usage,
    find_node_blockers,
    next_try_boot_seconds,
    restore_queue,
    running_pods,
)
from evictd.evictor.restore.headroom import derive_normal_usage, update_baselines
from evictd.evictor.restore.state import (
    LastRestore,
    RecentStops,
    RestoreInFlight,
    RestoreState,
    StoppedWorkload,
    instance_reference,
)
from evictd_schemas import Order, OrderStatus, PodReference, StopHistory, Stopped, topics

FORGET_ORDER_NAME = "forget"
"""All forget orders share this topic name, so records are deleted one at a time."""

RESTORE_ORDER_NAME = "restore"
"""All restore orders share this topic name, so a new order replaces the previous one."""

RESTORE_SECONDS = 60.0
"""How long the responder may take to start one workload."""

STATUS_TIMEOUT_SECONDS = 10.0
"""How long after a restore order's deadline the evictor still waits for its status."""

SAMPLE_AGE_SECONDS_MAX = 30.0
"""A Restore command waits for the next sample if the latest is older than this."""

STOP_COUNT_RESET_SECONDS = 21_600.0
"""A workload's stop count resets after this long without a stop; well above the longest
back-off.
"""

RestoreStep: TypeAlias = tuple[RestoreState, tuple[BusEffect, ...]]


def forget_workloads(rules: Rules, restores: RestoreState, names: Collection[str]) -> RestoreStep:
    """Mark the named stopped workloads as never to be restored, and order their records deleted.

    A record that the responder republishes after a restart is deleted again.
    """
    restores = _mark_forgotten(restores, names)
    remaining = [
        name
        for name, workload in restores.absent.items()
        if restores.is_forgotten(name) and not workload.record_cleared
    ]
    if restores.forgetting is not None and restores.forgetting in remaining:
        return restores, ()
    effects: tuple[BusEffect, ...] = retract_forget_order(rules, restores)
    chosen = next(iter(remaining), None)
    if chosen is not None:
        effects = (
            Publish(
                topic=_forget_topic(rules), message=_build_forget_order(rules, restores, chosen)
            ),
        )
    return structs.replace(restores, forgetting=chosen), effects


def retract_forget_order(rules: Rules, restores: RestoreState) -> tuple[Retract, ...]:
    """Withdraw any pending request that the responder delete a stopped workload's record."""
    return () if restores.forgetting is None else (Retract(topic=_forget_topic(rules)),)


def retract_stale_forget_order(
    rules: Rules, restores: RestoreState, status: OrderStatus | None
) -> tuple[Retract, ...]:
    """Withdraw a previous evictor process's request to delete a stopped workload's record.

    Such a request is noticed when the responder reports a status for it.
    """
    if status is None or restores.forgetting is not None:
        return ()
    return (Retract(topic=_forget_topic(rules)),)


def _mark_forgotten(restores: RestoreState, names: Collection[str]) -> RestoreState:
    marked = {
        name: stops.changed(forgotten=True)
        for name, stops in restores.falls.items()
        if name in names and name in restores.absent and not stops.published.forgotten
    }
    return structs.replace(restores, falls={**restores.falls, **marked}) if marked else restores


def _build_forget_order(rules: Rules, restores: RestoreState, name: str) -> Order:
    uid = restores.absent[name].stopped.uid
    return Order(
        uid=str(uuid5(NAMESPACE_URL, f"{rules.node}|{FORGET_ORDER_NAME}|{name}|{uid}")),
        kind=OrderKind.FORGET,
        target=instance_reference(name, uid),
    )


def _forget_topic(rules: Rules) -> str:
    return topics.ORDER.at(rules.node, name=FORGET_ORDER_NAME)


def handle_stopped_record(
    rules: Rules, restores: RestoreState, pod: tuple[str, str], stopped: Stopped | None, now: Now
) -> RestoreStep:
    """Update the list of workloads awaiting restore from a `Stopped` record (None if deleted)."""
    name = "/".join(pod)
    existing = restores.absent.get(name)
    if stopped is None:
        return (restores if existing is None else restores.changed(name, record_cleared=True)), ()
    earliest = next_try_boot_seconds(stopped, now)
    if existing is not None and existing.stopped.uid == stopped.uid:
        changes = {"stopped": stopped, "record_cleared": False, "not_before_boot_seconds": earliest}
        return restores.changed(name, **changes), ()
    earlier, since = restores.falls.get(name), past_boot_seconds(stopped.time, now)
    stops = _count_stop(earlier, instance_reference(name, stopped.uid), stopped.time, now)
    if stops.published.normal_usage is None:
        stops = stops.changed(normal_usage=derive_normal_usage(restores.baselines, stopped))
    workload = StoppedWorkload(
        stopped=stopped, since_boot_seconds=since, not_before_boot_seconds=earliest
    )
    restores = restores.with_stop(name, workload, stops)
    return restores, loops.detect_stop_loop(rules, stopped, earlier, stops, now)


def handle_order_status(
    rules: Rules, restores: RestoreState, status: OrderStatus | None, now: Now
) -> RestoreStep:
    """Record whether the responder managed to start a stopped workload, and clear the request.

    A request left by a previous evictor process is only cleared.
    """
    pending = restores.returning
    if status is None:
        return restores, ()
    if pending is None:
        return restores, (_retract_order(rules),)
    if status.order_uid != pending.order.uid or not is_order_done(status):
        return restores, ()
    if status.unstartable and pending.name in restores.absent:
        restores = restores.changed(pending.name, refusal=status.message or "the runtime refused")
    if status.state == OrderState.REFUSED:  # no start was attempted, so no back-off
        return _finish_order(rules, _delay_retry(restores, pending.name, now), now)
    if status.state != OrderState.FINISHED:
        return _finish_order(rules, _record_failed_start(restores, pending.name, now), now)
    restores, effects = _mark_restored(rules, restores, pending.name, now)
    restores, cleared = _finish_order(rules, restores, now)
    return restores, (*effects, *cleared)


def reconcile_restores(rules: Rules, context: RestoreContext) -> RestoreStep:
    """On new node statistics, check the restore in progress or start the next stopped workload."""
    update, now = context.update, context.now
    restores = structs.replace(
        context.restores,
        baselines=update_baselines(context.restores.baselines, update),
        latest=update if rules.mode is Mode.ACT else None,
        latest_boot_seconds=now.boot_seconds,
    )
    restores, swept = _clear_stale_order(rules, restores)
    restores, seen = _detect_started_or_removed(rules, restores, update, now)
    effects = (*swept, *seen)
    context = structs.replace(context, restores=restores)
    blockers = dict(restore_queue(context))
    restores = _store_blockers(restores, blockers)
    if (pending := restores.returning) is not None:
        blocked = pending.name in restores.absent and any(find_node_blockers(context, pending.name))
        allowed = not blocked and not _is_overridden(restores, pending, context.overrides, now)
        restores, more = _check_pending_order(rules, restores, pending, now, allowed=allowed)
        return restores, (*effects, *more)
    name = next((name for name, why in blockers.items() if not why), None)
    if name is None:
        return restores, effects
    restores, published = _publish_order(rules, restores, name, update, now)
    return restores, (*effects, *published)


def start_requested(rules: Rules, context: RestoreContext) -> RestoreStep:
    """Start a stopped workload at an operator's request, without waiting for new statistics.

    Does nothing if the restore is blocked or the latest statistics are too old.
    """
    restores, now = context.restores, context.now
    if now.boot_seconds - restores.latest_boot_seconds > SAMPLE_AGE_SECONDS_MAX:
        return restores, ()
    for name, why in restore_queue(context):
        if (
            not why
            and context.overrides.is_requested(name)
            and not restores.absent[name].record_cleared
        ):
            return _publish_order(rules, restores.changed(name, why=""), name, context.update, now)
    return restores, ()


def cancel_if_overridden(
    rules: Rules, restores: RestoreState, overrides: RestoreOverrides, now: Now
) -> RestoreStep:
    """Cancel a pending workload start if an operator has paused or abandoned that restore."""
    pending = restores.returning
    if pending is None or not _is_overridden(restores, pending, overrides, now):
        return restores, ()
    return _finish_order(rules, restores, now)


def retract_pending_order(rules: Rules, restores: RestoreState) -> tuple[Retract, ...]:
    """Withdraw any pending request that the responder start a stopped workload."""
    return () if restores.returning is None else (_retract_order(rules),)


def _clear_stale_order(rules: Rules, restores: RestoreState) -> RestoreStep:
    """Withdraw, once after startup, a previous evictor process's request to start a workload.

    A responder that connects late must not carry it out, since pressure may have returned.
    """
    if restores.swept:
        return restores, ()
    stale = () if restores.returning is not None else (_retract_order(rules),)
    return structs.replace(restores, swept=True), stale


def _store_blockers(restores: RestoreState, blockers: dict[str, str]) -> RestoreState:
    """Store why each workload is still stopped, for the Decision and `evictd status`."""
    stopped = {
        name: workload
        if workload.why == blockers[name]
        else structs.replace(workload, why=blockers[name])
        for name, workload in restores.absent.items()
    }
    return structs.replace(restores, absent=stopped)


def _check_pending_order(
    rules: Rules, restores: RestoreState, pending: RestoreInFlight, now: Now, *, allowed: bool
) -> RestoreStep:
    """Withdraw the request to start a stopped workload if it timed out or is no longer allowed."""
    late = now.boot_seconds >= pending.deadline_boot_seconds
    if allowed and not late:
        return restores, ()
    return _finish_order(
        rules, _record_failed_start(restores, pending.name, now) if late else restores, now
    )


def _is_overridden(
    restores: RestoreState, pending: RestoreInFlight, overrides: RestoreOverrides, now: Now
) -> bool:
    held = overrides.hold_for(pending.name, now.utc) is not None
    return held or restores.is_forgotten(pending.name)


def _count_stop(
    earlier: RecentStops | None, pod: PodReference, time: datetime, now: Now
) -> RecentStops:
    """Count a workload's stop, unless a restarted responder has only republished its record."""
    seconds = now.boot_seconds
    if earlier is None or seconds - earlier.boot_seconds > STOP_COUNT_RESET_SECONDS:
        entry = StopHistory(pod=pod, count=1, first_time=time, time=time)
        return RecentStops(published=entry, first_boot_seconds=seconds, boot_seconds=seconds)
    return (
        earlier if earlier.published.pod.uid == pod.uid else add_stop(earlier, pod, seconds, time)
    )


def add_stop(
    earlier: RecentStops, pod: PodReference, boot_seconds: float, time: datetime
) -> RecentStops:
    """Increment a workload's stop count for a new instance."""
    before = earlier.published
    entry = StopHistory(pod=pod, count=before.count + 1, first_time=before.first_time, time=time)
    return structs.replace(earlier, published=entry, boot_seconds=boot_seconds)


def _detect_started_or_removed(
    rules: Rules, restores: RestoreState, update: PressureUpdate, now: Now
) -> RestoreStep:
    """Drop stopped workloads that are running again or were removed, and emit their events.

    A cleared `Stopped` record is kept until this observation, which shows which case applies.
    """
    pods = running_pods(update) if restores.absent or restores.plans else None
    if pods is None:
        return restores, ()
    effects: list[BusEffect] = []
    awaited = None if restores.returning is None else restores.returning.name
    for name, workload in restores.absent.items():
        if name in pods and pods[name].uid != workload.stopped.uid:
            restores, emitted = _mark_restored(rules, restores, name, now)
            effects.extend(emitted)
        elif workload.record_cleared and name != awaited:
            by_operator = restores.is_forgotten(name)
            effects.append(
                events.forgotten(rules, name, workload.stopped, by_operator=by_operator, now=now)
            )
            restores = restores.without(name)
    for name, plan in restores.plans.items():
        if name in pods and pods[name].uid != plan.pod.uid:  # restarted, so it was never recorded
            restores = restores.without(name)
    return restores, tuple(effects)


def _mark_restored(rules: Rules, restores: RestoreState, name: str, now: Now) -> RestoreStep:
    """Record that a stopped workload is running again, and emit `Restored` once."""
    workload = restores.absent.get(name)
    if workload is None:
        return restores, ()
    ordered = restores.returning is not None and restores.returning.name == name
    stops = restores.falls.get(name)
    if ordered:
        plan = restores.plan_of(name)
        leader = None if plan is None else plan.leader
        usage = expected_usage(restores, name, now)
        last = LastRestore(name=name, boot_seconds=now.boot_seconds, leader=leader, usage=usage)
        restores = structs.replace(restores, last=last)
    if ordered and stops is not None:
        stops = stops.changed(returned=True)
        restores = structs.replace(restores, falls={**restores.falls, name: stops})
    seconds = now.boot_seconds - workload.since_boot_seconds
    event = events.restored(rules, name, workload.stopped, seconds, ordered=ordered, now=now)
    return restores.without(name), (event,)


def _publish_order(
    rules: Rules, restores: RestoreState, name: str, update: PressureUpdate, now: Now
) -> RestoreStep:
    """Ask the responder to start a stopped workload. The same inputs give the same request UID."""
    stopped, pressure = restores.absent[name].stopped, update.pressure
    identity = f"{rules.node}|{name}|{stopped.uid}|{pressure.epoch}|{pressure.sequence}"
    order = Order(
        uid=str(uuid5(NAMESPACE_URL, identity)),
        kind=OrderKind.RESTORE,
        signal=stopped.signal,
        target=instance_reference(name, stopped.uid),
        deadline_seconds=RESTORE_SECONDS,
    )
    deadline = now.boot_seconds + RESTORE_SECONDS + STATUS_TIMEOUT_SECONDS
    pending = RestoreInFlight(name=name, order=order, deadline_boot_seconds=deadline)
    restores = structs.replace(restores, returning=pending, latest=None)
    return restores, (Publish(topic=_order_topic(rules), message=order),)


def _finish_order(rules: Rules, restores: RestoreState, now: Now) -> RestoreStep:
    """Clear the request to start a workload, whatever its result, and delay the next restore."""
    earliest = now.boot_seconds + PAUSE_SECONDS
    return (
        structs.replace(restores, returning=None, next_boot_seconds=earliest),
        (_retract_order(rules),),
    )


def _delay_retry(restores: RestoreState, name: str, now: Now) -> RestoreState:
    if name not in restores.absent:
        return restores
    return restores.changed(name, retry_boot_seconds=now.boot_seconds + PAUSE_SECONDS)


def _record_failed_start(restores: RestoreState, name: str, now: Now) -> RestoreState:
    workload = restores.absent.get(name)
    if workload is None:
        return restores
    return _delay_retry(restores, name, now).changed(
        name, failures=workload.failures + 1, failed_boot_seconds=now.boot_seconds
    )


def _order_topic(rules: Rules) -> str:
    return topics.ORDER.at(rules.node, name=RESTORE_ORDER_NAME)


def _retract_order(rules: Rules) -> Retract:
    return Retract(topic=_order_topic(rules))
