"""Map the kubelet's nodefs, imagefs and containerfs to paths, thresholds and reclaim steps.

The layout records which of the three share a filesystem. It determines how containerfs thresholds
are derived, what can be reclaimed, and which parts of a pod's disk usage count for each signal.
"""

from collections.abc import Iterable, Mapping
from enum import StrEnum
from functools import lru_cache

from msgspec import Struct

from evictd.core import structs
from evictd.core.signals.data_disks import file_system_of, mount_point_of
from evictd.core.signals.names import (
    ALLOCATABLE_MEMORY_AVAILABLE,
    CONTAINERFS_AVAILABLE,
    CONTAINERFS_INODES_FREE,
    IMAGEFS_AVAILABLE,
    IMAGEFS_INODES_FREE,
    MEMORY_AVAILABLE,
    NODEFS_AVAILABLE,
    NODEFS_INODES_FREE,
)
from evictd.core.signals.thresholds import Threshold
from evictd_schemas import Layout
from evictd_schemas.sources import Sources

NODEFS = "nodefs"
IMAGEFS = "imagefs"
CONTAINERFS = "containerfs"


NODEFS_SIGNALS = (NODEFS_AVAILABLE, NODEFS_INODES_FREE)
IMAGEFS_SIGNALS = (IMAGEFS_AVAILABLE, IMAGEFS_INODES_FREE)
CONTAINERFS_SIGNALS = (CONTAINERFS_AVAILABLE, CONTAINERFS_INODES_FREE)


def filesystem_paths(sources: Sources, layout: Layout | None = None) -> dict[str, str]:
    """Map each filesystem name to its path.

    imagefs defaults to the disk of the engine's data root, or else to nodefs. containerfs defaults
    to imagefs.
    """
    settings = sources.file_systems
    point = layout and layout.imagefs_mount_point
    default = sources.root_path.rstrip("/") + point if point else settings.nodefs
    imagefs = settings.imagefs or default
    return {
        NODEFS: settings.nodefs,
        IMAGEFS: imagefs,
        CONTAINERFS: settings.containerfs or imagefs,
    }


def path_for_signal(paths: Mapping[str, str], signal: str, root: str = "/") -> str | None:
    """Return the path behind a disk signal, or None for other signals.

    `root` is where the host's `/` is mounted.
    """
    if (point := mount_point_of(signal)) is not None:
        return root.rstrip("/") + point
    return paths.get(file_system_of(signal))


class ReclaimStep(StrEnum):
    """The garbage collection that the kubelet runs before evicting any pod."""

    CONTAINERS = "containers"
    IMAGES = "images"


class DiskPart(StrEnum):
    """A category of pod disk usage: writable layers, logs or local volumes."""

    ROOT = "root"
    LOGS = "logs"
    LOCAL_VOLUMES = "local_volumes"


class LayoutKind(StrEnum):
    """How nodefs, imagefs and containerfs are distributed over filesystems.

    In `UNSPLIT`, containers have their own filesystem but images do not. It behaves like `SINGLE`
    except that no thresholds are derived.
    """

    SINGLE = "single"
    DEDICATED_IMAGE_FS = "dedicated imagefs"
    SPLIT = "split"
    UNSPLIT = "unsplit"


_ALL_STEPS = (ReclaimStep.CONTAINERS, ReclaimStep.IMAGES)
_RECLAIM_STEPS: Mapping[LayoutKind, tuple[tuple[ReclaimStep, ...], ...]] = {
    LayoutKind.SINGLE: (_ALL_STEPS, _ALL_STEPS, _ALL_STEPS),
    LayoutKind.DEDICATED_IMAGE_FS: ((), _ALL_STEPS, _ALL_STEPS),
    LayoutKind.SPLIT: ((ReclaimStep.CONTAINERS,), (ReclaimStep.IMAGES,), (ReclaimStep.CONTAINERS,)),
}
"""Steps for nodefs, imagefs and containerfs signals, in that order."""

_ALL_PARTS = (DiskPart.ROOT, DiskPart.LOGS, DiskPart.LOCAL_VOLUMES)
_MEASURED_PARTS: Mapping[LayoutKind, tuple[tuple[DiskPart, ...], ...]] = {
    LayoutKind.SINGLE: (_ALL_PARTS, _ALL_PARTS, _ALL_PARTS),
    LayoutKind.DEDICATED_IMAGE_FS: (
        (DiskPart.LOGS, DiskPart.LOCAL_VOLUMES),
        (DiskPart.ROOT,),
        (DiskPart.ROOT,),
    ),
    LayoutKind.SPLIT: (_ALL_PARTS, (), _ALL_PARTS),
}


def layout_kind(layout: Layout | None) -> LayoutKind:
    """Classify a filesystem layout. None means a single filesystem."""
    if layout is None or not (layout.dedicated_image_fs or layout.dedicated_container_fs):
        return LayoutKind.SINGLE
    if not layout.dedicated_image_fs:
        return LayoutKind.UNSPLIT
    return LayoutKind.SPLIT if layout.dedicated_container_fs else LayoutKind.DEDICATED_IMAGE_FS


def reclaim_steps(layout: Layout | None) -> dict[str, tuple[ReclaimStep, ...]]:
    """Map each disk signal to the ordered reclaim steps that can relieve it."""
    return _index_by_signal(_RECLAIM_STEPS[_table_key(layout)])


