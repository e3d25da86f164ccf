"""Measure how fast each workload's writable layer, logs and volumes grow between disk usage scans.

Scans are slow and infrequent. Each result therefore carries its own timestamp, and the drop in free
space (the "loss") is measured between the same two samples as the workload's growth.
`peaks` relates that growth to earlier usage, and `forecast` decides which workloads to stop.
"""

from collections.abc import Collection, Iterable, Iterator, Sequence
from datetime import datetime

from msgspec import Struct, structs

from evictd.core.pods import local_volumes, pod_reference
from evictd.core.signals.filesystems import (
    CONTAINERFS_SIGNALS,
    IMAGEFS_SIGNALS,
    NODEFS,
    DiskPart,
    LayoutKind,
    layout_kind,
    parts_measured,
    signals_on_same_disk,
)
from evictd.core.signals.names import Resource, resource_of
from evictd.core.time import elapsed_seconds, has_rebooted
from evictd.core.usage_history import UsageHistory
from evictd.evictor.attribution.disk.peaks import STEADY_RATIO, Trend, measure_trend, record_usage
from evictd_schemas import (
    DiskDecline,
    DiskGrowth,
    FileSystemStatistics,
    Layout,
    Moment,
    Number,
    Observation,
    Pod,
    PodReference,
    StepOutcome,
    VolumeStatistics,
)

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

_WRITTEN = (DiskPart.ROOT, DiskPart.LOGS)


class Freed(Struct, frozen=True, kw_only=True):
    """The total disk bytes and inodes freed so far by cleanups such as image pruning."""

    bytes: int = 0
    inodes: int = 0

    def of(self, signal: str) -> int:
        """Return the freed amount in the signal's unit: inodes or bytes."""
        return self.inodes if resource_of(signal) is Resource.INODES else self.bytes


class Location(Struct, frozen=True):
    """A container's writable layer or log, or a volume. Others may write to a `shared` one."""

    part: DiskPart
    name: str
    shared: bool = False


class DiskSample(Struct, frozen=True, kw_only=True):
    """One pod's disk usage at one scan. The maps are keyed by signal.

    - `counted`: timestamp of the statistics, which identifies the scan.
    - `held`: usage of each location that could be measured.
    - `written_bytes`: the counter of the pod's own writes, if known.
    - `available`: what was free on the file system at that time.
    - `freed`: the total reclaimed up to that time.
    """

    moment: Moment
    counted: datetime
    held: dict[str, dict[Location, int]]
    written_bytes: int | None
    available: dict[str, Number]
    freed: Freed


class GrowthWindow(Struct, frozen=True, kw_only=True):
    """One pod's disk usage samples of about the last minute, oldest first.

    The maps hold its net growth since the first scan, by signal: `private` in its own locations,
    and `shared` its part of shared volumes. Measuring a further location does not change them.
    `checkpoint` is the last sample, with the free space of `CHECKPOINT_SECONDS` later.
    """

    pod: PodReference
    samples: tuple[DiskSample, ...]
    private: dict[str, int] = {}
    shared: dict[str, int] = {}
    trends: dict[str, Trend] = {}
    checkpoint: DiskSample | None = None

    @property
    def last(self) -> DiskSample:
        """The pod's newest disk usage sample."""
        return self.samples[-1]


class GrowthTracker(Struct, frozen=True, kw_only=True):
    """Disk usage samples of every measured pod, by UID.

    `tracks` holds the listed pods, `ended` the pods that disappeared recently enough for their
    writes to count, and `freed` the total reclaimed so far. `histories` has the long-term usage
    of the listed pods, by signal.
    """

    tracks: dict[str, GrowthWindow] = {}
    ended: dict[str, GrowthWindow] = {}
    freed: Freed = Freed()
    histories: dict[str, UsageHistory] = {}


def record_observation(
    tracker: GrowthTracker | None, observation: Observation, layout: Layout, moment: Moment
) -> GrowthTracker:
    """Add an observation's disk usage samples. Returns the same object if nothing changed."""
    before = tracker or GrowthTracker()
    if observation.pods is None:
        return before
    parts = {signal: _container_parts(layout, signal) for signal in _distinct_signals(layout)}
    available = {
        signal: observation.signals[name].available
        for signal in parts
        for name in reversed(signals_on_same_disk(layout, signal))
        if name in observation.signals
    }
    tracks: dict[str, GrowthWindow] = {}
    for pod in observation.pods:
        scan_time = _last_scan_time(pod, observation.time)
        if scan_time is None:
            continue
        track = before.tracks.get(pod.uid)
        if track is not None and has_rebooted(track.last.moment, moment):
            track = None
        if track is None or track.last.counted != scan_time:
            sample = DiskSample(
                moment=moment,
                counted=scan_time,
                held={
                    signal: _usage_by_location(pod, layout, signal, parts[signal])
                    for signal in available
                },
                written_bytes=None if pod.stats is None else pod.stats.written_bytes,
                available=available,
                freed=before.freed,
            )
            track = _add_sample(track, pod_reference(pod), sample)
        elif (
            track.checkpoint is None
            and elapsed_seconds(track.last.moment, moment) >= CHECKPOINT_SECONDS
        ):
            sample = structs.replace(
                track.last, moment=moment, available=available, freed=before.freed
            )
            track = structs.replace(track, checkpoint=sample)
        tracks[pod.uid] = track
    ended = _recently_exited(before, {pod.uid for pod in observation.pods}, moment)
    if tracker is not None and (tracks, ended) == (before.tracks, before.ended):
        return tracker
    return _update_trends(before, structs.replace(before, tracks=tracks, ended=ended), moment)


