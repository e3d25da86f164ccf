"""Measure the writable volumes and bind mounts of workloads, as part of a disk usage scan.

Only mounts on a monitored file system are read, and a walk never enters another mount, so a hung
network share cannot block the scan. Each directory is walked once per scan, however many workloads
mount it.
"""

import os
from collections.abc import Callable, Mapping, Sequence
from datetime import datetime
from pathlib import Path

from msgspec import Struct, structs

from evictd.collector.sources import disk, disk_write_estimate
from evictd.collector.sources.disk import DiskUsage
from evictd.collector.sources.mounts import Mount, find_mount, read_mounts
from evictd.core.backoff import doubled_seconds
from evictd.runtimes import Workload
from evictd_schemas import FileSystemStatistics, VolumeStatistics

VOLUMES_MAX = 32
"""Number of volumes measured per workload."""
WALK_SECONDS_MAX = 1.0
"""Time limit for one volume. A workload's remaining volumes are skipped after twice as long."""
RETRY_SECONDS_MIN = 60.0
"""Delay before a volume that was too large is walked again. It doubles with each attempt."""
RETRY_SECONDS_MAX = 3_600.0
SYMLINKS_MAX = 40
"""The kernel's limit on symbolic links in one path."""


class _Volume(Struct, frozen=True, kw_only=True):
    """A mount on a monitored file system. `path` is resolved and lies below the host's root."""

    name: str
    path: Path
    file_system: str
    is_bind: bool

    def contains(self, other: "_Volume") -> bool:
        return self.file_system == other.file_system and f"{other.path}/".startswith(
            str(self.path).rstrip("/") + "/"
        )


class _WriteCounter(Struct, frozen=True, kw_only=True):
    statistics: disk_write_estimate.WriteStatistics
    read_seconds: float
    total_bytes: int


class VolumeScanner:
    """Adds volumes to the disk usage of workloads. `root` is where the host's `/` is mounted."""

    def __init__(self, root: Path, proc: Path, seconds: Callable[[], float]) -> None:
        self._root = root
        self._proc = proc
        self._seconds = seconds
        self._mounts: Mapping[str, Mount] = {}
        self._file_systems: dict[str, str] = {}
        self._volumes: dict[str, list[_Volume]] = {}
        self._results: dict[Path, FileSystemStatistics | str] = {}
        self._retries: dict[Path, tuple[float, float]] = {}  # due time and delay
        self._counters: dict[str, _WriteCounter] = {}

    def begin_scan(self, workloads: Sequence[Workload], devices: Mapping[str, str]) -> None:
        """Resolve the host path of each workload's volumes before a disk usage scan. Blocking.

        `devices` maps each monitored file system, such as nodefs, to its device.
        """
        mounting = [workload for workload in workloads if workload.whereabouts.mounts]
        self._mounts = read_mounts(self._proc) if mounting else {}
        self._file_systems = {device: name for name, device in reversed(list(devices.items()))}
        self._volumes = {workload.pod.uid: self._locate(workload) for workload in mounting}
        paths = {volume.path for volumes in self._volumes.values() for volume in volumes}
        self._results = {}
        self._retries = {path: retry for path, retry in self._retries.items() if path in paths}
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
        with_peers = {volume for volume in volumes if self._has_peers(uid, volume)}
        written_bytes = self._count_writes(workload, has_peers=bool(with_peers))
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
            if volume.path not in self._results:
                self._results[volume.path] = self._measure(volume.path, time)
            result = self._results[volume.path]
            if isinstance(result, str):
                error = f"{volume.name} {result}"
                continue
            measured.append(
                VolumeStatistics(
                    name=volume.name,
                    used_bytes=result.used_bytes,
                    inodes_used=result.inodes_used,
                    time=time,
                    file_system=volume.file_system,
                    shared=volume.is_bind or volume in with_peers,
                )
            )
        return structs.replace(
            usage or DiskUsage(),
            volumes=tuple(measured),
            volumes_error=error,
            written_bytes=written_bytes,
        )

    def _locate(self, workload: Workload) -> list[_Volume]:
        """Return the workload's volumes, except those inside another of its volumes."""
        volumes = [
            _Volume(
                name=mount.destination,
                path=path,
                file_system=self._file_systems[device],
                # A volume that is a mount point may be a host directory under another name.
                is_bind=mount.is_bind or str(path) in self._mounts,
            )
            for mount in workload.whereabouts.mounts
            if (path := self._resolve(mount.source)) is not None
            and (device := self._find_device(path)) in self._file_systems
        ]
        outermost: list[_Volume] = []
        for volume in sorted(volumes, key=lambda volume: (volume.path, volume.name)):
            if not any(outer.contains(volume) for outer in outermost):
                outermost.append(volume)
        return outermost

    def _resolve(self, source: str) -> Path | None:
        """Follow a host path's symbolic links without leaving the host's root directory.

        Returns None for a link loop, or once the path leads to an unmonitored mount.
        """
        devices = {*self._file_systems, self._find_device(self._root)}
        path, remaining, links = self._root, source.split("/"), 0
        while remaining:
            target = os.path.normpath(path.joinpath(*remaining))
            if links > SYMLINKS_MAX or self._find_device(target) not in devices:
                return None
            name = remaining.pop(0)
            if name == "..":
                path = path if path == self._root else path.parent
                continue
            try:
                link = (path / name).readlink()
            except (OSError, ValueError):  # not a link; `_measure` reports any other error
                path /= name
                continue
            path = self._root if link.is_absolute() else path
            remaining, links = [*str(link).split("/"), *remaining], links + 1
        return path

    def _find_device(self, path: Path | str) -> str:
        mount = find_mount(self._mounts, path)
        return "" if mount is None else mount.device

    def _has_peers(self, uid: str, volume: _Volume) -> bool:
        """Return whether another workload can write to any part of the volume."""
        return any(
            volume.contains(other) or other.contains(volume)
            for other_uid, others in self._volumes.items()
            if other_uid != uid
            for other in others
        )

    def _measure(self, path: Path, time: datetime) -> FileSystemStatistics | str:
        """Return the usage of a directory or file, or why it is unknown."""
        start = self._seconds()
        due, delay = self._retries.get(path, (start, RETRY_SECONDS_MIN))
        if start >= due:
            try:
                blocks = path.stat().st_blocks
                if not path.is_dir():
                    return FileSystemStatistics(used_bytes=blocks * disk.BLOCK_BYTES, inodes_used=1)
                usage = disk.measure_tree(
                    path,
                    time,
                    excluded=self._mounts,
                    is_overdue=lambda: self._seconds() - start > WALK_SECONDS_MAX,
                )
            except PermissionError:
                return "cannot be read (permission denied)"
            except (OSError, ValueError):
                return "cannot be read (check sources.rootPath)"
            if usage is not None:
                self._retries.pop(path, None)
                return usage
            self._retries[path] = (start + delay, doubled_seconds(delay, RETRY_SECONDS_MAX, 1))
        return "has too many files to scan"

    def _count_writes(self, workload: Workload, *, has_peers: bool) -> int | None:
        """Return the bytes that the workload has written since its first scan, if known."""
        statistics = disk_write_estimate.read_statistics(workload.whereabouts)
        if statistics is None:
            return None
        now, total = self._seconds(), 0
        if (last := self._counters.get(workload.pod.uid)) is not None:
            total = last.total_bytes + disk_write_estimate.estimate_written(
                last.statistics, statistics, now - last.read_seconds, has_peers=has_peers
            )
        self._counters[workload.pod.uid] = _WriteCounter(
            statistics=statistics, read_seconds=now, total_bytes=total
        )
        return total
