"""Measure free space and inodes of file systems, and the disk usage of workloads.

File systems are identified by their device in the mount table, because `st_dev` differs between
subvolumes that share space. Workload usage covers the writable layer and logs. Measuring it walks
directories and is slow, so the results carry their own timestamp.
"""

import math
import os
from collections.abc import Iterable, Iterator, Mapping
from datetime import datetime
from pathlib import Path

from msgspec import Struct

from evictd.core import structs
from evictd.core.errors import HostError
from evictd.core.signals.quantities import AMOUNT_MAX
from evictd.core.workloads.names import qualified_name
from evictd.system.mounts import Mount, find_mount, parse_mounts
from evictd.workers.collector.sources import kernel_files, zfs
from evictd.workers.collector.sources.kernel_files import read_mounts
from evictd.workers.collector.sources.tree_walk import BLOCK_BYTES
from evictd_schemas import (
    ContainerStatistics,
    FileSystemStatistics,
    Pod,
    PodStatistics,
    SignalReading,
    VolumeStatistics,
)


class FileSystem(Struct, frozen=True, kw_only=True):
    """A file system's capacity and free space.

    `inodes` is 0 if it has no fixed limit, as on btrfs. `reserved_bytes` are free only for root.
    """

    device: str
    available_bytes: int
    capacity_bytes: int
    inodes_free: int
    inodes: int
    reserved_bytes: int = 0
    read_only: bool = False
    device_number: int | None = None
    """The directory's `st_dev`, which changes if another file system is mounted there."""
    dataset_bytes: int | None = None
    """On ZFS, the dataset's own size when `capacity_bytes`, that of its pool, was measured."""


def read(
    directory: str,
    proc: Path,
    previous: FileSystem | None = None,
    *,
    mounts: Mapping[str, Mount] | None = None,
) -> FileSystem:
    """Measure the file system that contains a directory. Blocks indefinitely on a hung mount.

    With the `previous` result, a writable mount needs no lookup in the mount table, which is long
    on a host with many containers. `mounts` is that table, if the caller has just read it.

    Raises `HostError` if the directory is missing or the reported capacity is zero or implausibly
    large.
    """
    try:
        stats = os.statvfs(directory)
        number = Path(directory).stat().st_dev
    except OSError as error:
        raise HostError(f"{directory}: {error.strerror}") from error
    except ValueError as error:  # invalid path
        raise HostError(f"{directory!r}: {error}") from error

    capacity_bytes = stats.f_blocks * stats.f_frsize
    available_bytes = min(stats.f_bavail, stats.f_blocks) * stats.f_frsize
    is_mount_read_only = stats.f_flag & os.ST_RDONLY

    # Identify the device, and on ZFS extend the dataset's size to that of its pool.
    if previous is None or is_mount_read_only or _is_outdated(previous, number, capacity_bytes):
        mounts = mounts or read_mounts(proc)
        mount = find_mount(mounts, os.path.realpath(directory))
        dataset_bytes = None
        if mount is not None and mount.zfs_pool:
            dataset_bytes = capacity_bytes
            capacity_bytes += zfs.measure_other_datasets(mount, available_bytes, mounts)
    else:
        mount = Mount(device=previous.device, read_only=False)
        if (dataset_bytes := previous.dataset_bytes) is not None:
            capacity_bytes = max(capacity_bytes, previous.capacity_bytes)

    read_only = mount is not None and mount.read_only
    if capacity_bytes <= 0 and not read_only:
        raise HostError(f"{directory} is on a file system with zero capacity")
    if max(capacity_bytes, stats.f_files) > AMOUNT_MAX:
        claimed = f"{capacity_bytes} bytes and {stats.f_files} inodes"
        raise HostError(f"{directory} is on a file system with an implausible size: {claimed}")

    return FileSystem(
        device=f"{os.major(number)}:{os.minor(number)}" if mount is None else mount.device,
        read_only=read_only,
        device_number=number,
        dataset_bytes=dataset_bytes,
        available_bytes=available_bytes,
        capacity_bytes=capacity_bytes,
        reserved_bytes=max(0, min(stats.f_bfree, stats.f_blocks) - stats.f_bavail) * stats.f_frsize,
        inodes_free=min(stats.f_ffree, stats.f_files),
        inodes=stats.f_files,
    )


def _is_outdated(previous: FileSystem, device_number: int, size_bytes: int) -> bool:
    """Return whether the mount, or the usage of a ZFS pool's other datasets, may have changed."""
    has_pool_changed = previous.dataset_bytes is not None and not math.isclose(
        previous.dataset_bytes, size_bytes, rel_tol=zfs.FREE_SPACE_TOLERANCE
    )
    return previous.read_only or previous.device_number != device_number or has_pool_changed


def mounted_devices(paths: Mapping[str, str], proc: Path) -> dict[str, str]:
    """Map file system names to devices using only the mount table, which cannot hang."""
    mounts = kernel_files.read_optional(proc / "self/mountinfo") or ""
    devices = {name: find_device(mounts, os.path.normpath(path)) for name, path in paths.items()}
    return {name: number for name, number in devices.items() if number is not None}


