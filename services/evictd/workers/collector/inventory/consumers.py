"""Gather the consumers of disk space from a scan, the engine's lists and the background walks.

Sizes come from the disk where it can be read. The engine's sizes fill in for the rest, and tell
build cache from images, which share their directories.

A consumer is something that takes disk space, such as a layer, a log or a volume. A scan regularly
measures the running workloads' files. A background walk slowly measures the large or unused
directories. A survey combines their latest results.
"""

import os
from collections.abc import Collection, Container, Iterator, Mapping, Sequence
from contextlib import suppress
from datetime import datetime
from itertools import islice
from pathlib import Path

from msgspec import Struct

from evictd.core import structs
from evictd.core.signals.data_disks import describe_file_system
from evictd.core.signals.filesystems import CONTAINERFS, IMAGEFS
from evictd.core.text.formatting import abbreviate
from evictd.core.workloads.names import qualified_name
from evictd.runtimes.storage import (
    EngineStorage,
    EngineUsage,
    StoredContainer,
    StoredMount,
    UsagePart,
)
from evictd.workers.collector.disk_usage import Scan
from evictd.workers.collector.inventory.accounting import (
    LISTED_BYTES_MIN,
    DiskConsumer,
    Extent,
    Survey,
    deduct,
)
from evictd.workers.collector.inventory.remedies import add_remedy
from evictd.workers.collector.sources import disk
from evictd.workers.collector.sources.disk import DiskUsage
from evictd.workers.collector.sources.host_paths import Location
from evictd.workers.collector.tree_sizes import NoSize, TreeResult, TreeSize, TreeSizes
from evictd_schemas import DiskItem, FileSystemStatistics, Moment, Stopped, VolumeStatistics
from evictd_schemas.values.observation import ItemKind, ItemState

VOLUMES_MAX = 2_000
WORKLOADS_PER_ITEM_MAX = 5
PATH_LENGTH_MAX = 512
NAMES_PER_PROBLEM_MAX = 3
NOT_MEASURED = "not measured yet"
IDLE = "not itemized until it is filling, so that it can sleep"
PARTIAL = "larger than listed, because a path is too long or cannot be read"
LINKED = "hard links may count twice"

UNWALKABLE = (NoSize.DENIED, NoSize.UNREADABLE)
"""The results of a walk for which the engine is asked instead."""

Size = TreeSize | FileSystemStatistics | VolumeStatistics


class _Owner(Struct, frozen=True, kw_only=True):
    """A workload or container. `uid` is empty unless the scan listed it as running.

    `usage` is None until the scan has measured it.
    """

    container: StoredContainer
    runtime: str
    state: ItemState
    uid: str = ""
    usage: DiskUsage | None = None


type _MountUse = tuple[StoredMount, _Owner | None]
"""A mount and the container that has it, or None for an unused volume."""


