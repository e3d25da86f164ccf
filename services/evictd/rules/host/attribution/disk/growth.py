"""Measure how fast each workload's writable layer, logs and volumes grow between disk usage scans.

Scans are slow and infrequent. Each result therefore carries its own timestamp, and the drop in free
space (the "loss") is measured between the same two samples as the workload's growth.
`peaks` relates that growth to earlier usage, and `forecast` decides which workloads to stop.

A *track* is one pod's `GrowthWindow` of recent scans. A *location* is a writable layer, a log or a
volume, and is *shared* if others can write to it too.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from datetime import datetime

from msgspec import Struct

from evictd.core import structs
from evictd.core.signals.data_disks import file_system_of, signals_of
from evictd.core.signals.filesystems import DiskPart, signals_on_same_disk
from evictd.core.signals.names import resource_of
from evictd.core.time import add_seconds, elapsed_seconds, has_rebooted
from evictd.core.usage.history import UsageHistory
from evictd.core.workloads.pods import pod_reference
from evictd.rules.host.attribution.disk.locations import (
    Location,
    list_distinct_signals,
    list_scans,
    may_use_disk,
    measure_locations,
    read_file_systems,
)
from evictd.rules.host.attribution.disk.peaks import (
    STEADY_RATIO,
    PeakComparison,
    measure_trend,
    record_usage,
)
from evictd_schemas import (
    DiskDecline,
    DiskGrowth,
    Layout,
    Moment,
    Number,
    Observation,
    Pod,
    PodReference,
    StepOutcome,
)
from evictd_schemas.values.orders import TRUNCATE_LOGS
from evictd_schemas.values.pressure import Resource

WINDOW_SECONDS = 60.0
"""Growth is measured over at least this period, once enough samples exist."""
INTERVAL_SECONDS_MIN = 5.0
"""Minimum spacing of retained samples. It bounds their number and keeps rates from being noisy."""
CHECKPOINT_SECONDS = 45.0
"""Free space is also noted this long after a scan, to see whether writes last until the next."""
BYTES_PER_INODE = 4096
"""In a shared volume, one new inode is attributed to a pod for each block that it wrote."""
EXITED_RETENTION_SECONDS = 2 * WINDOW_SECONDS
"""How long after its last disk scan an exited pod's writes still count towards disk growth."""
EXPLAINED_SHARE = 0.5
"""Fraction of the drop in free space that workloads must have written to be its cause."""
LOGGING_SHARE = 0.9
"""A pod counts as logging if this fraction of its growth is in its logs."""
PEAK_MARGIN_SCANS = 2
"""It takes one scan interval to notice that a pod has passed its peak, and another to stop it."""
READINGS_MAX = 40
"""Readings of free space kept for a scan that is under way: 10 s at the fastest sampling rate."""
SCAN_AGE_SECONDS_MAX = 120.0
"""A scan that appears to be older on arrival is taken to be current, since a clock was changed."""


Freed = dict[str, int]
"""The total freed so far by cleanups such as image pruning, by signal."""


class Reading(Struct, frozen=True, kw_only=True):
    """What was `available` by signal at one moment, and the total reclaimed until then."""

    moment: Moment
    available: dict[str, Number]
    freed: Freed


class DiskSample(Struct, frozen=True, kw_only=True):
    """One pod's disk usage at one scan. The maps are keyed by signal.

    - `counted`: timestamp of the statistics, which identifies the scan.
    - `held`: usage of each location that could be measured.
    - `written_bytes`: the counter of the pod's own writes, if known.
    - `available`: what was free on the file system at that time.
    - `freed`: the total reclaimed up to that time.
    - `left`: what was free when the result of the scan arrived.
    """

    moment: Moment
    counted: datetime
    held: dict[str, dict[Location, int]]
    written_bytes: int | None
    available: dict[str, Number]
    freed: Freed
    left: dict[str, Number]


