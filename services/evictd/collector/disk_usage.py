"""Schedule and run scans of each workload's disk usage.

Scans are slow, so they run in the background with a time limit and a small share of one core. They
run more often while a file system is filling up, when the evictor needs to know which workload is
growing.

If a writable layer cannot be read, its size is requested from the container engine. The engine
walks the layer for each query, so queries run one at a time and count toward the scan's time
budget. Engines report bytes only, not inodes.
"""

import time
from collections.abc import Callable, Mapping, Sequence
from datetime import datetime
from pathlib import Path

from msgspec import Struct, structs

from evictd.collector.sources import disk
from evictd.collector.sources.disk import DiskUsage, FileSystem
from evictd.collector.volume_usage import VolumeScanner
from evictd.core.errors import PeerError
from evictd.infra.clock import Clock
from evictd.runtimes import LayerMeter, Runtime, Workload
from evictd_schemas import FileSystemStatistics

SCAN_INTERVAL_SECONDS = 60.0
"""The normal interval between disk usage scans, the same as the kubelet's."""
CORE_SHARE = 0.05
"""The fraction of one CPU core that disk usage scans may use, enforced by pausing between scans."""
SCAN_SECONDS_MAX = 2.0
"""Time limit for one disk usage scan. Workloads that it did not reach go first in the next."""
RESCAN_CAPACITY_FRACTION = 0.001
"""Scan early if free space or inodes fell by this fraction of capacity since the last scan."""

RETRY_STEP_SECONDS = 120.0
"""Delay added to the next layer size query by each consecutive failure after the first."""
RETRY_SECONDS_MAX = 600.0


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
        self._volumes = VolumeScanner(root, proc, seconds)
        self._root = root
        self._pause_seconds = interval_seconds / 2
        self._seconds = seconds
        self._usage: dict[str, DiskUsage] = {}
        self._is_complete = True
        self._started_seconds: float | None = None
        self._filesystems: dict[str, FileSystem] = {}

    def start_if_due(
        self,
        now_seconds: float,
        last_duration_seconds: float,
        filesystems: Mapping[str, FileSystem],
    ) -> bool:
        """Return whether a scan is due and, if so, record it as started."""
        started = self._started_seconds
        if started is not None:
            elapsed = now_seconds - started
            is_urgent = not self._is_complete or self._is_filling_up(filesystems)
            pause = self._pause_seconds if is_urgent else SCAN_INTERVAL_SECONDS
            if elapsed < max(pause, last_duration_seconds / CORE_SHARE):
                return False
        self._started_seconds = now_seconds
        self._filesystems = dict(filesystems)
        return True

    def scan(
        self,
        workloads: Sequence[Workload],
        time: datetime,
        devices: Mapping[str, str] | None = None,
    ) -> dict[str, DiskUsage]:
        """Measure workloads, least recently measured first, until the time limit. Blocking.

        Workloads that are not reached keep their previous result. Volumes are measured if they are
        on one of the `devices`, which are keyed by file system name.
        """
        self._volumes.begin_scan(workloads, devices or {})
        uids = {workload.pod.uid for workload in workloads}
        self._usage = {uid: usage for uid, usage in self._usage.items() if uid in uids}
        positions = {uid: index for index, uid in enumerate(self._usage)}
        waiting = sorted(workloads, key=lambda workload: positions.get(workload.pod.uid, -1))
        end_seconds = self._seconds() + SCAN_SECONDS_MAX
        for index, workload in enumerate(waiting):
            if index and self._seconds() >= end_seconds:
                self._is_complete = False
                return dict(self._usage)
            result = disk.measure(workload, time, self._root)
            result = self._volumes.add_volumes(result, workload, time)
            self._usage.pop(workload.pod.uid, None)
            if result is not None:
                self._usage[workload.pod.uid] = result
        self._is_complete = True
        return dict(self._usage)

    def mark_unfinished(self) -> None:
        """Mark the scan as incomplete, so the next starts as soon as its CPU budget allows."""
        self._is_complete = False

    def _is_filling_up(self, filesystems: Mapping[str, FileSystem]) -> bool:
        return any(
            _has_dropped(before.available_bytes, now.available_bytes, now.capacity_bytes)
            or _has_dropped(before.inodes_free, now.inodes_free, now.inodes)
            for name, now in filesystems.items()
            if (before := self._filesystems.get(name)) is not None
        )


def _has_dropped(before: int, now: int, capacity: int) -> bool:
    return before - now > capacity * RESCAN_CAPACITY_FRACTION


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
    if workload.whereabouts.writable_layer is None:
        return True
    return usage is not None and usage.layer is None


def _combine(usage: DiskUsage, query: _Query) -> DiskUsage:
    local_error = usage.layer_error or "the storage driver exposes no layer directory"
    if query.size is not None:
        return structs.replace(usage, layer=query.size, layer_error=local_error)
    if query.error is not None:
        return structs.replace(usage, layer_error=f"{local_error}, and {query.error}")
    return structs.replace(usage, layer_error=None)  # not queried yet, or removed meanwhile
