"""Restore workloads that evictd stopped, or forget them on an operator's command.

This module tracks `Stopped` records and publishes one restore order at a time, which the responder
carries out. `conditions` decides which workloads may be started.

The responder owns the records, so forgetting one also takes an order. That order stays retained
until the record is gone, across restarts of either worker.

An *order* is a message in which the evictor asks the responder to do a task. A `Stopped` record is
the responder's retained message about a workload that it has stopped. A *blocker* is a reason not
to start a workload yet.
"""

import math
from collections.abc import Collection
from uuid import NAMESPACE_URL, uuid5

from evictd.core import structs
from evictd.core.compiled_config import Rules
from evictd.core.effects import BusEffect, Publish, Retract
from evictd.core.time import Now, past_boot_seconds
from evictd.core.workload_rules.addresses import AddressChanges, compare_with_records
from evictd.core.workload_rules.restore_waits import is_left_by_operator
from evictd.core.workloads.identity import index_by_name, is_started_again
from evictd.rules.eviction_manager.reclaim import is_order_done
from evictd.rules.host import events
from evictd.rules.host.requests import loops
from evictd.rules.host.restore.conditions import (
    PAUSE_SECONDS,
    check_restores,
    expected_usage,
    find_node_blockers,
    has_headroom,
    is_cause,
    list_starting,
    next_try_boot_seconds,
)
from evictd.rules.host.restore.context import RestoreContext, RestoreOverrides
from evictd.rules.host.restore.disks import track_space
from evictd.rules.host.restore.headroom import (
    HEADROOM_SIGNALS,
    derive_normal_usage,
    is_disk_stop,
    update_baselines,
)
from evictd.rules.host.restore.start_order import choose_starts
from evictd.rules.host.restore.waits import USELESS_RUN
from evictd.rules.host.state.restores import (
    RESOURCE_BLOCKERS,
    Blocker,
    LastRestore,
    RestoreInFlight,
    RestoreState,
    StoppedWorkload,
    instance_reference,
)
from evictd_schemas import Order, OrderStatus, Stopped, topics
from evictd_schemas.values.decision import BlockerKind, Mode
from evictd_schemas.values.orders import OrderKind, OrderState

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

STILL_STOPPED_SECONDS = 3_600.0

type RestoreStep = tuple[RestoreState, tuple[BusEffect, ...]]


def forget_workloads(rules: Rules, restores: RestoreState, names: Collection[str]) -> RestoreStep:
    """Mark the named stopped workloads as never to be restored, and order their records deleted.

    A record that the responder republishes after a restart is deleted again. The same order ends
    an outage, or the warning about a stale proxy.
    """
    for name in restores.stopped.keys() & names:
        restores = restores.with_history(name, forgotten=True)

    remaining = [
        name
        for name, workload in restores.stopped.items()
        if restores.is_forgotten(name) and not workload.record_cleared
    ]
    remaining += (name for name in restores.reported if name in names)

    # Keep the open order until it has taken effect, and then replace or withdraw it.
    if restores.forgetting in remaining:
        return restores, ()
    if not remaining:
        return structs.replace(restores, forgetting=None), retract_forget_order(rules, restores)

    name = remaining[0]
    order = Publish(topic=_forget_topic(rules), message=_build_forget_order(rules, restores, name))
    return structs.replace(restores, forgetting=name), (order,)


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


def _build_forget_order(rules: Rules, restores: RestoreState, name: str) -> Order:
    workload = restores.stopped.get(name)
    uid = restores.reported[name] if workload is None else workload.stopped.uid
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
    existing = restores.stopped.get(name)
    if stopped is None:
        if existing is not None:
            restores = restores.changed(name, record_cleared=True)
        return restores, ()

    # The responder publishes the record of an instance again whenever it changes.
    earliest = next_try_boot_seconds(stopped, now)
    if existing is not None and existing.stopped.uid == stopped.uid:
        restores = restores.changed(
            name, stopped=stopped, record_cleared=False, not_before_boot_seconds=earliest
        )
        return restores, ()

    # This is a new stop. Its record has whole seconds, which could cancel a very short wait.
    since = past_boot_seconds(stopped.time, now)
    plan = restores.record_of(name).plan
    if plan and 0 < plan.wait_seconds < USELESS_RUN.first_seconds and now.boot_seconds - since < 1:
        since = now.boot_seconds
    workload = StoppedWorkload(
        stopped=stopped, since_boot_seconds=since, not_before_boot_seconds=earliest
    )

    instance = instance_reference(name, stopped.uid)
    record = restores.record_of(name).with_stop(
        instance, stopped.time, now, is_requested=stopped.signal is None
    )
    after = restores.with_stopped(name, workload).with_record(name, record)
    if after.history_of(name).normal_usage is None:
        usage = derive_normal_usage(after.baselines, stopped)
        after = after.with_history(name, normal_usage=usage)

    return loops.detect_loop(rules, restores, after, name, now)