def _update_trends(before: GrowthTracker, after: GrowthTracker, moment: Moment) -> GrowthTracker:
    """Extend the usage histories, and assess the pods that a new scan found to be growing."""
    scanned = {
        uid: track
        for uid, track in after.tracks.items()
        if uid not in before.tracks or track.last is not before.tracks[uid].last
    }
    if not scanned:
        return after
    histories = {
        signal: record_usage(
            before.histories.get(signal),
            moment,
            {
                uid: track.private.get(signal, 0) + track.shared.get(signal, 0)
                for uid, track in after.tracks.items()
            },
        )
        for signal in {*before.histories, *next(iter(scanned.values())).last.held}
    }
    for uid, track in scanned.items():
        trends = {
            signal: measure_trend(
                histories[signal],
                uid,
                left,
                rate,
                has_paused=_has_paused(before.tracks[uid], track.last, signal),
            )
            for signal, left in track.last.available.items()
            if (rate := _growth_rate(track.samples[0], track.last, signal)) > 0
        }
        scanned[uid] = structs.replace(track, trends=trends)
    return structs.replace(after, tracks=after.tracks | scanned, histories=histories)


def record_reclaim(tracker: GrowthTracker, outcomes: Iterable[StepOutcome]) -> GrowthTracker:
    """Record reclaimed space, which would otherwise mask an equal drop in free space."""
    steps = tuple(outcomes)
    freed = Freed(
        bytes=tracker.freed.bytes + sum(step.freed_bytes for step in steps),
        inodes=tracker.freed.inodes + sum(step.freed_inodes for step in steps),
    )
    return structs.replace(tracker, freed=freed)


def compute_losses(tracker: GrowthTracker, layout: Layout) -> tuple[DiskDecline, ...]:
    """Return each file system's drop in free bytes and inodes.

    Empty until at least one pod has been scanned twice.
    """
    return tuple(
        decline
        for signal in _distinct_signals(layout)
        for decline in _compute_loss(tracker, signal)
    )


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
    private, shared = dict(track.private), dict(track.shared)
    for signal in sample.held:
        changes = _changes(track.last, sample, signal)
        own = sum(change for location, change in changes.items() if not location.shared)
        deleted = max(0, own - sum(changes.values()))
        written = _total_growth(track.last, sample, signal) - own
        private[signal] = private.get(signal, 0) + own
        shared[signal] = max(0, shared.get(signal, 0) + written - deleted)
    samples = (*kept[kept.index(start) :], sample)
    return GrowthWindow(pod=pod, samples=samples, private=private, shared=shared)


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
    """Return the change in usage of each location that both scans measured."""
    before, after = start.held.get(signal, {}), end.held.get(signal, {})
    return {place: used - before[place] for place, used in after.items() if place in before}


def _growth_by_part(start: DiskSample, end: DiskSample, signal: str) -> dict[DiskPart, int]:
    """Return how much a pod's writable layers, logs and volumes grew between two disk scans.

    Shared volumes count only as far as the pod's own writes exceed its growth elsewhere, so that a
    reader is not blamed for the writes of another workload or a host process.
    """
    grown, shared = dict.fromkeys(DiskPart, 0), 0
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


def _amount_lost(start: DiskSample, end: DiskSample, signal: str) -> Number:
    reclaimed = end.freed.of(signal) - start.freed.of(signal)
    return start.available[signal] - end.available[signal] + reclaimed


def _recently_exited(
    before: GrowthTracker, listed: Collection[str], moment: Moment
) -> dict[str, GrowthWindow]:
    """Return the disk usage samples of pods that recently disappeared from the pod list."""
    return {
        uid: track
        for uid, track in (*before.ended.items(), *before.tracks.items())
        if uid not in listed
        and elapsed_seconds(track.last.moment, moment) < EXITED_RETENTION_SECONDS
    }


