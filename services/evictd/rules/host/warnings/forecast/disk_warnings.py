"""Warn when a disk is filling, again whenever that becomes more urgent, and when it is full.

A warning never stops anything. It notifies the operator, so it needs more *evidence* than a
forecast on the dashboard: the growth so far must be a larger multiple of the space that is left.
*Headroom* is the free space above the threshold, and a *writer* is a workload whose disk usage
grows.
"""

import math
from collections.abc import Iterator
from enum import IntEnum

from evictd.core import structs
from evictd.core.effects import Emit
from evictd.core.signals.data_disks import describe_mount_point
from evictd.core.signals.names import resource_of
from evictd.core.signals.quantities import format_rounded
from evictd.core.text.advice import build_disk_offender
from evictd.core.text.log_advice import ROTATION_ADVICE, TRUNCATION_EFFECTS
from evictd.core.text.reclaim_descriptions import INSPECT_ADVICE
from evictd.core.time import Now
from evictd.core.usage.history import DAY_SECONDS
from evictd.core.workload_rules.roles import needs_protection
from evictd.core.workloads.identity import service_key
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import KUBERNETES_RUNTIME
from evictd.rules.eviction_manager.eligibility import is_evictable
from evictd.rules.eviction_manager.events import build_event
from evictd.rules.eviction_manager.inputs import PassContext
from evictd.rules.host.attribution.disk.forecast import HORIZON_SECONDS
from evictd.rules.host.attribution.disk.growth import EXPLAINED_SHARE
from evictd.rules.host.attribution.disk.trend import DiskTrend
from evictd.rules.host.disk.descriptions import format_writes, suggest_entry
from evictd.rules.host.disk.selection import find_loss
from evictd.rules.host.pressure.offenders import describe_writer
from evictd.rules.host.state import EvictorState, Step
from evictd.rules.host.state.disk import DiskWarning
from evictd.rules.host.warnings.forecast.descriptions import describe_forecast
from evictd.rules.host.warnings.forecast.disks import (
    RECOVERY_FRACTION,
    Disk,
    find_trend,
    list_disks,
)
from evictd_schemas import GrowthForecast, Pod
from evictd_schemas.concerns import Concern
from evictd_schemas.disk import DiskGrowth
from evictd_schemas.events.cause_growth import CauseGrowth
from evictd_schemas.events.warnings import DiskFilling, DiskFull
from evictd_schemas.values.decision import Boundary, ConcernKind, Obstacle, Outcome
from evictd_schemas.values.pressure import Resource

EVIDENCE_ABOVE_THRESHOLD = 3.0
"""Recent growth is reported once it has used three quarters of the headroom."""
EVIDENCE_BELOW_THRESHOLD = 1.0
"""Below the threshold, it is reported once it has used half of the free space."""
FULL_BY_DESIGN = "it is full by design, list it in sources.fileSystems.exclude"
URGENT_SECONDS = 3 * 3_600.0
MEMORY_SECONDS_MIN = 600.0
"""A warning is remembered at least this long after its growth has paused."""


class Urgency(IntEnum):
    """How soon a workload is stopped or, if none will be, the disk is full."""

    LATER = 0
    WITHIN_A_DAY = 1
    WITHIN_HOURS = 2
    FULL = 3


def warn_of_disks(context: PassContext, state: EvictorState) -> Step:
    """Emit `DiskFilling` or `DiskFull` for each disk whose outlook is worse than was reported."""
    if not context.rules.profile.stop_one_growing_writer:
        return state, ()

    warnings: dict[str, DiskWarning] = {}
    effects: list[Emit] = []
    for disk in list_disks(context):
        known = state.disk.warnings.get(disk.key)
        if known and context.now.boot_seconds > known.until_boot_seconds:
            known = None

        warning, event = _warn(context, state, disk, known)
        if warning is not None:
            warnings[disk.key] = warning
        if event is not None:
            effects.append(event)
    return state.with_disk(warnings=warnings), tuple(effects)


