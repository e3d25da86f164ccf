"""Measure the writable volumes and bind mounts of workloads, as part of a disk usage scan.

Only mounts on a monitored file system are read, and a walk never enters another mount, so a hung
network share cannot block the scan. Each directory is walked once per scan, however many workloads
mount it. A volume on an idle data disk keeps its last size.

A data disk is a file system other than nodefs, imagefs and containerfs. While it is idle, a walk
would wake it. A volume's peers are the other workloads that can write to it.
"""

from collections.abc import Callable, Sequence
from datetime import datetime
from pathlib import Path

from msgspec import Struct

from evictd.core import structs
from evictd.runtimes import Workload
from evictd.workers.collector.sources import disk_write_estimate
from evictd.workers.collector.sources.disk import DiskUsage
from evictd.workers.collector.sources.host_paths import HostPaths, Location
from evictd.workers.collector.tree_sizes import NoSize, TreeResult, TreeSize, TreeSizes
from evictd_schemas import VolumeStatistics

VOLUMES_MAX = 32
"""Number of volumes measured per workload."""
WALK_SECONDS_MAX = 1.0
"""Time limit for one volume. A workload's remaining volumes are skipped after twice as long."""


class _Volume(Struct, frozen=True, kw_only=True):
    """A mount on a monitored file system."""

    name: str
    location: Location
    is_bind: bool


class _WriteCounter(Struct, frozen=True, kw_only=True):
    statistics: disk_write_estimate.WriteStatistics
    read_seconds: float
    total_bytes: int


class VolumeScanner:
    """Adds volumes to the disk usage of workloads."""

    def __init__(self, trees: TreeSizes, seconds: Callable[[], float], proc: Path) -> None:
        self._proc = proc
        self._trees = trees
        self._seconds = seconds
        self._host = HostPaths(Path("/"), {}, {})
        self._volumes: dict[str, list[_Volume]] = {}
        self._results: dict[Path, TreeResult] = {}
        self._counters: dict[str, _WriteCounter] = {}

    def begin_scan(self, workloads: Sequence[Workload], host: HostPaths) -> None:
        """Resolve the host path of each workload's volumes before a disk usage scan. Blocking."""
        self._host = host
        self._volumes = {
            item.pod.uid: self._locate(item) for item in workloads if item.paths.mounts
        }
        self._results = {}
        self._counters = {uid: item for uid, item in self._counters.items() if uid in self._volumes}

    def add_volumes(
        self, usage: DiskUsage | None, workload: Workload, time: datetime
    ) -> DiskUsage | None:
        """Measure a workload's volumes and return its disk `usage` with their sizes.

        Slow and blocking.
        """
        uid = workload.pod.uid
        volumes = self._volumes.get(uid)
        if not volumes:
            return usage

        # The growth of a shared volume may come from another writer, so count this one's writes.
        with_peers = {volume for volume in volumes if self._has_peers(uid, volume)}
        shared = {volume for volume in volumes if volume.is_bind} | with_peers
        written_bytes = self._count_writes(
            workload, is_shared=bool(shared), has_peers=bool(with_peers)
        )

        end_seconds = self._seconds() + 2 * WALK_SECONDS_MAX
        measured: list[VolumeStatistics] = []
        error = None
        for volume in volumes:
            if len(measured) >= VOLUMES_MAX or self._seconds() >= end_seconds:
                error = (
                    f"{volume.name} was not reached within the scan's limits "
                    "on time and volume count"
                )
                break
            result = self._measure(volume.location, time)
            if isinstance(result, TreeSize):
                entry = result.describe_volume(volume.name, volume.location.file_system)
                measured.append(structs.replace(entry, shared=volume in shared))
            elif result is not NoSize.ASLEEP:
                error = f"{volume.name} {result}"

        return structs.replace(
            usage or DiskUsage(),
            volumes=tuple(measured),
            volumes_error=error,
            written_bytes=written_bytes,
        )

    def _measure(self, location: Location, time: datetime) -> TreeResult:
        """Return a directory's size, walking it at most once per scan."""
        path = location.path
        if path not in self._results:
            self._results[path] = (
                self._trees.reuse_last_size(path, time)
                if location.file_system in self._host.idle
                else self._trees.measure(path, time, self._host.mounts, WALK_SECONDS_MAX)
            )
        return self._results[path]

    def _locate(self, workload: Workload) -> list[_Volume]:
        """Return the workload's volumes, except those inside another of its volumes."""
        volumes = [
            _Volume(
                name=mount.destination + nested,
                location=location,
                # A volume that is a mount point may be a host directory under another name.
                is_bind=mount.is_bind or str(location.path) in self._host.mounts,
            )
            for mount in workload.paths.mounts
            for nested in ("", *self._host.list_nested_disks(mount.source))
            if (location := self._host.locate(mount.source + nested)) is not None
        ]

        outermost: list[_Volume] = []
        for volume in sorted(volumes, key=lambda volume: (volume.location.path, volume.name)):
            if not any(outer.location.contains(volume.location) for outer in outermost):
                outermost.append(volume)
        return outermost

    def _has_peers(self, uid: str, volume: _Volume) -> bool:
        """Return whether another workload can write to any part of the volume."""
        return any(
            volume.location.contains(other.location) or other.location.contains(volume.location)
            for other_uid, others in self._volumes.items()
            if other_uid != uid
            for other in others
        )

    def _count_writes(self, workload: Workload, *, is_shared: bool, has_peers: bool) -> int | None:
        """Return the bytes that the workload has written since its first scan, if known."""
        statistics = disk_write_estimate.read_statistics(
            workload.paths, self._proc if is_shared else None
        )
        if statistics is None:
            return None

        now = self._seconds()
        total = 0
        if (last := self._counters.get(workload.pod.uid)) is not None:
            total = last.total_bytes + disk_write_estimate.estimate_written(
                last.statistics, statistics, now - last.read_seconds, has_peers=has_peers
            )
        self._counters[workload.pod.uid] = _WriteCounter(
            statistics=statistics, read_seconds=now, total_bytes=total
        )
        return total