def _compute_loss(tracker: GrowthTracker, signal: str) -> Iterator[DiskDecline]:
    """Yield a file system's drop in free space with the pods that wrote to it, given two scans.

    If the fastest writer is the main cause, its window is used. With a longer window, what a new
    pod wrote before its first scan would appear unattributed.
    """
    present, ended = (
        [
            growth
            for track in tracks.values()
            if (growth := _compute_growth(track, signal)) is not None
        ]
        for tracks in (tracker.tracks, tracker.ended)
    )
    if not present and not ended:
        return
    longest = max(present or ended, key=lambda growth: growth.seconds)
    fastest = max(present, key=lambda growth: growth.per_second, default=longest)
    basis = fastest if fastest.lost > 0 and is_main_cause(fastest) else longest
    growing = list(_fit_peaks(growth for growth in (*present, *ended) if growth.grown > 0))
    known = sum(min(one.grown, round(one.per_second * basis.seconds)) for one in growing)
    yield DiskDecline(
        signal=signal,
        lost=basis.lost,
        seconds=basis.seconds,
        unattributed=max(0, basis.lost - known),
        growing=tuple(sorted(growing, key=lambda growth: -growth.per_second)),
    )


def _fit_peaks(growing: Iterable[DiskGrowth]) -> Iterator[DiskGrowth]:
    """Clear `until_peak` of the pods with the farthest peaks, until the others fit together."""
    needed = 0
    for growth in sorted(growing, key=lambda growth: growth.until_peak or 0):
        needed += growth.until_peak or 0
        yield growth if needed < growth.left else structs.replace(growth, until_peak=None)


def _compute_growth(track: GrowthWindow, signal: str) -> DiskGrowth | None:
    last = track.last
    if not last.held.get(signal):
        return None
    samples = [sample for sample in track.samples if sample.held.get(signal)]
    since = _find_sample_before(samples, last, WINDOW_SECONDS)
    previous = _find_sample_before(samples, last, INTERVAL_SECONDS_MIN)
    seconds, latest_seconds = _seconds_between(since, last), _seconds_between(previous, last)
    if min(seconds, latest_seconds) <= 0:
        return None
    parts = _growth_by_part(since, last, signal)
    grown, latest_rate = sum(parts.values()), _growth_rate(previous, last, signal)
    is_still_writing = latest_rate * STEADY_RATIO >= grown / seconds
    trend = track.trends.get(signal, Trend())
    return DiskGrowth(
        pod=track.pod,
        grown=grown,
        logs=parts[DiskPart.LOGS],
        volumes=parts[DiskPart.LOCAL_VOLUMES],
        seconds=seconds,
        per_second=grown / seconds,
        lost=_amount_lost(since, last, signal),
        left=last.available[signal],
        sustained=trend.sustained if is_still_writing else 0,
        until_peak=trend.until_peak,
        latest_seconds=latest_seconds,
        latest_per_second=latest_rate,
        latest_lost_per_second=_amount_lost(previous, last, signal) / latest_seconds,
    )


def _distinct_signals(layout: Layout) -> list[str]:
    """Return one free-space and one free-inodes signal per physical file system."""
    signals = parts_measured(layout)
    return [signal for signal in signals if signal == signals_on_same_disk(layout, signal)[0]]


def _container_parts(layout: Layout, signal: str) -> Collection[DiskPart]:
    """Return the container data (writable layer, logs) stored on the signal's file system.

    Container engines store logs beside the layers, whereas the kubelet's table puts them on nodefs.
    """
    if layout_kind(layout) is LayoutKind.DEDICATED_IMAGE_FS:
        return _WRITTEN if signal in IMAGEFS_SIGNALS + CONTAINERFS_SIGNALS else ()
    return [part for part in _WRITTEN if part in parts_measured(layout)[signal]]


def _disk_statistics(
    pod: Pod,
) -> Iterator[tuple[Location, FileSystemStatistics | VolumeStatistics]]:
    if pod.stats is None:
        return
    for container in pod.stats.containers:
        for part, usage in ((DiskPart.ROOT, container.rootfs), (DiskPart.LOGS, container.logs)):
            if usage is not None:
                yield Location(part, container.name), usage
    for volume in pod.stats.volume:
        if volume.file_system is not None or volume.name in local_volumes(pod):
            yield Location(DiskPart.LOCAL_VOLUMES, volume.name, volume.shared), volume


def _last_scan_time(pod: Pod, observed: datetime) -> datetime | None:
    """Return the time of the pod's newest disk statistics, or None if it is unmeasured."""
    times = [usage.time for _, usage in _disk_statistics(pod)]
    return max(filter(None, times), default=observed) if times else None


def _usage_by_location(
    pod: Pod, layout: Layout, signal: str, parts: Collection[DiskPart]
) -> dict[Location, int]:
    """Return the pod's known usage on the signal's file system, in the signal's unit."""
    file_systems = {name.partition(".")[0] for name in signals_on_same_disk(layout, signal)}
    held: dict[Location, int] = {}
    for location, usage in _disk_statistics(pod):
        is_on_disk = (
            (usage.file_system or NODEFS) in file_systems
            if isinstance(usage, VolumeStatistics)
            else location.part in parts
        )
        used = usage.inodes_used if resource_of(signal) is Resource.INODES else usage.used_bytes
        if is_on_disk and used is not None:
            held[location] = held.get(location, 0) + used
    return held
