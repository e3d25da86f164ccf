"""Schedule and run scans of each workload's disk usage.

Scans are slow, so they run in the background with a time limit and a small share of one core. They
run more often while a file system's usage is changing, when the evictor needs to know which
workload is growing. `tree_sizes` takes over the layers and volumes that are too large for a scan.

If a writable layer cannot be read, its size is requested from the container engine. The engine
walks the layer for each query, so queries run one at a time and count toward the scan's time
budget. Engines report bytes only, not inodes.

A data disk is a further file system that containers write to. One that is idle is not walked, so
that it can sleep.
"""

import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from datetime import datetime
from functools import partial
from pathlib import Path

from msgspec import Struct

from evictd.core import structs
from evictd.core.errors import PeerError
from evictd.core.signals.data_disks import mount_point_of
from evictd.core.signals.filesystems import CONTAINERFS
from evictd.runtimes import LayerMeter, Runtime, Workload
from evictd.system.clock import Clock
from evictd.workers.collector.disk_activity import DiskActivity
from evictd.workers.collector.sources import disk
from evictd.workers.collector.sources.deleted_files import (
    DeletedFile,
    assign_to_holders,
    find_deleted_files,
)
from evictd.workers.collector.sources.disk import DiskUsage, FileSystem
from evictd.workers.collector.sources.host_paths import HostPaths
from evictd.workers.collector.sources.kernel_files import read_mounts
from evictd.workers.collector.tree_sizes import ENTRIES_MAX, NoSize, TreeSize, TreeSizes
from evictd.workers.collector.volume_usage import VolumeScanner
from evictd_schemas import FileSystemStatistics, VolumeStatistics

SCAN_INTERVAL_SECONDS = 60.0
"""The normal interval between disk usage scans, the same as the kubelet's."""
CORE_SHARE = 0.05
"""The fraction of one CPU core that disk usage scans may use, enforced by pausing between scans."""
SCAN_SECONDS_MAX = 2.0
"""Time limit for one disk usage scan. Workloads that it did not reach go first in the next."""
RESCAN_CAPACITY_FRACTION = 0.001
"""Scan early if free space or inodes changed by this fraction of capacity since the last scan."""
RESCAN_BYTES_MAX = 32 << 20
"""On a large disk this much is enough, so that a log flood shows within two samples."""
RESCAN_INODES_MAX = 8_192

LAYER_ERRORS = {
    NoSize.DENIED: "no permission to read the layer directory",
    NoSize.UNREADABLE: "cannot read the layer directory (check sources.rootPath)",
    NoSize.PENDING: f"the layer has over {ENTRIES_MAX} entries",
}
LARGE_LAYER_NAME = "/"
DELETED_FILES_NAME = "deleted files"

RETRY_STEP_SECONDS = 120.0
"""Delay added to the next layer size query by each consecutive failure after the first."""
RETRY_SECONDS_MAX = 600.0


class Scan(Struct, frozen=True, kw_only=True):
    """A finished disk usage scan, with the `file_systems` by name as they were at its start.

    `usage` is keyed by UID. `hidden` has the UIDs of workloads whose open files may not be read.
    """

    time: datetime
    host: HostPaths
    file_systems: Mapping[str, FileSystem]
    workloads: Sequence[Workload]
    usage: Mapping[str, DiskUsage]
    deleted: Sequence[DeletedFile] = ()
    hidden: frozenset[str] = frozenset()