def handle_order_status(
    rules: Rules, restores: RestoreState, status: OrderStatus | None, now: Now
) -> RestoreStep:
    """Record whether the responder managed to start a stopped workload, and clear the request.

    A request left by a previous evictor process is only cleared.
    """
    pending = restores.pending_order
    if status is None:
        return restores, ()
    if pending is None:
        return restores, (_retract_order(rules),)
    if status.order_uid != pending.order.uid:
        return restores, ()
    if not is_order_done(status):
        return structs.replace(restores, pending_order=structs.replace(pending, has_begun=True)), ()

    if status.deferred:  # The record has the reason, and blocks the next order.
        return _finish_order(rules, restores)
    if status.unstartable and pending.name in restores.stopped:
        restores = restores.changed(pending.name, refusal=status.message or "the runtime refused")
    if status.state == OrderState.REFUSED:  # no start was attempted, so no back-off
        return _finish_order(rules, _delay_retry(restores, pending.name, now))
    if status.state != OrderState.FINISHED:
        return _finish_order(rules, _record_failed_start(restores, pending.name, now))

    restores, effects = _mark_restored(rules, restores, pending.name, status.address_changes, now)
    restores, cleared = _finish_order(rules, restores)
    return restores, (*effects, *cleared)


def reconcile_restores(rules: Rules, context: RestoreContext) -> RestoreStep:
    """On new node statistics, check the restore in progress or start the next stopped workload."""
    now = context.now
    restores = structs.replace(
        context.restores,
        baselines=update_baselines(context.restores.baselines, context.update),
        latest=context.update if rules.mode is Mode.ACT else None,
        latest_boot_seconds=now.boot_seconds,
    )

    # 1. Drop what is outdated: an order of an earlier process, and workloads no longer stopped.
    restores, swept = _clear_stale_order(rules, restores)
    restores, seen = _detect_started_or_removed(rules, structs.replace(context, restores=restores))

    # 2. Find what blocks each of the others, and report those that have waited for long.
    context = _track_headroom(structs.replace(context, restores=restores))
    blockers = check_restores(context)
    stopped = {
        name: _note_blockers(workload, blockers[name], now)
        for name, workload in context.restores.stopped.items()
    }
    restores = structs.replace(context.restores, stopped=stopped)
    restores, reports = _report_still_stopped(rules, restores, now)

    # 3. Start the next workload, unless an order is open.
    context = structs.replace(context, restores=restores)
    if restores.pending_order is None:
        restores, orders = _start_next(context, blockers)
    else:
        restores, orders = _check_pending_order(rules, context, restores.pending_order)
    return restores, (*swept, *seen, *reports, *orders)


def start_requested(context: RestoreContext) -> RestoreStep:
    """Start a stopped workload at an operator's request, without waiting for new statistics.

    Does nothing if the restore is blocked or the latest statistics are too old.
    """
    restores = context.restores
    now = context.now
    if now.boot_seconds - restores.latest_boot_seconds > SAMPLE_AGE_SECONDS_MAX:
        return restores, ()
    requested = {
        name: blockers
        for name, blockers in check_restores(context).items()
        if context.overrides.is_requested(name) and not restores.stopped[name].record_cleared
    }
    return _start_next(context, requested)


def cancel_if_overridden(
    rules: Rules, restores: RestoreState, overrides: RestoreOverrides, now: Now
) -> RestoreStep:
    """Cancel a pending workload start if an operator has paused or abandoned that restore."""
    pending = restores.pending_order
    if pending is None or not _is_overridden(restores, pending, overrides, now):
        return restores, ()
    return _finish_order(rules, restores)


def retract_pending_order(rules: Rules, restores: RestoreState) -> tuple[Retract, ...]:
    """Withdraw any pending request that the responder start a stopped workload."""
    return () if restores.pending_order is None else (_retract_order(rules),)


def _clear_stale_order(rules: Rules, restores: RestoreState) -> RestoreStep:
    """Withdraw, once after startup, a previous evictor process's request to start a workload.

    A responder that connects late must not carry it out, since pressure may have returned.
    """
    if restores.swept:
        return restores, ()
    stale = () if restores.pending_order is not None else (_retract_order(rules),)
    return structs.replace(restores, swept=True), stale