def list_disk_emergencies(context: PassContext, state: EvictorState) -> Iterator[Concern]:
    """Yield the disks that are full, and those whose urgent warning still holds."""
    if not state.disk.warnings:
        return

    for disk in list_disks(context):
        known = state.disk.warnings.get(disk.key)
        forecasts = (item for item in state.forecasts.published if item.signal == disk.signal)
        urgency = max((_find_urgency(item, context.now) for item in forecasts), default=0)
        if disk.is_full:
            writer = _find_writer(context, state, disk)
            name = qualified_name(writer.pod) if writer else ""
            yield Concern(
                kind=ConcernKind.DISK_FULL,
                subject=disk.signal,
                since=context.now.utc,
                workload=name,
                detail=f"{name} {format_writes(disk.signal, writer)}" if writer else "",
                advice="" if disk.has_threshold else f"if {FULL_BY_DESIGN}",
            )
        elif known and min(known.urgency, urgency) >= Urgency.WITHIN_HOURS:
            yield Concern(kind=ConcernKind.DISK_FILLING, subject=disk.signal, since=context.now.utc)


def _warn(
    context: PassContext, state: EvictorState, disk: Disk, known: DiskWarning | None
) -> tuple[DiskWarning | None, Emit | None]:
    """Return what is reported about a disk after this pass, and the event if that is news."""
    recovered = disk.available + RECOVERY_FRACTION * disk.capacity
    if disk.is_full:
        if known and known.urgency == Urgency.FULL:
            return known, None
        warning = DiskWarning(urgency=Urgency.FULL, recovered=recovered)
        return warning, _report_full(context, state, disk)

    # Without enough evidence of growth, an earlier warning lasts until space is freed.
    has_recovered = known is not None and disk.available > known.recovered
    evidence = EVIDENCE_ABOVE_THRESHOLD if disk.headroom else EVIDENCE_BELOW_THRESHOLD
    item = next((item for item in state.forecasts.published if item.signal == disk.signal), None)
    if item is None or (trend := find_trend(state, disk, evidence)) is None:
        return (None if has_recovered else known), None

    # A higher urgency is news, and so is another writer at the same urgency.
    urgency = _find_urgency(item, context.now)
    writers = frozenset(service_key(pod) for pod in context.active_pods if pod.uid == item.pod.uid)
    is_news = (
        known is None
        or urgency > known.urgency
        or (urgency == known.urgency and not writers <= known.writers)
    )
    until = context.now.boot_seconds + _remember_seconds(item, trend)
    if known and not (is_news or has_recovered):
        return structs.replace(known, until_boot_seconds=max(until, known.until_boot_seconds)), None

    if item.outcome == Outcome.TRUNCATE:
        recovered = math.inf  # Every truncation frees space, and the growth goes on.
    if known:
        writers |= known.writers
    warning = DiskWarning(
        urgency=urgency, writers=writers, recovered=recovered, until_boot_seconds=until
    )
    event = _report_filling(context, state, item, urgency) if is_news else None
    return warning, event


def _remember_seconds(item: GrowthForecast, trend: DiskTrend) -> float:
    """Return how long a warning outlasts its growth, which may only have paused for the night."""
    if item.outcome == Outcome.TRUNCATE:
        return DAY_SECONDS
    return max(MEMORY_SECONDS_MIN, 2 * item.step_seconds, min(3 * trend.seconds, 2 * DAY_SECONDS))


def _find_urgency(item: GrowthForecast, now: Now) -> Urgency:
    if item.outcome == Outcome.TRUNCATE and not item.dry_run:
        return Urgency.LATER

    seconds = ((item.full_time or item.expected_time) - now.utc).total_seconds()

    # A writer is stopped below the threshold, and unless it writes in steps, only once the disk
    # would be full within the stop rule's horizon.
    if item.victims and not item.dry_run:
        is_above = item.boundary == Boundary.THRESHOLD
        to_threshold = (item.expected_time - now.utc).total_seconds() if is_above else 0
        is_sudden = is_above and item.step_seconds
        seconds = to_threshold if is_sudden else max(to_threshold, seconds - HORIZON_SECONDS)

    if seconds <= URGENT_SECONDS:
        return Urgency.WITHIN_HOURS
    return Urgency.WITHIN_A_DAY if seconds <= DAY_SECONDS else Urgency.LATER