class GrowthWindow(Struct, frozen=True, kw_only=True):
    """One pod's disk usage samples of about the last minute, oldest first.

    The maps hold its net growth since the first scan, by signal: `private` in its own locations,
    `shared` its part of shared volumes, and `foreign` the rest of their growth. Measuring a
    further location does not change them.
    `checkpoint` is the last sample, with the free space of `CHECKPOINT_SECONDS` later.
    """

    pod: PodReference
    samples: tuple[DiskSample, ...]
    private: dict[str, int] = {}
    shared: dict[str, int] = {}
    foreign: dict[str, int] = {}
    trends: dict[str, PeakComparison] = {}
    checkpoint: DiskSample | None = None

    @property
    def last(self) -> DiskSample:
        """The pod's newest disk usage sample."""
        return self.samples[-1]

    def own_share(self, signal: str) -> float:
        """Return the fraction of its locations' growth that the pod has written itself."""
        own = max(0, self.private.get(signal, 0)) + self.shared.get(signal, 0)
        foreign = self.foreign.get(signal, 0)
        return own / (own + foreign) if foreign > 0 else 1.0

    def log_usage(self, signal: str) -> int:
        """Return the size of the pod's logs at its last scan."""
        held = self.last.held.get(signal, {})
        return sum(used for location, used in held.items() if location.part is DiskPart.LOGS)

    def is_logging(self, signal: str) -> bool:
        """Return whether nearly all of the pod's latest growth is in its logs."""
        previous = _find_sample_before(self.samples, self.last, INTERVAL_SECONDS_MIN)
        parts = _growth_by_part(previous, self.last, signal)
        return 0 < LOGGING_SHARE * sum(parts.values()) <= parts[DiskPart.LOGS]

    def has_logged(self, signal: str, amount: float, seconds: float) -> bool:
        """Like `is_logging`, for growth that has lasted. During a pause, the log's size decides."""
        previous = _find_sample_before(self.samples, self.last, INTERVAL_SECONDS_MIN)
        if _growth_rate(previous, self.last, signal) * STEADY_RATIO >= amount / seconds:
            return self.is_logging(signal)
        return self.log_usage(signal) >= EXPLAINED_SHARE * amount


class GrowthTracker(Struct, frozen=True, kw_only=True):
    """Disk usage samples of every measured pod, by UID.

    A volume that is too large for regular scans has samples of its own, under the UID and its name.

    `tracks` holds the listed pods, `ended` the pods that disappeared recently enough for their
    writes to count, and `freed` the total reclaimed so far. `histories` has the long-term usage
    of the listed pods, by signal. `scanned` is when the result of the latest scan arrived.
    """

    tracks: dict[str, GrowthWindow] = {}
    ended: dict[str, GrowthWindow] = {}
    freed: Freed = {}
    histories: dict[str, UsageHistory] = {}
    readings: tuple[Reading, ...] = ()
    scanned: Moment | None = None


def record_observation(
    tracker: GrowthTracker | None, observation: Observation, layout: Layout, moment: Moment
) -> GrowthTracker:
    """Add an observation's disk usage samples."""
    before = tracker or GrowthTracker()
    if observation.pods is None:
        return before

    # 1. Forget the file systems that have disappeared.
    watched = list_distinct_signals(layout)
    histories = {signal: item for signal, item in before.histories.items() if signal in watched}
    before = structs.replace(before, histories=histories)

    # 2. Note the free space, which a scan that arrives later will need.
    signals = read_file_systems(observation, layout)
    available = {signal: reading.available for signal, reading in signals.items()}
    earlier = before.readings[1 - READINGS_MAX :]
    if earlier and has_rebooted(earlier[-1].moment, moment):
        earlier = ()
    readings = (*earlier, Reading(moment=moment, available=available, freed=before.freed))

    # 3. Add each new scan to its pod's window.
    tracks: dict[str, GrowthWindow] = {}
    for pod in observation.pods:
        for scan, scan_time in list_scans(pod, observation.time).items():
            track = before.tracks.get(pod.uid + scan)
            if track is not None and has_rebooted(track.last.moment, moment):
                track = None

            if track is not None and track.last.counted == scan_time:
                track = _add_checkpoint(track, readings[-1])
            else:
                start = _find_reading(readings, (observation.time - scan_time).total_seconds())
                sample = _take_sample(pod, layout, scan, scan_time, start=start, left=available)
                track = _add_sample(track, pod_reference(pod), sample)
            tracks[pod.uid + scan] = track

    ended = _recently_exited(before, {pod.uid for pod in observation.pods}, moment)
    after = structs.replace(before, tracks=tracks, ended=ended, readings=readings)
    return _update_trends(before, after, moment)


