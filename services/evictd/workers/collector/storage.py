"""Measure the host's file systems and data disks, and the disk usage of each workload.

The configured file systems are nodefs, imagefs and containerfs. A data disk is any other one that
containers write to. A probe reads one source in the background, and keeps its latest result.
"""

from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

from anyio.abc import TaskGroup

from evictd.core import structs
from evictd.core.compiled_config import Rules
from evictd.core.signals import filesystems
from evictd.core.signals.data_disks import mount_point_of
from evictd.core.signals.filesystems import detect_layout
from evictd.core.time import Now
from evictd.core.workloads.identity import is_unnamed_job
from evictd.runtimes import Runtime
from evictd.workers.collector.background_reader import Probe, ProbeFactory
from evictd.workers.collector.disk_usage import SCAN_INTERVAL_SECONDS, DiskScanner, LayerSizes, Scan
from evictd.workers.collector.host_signals import Signals, timestamp_if_stale
from evictd.workers.collector.listings import Listings
from evictd.workers.collector.sources import disk
from evictd.workers.collector.sources.data_disks import (
    DataDiskReader,
    DataDisks,
    DiskQuery,
    build_query,
)
from evictd.workers.collector.sources.disk import DiskUsage, FileSystem
from evictd.workers.collector.sources.workloads import MeasuredWorkload
from evictd_schemas import Layout, Pod
from evictd_schemas.sources import Sources

STORAGE_DEADLINE_SECONDS = 300.0
"""Deadline for a disk usage scan, which may walk large writable layers on a slow disk."""


