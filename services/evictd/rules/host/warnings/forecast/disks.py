"""Record each disk's usage in the history, and find the disks that are filling.

A *trend* is steady growth of a disk's usage. `evidence` is the multiple of the remaining space that
a recent trend must have written before it counts.
"""

import math
from collections.abc import Iterator

from msgspec import Struct

from evictd.core.signals.data_disks import DISKS_MAX, mount_point_of
from evictd.core.signals.disk_levels import find_low_level
from evictd.core.signals.filesystems import signals_on_same_disk
from evictd.core.signals.names import resource_of
from evictd.core.time import elapsed_seconds
from evictd.core.usage.history import UsageHistory
from evictd.rules.eviction_manager.inputs import PassContext
from evictd.rules.host.attribution.disk import forecast as stop_rule
from evictd.rules.host.attribution.disk.growth import INTERVAL_SECONDS_MIN, WINDOW_SECONDS
from evictd.rules.host.attribution.disk.locations import measure_usage, read_file_systems
from evictd.rules.host.attribution.disk.trend import LASTING_SECONDS, TOTAL, DiskTrend, list_trends
from evictd.rules.host.attribution.samples import UsageSample
from evictd.rules.host.attribution.tracking import record_disk
from evictd.rules.host.state import EvictorState
from evictd.rules.host.warnings.forecast.growers import EVIDENCE_FRACTION
from evictd.rules.host.warnings.forecast.outcomes import SECONDS_MAX
from evictd.rules.host.warnings.forecast.thresholds import measure_headroom
from evictd.rules.host.warnings.leaks import NOTICE_SECONDS_MAX
from evictd_schemas import Moment, Number
from evictd_schemas.values.pressure import Resource

RECOVERY_FRACTION = 0.01
"""Freeing this fraction of a disk is a cleanup, and not noise."""
FULL_FRACTION = 0.001
FULL_BYTES_MAX = 64 << 20
FULL_INODES_MAX = 1_000
"""Writes fail shortly before nothing is left, because file systems allocate in batches."""


class Disk(Struct, frozen=True, kw_only=True):
    """The space or the inodes of a data disk, or of another file system that has a threshold.

    `key` is the signal under which it is tracked, and `signal` the one whose threshold is nearest.
    `headroom` is what is left above that threshold, or without one, above the warning level.
    """

    key: str
    signal: str
    available: Number
    capacity: Number
    headroom: float
    has_threshold: bool

    @property
    def left(self) -> float:
        """What is left until the threshold or, if that is met, until the disk is full."""
        return self.headroom or self.available

    @property
    def is_full(self) -> bool:
        is_inodes = resource_of(self.signal) is Resource.INODES
        level = min(FULL_FRACTION * self.capacity, FULL_INODES_MAX if is_inodes else FULL_BYTES_MAX)
        return not self.headroom and self.available <= level

    def is_heading_for_limit(self, trend: DiskTrend, evidence: float) -> bool:
        """Return whether growth has lasted, or has reached `evidence` times what is left.

        Growth that is slight compared with the free space may be noise just above the threshold.
        """
        if trend.seconds >= LASTING_SECONDS:
            horizon_seconds = NOTICE_SECONDS_MAX if self.headroom else SECONDS_MAX
            period_seconds = trend.steps.period_seconds if trend.steps else 0
            return trend.find_seconds(self.left) <= max(horizon_seconds, period_seconds)
        least = self.available / stop_rule.EXTRAPOLATION_MAX
        return trend.amount >= max(evidence * self.left, least)


def list_disks(context: PassContext) -> Iterator[Disk]:
    """Yield the disks that have a threshold, and the data disks, which have a warning level."""
    pressure = context.update.pressure
    for key, reading in read_file_systems(context.update.observation, context.layout).items():
        signals = signals_on_same_disk(context.layout, key)
        signal = min(signals, key=lambda name: measure_headroom(pressure, name))
        headroom = measure_headroom(pressure, signal)

        has_threshold = headroom < math.inf
        if not has_threshold and mount_point_of(key) and reading.capacity > 0:
            headroom = max(0, reading.available - find_low_level(key, reading.capacity))
        if headroom < math.inf:
            yield Disk(
                key=key,
                signal=signal,
                available=reading.available,
                capacity=reading.capacity,
                headroom=headroom,
                has_threshold=has_threshold,
            )


def update_disk_trends(context: PassContext, state: EvictorState) -> EvictorState:
    """After each scan, and at least once a minute, record the usage and look for steady growth."""
    moment = state.last_pass.observed
    tracker = state.disk.growth_tracker
    if moment is None or not context.rules.profile.stop_one_growing_writer:
        return state.with_disk(trends={}) if state.disk.trends else state

    pause = INTERVAL_SECONDS_MIN if tracker and tracker.scanned == moment else WINDOW_SECONDS
    histories = {**state.usage.histories}
    trends = {}

    for disk in list_disks(context):
        history = histories.get(disk.key, UsageHistory())
        found = state.disk.trends.get(disk.key, ())

        if _is_record_due(history, disk, moment, pause):
            sample = _take_sample(context, disk, moment)
            histories[disk.key] = record_disk(history, sample, context.update.observation)
            found = tuple(list_trends(histories[disk.key], disk.left, disk.available))
        elif found and history.moment is not None:
            seconds = elapsed_seconds(history.moment, moment)
            grown = disk.capacity - disk.available - history.series[TOTAL].usage[-1]
            found = tuple(trend for trend in found if not trend.has_ended(seconds, grown))

        if found:
            trends[disk.key] = found
    return state.with_usage(histories=_drop_former_disks(histories)).with_disk(trends=trends)


def _drop_former_disks(histories: dict[str, UsageHistory]) -> dict[str, UsageHistory]:
    """Bound the histories of data disks. One that is briefly absent, as at boot, keeps its own."""
    recorded = sorted(
        (item.moment.time, key)
        for key, item in histories.items()
        if item.moment is not None and mount_point_of(key)
    )
    former = {key for _, key in recorded[: -2 * DISKS_MAX]}
    return {key: item for key, item in histories.items() if key not in former}


def _is_record_due(history: UsageHistory, disk: Disk, moment: Moment, pause: float) -> bool:
    """Freed space is recorded at once, because it ends the trend."""
    if history.moment is None or TOTAL not in history.series:
        return True
    freed = history.series[TOTAL].usage[-1] - (disk.capacity - disk.available)
    is_paused = 0 < elapsed_seconds(history.moment, moment) < pause
    return not is_paused or freed > RECOVERY_FRACTION * disk.capacity


def _take_sample(context: PassContext, disk: Disk, moment: Moment) -> UsageSample:
    return UsageSample(
        moment=moment,
        capacity=int(disk.capacity),
        free=int(disk.available),
        used=int(disk.capacity - disk.available),
        usage={
            pod.uid: measure_usage(pod, context.layout, disk.key) for pod in context.active_pods
        },
    )


def find_trend(state: EvictorState, disk: Disk, evidence: float) -> DiskTrend | None:
    """Return the fastest growth that is heading for the disk's limit, if any."""
    trends = state.disk.trends.get(disk.key, ())
    found = (trend for trend in trends if disk.is_heading_for_limit(trend, evidence))
    return max(found, key=lambda trend: trend.per_second, default=None)


def list_filling_disks(context: PassContext, state: EvictorState) -> list[tuple[Disk, DiskTrend]]:
    """Return the disks that need a forecast, each with its growth."""
    return [
        (disk, trend)
        for disk in (list_disks(context) if state.disk.trends else ())
        if not disk.is_full and (trend := find_trend(state, disk, EVIDENCE_FRACTION))
    ]