def _take_sample(
    pod: Pod, layout: Layout, scan: str, time: datetime, *, start: Reading, left: dict[str, Number]
) -> DiskSample:
    """Pair a scan's result with the free space at its `start`, and with what is `left` now."""
    held = {
        signal: measure_locations(pod, layout, signal, scan)
        for signal in left
        if may_use_disk(pod, layout, signal)
    }
    return DiskSample(
        moment=start.moment,
        counted=time,
        held=held,
        written_bytes=None if pod.stats is None else pod.stats.written_bytes,
        available=left | start.available,
        freed=start.freed,
        left=left,
    )


def _add_checkpoint(track: GrowthWindow, reading: Reading) -> GrowthWindow:
    """Note the free space once, `CHECKPOINT_SECONDS` after the window's last scan."""
    is_due = elapsed_seconds(track.last.moment, reading.moment) >= CHECKPOINT_SECONDS
    if track.checkpoint is not None or not is_due:
        return track

    checkpoint = structs.replace(
        track.last, moment=reading.moment, available=reading.available, freed=reading.freed
    )
    return structs.replace(track, checkpoint=checkpoint)


def _find_reading(readings: Sequence[Reading], age_seconds: float) -> Reading:
    """Return the free space at the start of a scan of this age.

    A scan's result arrives with a later sample, and the sampling interval varies fortyfold. Rates
    that were based on the arrival would be wrong by as much.
    """
    now = readings[-1].moment
    if not 0 < age_seconds <= SCAN_AGE_SECONDS_MAX:
        return readings[-1]

    nearest = min(
        reversed(readings), key=lambda item: abs(elapsed_seconds(item.moment, now) - age_seconds)
    )
    uptime = now.uptime_seconds
    moment = structs.replace(
        now,
        time=add_seconds(now.time, -age_seconds),
        uptime_seconds=None if uptime is None else uptime - age_seconds,
    )
    return structs.replace(nearest, moment=moment)


def _update_trends(before: GrowthTracker, after: GrowthTracker, moment: Moment) -> GrowthTracker:
    """Extend the usage histories, and assess the pods that a new scan found to be growing."""
    scanned = {
        uid: track
        for uid, track in after.tracks.items()
        if uid not in before.tracks or track.last is not before.tracks[uid].last
    }
    if not scanned:
        return after

    histories = {}
    for signal in {*before.histories}.union(*(track.last.held for track in scanned.values())):
        net_growth = {
            uid: track.private.get(signal, 0) + track.shared.get(signal, 0)
            for uid, track in after.tracks.items()
            if signal in track.last.held or signal in track.private
        }
        histories[signal] = record_usage(before.histories.get(signal), moment, net_growth)

    for uid, track in scanned.items():
        trends = {
            signal: measure_trend(
                histories[signal],
                uid,
                left,
                rate,
                has_paused=_has_paused(before.tracks[uid], track.last, signal),
            )
            for signal, left in track.last.left.items()
            if signal in track.last.held
            and (rate := _growth_rate(track.samples[0], track.last, signal)) > 0
        }
        scanned[uid] = structs.replace(track, trends=trends)

    return structs.replace(
        after, tracks=after.tracks | scanned, histories=histories, scanned=moment
    )


