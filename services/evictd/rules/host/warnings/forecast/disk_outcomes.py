"""Forecast what a disk's growth leads to, by running the selection on all of its writers.

A *writer* is a workload whose disk usage grows steadily. The *stop rule* chooses the writers to
stop under disk pressure. It is run here on a projection of the disk's *loss*, its drop in free
space, so that the forecast agrees with what evictd will do.
"""

import math
from collections.abc import Mapping, Sequence
from datetime import datetime

from evictd.core import structs
from evictd.core.time import add_seconds
from evictd.core.usage.history import DAY_SECONDS
from evictd.core.workloads.host_processes import PROCESS_NAMESPACE
from evictd.core.workloads.identity import service_key
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import pod_reference
from evictd.rules.eviction_manager.inputs import PassContext
from evictd.rules.host.attribution.disk import forecast as stop_rule
from evictd.rules.host.attribution.disk.growth import (
    EXPLAINED_SHARE,
    SCAN_AGE_SECONDS_MAX,
    WINDOW_SECONDS,
    growth_of,
)
from evictd.rules.host.attribution.disk.peaks import FITTING_SHARE
from evictd.rules.host.attribution.disk.trend import TOTAL, DiskTrend, measure_writers
from evictd.rules.host.attribution.trend import SteadyTrend
from evictd.rules.host.disk.losses import find_log_track, find_truncation_size
from evictd.rules.host.disk.selection import find_loss
from evictd.rules.host.state import EvictorState
from evictd.rules.host.warnings.forecast.disks import Disk
from evictd.rules.host.warnings.forecast.growers import Grower
from evictd.rules.host.warnings.forecast.outcomes import forecast_threshold
from evictd_schemas import DiskDecline, DiskGrowth, GrowthForecast, Pod
from evictd_schemas.values.decision import Boundary, Obstacle, Outcome

UNATTRIBUTED = Pod(namespace=PROCESS_NAMESPACE, name="unattributed", uid="unattributed")
"""Stands in a forecast for growth that no running workload explains."""
YEAR_SECONDS = 365 * DAY_SECONDS


class _Writer(Grower, frozen=True, kw_only=True):
    """A workload that writes steadily. `is_truncated` means that truncation limits its growth."""

    is_logging: bool = False
    is_truncated: bool = False


def forecast_disk(
    context: PassContext, state: EvictorState, disk: Disk, trend: DiskTrend
) -> GrowthForecast | None:
    """Forecast when the disk meets its threshold or is full, and what evictd does about it."""
    writers = _list_writers(context, state, disk, trend)
    services: dict[str, list[_Writer]] = {}
    for writer in writers:
        services.setdefault(service_key(writer.pod), []).append(writer)
    if not services:
        return None

    # 1. Without a threshold, the disk fills up. With one, ask the rules whom they will stop.
    seconds = min(trend.find_seconds(disk.available), YEAR_SECONDS)
    full_time = add_seconds(context.now.utc, seconds)
    fastest = max(services.values(), key=_sum_rates)
    item: GrowthForecast | None = _forecast_inaction(disk, fastest[0], full_time)
    if disk.has_threshold:
        projected = state.with_disk(declines=(_project_loss(context, state, disk, trend, writers),))
        named = writers if fastest[0].is_truncated else fastest
        rate = disk.left / trend.find_seconds(disk.left)
        item = forecast_threshold(context, projected, disk.signal, named, rate)
    if item is None or (trend.until_peak is not None and not item.victims):
        return None

    # 2. Correct what those rules do not know about.
    if not disk.headroom:
        item = structs.replace(item, boundary=Boundary.FULL, level=0, expected_time=full_time)
    writer = next(writer for writer in writers if writer.pod.uid == item.pod.uid)
    if writer.pod is UNATTRIBUTED:
        item = structs.replace(item, exemption=Obstacle.UNATTRIBUTED)
    elif writer.is_truncated and not item.victims:
        item = structs.replace(item, outcome=Outcome.TRUNCATE, exemption="")

    # 3. Report the writer together with the replicas that also write.
    least = stop_rule.SIGNIFICANT_SHARE * writer.trend.per_second
    replicas = [one for one in services[service_key(writer.pod)] if one.trend.per_second >= least]
    return structs.replace(
        item,
        full_time=full_time,
        usage=sum(replica.usage for replica in replicas),
        per_second=_sum_rates(replicas),
        service=service_key(writer.pod) if len(replicas) > 1 else "",
        step_seconds=trend.steps.period_seconds if trend.steps else 0,
        logging=writer.is_logging,
    )


def _sum_rates(writers: Sequence[_Writer]) -> float:
    return sum(writer.trend.per_second for writer in writers)