def find_device(mountinfo: str, path: str) -> str | None:
    """Return `major:minor` of the deepest mount containing a path. The latest mount wins a tie."""
    mount = find_mount(parse_mounts(mountinfo), path)
    return None if mount is None else mount.device


def build_signals(name: str, filesystem: FileSystem) -> dict[str, SignalReading]:
    """Return a file system's `available` signal, plus `inodesFree` if it has an inode limit.

    A read-only file system has no signals: an image such as squashfs always appears to be full.
    """
    if filesystem.read_only:
        return {}
    readings = {
        f"{name}.available": SignalReading(
            available=filesystem.available_bytes, capacity=filesystem.capacity_bytes
        )
    }
    if filesystem.inodes > 0:
        readings[f"{name}.inodesFree"] = SignalReading(
            available=filesystem.inodes_free, capacity=filesystem.inodes
        )
    return readings


class DiskUsage(Struct, frozen=True, kw_only=True):
    """A workload's disk usage. Parts that are absent or not measurable are left unset."""

    layer: FileSystemStatistics | None = None
    logs: FileSystemStatistics | None = None
    layer_error: str | None = None
    """Why the layer could not be scanned. `layer` may still hold the engine's byte count."""
    logs_error: str | None = None
    volumes: tuple[VolumeStatistics, ...] = ()
    volumes_error: str | None = None
    written_bytes: int | None = None
    large_layer: VolumeStatistics | None = None
    """The last size of a layer that is too large for a scan. It stands in for a missing `layer`."""
    deleted: tuple[VolumeStatistics, ...] = ()
    """The deleted files that the workload can still write to, by file system."""


def describe_failures(pods: Iterable[Pod], storage: Mapping[str, DiskUsage]) -> Iterator[str]:
    """Yield a warning for each workload whose writable layer could not be measured at all."""
    for pod in pods:
        usage = storage.get(pod.uid)
        if usage is not None and usage.layer_error and not (usage.layer or usage.large_layer):
            yield (
                f"evictd cannot see how much {qualified_name(pod)} writes inside its container. "
                f"It still watches free disk space. The layer size is unknown: {usage.layer_error}"
            )


def measure_logs(file: Path, time: datetime) -> FileSystemStatistics | None:
    """Return the disk usage of a log file and its rotated copies, or None if there are none."""
    used = count = 0
    for sibling in _find_log_files(file):
        try:
            used += sibling.stat().st_blocks * BLOCK_BYTES
        except OSError:  # rotated since it was listed
            continue
        count += 1
    return FileSystemStatistics(time=time, used_bytes=used, inodes_used=count) if count else None


def with_storage(pod: Pod, storage: Mapping[str, DiskUsage]) -> Pod:
    """Return the pod with its disk usage added.

    Statistics of multi-container pods are unchanged.
    """
    usage = storage.get(pod.uid)
    if usage is None:
        return pod
    pod = structs.replace(pod, disk_usage_error=_describe_unknown(usage))
    statistics = pod.stats or PodStatistics()

    # A large layer and deleted files are reported as volumes.
    large_layer = (usage.large_layer,) if usage.large_layer and usage.layer is None else ()
    if volumes := (*usage.volumes, *large_layer, *usage.deleted):
        statistics = structs.replace(statistics, volume=volumes, written_bytes=usage.written_bytes)
        pod = structs.replace(pod, stats=statistics)

    if (usage.layer is None and usage.logs is None) or len(statistics.containers) > 1:
        return pod
    container = next(iter(statistics.containers), ContainerStatistics(name=pod.name))
    container = structs.replace(container, rootfs=usage.layer, logs=usage.logs)
    updated = structs.replace(
        statistics, containers=(container,), ephemeral_storage=_sum(usage.layer, usage.logs)
    )
    return structs.replace(pod, stats=updated)


def _describe_unknown(usage: DiskUsage) -> str | None:
    """Say which parts of a workload's disk usage are unknown and why, or None if none is."""
    # After a layer error, the size may still come from the engine or from a background walk.
    missing = "layer size" if usage.layer is None else "inode count"
    errors = (
        (missing, None if usage.large_layer and usage.layer is None else usage.layer_error),
        ("log size", usage.logs_error),
        ("volume size", usage.volumes_error),
    )
    return ", ".join(f"{what} unknown: {why}" for what, why in errors if why) or None


def join_host_path(root: Path, host_path: str) -> Path:
    """Return where a host path is visible, given that the host's `/` is mounted at `root`."""
    return root / host_path.lstrip("/") if host_path.startswith("/") else Path(host_path)


def _find_log_files(file: Path) -> list[os.DirEntry[str]]:
    if not file.is_absolute() or not file.name:
        return []
    try:
        directory, name = os.path.split(file)
        with os.scandir(directory) as entries:
            return [entry for entry in entries if entry.name.startswith(name)]
    except OSError, ValueError:  # ValueError means an invalid path.
        return []


def _sum(*parts: FileSystemStatistics | None) -> FileSystemStatistics:
    known = [part for part in parts if part is not None]
    inodes = [part.inodes_used for part in known if part.inodes_used is not None]
    return FileSystemStatistics(
        time=known[0].time,
        used_bytes=sum(part.used_bytes or 0 for part in known),
        inodes_used=sum(inodes) if len(inodes) == len(known) else None,
    )