def record_reclaim(
    tracker: GrowthTracker, layout: Layout, signal: str, outcomes: Iterable[StepOutcome]
) -> GrowthTracker:
    """Record what was reclaimed on a signal's disk, since it masks an equal drop in free space.

    A truncated log needs no correction, because its workload's usage drops by as much.
    """
    space, inodes = signals_of(file_system_of(signals_on_same_disk(layout, signal)[0]))
    freed = Counter(tracker.freed)
    for step in outcomes:
        if step.step != TRUNCATE_LOGS:
            freed.update({space: step.freed_bytes, inodes: step.freed_inodes})
    return structs.replace(tracker, freed=dict(freed))


def compute_losses(tracker: GrowthTracker, layout: Layout) -> tuple[DiskDecline, ...]:
    """Return each file system's drop in free bytes and inodes.

    Empty until at least one pod has been scanned twice.
    """
    return tuple(*_compute_loss(tracker, signal) for signal in list_distinct_signals(layout))


def is_main_cause(growth: DiskGrowth) -> bool:
    """Return whether the pod wrote at least `EXPLAINED_SHARE` of the drop in free space."""
    return growth.grown >= EXPLAINED_SHARE * growth.lost


def growth_of(decline: DiskDecline | None, uid: str) -> DiskGrowth | None:
    """Return the pod's disk growth, or None if none was measured."""
    growing = () if decline is None else decline.growing
    return next((growth for growth in growing if growth.pod.uid == uid), None)


def has_scan_since(tracker: GrowthTracker, moment: Moment) -> bool:
    """Return whether any pod's disk usage was scanned at or after `moment`.

    Also true if no pod is measured at all, since there is then no scan to wait for.
    """
    tracks = tracker.tracks.values()
    return not tracks or any(track.last.counted >= moment.time for track in tracks)


def total_usage(tracker: GrowthTracker, layout: Layout, signal: str) -> int:
    """Sum all pods' latest disk usage on the signal's file system, excluding shared volumes."""
    first = signals_on_same_disk(layout, signal)[0]
    return sum(
        used
        for track in tracker.tracks.values()
        for location, used in track.last.held.get(first, {}).items()
        if not location.shared
    )


def _add_sample(track: GrowthWindow | None, pod: PodReference, sample: DiskSample) -> GrowthWindow:
    """Add a disk sample, drop those no longer needed, and update the net growth."""
    if track is None:
        return GrowthWindow(pod=pod, samples=(sample,))

    kept = track.samples
    if len(kept) > 1 and _seconds_between(kept[-2], kept[-1]) < INTERVAL_SECONDS_MIN:
        kept = kept[:-1]
    start = _find_sample_before(kept, sample, WINDOW_SECONDS)

    private = dict(track.private)
    shared = dict(track.shared)
    foreign = dict(track.foreign)
    for signal in sample.held:
        changes = _changes(track.last, sample, signal)
        own = sum(change for location, change in changes.items() if not location.shared)
        deleted = max(0, own - sum(changes.values()))
        written = _total_growth(track.last, sample, signal) - own
        remaining = shared.get(signal, 0) + written - deleted

        # Deleting more than was seen to grow removes data from before the first scan. Ignoring
        # that would understate the way back to the peak, which could then seem to fit.
        older = max(0, -remaining - foreign.get(signal, 0))
        private[signal] = private.get(signal, 0) + own - older
        shared[signal] = max(0, remaining)
        foreign[signal] = foreign.get(signal, 0) + max(0, sum(changes.values()) - own - written)

    samples = (*kept[kept.index(start) :], sample)
    return GrowthWindow(pod=pod, samples=samples, private=private, shared=shared, foreign=foreign)


def _has_paused(track: GrowthWindow, sample: DiskSample, signal: str) -> bool:
    """Return whether free space had almost stopped dropping by the time of this new scan."""
    checkpoint = track.checkpoint
    if checkpoint is None or signal not in checkpoint.available:
        return False
    expected = _growth_rate(track.last, sample, signal) * _seconds_between(checkpoint, sample)
    return _amount_lost(checkpoint, sample, signal) * STEADY_RATIO < expected