def _note_blockers(workload: StoppedWorkload, blockers: list[Blocker], now: Now) -> StoppedWorkload:
    """Keep the main blocker for the Decision, and the times that later passes need."""
    # The workload is due when its WAIT blocker ends. Without such a blocker, it is due already.
    since = workload.since_boot_seconds
    fits = workload.fits_boot_seconds
    ends = (item.until_boot_seconds for item in blockers if item.kind is BlockerKind.WAIT)
    ended = min(max(workload.due_boot_seconds or since, fits or since), now.boot_seconds)

    # The timeout for a dependency's readiness starts once only that and pacing block the restore.
    awaiting = workload.awaiting_boot_seconds
    kinds = {item.kind for item in blockers}
    if BlockerKind.DEPENDENCY in kinds:
        awaiting = math.inf
    elif kinds - {BlockerKind.PACING} == {BlockerKind.READINESS}:
        awaiting = min(awaiting, now.boot_seconds)

    return structs.replace(
        workload,
        blocker=blockers[0] if blockers else None,
        why=blockers[0].describe(now) if blockers else "",
        resource_obstacle=next(
            (item.reason for item in blockers if item.kind in RESOURCE_BLOCKERS), ""
        ),
        due_boot_seconds=next(ends, ended),
        awaiting_boot_seconds=awaiting,
    )


def _track_headroom(context: RestoreContext) -> RestoreContext:
    """Record since when each stopped workload has fitted on the node."""
    restores = context.restores
    for name, workload in restores.stopped.items():
        fits = has_headroom(context, name)
        has_fitted = workload.fits_boot_seconds is not None
        if fits != has_fitted:
            since = context.now.boot_seconds if fits else None
            restores = restores.changed(name, fits_boot_seconds=since)
        if is_disk_stop(workload.stopped):
            restores = track_space(restores, name, context.update.pressure, context.now)
    return structs.replace(context, restores=restores)


def _report_still_stopped(rules: Rules, restores: RestoreState, now: Now) -> RestoreStep:
    """Emit `StillStopped` once for each workload that evictd chose to stop an hour ago.

    A requested stop is reported only after a failed start, and then at once, as no retry follows.
    """
    effects = []
    for name, workload in restores.stopped.items():
        if workload.stopped.signal is None:
            is_late = workload.stopped.attempts > 0
        else:
            resumed = workload.stopped.wait_end_time
            since = past_boot_seconds(resumed, now) if resumed else workload.since_boot_seconds
            is_late = now.boot_seconds - since >= STILL_STOPPED_SECONDS

        history = restores.history_of(name)
        is_known = history.reported or history.forgotten or is_left_by_operator(workload.stopped)
        if is_late and workload.blocker and not is_known and restores.pending_order is None:
            restores = restores.with_history(name, reported=True)
            effects.append(events.still_stopped(rules, name, workload, now))
    return restores, tuple(effects)


def _check_pending_order(
    rules: Rules, context: RestoreContext, pending: RestoreInFlight
) -> RestoreStep:
    """Withdraw the request to start a stopped workload if it timed out or is no longer allowed."""
    restores = context.restores
    now = context.now
    if now.boot_seconds >= pending.deadline_boot_seconds:
        return _finish_order(rules, _record_failed_start(restores, pending.name, now))

    # Once a start has begun, new pressure may be the workload's own, and is left to evictions.
    is_waiting = pending.name in restores.stopped and not pending.has_begun
    is_blocked = is_waiting and any(find_node_blockers(context, pending.name))
    if is_blocked or _is_overridden(restores, pending, context.overrides, now):
        return _finish_order(rules, restores)
    return restores, ()


def _is_overridden(
    restores: RestoreState, pending: RestoreInFlight, overrides: RestoreOverrides, now: Now
) -> bool:
    held = overrides.hold_for(restores, pending.name, now.utc) is not None
    return held or restores.is_forgotten(pending.name)