class Surveyor:
    """Takes one survey. Blocking, but it walks no tree itself.

    `stopped` has the records of workloads that evictd stopped, by `namespace/name`. After `take`:

    - `wanted` has the sizes to ask the engine for.
    - `unreadable_layers` has the IDs of the containers whose layer only the engine can measure.
    - `store_bytes` is the size of the image store.
    """

    def __init__(
        self,
        scan: Scan,
        trees: TreeSizes,
        storage: EngineStorage | None,
        usage: EngineUsage | None,
        stopped: Mapping[str, Stopped],
    ) -> None:
        self._scan = scan
        self._host = scan.host
        self._trees = trees
        self._storage = storage
        self._usage = usage
        self._owners = list(_list_owners(scan, storage, stopped))
        self._consumers: list[DiskConsumer] = []
        self._unknown: dict[str, list[str]] = {}
        """The labels of the items whose size is unknown or inexact, by reason."""
        self._linked: dict[str, list[str]] = {}
        """The labels of the items with hard links to outside themselves, by file system."""
        self._idle: set[str] = set()
        """The file systems with items that were left unmeasured, so that the disk can sleep."""

        self.wanted: set[UsagePart] = set()
        self.unreadable_layers: list[str] = []
        self.store_bytes = 0

    def take(self, moment: Moment, problems: Sequence[str]) -> Survey:
        """Return all consumers. The survey's own problems follow the caller's `problems`."""
        for owner in self._owners:
            self._add_layer(owner)
            self._add_logs(owner)
            self._add_deleted_files(owner)
        self._add_mounts()
        if self._storage is not None:
            self._add_images(self._storage)

        points = {name: self._host.find_host_mount_point(name) for name in self._host.devices}
        return Survey(
            moment=moment,
            file_systems=self._scan.file_systems,
            consumers=self._consumers,
            problems=[*problems, *self._describe_problems()],
            mount_points={name: point for name, point in points.items() if point},
            is_settled=NOT_MEASURED not in self._unknown,
            unmeasured=frozenset(self._idle),
        )

    def _describe_problems(self) -> Iterator[str]:
        """Yield each reason why the list of consumers is incomplete or inexact."""
        data_root = self._storage.data_root if self._storage else None
        if data_root and self._host.is_unmonitored(data_root):
            yield (
                f"{data_root} is on a file system that is not monitored; "
                "set sources.fileSystems.imagefs"
            )
        if self._scan.hidden:
            yield "deleted files that are still open are not visible without CAP_SYS_PTRACE"

        for name in sorted(self._idle):
            self._note_unknown(IDLE, describe_file_system(name))
        for label in [*labels for labels in self._linked.values() if len(labels) > 1]:
            self._note_unknown(LINKED, label)
        for reason, names in self._unknown.items():
            yield f"{reason}: {abbreviate(names, NAMES_PER_PROBLEM_MAX)}"

    def _add_layer(self, owner: _Owner) -> None:
        """Add a writable layer. Scans measure those of workloads, and walks those of the others."""
        container, usage = owner.container, owner.usage
        name, path = container.workload, container.layer
        if usage is not None:
            if scanned := usage.layer or usage.large_layer:
                self._add(ItemKind.LAYER, name, path, scanned, [owner])
            elif usage.layer_error is not None:
                self._add_unknown(ItemKind.LAYER, name, path, usage.layer_error)
            return

        awaits_scan = bool(owner.uid)
        if awaits_scan or (path and self._host.is_unmonitored(path)):
            return

        size: Size | NoSize = NoSize.UNREADABLE if path is None else self._request(path)
        if isinstance(size, NoSize) and size in UNWALKABLE:
            self.unreadable_layers.append(container.id)
            size = self._ask_engine(UsagePart.LAYERS, container.id, size)
        self._add(ItemKind.LAYER, name, path, size, [owner])

    def _add_logs(self, owner: _Owner) -> None:
        name, path = owner.container.workload, owner.container.log_file
        if path is None or self._host.is_unmonitored(path):
            return

        file = disk.join_host_path(self._host.root, path)
        scanned = owner.usage.logs if owner.usage else None
        if size := scanned or disk.measure_logs(file, self._scan.time):
            self._add(ItemKind.LOGS, name, path, size, [owner])
        # A container that has never run has no log, and neither has one that was just removed.
        elif owner.state is ItemState.RUNNING and not _was_removed(file.parent):
            self._add_unknown(ItemKind.LOGS, name, path, NoSize.UNREADABLE)

    def _add_deleted_files(self, owner: _Owner) -> None:
        files = [file for file in self._scan.deleted if file.uid == owner.uid]
        for file_system in {file.file_system for file in files}:
            sizes = [file.used_bytes for file in files if file.file_system == file_system]
            size = TreeSize(time=self._scan.time, used_bytes=sum(sizes), inodes_used=len(sizes))
            name = owner.container.workload
            self._add(ItemKind.DELETED_FILES, name, None, size, [owner], file_system=file_system)

    def _add_mounts(self) -> None:
        """Add each volume and bind mount once, however many workloads or paths lead to it."""
        groups: dict[object, list[_MountUse]] = {}
        for mount, owner in self._list_mount_uses():
            if (location := self._host.locate(mount.source)) is not None:
                directory = location.file_system, location.inner_path
                groups.setdefault(directory, []).append((mount, owner))
            elif mount.volume and not self._host.is_unmonitored(mount.source):
                groups.setdefault(mount.volume, []).append((mount, owner))

        for group in groups.values():
            # A directory that is both a volume and a bind mount is listed as the volume.
            volumes = [mount for mount, _ in group if mount.volume]
            mount = volumes[0] if volumes else group[0][0]
            size: Size | NoSize = self._find_scanned(group) or self._request(mount.source)
            if mount.volume and isinstance(size, NoSize) and size in UNWALKABLE:
                size = self._ask_engine(UsagePart.VOLUMES, mount.volume, size)

            kind = ItemKind.VOLUME if mount.volume else ItemKind.BIND_MOUNT
            owners = [owner for _, owner in group if owner is not None]
            self._add(kind, mount.volume or mount.source, mount.source, size, owners)

    def _list_mount_uses(self) -> list[_MountUse]:
        """Return the containers' mounts, the data disks below them, and the unused volumes."""
        uses: list[_MountUse] = [
            (mount, owner)
            for owner in self._owners
            for mount in owner.container.mounts
            # A container that exited long ago may have mounted the whole host.
            if mount.volume or owner.state is not ItemState.EXITED
        ]
        uses += [
            (StoredMount(source=mount.source.rstrip("/") + nested), owner)
            for mount, owner in uses
            for nested in self._host.list_nested_disks(mount.source)
        ]

        used = {mount.volume for mount, _ in uses}
        return uses + [(mount, None) for mount in self._list_volumes() if mount.volume not in used]

    def _find_scanned(self, group: Sequence[_MountUse]) -> TreeResult | None:
        """Return the scan's result for one of these mounts, or None if it has none."""
        for mount, owner in group:
            location = self._host.locate(mount.source)
            if location and owner and owner.usage:
                size = self._trees.get_scanned(location.path)
                if size not in (None, NoSize.PENDING):
                    return size
        return None

    def _list_volumes(self) -> Iterator[StoredMount]:
        """Yield the engine's local volumes, if it is known which of them are unused."""
        storage = self._storage
        if storage is None or not storage.is_complete or not storage.data_root:
            return
        directory = f"{storage.data_root}/volumes"
        if self._host.is_unmonitored(directory):
            return

        # Read the names from the disk, or else take them from the engine's sizes.
        names: Collection[str] | None = None
        if (location := self._host.locate(directory)) is not None:
            with suppress(OSError, ValueError), os.scandir(location.path) as entries:
                found = (entry for entry in entries if entry.is_dir(follow_symlinks=False))
                names = [entry.name for entry in islice(found, VOLUMES_MAX + 1)]
        if names is None:
            self.wanted.add(UsagePart.VOLUMES)
            names = () if self._usage is None else self._usage.sizes.get(UsagePart.VOLUMES, {})

        if len(names) > VOLUMES_MAX:
            what = f"unused volumes beyond the first {VOLUMES_MAX:,} in {directory}"
            self._note_unknown("left out, whatever their size", what)
        for name in islice(filter(str.isprintable, names), VOLUMES_MAX):
            yield StoredMount(source=f"{directory}/{name}/_data", volume=name)

    def _add_images(self, storage: EngineStorage) -> None:
        """Add the image store, without the containers' layers in it, as images and build cache."""
        directories = storage.image_directories
        if self._host.is_unmonitored(directories[0] if directories else storage.data_root or "/"):
            return

        cache = self._ask_engine(UsagePart.BUILD_CACHE)

        layer_paths = filter(None, (owner.container.layer for owner in self._owners))
        layers = filter(None, map(self._host.locate, layer_paths))
        excluded = {*self._host.mounts, *(str(layer.path) for layer in layers)}
        sizes = {path: self._request(path, excluded) for path in directories}
        main_size = sizes[directories[0]] if directories else NoSize.UNREADABLE

        if main_size is NoSize.ASLEEP:
            return
        if NoSize.PENDING in sizes.values():
            self._note_unknown(NOT_MEASURED, "images")
        elif isinstance(main_size, TreeSize):
            self._add_image_store(sizes, cache)
        else:
            self._add(ItemKind.IMAGES, "", None, self._ask_engine(UsagePart.IMAGES), [])
            self._add(ItemKind.BUILD_CACHE, "", None, cache, [])

    def _add_image_store(
        self, sizes: Mapping[str, TreeResult], cache: FileSystemStatistics | NoSize
    ) -> None:
        """Add the walked directories of the image store, as one item for each file system."""
        parts: dict[str, dict[str, TreeSize]] = {}
        for path, size in sizes.items():
            if isinstance(size, TreeSize) and (location := self._host.locate(path)) is not None:
                parts.setdefault(location.file_system, {})[location.inner_path] = size
                self.store_bytes += size.used_bytes

        # The walk could not leave out the layers whose directory is unknown.
        included = sum(
            one.item.used_bytes
            for one in self._consumers
            if one.item.kind == ItemKind.LAYER and not one.item.path
        )

        for index, (file_system, part) in enumerate(parts.items()):
            extents = tuple(
                Extent(path, size.used_bytes, size.inodes_used) for path, size in part.items()
            )
            images = DiskItem(
                kind=ItemKind.IMAGES,
                used_bytes=sum(size.used_bytes for size in part.values()),
                inodes_used=sum(size.inodes_used for size in part.values()),
                time=max(size.time for size in part.values()),
            )
            if index == 0:  # The main directory holds the layers and the build cache.
                images = self._split_cache(deduct(images, included), cache, file_system)
            item = add_remedy(images, self._get_engine(), storage=self._storage)
            self._consumers.append(
                DiskConsumer(file_system=file_system, item=item, extents=extents)
            )

    def _split_cache(
        self, store: DiskItem, cache: FileSystemStatistics | NoSize, file_system: str
    ) -> DiskItem:
        """Add the build cache, and return what remains of the image store."""
        if isinstance(cache, FileSystemStatistics):
            cache = structs.replace(cache, used_bytes=min(cache.used_bytes or 0, store.used_bytes))
            time = max(filter(None, (store.time, cache.time)))
            store = structs.replace(deduct(store, cache.used_bytes or 0), time=time)
        elif cache is NoSize.PENDING:
            # Record no trend yet, or the images would seem to shrink once the cache is known.
            store = structs.replace(store, time=None)
        else:
            return store
        self._add(ItemKind.BUILD_CACHE, "", None, cache, [], file_system=file_system)
        return store

    def _request(self, source: str, excluded: Container[str] | None = None) -> TreeResult:
        """Return a tree's size from the background walks."""
        location = self._host.locate(source)
        if location is None:
            return NoSize.UNREADABLE

        size = self._trees.request(
            location.path, excluded or self._host.mounts, stays_on_device=excluded is not None
        )
        if size is NoSize.PENDING and location.file_system in self._host.idle:
            self._idle.add(location.file_system)
            return NoSize.ASLEEP
        return size

    def _ask_engine(
        self, part: UsagePart, name: str = "", fallback: NoSize = NoSize.UNREADABLE
    ) -> FileSystemStatistics | NoSize:
        """Return the size from the engine's last answer, or `fallback` if that answer lacks it."""
        self.wanted.add(part)
        if self._usage is None or part not in self._usage.sizes:
            return NoSize.PENDING

        used_bytes = self._usage.sizes[part].get(name)
        if used_bytes is None:
            return fallback
        return FileSystemStatistics(time=self._usage.time, used_bytes=used_bytes)

    def _add(
        self,
        kind: ItemKind,
        name: str,
        path: str | None,
        size: Size | NoSize,
        owners: Sequence[_Owner],
        *,
        file_system: str | None = None,
    ) -> None:
        """Add a consumer at the host `path`, or note why its size is unknown."""
        if size is NoSize.ASLEEP:  # The whole disk is named instead.
            return
        if isinstance(size, NoSize):
            self._add_unknown(kind, name, path, NOT_MEASURED if size is NoSize.PENDING else size)
            return
        if path is not None and self._host.is_unmonitored(path):
            return

        item = _build_item(kind, name[:PATH_LENGTH_MAX], path, size, owners)
        runtime = owners[0].runtime if owners else self._get_engine()
        container = owners[0].container.name if owners else ""

        extents: tuple[Extent, ...] = ()
        if path is not None and (location := self._host.locate(path)) is not None:
            self._note_inaccuracy(f"{_LABELS[kind]} {item.name}", location, size)
            extents = (Extent(location.inner_path, item.used_bytes, size.inodes_used or 0),)
            file_system = file_system or location.file_system

        self._consumers.append(
            DiskConsumer(
                file_system=file_system or self._get_usual_file_system(kind),
                item=add_remedy(item, runtime, container, self._storage),
                extents=extents,
                is_scanned=_is_scanned(size, self._scan.time),
            )
        )

    def _add_unknown(self, kind: ItemKind, name: str, path: str | None, reason: str) -> None:
        if path is None or not self._host.is_unmonitored(path):
            self._note_unknown(reason, f"{_LABELS[kind]} {name[:PATH_LENGTH_MAX]}".rstrip())

    def _get_usual_file_system(self, kind: ItemKind) -> str:
        """Return where an engine keeps this kind of item, for one whose path is not visible."""
        role = CONTAINERFS if kind in (ItemKind.LAYER, ItemKind.LOGS) else IMAGEFS
        return self._host.file_systems.get(self._host.devices.get(role, ""), role)

    def _note_inaccuracy(self, label: str, location: Location, size: Size) -> None:
        tree = size if isinstance(size, TreeSize) else self._trees.get_scanned(location.path)
        if isinstance(tree, TreeSize) and tree.is_partial:
            self._note_unknown(PARTIAL, label)
        if isinstance(tree, TreeSize) and tree.linked_bytes >= LISTED_BYTES_MIN:
            self._linked.setdefault(location.file_system, []).append(label)

    def _note_unknown(self, reason: str, label: str) -> None:
        self._unknown.setdefault(reason, []).append(label)

    def _get_engine(self) -> str:
        return "" if self._storage is None else self._storage.product


