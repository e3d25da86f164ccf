"""Read from an observation what each workload stores on a file system, and what is free there."""

from collections.abc import Collection, Iterator
from datetime import datetime
from functools import lru_cache

from msgspec import Struct

from evictd.core.pods import local_volumes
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
from evictd_schemas import (
    FileSystemStatistics,
    Layout,
    Observation,
    Pod,
    SignalReading,
    VolumeStatistics,
)

_WRITTEN = (DiskPart.ROOT, DiskPart.LOGS)


class Location(Struct, frozen=True):
    """A container's writable layer or log, a volume, or the `deleted` files that it has open.

    Others may write to a `shared` one.
    """

    part: DiskPart
    name: str
    shared: bool = False
    deleted: bool = False


@lru_cache(maxsize=8)
def list_distinct_signals(layout: Layout) -> tuple[str, ...]:
    """Return one free-space and one free-inodes signal per physical file system."""
    signals = parts_measured(layout)
    return tuple(signal for signal in signals if signal == signals_on_same_disk(layout, signal)[0])


def read_file_systems(observation: Observation, layout: Layout) -> dict[str, SignalReading]:
    """Return the reading of each distinct signal, or else of another one on the same disk."""
    return {
        signal: observation.signals[name]
        for signal in list_distinct_signals(layout)
        for name in reversed(signals_on_same_disk(layout, signal))
        if name in observation.signals
    }


def find_scan_time(pod: Pod, observed: datetime) -> datetime | None:
    """Return the time of the pod's newest disk statistics, or None if it is unmeasured."""
    times = [usage.time for _, usage in _list_statistics(pod, includes_infrequent=False)]
    return max(filter(None, times), default=observed) if times else None


def measure_locations(
    pod: Pod, layout: Layout, signal: str, *, includes_infrequent: bool = False
) -> dict[Location, int]:
    """Return the pod's known usage on the signal's file system, in the signal's unit.

    A volume that is measured infrequently grows in steps, which say nothing about a write rate.
    """
    file_systems, parts = _describe_disk(layout, signal)
    is_inodes = resource_of(signal) is Resource.INODES
    held: dict[Location, int] = {}
    for location, usage in _list_statistics(pod, includes_infrequent=includes_infrequent):
        is_on_disk = (
            (usage.file_system or NODEFS) in file_systems
            if isinstance(usage, VolumeStatistics)
            else location.part in parts
        )
        used = usage.inodes_used if is_inodes else usage.used_bytes
        if is_on_disk and used is not None:
            held[location] = held.get(location, 0) + used
    return held


def measure_usage(pod: Pod, layout: Layout, signal: str) -> int | None:
    """Return all that the pod stores on the signal's file system, or None if it is unmeasured."""
    held = measure_locations(pod, layout, signal, includes_infrequent=True)
    return sum(held.values()) if held else None


@lru_cache(maxsize=32)
def _describe_disk(layout: Layout, signal: str) -> tuple[Collection[str], Collection[DiskPart]]:
    """Return the names of the signal's file system, and the container data that it stores.

    Container engines store logs beside the layers, whereas the kubelet's table puts them on nodefs.
    """
    names = {name.partition(".")[0] for name in signals_on_same_disk(layout, signal)}
    if layout_kind(layout) is LayoutKind.DEDICATED_IMAGE_FS:
        return names, _WRITTEN if signal in IMAGEFS_SIGNALS + CONTAINERFS_SIGNALS else ()
    return names, [part for part in _WRITTEN if part in parts_measured(layout)[signal]]


def _list_statistics(
    pod: Pod, *, includes_infrequent: bool
) -> Iterator[tuple[Location, FileSystemStatistics | VolumeStatistics]]:
    if pod.stats is None:
        return
    for container in pod.stats.containers:
        for part, usage in ((DiskPart.ROOT, container.rootfs), (DiskPart.LOGS, container.logs)):
            if usage is not None:
                yield Location(part, container.name), usage
    for volume in pod.stats.volume:
        is_local = volume.file_system is not None or volume.name in local_volumes(pod)
        if is_local and (includes_infrequent or not volume.infrequent):
            location = Location(DiskPart.LOCAL_VOLUMES, volume.name, volume.shared, volume.deleted)
            yield location, volume