class DiskScanner:
    """Decides when to scan workload disk usage, and runs the scans.

    `interval_seconds` is the normal sampling interval. Scans are at least half of it apart, which
    allows one per sample despite timer jitter.
    """

    def __init__(
        self,
        interval_seconds: float,
        seconds: Callable[[], float] = time.monotonic,
        root: Path = Path("/"),
        proc: Path = Path("/proc"),
    ) -> None:
        self.trees = TreeSizes(seconds, partial(read_mounts, proc))
        self._activity = DiskActivity()
        self._volumes = VolumeScanner(self.trees, seconds, proc)
        self._host = HostPaths(root, {}, {})
        self._proc = proc
        self._pause_seconds = interval_seconds / 2
        self._seconds = seconds

        self._usage: dict[str, DiskUsage] = {}
        self._open_files: dict[str, list[DeletedFile] | None] = {}
        """By UID, least recently scanned first. None means that the files may not be read."""
        self._deleted: list[DeletedFile] = []

        # Whether the last scan reached every workload, and what it started from.
        self._is_complete = True
        self._started_seconds: float | None = None
        self._filesystems: dict[str, FileSystem] = {}
        self._uids: frozenset[str] = frozenset()

    def start_if_due(
        self,
        now_seconds: float,
        last_duration_seconds: float,
        filesystems: Mapping[str, FileSystem],
        uids: frozenset[str] = frozenset(),
    ) -> bool:
        """Return whether a scan is due and, if so, record it as started.

        `uids` are the running workloads whose exit brings the next scan forward.
        """
        started = self._started_seconds
        has_first_workloads = bool(uids) and not self._uids
        if started is not None and not has_first_workloads:
            is_urgent = self._is_last_scan_outdated(filesystems, uids)
            pause = self._pause_seconds if is_urgent else SCAN_INTERVAL_SECONDS
            if now_seconds - started < max(pause, last_duration_seconds / CORE_SHARE):
                return False

        self._started_seconds = now_seconds
        self._filesystems = dict(filesystems)
        self._uids = uids
        return True

    def _is_last_scan_outdated(
        self, filesystems: Mapping[str, FileSystem], uids: frozenset[str]
    ) -> bool:
        has_exit = bool(self._uids - uids)
        return (
            not self._is_complete
            or has_exit
            or self._filesystems.keys() != filesystems.keys()
            or has_changed(self._filesystems, filesystems)
        )

    def scan(
        self,
        workloads: Sequence[Workload],
        time: datetime,
        devices: Mapping[str, str] | None = None,
        enforced: frozenset[str] = frozenset(),
    ) -> dict[str, DiskUsage]:
        """Measure workloads, least recently measured first, until the time limit. Blocking.

        Workloads that are not reached keep their previous result. Volumes and deleted files are
        measured if they are on one of the `devices`, which are keyed by file system name, or on a
        data disk that `start_if_due` was given. The `enforced` mount points have a threshold.
        """
        self._begin_scan(workloads, devices or {}, enforced)

        # `_open_files` is in the order of scanning. A workload that was never scanned goes first.
        positions = {uid: index for index, uid in enumerate(self._open_files)}
        waiting = sorted(workloads, key=lambda workload: positions.get(workload.pod.uid, -1))
        end_seconds = self._seconds() + SCAN_SECONDS_MAX
        earlier = dict(self._usage)
        reached: list[str] = []
        for workload in waiting:
            if reached and self._seconds() >= end_seconds:
                break
            self._scan_workload(workload, time)
            reached.append(workload.pod.uid)

        self._is_complete = len(reached) == len(waiting)
        self._add_deleted_files(reached, earlier, time)
        return dict(self._usage)

    def _begin_scan(
        self, workloads: Sequence[Workload], devices: Mapping[str, str], enforced: frozenset[str]
    ) -> None:
        """Decide which disks may be walked, and forget the workloads that have exited."""
        mounts = read_mounts(self._proc) if devices else {}
        disks = {name: one for name, one in self._filesystems.items() if mount_point_of(name)}
        idle = self._activity.find_idle(disks, self._seconds(), enforced)
        devices = {**devices, **{name: one.device for name, one in disks.items()}}

        self._host = HostPaths(self._host.root, mounts, devices, idle)
        self._volumes.begin_scan(workloads, self._host)
        self.trees.begin_scan(mounts, {devices[name] for name in idle})
        self.trees.drop_unused()

        uids = {workload.pod.uid for workload in workloads}
        self._usage = {uid: usage for uid, usage in self._usage.items() if uid in uids}
        self._open_files = {uid: files for uid, files in self._open_files.items() if uid in uids}

    def _scan_workload(self, workload: Workload, time: datetime) -> None:
        """Measure one workload, and move it to the end of the queue."""
        uid = workload.pod.uid
        usage = self._volumes.add_volumes(self._measure(workload, time), workload, time)
        self._usage.pop(uid, None)
        if usage is not None:
            self._usage[uid] = usage

        self._open_files.pop(uid, None)
        self._open_files[uid] = find_deleted_files(workload, self._proc, self._host)

    def summarize(
        self, workloads: Sequence[Workload], time: datetime, usage: Mapping[str, DiskUsage]
    ) -> Scan:
        """Return the last scan, given its arguments and its completed result."""
        return Scan(
            time=time,
            host=self._host,
            file_systems=self._filesystems,
            workloads=workloads,
            usage=usage,
            deleted=self._deleted,
            hidden=frozenset(uid for uid, files in self._open_files.items() if files is None),
        )

    def mark_unfinished(self) -> None:
        """Mark the scan as incomplete, so the next starts as soon as its CPU budget allows."""
        self._is_complete = False

    def _measure(self, workload: Workload, time: datetime) -> DiskUsage | None:
        """Scan a workload's layer and logs; return None if it has neither."""
        paths = workload.paths
        if paths.writable_layer is None and paths.log_file is None:
            return None

        usage = DiskUsage()
        if paths.writable_layer is not None:
            usage = self._measure_layer(paths.writable_layer, time)
        if paths.log_file is None:
            return usage
        logs = disk.measure_logs(disk.join_host_path(self._host.root, paths.log_file), time)
        error = "cannot read the log file (check sources.rootPath)" if logs is None else None
        return structs.replace(usage, logs=logs, logs_error=error)

    def _measure_layer(self, directory: str, time: datetime) -> DiskUsage:
        path = disk.join_host_path(self._host.root, directory)
        size = self.trees.measure(path, time)
        if isinstance(size, TreeSize) and not path.is_dir():
            size = NoSize.UNREADABLE
        if isinstance(size, NoSize):
            return DiskUsage(layer_error=LAYER_ERRORS[size])

        if not size.infrequent:
            return DiskUsage(
                layer=FileSystemStatistics(
                    time=time, used_bytes=size.used_bytes, inodes_used=size.inodes_used
                )
            )

        # The layer is too large for a scan, so its size comes from a background walk.
        location = self._host.locate(directory)
        large_layer = size.describe_volume(
            LARGE_LAYER_NAME, CONTAINERFS if location is None else location.file_system
        )
        return DiskUsage(layer_error=LAYER_ERRORS[NoSize.PENDING], large_layer=large_layer)

    def _add_deleted_files(
        self, uids: Iterable[str], earlier: Mapping[str, DiskUsage], time: datetime
    ) -> None:
        """Add the deleted but open files to the usage of the workloads that can write to them.

        An entry stays at zero after its files are closed, so that a later file shows as growth.
        """
        self._deleted = assign_to_holders(*(files or ()) for files in self._open_files.values())

        # The sizes of the files, by UID and file system.
        held: dict[str, dict[str | None, list[int]]] = {
            uid: {entry.file_system: [] for entry in earlier.get(uid, DiskUsage()).deleted}
            for uid in uids
        }
        for file in self._deleted:
            if file.is_writable and file.uid in held:
                held[file.uid].setdefault(file.file_system, []).append(file.used_bytes)

        for uid, file_systems in held.items():
            entries = tuple(
                VolumeStatistics(
                    name=DELETED_FILES_NAME,
                    used_bytes=sum(sizes),
                    inodes_used=len(sizes),
                    time=time,
                    file_system=file_system,
                    deleted=True,
                )
                for file_system, sizes in file_systems.items()
            )
            if entries:
                self._usage[uid] = structs.replace(
                    self._usage.get(uid, DiskUsage()), deleted=entries
                )


