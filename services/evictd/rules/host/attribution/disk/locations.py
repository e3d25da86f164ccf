"""Read from an observation what each workload stores on a file system, and what is free there.

A *scan* is one measurement of a workload's files. The *layout* says which file systems exist, and
several signals, such as nodefs and imagefs, can refer to the same one.
"""

from collections.abc import Collection, Iterator
from datetime import datetime
from functools import lru_cache
from itertools import chain

from msgspec import Struct

from evictd.core.signals.data_disks import DISKS_MAX, file_system_of, signals_of
from evictd.core.signals.filesystems import (
    NODEFS,
    DiskPart,
    names_of_disk,
    parts_measured,
    signals_on_same_disk,
)
from evictd.core.signals.names import resource_of
from evictd.core.workloads.pods import local_volumes
from evictd_schemas import (
    FileSystemStatistics,
    Layout,
    Observation,
    Pod,
    SignalReading,
    VolumeStatistics,
)
from evictd_schemas.values.pressure import Resource

REGULAR = ""
"""The name of the scan that covers all but a workload's largest volumes."""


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
    signals = chain(parts_measured(layout), *map(signals_of, layout.data_disks))
    return tuple(signal for signal in signals if signal == signals_on_same_disk(layout, signal)[0])


def read_file_systems(observation: Observation, layout: Layout) -> dict[str, SignalReading]:
    """Return the reading of each distinct signal, or else of another one on the same disk."""
    return {
        signal: observation.signals[name]
        for signal in list_distinct_signals(layout)
        # Later entries overwrite earlier ones, so the signal's own reading takes precedence.
        for name in reversed(signals_on_same_disk(layout, signal))
        if name in observation.signals
    }


def list_scans(pod: Pod, observed: datetime) -> dict[str, datetime]:
    """Return the time of each of the pod's latest measurements.

    The key is the name of a volume that is too large for regular scans, or else `REGULAR`.
    """
    times: dict[str, list[datetime | None]] = {}
    for scan, _, usage in _list_statistics(pod):
        times.setdefault(scan, []).append(usage.time)
    return {scan: max(filter(None, found), default=observed) for scan, found in times.items()}


def measure_locations(
    pod: Pod, layout: Layout, signal: str, scan: str | None = None
) -> dict[Location, int]:
    """Return the pod's known usage on the signal's file system, in the signal's unit.

    With a key of `list_scans`, return only what that measurement covers.
    """
    file_systems, parts = _describe_disk(layout, signal)
    is_inodes = resource_of(signal) is Resource.INODES
    held: dict[Location, int] = {}

    for source, location, usage in _list_statistics(pod):
        is_on_disk = (
            (usage.file_system or NODEFS) in file_systems
            if isinstance(usage, VolumeStatistics)
            else location.part in parts
        )
        used = usage.inodes_used if is_inodes else usage.used_bytes
        if is_on_disk and used is not None and scan in (None, source):
            held[location] = held.get(location, 0) + used
    return held


def may_use_disk(pod: Pod, layout: Layout, signal: str) -> bool:
    """Return false for a data disk that the pod does not use, which saves tracking it there."""
    name = file_system_of(signal)
    volumes = pod.stats.volume if pod.stats else ()
    is_common = name not in layout.data_disks or name in (layout.layers_on, layout.logs_on)
    return is_common or any(volume.file_system == name for volume in volumes)


def measure_usage(pod: Pod, layout: Layout, signal: str) -> int | None:
    """Return all that the pod stores on the signal's file system, or None if it is unmeasured."""
    if not may_use_disk(pod, layout, signal):
        return None
    held = measure_locations(pod, layout, signal)
    return sum(held.values()) if held else None


@lru_cache(maxsize=4 * DISKS_MAX)
def _describe_disk(layout: Layout, signal: str) -> tuple[Collection[str], Collection[DiskPart]]:
    """Return the names of the signal's file system, and the container data that it stores.

    If the collector has not located the logs, they are taken to lie beside the layers, as in most
    container engines. The kubelet's table puts them on nodefs.
    """
    names = names_of_disk(layout, signal)
    assumed = parts_measured(layout).get(signal, ())
    located = {DiskPart.ROOT: layout.layers_on, DiskPart.LOGS: layout.logs_on}
    return names, [
        part
        for part, name in located.items()
        if (name in names if name else DiskPart.ROOT in assumed)
    ]


def _list_statistics(
    pod: Pod,
) -> Iterator[tuple[str, Location, FileSystemStatistics | VolumeStatistics]]:
    """Yield each of the pod's measurements, with the name of its scan and its location."""
    if pod.stats is None:
        return

    for container in pod.stats.containers:
        for part, usage in ((DiskPart.ROOT, container.rootfs), (DiskPart.LOGS, container.logs)):
            if usage is not None:
                yield REGULAR, Location(part, container.name), usage

    for volume in pod.stats.volume:
        if volume.file_system is not None or volume.name in local_volumes(pod):
            location = Location(DiskPart.LOCAL_VOLUMES, volume.name, volume.shared, volume.deleted)
            yield volume.name if volume.infrequent else REGULAR, location, volume
