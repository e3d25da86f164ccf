"""Find the local file systems that containers write to, and measure those that are not configured.

Only the mount table decides whether a file system is local, and no other one is touched. A disk
stays watched until it is unmounted, because a full disk often ends the container that used it.

The configured file systems are nodefs, imagefs and containerfs. Any other one that is found is
called a data disk.
"""

import os
import stat
from collections.abc import Collection, Iterator, Mapping, Sequence
from enum import Enum, auto
from pathlib import Path

from msgspec import Struct

from evictd.core import structs
from evictd.core.errors import HostError
from evictd.core.signals.data_disks import DISKS_MAX, mount_point_of, name_disk
from evictd.runtimes import Workload
from evictd.system.mounts import NETWORK_KINDS, Mount, find_mount
from evictd.workers.collector.sources import disk
from evictd.workers.collector.sources.disk import FileSystem
from evictd.workers.collector.sources.host_paths import HostPaths
from evictd.workers.collector.sources.kernel_files import read_mounts
from evictd_schemas.sources import Sources

EXCLUDED = "it is listed in sources.fileSystems.exclude"
INVISIBLE = "it is not visible below sources.rootPath, and other mounts may not be either"


class DiskQuery(Struct, frozen=True, kw_only=True):
    """The host paths in use, and the `devices` of the configured file systems by name.

    `layer` and `logs` are examples from one workload. The `enforced` mount points have a threshold,
    so they are measured even while no container uses them.
    """

    devices: Mapping[str, str] = {}
    mounts: frozenset[str] = frozenset()
    enforced: frozenset[str] = frozenset()
    layer: str | None = None
    logs: str | None = None
    data_root: str | None = None


def build_query(
    workloads: Sequence[Workload],
    devices: Mapping[str, str],
    enforced: frozenset[str],
    data_root: str | None,
) -> DiskQuery:
    """Collect the host paths that the workloads write to."""
    locations = [workload.paths for workload in workloads]
    layer = next((one.writable_layer for one in locations if one.writable_layer), None)
    log_file = next((one.log_file for one in locations if one.log_file), None)

    return DiskQuery(
        devices=devices,
        mounts=frozenset(mount.source for one in locations for mount in one.mounts),
        enforced=enforced,
        layer=layer,
        logs=log_file or data_root,
        data_root=data_root,
    )


class DataDisks(Struct, frozen=True, kw_only=True):
    """The answer to a `query`.

    `watched` has the measurements by name, and `unwatched` the reasons by mount point. The `*_on`
    fields name the file systems of the containers' layers, their logs and the engine's data, if
    known.
    """

    query: DiskQuery = DiskQuery()
    watched: Mapping[str, FileSystem] = {}
    unwatched: Mapping[str, str] = {}
    layers_on: str | None = None
    logs_on: str | None = None
    data_root_on: str | None = None


class _NoMount(Enum):
    """Why a host path leads to no mount that could fill up."""

    NOT_GIVEN = auto()
    """The query does not have this path."""
    MISSING = auto()
    """The path does not exist below the host's root directory."""
    SPECIAL_FILE = auto()
    """It is a socket, a pipe or a device, which cannot grow."""
    UNRESOLVED = auto()
    """Its symbolic links form a loop, or the mount table does not cover it."""


class DataDiskReader:
    """Measures the data disks, and searches again once the query or the mount table changes."""

    def __init__(self, sources: Sources) -> None:
        self._root = Path(sources.root_path)
        self._proc = Path(sources.proc_path)
        self._excluded = tuple(map(os.path.normpath, sources.file_systems.exclude))

        # The mount table of the latest search, and its results.
        self._mounts: Mapping[str, Mount] = {}
        self._watched_points: Sequence[str] = ()
        self._found = DataDisks()

    def read(self, query: DiskQuery) -> DataDisks:
        """Call `statvfs` on each disk, which does not wake it. Blocking."""
        mounts = read_mounts(self._proc)
        if query != self._found.query or mounts != self._mounts:
            self._search(query, mounts)

        watched = {}
        unwatched = dict(self._found.unwatched)
        for point in self._watched_points:
            path = str(disk.join_host_path(self._root, point))
            try:
                watched[name_disk(point)] = disk.read(path, self._proc, mounts=mounts)
            except HostError as error:
                unwatched[point] = str(error)
        return structs.replace(self._found, watched=watched, unwatched=unwatched)

    def _search(self, query: DiskQuery, mounts: Mapping[str, Mount]) -> None:
        """Decide which disks to watch, and why each of the others is not watched."""
        # 1. Find the mounts in use. Disks that are watched already stay, even without a container.
        known_points = (*sorted(query.enforced), *self._excluded, *self._watched_points)
        table = _MountTable(self._root, mounts, query.devices, preferred=known_points)
        layers = table.find(query.layer) if query.layer else _NoMount.NOT_GIVEN
        logs = table.find(query.logs) if query.logs else _NoMount.NOT_GIVEN
        data_root = table.find(query.data_root) if query.data_root else _NoMount.NOT_GIVEN
        volumes = {source: table.find(source) for source in sorted(query.mounts)}

        # 2. Put them in order of priority, since only the first `DISKS_MAX` disks are watched.
        used = [table.points[point] for point in known_points if point in table.points]
        used += (found for found in (layers, logs, data_root) if isinstance(found, Mount))
        used += _list_volume_mounts(table, volumes)
        disks = {table.name_point(mount): mount for mount in used}

        # 3. Choose among them. While no container shows where layers and logs are stored, the
        # previous answer stands.
        points, unwatched = self._choose_disks(query, disks)
        previous = self._found
        self._mounts = mounts
        self._watched_points = points
        self._found = DataDisks(
            query=query,
            unwatched=_explain_invisible(volumes) | unwatched,
            layers_on=table.name(layers) if isinstance(layers, Mount) else previous.layers_on,
            logs_on=table.name(logs) if isinstance(logs, Mount) else previous.logs_on,
            data_root_on=table.name(data_root) if isinstance(data_root, Mount) else None,
        )

    def _choose_disks(
        self, query: DiskQuery, disks: Mapping[str, Mount]
    ) -> tuple[list[str], dict[str, str]]:
        """Return the mount points to watch, and by mount point why other data disks are not."""
        points: list[str] = []
        unwatched: dict[str, str] = {}
        for point, mount in disks.items():
            is_configured = mount.device in query.devices.values()
            if is_configured or not _stores_files(mount):
                continue
            if point in self._excluded and point not in query.enforced:
                unwatched[point] = EXCLUDED
            elif reason := _explain_unwatched(point, mount, points):
                unwatched[point] = reason
            else:
                points.append(point)
        return points, unwatched