def _find_sample_before(
    samples: Sequence[DiskSample], end: DiskSample, seconds: float
) -> DiskSample:
    """Return the newest sample taken at least `seconds` before `end`, or else the oldest."""
    older = (sample for sample in reversed(samples) if _seconds_between(sample, end) >= seconds)
    return next(older, samples[0])


def _seconds_between(start: DiskSample, end: DiskSample) -> float:
    return elapsed_seconds(start.moment, end.moment)


def _changes(start: DiskSample, end: DiskSample, signal: str) -> dict[Location, int]:
    """Return the change in usage of each location that both scans measured.

    A scan that lists no deleted files has found none.
    """
    before = start.held.get(signal, {})
    after = end.held.get(signal, {})
    return {
        location: after.get(location, 0) - before.get(location, 0)
        for location in before | after
        if location.deleted or (location in before and location in after)
    }


def _growth_by_part(start: DiskSample, end: DiskSample, signal: str) -> dict[DiskPart, int]:
    """Return how much a pod's writable layers, logs and volumes grew between two disk scans.

    Shared volumes count only as far as the pod's own writes exceed its growth elsewhere, so that a
    reader is not blamed for the writes of another workload or a host process.
    """
    grown = dict.fromkeys(DiskPart, 0)
    shared = 0
    for location, change in _changes(start, end, signal).items():
        if location.shared:
            shared += change
        else:
            grown[location.part] += change

    if start.written_bytes is not None and end.written_bytes is not None:
        unit = BYTES_PER_INODE if resource_of(signal) is Resource.INODES else 1
        written = (end.written_bytes - start.written_bytes) // unit
        elsewhere = max(0, grown[DiskPart.ROOT] + grown[DiskPart.LOCAL_VOLUMES])
        grown[DiskPart.LOCAL_VOLUMES] += max(0, min(shared, written - elsewhere))
    return grown


def _total_growth(start: DiskSample, end: DiskSample, signal: str) -> int:
    return sum(_growth_by_part(start, end, signal).values())


def _growth_rate(start: DiskSample, end: DiskSample, signal: str) -> float:
    seconds = _seconds_between(start, end)
    return _total_growth(start, end, signal) / seconds if seconds > 0 else 0.0


def _amount_lost(start: DiskSample | Reading, end: DiskSample | Reading, signal: str) -> Number:
    reclaimed = end.freed.get(signal, 0) - start.freed.get(signal, 0)
    return start.available[signal] - end.available[signal] + reclaimed


def _recently_exited(
    before: GrowthTracker, listed: Collection[str], moment: Moment
) -> dict[str, GrowthWindow]:
    """Return the disk usage samples of pods that recently disappeared from the pod list."""
    return {
        uid: track
        for uid, track in (*before.ended.items(), *before.tracks.items())
        if track.pod.uid not in listed
        and elapsed_seconds(track.last.moment, moment) < EXITED_RETENTION_SECONDS
    }


def _compute_loss(tracker: GrowthTracker, signal: str) -> Iterator[DiskDecline]:
    """Yield a file system's drop in free space with the pods that wrote to it, given two scans.

    If the fastest writer is the main cause, its window is used. With a longer window, what a new
    pod wrote before its first scan would appear unattributed.
    """
    present = _list_growth(tracker, tracker.tracks, signal)
    ended = _list_growth(tracker, tracker.ended, signal)
    if not present and not ended:
        return

    longest = max(present or ended, key=lambda growth: growth.seconds)
    fastest = max(present, key=lambda growth: growth.per_second, default=longest)
    basis = fastest if fastest.lost > 0 and is_main_cause(fastest) else longest

    growing = list(_fit_peaks(growth for growth in (*present, *ended) if growth.grown > 0))
    attributed = sum(min(one.grown, round(one.per_second * basis.seconds)) for one in growing)
    yield DiskDecline(
        signal=signal,
        lost=basis.lost,
        seconds=basis.seconds,
        unattributed=max(0, basis.lost - attributed),
        growing=tuple(sorted(growing, key=lambda growth: -growth.per_second)),
    )