def parts_measured(layout: Layout | None) -> dict[str, tuple[DiskPart, ...]]:
    """Map each disk signal to the parts of a pod's disk usage that count toward it."""
    return _index_by_signal(_MEASURED_PARTS[_table_key(layout)])


@lru_cache(maxsize=64)
def signals_on_same_disk(layout: Layout, signal: str) -> tuple[str, ...]:
    """Return all signals that measure the same resource on the same filesystem as `signal`."""
    image = "image" if layout.dedicated_image_fs else "node"
    disks = ("node", image, "container" if layout.dedicated_container_fs else image)
    for column in zip(NODEFS_SIGNALS, IMAGEFS_SIGNALS, CONTAINERFS_SIGNALS, strict=True):
        if signal in column:
            signal_disk = disks[column.index(signal)]
            return tuple(
                name for name, disk in zip(column, disks, strict=True) if disk == signal_disk
            )
    return (signal,)


def names_of_disk(layout: Layout, signal: str) -> frozenset[str]:
    """Return all names of the signal's filesystem, such as nodefs and imagefs."""
    return frozenset(map(file_system_of, signals_on_same_disk(layout, signal)))


def find_image_disk(layout: Layout) -> str:
    """Return the name of the filesystem with the engine's images.

    They lie beside the writable layers, unless the operator has configured the two apart.
    """
    name = layout.layers_on or IMAGEFS
    is_imagefs = layout.dedicated_container_fs or name in names_of_disk(layout, IMAGEFS_AVAILABLE)
    return IMAGEFS if is_imagefs else name


def with_allocatable(thresholds: Iterable[Threshold]) -> tuple[Threshold, ...]:
    """Append an `allocatableMemory.available` copy of each hard `memory.available` threshold."""
    kept = tuple(thresholds)
    copies = tuple(
        structs.replace(threshold, signal=ALLOCATABLE_MEMORY_AVAILABLE)
        for threshold in kept
        if threshold.signal == MEMORY_AVAILABLE and threshold.hard
    )
    return kept + copies


class DerivedThresholds(Struct, frozen=True, kw_only=True):
    """The thresholds after deriving those for containerfs.

    `inert` counts containerfs thresholds that had no source to copy; the kubelet keeps a never-met
    entry for each. `configured` is true if the user set containerfs thresholds, which merits a
    warning.
    """

    thresholds: tuple[Threshold, ...]
    inert: int = 0
    configured: bool = False


def with_containerfs(thresholds: tuple[Threshold, ...], layout: Layout | None) -> DerivedThresholds:
    """Derive the hard and soft containerfs thresholds, replacing any that the user configured.

    They are copied from the filesystem that holds the writable layers, as in the kubelet's
    `UpdateContainerFsThresholds`.
    """
    kind = layout_kind(layout)
    configured = any(threshold.signal in CONTAINERFS_SIGNALS for threshold in thresholds)
    if kind is LayoutKind.UNSPLIT:
        return DerivedThresholds(thresholds=thresholds, configured=configured)

    sources = IMAGEFS_SIGNALS if kind is LayoutKind.DEDICATED_IMAGE_FS else NODEFS_SIGNALS
    slots = {
        (target, hard): _copy_threshold(thresholds, source, target, hard=hard)
        for source, target in zip(sources, CONTAINERFS_SIGNALS, strict=True)
        for hard in (True, False)
    }

    # A derived threshold takes the position of the configured one that it replaces.
    kept: list[Threshold] = []
    replaced = set()
    for threshold in thresholds:
        slot = (threshold.signal, threshold.hard)
        if slot not in slots:
            kept.append(threshold)
        elif slot not in replaced and (derived := slots[slot]) is not None:
            kept.append(derived)
            replaced.add(slot)

    appended = [
        derived for slot, derived in slots.items() if derived is not None and slot not in replaced
    ]
    return DerivedThresholds(
        thresholds=(*kept, *appended),
        inert=sum(derived is None for derived in slots.values()),
        configured=configured,
    )


def _copy_threshold(
    thresholds: tuple[Threshold, ...], source: str, target: str, *, hard: bool
) -> Threshold | None:
    """Copy the last hard or soft threshold of signal `source` to `target`.

    None if there is none.
    """
    matching = [item for item in thresholds if item.signal == source and item.hard is hard]
    return structs.replace(matching[-1], signal=target) if matching else None


def _table_key(layout: Layout | None) -> LayoutKind:
    kind = layout_kind(layout)
    return LayoutKind.SINGLE if kind is LayoutKind.UNSPLIT else kind


def _index_by_signal[T](rows: tuple[tuple[T, ...], ...]) -> dict[str, tuple[T, ...]]:
    return {
        signal: row
        for signals, row in zip(
            (NODEFS_SIGNALS, IMAGEFS_SIGNALS, CONTAINERFS_SIGNALS), rows, strict=True
        )
        for signal in signals
    }


def detect_layout(devices: Mapping[str, str]) -> Layout:
    """Determine whether imagefs and containerfs are on separate devices.

    The result has `error` set until all three file systems' devices are known.
    """
    missing = [name for name in (NODEFS, IMAGEFS, CONTAINERFS) if name not in devices]
    if missing:
        return Layout(error=f"the device of {', '.join(missing)} is not known yet")
    return Layout(
        dedicated_image_fs=devices[IMAGEFS] != devices[NODEFS],
        dedicated_container_fs=devices[IMAGEFS] != devices[CONTAINERFS],
    )