def has_changed(before: Mapping[str, FileSystem], now: Mapping[str, FileSystem]) -> bool:
    """Return whether a file system's free space or inodes differ by enough to measure again."""
    return any(_differs(before[name], now[name]) for name in before.keys() & now.keys())


def _differs(before: FileSystem, now: FileSystem) -> bool:
    space = min(now.capacity_bytes * RESCAN_CAPACITY_FRACTION, RESCAN_BYTES_MAX)
    inodes = min(now.inodes * RESCAN_CAPACITY_FRACTION, RESCAN_INODES_MAX)
    return abs(before.available_bytes - now.available_bytes) > space or (
        bool(now.inodes) and abs(before.inodes_free - now.inodes_free) > inodes
    )


class _Query(Struct, frozen=True, kw_only=True):
    """The outcome of asking the engine for a writable layer's size, and when to ask again."""

    size: FileSystemStatistics | None = None
    error: str | None = None
    failures: int = 0
    due_boot_seconds: float = 0.0


class LayerSizes:
    """Asks container engines for the sizes of writable layers that cannot be read from disk."""

    def __init__(self, runtimes: Sequence[Runtime], clock: Clock) -> None:
        self._runtimes = tuple(runtimes)
        self._clock = clock
        self._queries: dict[str, _Query] = {}
        self.has_backlog = False
        """True if the last scan ran out of time before it had queried every layer."""

    async def fill_in(
        self, workloads: Sequence[Workload], scanned: Mapping[str, DiskUsage]
    ) -> dict[str, DiskUsage]:
        """Return the `scanned` usage plus the engine's sizes for unreadable writable layers.

        The sizes that were queried longest ago are refreshed first.
        """
        meters = {
            runtime.name: runtime for runtime in self._runtimes if isinstance(runtime, LayerMeter)
        }
        missing = {
            item.pod.uid: item
            for item in workloads
            if item.pod.runtime in meters and _is_layer_missing(item, scanned.get(item.pod.uid))
        }
        self._queries = {uid: self._queries.get(uid, _Query()) for uid in missing}

        start = self._clock.now().boot_seconds
        self.has_backlog = False
        for uid, last in sorted(self._queries.items(), key=lambda item: item[1].due_boot_seconds):
            if last.due_boot_seconds > start:
                break
            if self._clock.now().boot_seconds - start >= SCAN_SECONDS_MAX:
                self.has_backlog = True
                break
            workload = missing[uid]
            self._queries[uid] = await self._query(meters[workload.pod.runtime], workload, last)

        filled = {
            uid: _combine(scanned.get(uid, DiskUsage()), query)
            for uid, query in self._queries.items()
        }
        return {**scanned, **filled}

    async def _query(self, meter: LayerMeter, workload: Workload, last: _Query) -> _Query:
        now = self._clock.now()
        try:
            used = await meter.measure_layer(workload.reference)
        except PeerError as error:
            delay = min(last.failures * RETRY_STEP_SECONDS, RETRY_SECONDS_MAX)
            due = now.boot_seconds + delay
            return _Query(error=str(error), failures=last.failures + 1, due_boot_seconds=due)
        size = None if used is None else FileSystemStatistics(time=now.utc, used_bytes=used)
        return _Query(size=size, due_boot_seconds=now.boot_seconds)


def _is_layer_missing(workload: Workload, usage: DiskUsage | None) -> bool:
    if workload.paths.writable_layer is None:
        return True
    return usage is not None and usage.layer is None


def _combine(usage: DiskUsage, query: _Query) -> DiskUsage:
    local_error = usage.layer_error or "the storage driver exposes no layer directory"
    if query.size is not None:
        return structs.replace(usage, layer=query.size, layer_error=local_error)
    if query.error is not None:
        return structs.replace(usage, layer_error=f"{local_error}, and {query.error}")
    return structs.replace(usage, layer_error=None)  # not queried yet, or removed meanwhile