class Storage:
    """Reads the disk signals, and runs the background scan of the workloads' disk usage.

    `on_scan` is called with each finished scan.
    """

    def __init__(
        self,
        sources: Sources,
        runtimes: Sequence[Runtime],
        listings: Listings,
        probes: ProbeFactory,
        on_scan: Callable[[Scan], None],
    ) -> None:
        self._listings = listings
        self._factory = probes
        self._on_scan = on_scan
        self._proc = Path(sources.proc_path)

        self._sources = sources
        self._imagefs_point: str | None = None
        self._paths: dict[str, str] = {}
        self._filesystems: dict[str, Probe[FileSystem]] = {}
        self._locate_filesystems()
        self._mounts = probes.create(
            "mounts", lambda: disk.mounted_devices(self._paths, self._proc)
        )
        self._devices: dict[str, str] = {}

        reader = DataDiskReader(sources)
        self._disk_query = DiskQuery()
        self._data_disks = probes.create("data disks", lambda: reader.read(self._disk_query))

        self.scanner = DiskScanner(
            sources.interval_seconds, root=Path(sources.root_path), proc=self._proc
        )
        self.scan: Probe[dict[str, DiskUsage]] = Probe(
            "workload storage",
            self._scan_disk_usage,
            probes.clock,
            deadline_seconds=STORAGE_DEADLINE_SECONDS,
        )
        self._layer_sizes = LayerSizes(runtimes, probes.clock)
        self._with_storage: dict[str, tuple[object, Pod]] = {}
        """By UID, the last inputs of `add_usage` (a pod and its disk usage), and their result."""

    @property
    def probes(self) -> list[Probe[Any]]:
        """All probes except `scan`."""
        return [*self._filesystems.values(), self._mounts, self._data_disks]

    @property
    def has_unread_signals(self) -> bool:
        """Whether a file system or the data disks have neither answered nor failed yet."""
        is_unread = any(probe.is_unread for probe in self._filesystems.values())
        return is_unread or (self._is_disk_query_new() and self._data_disks.failure is None)

    def list_filesystem_probes(self) -> list[Probe[Any]]:
        """Return the probes of the configured file systems that a sample must read."""
        # The mount table is long on a host with many containers, and only fills in for `statvfs`.
        are_devices_known = self._devices.keys() >= self._paths.keys() and not self._mounts.failure
        mounts = [] if are_devices_known else [self._mounts]
        return [*self._filesystems.values(), *mounts]

    def renew_disk_query(self, now: Now, rules: Rules | None) -> list[Probe[Any]]:
        """Return the probe of the data disks if it is due.

        It is due in every sample while a data disk is watched. Otherwise it is due once a minute,
        and when the paths in use have changed.
        """
        devices = self._find_devices()
        if devices.keys() < self._paths.keys():  # A configured file system has no known device yet.
            return []
        listings = self._listings
        enforced = frozenset() if rules is None else rules.enforced_disks
        self._disk_query = build_query(listings.workloads, devices, enforced, listings.data_root)

        taken = self._data_disks.taken
        is_old = taken is None or now.boot_seconds - taken.boot_seconds >= SCAN_INTERVAL_SECONDS
        is_due = is_old or self._is_disk_query_new() or self.get_data_disks().watched
        return [self._data_disks] if is_due else []

    def adopt_data_root(self) -> bool:
        """Make the disk of the engine's data root imagefs, and return whether that has changed.

        It stays a data disk if the operator has named another imagefs, or has given it a threshold.
        """
        self._data_disks.consume()
        found = self.get_data_disks()
        name = found.data_root_on
        if self._sources.file_systems.imagefs or name is None or name not in found.watched:
            return False
        point = mount_point_of(name)
        if point == self._imagefs_point or point in found.query.enforced:
            return False

        self._imagefs_point = point
        self._locate_filesystems()
        return True

    def collect(self, now: Now) -> Signals:
        """Merge the latest readings by signal name. Unreadable disks are left out."""
        signals: Signals = {}
        for filesystem in self._filesystems.values():
            filesystem.consume()

        for name, path in self._paths.items():
            filesystem = self._filesystems[path]
            if filesystem.value is not None:
                signals |= timestamp_if_stale(
                    filesystem, disk.build_signals(name, filesystem.value), now
                )

        self._data_disks.consume()
        for name, system in self.get_data_disks().watched.items():
            signals |= timestamp_if_stale(self._data_disks, disk.build_signals(name, system), now)
        return signals

    def detect_layout(self) -> Layout:
        self._mounts.consume()
        found = self.get_data_disks()
        return structs.replace(
            detect_layout(self._find_devices()),
            data_disks=tuple(found.watched),
            layers_on=found.layers_on,
            logs_on=found.logs_on,
            imagefs_mount_point=self._imagefs_point,
        )

    def get_data_disks(self) -> DataDisks:
        return self._data_disks.value or DataDisks()

    def take_usage(self, tasks: TaskGroup, now: Now) -> dict[str, DiskUsage]:
        """Return the latest disk usage results, and start a background scan if one is due."""
        self.scan.consume()
        systems = {**self._list_configured(), **self.get_data_disks().watched}
        duration_seconds = self.scan.duration_seconds

        # A busy host ends jobs all the time. One that frees much space still causes a scan.
        uids = frozenset(
            item.pod.uid for item in self._listings.workloads if not is_unnamed_job(item.pod)
        )
        if not self.scan.waiting_seconds and self.scanner.start_if_due(
            now.boot_seconds, duration_seconds, systems, uids
        ):
            self.scan.start(tasks)
        return self.scan.value or {}

    def add_usage(
        self, measured: Sequence[MeasuredWorkload], disk_usage: dict[str, DiskUsage]
    ) -> list[Pod]:
        """Return the pods with their disk usage.

        An unchanged pod stays the same object, which every worker can then compare at no cost.
        """
        known, self._with_storage = self._with_storage, {}
        pods = []
        for item in measured:
            parts = item.pod, disk_usage.get(item.pod.uid)
            known_parts, pod = known.get(item.pod.uid, (None, item.pod))
            pods.append(pod if parts == known_parts else disk.with_storage(item.pod, disk_usage))
            self._with_storage[item.pod.uid] = parts, pods[-1]
        return pods

    def _locate_filesystems(self) -> None:
        """Give each path its own probe, so that a hung mount does not block the others."""
        layout = Layout(imagefs_mount_point=self._imagefs_point)
        self._paths = filesystems.filesystem_paths(self._sources, layout)
        for path in self._paths.values():
            if path not in self._filesystems:
                self._filesystems[path] = self._create_filesystem_probe(path)

    def _is_disk_query_new(self) -> bool:
        return self._disk_query != self.get_data_disks().query

    def _list_configured(self) -> dict[str, FileSystem]:
        return {
            name: system
            for name, path in self._paths.items()
            if (system := self._filesystems[path].value) is not None
        }

    def _find_devices(self) -> dict[str, str]:
        """Return the last known devices of nodefs, imagefs and containerfs.

        The mount table supplies the device of any file system that has never answered `statvfs`.
        """
        self._devices |= {name: system.device for name, system in self._list_configured().items()}
        return {**(self._mounts.value or {}), **self._devices}

    async def _scan_disk_usage(self) -> dict[str, DiskUsage]:
        listed = self._listings.workloads
        time = self._factory.clock.now().utc
        devices = dict(self._devices)
        enforced = self._disk_query.enforced
        scanned = await self._factory.run_blocking(
            lambda: self.scanner.scan(listed, time, devices, enforced)
        )
        disk_usage = await self._layer_sizes.fill_in(listed, scanned)
        if self._layer_sizes.has_backlog:
            self.scanner.mark_unfinished()
        self._on_scan(self.scanner.summarize(listed, time, disk_usage))
        return disk_usage

    def _create_filesystem_probe(self, path: str) -> Probe[FileSystem]:
        return self._factory.create(
            f"file system {path}",
            lambda: disk.read(path, self._proc, self._filesystems[path].value),
        )