def _list_volume_mounts(
    table: _MountTable, volumes: Mapping[str, Mount | _NoMount]
) -> Iterator[Mount]:
    """Yield the mount of each host path that containers use, followed by the mounts below it."""
    for source, found in volumes.items():
        if isinstance(found, Mount):
            yield found
        yield from table.list_nested(source)


def _explain_invisible(volumes: Mapping[str, Mount | _NoMount]) -> dict[str, str]:
    """Give the reason for the first missing path only, since they usually share one cause."""
    missing = [source for source, found in volumes.items() if found is _NoMount.MISSING]
    return {min(missing): INVISIBLE} if missing else {}


def _stores_files(mount: Mount) -> bool:
    """Return false for a read-only image, and for the kernel's own file systems."""
    is_remote = mount.kind in NETWORK_KINDS or mount.kind.startswith(("fuse", "virtiofs"))
    return not mount.read_only and (mount.is_local or is_remote)


def _explain_unwatched(point: str, mount: Mount, watched: Collection[str]) -> str | None:
    """Return why a disk cannot be watched in addition to `watched`, or None if it can."""
    if not mount.is_local:
        return f"its type is {mount.kind}, which can hang"
    if mount_point_of(name_disk(point)) != point:
        return "its path is too long or has unprintable characters"
    if len(watched) >= DISKS_MAX:
        return f"{DISKS_MAX} disks are watched already; list some in sources.fileSystems.exclude"
    return None


class _MountTable:
    """The host's mounts. `points` has them by host path.

    A file system with several mount points goes by the first `preferred` one, or else the shortest.
    """

    def __init__(
        self,
        root: Path,
        mounts: Mapping[str, Mount],
        configured: Mapping[str, str],
        preferred: Sequence[str],
    ) -> None:
        # `HostPaths` touches only the file systems that it has a name for. Every local one is safe
        # to touch, so each gets its device number as a name.
        local = {mount.device: mount.device for mount in mounts.values() if mount.is_local}
        self._host = HostPaths(root, mounts, devices={**configured, **local})
        self._configured_names = HostPaths(root, mounts, devices=configured).file_systems

        # The mount table has this process's paths, in which the host's are below `root`.
        prefix = str(root).rstrip("/")
        self.points = {
            point.removeprefix(prefix) or "/": mount
            for point, mount in mounts.items()
            if f"{point}/".startswith(f"{prefix}/")
        }

        ordered = [point for point in preferred if point in self.points]
        ordered += sorted(self.points, key=len)
        self._points_by_device: dict[str, str] = {}
        for point in ordered:
            self._points_by_device.setdefault(self.points[point].device, point)

    def name_point(self, mount: Mount) -> str:
        """Return the mount point by which a mount's file system is known."""
        return self._points_by_device.get(mount.device, "/")

    def name(self, mount: Mount) -> str:
        """Return the name of a configured file system, such as `nodefs`, or else of the disk."""
        return self._configured_names.get(mount.device) or name_disk(self.name_point(mount))

    def find(self, source: str) -> Mount | _NoMount:
        """Return the mount that stores a host path, or why there is none."""
        path = self._host.resolve(source)
        if path is None:
            return _NoMount.UNRESOLVED

        # A path that cannot be examined, or that could hang, counts as a directory.
        try:
            mode = path.stat().st_mode if self._host.may_touch(path) else stat.S_IFDIR
        except PermissionError:  # Only root may enter the engine's directories.
            mode = stat.S_IFDIR
        except OSError, ValueError:
            return _NoMount.MISSING

        if not (stat.S_ISDIR(mode) or stat.S_ISREG(mode)):
            return _NoMount.SPECIAL_FILE
        return find_mount(self._host.mounts, path) or _NoMount.UNRESOLVED

    def list_nested(self, source: str) -> Iterator[Mount]:
        """Yield the mounts that a bind mount includes, except the many small ones in memory."""
        path = self._host.resolve(source)
        if path is None:
            return

        prefix = f"{str(path).rstrip('/')}/"
        for point, mount in self._host.mounts.items():
            if point.startswith(prefix) and mount.kind != "tmpfs":
                yield mount