def _list_growth(
    tracker: GrowthTracker, tracks: Mapping[str, GrowthWindow], signal: str
) -> list[DiskGrowth]:
    """Return each pod's growth: that of its regular scans, or of a large volume that is faster."""
    found: dict[str, DiskGrowth] = {}
    for key, track in tracks.items():
        growth = _compute_growth(track, signal)
        if growth is not None and key != track.pod.uid:
            growth = _update_sparse_growth(growth, track, tracker.readings, signal)

        known = found.get(track.pod.uid)
        if growth is not None and (known is None or growth.per_second > known.per_second):
            found[track.pod.uid] = growth
    return list(found.values())


def _update_sparse_growth(
    growth: DiskGrowth, track: GrowthWindow, readings: Sequence[Reading], signal: str
) -> DiskGrowth | None:
    """Limit a large volume's growth to the disk's present decline; None once it is outdated.

    Its last two measurements can be an hour apart, and the writes between them long over.
    """
    first, last = readings[0], readings[-1]
    seconds = elapsed_seconds(first.moment, last.moment)
    is_outdated = elapsed_seconds(track.last.moment, last.moment) > SCAN_AGE_SECONDS_MAX
    if is_outdated or seconds <= 0 or signal not in first.available.keys() & last.available:
        return None

    decline = _amount_lost(first, last, signal) / seconds
    return structs.replace(
        growth,
        left=last.available[signal],
        latest_per_second=min(growth.latest_per_second, decline),
        latest_lost_per_second=decline,
    )


def _fit_peaks(growing: Iterable[DiskGrowth]) -> Iterator[DiskGrowth]:
    """Clear `until_peak` of the pods with the farthest peaks, until the others fit together.

    A pod may also pass its peak, so what it writes until it is then stopped has to fit as well.
    """
    needed = 0
    for growth in sorted(growing, key=lambda growth: growth.until_peak or 0):
        needed += growth.until_peak or 0
        margin = PEAK_MARGIN_SCANS * growth.latest_seconds * max(0.0, growth.latest_per_second)
        yield growth if needed + margin < growth.left else structs.replace(growth, until_peak=None)


def _compute_growth(track: GrowthWindow, signal: str) -> DiskGrowth | None:
    last = track.last
    if not last.held.get(signal):
        return None

    samples = [sample for sample in track.samples if sample.held.get(signal)]
    since = _find_sample_before(samples, last, WINDOW_SECONDS)
    previous = _find_sample_before(samples, last, INTERVAL_SECONDS_MIN)
    seconds = _seconds_between(since, last)
    latest_seconds = _seconds_between(previous, last)
    if min(seconds, latest_seconds) <= 0:
        return None

    parts = _growth_by_part(since, last, signal)
    changes = _changes(since, last, signal)
    grown = sum(parts.values())
    latest_rate = _growth_rate(previous, last, signal)
    is_still_writing = latest_rate * STEADY_RATIO >= grown / seconds
    trend = track.trends.get(signal, PeakComparison())
    deleted = sum(change for location, change in changes.items() if location.deleted)

    return DiskGrowth(
        pod=track.pod,
        grown=grown,
        logs=parts[DiskPart.LOGS],
        volumes=parts[DiskPart.LOCAL_VOLUMES] - deleted,
        deleted=deleted,
        seconds=seconds,
        per_second=grown / seconds,
        lost=_amount_lost(since, last, signal),
        left=last.left[signal],
        sustained=trend.sustained if is_still_writing else 0,
        until_peak=trend.until_peak,
        latest_seconds=latest_seconds,
        latest_per_second=latest_rate,
        latest_lost_per_second=_amount_lost(previous, last, signal) / latest_seconds,
    )
