"""Find the local file systems that containers write to, and measure those that are not configured.

Only the mount table decides whether a file system is local, and no other one is touched. A disk
stays watched until it is unmounted, because a full disk often ends the container that used it.

The configured file systems are nodefs, imagefs and containerfs. Any other one that is found is
called a data disk.
"""

import os
import stat
from collections.abc import Collection, Iterator, Mapping, Sequence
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
        # The order matters: an earlier mount point names its disk, and gets a place before the
        # limit is reached. Those that are watched already stay, even without a container.
        known = (*sorted(query.enforced), *self._excluded, *self._watched_points)
        table = _MountTable(self._root, mounts, query.devices, known)
        layers = table.find(query.layer) if query.layer else None
        logs = table.find(query.logs) if query.logs else None
        data_root = table.find(query.data_root) if query.data_root else None

        used = [table.points.get(point) for point in known]
        used += (layers, logs, data_root)
        for source in sorted(query.mounts):
            used += (table.find(source), *table.list_nested(source))
        disks = {table.name_point(mount): mount for mount in used if mount is not None}

        # Invisible paths usually share one cause, so the first stands for all.
        unwatched: dict[str, str] = {}
        if invisible := table.missing & query.mounts:
            unwatched[min(invisible)] = INVISIBLE

        points: list[str] = []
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

        # While no container shows where layers and logs are stored, the previous answer stands.
        self._mounts = mounts
        self._watched_points = points
        self._found = DataDisks(
            query=query,
            unwatched=unwatched,
            layers_on=table.name(layers) if layers else self._found.layers_on,
            logs_on=table.name(logs) if logs else self._found.logs_on,
            data_root_on=table.name(data_root) if data_root else None,
        )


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
    """The host's mounts. `points` has them by host path, and `missing` what `find` did not see.

    A file system with several mount points goes by the first `preferred` one, or else the shortest.
    """

    def __init__(
        self,
        root: Path,
        mounts: Mapping[str, Mount],
        configured: Mapping[str, str],
        preferred: Sequence[str],
    ) -> None:
        local = {mount.device: mount.device for mount in mounts.values() if mount.is_local}
        self._host = HostPaths(root, mounts, {**configured, **local})
        self._names = HostPaths(root, mounts, configured).file_systems
        self.missing: set[str] = set()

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
        return self._names.get(mount.device) or name_disk(self.name_point(mount))

    def find(self, source: str) -> Mount | None:
        """Return the mount that stores a host path; None if it is missing, a socket or a device."""
        path = self._host.resolve(source)
        if path is None:
            return None

        # A path that cannot be examined, or that could hang, counts as a directory.
        try:
            mode = path.stat().st_mode if self._host.may_touch(path) else stat.S_IFDIR
        except PermissionError:  # Only root may enter the engine's directories.
            mode = stat.S_IFDIR
        except OSError, ValueError:
            self.missing.add(source)
            return None

        can_grow = stat.S_ISDIR(mode) or stat.S_ISREG(mode)
        return find_mount(self._host.mounts, path) if can_grow else None

    def list_nested(self, source: str) -> Iterator[Mount]:
        """Yield the mounts that a bind mount includes, except the many small ones in memory."""
        path = self._host.resolve(source)
        if path is None:
            return

        prefix = f"{str(path).rstrip('/')}/"
        for point, mount in self._host.mounts.items():
            if point.startswith(prefix) and mount.kind != "tmpfs":
                yield mount