def _list_writers(
    context: PassContext, state: EvictorState, disk: Disk, trend: DiskTrend
) -> list[_Writer]:
    """Return the writers, fastest first; none if most of the growth has ended with its workloads.

    A job that writes in steps need not run between them. There are also none while most of the
    growth awaits a scan.
    """
    history = state.usage.histories.get(disk.key)
    tracker = state.disk.growth_tracker
    if history is None or not history.series:
        return []

    tracks = tracker.tracks if tracker else {}
    shares = {uid: track.own_share(disk.key) for uid, track in tracks.items()}
    rates = measure_writers(history, trend, shares)

    # Set aside the rates of workloads that have exited, and what a scan may yet explain.
    pods = {qualified_name(pod): pod for pod in context.active_pods} | {TOTAL: UNATTRIBUTED}
    ended = {name: rates.pop(name) for name in rates.keys() - pods}
    if trend.steps:
        for name in ended.keys() - state.restores.stopped:
            rates[TOTAL] = rates.get(TOTAL, 0) + ended.pop(name)
    pending = rates.pop(TOTAL) if _awaits_scan(context, state, disk, trend, rates) else 0
    if pending + sum(ended.values()) >= sum(rates.values()):
        return []

    writers = []
    for name in sorted(rates, key=rates.__getitem__, reverse=True):
        usage = int(history.series[name].usage[-1])
        growth = rates[name] * trend.seconds

        track = find_log_track(state, disk.key, pods[name].uid)
        is_logging = track is not None and track.has_logged(disk.key, growth, trend.seconds)
        size = find_truncation_size(context.rules, state, track) if track and is_logging else None
        fits = size is not None and size <= FITTING_SHARE * disk.available + usage

        writer = _Writer(
            pod=pods[name],
            usage=usage,
            growth=growth,
            trend=SteadyTrend(rates[name], trend.seconds),
            is_known=False,
            is_logging=is_logging,
            is_truncated=fits and disk.has_threshold,
        )
        writers.append(writer)
    return writers


def _awaits_scan(
    context: PassContext,
    state: EvictorState,
    disk: Disk,
    trend: DiskTrend,
    rates: Mapping[str, float],
) -> bool:
    """Return whether growth that no workload explains may be due to the delay of their scans.

    The history pairs each reading of the disk with an older scan, which can hide a writer for a few
    samples. The disk's loss is measured between the scans themselves, so it has to agree.
    """
    if TOTAL not in rates or trend.spacing_seconds > SCAN_AGE_SECONDS_MAX:
        return False
    if (loss := find_loss(context.layout, state, disk.key)) is None:
        tracks = state.disk.growth_tracker.tracks if state.disk.growth_tracker else {}
        return any(track.last.held.get(disk.key) for track in tracks.values())
    return loss.unattributed < EXPLAINED_SHARE * rates[TOTAL] * min(trend.seconds, loss.seconds)


def _forecast_inaction(disk: Disk, grower: Grower, full_time: datetime) -> GrowthForecast:
    return GrowthForecast(
        pod=pod_reference(grower.pod),
        signal=disk.signal,
        usage=grower.usage,
        per_second=grower.trend.per_second,
        boundary=Boundary.FULL,
        level=0,
        expected_time=full_time,
        full_time=full_time,
        outcome=Outcome.NONE,
        exemption=Obstacle.NO_THRESHOLD,
    )


def _project_loss(
    context: PassContext,
    state: EvictorState,
    disk: Disk,
    trend: DiskTrend,
    writers: Sequence[_Writer],
) -> DiskDecline:
    """Return the growth as the stop rule will see it once it is confirmed and urgent."""
    total = _sum_rates(writers)
    left = min(disk.available - disk.headroom, total * (stop_rule.HORIZON_SECONDS - WINDOW_SECONDS))
    known = None if trend.until_peak is None else find_loss(context.layout, state, disk.key)

    def project(writer: _Writer) -> DiskGrowth:
        cyclic = growth_of(known, writer.pod.uid)
        until_peak = cyclic.until_peak if cyclic else None
        return DiskGrowth(
            pod=pod_reference(writer.pod),
            grown=round(writer.growth),
            seconds=trend.seconds,
            per_second=writer.trend.per_second,
            lost=trend.amount,
            left=disk.available if cyclic else left,
            sustained=math.ceil(left),
            until_peak=0 if writer.is_truncated else until_peak,
            latest_seconds=WINDOW_SECONDS,
            latest_per_second=writer.trend.per_second,
            latest_lost_per_second=total,
        )

    growing = tuple(project(writer) for writer in writers if writer.pod is not UNATTRIBUTED)
    return DiskDecline(
        signal=disk.key, lost=trend.amount, seconds=trend.seconds, unattributed=0, growing=growing
    )