_LABELS = {
    ItemKind.LAYER: "the layer of",
    ItemKind.LOGS: "the logs of",
    ItemKind.VOLUME: "the volume",
    ItemKind.BIND_MOUNT: "the bind mount",
    ItemKind.IMAGES: "images",
    ItemKind.BUILD_CACHE: "build cache",
}


def _build_item(
    kind: ItemKind, name: str, path: str | None, size: Size, owners: Sequence[_Owner]
) -> DiskItem:
    """Describe a measured item. Of its owners' states, it gets the first in `ItemState`."""
    states = {owner.state for owner in owners}
    if name and not owners:
        states = {ItemState.UNUSED}
    workloads = sorted({owner.container.workload for owner in owners})

    return DiskItem(
        kind=kind,
        used_bytes=size.used_bytes or 0,
        inodes_used=size.inodes_used,
        name=name,
        workloads=tuple(workloads[:WORKLOADS_PER_ITEM_MAX]),
        state=next((state for state in ItemState if state in states), ""),
        path=path if path is not None and len(path) <= PATH_LENGTH_MAX else "",
        time=size.time,
    )


def _is_scanned(size: Size, scan_time: datetime) -> bool:
    is_background = not isinstance(size, FileSystemStatistics) and size.infrequent
    return size.time is not None and size.time >= scan_time and not is_background