def _report_filling(
    context: PassContext, state: EvictorState, item: GrowthForecast, urgency: Urgency
) -> Emit:
    seconds = (item.expected_time - context.now.utc).total_seconds()
    holds = state.commands.holds
    described = describe_forecast(item, seconds, holds, pods=context.active_pods)
    writer = next((pod for pod in context.active_pods if pod.uid == item.pod.uid), None)
    remedy = " ".join(_list_remedies(context, item, writer))

    data = DiskFilling(
        message=f"{described.summary} {described.detail} {remedy}",
        urgent=urgency >= Urgency.WITHIN_HOURS,
        rate=described.rate,
        outlook=described.outlook,
        remedy=remedy,
        offender=build_disk_offender(item.signal, writer, is_log=bool(writer) and item.logging),
        **structs.asdict(item),
    )

    is_attributed = item.exemption != Obstacle.UNATTRIBUTED
    subject = (item.service or qualified_name(item.pod)) if is_attributed else None
    transition = f"{item.signal}|{context.now.utc.isoformat()}"
    return build_event(context.rules, context.now, data, transition=transition, subject=subject)


def _list_remedies(context: PassContext, item: GrowthForecast, writer: Pod | None) -> Iterator[str]:
    """Yield the sentences that advise on a filling disk. `writer` is None unless it is running."""
    can_rotate = writer and not writer.has_log_rotation and writer.runtime != KUBERNETES_RUNTIME
    if item.logging and can_rotate:
        yield f"To rotate its log, {ROTATION_ADVICE}."
    if item.outcome == Outcome.TRUNCATE:
        yield f"Truncation {TRUNCATION_EFFECTS}."

    if writer and item.exemption == Obstacle.NOT_OPTED_IN and not needs_protection(writer):
        yield f"To let evictd stop it, {suggest_entry(writer)}."
    if writer and item.exemption == Obstacle.NO_THRESHOLD and is_evictable(context.rules, writer):
        yield "`evictd doctor` prints the threshold to add."
    yield f"{INSPECT_ADVICE}."


def _find_writer(context: PassContext, state: EvictorState, disk: Disk) -> DiskGrowth | None:
    loss = find_loss(context.layout, state, disk.signal)
    if loss and loss.growing and loss.unattributed <= EXPLAINED_SHARE * loss.lost:
        return loss.growing[0]
    return None


def _report_full(context: PassContext, state: EvictorState, disk: Disk) -> Emit:
    location = describe_mount_point(disk.signal)
    is_inodes = resource_of(disk.signal) is Resource.INODES
    opening = f"No inode is left{location}" if is_inodes else f"The disk{location} is full"
    left = format_rounded(disk.signal, disk.available)
    amount = f"{left} of {format_rounded(disk.signal, disk.capacity)}"
    reading = f"it has {amount} free" if location else f"{disk.signal} is {amount}"
    sentences = [f"{opening}, so writes fail: {reading}."]

    subject = None
    growth = None
    offender = build_disk_offender(disk.signal, None)
    if writer := _find_writer(context, state, disk):
        subject = qualified_name(writer.pod)
        written = max(0, int(writer.grown))
        seconds = round(writer.seconds)
        growth = CauseGrowth(workload=subject, amount=written, seconds=seconds)
        if pod := next((pod for pod in context.active_pods if pod.uid == writer.pod.uid), None):
            offender = describe_writer(disk.signal, pod, writer)
        sentences.append(f"{subject} {format_writes(disk.signal, writer)}.")

    remedy = f"{INSPECT_ADVICE}."
    if not disk.has_threshold:
        remedy += f" If {FULL_BY_DESIGN}."

    data = DiskFull(
        message=" ".join((*sentences, remedy)),
        signal=disk.signal,
        available=disk.available,
        capacity=disk.capacity,
        growth=growth,
        offender=offender,
        remedy=remedy,
    )
    transition = f"{disk.signal}|{context.now.utc.isoformat()}"
    return build_event(context.rules, context.now, data, transition=transition, subject=subject)