def _detect_started_or_removed(rules: Rules, context: RestoreContext) -> RestoreStep:
    """Drop stopped workloads that are running again or were removed, and emit their events.

    A cleared `Stopped` record is kept until this observation, which shows which case applies.
    """
    restores = context.restores
    now = context.now
    if context.update.observation.pods is None:
        return restores, ()

    effects: list[BusEffect] = []
    awaited = None if restores.pending_order is None else restores.pending_order.name
    running = index_by_name(context.pods.values() if restores.stopped else ())

    for name, workload in restores.stopped.items():
        started = (p for p in running.get(name, ()) if is_started_again(name, workload.stopped, p))
        pod = next(started, None)

        if pod is not None:
            records = {key: item.stopped for key, item in context.restores.stopped.items()}
            changes = compare_with_records(name, pod, records, context.pods.values())
            restores, emitted = _mark_restored(rules, restores, name, changes, now)
            effects.extend(emitted)
        elif workload.record_cleared and name != awaited:
            by_operator = restores.is_forgotten(name)
            effects.append(
                events.forgotten(rules, name, workload.stopped, by_operator=by_operator, now=now)
            )
            restores = restores.without(name)
    return restores, tuple(effects)


def _mark_restored(
    rules: Rules, restores: RestoreState, name: str, changes: AddressChanges, now: Now
) -> RestoreStep:
    """Record that a stopped workload is running again, and emit `Restored` once."""
    workload = restores.stopped.get(name)
    if workload is None:
        return restores, ()

    ordered = restores.pending_order is not None and restores.pending_order.name == name
    if ordered:
        restores = restores.with_history(name, is_restored=True)

    # The next restore waits for this one to show its usage. A cause delays no other workload.
    if ordered and not is_cause(rules, restores, name):
        own = {(name, kind): expected_usage(restores, name, kind, now) for kind in HEADROOM_SIGNALS}
        incident = restores.incident_of(name)
        usage = list_starting(restores, now) | own
        last = LastRestore(name=name, boot_seconds=now.boot_seconds, incident=incident, usage=usage)
        resume = now.boot_seconds + PAUSE_SECONDS
        restores = structs.replace(restores, last=last, next_boot_seconds=resume)

    seconds = now.boot_seconds - workload.since_boot_seconds
    event = events.restored(
        rules, name, workload.stopped, seconds, changes, ordered=ordered, now=now
    )
    return restores.without(name), (event,)


def _start_next(context: RestoreContext, blockers: dict[str, list[Blocker]]) -> RestoreStep:
    """Ask the responder to start a stopped workload. The same inputs give the same request UID."""
    rules = context.rules
    restores = context.restores
    now = context.now
    if not (starts := choose_starts(context, blockers)):
        return restores, ()

    # The workloads that have let this one go first follow it without a pause.
    name, *overtaken = starts
    for other, conflicts in context.address_conflicts.items():
        if any(item.owner == name for item in conflicts):
            overtaken.append(other)
    for other in overtaken:
        restores = restores.changed(other, overtaken_boot_seconds=now.boot_seconds)

    restores = restores.changed(name, blocker=None, why="")
    stopped = restores.stopped[name].stopped
    pressure = context.update.pressure
    identity = f"{rules.node}|{name}|{stopped.uid}|{pressure.epoch}|{pressure.sequence}"

    order = Order(
        uid=str(uuid5(NAMESPACE_URL, identity)),
        kind=OrderKind.RESTORE,
        signal=stopped.signal,
        target=instance_reference(name, stopped.uid),
        deadline_seconds=RESTORE_SECONDS,
        automatic=not context.overrides.is_requested(name),
    )

    deadline = now.boot_seconds + RESTORE_SECONDS + STATUS_TIMEOUT_SECONDS
    pending = RestoreInFlight(name=name, order=order, deadline_boot_seconds=deadline)
    restores = structs.replace(restores, pending_order=pending, latest=None)
    return restores, (Publish(topic=_order_topic(rules), message=order),)


def _finish_order(rules: Rules, restores: RestoreState) -> RestoreStep:
    """Clear the request to start a workload, whatever its result."""
    return structs.replace(restores, pending_order=None), (_retract_order(rules),)


def _delay_retry(restores: RestoreState, name: str, now: Now) -> RestoreState:
    if name not in restores.stopped:
        return restores
    return restores.changed(name, retry_boot_seconds=now.boot_seconds + PAUSE_SECONDS)


def _record_failed_start(restores: RestoreState, name: str, now: Now) -> RestoreState:
    workload = restores.stopped.get(name)
    if workload is None:
        return restores
    return _delay_retry(restores, name, now).changed(
        name, failures=workload.failures + 1, failed_boot_seconds=now.boot_seconds
    )


def _order_topic(rules: Rules) -> str:
    return topics.ORDER.at(rules.node, name=RESTORE_ORDER_NAME)


def _retract_order(rules: Rules) -> Retract:
    return Retract(topic=_order_topic(rules))
