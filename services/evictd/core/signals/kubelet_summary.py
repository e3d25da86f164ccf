"""Extract signal readings from a response of the kubelet's Summary API."""

from collections.abc import Iterator
from datetime import datetime

from msgspec import Struct

from evictd.core.signals.names import (
    ALLOCATABLE_MEMORY_AVAILABLE,
    CONTAINERFS_AVAILABLE,
    CONTAINERFS_INODES_FREE,
    IMAGEFS_AVAILABLE,
    IMAGEFS_INODES_FREE,
    MEMORY_AVAILABLE,
    NODEFS_AVAILABLE,
    NODEFS_INODES_FREE,
    PID_AVAILABLE,
)
from evictd.core.signals.quantities import round_away
from evictd.core.signals.thresholds import Threshold, ThresholdComparator
from evictd_schemas import FileSystemStatistics, MemoryStatistics, SignalReading, Timestamp

PODS_CONTAINER = "pods"
"""The system container that contains all pods. Its statistics give allocatable memory."""


class ProcessLimits(Struct, frozen=True, kw_only=True, rename="camel"):
    """The Summary API's `node.rlimit`: the PID limit and the current process count."""

    time: Timestamp | None = None
    maxpid: int | None = None
    curproc: int | None = None


class RuntimeFileSystems(Struct, frozen=True, kw_only=True, rename="camel"):
    """The Summary API's `node.runtime`: statistics for imagefs and containerfs."""

    image_fs: FileSystemStatistics | None = None
    container_fs: FileSystemStatistics | None = None


class SystemContainer(Struct, frozen=True, kw_only=True, rename="camel"):
    """Statistics for a node-level cgroup, such as `kubelet` or `pods`."""

    name: str
    memory: MemoryStatistics | None = None


class NodeSummary(Struct, frozen=True, kw_only=True, rename="camel"):
    """Node-level statistics from the Summary API. Every field is optional."""

    memory: MemoryStatistics | None = None
    fs: FileSystemStatistics | None = None
    runtime: RuntimeFileSystems | None = None
    rlimit: ProcessLimits | None = None
    system_containers: tuple[SystemContainer, ...] = ()
    node_name: str = ""


class Summary(Struct, frozen=True, kw_only=True, rename="camel"):
    """The part of a Summary API response needed for signals. Pods are decoded separately."""

    node: NodeSummary


def readings(summary: Summary) -> dict[str, SignalReading]:
    """Return a reading for each signal whose statistics are complete."""
    return {name: reading for name, reading in _read_signals(summary.node) if reading is not None}


def notifier_usage_bytes(
    threshold: Threshold, summary: Summary, comparator: ThresholdComparator
) -> int | None:
    """Return the cgroup usage at which a memcg notification should fire, or None without data.

    The kernel's usage includes inactive file cache and the working set does not, so the difference
    is added.
    """
    memory = _select_memory_statistics(threshold.signal, summary.node)
    if memory is None or memory.usage_bytes is None:
        return None
    if memory.available_bytes is None or memory.working_set_bytes is None:
        return None
    capacity = memory.available_bytes + memory.working_set_bytes
    amount = round_away(comparator.absolute(threshold.value, capacity))
    return capacity - amount + memory.usage_bytes - memory.working_set_bytes


def _read_signals(node: NodeSummary) -> Iterator[tuple[str, SignalReading | None]]:
    runtime = node.runtime or RuntimeFileSystems()
    yield MEMORY_AVAILABLE, _read_memory(_select_memory_statistics(MEMORY_AVAILABLE, node))
    yield (
        ALLOCATABLE_MEMORY_AVAILABLE,
        _read_memory(_select_memory_statistics(ALLOCATABLE_MEMORY_AVAILABLE, node)),
    )
    yield NODEFS_AVAILABLE, _read_disk_space(node.fs)
    yield NODEFS_INODES_FREE, _read_inodes(node.fs)
    yield IMAGEFS_AVAILABLE, _read_disk_space(runtime.image_fs)
    yield IMAGEFS_INODES_FREE, _read_inodes(runtime.image_fs)
    yield CONTAINERFS_AVAILABLE, _read_disk_space(runtime.container_fs)
    yield CONTAINERFS_INODES_FREE, _read_inodes(runtime.container_fs)
    yield PID_AVAILABLE, _read_pids(node.rlimit)


def _select_memory_statistics(signal: str, node: NodeSummary) -> MemoryStatistics | None:
    """Return the node's memory statistics, or the `pods` cgroup's for the allocatable signal."""
    if signal != ALLOCATABLE_MEMORY_AVAILABLE:
        return node.memory
    for container in node.system_containers:
        if container.name == PODS_CONTAINER:
            return container.memory
    return None


def _read_memory(memory: MemoryStatistics | None) -> SignalReading | None:
    if memory is None or memory.available_bytes is None or memory.working_set_bytes is None:
        return None
    capacity = memory.available_bytes + memory.working_set_bytes
    return _make_reading(memory.available_bytes, capacity, memory.time)


def _read_disk_space(fs: FileSystemStatistics | None) -> SignalReading | None:
    return None if fs is None else _make_reading(fs.available_bytes, fs.capacity_bytes, fs.time)


def _read_inodes(fs: FileSystemStatistics | None) -> SignalReading | None:
    return None if fs is None else _make_reading(fs.inodes_free, fs.inodes, fs.time)


def _read_pids(limits: ProcessLimits | None) -> SignalReading | None:
    if limits is None or limits.maxpid is None or limits.curproc is None:
        return None
    return _make_reading(limits.maxpid - limits.curproc, limits.maxpid, limits.time)


def _make_reading(
    available: int | None, capacity: int | None, time: datetime | None
) -> SignalReading | None:
    if available is None or capacity is None:
        return None
    return SignalReading(
        available=available, capacity=capacity, time=time, time_unknown=time is None
    )