def _was_removed(directory: Path) -> bool:
    """Whether a container's directory is missing from a parent that can be read."""
    return os.access(directory.parent, os.X_OK) and not os.path.lexists(directory)


def _list_owners(
    scan: Scan, storage: EngineStorage | None, stopped: Mapping[str, Stopped]
) -> Iterator[_Owner]:
    """Yield the scanned workloads, then the engine's other containers."""
    others = {} if storage is None else {one.workload: one for one in storage.containers}
    names = {one.id: name for name, one in others.items()}

    for workload in scan.workloads:
        pod = workload.pod
        paths = workload.paths
        name = qualified_name(workload.pod)
        listed = others.pop(names.get(pod.runtime_id, name), None)
        mounts = tuple(StoredMount(source=mount.source) for mount in paths.mounts)
        has_stopped = name in stopped and stopped[name].uid == pod.uid
        yield _Owner(
            container=StoredContainer(
                id=pod.runtime_id,
                workload=name,
                name=pod.runtime_name,
                layer=paths.writable_layer,
                log_file=paths.log_file or (listed.log_file if listed else None),
                mounts=mounts if listed is None else listed.mounts,
            ),
            runtime=pod.runtime,
            state=ItemState.STOPPED if has_stopped else ItemState.RUNNING,
            uid=pod.uid,
            usage=scan.usage.get(pod.uid),
        )

    stopped_ids = {record.runtime_id for record in stopped.values()}
    for name, container in others.items():
        state = ItemState.RUNNING if container.is_running else ItemState.EXITED
        yield _Owner(
            container=container,
            runtime="" if storage is None else storage.product,
            state=ItemState.STOPPED if name in stopped or container.id in stopped_ids else state,
        )
